package report

import (
	"cmp"
	"slices"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// Comparisons of more than two sides: which of them is best, and how each stands to
// the first.

// manySides is the number of sides from which on the tables of phases have medians
// only. With ratios, they would be too wide.
const manySides = 5

// extremes tells the best and the worst of many sides.
func (c *Comparison) extremes(m results.Metric) (mark, word, sentence string) {
	best, worst, e := c.furthest(m)
	sentence = sentenceOf(c.l, best.label, Difference{Metric: m, Side: worst.label, Effect: e})
	if e.Word.Differs() {
		return "≠", c.l.say("They differ"), c.l.say("Of %d sides, %s does best. %s", len(c.sides), best.label, sentence)
	}
	return wordMarks[e.Word], capital(resultWord(c.l, e.Word)), sentence
}

// furthest returns the best and the worst side, and whether that is more than chance
// makes of so many.
func (c *Comparison) furthest(m results.Metric) (best, worst *side, e stats.Effect) {
	inOrder := c.ranked(m)
	var all [][]float64
	for _, s := range inOrder {
		all = append(all, s.values[m.Name])
	}
	e = stats.Among(all, 0, len(all)-1, stats.Options{Better: m.Better, MinEffect: c.opt.MinEffect})
	if slices.ContainsFunc(inOrder, func(s *side) bool { return s.lacks(m) }) {
		e.Word = stats.TooFew // as in difference
	}
	return inOrder[0], inOrder[len(inOrder)-1], e
}

// ranked returns the sides that have a figure, the best first.
func (c *Comparison) ranked(m results.Metric) []*side {
	all := slices.DeleteFunc(slices.Clone(c.sides), func(s *side) bool { return len(s.values[m.Name]) == 0 })
	slices.SortStableFunc(all, func(a, b *side) int {
		x := cmp.Compare(stats.Median(a.values[m.Name]), stats.Median(b.values[m.Name]))
		if m.Better == results.Higher {
			return -x
		}
		return x
	})
	return all
}

// podium are the best, the middle and the worst.
func (c *Comparison) podium(m results.Metric) []number {
	inOrder := c.ranked(m)
	name := clean(m.Name)
	labels := []string{c.l.say("Best %s", name), c.l.say("Middle %s", name), c.l.say("Worst %s", name)}
	var out []number
	for i, at := range []int{0, len(inOrder) / 2, len(inOrder) - 1} {
		if s := inOrder[at]; i == 0 || s != inOrder[0] {
			out = append(out, number{Label: labels[i], Value: c.median(s, m), Note: s.label})
		}
	}
	return out
}

// medians is a table with a line for each side and a column for each figure.
func (c *Comparison) medians(caption string, metrics []results.Metric) table {
	t := table{Caption: c.l.say("%s, medians", caption), Left: 1, Head: []string{""}}
	for _, m := range metrics {
		t.Head = append(t.Head, labelInPhase(c.l, m))
	}
	for _, s := range c.sides {
		cells := []string{s.label}
		for _, m := range metrics {
			cells = append(cells, c.median(s, m))
		}
		t.add(cells...)
	}
	return t
}

// againstFirst has the ratio, its interval and the word of each figure for every side
// but the first, where the tables before have medians alone.
func (c *Comparison) againstFirst() section {
	s := section{ID: "against", Title: c.l.say("Each against %s", c.sides[0].label), Lead: []string{c.aboutRatios()}}
	for _, p := range c.commonPhases() {
		metrics := c.inPhase(p, true)
		if len(c.sides) >= manySides { // fewer have a table of the others
			metrics = append(metrics, c.inPhase(p, false)...)
		}
		s.Tables = append(s.Tables, c.eachSide(clean(p), metrics))
	}
	s.Tables = append(s.Tables, c.eachSide(c.l.say("Resources and ledger"), c.inPhase("", true)))
	s.Tables = slices.DeleteFunc(s.Tables, func(t table) bool { return len(t.Rows) == 0 })
	return s
}

// eachSide is a table with a line for each figure of each side.
func (c *Comparison) eachSide(caption string, metrics []results.Metric) table {
	t := table{Caption: caption, Folded: true, Left: 2, Head: c.l.heads("Figure", "Side", "Median", "Ratio")}
	if c.enough {
		t.Head = append(t.Head, c.l.say("Result"))
	}
	for _, m := range metrics {
		for i, s := range c.sides {
			cells := []string{labelInPhase(c.l, m), s.label, c.median(s, m)}
			if i == 0 {
				t.add(append(cells, slices.Repeat([]string{none}, len(t.Head)-len(cells))...)...)
				continue
			}
			d := c.difference(s, m)
			cells = append(cells, d.ratio(c.l))
			if c.enough {
				cells = append(cells, resultOf(c.l, d))
			}
			t.addIf(d.Word == stats.Worse, cells...)
		}
	}
	return t
}
