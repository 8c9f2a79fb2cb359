package tty

import (
	"strings"
	"unicode"

	"golang.org/x/text/width"

	"rmqbench/report/locale"
)

// Options describe the terminal for which a text is written.
type Options struct {
	Width int             // columns; 0 means 80
	Color bool            // ANSI colours; they never carry a meaning alone
	Lang  locale.Language // of the text; a Comparison, a Gate and a History have their own

	// ControlTag is written after each control character of the report itself. It lets a
	// writer that escapes untrusted text recognise them. It must not contain "m" or "[".
	ControlTag string
}

// ColorWanted reports whether the environment allows colours (see
// https://no-color.org): NO_COLOR is not set and TERM is not "dumb".
func ColorWanted(getenv func(string) string) bool {
	return getenv("NO_COLOR") == "" && getenv("TERM") != "dumb"
}

func (o Options) Columns() int {
	if o.Width <= 0 {
		return 80
	}
	return min(max(o.Width, 20), 200)
}

// ANSI colours, by meaning.
const (
	Good  = "32"
	Bad   = "31"
	Warn  = "33"
	Faint = "2"
	Bold  = "1"
)

func (o Options) Paint(style, s string) string {
	if !o.Color || s == "" {
		return s
	}
	return o.CSI(style+"m") + s + o.CSI("0m")
}

// CSI returns an ANSI control sequence.
func (o Options) CSI(command string) string { return "\x1b" + o.ControlTag + "[" + command }

// TextWidth returns how many columns of a terminal s takes.
func TextWidth(s string) int {
	n := 0
	for _, r := range s {
		n += RuneWidth(r)
	}
	return n
}

func RuneWidth(r rune) int {
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}
	if unicode.Is(unicode.Mn, r) {
		return 0
	}
	return 1
}

// Truncate shortens s to n columns and shows that it did. Colours count nothing.
func Truncate(s string, n int) string {
	if Width(s) <= n {
		return s
	}
	var b strings.Builder
	escape := false
	for _, r := range s {
		if escape = escape || r == '\x1b'; escape {
			b.WriteRune(r)
			escape = r != 'm'
			continue
		}
		if n -= RuneWidth(r); n < 1 {
			break
		}
		b.WriteRune(r)
	}
	b.WriteString("…")
	if _, sequence, ok := strings.Cut(s, "\x1b"); ok {
		tag, _, _ := strings.Cut(sequence, "[")
		b.WriteString(Options{ControlTag: tag}.CSI("0m"))
	}
	return b.String()
}

// TruncateMiddle takes from the middle of a name what n columns have no room for: rush.send.p50 and
// rush.send.p99 differ at their ends.
func TruncateMiddle(name string, n int) string {
	if TextWidth(name) <= n {
		return name
	}
	end := []rune(name)
	for TextWidth(string(end)) > max(4, n/3) {
		end = end[1:]
	}
	return Truncate(name, n-TextWidth(string(end))) + string(end)
}

// Width returns the columns of s without its colours.
func Width(s string) int {
	n, escape := 0, false
	for _, r := range s {
		if escape = escape || r == '\x1b'; escape {
			escape = r != 'm'
			continue
		}
		n += RuneWidth(r)
	}
	return n
}

// Pad fills s with spaces to n columns, on the left for a negative n.
func Pad(s string, n int) string {
	left := n < 0
	if left {
		n = -n
	}
	fill := strings.Repeat(" ", max(0, n-Width(s)))
	if left {
		return fill + s
	}
	return s + fill
}

// Wrap breaks text into lines of at most n columns, and cuts longer words.
func Wrap(text string, n int) []string {
	var lines []string
	line := ""
	for _, word := range strings.Fields(text) {
		space := " "
		for _, part := range SplitAtBreaks(word) {
			part = Truncate(part, n)
			if line != "" && Width(line)+len(space)+Width(part) > n {
				lines = append(lines, line)
				line = ""
			}
			line, space = strings.TrimLeft(line+space+part, " "), ""
		}
	}
	return append(lines, line)
}

// SplitAtBreaks splits a word where a line may end within it: between Chinese characters,
// but not before a stop or a closing bracket, nor after an opening one.
func SplitAtBreaks(word string) []string {
	var parts []string
	from, before := 0, rune(0)
	for i, r := range word {
		wide := RuneWidth(r) == 2 || RuneWidth(before) == 2
		if i > from && wide && !strings.ContainsRune("，。；：！？、）”%", r) && !strings.ContainsRune("（“", before) {
			parts, from = append(parts, word[from:i]), i
		}
		before = r
	}
	return append(parts, word[from:])
}
