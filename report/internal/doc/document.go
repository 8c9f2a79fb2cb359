// Package doc is the format-independent form of a report, with writers for terminal text, Markdown and HTML.
// Callers pass translated texts without control characters; the writers escape markup. Nothing here parses a
// number back from its text.
package doc

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"rmqbench/report/locale"
	"rmqbench/results"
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

// If returns the cell if its value is known, and otherwise NoValue.
func (c Cell) If(known bool) Cell {
	if !known {
		return NoValue
	}
	return c
}

// Optional formats a number that may be missing.
func Optional(n *int64, format func(int64) Cell) Cell {
	if n == nil {
		return NoValue
	}
	return format(*n)
}

// CountIfKnown formats the count of a check, or returns NoValue.
func CountIfKnown(count results.Count) Cell {
	n, isKnown := count.Get()
	return Count(n).If(isKnown)
}

// SortKey orders the cells of a numeric column. A missing value sorts first. Words such as "never"
// stand for something unbounded and sort last.
func (c Cell) SortKey() float64 {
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
func ByteRate(perSecond float64) Cell { return Number(locale.ByteRate(perSecond), perSecond) }

// Percent returns a cell formatted by locale.Percent.
func Percent(share float64) Cell { return Number(locale.Percent(share), share) }

// Ratio returns a cell formatted by locale.Ratio.
func Ratio(ratio float64) Cell { return Number(locale.Ratio(ratio), ratio) }

// StatusNeutral is the status of a result that is neither good nor bad.
const StatusNeutral results.Status = "plain"

// StatusWarning is the status of a result that needs attention, but is not a failure of the target.
const StatusWarning = results.Incomplete

// Document is a report: a header that answers the reader's question, followed by sections with the details. A page opens
// with only the header unfolded.
type Document struct {
	Lang       locale.Language
	Kind       string // what kind of page it is
	Title      string // workload and target
	Facts      []Fact
	Status     results.Status
	Mark       string // a symbol beside the verdict, so that colour is not the only cue
	Verdict    string
	Sentence   string
	Reasons    []string
	Thresholds *Table
	Summary    string // "All 2 thresholds passed."
	Failed     bool
	Headlines  []Headline
	Findings   []Note // why the cluster was slow, the most important first
	Conditions Conditions
	KeyChart   string   // the name of a chart that directly follows the headlines; may be empty
	Charts     []string // names; the header shows the first two that exist, and no section then repeats those
	Footer     string   // mentions the other files in the page's directory
	Sections   []Section
}

// Conditions say how a test was made, so that a reader who was not there can tell what its result is worth.
type Conditions struct {
	Warnings []string // why the test was unfair; every format shows them beside the verdict
	Facts    []Fact   // the cluster, the client and the overrides
	Commands []string // that made the runs
}

// Headline is one of the three main values in the header.
type Headline struct {
	Label, Value, Note string
	Bad                bool
}

// Fact is a name with its value. It is an alias, so that other packages may write it as a plain pair.
type Fact = struct{ Name, Value string }

// Section is one part of a report.
type Section struct {
	ID, Title string
	Lead      []string // paragraphs; where there are tables or facts, they explain how to read those
	Caveats   []string // paragraphs that terminal text shows too
	Tables    []Table
	Charts    []string // names
	Facts     []Fact
	Notes     []Note
	Code      []Code
	Brief     bool // also shown in terminal text and Markdown
	Open      bool // a page shows it without a click, because it is part of the answer
}

// hasContent reports whether the section has anything besides its title and its charts.
func (s Section) hasContent() bool {
	return s.HasData() || len(s.Lead)+len(s.Caveats)+len(s.Notes)+len(s.Code) > 0
}

// HasData reports whether the section has tables or facts. If not, its Lead is all that it has to say.
func (s Section) HasData() bool { return len(s.Tables) > 0 || len(s.Facts) > 0 }

// AddTables appends those tables that have rows.
func (s *Section) AddTables(tables ...Table) {
	for _, t := range tables {
		if len(t.Rows) > 0 {
			s.Tables = append(s.Tables, t)
		}
	}
}

// With returns the section with those tables that have rows, or nil if none has.
func (s Section) With(tables ...Table) *Section {
	s.AddTables(tables...)
	if len(s.Tables) == 0 {
		return nil
	}
	return &s
}

// Add appends those sections that are not nil.
func (v *Document) Add(sections ...*Section) {
	for _, s := range sections {
		if s != nil {
			v.Sections = append(v.Sections, *s)
		}
	}
}

// KnownFacts returns those facts that have a value, cleaned.
func KnownFacts(all []Fact) (known []Fact) {
	for _, f := range all {
		if f.Value != "" {
			known = append(known, Fact{f.Name, locale.Clean(f.Value)})
		}
	}
	return known
}

// Note is a titled list of facts.
type Note struct {
	Title string
	Facts []Fact
}

// Code is text to be copied.
type Code struct {
	Title, Text string
	Collapsed   bool
}

// Table is a table whose first TextColumns columns are text. The others are numeric unless they have Prose
// cells.
type Table struct {
	Caption     string
	TextColumns int
	Head        []string
	Rows        []Row
	Collapsed   bool // closed on a page until the reader opens it
	PageOnly    bool // omitted from terminal text and Markdown
	HiddenHead  bool // caption and head are for screen readers only

	footnote string // below the table, in a terminal
}

// Row is a table row.
type Row struct {
	Cells []Cell
	Bad   bool // highlighted; a word in the row says why
	Key   bool // a capped table keeps it

	check results.Threshold // in a table of thresholds
}

// Add appends a row. Each value is a Cell, or a string, which stands for a Plain cell.
func (t *Table) Add(values ...any) { t.AddIf(false, values...) }

// AddIf is Add for a row that is highlighted if bad is true.
func (t *Table) AddIf(bad bool, values ...any) {
	row := Row{Bad: bad}
	for _, v := range values {
		cell, ok := v.(Cell)
		if !ok {
			cell = Plain(fmt.Sprint(v))
		}
		row.Cells = append(row.Cells, cell)
	}

	t.Rows = append(t.Rows, row)
}

// DeleteColumns removes the columns from i to before j.
func (t *Table) DeleteColumns(i, j int) {
	t.Head = slices.Delete(t.Head, i, j)
	for r := range t.Rows {
		t.Rows[r].Cells = slices.Delete(t.Rows[r].Cells, i, j)
	}
}

// Texts returns the texts of the cells.
func (r Row) Texts() []string {
	texts := make([]string, len(r.Cells))
	for i, c := range r.Cells {
		texts[i] = c.Text
	}
	return texts
}

// isTextColumn reports whether column i has words, and so is aligned left.
func isTextColumn(t Table, i int) bool { return i < t.TextColumns || isProseColumn(t, i) }

func isProseColumn(t Table, i int) bool {
	return slices.ContainsFunc(t.Rows, func(r Row) bool { return r.Cells[i].Style == StyleProse })
}

// Failures returns the table of the thresholds that were missed, or nil if none was.
func (v *Document) Failures() *Table {
	if v.Thresholds == nil || len(v.Thresholds.BadRows()) == 0 {
		return nil
	}
	failed := *v.Thresholds
	failed.Rows = failed.BadRows()
	return &failed
}

// BadRows returns the highlighted rows.
func (t *Table) BadRows() []Row {
	return slices.DeleteFunc(slices.Clone(t.Rows), func(r Row) bool { return !r.Bad })
}

// NewThresholds returns an empty table for Document.Thresholds. A row has a result, an expression and a detail.
func NewThresholds(l locale.Language) *Table {
	return &Table{Caption: l.Sprintf("Thresholds"), TextColumns: 3, HiddenHead: true, Head: l.Headings("", "Threshold", "Measured")}
}

// AddThreshold adds the row of a threshold. An unknown one is highlighted only if isValid is true, because a run that
// is not valid leaves all of them unknown.
func (t *Table) AddThreshold(l locale.Language, th results.Threshold, isValid bool, detail string) {
	switch {
	case th.State() == results.Proven:
		t.addThresholdAs(l, l.Sprintf("✓ passed"), false, th, detail)
	case th.State() == results.Unknown:
		t.addThresholdAs(l, l.Sprintf("? not proven"), isValid, th, detail)
	case th.ByGenerator:
		t.addThresholdAs(l, l.Sprintf("? missed"), true, th, detail)
	default:
		t.addThresholdAs(l, l.Sprintf("✗ failed"), true, th, detail)
	}
}

// addThresholdAs adds the row of a threshold, with a word for its result.
func (t *Table) addThresholdAs(l locale.Language, word string, bad bool, th results.Threshold, detail string) {
	name := locale.ThresholdName(l, th)
	if th.Default {
		name = l.Sprintf("%s (default)", name)
	}
	t.AddIf(bad, word, name, detail)
	t.Rows[len(t.Rows)-1].check = th
}
