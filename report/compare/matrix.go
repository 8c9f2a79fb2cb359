package compare

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// matrixAxes returns the dimensions for the rows and the columns of a matrix. ok is false if the variants differ in
// fewer than two. The columns are the targets, drivers or versions, or else the setting that was varied last.
func (c *Comparison) matrixAxes() (rows []dimension, column dimension, ok bool) {
	if len(c.dimensions) < 2 || len(c.variants) < 3 {
		return nil, dimension{}, false
	}

	at := len(c.dimensions) - 1
	if !c.dimensions[0].setting {
		at = 0
	}

	rows = slices.Delete(slices.Clone(c.dimensions), at, at+1)
	return rows, c.dimensions[at], true
}

// matrixSections returns one matrix per metric: first the headline metric, then those of the busiest phase and
// the whole run. Only the HTML page shows the other phases.
func (c *Comparison) matrixSections() []*doc.Section {
	rows, column, ok := c.matrixAxes()
	if !ok {
		return nil
	}

	lead := c.l.Sprintf("Medians over the runs of each cell. A darker cell is worse; the best of a table is marked ▲ and " +
		"the worst ▼. In a table without colours no difference was shown, which does not prove that there is none.")
	if !c.enoughRuns {
		lead = c.l.Sprintf("Medians over the runs of each cell. No cell is marked as better or worse, because a variant has " +
			"too few runs to distinguish that from chance.")
	}

	first := doc.Section{ID: "matrix", Title: c.l.Sprintf("Matrix"), Brief: true, Lead: []string{lead}}
	others := doc.Section{ID: "matrix-phases", Title: c.l.Sprintf("Matrix of the other phases")}
	head, _ := c.headlineMetric()
	busy := c.busiestPhase().Name
	for _, m := range c.metrics {
		switch {
		case !c.isShown(m) && m.Name != m.Phase+".send.max", !c.worthMatrix(m):
		case m.Name == head.Name:
			first.Tables = slices.Insert(first.Tables, 0, c.matrixTable(m, rows, column))
		case m.Phase == "" || m.Phase == busy:
			first.Tables = append(first.Tables, c.matrixTable(m, rows, column))
		default:
			others.Tables = append(others.Tables, c.matrixTable(m, rows, column))
		}
	}

	return []*doc.Section{first.With(), others.With()}
}

// worthMatrix excludes metrics that have no better direction, or are equal in all variants.
func (c *Comparison) worthMatrix(m results.Metric) bool {
	inOrder := c.rankVariants(m)
	return m.Better != results.Neither && len(inOrder) > 1 &&
		stats.Median(inOrder[0].values[m.Name]) != stats.Median(inOrder[len(inOrder)-1].values[m.Name])
}

func (c *Comparison) matrixTable(m results.Metric, rows []dimension, column dimension) doc.Table {
	columns := column.distinctValues(c.variants)
	table := doc.Table{Caption: c.l.Sprintf("%s (%s), by %s", withDirection(c.l, locale.MetricLabel(c.l, m), m.Better),
		locale.Clean(m.Name), column.head), TextColumns: len(rows)}
	for _, f := range rows {
		table.Head = append(table.Head, f.head)
	}

	for _, value := range columns {
		table.Head = append(table.Head, formatValue(c.l, value))
	}

	first, last, span := c.bestAndWorst(m)
	best := first.values[m.Name]
	worst := last.values[m.Name]
	known := map[string]int{}
	for _, v := range c.variants {
		head := present.Map(rows, func(f dimension) any { return formatValue(c.l, f.valueOf(v)) })
		key := fmt.Sprintf("%q", head)
		if _, ok := known[key]; !ok {
			known[key] = len(table.Rows)
			table.Add(append(head, slices.Repeat([]any{locale.None}, len(columns))...)...)
		}

		at := len(rows) + slices.Index(columns, column.valueOf(v))
		of := v.values[m.Name]
		if len(of) == 0 {
			continue
		}

		cell := &table.Rows[known[key]].Cells[at]
		*cell = c.medianCell(v, m)
		if !span.Result.Differs() {
			continue
		}

		cell.Heat = heatLevel(stats.Median(of), stats.Median(best), stats.Median(worst))

		switch present.Median(c.l, m, of).Text { // several may be shown as equally good
		case present.Median(c.l, m, best).Text:
			cell.Text = "▲ " + cell.Text
		case present.Median(c.l, m, worst).Text:
			cell.Text = "▼ " + cell.Text
		}
	}

	return table
}

// heatSteps is how many shades there are; 0 is none.
const heatSteps = 5

// heatLevel returns the shade of a value between the best and the worst, on a logarithmic scale if all three are
// positive.
func heatLevel(v, best, worst float64) int {
	if v > 0 && best > 0 && worst > 0 {
		v = math.Log(v)
		best = math.Log(best)
		worst = math.Log(worst)
	}

	switch {
	case best == worst:
		return 0
	case v == worst: // may be infinite
		return heatSteps
	}

	return min(heatSteps, 1+int((v-best)/(worst-best)*heatSteps))
}

