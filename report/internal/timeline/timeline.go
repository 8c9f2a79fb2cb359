// Package timeline reads the timeline and histogram logs of a run once, and reduces them to at most MaxColumns
// columns for charts. Histograms are merged and counts added; percentiles are never averaged.
package timeline

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// MaxColumns limits the points of a series over time.
const MaxColumns = 180

// Timeline is a record with its downsampled time series.
type Timeline struct {
	*results.Record
	Lang     locale.Language // of all texts
	End      float64         // of the run, in seconds since its start
	Columns  []Column
	Send     []LatencyColumn
	Receive  []LatencyColumn
	Reply    []LatencyColumn
	Delivery []LatencyColumn
	Totals   map[string]*hdrhistogram.Histogram // by log, without warm-up
	Problems []string                           // those of Record, and of reading its logs, in Lang
}

// columnPercentiles are the percentiles that a column keeps instead of its histogram,
// which is too large.
var columnPercentiles = []float64{50, 99, 99.9, 100}

// LatencyColumn is one time bucket of a latency log.
type LatencyColumn struct {
	Time   float64 // its middle, in seconds
	Count  int64
	Micros []float64 // by columnPercentiles; a gap where the sample is too small
}

// NewLatencyColumn summarizes h for the column whose middle is at the given second.
func NewLatencyColumn(at float64, h *hdrhistogram.Histogram) LatencyColumn {
	c := LatencyColumn{Time: at, Count: h.TotalCount()}
	for _, q := range columnPercentiles {
		c.Micros = append(c.Micros, percentileOrGap(h, q))
	}
	return c
}

// Percentile returns one of columnPercentiles, a gap for any other.
func (c LatencyColumn) Percentile(q float64) float64 {
	if i := slices.Index(columnPercentiles, q); i >= 0 && i < len(c.Micros) {
		return c.Micros[i]
	}
	return chart.Gap
}

// Column is one time bucket of the timeline.
type Column struct {
	results.Point
	Time float64 // its middle, in seconds
	Span float64 // in seconds
}

// Read reads timeline and logs once.
func Read(l locale.Language, rec *results.Record) *Timeline {
	g := &Timeline{Lang: l, Record: rec, Totals: map[string]*hdrhistogram.Histogram{}}
	for _, p := range rec.Problems {
		g.Problems = append(g.Problems, l.Message(p))
	}
	for _, p := range rec.Points {
		g.End = max(g.End, float64(p.EndMillis)/1000)
	}
	for _, p := range rec.Run.Phases {
		g.End = max(g.End, float64(p.EndMillis)/1000)
	}
	for part := range slices.Chunk(rec.Points, max(1, (len(rec.Points)+MaxColumns-1)/MaxColumns)) {
		p := results.JoinPoints(part)
		from, to := float64(p.EndMillis-p.SpanMillis)/1000, float64(p.EndMillis)/1000
		g.Columns = append(g.Columns, Column{Point: p, Time: (from + to) / 2, Span: to - from})
	}
	g.Send = g.readLog(results.LogSend)
	g.Receive = g.readLog(results.LogReceive)
	g.Reply = g.readLog(results.LogReply)
	g.Delivery = g.readLog(results.LogDelivery)
	g.readLog(results.LogSendService)
	return g
}

// readLog returns the columns of a log and keeps its total.
func (g *Timeline) readLog(name string) []LatencyColumn {
	total := results.NewHistogram()
	g.Totals[name] = total
	warm := map[string]bool{}
	for _, p := range g.Run.Phases {
		warm[p.Name] = warm[p.Name] || p.Warmup
	}
	sums := map[int]*hdrhistogram.Histogram{}
	at := map[int]float64{}
	err := g.Intervals(name, func(i results.Interval) error {
		if !warm[g.PhaseOf(i)] {
			total.Merge(i.Histogram)
		}
		n, middle := g.columnAt(i.Offset.Seconds() + i.End.Sub(i.Start).Seconds()/2)
		at[n] = middle
		if sums[n] == nil {
			sums[n] = i.Histogram
		} else {
			sums[n].Merge(i.Histogram)
		}
		return nil
	})
	if errors.Is(err, results.ErrTorn) {
		g.Problems = append(g.Problems, g.Lang.Sprintf("The log %s ends in the middle of a line: its last interval is ignored.", name+".hlog"))
	} else if err != nil {
		g.Problems = append(g.Problems, g.Lang.Sprintf("The log %s could not be read to its end: %s.", name+".hlog", err.Error()))
	}
	return sortedColumns(sums, at)
}

