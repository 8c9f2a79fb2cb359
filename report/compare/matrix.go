package compare

import (
	"fmt"
	"math"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// axes returns the dimensions for the rows and the columns of a matrix. ok is false if the variants differ in
// fewer than two. The columns are the targets, drivers or versions, or else the setting that was varied last.
func (c *Comparison) axes() (rows []dimension, column dimension, ok bool) {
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
func (c *Comparison) matrixSections() []doc.Section {
	rows, column, ok := c.axes()
	if !ok {
		return nil
	}
	lead := c.l.Sprintf("Medians over the runs of each cell. A darker cell is worse; the best of a table is marked ▲ and the worst ▼. In a table without colours no difference was shown, which does not prove that there is none.")
	if !c.enoughRuns {
		lead = c.l.Sprintf("Medians over the runs of each cell. No cell is marked as better or worse, because a variant has too few runs to distinguish that from chance.")
	}
	first := doc.Section{ID: "matrix", Title: c.l.Sprintf("Matrix"), Brief: true, Lead: []string{lead}}
	others := doc.Section{ID: "matrix-phases", Title: c.l.Sprintf("Matrix of the other phases")}
	head, _ := c.headlineMetric()
	busy := c.BusiestPhase()
	for _, m := range c.metrics {
		switch {
		case !c.isShown(m) || !c.worthMatrix(m):
		case m.Name == head.Name:
			first.Tables = slices.Insert(first.Tables, 0, c.matrix(m, rows, column))
		case m.Phase == "" || m.Phase == busy:
			first.Tables = append(first.Tables, c.matrix(m, rows, column))
		default:
			others.Tables = append(others.Tables, c.matrix(m, rows, column))
		}
	}
	return slices.DeleteFunc([]doc.Section{first, others}, func(s doc.Section) bool { return len(s.Tables) == 0 })
}

// worthMatrix excludes metrics that have no better direction, or are equal in all variants.
func (c *Comparison) worthMatrix(m results.Metric) bool {
	inOrder := c.rankVariants(m)
	return m.Better != results.Neither && len(inOrder) > 1 && stats.Median(inOrder[0].values[m.Name]) != stats.Median(inOrder[len(inOrder)-1].values[m.Name])
}

func (c *Comparison) matrix(m results.Metric, rows []dimension, column dimension) doc.Table {
	columns := column.values(c.variants)
	t := doc.Table{Caption: c.l.Sprintf("%s (%s), by %s", withDirection(c.l, locale.MetricLabel(c.l, m.Name), m.Better),
		locale.Clean(m.Name), column.head), TextColumns: len(rows)}
	for _, f := range rows {
		t.Head = append(t.Head, f.head)
	}
	for _, value := range columns {
		t.Head = append(t.Head, formatValue(c.l, value))
	}
	first, last, span := c.bestAndWorst(m)
	best, worst := first.values[m.Name], last.values[m.Name]
	known := map[string]int{}
	for _, s := range c.variants {
		var head []any
		for _, f := range rows {
			head = append(head, formatValue(c.l, f.value(s)))
		}
		key := fmt.Sprintf("%q", head)
		if _, ok := known[key]; !ok {
			known[key] = len(t.Rows)
			t.Add(append(head, slices.Repeat([]any{locale.None}, len(columns))...)...)
		}
		at, of := len(rows)+slices.Index(columns, column.value(s)), s.values[m.Name]
		if len(of) == 0 {
			continue
		}
		cell := &t.Rows[known[key]].Cells[at]
		*cell = c.median(s, m)
		if !span.Result.Differs() {
			continue
		}
		cell.Heat = heat(stats.Median(of), stats.Median(best), stats.Median(worst))
		switch present.Median(c.l, m, of).Text { // several may be shown as equally good
		case present.Median(c.l, m, best).Text:
			cell.Text = "▲ " + cell.Text
		case present.Median(c.l, m, worst).Text:
			cell.Text = "▼ " + cell.Text
		}
	}
	return t
}

// heatSteps is how many shades there are; 0 is none.
const heatSteps = 5

// heat returns the shade of a value between the best and the worst, on a logarithmic scale if all three are
// positive.
func heat(v, best, worst float64) int {
	if v > 0 && best > 0 && worst > 0 {
		v, best, worst = math.Log(v), math.Log(best), math.Log(worst)
	}
	switch {
	case best == worst:
		return 0
	case v == worst: // may be infinite
		return heatSteps
	}
	return min(heatSteps, 1+int((v-best)/(worst-best)*heatSteps))
}
