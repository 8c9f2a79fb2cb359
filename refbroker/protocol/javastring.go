package protocol

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Go's string functions and Java's disagree outside ASCII. Text that a Java client or broker also
// interprets (tags, keys, names, settings) must go through the functions here.

// Trim removes the characters up to U+0020 from both ends, as Java's String.trim does. Unlike
// strings.TrimSpace it removes control characters, and keeps U+00A0, U+3000 and other Unicode spaces.
func Trim(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

// IsBlank reports whether s is empty or only white space, as Java's StringUtils.isBlank does.
func IsBlank(s string) bool {
	for _, r := range s {
		if !isJavaWhitespace(r) {
			return false
		}
	}
	return true
}

// isJavaWhitespace is Java's Character.isWhitespace, which differs from unicode.IsSpace in a few characters.
func isJavaWhitespace(r rune) bool {
	switch r {
	case 0x1C, 0x1D, 0x1E, 0x1F: // the information separators
		return true
	case 0x85, 0xA0, 0x2007, 0x202F: // "next line" and the no-break spaces
		return false
	}
	return unicode.IsSpace(r)
}

// EqualsIgnoreCase is Java's String.equalsIgnoreCase. Unlike strings.EqualFold it also matches
// the Turkish dotted and dotless i with the ASCII letter.
func EqualsIgnoreCase(a, b string) bool {
	for a != "" && b != "" {
		x, n := utf8.DecodeRuneInString(a)
		y, m := utf8.DecodeRuneInString(b)
		if x != y && unicode.ToLower(unicode.ToUpper(x)) != unicode.ToLower(unicode.ToUpper(y)) {
			return false
		}
		a, b = a[n:], b[m:]
	}

	return a == b
}

// CompareUTF16 orders strings by their UTF-16 units, as Java's String.compareTo does: characters
// above U+FFFF sort before those from U+E000 to U+FFFF.
func CompareUTF16(a, b string) int {
	rank := func(c byte) int {
		if c == 0xEE || c == 0xEF { // the first byte of U+E000 to U+FFFF
			return int(c) + 0x100
		}
		return int(c)
	}

	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return cmp.Compare(rank(a[i]), rank(b[i]))
		}
	}

	return cmp.Compare(len(a), len(b))
}

// SplitTags returns the tags of an expression such as "a || b" (Java's FilterAPI). The caller
// handles "" and "*", which select all messages.
func SplitTags(expression string) []string { return SplitList(expression, "||") }

// SplitList returns the trimmed items between the separators, without empty ones.
func SplitList(list, separator string) (items []string) {
	for item := range strings.SplitSeq(list, separator) {
		item = Trim(item)
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}

// SplitKeys returns the keys in the property KEYS. Only the ASCII space separates them.
func SplitKeys(keys string) []string {
	return strings.FieldsFunc(keys, func(r rune) bool { return r == ' ' })
}
