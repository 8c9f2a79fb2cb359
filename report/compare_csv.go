package report

import (
	"encoding/csv"
	"math"
	"strconv"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// CSV returns a line for every figure of every side: the side, the median, the values
// of its runs, and the comparison with the first side.
func (c *Comparison) CSV() string {
	var b strings.Builder
	w := csv.NewWriter(&b)
	head := []string{"side"}
	for _, f := range c.facets {
		head = append(head, f.name)
	}
	lines := [][]string{append(results.Cells(head...), "metric", "phase", "unit", "better", "runs", "median", "ratio", "ratioLow", "ratioHigh", "p", "result", "detectable", "values")}
	for _, m := range c.metrics {
		for _, s := range c.sides {
			if len(s.values[m.Name]) > 0 {
				lines = append(lines, c.csvLine(m, s))
			}
		}
	}
	_ = w.WriteAll(lines) // into memory, which takes everything
	return b.String()
}

func (c *Comparison) csvLine(m results.Metric, s *side) []string {
	line := []string{s.label}
	for _, f := range c.facets {
		line = append(line, f.value(s))
	}
	of := s.values[m.Name]
	better := map[results.Direction]string{results.Lower: "lower", results.Higher: "higher"}[m.Better]
	line = results.Cells(append(line, m.Name, m.Phase, m.Unit, better, strconv.Itoa(len(of)), plain(stats.Median(of)))...)
	if s == c.sides[0] || len(c.sides[0].values[m.Name]) == 0 {
		line = append(line, "", "", "", "", "", "")
	} else {
		d := c.difference(s, m)
		ratio, low, high := plain(d.Ratio), plain(d.Low), plain(d.High)
		switch {
		case math.IsInf(max(d.Base, d.Other), 1): // no answer
			ratio, low, high = "", "", ""
		case !d.HasInterval():
			low, high = "", ""
		}
		line = append(line, ratio, low, high, plain(d.P), d.Word.String(), plain(d.Detectable))
	}
	var values []string
	for _, v := range of {
		values = append(values, strconv.FormatFloat(v, 'g', 10, 64)) // +Inf: no answer
	}
	return append(line, strings.Join(values, " "))
}

// plain writes a number for machines: with a point, without thousands; "" for
// infinity, which spreadsheets do not know.
func plain(v float64) string {
	if math.IsInf(v, 0) {
		return ""
	}
	return strconv.FormatFloat(v, 'g', 10, 64)
}
