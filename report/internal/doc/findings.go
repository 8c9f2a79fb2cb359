package doc

import (
	"rmqbench/report/tty"
)

// Findings adds a section for each finding, with its evidence.
func (d *Digest) Findings(all []Note) { d.out.writeFindings(all) }

func (w *TextWriter) writeFindings(all []Note) {
	for _, n := range all {
		w.Line("")
		w.writeFindingTitle(n)
		for _, f := range n.Facts {
			w.writeLabelledFact(f)
		}
	}
}

func (w *TextWriter) writeFindingTitle(n Note) {
	for _, line := range tty.Wrap(n.Title, w.Options.Columns()) {
		w.Line(w.Options.Paint(tty.Warn, line))
	}
}

func (w *TextWriter) writeLabelledFact(f Fact) {
	const column = 13 // leaves room for the longest name in each language
	w.hangingIndent("  "+w.Options.Lang.Lower(f.Name), f.Value, column)
}
