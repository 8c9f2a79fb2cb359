package doc

import (
	"maps"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
)

// DigestLines is the most lines that a Digest takes on a terminal.
const DigestLines = 30

// Rank says what a Digest leaves out first: all of a lower rank before anything of a higher one.
type Rank int

// The ranks. A row or headline that is Bad has at least the rank Failure.
const (
	Minor       Rank = iota - 1
	Detail           // the default
	Explanation      // of the conclusion or of a finding; empty lines go before any of these does
	Failure
	Essential
	leading // the first headline and the first failed threshold, which go only on a very narrow terminal
	Always
)

// Digest is the summary of a report for a terminal. What does not fit into DigestLines is left out, and counted.
type Digest struct {
	Options tty.Options
	blocks  []*block
}

// block is a list of entries of one kind. Its head is shown if any of them is.
type block struct {
	name            locale.Noun
	head            []string
	entries         []entry
	spaced          bool // an empty line precedes it
	omitted, failed int  // items that were left out, and the failures among them
}

type entry struct {
	lines []string
	rank  Rank
	items int
}

// NewDigest begins the digest of a document with its verdict, its warnings, its title and the facts that fit beside that.
func NewDigest(v *Document, o tty.Options) *Digest {
	o.Lang = v.Lang
	d := &Digest{Options: o}
	d.Block(locale.Noun{}, false)

	d.Lines(Always, d.renderAtMost(verdictLines, func(w *TextWriter) {
		w.hangingIndent(o.Paint(StatusStyle(v.Status), v.Verdict), v.Sentence, tty.Width(v.Verdict)+2)
	})...)

	d.Block(o.Lang.Noun("Warning", "Warnings"), false)
	rank := Always
	for _, warning := range v.Conditions.Warnings {
		d.Write(rank, func(w *TextWriter) { w.writeWarning(warning) })
		rank = Explanation
	}

	d.Block(locale.Noun{}, false)
	title := tty.Truncate(v.Title, o.Columns())
	for _, f := range v.Facts {
		if longer := title + " · " + o.Lang.Lower(f.Name) + " " + f.Value; tty.Width(longer) <= o.Columns() {
			title = longer
		}
	}

	d.Lines(Always, o.Paint(tty.Faint, title))
	return d
}

// Block begins a block. name is the noun by which its entries are counted if they are left out.
func (d *Digest) Block(name locale.Noun, spaced bool) {
	d.blocks = append(d.blocks, &block{name: name, spaced: spaced})
}

func (d *Digest) lastBlock() *block { return d.blocks[len(d.blocks)-1] }

// Lines adds lines to the current block. They are shown or left out together.
func (d *Digest) Lines(rank Rank, lines ...string) {
	d.lastBlock().entries = append(d.lastBlock().entries, entry{lines, rank, 1})
}

// The most lines of an entry. The verdict and its first reason get enough for any sentence without excessive names,
// because their end says what to do.
const entryLines, verdictLines = 4, 8

// Write adds what write writes, cut after entryLines.
func (d *Digest) Write(rank Rank, write func(*TextWriter)) { d.Lines(rank, d.renderEntry(write)...) }

func (d *Digest) renderEntry(write func(*TextWriter)) []string {
	return d.renderAtMost(entryLines, write)
}

func (d *Digest) renderAtMost(most int, write func(*TextWriter)) []string {
	w := &TextWriter{Options: d.Options}
	write(w)
	lines := strings.Split(strings.TrimSuffix(w.String(), "\n"), "\n")
	if len(lines) > most {
		lines[most-1] = tty.Truncate(lines[most-1]+" "+strings.TrimSpace(lines[most])+"…", d.Options.Columns())
	}
	return lines[:min(len(lines), most)]
}

// Notes adds a block of sentences. The first has the rank first, and the others the rank rest.
func (d *Digest) Notes(first, rest Rank, sentences ...string) {
	d.Block(d.Options.Lang.Noun("Note", "Notes"), true)
	most := entryLines
	if first >= Essential {
		most = verdictLines
	}

	for _, s := range sentences {
		if s != "" {
			d.Lines(first, d.renderAtMost(most, func(w *TextWriter) { w.hangingIndent("·", s, 2) })...)
			first, most = rest, entryLines
		}
	}
}

// Headlines adds a block of headlines, of which the first n are the conclusion.
func (d *Digest) Headlines(all []Headline, n int) {
	d.Block(d.Options.Lang.Noun("Key figure", "Key figures"), true)
	for i, h := range all {
		rank := rankOf(h.Bad)
		switch {
		case i == 0:
			rank = leading
		case i < n:
			rank = Essential
		}
		d.Write(rank, func(w *TextWriter) { w.writeHeadline(h, all) })
	}
}

func rankOf(bad bool) Rank {
	if bad {
		return Failure
	}
	return Detail
}

// Ranked gives all rows a rank, and returns the table, which may be nil.
func (t *Table) Ranked(rank Rank) *Table {
	if t == nil {
		return nil
	}

	for i := range t.Rows {
		t.Rows[i].Rank = rank
	}
	return t
}

// Table adds a block with the rows of a table, which may be nil.
func (d *Digest) Table(name locale.Noun, t *Table) {
	d.Block(name, true)
	if t == nil {
		return
	}

	widths, fits := fitColumns(*t, d.Options.Columns())
	if fits && !t.HiddenHead {
		d.lastBlock().head = d.renderEntry(func(w *TextWriter) { w.writeRow(*t, t.Head, widths, tty.Faint) })
	}

	for _, r := range t.Rows {
		rank := r.Rank
		if r.Bad {
			rank = Failure
		}
		d.Write(rank, func(w *TextWriter) { w.writeBody(*t, r, widths) })
	}
}

