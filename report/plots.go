package report

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"
	"gonum.org/v1/plot/plotter"

	"rmqbench/results"
)

func (g *gathered) charts() []*chart {
	return withData(append([]*chart{
		g.latencyChart("latency", g.l.say("Send latency over time, from the intended time"), g.send),
		g.rateChart(),
		g.latencyChart("end-to-end", g.l.say("End-to-end latency over time, intended send to consumer"), g.receive),
		g.lagChart(),
		g.latencyChart("reply", g.l.say("Reply latency over time, from the intended time of the request"), g.reply),
		g.latencyChart("delivery", g.l.say("Lateness of delayed messages over time"), g.delivery),
		g.backlogChart(),
		g.refusalsChart(),
		g.percentileChart(),
		g.cpuChart(),
		g.memoryChart(),
		g.replicationChart(),
	}, g.faultCharts()...))
}

// overTime returns a chart whose horizontal axis is the time of the run.
func (g *gathered) overTime(name, title string) *chart {
	return &chart{
		name: name, title: title, bands: g.bands(), marks: g.marks(), refused: g.refused(),
		x: func(ticks int) scale { return timeScale(g.end, ticks) },
	}
}

// latencyPercentiles are the lines of a latency chart.
var latencyPercentiles = []struct {
	name string
	q    float64
}{{"p50", 50}, {"p99", 99}, {"p99.9", 99.9}}

func (g *gathered) latencyChart(name, title string, cols []latencyColumn) *chart {
	if !anySamples(cols) {
		return nil
	}
	c := g.overTime(name, title)
	for i, p := range latencyPercentiles {
		pts := xys(cols, func(l latencyColumn) (float64, float64) { return l.at, l.quantile(p.q) })
		if hasValue(pts) {
			c.lines = append(c.lines, line{label: p.name, style: i, pts: pts})
		}
	}
	top := xys(cols, func(l latencyColumn) (float64, float64) { return l.at, l.quantile(100) })
	c.lines = append(c.lines, line{label: g.l.say("max"), style: 3, pts: top, dots: true})
	c.y = sharedLatencyScale(span(c.lines))
	c.desc = describe(g.l, c.lines, micros) + g.highest(top)
	return c
}

// highest says when the highest value was, and in which phase.
func (g *gathered) highest(top plotter.XYs) string {
	var worst plotter.XY
	for _, p := range top {
		if p.Y > worst.Y {
			worst = p
		}
	}
	for _, b := range g.bands() {
		if worst.X >= b.from && worst.X < b.to {
			return g.l.say(" The highest, %s, was in phase %s at %s s.", micros(worst.Y), b.label, strconv.FormatFloat(worst.X, 'f', 0, 64))
		}
	}
	return ""
}

func (g *gathered) rateChart() *chart {
	c := g.overTime("rate", g.l.say("Messages per second, planned and achieved"))
	rate := func(op string, n func(results.OpPoint) int64) plotter.XYs {
		return xys(g.points, func(p pointColumn) (float64, float64) { return p.at, float64(n(p.ops[op])) / max(p.span, 1e-3) })
	}
	for i, l := range []struct {
		label, op string
		n         func(results.OpPoint) int64
	}{
		{g.l.say("planned"), results.OpSend, func(o results.OpPoint) int64 { return o.Planned }},
		{g.l.say("acknowledged"), results.OpSend, func(o results.OpPoint) int64 { return o.Count }},
		{g.l.say("received"), results.OpReceive, func(o results.OpPoint) int64 { return o.Count }},
		{g.l.say("failed"), results.OpSend, func(o results.OpPoint) int64 { return o.Errors }},
	} {
		if pts := rate(l.op, l.n); i < 2 || hasPositive(pts) {
			c.lines = append(c.lines, line{label: l.label, style: i, pts: pts})
		}
	}
	_, high := span(c.lines)
	if len(g.points) == 0 || high == 0 {
		return nil
	}
	c.y = linear(sharedTop(high), 5, shortRate)
	c.desc = describe(g.l, c.lines, Rate)
	return c
}

func (g *gathered) lagChart() *chart {
	c := g.overTime("lag", g.l.say("Messages that each consumer group has not committed (lag)"))
	c.lines = named(g.points, func(p pointColumn) map[string]int64 { return p.lag }, func(n int64) float64 {
		if n < 0 {
			return gap
		}
		return float64(n)
	})
	if len(c.lines) == 0 {
		return nil
	}
	_, high := span(c.lines)
	c.y = counts(sharedTop(high), 5)
	c.desc = describe(g.l, c.lines, func(v float64) string { return Count(int64(v)) })
	return c
}

func (g *gathered) cpuChart() *chart {
	c := g.overTime("cpu", g.l.say("Processor use of each process, in cores"))
	nodes := func(p pointColumn) map[string]results.NodePoint { return p.nodes }
	c.lines = named(g.points, nodes, func(n results.NodePoint) float64 { return n.CPU })
	return g.fromNothing(c, 1, shortCount, cores(g.l))
}

// fromNothing gives c a vertical axis from 0 to at least least, and describes its lines
// in words. It returns nil if c has no lines.
func (g *gathered) fromNothing(c *chart, least float64, tick, word func(float64) string) *chart {
	if len(c.lines) == 0 {
		return nil
	}
	_, high := span(c.lines)
	c.y = linear(sharedTop(max(least/headroom, high)), 5, tick)
	c.desc = describe(g.l, c.lines, word)
	return c
}

