package i18n

import (
	"strings"
	"unicode"

	"rmqbench/internal/secret"
)

// Quote returns user input for an error message: in backquotes, printable, and truncated if it is long.
func Quote(s string) string {
	const maxRunes = 60
	s = secret.ConcealText(s)
	if r := []rune(s); len(r) > maxRunes {
		s = string(r[:maxRunes]) + "…"
	}
	return "`" + Printable(s) + "`"
}

// Printable replaces each character that a terminal could interpret by one that takes one column.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return ' '
		case unicode.IsPrint(r) || r == '\u3000':
			return r
		}
		return '·'
	}, s)
}