// columnAt returns the number and the middle of the column at a time: that of
// the timeline, or a second where there is no timeline.
func (g *Timeline) columnAt(at float64) (int, float64) {
	n, _ := slices.BinarySearchFunc(g.Columns, at, func(c Column, at float64) int {
		return cmp.Compare(c.Time+c.Span/2, at)
	})
	if n < len(g.Columns) {
		return n, g.Columns[n].Time
	}
	n = int(max(0, min(at, 1e9)))
	return n + len(g.Columns), float64(n) + 0.5
}

// sortedColumns returns the columns by time. Between two columns, a stretch without samples
// becomes an empty column, so that no line is drawn across it.
func sortedColumns(sums map[int]*hdrhistogram.Histogram, at map[int]float64) []LatencyColumn {
	var out []LatencyColumn
	last := -1
	for _, n := range slices.Sorted(maps.Keys(sums)) {
		if last >= 0 && n > last+1 {
			out = append(out, LatencyColumn{Time: at[n]})
		}
		out, last = append(out, NewLatencyColumn(at[n], sums[n])), n
	}
	return out
}

// Curve returns a value of each column over time.
func (g *Timeline) Curve(value func(Column) float64) plotter.XYs {
	return chart.Points(g.Columns, func(c Column) (float64, float64) { return c.Time, value(c) })
}

// RateCurve returns a count of each column, per second, over time.
func (g *Timeline) RateCurve(count func(Column) int64) plotter.XYs {
	return g.Curve(func(c Column) float64 { return float64(count(c)) / max(c.Span, 1e-3) })
}

// Planned returns the sends that were due in the column.
func (c Column) Planned() int64 { return c.Ops[results.OpSend].Planned }

// Acked returns the sends that were acknowledged in the column.
func (c Column) Acked() int64 { return c.Ops[results.OpSend].Count }

// LatencyCurve returns one of columnPercentiles over time.
func LatencyCurve(cols []LatencyColumn, q float64) plotter.XYs {
	return chart.Points(cols, func(c LatencyColumn) (float64, float64) { return c.Time, c.Percentile(q) })
}

// Bands returns the phases as the time axis shows them, from the summary.
func (g *Timeline) Bands() []chart.Band {
	var out []chart.Band
	for _, p := range g.Run.Phases {
		out = append(out, chart.Band{Label: locale.Clean(p.Name), From: float64(p.StartMillis) / 1000, To: float64(p.EndMillis) / 1000})
	}
	return out
}

// percentileOrGap returns percentile q of a column, a gap when its sample is too small.
func percentileOrGap(h *hdrhistogram.Histogram, q float64) float64 {
	if n := h.TotalCount(); n == 0 || n < results.MinSamples(q) {
		return chart.Gap
	}
	return max(1, float64(results.ValueAtPercentile(h, q)))
}

// FailedSends returns the number of sends after the warm-up that are absent from a log because they failed.
func (g *Timeline) FailedSends(log string) (n int64) {
	if log != results.LogSend && log != results.LogSendService {
		return 0
	}
	for _, p := range g.Run.Phases {
		if o := present.Operation(p, results.OpSend); o != nil && !p.Warmup {
			n += o.Latency.Failed
		}
	}
	return n
}

// PercentileCurve returns the curve of a histogram over the percentile axis. Messages that
// failed are slower than all in it: the curve ends where they begin.
func PercentileCurve(h *hdrhistogram.Histogram, failed int64) plotter.XYs {
	const steps = 25 // per nine
	all := float64(h.TotalCount() + failed)
	end := math.Log10(all / float64(max(1, failed)))
	var pts plotter.XYs
	for i := 0; float64(i)/steps < end; i++ {
		x := float64(i) / steps
		share := (1 - math.Pow(10, -x)) * all / float64(h.TotalCount())
		pts = append(pts, plotter.XY{X: x, Y: max(1, float64(results.ValueAtPercentile(h, 100*share)))})
	}
	return append(pts, plotter.XY{X: end, Y: max(1, float64(h.Max()))})
}
