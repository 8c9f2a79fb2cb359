package doc

import (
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

func (w *TextWriter) Sections(v *Document) {
	for _, s := range v.Sections {
		if s.Brief {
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

func (w *TextWriter) Line(s string) { w.b.WriteString(strings.TrimRight(s, " ") + "\n") }

// Paragraph writes s in lines of the terminal's width, each after indent.
func (w *TextWriter) Paragraph(s, indent string) {
	w.hangingIndent(indent, s, tty.Width(indent))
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
	for _, l := range tty.Wrap(text, room) {
		w.Line(head + l)
		head = strings.Repeat(" ", column)
	}
}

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
	for _, r := range v.Reasons {
		w.Paragraph(locale.Clean(r), "  ")
	}
	style := tty.Bold
	switch {
	case v.Failed:
		style = tty.Bad
	case v.Thresholds != nil:
		style = tty.Good
	}
	for _, l := range tty.Wrap(v.Summary, w.Options.Columns()) {
		if l != "" {
			w.Line(w.Options.Paint(style, l))
		}
	}
	if v.Thresholds != nil {
		w.Table(*v.Thresholds, false)
	}
	w.Line("")
	w.writeHeadlines(v.Headlines)
}

func (w *TextWriter) writeFacts(facts []Fact, indent string) {
	var parts []string
	for _, f := range facts {
		parts = append(parts, w.Options.Lang.Lower(f.Name)+" "+f.Value)
	}
	w.Paragraph(strings.Join(parts, " · "), indent)
}

func (w *TextWriter) writeHeadlines(all []Headline) {
	label, value := 0, 0
	for _, n := range all {
		label, value = max(label, tty.Width(n.Label)), max(value, tty.Width(n.Value))
	}
	for _, n := range all {
		style := tty.Bold
		if n.Bad {
			style = tty.Bad
		}
		w.hangingIndent(tty.Pad(n.Label, label)+"  "+w.Options.Paint(style, tty.Pad(n.Value, value))+"  ", n.Note, label+value+4)
	}
}

func (w *TextWriter) writeSection(s Section) {
	w.Line("")
	w.Line(w.Options.Paint(tty.Bold, s.Title))
	if len(s.Tables) == 0 && len(s.Facts) == 0 {
		for _, p := range s.Lead {
			w.Paragraph(p, "  ")
		}
	}
	for _, p := range s.Caveats {
		w.Paragraph(p, "  ")
	}
	for i, t := range s.Tables {
		if i > 0 {
			w.Line("")
		}
		w.Line("  " + w.Options.Paint(tty.Faint, tty.Truncate(t.Caption, w.Options.Columns()-2)))
		w.Table(t, true)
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