// Thresholds is Table for the thresholds of a document. Default checks that did not fail share a line for each result.
func (d *Digest) Thresholds(t *Table) {
	if t == nil {
		return
	}

	l := d.Options.Lang
	own := *t
	folded := map[string]int{}
	own.Rows = nil

	width := 0
	for _, r := range t.Rows {
		width = max(width, tty.Width(r.Cells[0].Text))
	}

	for _, r := range t.Rows {
		r.Cells = slices.Clone(r.Cells)
		r.Cells[0].Text += strings.Repeat(" ", width-tty.Width(r.Cells[0].Text))
		if r.isFolded {
			folded[r.Cells[0].Text]++
		} else {
			own.Rows = append(own.Rows, r)
		}
	}

	d.thresholdRows(&own)

	// The first failure has the measured value behind the verdict.
	entries := d.lastBlock().entries
	if i := slices.IndexFunc(entries, func(e entry) bool { return e.rank == Failure }); i >= 0 {
		entries[i].rank = leading
	}

	for _, word := range slices.Backward(slices.Sorted(maps.Keys(folded))) {
		d.Write(Minor, func(w *TextWriter) {
			w.hangingIndent("  "+word, l.Sprintf("%d default {check|checks}", folded[word]), width+4)
		})
	}
}

// thresholdRows adds a row for each threshold. If many were missed, several share a line, by their metrics
// alone, so that all can be named.
func (d *Digest) thresholdRows(t *Table) {
	const manyMissed = 10
	name := d.Options.Lang.Noun("Threshold", "Thresholds")
	if len(t.BadRows()) <= manyMissed {
		d.Table(name, t)
		return
	}

	passed := *t
	passed.Rows = slices.DeleteFunc(slices.Clone(t.Rows), func(r Row) bool { return r.Bad })
	d.Table(name, &passed)

	var packed []entry
	for _, r := range t.BadRows() {
		mark, _, _ := strings.Cut(r.Cells[0].Text, " ")
		text := d.Options.Paint(tty.Bad, tty.Truncate("  "+mark+" "+metricOf(r.Cells[1].Text), d.Options.Columns()))
		if n := len(packed) - 1; n >= 0 && tty.Width(packed[n].lines[0]+text) <= d.Options.Columns() {
			packed[n].lines[0] += text
			packed[n].items++
		} else {
			packed = append(packed, entry{[]string{text}, Failure, 1})
		}
	}

	d.lastBlock().entries = append(packed, d.lastBlock().entries...)
}

// End returns the digest with the last lines of footer, which are never cut.
func (d *Digest) End(footer ...string) string {
	rank, gaps := Detail, len(d.blocks)
	for {
		lines := append(d.layOutLines(gaps), footer...)
		height := 0
		for _, line := range lines {
			height += 1 + max(0, tty.Width(line)-1)/d.Options.Columns()
		}

		if height <= DigestLines || rank == Always {
			return strings.Join(lines, "\n") + "\n"
		}

		switch {
		case gaps > 2: // the empty lines around the conclusion are worth more than details
			gaps--
		case d.omitEntry(Minor), d.omitEntry(rank):
		case gaps > 0:
			gaps--
		default:
			rank++
		}
	}
}

// omitEntry leaves out the last entry of a rank, in the block where that rank takes the most lines. It reports whether
// there was one.
func (d *Digest) omitEntry(rank Rank) bool {
	var longest *block
	var most, at int
	for _, b := range d.blocks {
		lines, last := 0, 0
		for i, e := range b.entries {
			if e.rank == rank {
				lines, last = lines+len(e.lines), i
			}
		}

		if lines > most {
			longest = b
			most = lines
			at = last
		}
	}

	if longest == nil {
		return false
	}

	longest.omitted += longest.entries[at].items
	if rank == Failure {
		longest.failed += longest.entries[at].items
	}

	longest.entries = slices.Delete(longest.entries, at, at+1)
	return true
}

func (d *Digest) layOutLines(gaps int) (lines []string) {
	l := d.Options.Lang
	for _, b := range d.blocks {
		if len(b.entries) > 0 && b.spaced && gaps > 0 {
			lines, gaps = append(lines, ""), gaps-1
		}
		if len(b.entries) > 0 {
			lines = append(lines, b.head...)
		}

		for _, e := range b.entries {
			lines = append(lines, e.lines...)
		}
	}

	omitted := d.listOmitted()
	if len(omitted) == 0 {
		return lines
	}
	return append(lines, tty.Wrap(l.Sprintf("No room here for %s.", l.List(omitted)), d.Options.Columns())...)
}

// listOmitted counts what was left out, once for all blocks of one name.
func (d *Digest) listOmitted() (counts []string) {
	var sums []block
	for _, b := range d.blocks {
		if i := slices.IndexFunc(sums, func(sum block) bool { return sum.name == b.name }); i >= 0 {
			sums[i].omitted += b.omitted
			sums[i].failed += b.failed
		} else if b.omitted > 0 {
			sums = append(sums, *b)
		}
	}

	for _, sum := range sums {
		counts = append(counts, sum.describeOmitted(d.Options.Lang))
	}
	return counts
}

// describeOmitted counts what was left out of a block: "3 phases".
func (b *block) describeOmitted(l locale.Language) string {
	name := l.Lower(b.name.Plural)
	if b.omitted == 1 {
		name = l.Lower(b.name.Singular)
	}

	text := l.Text(i18n.Coded("digest.omitted", "%d %s", b.omitted, name))
	if b.failed > 0 {
		return l.Sprintf("%s (%d with failures)", text, b.failed)
	}
	return text
}
