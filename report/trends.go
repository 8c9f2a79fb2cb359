package report

import (
	"math"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func writeTrends(w *doc.TextWriter, g runReport) {
	room := w.Options.Columns() - 44
	if room < 8 || len(g.Columns) == 0 {
		return
	}
	w.Line("")
	draw := func(name string, values []float64, unit func(float64) string) {
		top, highest := locale.None, 0.0 // stays None if every interval has too few samples
		for _, v := range values {
			if !math.IsNaN(v) {
				highest = max(highest, v)
				top = unit(highest)
			}
		}
		w.Line(tty.Truncate(tty.Pad(name, 22)+tty.Pad(tty.Sparkline(tty.Downsample(values, room)), room)+w.Options.Lang.Sprintf("  max %s", top), w.Options.Columns()))
	}
	w.Line(w.Options.Paint(tty.Bold, w.Options.Lang.Sprintf("Over time")) + w.Options.Lang.Sprintf(" (each row from zero to its maximum)"))
	op := func(name string, n func(results.OpPoint) int64) []float64 {
		return chart.YValues(chart.Points(g.Columns, func(p timeline.Column) (float64, float64) { return p.Time, float64(n(p.Ops[name])) / max(p.Span, 1e-3) }))
	}
	draw(w.Options.Lang.Sprintf("rate planned"), op(results.OpSend, func(o results.OpPoint) int64 { return o.Planned }), locale.Rate)
	draw(w.Options.Lang.Sprintf("rate achieved"), op(results.OpSend, func(o results.OpPoint) int64 { return o.Count }), locale.Rate)
	if anySamples(g.Send) {
		draw(w.Options.Lang.Sprintf("send p99"), percentileByColumn(g.Timeline, g.Send, 99), locale.Micros)
		draw(w.Options.Lang.Sprintf("send max"), percentileByColumn(g.Timeline, g.Send, 100), locale.Micros)
	}
	if c := g.lagChart(); c != nil {
		for _, l := range c.Series[:min(len(c.Series), 3)] {
			draw(w.Options.Lang.Sprintf("lag %s", tty.Truncate(l.Label, 17)), chart.YValues(l.Points), chart.ShortCount)
		}
	}
}

// percentileByColumn returns percentile q for each column of the timeline, or a gap.
func percentileByColumn(g *timeline.Timeline, cols []timeline.LatencyColumn, q float64) []float64 {
	at := map[float64]float64{}
	for _, c := range cols {
		if v := c.Percentile(q); !math.IsNaN(v) {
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
