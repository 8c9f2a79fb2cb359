package compare

import (
	"cmp"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// manyVariants is the number of variants at which tables omit the ratios, which would make them too wide.
const manyVariants = 5

// extremesConclusion compares the best variant with the worst.
func (c *Comparison) extremesConclusion(m results.Metric) (mark, word, sentence string) {
	best, worst, e := c.bestAndWorst(m)
	sentence = describeDifference(c.l, best.label, Difference{Metric: m, Variant: worst.label, Effect: e})
	if e.Result.Differs() {
		return "≠", c.l.Sprintf("They differ"), c.l.Sprintf("Of %d variants, %s does best. %s", len(c.variants), best.label, sentence)
	}
	return present.ResultMarks[e.Result], locale.Capitalize(present.ResultText(c.l, e.Result)), sentence
}

// bestAndWorst returns the best and the worst variant, and their difference corrected for multiple comparisons.
func (c *Comparison) bestAndWorst(m results.Metric) (best, worst *variant, e stats.Effect) {
	inOrder := c.rankVariants(m)
	var all [][]float64
	for _, s := range inOrder {
		all = append(all, s.values[m.Name])
	}
	e = stats.CompareExtremes(all, 0, len(all)-1, stats.Options{Better: m.Better, MinEffect: c.opt.MinEffect})
	if slices.ContainsFunc(inOrder, func(s *variant) bool { return s.lacks(m) }) {
		e.Result = stats.TooFew
	}
	return inOrder[0], inOrder[len(inOrder)-1], e
}

// rankVariants returns the variants that have a metric, the best first.
func (c *Comparison) rankVariants(m results.Metric) []*variant {
	all := slices.DeleteFunc(slices.Clone(c.variants), func(s *variant) bool { return len(s.values[m.Name]) == 0 })
	slices.SortStableFunc(all, func(a, b *variant) int {
		x := cmp.Compare(stats.Median(a.values[m.Name]), stats.Median(b.values[m.Name]))
		if m.Better == results.Higher {
			return -x
		}
		return x
	})
	return all
}

func (c *Comparison) rankHeadlines(m results.Metric) []doc.Headline {
	inOrder := c.rankVariants(m)
	name := locale.Clean(m.Name)
	labels := []string{c.l.Sprintf("Best %s", name), c.l.Sprintf("Middle %s", name), c.l.Sprintf("Worst %s", name)}
	var out []doc.Headline
	for i, at := range []int{0, len(inOrder) / 2, len(inOrder) - 1} {
		if s := inOrder[at]; i == 0 || s != inOrder[0] {
			out = append(out, doc.Headline{Label: labels[i], Value: c.median(s, m).Text, Note: s.label})
		}
	}
	return out
}

// mediansTable is a table with a line for each variant and a column for each metric.
func (c *Comparison) mediansTable(caption string, metrics []results.Metric) doc.Table {
	t := doc.Table{Caption: c.l.Sprintf("%s, medians", caption), TextColumns: 1, Head: []string{""}}
	for _, m := range metrics {
		t.Head = append(t.Head, labelInPhase(c.l, m))
	}
	for _, s := range c.variants {
		cells := []any{s.label}
		for _, m := range metrics {
			cells = append(cells, c.median(s, m))
		}
		t.Add(cells...)
	}
	return t
}

// againstBaseSection shows the ratios and results that the matrices and the tables of medians omit.
func (c *Comparison) againstBaseSection() doc.Section {
	s := doc.Section{ID: "against", Title: c.l.Sprintf("Each against %s", c.variants[0].label), Lead: []string{c.explainRatios()}}
	for _, p := range c.commonPhases() {
		metrics := c.metricsInPhase(p, true)
		if len(c.variants) >= manyVariants { // with fewer, otherMetricsSection shows these
			metrics = append(metrics, c.metricsInPhase(p, false)...)
		}
		s.Tables = append(s.Tables, c.ratiosTable(locale.Clean(p), metrics))
	}
	s.Tables = append(s.Tables, c.ratiosTable(c.l.Sprintf("Resources and ledger"), c.metricsInPhase("", true)))
	s.Tables = slices.DeleteFunc(s.Tables, func(t doc.Table) bool { return len(t.Rows) == 0 })
	return s
}

// ratiosTable is a table with a line for each metric of each variant.
func (c *Comparison) ratiosTable(caption string, metrics []results.Metric) doc.Table {
	t := doc.Table{Caption: caption, Collapsed: true, TextColumns: 2, Head: c.l.Headings("Metric", "Variant", "Median", "Ratio")}
	if c.enoughRuns {
		t.Head = append(t.Head, c.l.Sprintf("Result"))
	}
	for _, m := range metrics {
		for i, s := range c.variants {
			cells := []any{labelInPhase(c.l, m), s.label, c.median(s, m)}
			if i == 0 {
				t.Add(append(cells, slices.Repeat([]any{locale.None}, len(t.Head)-len(cells))...)...)
				continue
			}
			d := c.difference(s, m)
			cells = append(cells, d.ratio(c.l))
			if c.enoughRuns {
				cells = append(cells, resultCell(c.l, d))
			}
			t.AddIf(d.Result == stats.Worse, cells...)
		}
	}
	return t
}
