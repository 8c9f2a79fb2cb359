package present

import (
	"math"
	"slices"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// MetricOrError is MetricValue for a value that may be +Inf because of errors.
func MetricOrError(l locale.Language, m results.Metric, v float64) doc.Cell {
	if math.IsInf(v, 1) {
		return doc.Plain(l.Sprintf("n/a (errors)"))
	}
	return MetricValue(m, v)
}

// MetricValue formats a finite value of a metric with its unit.
func MetricValue(m results.Metric, v float64) doc.Cell {
	switch m.Unit {
	case "us":
		return doc.Micros(v)
	case "/s":
		return doc.Rate(v)
	case "ratio":
		return doc.Percent(v)
	case "bytes":
		return doc.Bytes(int64(math.Round(v)))
	}
	if v != math.Trunc(v) {
		return doc.Number(locale.Decimal(v), v)
	}
	return doc.Count(int64(v))
}

// MetricScale is the axis that suits a metric.
func MetricScale(m results.Metric, lines []chart.Series) chart.Scale {
	low, high := chart.Range(lines)
	if m.Unit == "us" {
		return chart.LatencyScale(low, high)
	}
	return chart.LinearScale(high, 5, func(v float64) string { return MetricValue(m, v).Text })
}

// ResultMarks distinguish the results without relying on colour.
var ResultMarks = map[stats.Result]string{
	stats.Better: "▲", stats.Worse: "▼", stats.Differs: "≠", stats.NoDifference: "=", stats.Inconclusive: "?", stats.TooFew: "?",
}

// ResultText returns the name of a result in the language.
func ResultText(l locale.Language, w stats.Result) string {
	return map[stats.Result]string{
		stats.Better: l.Sprintf("better"), stats.Worse: l.Sprintf("worse"), stats.Differs: l.Sprintf("different"),
		stats.NoDifference: l.Sprintf("no difference shown"), stats.Inconclusive: l.Sprintf("inconclusive"), stats.TooFew: l.Sprintf("too few runs"),
	}[w]
}

func MarkedResult(l locale.Language, w stats.Result) string {
	return ResultMarks[w] + " " + ResultText(l, w)
}

// Median formats the median of the runs.
func Median(l locale.Language, m results.Metric, values []float64) doc.Cell {
	if !AnyMeasured(values) {
		return doc.NoValue
	}
	return MetricOrError(l, m, stats.Median(values))
}

// AnyMeasured reports whether any run has a value.
func AnyMeasured(values []float64) bool {
	return slices.ContainsFunc(values, func(v float64) bool { return !math.IsNaN(v) })
}

// Change returns a ratio as a change: "+12%", "−5%".
func Change(l locale.Language, ratio float64) doc.Cell {
	switch {
	case math.IsInf(ratio, 1):
		return doc.Plain(l.Sprintf("from zero"))
	case ratio >= 10:
		return doc.Ratio(ratio)
	case ratio == 1:
		return doc.Number("0%", 1)
	case ratio < 1:
		return doc.Number("−"+locale.Percent(1-ratio), ratio)
	}
	return doc.Number("+"+locale.Percent(ratio-1), ratio)
}

// RunsChart plots a metric against the number of the run. It returns nil if there is nothing to draw.
func RunsChart(l locale.Language, name, title string, m results.Metric, lines []chart.Series) *chart.Chart {
	low, high := chart.Range(lines)
	if math.IsInf(low, 0) || math.IsInf(high, 0) {
		return nil
	}
	last := 1.0
	for _, l := range lines {
		for _, p := range l.Points {
			last = max(last, p.X)
		}
	}
	return &chart.Chart{
		Name: name, Title: title, Series: lines, Y: MetricScale(m, lines),
		X:           func(ticks int) chart.Scale { return chart.RunScale(int(last), ticks) },
		Description: chart.Describe(l, lines, func(v float64) string { return MetricValue(m, v).Text }),
	}
}