// cores returns what writes a processor use.
func cores(l Language) func(float64) string {
	return func(v float64) string { return l.say("%s cores", strconv.FormatFloat(v, 'f', 2, 64)) }
}

func (g *gathered) memoryChart() *chart {
	c := g.overTime("memory", g.l.say("Memory of its own of each process (anonymous, without mapped files)"))
	nodes := func(p pointColumn) map[string]results.NodePoint { return p.nodes }
	c.lines = named(g.points, nodes, func(n results.NodePoint) float64 { return float64(n.AnonBytes) / (1 << 20) })
	return g.fromNothing(c, 100, mebi, mebi)
}

// replicationChart draws how far the slaves of each broker were behind.
func (g *gathered) replicationChart() *chart {
	unit, name := 1024.0, kibi
	for _, p := range g.points {
		for _, n := range p.behind {
			if n >= 1<<20 {
				unit, name = 1<<20, mebi
			}
		}
	}
	c := g.overTime("replication", g.l.say("Log of each master that a slave had not confirmed, at most"))
	c.lines = named(g.points, func(p pointColumn) map[string]int64 { return p.behind }, func(n int64) float64 { return float64(n) / unit })
	return g.fromNothing(c, 0, name, name)
}

// percentileChart draws latency by percentile. Each line ends at the highest percentile that
// it has.
func (g *gathered) percentileChart() *chart {
	c := &chart{name: "percentiles", title: g.l.say("Latency by percentile, without warm-up")}
	var most int64
	for i, l := range []struct{ label, log string }{
		{g.l.say("send, from intended time"), results.LogSend},
		{g.l.say("send, from the call"), results.LogSendService},
		{g.l.say("end to end"), results.LogReceive},
	} {
		if h := g.totals[l.log]; h.TotalCount() > 0 {
			failed := g.failed(l.log)
			c.lines = append(c.lines, line{label: l.label, style: i, pts: percentileCurve(h, failed)})
			most = max(most, h.TotalCount()+failed)
		}
	}
	if len(c.lines) == 0 {
		return nil
	}
	low, high := span(c.lines)
	c.y = sharedLatencyScale(min(low, 10), high) // the fastest message of all is on it too
	c.x = func(int) scale { return percentileScale(most) }
	c.desc = describe(g.l, c.lines, micros)
	return c
}

// failed returns how many messages have no time in a log because they failed, without
// warm-up.
func (g *gathered) failed(log string) (n int64) {
	if log != results.LogSend && log != results.LogSendService {
		return 0
	}
	for _, p := range g.rec.Run.Phases {
		if o := operation(p, results.OpSend); o != nil && !p.Warmup {
			n += o.Latency.Failed
		}
	}
	return n
}

// percentileCurve returns the curve of a histogram over the percentile axis. Messages that
// failed are slower than all in it: the curve ends where they begin.
func percentileCurve(h *hdrhistogram.Histogram, failed int64) plotter.XYs {
	const steps = 25 // a nine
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

// maxLines is how many series one chart carries; the eighth marker is the last.
const maxLines = 8

// named returns a line for each name that of gives, those with the greatest
// values first and no more than maxLines.
func named[V any](cols []pointColumn, of func(pointColumn) map[string]V, value func(V) float64) []line {
	names := map[string]float64{}
	for _, c := range cols {
		for name, v := range of(c) {
			if y := value(v); !math.IsNaN(y) {
				names[name] = max(names[name], y)
			}
		}
	}
	order := slices.SortedFunc(maps.Keys(names), func(a, b string) int {
		return cmp.Or(cmp.Compare(names[b], names[a]), strings.Compare(a, b))
	})
	var out []line
	for i, name := range order[:min(len(order), maxLines)] {
		pts := xys(cols, func(c pointColumn) (float64, float64) {
			if v, ok := of(c)[name]; ok {
				return c.at, value(v)
			}
			return c.at, gap
		})
		out = append(out, line{label: clean(name), style: i, pts: pts})
	}
	return out
}

func xys[T any](cols []T, f func(T) (x, y float64)) plotter.XYs {
	out := make(plotter.XYs, len(cols))
	for i, c := range cols {
		out[i].X, out[i].Y = f(c)
	}
	return out
}

// span returns the least and the greatest value of all lines.
func span(lines []line) (low, high float64) {
	low = math.Inf(1)
	for _, l := range lines {
		for _, p := range l.pts {
			if !math.IsNaN(p.Y) {
				low, high = min(low, p.Y), max(high, p.Y)
			}
		}
	}
	return low, high
}

func hasValue(pts plotter.XYs) bool {
	return slices.ContainsFunc(pts, func(p plotter.XY) bool { return !math.IsNaN(p.Y) })
}

func hasPositive(pts plotter.XYs) bool {
	return slices.ContainsFunc(pts, func(p plotter.XY) bool { return p.Y > 0 })
}

func anySamples(cols []latencyColumn) bool {
	return slices.ContainsFunc(cols, func(c latencyColumn) bool { return c.count > 0 })
}

// describe puts the lines into words.
func describe(l Language, lines []line, unit func(float64) string) string {
	var parts []string
	for _, one := range lines {
		if low, high := span([]line{one}); one.label != "" && !math.IsInf(low, 1) {
			parts = append(parts, l.say("%s between %s and %s", one.label, unit(low), unit(high)))
		}
	}
	return l.say("%s.", strings.Join(parts, l.say("; ")))
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

func ys(pts plotter.XYs) []float64 {
	out := make([]float64, len(pts))
	for i, p := range pts {
		out[i] = p.Y
	}
	return out
}