// manyVariants is the number of variants at which tables omit the ratios, which would make them too wide.
const manyVariants = 5

// extremesConclusion compares the best variant with the worst.
func (c *Comparison) extremesConclusion(m results.Metric) (mark, word, sentence string) {
	best, worst, e := c.bestAndWorst(m)
	sentence = describeDifference(c.l, best.label, Difference{Metric: m, Variant: worst.label, Effect: e})
	if e.Result.Differs() {
		return "≠", c.l.Sprintf("They differ"), c.l.Sprintf("Of %d {variant|variants}, %s does best. %s",
			len(c.variants), best.label, sentence)
	}
	return present.ResultMarks[e.Result], locale.Capitalize(present.ResultText(c.l, e.Result)), sentence
}

// bestAndWorst returns the best and the worst variant, and their difference corrected for multiple comparisons.
func (c *Comparison) bestAndWorst(m results.Metric) (best, worst *variant, e stats.Effect) {
	inOrder := c.rankVariants(m)
	all := present.Map(inOrder, func(v *variant) []float64 { return v.values[m.Name] })
	e = stats.CompareExtremes(all, 0, len(all)-1, stats.Options{Better: m.Better, MinEffect: c.opt.MinEffect})
	if slices.ContainsFunc(inOrder, func(v *variant) bool { return v.lacksMetric(m) }) {
		e.Result = stats.TooFew
	}
	return inOrder[0], inOrder[len(inOrder)-1], e
}

// rankVariants returns the variants that have a metric, the best first.
func (c *Comparison) rankVariants(m results.Metric) []*variant {
	all := slices.DeleteFunc(slices.Clone(c.variants), func(v *variant) bool { return len(v.values[m.Name]) == 0 })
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
	name := locale.MetricPhrase(c.l, m.Name)
	labels := []string{c.l.Sprintf("Best %s", name), c.l.Sprintf("Middle %s", name), c.l.Sprintf("Worst %s", name)}
	var out []doc.Headline
	for i, at := range []int{0, len(inOrder) / 2, len(inOrder) - 1} {
		if s := inOrder[at]; i == 0 || s != inOrder[0] {
			out = append(out, doc.Headline{Label: labels[i], Value: c.medianCell(s, m).Text, Note: s.label})
		}
	}

	return out
}

// mediansTable is a table with a line for each variant and a column for each metric.
func (c *Comparison) mediansTable(caption string, metrics []results.Metric) doc.Table {
	table := doc.Table{Caption: c.l.Sprintf("%s, medians", caption), TextColumns: 1, Head: []string{""}}
	for _, m := range metrics {
		table.Head = append(table.Head, labelInPhase(c.l, m))
	}

	for _, v := range c.variants {
		cells := []any{v.label}
		for _, m := range metrics {
			cells = append(cells, c.medianCell(v, m))
		}
		table.Add(cells...)
	}

	return table
}

// againstBaseSection shows the ratios and results that the matrices and the tables of medians omit.
func (c *Comparison) againstBaseSection() *doc.Section {
	s := doc.Section{ID: "against", Title: c.l.Sprintf("Each against %s", c.variants[0].label), Lead: []string{c.explainRatios()}}
	for _, p := range c.commonPhases() {
		metrics := c.metricsInPhase(p.Name, true)
		if len(c.variants) >= manyVariants { // with fewer, otherMetricsSection shows these
			metrics = append(metrics, c.metricsInPhase(p.Name, false)...)
		}
		s.AddTables(c.ratiosTable(locale.Clean(p.Name), metrics))
	}

	return s.With(c.ratiosTable(c.l.Sprintf("Resources and ledger"), c.metricsInPhase("", true)))
}

// ratiosTable is a table with a line for each metric of each variant.
func (c *Comparison) ratiosTable(caption string, metrics []results.Metric) doc.Table {
	table := doc.Table{Caption: caption, Collapsed: true, TextColumns: 2, Head: c.l.Headings("Metric", "Variant", "Median", "Ratio")}
	if c.enoughRuns {
		table.Head = append(table.Head, c.l.Sprintf("Result"))
	}

	for _, m := range metrics {
		for i, v := range c.variants {
			cells := []any{labelInPhase(c.l, m), v.label, c.medianCell(v, m)}
			if i == 0 {
				table.Add(append(cells, slices.Repeat([]any{locale.None}, len(table.Head)-len(cells))...)...)
				continue
			}

			d := c.compareMetric(v, m)
			cells = append(cells, d.ratioCell(c.l))
			if c.enoughRuns {
				cells = append(cells, resultCell(c.l, d))
			}

			table.AddIf(d.Result == stats.Worse, cells...)
		}
	}

	return table
}
