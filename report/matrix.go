package report

import (
	"math"
	"slices"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// axes returns the facets of the rows and that of the columns of a matrix; ok is
// false when the sides differ in less than two respects. Targets, drivers and
// versions stand side by side, and else the setting that was varied last.
func (c *Comparison) axes() (rows []facet, column facet, ok bool) {
	if len(c.facets) < 2 || len(c.sides) < 3 {
		return nil, facet{}, false
	}
	at := len(c.facets) - 1
	if !c.facets[0].setting {
		at = 0
	}
	rows = slices.Delete(slices.Clone(c.facets), at, at+1)
	return rows, c.facets[at], true
}

// matrixSections has a table of rows × columns for each figure that matters: first
// that of the first screen, then those of the busiest phase and of the whole run;
// the other phases are for the page alone.
func (c *Comparison) matrixSections() []section {
	rows, column, ok := c.axes()
	if !ok {
		return nil
	}
	lead := c.l.say("Medians over the runs of each cell. The stronger the colour of a cell, the worse it does in its table; the best has a ▲, the worst a ▼. In a table without colours no difference was shown, which does not prove that there is none.")
	if !c.enough {
		lead = c.l.say("Medians over the runs of each cell. No cell is marked as better or worse: a side has too few runs to tell that from chance.")
	}
	first := section{ID: "matrix", Title: c.l.say("Matrix"), Brief: true, Lead: []string{lead}}
	others := section{ID: "matrix-phases", Title: c.l.say("Matrix of the other phases")}
	head, _ := c.headline()
	busy := c.Busiest()
	for _, m := range c.metrics {
		switch {
		case !c.shows(m) || !c.worthMatrix(m):
		case m.Name == head.Name:
			first.Tables = slices.Insert(first.Tables, 0, c.matrix(m, rows, column))
		case m.Phase == "" || m.Phase == busy:
			first.Tables = append(first.Tables, c.matrix(m, rows, column))
		default:
			others.Tables = append(others.Tables, c.matrix(m, rows, column))
		}
	}
	return slices.DeleteFunc([]section{first, others}, func(s section) bool { return len(s.Tables) == 0 })
}

// worthMatrix leaves out what is neither better nor worse, and what is the same
// everywhere, such as nothing lost.
func (c *Comparison) worthMatrix(m results.Metric) bool {
	inOrder := c.ranked(m)
	return m.Better != results.Neither && len(inOrder) > 1 && stats.Median(inOrder[0].values[m.Name]) != stats.Median(inOrder[len(inOrder)-1].values[m.Name])
}

// matrix is the table of one figure.
func (c *Comparison) matrix(m results.Metric, rows []facet, column facet) table {
	columns := column.values(c.sides)
	t := table{Caption: c.l.say("%s (%s), by %s", arrow(c.l, metricLabel(c.l, m.Name), m.Better), clean(m.Name), column.head), Left: len(rows)}
	for _, f := range rows {
		t.Head = append(t.Head, f.head)
	}
	for _, value := range columns {
		t.Head = append(t.Head, shown(c.l, value))
	}
	first, last, span := c.furthest(m)
	best, worst := first.values[m.Name], last.values[m.Name]
	known := map[string]int{}
	for _, s := range c.sides {
		var head []string
		for _, f := range rows {
			head = append(head, shown(c.l, f.value(s)))
		}
		key := strings.Join(head, "\x00")
		if _, ok := known[key]; !ok {
			known[key] = len(t.Rows)
			t.Rows = append(t.Rows, row{Cells: slices.Concat(head, slices.Repeat([]string{none}, len(columns))), Heat: make([]int, len(t.Head))})
		}
		at, of := len(rows)+slices.Index(columns, column.value(s)), s.values[m.Name]
		if len(of) == 0 {
			continue
		}
		r := &t.Rows[known[key]]
		r.Cells[at] = c.median(s, m)
		if !span.Word.Differs() {
			continue
		}
		r.Heat[at] = heat(stats.Median(of), stats.Median(best), stats.Median(worst))
		switch medianOf(c.l, m, of) { // there may be several that are best
		case medianOf(c.l, m, best):
			r.Cells[at] = "▲ " + r.Cells[at]
		case medianOf(c.l, m, worst):
			r.Cells[at] = "▼ " + r.Cells[at]
		}
	}
	return t
}

// heatSteps is how many shades there are; 0 is none.
const heatSteps = 5

// heat returns the shade of a value between the best and the worst, by its
// logarithm where all have one.
func heat(v, best, worst float64) int {
	if v > 0 && best > 0 && worst > 0 {
		v, best, worst = math.Log(v), math.Log(best), math.Log(worst)
	}
	switch {
	case best == worst:
		return 0
	case v == worst: // maybe infinite: no answer
		return heatSteps
	}
	return min(heatSteps, 1+int((v-best)/(worst-best)*heatSteps))
}
