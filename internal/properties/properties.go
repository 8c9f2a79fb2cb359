// Package properties reads and writes the text format of java.util.Properties, in which RocketMQ keeps
// configuration files and sends settings in requests.
package properties

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Entry is one key with its value and the line it begins on.
type Entry struct {
	Key, Value string
	Line       int
}

// Parse reads data like java.util.Properties, except that valid UTF-8 is read as such and not as ISO 8859-1. It
// fails on a malformed \u escape, as Java does, and on more than 1 MiB or 8,192 lines.
func Parse(name string, data []byte) (entries []Entry, err error) {
	if len(data) > maxPropertiesSize || max(bytes.Count(data, []byte("\n")), bytes.Count(data, []byte("\r"))) > maxPropertiesLines {
		return nil, fmt.Errorf("%s: more than %d bytes or %d lines of settings", name, maxPropertiesSize, maxPropertiesLines)
	}

	for _, l := range logicalLines(decodeText(data)) {
		key, value := splitEntry(l.text)
		k, err1 := unescape(key)
		v, err2 := unescape(value)
		if err1 != nil || err2 != nil {
			return nil, fmt.Errorf(`%s:%d: malformed \u escape: four hexadecimal digits must follow`, name, l.number)
		}
		entries = append(entries, Entry{k, v, l.number})
	}

	return entries, nil
}

// Trim removes what Java's String.trim does: spaces and control characters, but no other kind of white space. Nodes trim
// text and fractions. They do not trim whole numbers and booleans.
func Trim(value string) string {
	return strings.TrimFunc(value, func(r rune) bool { return r <= ' ' })
}

// Limits of Parse, which also reads the bodies of requests. A broker has about 600 settings.
const (
	maxPropertiesSize  = 1 << 20
	maxPropertiesLines = 8192
)

func decodeText(data []byte) string {
	if utf8.Valid(data) {
		return string(data)
	}
	runes := make([]rune, len(data))
	for i, b := range data {
		runes[i] = rune(b)
	}
	return string(runes)
}

type line struct {
	text   string
	number int
}

const blanks = " \t\f"

// logicalLines joins continued lines, and leaves out comments and blank lines. A line
// continues if it ends in an odd number of backslashes. A comment never continues.
func logicalLines(s string) []line {
	s = strings.ReplaceAll(s, "\r\n", "\n")
	s = strings.ReplaceAll(s, "\r", "\n")
	var lines []line
	var joined strings.Builder
	first := 0
	for i, l := range strings.Split(s, "\n") {
		l = strings.TrimLeft(l, blanks)
		if first == 0 {
			if l == "" || l[0] == '#' || l[0] == '!' {
				continue
			}
			first = i + 1
		}

		if isContinued(l) {
			joined.WriteString(l[:len(l)-1])
			continue
		}

		joined.WriteString(l)
		lines = append(lines, line{joined.String(), first})
		joined.Reset()
		first = 0
	}

	if first > 0 { // the last line ends in a backslash
		lines = append(lines, line{joined.String(), first})
	}
	return lines
}

func isContinued(l string) bool {
	return (len(l)-len(strings.TrimRight(l, `\`)))%2 == 1
}

// splitEntry splits a line at the first separator that is not escaped. A separator is blanks with
// at most one = or : among them. Blanks after the value belong to it.
func splitEntry(l string) (key, value string) {
	end := len(l)
	for i := 0; i < len(l); i++ {
		if l[i] == '\\' {
			i++
			continue
		}
		if strings.IndexByte(blanks+"=:", l[i]) >= 0 {
			end = i
			break
		}
	}

	key = l[:end]
	value = strings.TrimLeft(l[end:], blanks)
	if value != "" && (value[0] == '=' || value[0] == ':') {
		value = strings.TrimLeft(value[1:], blanks)
	}

	return key, value
}

// The control characters that have an escape sequence, and its letters.
const controls, controlLetters = "\t\n\r\f", "tnrf"

// unescape undoes \t \n \r \f \uXXXX; any other escaped character stands for itself.
func unescape(s string) (string, error) {
	if strings.IndexByte(s, '\\') < 0 {
		return s, nil
	}

	var units []uint16
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		i += n
		if r != '\\' {
			units = utf16.AppendRune(units, r)
			continue
		}
		if i == len(s) { // a backslash at the end escapes nothing
			break
		}

		r, n = utf8.DecodeRuneInString(s[i:])
		i += n
		if r == 'u' {
			unit, err := parseCodeUnit(s[i:])
			if err != nil {
				return "", err
			}
			units = append(units, unit)
			i += codeUnitDigits
			continue
		}

		if at := strings.IndexRune(controlLetters, r); at >= 0 {
			r = rune(controls[at])
		}
		units = utf16.AppendRune(units, r)
	}

	return string(utf16.Decode(units)), nil
}

// codeUnitDigits is the number of hexadecimal digits after \u.
const codeUnitDigits = 4

// parseCodeUnit parses the digits at the start of s as a UTF-16 code unit, which may be half of a character.
func parseCodeUnit(s string) (uint16, error) {
	if len(s) < codeUnitDigits {
		return 0, strconv.ErrSyntax
	}

	unit, err := strconv.ParseUint(s[:codeUnitDigits], 16, 16)
	return uint16(unit), err
}

// Escape returns a key or a value as it is written in a file. The result is ASCII, because Java reads files
// as ISO 8859-1.
func Escape(s string, key bool) string {
	var b strings.Builder
	for i, r := range s {
		switch at := strings.IndexRune(controls, r); {
		case at >= 0:
			b.WriteString(`\` + controlLetters[at:at+1])
		case r == '\\', r == ' ' && (key || i == 0), key && strings.ContainsRune("=:#!", r):
			b.WriteString(`\` + string(r))
		case r < ' ' || r > '~':
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&b, `\u%04x`, unit)
			}
		default:
			b.WriteRune(r)
		}
	}

	return b.String()
}
