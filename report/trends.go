package report

import (
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// trends draws the run as rows of small bars.
func writeTrends(w *doc.TextWriter, g runReport) {
	room := w.O.Columns() - 44
	if room < 8 || len(g.Columns) == 0 {
		return
	}
	w.Line("")
	draw := func(name string, values []float64, unit func(float64) string) {
		top, highest := locale.None, 0.0 // none: every interval has too few samples
		for _, v := range values {
			if v == v { // not a gap
				highest = max(highest, v)
				top = unit(highest)
			}
		}
		w.Line(tty.Truncate(tty.Pad(name, 22)+tty.Pad(tty.Sparkline(tty.Downsample(values, room)), room)+w.O.Lang.Sprintf("  top %s", top), w.O.Columns()))
	}
	w.Line(w.O.Paint(tty.Bold, w.O.Lang.Sprintf("Over time")) + w.O.Lang.Sprintf(" (from zero to the top of each row)"))
	op := func(name string, n func(results.OpPoint) int64) []float64 {
		return chart.YValues(chart.Points(g.Columns, func(p timeline.Column) (float64, float64) { return p.Time, float64(n(p.Ops[name])) / max(p.Span, 1e-3) }))
	}
	draw(w.O.Lang.Sprintf("rate planned"), op(results.OpSend, func(o results.OpPoint) int64 { return o.Planned }), locale.Rate)
	draw(w.O.Lang.Sprintf("rate achieved"), op(results.OpSend, func(o results.OpPoint) int64 { return o.Count }), locale.Rate)
	if anySamples(g.Send) {
		draw(w.O.Lang.Sprintf("send p99"), percentileByColumn(g.Timeline, g.Send, 99), locale.Micros)
		draw(w.O.Lang.Sprintf("send max"), percentileByColumn(g.Timeline, g.Send, 100), locale.Micros)
	}
	if c := g.lagChart(); c != nil {
		for _, l := range c.Series[:min(len(c.Series), 3)] {
			draw(w.O.Lang.Sprintf("lag %s", tty.Truncate(l.Label, 17)), chart.YValues(l.Points), chart.ShortCount)
		}
	}
}

// columns returns a percentile for each column of the timeline.
func percentileByColumn(g *timeline.Timeline, cols []timeline.LatencyColumn, q float64) []float64 {
	at := map[float64]float64{}
	for _, c := range cols {
		if v := c.Percentile(q); v == v { // not a gap
			at[c.Time] = v
		}
	}
	return chart.YValues(chart.Points(g.Columns, func(p timeline.Column) (float64, float64) {
		if v, ok := at[p.Time]; ok {
			return p.Time, v
		}
		return p.Time, chart.Gap
	}))
}
