// Package tty lays out text for a terminal: ANSI styles, display widths including those of Chinese characters,
// truncation, wrapping and sparklines. It writes nothing itself.
package tty

import (
	"math"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
)

// Options describe the terminal for which a text is written.
type Options struct {
	Width int             // columns; 0 means 80
	Color bool            // ANSI colours; they never carry a meaning alone
	Lang  locale.Language // comparisons, gates and histories use the language of their own options

	// ControlTag is written after each control character of the report itself. It lets a
	// writer that escapes untrusted text recognise them. It must not contain "m" or "[".
	ControlTag string
}

// ColorWanted reports whether the environment allows colours (see
// https://no-color.org): NO_COLOR is not set and TERM is not "dumb".
func ColorWanted(getenv func(string) string) bool {
	return getenv("NO_COLOR") == "" && getenv("TERM") != "dumb"
}

// Columns returns the width to use, between 20 and 200.
func (o Options) Columns() int {
	if o.Width <= 0 {
		return 80
	}
	return min(max(o.Width, 20), 200)
}

// The styles, as ANSI SGR parameters.
const (
	Good  = "32"
	Bad   = "31"
	Warn  = "33"
	Faint = "2"
	Bold  = "1"
)

// Paint applies one of the styles to s, if colours are enabled.
func (o Options) Paint(style, s string) string {
	if !o.Color || s == "" || style == "" {
		return s
	}
	return o.CSI(style+"m") + s + o.CSI("0m")
}

// CSI returns an ANSI control sequence.
func (o Options) CSI(command string) string { return "\x1b" + o.ControlTag + "[" + command }

// Truncate shortens s to n columns, ending it with "…". ANSI styles take no columns.
func Truncate(s string, n int) string {
	if Width(s) <= n {
		return s
	}

	var b strings.Builder
	escape := false
	for _, r := range s {
		escape = escape || r == '\x1b'
		if escape {
			b.WriteRune(r)
			escape = r != 'm'
			continue
		}

		n -= i18n.RuneWidth(r)
		if n < 1 {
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

// TruncateMiddle shortens a name to n columns and keeps its end, where names such as rush.send.p50 and
// rush.send.p99 differ.
func TruncateMiddle(name string, n int) string {
	if Width(name) <= n {
		return name
	}
	end := []rune(name)
	for Width(string(end)) > max(4, n/3) {
		end = end[1:]
	}
	return Truncate(name, n-Width(string(end))) + string(end)
}

// Width returns the number of columns that s takes, ignoring ANSI styles.
func Width(s string) int {
	n, escape := 0, false
	for _, r := range s {
		escape = escape || r == '\x1b'
		if escape {
			escape = r != 'm'
			continue
		}
		n += i18n.RuneWidth(r)
	}

	return n
}

// Pad fills s with spaces to n columns, on the left for a negative n.
func Pad(s string, n int) string {
	if n < 0 {
		return strings.Repeat(" ", max(0, -n-Width(s))) + s
	}
	return s + strings.Repeat(" ", max(0, n-Width(s)))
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
			line = strings.TrimLeft(line+space+part, " ")
			space = ""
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
		wide := i18n.RuneWidth(r) == 2 || i18n.RuneWidth(before) == 2
		if i > from && wide && !strings.ContainsRune("，。；：！？、）”%", r) && !strings.ContainsRune("（“", before) {
			parts = append(parts, word[from:i])
			from = i
		}
		before = r
	}

	return append(parts, word[from:])
}

// Sparkline draws values as bars from zero to their maximum. NaN is a space, any positive value is above the
// lowest bar, and +Inf is a full bar.
func Sparkline(values []float64) string {
	levels := []rune("▁▂▃▄▅▆▇█")
	top := 0.0
	for _, v := range values {
		if v < math.Inf(1) {
			top = max(top, v)
		}
	}

	var b strings.Builder
	for _, v := range values {
		switch {
		case math.IsNaN(v):
			b.WriteByte(' ')
		case math.IsInf(v, 1):
			b.WriteRune(levels[len(levels)-1])
		case v <= 0 || top == 0:
			b.WriteRune(levels[0])
		default:
			b.WriteRune(levels[1+int(math.Min(6, v/top*7))])
		}
	}

	return b.String()
}

// Downsample reduces values to at most n. It keeps the maximum of each bucket, so that no peak is hidden.
func Downsample(values []float64, n int) []float64 {
	if len(values) <= n || n < 1 {
		return values
	}

	out := make([]float64, n)
	for i := range out {
		out[i] = math.NaN()
		for _, v := range values[i*len(values)/n : (i+1)*len(values)/n] {
			if math.IsNaN(out[i]) || v > out[i] {
				out[i] = v
			}
		}
	}

	return out
}
