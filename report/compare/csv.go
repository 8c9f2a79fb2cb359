package compare

import (
	"encoding/csv"
	"math"
	"strconv"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// CSV returns one line for every metric of every variant, with the median, the values of the runs, and the
// comparison with the base.
func (c *Comparison) CSV() string {
	var b strings.Builder
	w := csv.NewWriter(&b)
	head := []string{"side"}
	for _, f := range c.dimensions {
		head = append(head, f.name)
	}
	lines := [][]string{append(results.Cells(head...), "metric", "phase", "unit", "better", "runs", "median", "ratio", "ratioLow",
		"ratioHigh", "p", "result", "detectable", "values")}
	for _, m := range c.metrics {
		for _, s := range c.variants {
			if len(s.values[m.Name]) > 0 {
				lines = append(lines, c.csvLine(m, s))
			}
		}
	}
	_ = w.WriteAll(lines) // a strings.Builder does not fail
	return b.String()
}

func (c *Comparison) csvLine(m results.Metric, s *variant) []string {
	line := []string{s.label}
	for _, f := range c.dimensions {
		line = append(line, f.value(s))
	}
	of := s.values[m.Name]
	better := map[results.Direction]string{results.Lower: "lower", results.Higher: "higher"}[m.Better]
	line = results.Cells(append(line, m.Name, m.Phase, m.Unit, better, strconv.Itoa(len(of)), csvNumber(stats.Median(of)))...)
	if s == c.variants[0] || len(c.variants[0].values[m.Name]) == 0 {
		line = append(line, "", "", "", "", "", "")
	} else {
		d := c.difference(s, m)
		ratio, low, high := csvNumber(d.Ratio), csvNumber(d.Low), csvNumber(d.High)
		switch {
		case math.IsInf(max(d.Base, d.Other), 1): // unbounded
			ratio, low, high = "", "", ""
		case !d.HasInterval():
			low, high = "", ""
		}
		line = append(line, ratio, low, high, csvNumber(d.P), d.Result.String(), csvNumber(d.Detectable))
	}
	var values []string
	for _, v := range of {
		values = append(values, strconv.FormatFloat(v, 'g', 10, 64)) // may be +Inf
	}
	return append(line, strings.Join(values, " "))
}

// csvNumber formats a number for spreadsheets, which have no infinity.
func csvNumber(v float64) string {
	if math.IsInf(v, 0) {
		return ""
	}
	return strconv.FormatFloat(v, 'g', 10, 64)
}
