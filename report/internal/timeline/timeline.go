// Package timeline reduces the timeline and histogram logs of a run, or of a range of its time, to at most
// MaxColumns columns for charts, or to finer ones for zooming. Histograms are merged and counts added; percentiles are
// never averaged.
package timeline

import (
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"gonum.org/v1/plot/plotter"

	"rmqbench/internal/bug"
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
	Lang      locale.Language // of all texts
	Zoomed    bool            // to a range of the run
	From      float64         // in seconds since the start
	End       float64
	Columns   []Column
	Send      []LatencyColumn
	Receive   []LatencyColumn
	Reply     []LatencyColumn
	Processed []LatencyColumn
	Flow      []LatencyColumn
	Delivery  []LatencyColumn
	Totals    map[string]*hdrhistogram.Histogram // by log; without warm-up unless Zoomed
	Problems  []string                           // those of Record, and of reading its logs, in Lang
}

// Column is one time bucket of the timeline.
type Column struct {
	results.Point
	Time float64 // its middle, in seconds
	Span float64 // in seconds

	BrokerP99 map[string]int64 // the highest send p99 of its intervals, in microseconds
	failed    map[string]int64 // sends, by phase
}

func newColumn(part []results.Point) Column {
	p := results.JoinPoints(part)
	from := float64(p.EndMillis-p.SpanMillis) / 1000

	to := float64(p.EndMillis) / 1000
	c := Column{Point: p, Time: (from + to) / 2, Span: to - from, BrokerP99: map[string]int64{}, failed: map[string]int64{}}
	for i := range part {
		// A request counts under its reply.
		c.failed[part[i].Phase] += part[i].Ops[results.OpSend].Errors - part[i].Ops[results.OpReply].Errors
		for broker, ops := range part[i].Brokers {
			c.BrokerP99[broker] = max(c.BrokerP99[broker], ops[results.OpSend].P99)
		}
	}

	return c
}

// logs are those that charts are drawn from.
var logs = [...]string{
	results.LogSend, results.LogReceive, results.LogReply, results.LogDelivery, results.LogProcessed, results.LogFlow,
	results.LogSendService,
}

// Read reads a whole run.
func Read(l locale.Language, rec *results.Record) *Timeline { return new(Reader).Read(l, rec, 0, 0) }

// MaxParts is the most columns into which Refined should divide one. It bounds the size of a page.
const MaxParts = 10

// Refined reads a whole run again, and divides each column of g into at most so many parts. It returns g if that would
// add nothing.
func (g *Timeline) Refined(parts int) *Timeline {
	if parts < 2 || !g.IsReduced() {
		return g
	}
	return (&Reader{parts: parts}).Read(g.Lang, g.Record, 0, 0)
}

// IsReduced reports whether the columns of a whole run join several intervals.
func (g *Timeline) IsReduced() bool { return len(g.Columns) < len(g.Points) }

// Resolution says how long a column of a whole run is, or returns "" if each is a single interval.
func (g *Timeline) Resolution() string {
	if !g.IsReduced() {
		return ""
	}
	return g.Lang.Sprintf("Resolution: %s", locale.Micros(math.Round(g.Columns[0].Span*10)*1e5))
}

// Reader reads one run again and again while it grows. It keeps its columns, and reads only new lines of the logs
// until the columns must become wider. The zero value is ready. It is not safe for concurrent use.
type Reader struct {
	parts   int // see Timeline.Refined
	started time.Time
	zoomed  bool
	columns []Column
	logs    [len(logs)]logReader
}

