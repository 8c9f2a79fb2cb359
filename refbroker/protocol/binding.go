package protocol

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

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
	fields = slices.DeleteFunc(fields, func(f Field) bool { return f.Key <= fieldBinding }) // a proxy signs the fields of its clients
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
