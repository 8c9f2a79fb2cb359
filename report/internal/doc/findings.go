package doc

import (
	"rmqbench/report/tty"
)

// Findings adds a block of findings. The first is always shown in full. The others lose their facts only after all
// details of other blocks have been left out.
func (d *Digest) Findings(all []Note) {
	d.Block(d.Options.Lang.Noun("Note on findings", "Notes on findings"), true)
	titleRank, factsRank := Always, Always
	for _, n := range all {
		d.Write(titleRank, func(w *TextWriter) { w.writeFindingTitle(n) })
		var facts []string
		for _, f := range n.Facts {
			facts = append(facts, d.renderEntry(func(w *TextWriter) { w.writeLabelledFact(f) })...)
		}
		d.Lines(factsRank, facts...)
		titleRank = Essential
		factsRank = Explanation
	}
}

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