// Read returns the intervals that overlap a range of seconds. If none does, it returns the whole run.
func (r *Reader) Read(l locale.Language, rec *results.Record, from, to float64) *Timeline {
	g := &Timeline{Lang: l, Record: rec, Totals: map[string]*hdrhistogram.Histogram{}}
	points := rec.Points
	first := sort.Search(len(points), func(i int) bool { return float64(points[i].EndMillis) > from*1000+0.5 })
	last := sort.Search(len(points), func(i int) bool { return float64(points[i].EndMillis-points[i].SpanMillis) >= to*1000-0.5 })
	g.Zoomed = from < to && first < last
	if g.Zoomed {
		points = points[first:last]
	}
	r.joinColumns(g, points)
	edges := g.columnEdges()
	g.From = edges[0]
	g.End = edges[len(edges)-1]

	// The log of whole phases has the totals that the summary was made from, and saves reading the service times.
	summed := !g.Zoomed && slices.Contains(rec.Logs(), results.LogPhases)
	var readers bug.Group
	for i, name := range logs {
		if !summed || name != results.LogSendService {
			readers.Go(func() { r.logs[i].readNewLines(g, name, edges) })
		}
	}
	readers.Wait()

	columnsByLog := []*[]LatencyColumn{&g.Send, &g.Receive, &g.Reply, &g.Delivery, &g.Processed, &g.Flow, new([]LatencyColumn)}
	for i, columns := range columnsByLog {
		log, file := &r.logs[i], logs[i]+".hlog"
		*columns, g.Totals[logs[i]] = log.columnsBetween(edges), log.total.Histogram()
		if summed {
			g.Totals[logs[i]] = rec.Samples(logs[i], "", g.isMeasured)
		}

		if errors.Is(log.err, results.ErrTorn) {
			g.Problems = append(g.Problems, l.Sprintf("The log %s ends in the middle of a line: its last interval is ignored.", file))
		} else if log.err != nil {
			g.Problems = append(g.Problems, l.Sprintf("The log %s could not be read to its end: %s.", file, log.err.Error()))
		}
	}
	for i, p := range rec.Problems { // Samples may have added one
		g.Problems = slices.Insert(g.Problems, i, l.Message(p))
	}
	return g
}

// joinColumns sets the columns of g, and forgets what has been read unless they continue the previous ones. Their
// width grows by a quarter at a time, so that a run is read a bounded number of times in all.
func (r *Reader) joinColumns(g *Timeline, points []results.Point) {
	width := 1
	for width*MaxColumns < len(points) {
		width += max(1, width/4)
	}

	// Parts never cross the edge of the column that they divide, so the highest of them is at least as high as that column.
	var parts [][]results.Point
	for column := range slices.Chunk(points, width) {
		parts = slices.AppendSeq(parts, slices.Chunk(column, 1+(width-1)/max(1, r.parts)))
	}

	continues := r.started.Equal(g.Run.Started) && r.zoomed == g.Zoomed
	for _, part := range parts {
		if n, end := len(g.Columns), part[len(part)-1].EndMillis; continues && n < len(r.columns) {
			old := r.columns[n]
			continues = old.EndMillis-old.SpanMillis == part[0].EndMillis-part[0].SpanMillis && old.EndMillis <= end
			if continues && old.EndMillis == end {
				g.Columns = append(g.Columns, old)
				continue
			}
		}

		g.Columns = append(g.Columns, newColumn(part))
	}

	if !continues || len(r.columns) == 0 || len(g.Columns) < len(r.columns) {
		*r = Reader{parts: r.parts, started: g.Run.Started, zoomed: g.Zoomed}
	}

	r.columns = g.Columns
}

// columnEdges returns the times between the columns of the logs, with both ends. They are those of the timeline. If that
// of a finished run ends before the phases, they go on in equal steps.
func (g *Timeline) columnEdges() []float64 {
	edges := []float64{0}
	if len(g.Columns) > 0 {
		edges[0] = g.Columns[0].Time - g.Columns[0].Span/2
	}

	for _, c := range g.Columns {
		edges = append(edges, float64(c.EndMillis)/1000)
	}

	end := 0.0
	for _, p := range g.Run.Phases {
		if !g.Zoomed && !g.Run.Finished.IsZero() {
			end = max(end, float64(p.EndMillis)/1000)
		}
	}

	for at := edges[len(edges)-1]; at < end || len(edges) < 2; {
		at = min(at+math.Ceil(max(1, end)/MaxColumns), max(1, end))
		edges = append(edges, at)
	}

	return edges
}

// isMeasured reports whether a phase counts in the totals.
func (g *Timeline) isMeasured(phase string) bool {
	return g.Zoomed || !slices.ContainsFunc(g.Run.Phases, func(p results.Phase) bool { return p.Name == phase && p.Warmup })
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

// Achieved returns the messages that were acknowledged in the column, or sent one-way.
func (c Column) Achieved() int64 { return c.Acked() + c.Ops[results.OpSend].OneWay }

// LatencyCurve returns one of Percentiles over time.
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

// FailedSends returns the number of sends that are absent from the total of a log because they failed.
func (g *Timeline) FailedSends(log string) (n int64) {
	if log != results.LogSend && log != results.LogSendService {
		return 0
	}

	if g.Zoomed || g.Run.Finished.IsZero() {
		for i := range g.Columns {
			for phase, failed := range g.Columns[i].failed {
				if g.isMeasured(phase) {
					n += failed
				}
			}
		}
		return max(0, n)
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
