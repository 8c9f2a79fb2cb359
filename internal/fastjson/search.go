package fastjson

import (
	"encoding/binary"
	"math/bits"
)

// The searches here test the eight bytes of a word at once. Subtracting ones*n from a word sets the high bit of each
// byte that is below n. Bytes that had this bit before are masked out, and a borrow can only mark bytes after a true
// match, so the first mark is exact. A byte equals c if its XOR with c is below 1.
const ones, highs = 0x0101010101010101, 0x8080808080808080

// skipPlain returns the index of the first quote or backslash from b[i] on. It stops early when fewer than eight
// bytes are left.
func skipPlain(b []byte, i int, quote byte) int {
	for ; i <= len(b)-8; i += 8 {
		w := binary.LittleEndian.Uint64(b[i : i+8])
		quotes := (w ^ (ones * uint64(quote))) - ones
		backslashes := (w ^ (ones * '\\')) - ones
		if found := (quotes | backslashes) &^ w & highs; found != 0 {
			return i + bits.TrailingZeros64(found)>>3
		}
	}

	return i
}

// skipUnescaped returns the index of the first byte from s[i] on that mustEscape marks. It stops early when fewer
// than eight bytes are left.
func skipUnescaped(s string, i int) int {
	for ; i <= len(s)-8; i += 8 {
		w := binary.LittleEndian.Uint64([]byte(s[i : i+8]))
		quotes := (w ^ (ones * '"')) - ones
		backslashes := (w ^ (ones * '\\')) - ones
		controls := w - ones*' '
		if found := (quotes | backslashes | controls) &^ w & highs; found != 0 {
			return i + bits.TrailingZeros64(found)>>3
		}
	}

	return i
}

// LeadingInt returns the number that the decimal digits at the start of text form, and how many there are. It is a
// shortcut for strconv.ParseInt, which is several times slower: digits is 0 if there are none, or if the number may
// not fit a signed integer of size bits.
func LeadingInt(text string, size int) (n int64, digits int) {
	const maxDigits = 18 // cannot overflow n
	for ; digits < len(text) && text[digits]-'0' <= 9; digits++ {
		n = 10*n + int64(text[digits]-'0')
	}
	if digits > maxDigits || n>>(size-1) != 0 {
		return 0, 0
	}
	return n, digits
}
