package payload

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"testing"
)

func bodies() map[string]func() []byte {
	return map[string]func() []byte{
		"binary":   func() []byte { return bytes.Repeat([]byte{7}, 100) },
		"smallest": func() []byte { return make([]byte, IdentitySize) },
		"json": func() []byte {
			return []byte(IdentityJSONPrefix + string(bytes.Repeat([]byte{'0'}, 2*IdentitySize)) + `","sku":"s-1"}`)
		},
	}
}

// raw returns the identity as bytes.
func raw(body []byte) []byte {
	if !isJSON(body) {
		return body[:IdentitySize]
	}
	out, _ := hex.DecodeString(string(body[len(IdentityJSONPrefix) : len(IdentityJSONPrefix)+2*IdentitySize]))
	return out
}

func TestIdentity(t *testing.T) {
	t.Parallel()

	id := Identity{Run: 0xfeedbeef12345678, Producer: 70_000, Sequence: 1 << 39, Intended: 1_800_000_000_123_456_789}
	for name, body := range bodies() {
		b := body()
		Stamp(b, id)
		if got, err := ReadIdentity(b); err != nil || got != id {
			t.Errorf("%s: %+v, %v", name, got, err)
		}

		for i := range b {
			for bit := range 8 {
				b[i] ^= 1 << bit
				if got, err := ReadIdentity(b); err == nil && (name != "json" || got != id) { // hex has two cases
					t.Errorf("%s: bit %d of byte %d flipped: %+v and no error", name, bit, i, got)
				}
				b[i] ^= 1 << bit
			}
		}

		if sum := crc32.Checksum(raw(b)[:offSum], castagnoli); sum != binary.BigEndian.Uint32(raw(b)[offSum:]) {
			t.Errorf("%s: the checksum is not the CRC-32C %x", name, sum)
		}

		b[len(b)-1] ^= 1
		if got, err := ReadIdentity(b); len(b) > IdentitySize && (!errors.Is(err, ErrCorrupt) || got != id) {
			t.Errorf("%s: damaged content: %+v, %v", name, got, err)
		}
	}

	small := []byte("too small")
	Stamp(small, id)
	if string(small) != "too small" {
		t.Error("a body without room was written to")
	}
}

func FuzzReadIdentity(f *testing.F) {
	for _, body := range bodies() {
		b := body()
		Stamp(b, Identity{Run: 1, Sequence: 2})
		f.Add(b)
	}

	f.Add([]byte(IdentityJSONPrefix))
	f.Fuzz(func(t *testing.T, b []byte) {
		id, err := ReadIdentity(b)
		if err != nil {
			return
		}

		again := bytes.Clone(b)
		Stamp(again, id)
		if got, err := ReadIdentity(again); err != nil || got != id {
			t.Errorf("%+v became %+v, %v", id, got, err)
		}
	})
}

func BenchmarkIdentity(b *testing.B) {
	for name, body := range map[string][]byte{
		"binary": make([]byte, 1024), "json": append(bodies()["json"](), make([]byte, 900)...),
	} {
		b.Run(name+"/stamp", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Stamp(body, Identity{Run: 1})
			}
		})

		b.Run(name+"/read", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				ReadIdentity(body)
			}
		})
	}
}
