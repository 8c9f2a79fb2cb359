package doc

import (
	"slices"
	"strings"

	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Text returns the document for a terminal. more, which may be nil, writes what follows the header.
func (v *Document) Text(o tty.Options, more func(*TextWriter)) string {
	o.Lang = v.Lang
	w := &TextWriter{Options: o}
	w.writeHeader(v)
	if more != nil {
		more(w)
	}
	w.Sections(v)
	return w.String()
}

// Sections writes the brief sections of a document.
func (w *TextWriter) Sections(v *Document) {
	for _, s := range v.Sections {
		if s.Brief && s.hasContent() {
			w.writeSection(s)
		}
	}
}

// TextWriter writes a document for a terminal.
type TextWriter struct {
	b       strings.Builder
	Options tty.Options
}

// String returns what was written.
func (w *TextWriter) String() string { return w.b.String() }

// Line writes one line, without trailing spaces.
func (w *TextWriter) Line(s string) { w.b.WriteString(strings.TrimRight(s, " ") + "\n") }

// Paragraph writes s in lines of the terminal's width, each after indent.
func (w *TextWriter) Paragraph(s, indent string) {
	w.hangingIndent(indent, s, tty.Width(indent))
}

// Bullets writes a list of those sentences that are not empty.
func (w *TextWriter) Bullets(sentences ...string) {
	for _, s := range sentences {
		if s != "" {
			w.hangingIndent("  ·", s, 4)
		}
	}
}

// Items writes short items in a row, and begins a new line only between two of them if it can.
func (w *TextWriter) Items(items []string, indent, style string) {
	room := w.Options.Columns() - tty.Width(indent)
	var lines []string
	for _, item := range items {
		if last := len(lines) - 1; last >= 0 && tty.Width(lines[last]+" · "+item) <= room {
			lines[last] += " · " + item
		} else {
			lines = append(lines, tty.Wrap(item, room)...)
		}
	}

	for _, line := range lines {
		w.Line(indent + w.Options.Paint(style, line))
	}
}

// hangingIndent writes a head and, beside it, a text. All lines of the text begin at the same
// column.
func (w *TextWriter) hangingIndent(head, text string, column int) {
	if column > 4 && w.Options.Columns()-column < 24 { // too narrow for two columns
		w.Line(tty.Truncate(head, w.Options.Columns()))
		head, column = "", 4
	}

	room := max(10, w.Options.Columns()-column)
	head = tty.Pad(head, column)
	for _, l := range tty.Wrap(breakLongWords(text, room), room) {
		w.Line(head + l)
		head = strings.Repeat(" ", column)
	}
}

// StatusStyle returns the terminal style of a verdict.
func StatusStyle(s results.Status) string {
	switch s {
	case results.Valid:
		return tty.Good
	case results.Invalid:
		return tty.Bad
	case StatusNeutral:
		return tty.Bold
	}

	return tty.Warn
}

func (w *TextWriter) writeHeader(v *Document) {
	w.Line(w.Options.Paint(tty.Bold, tty.Truncate(v.Title, w.Options.Columns())))
	w.writeFacts(v.Facts, "")
	w.Line("")
	word := v.Mark + " " + v.Verdict + "  "
	w.hangingIndent(w.Options.Paint(StatusStyle(v.Status), word), v.Sentence, tty.Width(word))

	for _, warning := range v.Conditions.Warnings {
		w.writeWarning(warning)
	}

	for _, r := range v.Reasons {
		w.Paragraph(locale.Clean(r), "  ")
	}

	style := tty.Bold
	switch {
	case v.Failed:
		style = tty.Bad
	case v.Thresholds != nil && v.Status == results.Valid:
		style = tty.Good
	}

	for _, l := range tty.Wrap(v.Summary, w.Options.Columns()) {
		if l != "" {
			w.Line(w.Options.Paint(style, l))
		}
	}

	if v.Thresholds != nil {
		w.Table(*v.Thresholds)
	}

	w.Line("")

	for _, h := range v.Headlines {
		w.writeHeadline(h, v.Headlines)
	}

	w.writeFindings(v.Findings)
	w.writeConditions(v.Conditions)
}

func (w *TextWriter) writeWarning(warning string) {
	label := w.Options.Lang.Sprintf("Warning:")
	w.hangingIndent(w.Options.Paint(tty.Warn, label), warning, tty.Width(label)+1)
}

func (w *TextWriter) writeConditions(c Conditions) {
	facts := slices.Clone(c.Facts)
	for _, command := range c.Commands {
		facts = append(facts, Fact{w.Options.Lang.Sprintf("Command"), command})
	}
	if len(facts) == 0 {
		return
	}

	w.Line("")
	w.Line(w.Options.Paint(tty.Bold, w.Options.Lang.Sprintf("Conditions of the test")))
	for _, f := range facts {
		w.writeLabelledFact(f)
	}
}

func (w *TextWriter) writeFacts(facts []Fact, indent string) {
	var parts []string
	for _, f := range facts {
		parts = append(parts, w.Options.Lang.Lower(f.Name)+" "+f.Value)
	}
	w.Paragraph(strings.Join(parts, " · "), indent)
}

// writeHeadline writes h in the columns of all.
func (w *TextWriter) writeHeadline(h Headline, all []Headline) {
	label, value := 0, 0
	for _, n := range all {
		label = max(label, tty.Width(n.Label))
		value = max(value, tty.Width(n.Value))
	}

	style := tty.Bold
	if h.Bad {
		style = tty.Bad
	}

	w.hangingIndent(tty.Pad(h.Label, label)+"  "+w.Options.Paint(style, tty.Pad(h.Value, value))+"  ", h.Note, label+value+4)
}

func (w *TextWriter) writeSection(s Section) {
	w.Line("")
	w.Line(w.Options.Paint(tty.Bold, s.Title))

	if !s.HasData() {
		for _, p := range s.Lead {
			w.Paragraph(p, "  ")
		}
	}

	for _, p := range s.Caveats {
		w.Paragraph(p, "  ")
	}

	for i, t := range s.Tables {
		if t.PageOnly {
			continue
		}
		if i > 0 {
			w.Line("")
		}
		if !t.HiddenHead {
			w.Line("  " + w.Options.Paint(tty.Faint, tty.Truncate(t.Caption, w.Options.Columns()-2)))
		}
		w.Table(t)
	}

	if len(s.Facts) > 0 {
		w.writeFacts(s.Facts, "  ")
	}

	for _, n := range s.Notes {
		w.Paragraph(w.Options.Paint(tty.Bold, n.Title), "  ")
		for _, f := range n.Facts {
			w.hangingIndent("    "+w.Options.Lang.Lower(f.Name), f.Value, 16)
		}
	}
}

// Table writes a table. If the terminal is too narrow, headings and text cells wrap; if that is not enough,
// each row becomes a paragraph.
func (w *TextWriter) Table(t Table) {
	widths, ok := fitColumns(t, w.Options.Columns())
	if ok && !t.HiddenHead {
		w.writeRow(t, t.Head, widths, tty.Faint)
	}
	for _, r := range t.Rows {
		w.writeBody(t, r, widths)
	}
	if t.footnote != "" {
		w.Paragraph(t.footnote, "  ")
	}
}

// writeBody writes a row in columns of widths or, without any, as its name and below it the rest with their heads.
func (w *TextWriter) writeBody(t Table, r Row, widths []int) {
	if widths != nil {
		w.writeRow(t, r.Texts(), widths, map[bool]string{true: tty.Bad}[r.Bad])
		return
	}

	w.Paragraph(r.Cells[0].Text, "  ")
	var parts []string
	for i := 1; i < len(r.Cells); i++ {
		parts = append(parts, w.Options.Lang.Lower(t.Head[i])+" "+r.Cells[i].Text)
	}

	w.Paragraph(strings.Join(parts, " · "), "    ")
}

func (w *TextWriter) writeRow(t Table, cells []string, widths []int, style string) {
	lines := make([][]string, len(cells))
	height := 0
	for i, c := range cells {
		lines[i] = wrapCell(c, widths[i], isProseColumn(t, i))
		height = max(height, len(lines[i]))
	}

	for at := range height {
		var b strings.Builder
		for i, own := range lines {
			text, n := "", widths[i]
			if at < len(own) {
				text = own[at]
			}
			if !isTextColumn(t, i) {
				n = -n
			}
			b.WriteString("  " + tty.Pad(text, n))
		}

		w.Line(w.Options.Paint(style, strings.TrimRight(b.String(), " ")))
	}
}

// wrapCell breaks a cell into lines of at most n columns, also after the = of a setting. A name that
// is longer than a line keeps its end, in which it differs from others; prose loses nothing.
func wrapCell(cell string, n int, prose bool) []string {
	if tty.Width(cell) <= n {
		return []string{cell}
	}

	all := strings.Fields(bindArrows.Replace(cell))
	for i, word := range all {
		if prose {
			all[i] = strings.Join(breakWord(word, n), " ")
		} else if key, value, ok := strings.Cut(word, "="); ok && tty.Width(word) > n {
			all[i] = tty.TruncateMiddle(key+"=", n) + " " + tty.TruncateMiddle(value, n)
		} else if len(tty.SplitAtBreaks(word)) == 1 {
			all[i] = tty.TruncateMiddle(word, n)
		}
	}

	all = tty.Wrap(strings.Join(all, " "), n)
	all[len(all)-1] = unbindArrows.Replace(all[len(all)-1])
	return all
}

// breakLongWords breaks the words that tty.Wrap would cut, such as a path. Coloured text stays as it is.
func breakLongWords(text string, n int) string {
	if strings.ContainsRune(text, '\x1b') {
		return text
	}

	var words []string
	for word := range strings.FieldsSeq(text) {
		words = append(words, breakWord(word, n)...)
	}
	return strings.Join(words, " ")
}

// breakWord splits a word that is longer than n columns after punctuation, or else at the end of the line.
func breakWord(word string, n int) []string {
	if !slices.ContainsFunc(tty.SplitAtBreaks(word), func(part string) bool { return tty.Width(part) > n }) {
		return []string{word}
	}
	head := strings.TrimSuffix(tty.Truncate(word, max(n, 3)), "…")
	if at := strings.LastIndexAny(head, ".=/"); at > 0 {
		head = head[:at+1]
	}
	return append([]string{head}, breakWord(word[len(head):], n)...)
}

// The arrow that says which way is better stays with the word before it.
var (
	bindArrows   = strings.NewReplacer(" ↑", "_↑", " ↓", "_↓")
	unbindArrows = strings.NewReplacer("_↑", " ↑", "_↓", " ↓")
)

// maxWordWidth bounds the words for which a column makes room. Longer ones are cut.
const maxWordWidth = 24

// fitColumns returns column widths that fit into room, if there are any. Headings shrink first, then the widest
// text column.
func fitColumns(t Table, room int) (widths []int, ok bool) {
	body := make([]int, len(t.Head))
	minWidths := make([]int, len(t.Head))
	for _, r := range t.Rows {
		for i, c := range r.Texts() {
			body[i] = max(body[i], tty.Width(c))
			minWidths[i] = max(minWidths[i], longestUnbreakable(c))
		}
	}

	widths = slices.Clone(body)
	for i, h := range t.Head {
		if !t.HiddenHead {
			widths[i] = max(body[i], tty.Width(h))
			body[i] = max(body[i], longestUnbreakable(h))
			minWidths[i] = max(minWidths[i], longestUnbreakable(h))
		}
		if !isTextColumn(t, i) {
			minWidths[i] = body[i]
		}
	}

	if totalWidth(widths) > room {
		widths = body
	}

	for totalWidth(widths) > room {
		widest := widestShrinkable(widths, minWidths)
		if widest < 0 {
			return nil, false
		}

		widths[widest]--
	}

	return widths, true
}

// widestShrinkable returns the index of the widest column that may become narrower, or -1.
func widestShrinkable(widths, minWidths []int) int {
	const narrowest = 8
	widest := -1
	for i, width := range widths {
		if width > max(narrowest, minWidths[i]) && (widest < 0 || width > widths[widest]) {
			widest = i
		}
	}
	return widest
}

// longestUnbreakable returns the columns of the longest part of a cell that stays on one line.
func longestUnbreakable(cell string) (n int) {
	for word := range strings.FieldsSeq(strings.Replace(bindArrows.Replace(cell), "=", "= ", 1)) {
		for _, part := range tty.SplitAtBreaks(word) {
			n = max(n, tty.Width(part))
		}
	}
	return min(n, maxWordWidth)
}

// totalWidth returns the columns that a table takes.
func totalWidth(widths []int) (total int) {
	for _, n := range widths {
		total += n + 2
	}
	return total
}
