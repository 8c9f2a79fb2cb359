// Package report presents the record of a run to people: as text for a terminal,
// Markdown, plots, an HTML page, a comparison of runs, and the live view of a run. All
// of it comes from package results. Nothing is measured here, and nothing is left out
// because it looks bad.
//
// All forms answer in the same order: is the measurement valid, did the
// thresholds pass, what happened in the busiest phase, was anything lost; then
// the details.
//
// Functions that write words take the Language of their reader, and say each text in it.
//
// # Files of the package
//
//	gather.go           what a run has; view.go makes a report of it, which has no form yet
//	text.go             a report for a terminal, with text_table.go; markdown.go and html.go: in other forms
//	view_operations.go  phases and groups; view_ledger.go: lost messages, view_events.go: events and refusals, faults.go: faults
//	view_machine.go     nodes and generator; view_limits.go: limits of the machine, view_identity.go: what was run
//	line.go             a run in one line
//	live.go             the live view
//	language.go         texts in the reader's language; format.go: figures
//	sort.go             by which number the page sorts a cell
//	chinese_run.go      Chinese texts; chinese_paragraphs.go, chinese_refusals.go, chinese_stored.go: for a run as well,
//	chinese_compare.go  for a comparison; chinese_gate.go, chinese_capacity.go
//
// Plots:
//
//	plots.go            those of a run, with plots_events.go and plots_faults.go
//	chart.go            one drawing; scale.go: its axes, glyph.go: its marks, theme.go: its colours
//	hover.go            the values under the mouse pointer; widetext.go: the width of Chinese
//	spark.go            a row of bars, for a terminal
//
// Comparisons:
//
//	compare.go          runs, by sides; compare_facets.go: in what these differ
//	compare_metrics.go  the figure that decides; compare_warn.go: why runs may not be comparable
//	compare_harm.go     lost messages and failed thresholds, which medians hide
//	compare_view.go     its report, with compare_faults.go, compare_plots.go and compare_csv.go
//	compare_many.go     more than two sides; matrix.go: several settings, compare_floor.go: a side against itself
//
// Gate, history and capacity:
//
//	gate.go             pass or fail; gate_view.go: its report, junit.go: for CI, gate_update.go: a new baseline
//	history.go          since when; history_view.go, history_chart.go
//	capacity.go         a search for the highest rate; capacity_plan.go, capacity_chart.go
package report

import (
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Options describe the terminal for which a text is written.
type Options struct {
	Width int      // columns; 0 means 80
	Color bool     // ANSI colours; they never carry a meaning alone
	Lang  Language // of the text; a Comparison, a Gate and a History have their own

	// ControlTag is written after each control character of the report itself. It lets a
	// writer that escapes untrusted text recognise them. It must not contain "m" or "[".
	ControlTag string
}

// ColorWanted reports whether the environment allows colours (see
// https://no-color.org): NO_COLOR is not set and TERM is not "dumb".
func ColorWanted(getenv func(string) string) bool {
	return getenv("NO_COLOR") == "" && getenv("TERM") != "dumb"
}

func (o Options) width() int {
	if o.Width <= 0 {
		return 80
	}
	return min(max(o.Width, 20), 200)
}

// ANSI colours, by meaning.
const (
	good  = "32"
	bad   = "31"
	warn  = "33"
	faint = "2"
	bold  = "1"
)

func (o Options) paint(style, s string) string {
	if !o.Color || s == "" {
		return s
	}
	return o.csi(style+"m") + s + o.csi("0m")
}

// csi returns an ANSI control sequence.
func (o Options) csi(command string) string { return "\x1b" + o.ControlTag + "[" + command }

// clean removes what a name must not do to a terminal: control characters,
// escape sequences, newlines.
func clean(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			return '?'
		}
		return r
	}, s)
}

// oneLine is clean for a text that may have several lines.
func oneLine(s string) string { return clean(strings.Join(strings.Fields(s), " ")) }

// columns returns how many columns of a terminal s takes.
func columns(s string) int {
	n := 0
	for _, r := range s {
		n += runeColumns(r)
	}
	return n
}

func runeColumns(r rune) int {
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}
	if unicode.Is(unicode.Mn, r) {
		return 0
	}
	return 1
}

// cut shortens s to n columns and shows that it did. Colours count nothing.
func cut(s string, n int) string {
	if visible(s) <= n {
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
		if n -= runeColumns(r); n < 1 {
			break
		}
		b.WriteRune(r)
	}
	b.WriteString("…")
	if _, sequence, ok := strings.Cut(s, "\x1b"); ok {
		tag, _, _ := strings.Cut(sequence, "[")
		b.WriteString(Options{ControlTag: tag}.csi("0m"))
	}
	return b.String()
}

// cutWithin takes from the middle of a name what n columns have no room for: rush.send.p50 and
// rush.send.p99 differ at their ends.
func cutWithin(name string, n int) string {
	if columns(name) <= n {
		return name
	}
	end := []rune(name)
	for columns(string(end)) > max(4, n/3) {
		end = end[1:]
	}
	return cut(name, n-columns(string(end))) + string(end)
}

// visible returns the columns of s without its colours.
func visible(s string) int {
	n, escape := 0, false
	for _, r := range s {
		if escape = escape || r == '\x1b'; escape {
			escape = r != 'm'
			continue
		}
		n += runeColumns(r)
	}
	return n
}

// pad fills s with spaces to n columns, on the left for a negative n.
func pad(s string, n int) string {
	left := n < 0
	if left {
		n = -n
	}
	fill := strings.Repeat(" ", max(0, n-visible(s)))
	if left {
		return fill + s
	}
	return s + fill
}
