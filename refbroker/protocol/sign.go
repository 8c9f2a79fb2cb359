package protocol

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what the protocol says
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Credentials sign requests (Java: AclClientRPCHook). The access key is a user name. The secret key is the
// user's password, which is never sent. Credentials are safe for concurrent use, and must not be changed after
// the first use.
type Credentials struct {
	AccessKey     string
	SecretKey     string
	SecurityToken string // sent along, unless it is empty
	// Bound makes each signature valid for its own request only, for a limited time, at nodes of
	// refbroker. Java's nodes accept it like a plain one. Responses may need Unseal.
	Bound bool

	once   sync.Once // makes secret
	secret *Secret
}

// Fields of a signed request.
const (
	FieldAccessKey     = "AccessKey"
	fieldSecurityToken = "SecurityToken"
	fieldSignature     = "Signature"
)

// Sign returns a copy of cmd with the access key and the signature. All fields of the copy are in Fields, and
// its Header is nil. A copy in the binary encoding has no empty fields, because Java decodes those as null and then
// includes the word "null" in the signature that it expects.
func (c *Credentials) Sign(cmd Command) Command {
	c.once.Do(func() { c.secret = NewSecret(c.SecretKey) })
	fields := cmd.allFields()
	if cmd.Encoding == Binary {
		fields = slices.DeleteFunc(fields, func(f Field) bool { return f.Value == "" })
	}

	fields.Set(FieldAccessKey, c.AccessKey)
	if c.SecurityToken != "" {
		fields.Set(fieldSecurityToken, c.SecurityToken)
	}

	w := c.secret.signers.Get().(*signer)
	if c.Bound {
		fields = w.bind(cmd.Code, fields, time.Now())
	}

	w.sort(fields)
	signature := w.signature(cmd.Body)
	w.release()
	c.secret.signers.Put(w)
	fields.Set(fieldSignature, string(signature[:]))
	cmd.Fields = fields
	cmd.Header = nil
	return cmd
}

// allFields returns a copy of the fields, followed by those of the typed header.
func (c *Command) allFields() Fields {
	all := append(make(Fields, 0, len(c.Fields)+24), c.Fields...)
	if c.Header == nil {
		return all
	}

	e := FieldEncoder{encoding: Binary}
	c.Header.AppendTo(&e)

	for rest := e.buf; len(rest) > 0; {
		key, value, next, _ := cutBinaryField(rest) // cannot fail: encoded just above
		all = append(all, Field{UnsafeString(key), UnsafeString(value)})
		rest = next
	}

	return all
}

// lastWithUniqueKeyFlag is V4_9_3. Clients up to this version add FieldUniqueKeyQuery
// after they have signed a request.
const lastWithUniqueKeyFlag = 399

// SignedWith reports whether c, which was decoded from a frame, is signed with the secret key s.
// A bound signature must be that of this very request; its age is not checked, see BoundAt.
func (c *Command) SignedWith(s *Secret) bool {
	fields := c.Fields
	if _, flagged := fields.Get(FieldUniqueKeyQuery); flagged && c.Version <= lastWithUniqueKeyFlag {
		fields = slices.DeleteFunc(slices.Clone(fields), func(f Field) bool { return f.Key == FieldUniqueKeyQuery })
	}

	given, _ := c.Fields.Get(fieldSignature)
	w := s.signers.Get().(*signer)
	defer s.signers.Put(w)

	w.sort(fields)
	defer w.release()

	if right := w.signature(c.Body); subtle.ConstantTimeCompare(right[:], []byte(given)) != 1 {
		return false
	}

	at, bound := c.BoundAt()
	if !bound {
		return !strings.HasPrefix(UnsafeString(w.text), bindingMark)
	}

	binding, _ := c.Fields.Get(fieldBinding)
	return binding == UnsafeString(w.binding(c.Code, at.Unix()))
}

// Secret is a secret key that is prepared for signing. It is safe for concurrent use.
type Secret struct{ signers sync.Pool }

// NewSecret makes a Secret from a password.
func NewSecret(key string) *Secret {
	s := new(Secret)
	s.signers.New = func() any { return &signer{mac: hmac.New(sha1.New, []byte(key))} }
	return s
}

// signer holds the reusable buffers for computing one signature.
type signer struct {
	mac    hash.Hash
	sorted Fields
	text   []byte
	sum    [sha1.Size]byte
}

// Signed reports whether sum is the HMAC-SHA1 of text, which is how clients of the gRPC
// protocol sign.
func (s *Secret) Signed(text string, sum []byte) bool {
	w := s.signers.Get().(*signer)
	defer s.signers.Put(w)
	w.text = append(w.text[:0], text...)
	w.seal(nil)
	return subtle.ConstantTimeCompare(w.sum[:], sum) == 1
}

// sort sets w.sorted to the fields that are signed, in the order of their keys. Call release afterwards.
func (w *signer) sort(fields Fields) {
	all := append(w.sorted[:0], fields...)
	slices.SortStableFunc(all, func(a, b Field) int { return CompareUTF16(a.Key, b.Key) })

	w.sorted = all[:0]
	for i, f := range all {
		again := i+1 < len(all) && all[i+1].Key == f.Key // the last one counts, as in Fields.Get
		if f.Key != fieldSignature && !again {
			w.sorted = append(w.sorted, f)
		}
	}

	clear(all[len(w.sorted):])
}

