package remoting

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/pbkdf2"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"
	"slices"
	"unicode/utf16"
)

// This file reads password-protected PKCS#8 private keys (RFC 5958). It supports PBES2 (RFC 8018), which is
// OpenSSL's default, and the two PKCS#12 schemes (RFC 7292) that Java 8 reads and RocketMQ's TLS guide uses.

// Object identifiers of the schemes.
const (
	oidPBES2   = "1.2.840.113549.1.5.13"
	oidPBKDF2  = "1.2.840.113549.1.5.12"
	oidPBERC4  = "1.2.840.113549.1.12.1.1" // PBE-SHA1-RC4-128
	oidPBE3DES = "1.2.840.113549.1.12.1.3" // PBE-SHA1-3DES
)

// pbkdf2Hashes maps object identifiers to hashes. An absent identifier means SHA-1.
var pbkdf2Hashes = map[string]func() hash.Hash{
	"": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.9": sha256.New,
	"1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
}

// pbes2Ciphers are the ciphers of PBES2, all of them in CBC mode.
var pbes2Ciphers = map[string]struct {
	keySize int
	make    func(key []byte) (cipher.Block, error)
}{
	"1.2.840.113549.3.7":      {24, des.NewTripleDESCipher},
	"2.16.840.1.101.3.4.1.2":  {16, aes.NewCipher},
	"2.16.840.1.101.3.4.1.22": {24, aes.NewCipher},
	"2.16.840.1.101.3.4.1.42": {32, aes.NewCipher},
}

var errPassword = errors.New("the password of the encrypted key is wrong")

// decryptPEM returns the decrypted private key of a PEM file, or the file itself if its key is not encrypted.
func decryptPEM(file []byte, password string) ([]byte, error) {
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "ENCRYPTED PRIVATE KEY" {
			continue
		}

		der, err := decryptKey(block.Bytes, password)
		if err != nil {
			return nil, err
		}
		if _, err := x509.ParsePKCS8PrivateKey(der); err != nil {
			return nil, errPassword
		}

		return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
	}

	return file, nil
}

func decryptKey(der []byte, password string) ([]byte, error) {
	var key struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if _, err := asn1.Unmarshal(der, &key); err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}

	params := key.Scheme.Parameters.FullBytes
	switch oid := key.Scheme.Algorithm.String(); oid {
	case oidPBES2:
		return decryptPBES2(params, key.Data, password)
	case oidPBERC4, oidPBE3DES:
		return decryptPBE(oid, params, key.Data, password)
	default:
		return nil, fmt.Errorf("the key is encrypted with the scheme %s, want PBES2, PBE-SHA1-RC4-128 or PBE-SHA1-3DES", oid)
	}
}

func decryptPBES2(params, data []byte, password string) ([]byte, error) {
	var scheme struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
	var derivation struct {
		Salt       []byte
		Iterations int
		KeySize    int                      `asn1:"optional"`
		Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
	}

	var iv []byte
	_, err := asn1.Unmarshal(params, &scheme)
	if err == nil && scheme.Derivation.Algorithm.String() != oidPBKDF2 {
		err = fmt.Errorf("key derivation %s, want PBKDF2", scheme.Derivation.Algorithm)
	}
	if err == nil {
		_, err = asn1.Unmarshal(scheme.Derivation.Parameters.FullBytes, &derivation)
	}
	if err == nil {
		_, err = asn1.Unmarshal(scheme.Cipher.Parameters.FullBytes, &iv)
	}
	if err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}

	sum := pbkdf2Hashes[derivation.Hash.Algorithm.String()]
	with := pbes2Ciphers[scheme.Cipher.Algorithm.String()]
	if sum == nil || with.make == nil {
		return nil, fmt.Errorf(
			"the key is encrypted with the hash %s and the cipher %s, want HMAC with SHA-1 or SHA-2, and AES or 3DES in CBC mode",
			derivation.Hash.Algorithm, scheme.Cipher.Algorithm)
	}

	key, err := pbkdf2.Key(sum, password, derivation.Salt, derivation.Iterations, with.keySize)
	if err != nil {
		return nil, err
	}

	block, err := with.make(key)
	if err != nil {
		return nil, err
	}
	return decryptCBC(block, iv, data)
}

func decryptPBE(oid string, params, data []byte, password string) ([]byte, error) {
	var derivation struct {
		Salt       []byte
		Iterations int
	}
	if _, err := asn1.Unmarshal(params, &derivation); err != nil {
		return nil, fmt.Errorf("encrypted key: %w", err)
	}

	derive := func(purpose byte, size int) []byte {
		return derivePKCS12(purpose, password, derivation.Salt, derivation.Iterations, size)
	}

	if oid == oidPBERC4 {
		c, err := rc4.NewCipher(derive(purposeKey, 16))
		if err != nil {
			return nil, err
		}
		plain := make([]byte, len(data))
		c.XORKeyStream(plain, data)
		return plain, nil
	}

	block, err := des.NewTripleDESCipher(derive(purposeKey, 24))
	if err != nil {
		return nil, err
	}
	return decryptCBC(block, derive(purposeIV, des.BlockSize), data)
}

// decryptCBC decrypts data and removes its PKCS#7 padding.
func decryptCBC(block cipher.Block, iv, data []byte) ([]byte, error) {
	size := block.BlockSize()
	if len(iv) != size || len(data) == 0 || len(data)%size != 0 {
		return nil, errors.New("encrypted key: wrong length")
	}

	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	padding := int(plain[len(plain)-1])
	if padding == 0 || padding > size {
		return nil, errPassword
	}

	return plain[:len(plain)-padding], nil
}

// The ID byte of RFC 7292, appendix B.3.
const (
	purposeKey byte = 1
	purposeIV  byte = 2
)

// derivePKCS12 derives size bytes from a password with SHA-1 (RFC 7292, appendix B.2).
func derivePKCS12(purpose byte, password string, salt []byte, iterations, size int) []byte {
	var units []byte
	for _, u := range utf16.Encode([]rune(password + "\x00")) {
		units = binary.BigEndian.AppendUint16(units, u)
	}

	in := append(repeatToBlocks(salt), repeatToBlocks(units)...)
	var out []byte
	for {
		sum := sha1.Sum(append(bytes.Repeat([]byte{purpose}, sha1.BlockSize), in...))
		for range iterations - 1 {
			sum = sha1.Sum(sum[:])
		}

		out = append(out, sum[:]...)
		if len(out) >= size {
			return out[:size]
		}

		step := repeatToBlocks(sum[:])
		for block := range slices.Chunk(in, sha1.BlockSize) { // add step + 1 to each block as a big-endian number
			carry := 1
			for i := len(block) - 1; i >= 0; i-- {
				carry += int(block[i]) + int(step[i])
				block[i] = byte(carry)
				carry >>= 8
			}
		}
	}
}

// repeatToBlocks repeats b up to the next multiple of SHA-1's block size.
func repeatToBlocks(b []byte) []byte {
	size := (len(b) + sha1.BlockSize - 1) / sha1.BlockSize * sha1.BlockSize
	return bytes.Repeat(b, size/max(len(b), 1)+1)[:size]
}
