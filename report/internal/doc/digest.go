package doc

import (
	"slices"
	"strings"

	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// MaxDigestRows caps a table in a Digest. Every built-in workload has fewer phases.
const MaxDigestRows = 12

// Digest is the summary of a report for a terminal: a verdict, and then sections in the order in which
// they are added. An empty section is left out. No section depends on the length of another, and no
// sentence is cut.
type Digest struct {
	Options tty.Options
	out     TextWriter
}

// NewDigest begins the digest of a document with its verdict, its title and facts, and its warnings.
func NewDigest(v *Document, o tty.Options) *Digest {
	o.Lang = v.Lang
	d := &Digest{Options: o, out: TextWriter{Options: o}}
	d.out.hangingIndent(o.Paint(StatusStyle(v.Status), v.Verdict), v.Sentence, tty.Width(v.Verdict)+2)

	title := []string{v.Title}
	for _, f := range v.Facts {
		title = append(title, strings.TrimSpace(o.Lang.Lower(f.Name)+" "+f.Value))
	}
	d.out.Items(title, "", tty.Faint)

	for _, warning := range v.Conditions.Warnings {
		d.out.writeWarning(warning)
	}
	return d
}

// Section adds what write writes, if anything, below a title that may be empty.
func (d *Digest) Section(title string, write func(*TextWriter)) {
	body := &TextWriter{Options: d.Options}
	write(body)
	if body.String() == "" {
		return
	}

	d.out.Line("")
	if title != "" {
		d.out.Items([]string{title}, "", tty.Bold)
	}
	d.out.b.WriteString(body.String())
}

// Sentences adds a section with a list of those sentences that are not empty.
func (d *Digest) Sentences(title string, sentences ...string) {
	d.Section(title, func(w *TextWriter) { w.Bullets(sentences...) })
}

// Headlines adds a section with key results.
func (d *Digest) Headlines(all []Headline) {
	d.Section("", func(w *TextWriter) {
		for _, h := range all {
			w.writeHeadline(h, all)
		}
	})
}

// Table adds a section with at most MaxDigestRows rows of a table, which may be nil.
func (d *Digest) Table(title string, t *Table) {
	if t != nil && len(t.Rows) > 0 {
		d.Section(title, func(w *TextWriter) { w.Table(t.Capped(d.Options.Lang, MaxDigestRows)) })
	}
}

// Checks adds a section with the thresholds of a document, which may be nil. It names every check
// that did not pass, and counts the passed ones whose values say nothing new.
func (d *Digest) Checks(t *Table) {
	if t == nil {
		return
	}

	l := d.Options.Lang
	listed := Table{TextColumns: 3, HiddenHead: true, Head: t.Head}
	var unproven []string
	passed := 0
	others := slices.DeleteFunc(slices.Clone(t.Rows), func(r Row) bool { return r.Bad })
	for _, row := range append(t.BadRows(), others...) {
		hasPassed := row.check.State() == results.Proven
		switch {
		case hasPassed && (isRoutine(row.check) || len(listed.Rows) >= MaxDigestRows):
			passed++
		case !hasPassed && !row.Bad && row.check.Default: // the run is not valid
			unproven = append(unproven, locale.ThresholdName(l, row.check))
		default:
			mark, _, _ := strings.Cut(row.Cells[0].Text, " ")
			listed.AddIf(row.Bad, mark, Prose(locale.ThresholdName(l, row.check)), Prose(row.Cells[2].Text))
		}
	}

	d.Section(l.Sprintf("Checks"), func(w *TextWriter) {
		w.Table(listed)
		if len(unproven) > 0 {
			w.hangingIndent("  ?", l.Sprintf("the default checks: %s", l.List(unproven)), 5)
			w.Paragraph(l.Sprintf("Only a valid and complete run proves a check."), "  ")
		}
		if passed == len(t.Rows) && passed > 0 {
			w.hangingIndent("  ✓", l.Sprintf("%d passed", passed), 5)
		} else if passed > 0 {
			w.hangingIndent("  ✓", l.Sprintf("%d {other|others}", passed), 5)
		}
	})
}

// isRoutine reports whether the value of a check is a count that a summary has anyway, or is that of
// a default check without a remark.
func isRoutine(check results.Threshold) bool {
	return locale.ThresholdMetric(check).Scope == results.OfLedger || (check.Default && check.Actual.Code == "")
}

// End returns the digest with the last lines of footer, which are not wrapped, so that they can be copied.
func (d *Digest) End(footer ...string) string {
	d.Section("", func(w *TextWriter) {
		for _, line := range footer {
			w.Line(line)
		}
	})
	return d.out.String()
}

// Capped returns the table with at most limit rows, in their order, and a footnote that counts the
// others. It prefers the rows that are Key, and then those that are Bad.
func (t *Table) Capped(l locale.Language, limit int) Table {
	capped := *t
	if len(t.Rows) <= limit {
		return capped
	}

	var key, bad, others []int
	for i, row := range t.Rows {
		switch {
		case row.Key:
			key = append(key, i)
		case row.Bad:
			bad = append(bad, i)
		default:
			others = append(others, i)
		}
	}

	kept := slices.Concat(key, bad, others)[:limit]
	slices.Sort(kept)

	capped.Rows = nil
	for _, i := range kept {
		capped.Rows = append(capped.Rows, t.Rows[i])
	}
	capped.footnote = l.Sprintf("… and %d more in the report", len(t.Rows)-limit)
	return capped
}