// release drops the fields, which would keep their frame in memory.
func (w *signer) release() { clear(w.sorted) }

// signature returns the signature of RocketMQ's AclClientRPCHook in base64: the HMAC-SHA1
// of the values of w.sorted, which it leaves in w.text, followed by the body.
func (w *signer) signature(body []byte) (text [28]byte) {
	w.text = w.text[:0]
	for _, f := range w.sorted {
		w.text = append(w.text, f.Value...)
	}
	w.seal(body)
	base64.StdEncoding.Encode(text[:], w.sum[:])
	return text
}

// seal sets sum to the HMAC-SHA1 of text and body.
func (w *signer) seal(body []byte) {
	w.mac.Reset()
	w.mac.Write(w.text)
	w.mac.Write(body)
	w.mac.Sum(w.sum[:0])
}

// RocketMQ's signature covers the concatenated field values and the body, but not the request code,
// the keys, the boundaries between the values, or a time. So whoever receives a signed request can
// reuse its signature for other requests. A bound request has one more field, which states all that:
//
//	!Binding = "\x1f" UNIX_SECONDS " " REQUEST_CODE " " HASH_OF_KEYS_AND_VALUE_LENGTHS
//
// To Java's nodes it is an ordinary field. Its key sorts first, so the signed text begins with
// bindingMark. SignedWith looks for the mark there and not for the key, so renaming, splitting or
// merging fields does not turn a bound signature into a plain one.
const (
	fieldBinding = "!Binding"
	bindingMark  = "\x1f"
	fieldSealed  = "Sealed" // of a response whose body is encrypted
)

// bind adds the binding to the other fields of a request.
func (w *signer) bind(code RequestCode, fields Fields, now time.Time) Fields {
	// A proxy signs the fields of its clients.
	fields = slices.DeleteFunc(fields, func(f Field) bool { return f.Key <= fieldBinding })
	w.sort(fields)
	return append(fields, Field{fieldBinding, string(w.binding(code, now.Unix()))})
}

// binding returns the value of fieldBinding for w.sorted. It overwrites w.text.
func (w *signer) binding(code RequestCode, unix int64) []byte {
	w.text = w.text[:0]
	for _, f := range w.sorted {
		if f.Key != fieldBinding {
			w.text = append(binary.BigEndian.AppendUint32(w.text, uint32(len(f.Key))), f.Key...)
			w.text = binary.BigEndian.AppendUint32(w.text, uint32(len(f.Value)))
		}
	}

	layout := sha256.Sum256(w.text)
	w.text = strconv.AppendInt(append(w.text[:0], bindingMark...), unix, 10)
	w.text = strconv.AppendInt(append(w.text, ' '), int64(code), 10)
	w.text = hex.AppendEncode(append(w.text, ' '), layout[:16])
	return w.text
}

// BoundAt returns when a bound request was signed, to the second; ok is false for other requests.
// The result means something only if SignedWith is true.
func (c *Command) BoundAt() (at time.Time, ok bool) {
	binding, _ := c.Fields.Get(fieldBinding)
	rest, marked := strings.CutPrefix(binding, bindingMark)
	if !marked {
		return at, false
	}
	seconds, _, _ := strings.Cut(rest, " ")
	unix, err := strconv.ParseInt(seconds, 10, 64)
	return time.Unix(unix, 0), err == nil
}

// Unsigned returns a copy of the fields of a request without those that authenticate it.
// Use it before passing fields on to a client.
func (f Fields) Unsigned() Fields {
	return slices.DeleteFunc(slices.Clone(f), func(f Field) bool {
		return f.Key == FieldAccessKey || f.Key == fieldSecurityToken || f.Key == fieldSignature || f.Key == fieldBinding
	})
}

// responseCipher returns the AES-256-GCM cipher for the responses to the owner of a password.
func responseCipher(password string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(password), nil, "refbroker sealed response", 32)
	if err != nil {
		return nil, err
	}

	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal encrypts the body of a response with the password of the user who signed the request, so
// that replaying the request reveals nothing. Only senders of bound requests can unseal it.
func (c *Command) Seal(password string) error {
	aead, err := responseCipher(password)
	if err != nil {
		return fmt.Errorf("encrypt the response: %w", err)
	}
	c.Body = aead.Seal(nil, nil, c.Body, nil)
	c.Fields.Set(fieldSealed, "true")
	return nil
}

// Unseal decrypts the body of a response in place, if it is sealed. c may be nil.
func (c *Credentials) Unseal(resp *Command) error {
	if _, sealed := resp.Fields.Get(fieldSealed); !sealed {
		return nil
	}
	if c == nil {
		return errors.New("the response is encrypted, and there are no credentials")
	}

	aead, err := responseCipher(c.SecretKey)
	if err == nil {
		resp.Body, err = aead.Open(nil, nil, resp.Body, nil)
	}
	if err != nil {
		return fmt.Errorf("decrypt the response: %w", err)
	}

	return nil
}
