// Package doc is the format-independent form of a report, with writers for terminal text, Markdown and HTML.
// Callers pass translated texts without control characters; the writers escape markup. Nothing here parses a
// number back from its text.
package doc

import (
	"math"
	"strconv"

	"rmqbench/report/locale"
)

// Cell is a table cell. A numeric cell carries its number beside its text, so that a page can sort
// a column without parsing it.
type Cell struct {
	Text  string
	Value float64 // of a numeric cell; the cells of a column share a unit
	Style CellStyle
	Link  string // URL that the cell links to, if any
	Heat  int    // shade in a heat map, from 1 to 5; 0 for none
}

// CellStyle says what a cell contains, which decides its alignment and where it may wrap.
type CellStyle int

// The cell styles.
const (
	StylePlain    CellStyle = iota // a name, or a word in place of a number, such as "never"
	StyleNumber                    // a number with its unit
	StyleInterval                  // a ratio followed by its interval in parentheses
	StyleProse                     // words; the whole column is aligned left
	StyleSpark                     // a sparkline
)

// String returns the text, so that a Cell can be formatted with %s.
func (c Cell) String() string { return c.Text }

// WithText returns the cell with another text and the same number.
func (c Cell) WithText(text string) Cell {
	c.Text = text
	return c
}

// sortKey orders the cells of a numeric column. A missing value sorts first. Words such as "never"
// stand for something unbounded and sort last.
func (c Cell) sortKey() float64 {
	switch {
	case c.Text == "" || c.Text == locale.None:
		return -math.MaxFloat64
	case c.Style == StyleNumber || c.Style == StyleInterval:
		return min(c.Value, math.MaxFloat64)
	}
	return math.MaxFloat64
}

// NoValue is the cell for a value that is missing.
var NoValue = Cell{Text: locale.None}

// Plain returns a cell without a number.
func Plain(text string) Cell { return Cell{Text: text} }

// Prose returns a cell of words that follows numeric columns.
func Prose(text string) Cell { return Cell{Text: text, Style: StyleProse} }

// Spark returns a cell with a sparkline.
func Spark(bars string) Cell { return Cell{Text: bars, Style: StyleSpark} }

// Number returns a cell that shows text and sorts by v.
func Number(text string, v float64) Cell { return Cell{Text: text, Value: v, Style: StyleNumber} }

// Int returns a cell with an integer without thousands separators, such as an ID.
func Int[T int | int64](n T) Cell { return Number(strconv.FormatInt(int64(n), 10), float64(n)) }

// Count returns a cell formatted by locale.Count.
func Count(n int64) Cell { return Number(locale.Count(n), float64(n)) }

// Micros returns a cell with a duration in microseconds.
func Micros[T int64 | float64](us T) Cell { return Number(locale.Micros(us), float64(us)) }

// Millis returns a cell with a duration in milliseconds.
func Millis(ms int64) Cell { return Micros(float64(ms) * 1000) }

// Bytes returns a cell formatted by locale.Bytes.
func Bytes(n int64) Cell { return Number(locale.Bytes(n), float64(n)) }

// Rate returns a cell formatted by locale.Rate.
func Rate(perSecond float64) Cell { return Number(locale.Rate(perSecond), perSecond) }

// ByteRate returns a cell with bytes per second.
func ByteRate(perSecond float64) Cell { return Number(locale.Bytes(int64(perSecond))+"/s", perSecond) }

// Percent returns a cell formatted by locale.Percent.
func Percent(share float64) Cell { return Number(locale.Percent(share), share) }

// Ratio returns a cell formatted by locale.Ratio.
func Ratio(ratio float64) Cell { return Number(locale.Ratio(ratio), ratio) }
