package doc

import (
	"fmt"
	"slices"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// StatusNeutral is the status of a result that is neither good nor bad.
const StatusNeutral results.Status = "plain"

// Document is a report: a header with the verdict and headlines, followed by sections.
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
	Chart      string // name of the chart in the header
	Footer     string // mentions the other files in the page's directory
	Sections   []Section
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
	Lead      []string // paragraphs
	Caveats   []string // paragraphs that terminal text shows too
	Tables    []Table
	Charts    []string // names
	Facts     []Fact
	Notes     []Note
	Code      []Code
	Brief     bool // also shown in terminal text and Markdown
}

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
	HiddenHead  bool // caption and head are for screen readers only
}

// Row is a table row.
type Row struct {
	Cells []Cell
	Bad   bool // highlighted; a word in the row says why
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

// Failures returns the table of the thresholds that failed, or nil if none did.
func (v *Document) Failures() *Table {
	if v.Thresholds == nil || !slices.ContainsFunc(v.Thresholds.Rows, func(r Row) bool { return r.Bad }) {
		return nil
	}
	failed := *v.Thresholds
	failed.Rows = slices.DeleteFunc(slices.Clone(failed.Rows), func(r Row) bool { return !r.Bad })
	return &failed
}
