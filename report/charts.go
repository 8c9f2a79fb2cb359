package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// maxSeries is the number of names that a chart can distinguish by colour.
const maxSeries = 7

// seriesByName returns one series for each key of the maps that of returns, in the order of the names, so that a
// name has the same colour in the charts that share them. Of too many, it keeps those that depart most from the
// others, and draws the range of the rest.
func seriesByName[V any](
	g runReport, of func(timeline.Column) map[string]V, value func(timeline.Column, V) float64,
) []chart.Series {
	curves := curvesByName(g.Timeline, of, value)
	names := slices.Sorted(maps.Keys(curves))
	var rest []chart.Series
	if len(names) > maxSeries {
		const kept = maxSeries - 2 // the range of the rest takes two series
		ranked := curves
		if g.overview != nil { // zooming must not change which names have a line
			ranked = curvesByName(g.overview, of, value)
		}

		ranked.sortByDeparture(names)
		rest = g.rangeOfOthers(curves, names[kept:])
		names = slices.Sorted(slices.Values(names[:kept]))
	}

	var all []chart.Series
	for i, name := range names {
		all = append(all, chart.Series{Label: locale.Clean(name), Style: i, Points: curves[name]})
	}

	return append(all, rest...)
}

func curvesByName[V any](
	g *timeline.Timeline, of func(timeline.Column) map[string]V, value func(timeline.Column, V) float64,
) namedCurves {
	curves := namedCurves{}
	for i, column := range g.Columns {
		for name, v := range of(column) {
			y := value(column, v)
			if math.IsNaN(y) {
				continue
			}

			if curves[name] == nil {
				curves[name] = g.Curve(func(timeline.Column) float64 { return chart.Gap })
			}
			curves[name][i].Y = y
		}
	}

	return curves
}

// namedCurves has curves with one point for each column of a timeline.
type namedCurves map[string]plotter.XYs

// valuesAt returns the values that the named curves have in a column, without gaps.
func (c namedCurves) valuesAt(column int, names []string) (ys []float64) {
	for _, name := range names {
		if y := c[name][column].Y; !math.IsNaN(y) {
			ys = append(ys, y)
		}
	}
	return ys
}

// sortByDeparture sorts names by the squared distance of their curves from the median of all, the largest first.
func (c namedCurves) sortByDeparture(names []string) {
	departure := map[string]float64{}
	for column := range c[names[0]] {
		median := stats.Median(c.valuesAt(column, names))
		for _, name := range names {
			if d := c[name][column].Y - median; !math.IsNaN(d) {
				departure[name] += d * d
			}
		}
	}

	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(departure[b], departure[a]) })
}

// rangeOfOthers returns two series: the maximum and the minimum of the named curves.
func (g runReport) rangeOfOthers(curves namedCurves, others []string) []chart.Series {
	upper := chart.Series{Label: g.Lang.Sprintf("%d {other|others}, max / min", len(others)), Style: chart.Reference}
	lower := chart.Series{Style: chart.Reference}
	for i, column := range g.Columns {
		low, high := chart.Gap, chart.Gap
		if ys := curves.valuesAt(i, others); len(ys) > 0 {
			low, high = slices.Min(ys), slices.Max(ys)
		}

		upper.Points = append(upper.Points, plotter.XY{X: column.Time, Y: high})
		lower.Points = append(lower.Points, plotter.XY{X: column.Time, Y: low})
	}

	return []chart.Series{upper, lower}
}

func anySamples(cols []timeline.LatencyColumn) bool {
	return slices.ContainsFunc(cols, func(c timeline.LatencyColumn) bool { return c.Count > 0 })
}

func (g runReport) newCharts() []*chart.Chart {
	l := g.Lang
	return chart.NonNil(slices.Concat([]*chart.Chart{
		g.latencyChart("latency", l.Sprintf("Send latency over time, from the intended time"), chart.Send, g.Send),
		g.rateChart(),
		g.availabilityChart(),
		breakdownChart(l, &g.Run.Diagnosis),
		g.latencyChart("end-to-end", l.Sprintf("End-to-end latency over time, intended send to consumer"), chart.Receive, g.Receive),
		g.lagChart(),
		g.consumptionChart(),
		g.failuresChart(),
		g.membersChart(),
		g.throughputChart(),
		g.errorsChart(),
		g.latencyChart("reply", l.Sprintf("Reply latency over time, from the intended time of the request"), chart.Send, g.Reply),
		g.latencyChart("delivery", l.Sprintf("Lateness of delayed messages over time"), chart.Receive, g.Delivery),
		g.latencyChart("processed", l.Sprintf("Time until a message is processed, over time"), chart.Receive, g.Processed),
		g.latencyChart("flow", l.Sprintf("Flow latency over time, from the first intended time"), chart.Receive, g.Flow),
		g.backlogChart(),
		g.orderChart(),
		g.rejectionsChart(),
		g.percentileChart(),
		g.histogramChart(),
		g.heatMap("heatmap-send", l.Sprintf("Send latency: share of each interval's messages"), chart.Send, g.Send),
		g.heatMap("heatmap-end-to-end", l.Sprintf("End-to-end latency: share of each interval's messages"), chart.Receive, g.Receive),
	}, g.brokerCharts(), g.nodeCharts(), g.faultCharts()))
}

// newPageCharts is withSummaryChart with the detail that a page shows when the reader zooms in.
func (g runReport) newPageCharts() []*chart.Chart {
	detail := g
	detail.Timeline = g.Refined(timeline.MaxParts)
	detail.overview = g.Timeline

	charts := g.withSummaryChart()
	for _, finer := range detail.withSummaryChart() {
		// The title is compared too, because it says what the series of a chart measure.
		i := slices.IndexFunc(charts, func(c *chart.Chart) bool { return c.Name == finer.Name && c.Title == finer.Title })
		if i >= 0 && finer.Time != nil {
			charts[i].SetDetail(finer)
			charts[i].Resolution = detail.Resolution()
		}
	}

	return charts
}

// withSummaryChart returns the charts of a saved page.
func (g runReport) withSummaryChart() []*chart.Chart {
	return append(chart.NonNil([]*chart.Chart{g.summaryChart()}), g.newCharts()...)
}

// summaryChart draws the latency that decides the run with only two lines, for the header of a page. It returns nil if
// the run's leading question is not about a latency.
func (g runReport) summaryChart() *chart.Chart {
	l := g.Lang
	operation, isLatency := map[Question]string{
		QuestionLatency: results.OpSend, QuestionLateness: results.OpDelivery, QuestionFlow: results.OpFlow,
	}[Conclusions(g.Record, l)[0].Question]
	if !isLatency {
		return nil
	}

	logs := map[string]struct {
		title   string
		about   int
		columns []timeline.LatencyColumn
	}{
		results.OpSend:      {l.Sprintf("Time until a send is acknowledged"), chart.Send, g.Send},
		results.OpReceive:   {l.Sprintf("Time until a message reaches its consumer"), chart.Receive, g.Receive},
		results.OpReply:     {l.Sprintf("Time until a request has its reply"), chart.Send, g.Reply},
		results.OpDelivery:  {l.Sprintf("Lateness of delayed messages"), chart.Receive, g.Delivery},
		results.OpProcessed: {l.Sprintf("Time until a message is processed"), chart.Receive, g.Processed},
		results.OpFlow:      {l.Sprintf("Time until a message has passed all steps"), chart.Receive, g.Flow},
	}

	log := logs[operation]
	for _, missed := range slices.Backward(g.Run.MissedThresholds()) {
		if anySamples(logs[missed.Operation].columns) {
			log = logs[missed.Operation]
		}
	}

	line := func(label string, percentile float64) chart.Series {
		style := chart.StatisticStyle(fmt.Sprint("p", percentile))
		return chart.Series{Label: label, Style: style, Points: timeline.LatencyCurve(log.columns, percentile)}
	}
	typical := line(l.Sprintf("typical (p50)"), 50)
	slow := line(l.Sprintf("slowest 1%% (p99)"), 99)
	slowest := line(l.Sprintf("slowest"), 100)
	if 2*countValues([]chart.Series{slow}) < countValues([]chart.Series{slowest}) { // most intervals are too short for a p99
		slow = slowest
	}

	return g.fitChart(g.newTimeChart("summary", log.title, log.about, nonZero(typical, slow)...), chart.Latencies)
}

// newTimeChart returns a chart with the phases, faults and outages. Those of a chart about chart.Receive are the
// consumers' outages, and those of any other the producers'.
func (g runReport) newTimeChart(name, title string, about int, series ...chart.Series) *chart.Chart {
	who := results.Producers
	axis := chart.TimeAxis{From: g.From, To: g.End}
	if about == chart.Receive {
		who = results.Consumers
	}
	if g.zone != nil {
		axis.Start = g.Run.Started.In(g.zone)
	}

	outages := g.visibleOutages(who)
	c := &chart.Chart{
		Name:     name,
		Title:    title,
		Series:   series,
		Bands:    g.Bands(),
		Markers:  g.newMarkers(outages, false),
		Shades:   g.outageShades(who, outages),
		Rejected: g.rejectedBands(),
	}

	c.SetTime(axis)
	return c
}

// fitChart hides series, and fits the chart to the others. It returns nil if c has no series.
func (g runReport) fitChart(c *chart.Chart, unit chart.Unit) *chart.Chart {
	hidden := false
	for i := range c.Series {
		s := &c.Series[i]
		hidden = slices.Contains(g.hidden, s.Label) || (s.Label == "" && hidden)
		if hidden {
			s.Hidden = true
			s.Points = nil
		}
	}

	return c.Fit(g.Lang, unit)
}

// fitRateChart is fitChart for a chart of rates. After an outage, clients catch up in a burst, which must not flatten the
// rest of the run. A reader who zooms in sees the burst in full.
func (g runReport) fitRateChart(c *chart.Chart, unit chart.Unit) *chart.Chart {
	c = g.fitChart(c, unit)
	if c != nil && !g.Zoomed && len(g.visibleOutages(results.Producers))+len(g.visibleOutages(results.Consumers)) > 0 {
		c.ClipPeaks(g.Lang, unit)
	}
	return c
}

// latencyUnit has the axis that most runs share, unless the reader has chosen a detail. It reaches down to floor.
func (g runReport) latencyUnit(floor float64) chart.Unit {
	axis := chart.SharedLatencyScale
	if g.Zoomed || g.overview != nil || len(g.hidden) > 0 {
		axis = chart.LatencyScale
	}
	return chart.Unit{
		Format: locale.Micros[float64],
		Axis:   func(low, high float64) chart.Scale { return axis(min(low, floor), high) },
	}
}

// nonZero removes the series that have no value above zero.
func nonZero(all ...chart.Series) []chart.Series {
	return slices.DeleteFunc(all, func(s chart.Series) bool { return countValues([]chart.Series{s}) == 0 })
}

func (g runReport) latencyChart(name, title string, about int, cols []timeline.LatencyColumn) *chart.Chart {
	all := []chart.Series{{
		Label:  g.Lang.Sprintf("mean"),
		Style:  chart.StatisticStyle("mean"),
		Points: chart.Points(cols, func(c timeline.LatencyColumn) (float64, float64) { return c.Time, max(1, c.Mean) }),
	}}

	for _, q := range timeline.Percentiles {
		name := fmt.Sprint("p", q)
		all = append(all, chart.Series{Label: name, Style: chart.StatisticStyle(name), Points: timeline.LatencyCurve(cols, q)})
	}

	top := &all[len(all)-1]
	top.Label = g.Lang.Sprintf("max")
	top.Dots = true
	peak := g.describePeak(top.Points)
	c := g.fitChart(g.newTimeChart(name, title, about, nonZero(all...)...), g.latencyUnit(math.Inf(1)))
	if c != nil {
		c.Description += peak
	}

	return c
}

// describePeak says when the highest value was, and in which phase.
func (g runReport) describePeak(top plotter.XYs) string {
	var worst plotter.XY
	for _, p := range top {
		if p.Y > worst.Y {
			worst = p
		}
	}

	for _, b := range g.Bands() {
		if worst.X >= b.From && worst.X < b.To {
			return g.Lang.Sprintf(" The highest, %s, was in phase %s at %s.", locale.Micros(worst.Y), b.Label, locale.Micros(worst.X*1e6))
		}
	}

	return ""
}

// opSeries returns a count of an operation, per second.
func (g runReport) opSeries(label string, style int, op string, count func(results.OpPoint) int64) chart.Series {
	return chart.Series{Label: label, Style: style, Points: g.RateCurve(func(c timeline.Column) int64 { return count(c.Ops[op]) })}
}

func countSucceeded(o results.OpPoint) int64 { return o.Count }
func countFailed(o results.OpPoint) int64    { return o.Errors }

func (g runReport) rateChart() *chart.Chart {
	l := g.Lang
	received := l.Sprintf("received")
	if groups := len(g.Run.Ledger.Groups); groups > 1 { // each gets its own copy, so more can be received than was sent
		received = l.Lower(l.Sprintf("Received by %d {group|groups}", groups))
	}

	return g.withConsumerOutages(
		g.fitRateChart(g.newTimeChart("rate", l.Sprintf("Messages per second, planned and achieved"), chart.Send, nonZero(
			chart.Series{Label: l.Sprintf("planned"), Style: chart.Reference, Points: g.RateCurve(timeline.Column.Planned)},
			g.opSeries(l.Sprintf("acknowledged"), chart.Send, results.OpSend, countSucceeded),
			g.opSeries(l.Sprintf("one-way"), chart.Send, results.OpSend, func(o results.OpPoint) int64 { return o.OneWay }),
			g.opSeries(received, chart.Receive, results.OpReceive, countSucceeded),
			g.opSeries(l.Sprintf("flows completed"), chart.Flow, results.OpFlow, countSucceeded),
			g.opSeries(l.Sprintf("failed"), chart.Failure, results.OpSend, countFailed),
		)...), chart.Rates))
}

func (g runReport) throughputChart() *chart.Chart {
	l := g.Lang
	bytes := func(o results.OpPoint) int64 { return o.Bytes }
	return g.withConsumerOutages(
		g.fitRateChart(g.newTimeChart("throughput", l.Sprintf("Throughput of message bodies"), chart.Send, nonZero(
			g.opSeries(l.Sprintf("acknowledged"), chart.Send, results.OpSend, bytes),
			g.opSeries(l.Sprintf("received"), chart.Receive, results.OpReceive, bytes),
		)...), chart.ByteRates))
}

// errorsChart has an axis of its own, on which a few errors show at any rate.
func (g runReport) errorsChart() *chart.Chart {
	l := g.Lang
	return g.fitChart(g.newTimeChart("errors", l.Sprintf("Errors per second"), chart.Send, nonZero(
		g.opSeries(l.Sprintf("failed"), chart.Failure, results.OpSend, countFailed),
		g.opSeries(l.Sprintf("failed requests"), chart.Failures(1), results.OpReply, countFailed),
	)...), chart.Rates)
}

func (g runReport) lagSeries() []chart.Series {
	return seriesByName(g, func(c timeline.Column) map[string]int64 { return c.Lag }, func(_ timeline.Column, n int64) float64 {
		if n < 0 {
			return chart.Gap
		}
		return float64(n)
	})
}

func (g runReport) lagChart() *chart.Chart {
	c := g.newTimeChart("lag", g.Lang.Sprintf("Consumer lag: uncommitted messages of each group"), chart.Receive, g.lagSeries()...)
	return g.fitChart(c, chart.Counts)
}

// brokerCharts draws the sends of each broker. They come from the timeline, because the logs of many brokers would
// take too long to read. So a column of several intervals has the highest of their percentiles.
func (g runReport) brokerCharts() []*chart.Chart {
	l := g.Lang
	sends := func(c timeline.Column) map[string]map[string]results.OpPoint { return c.Brokers }
	rate := func(count func(results.OpPoint) int64) []chart.Series {
		return seriesByName(g, sends, func(c timeline.Column, ops map[string]results.OpPoint) float64 {
			return float64(count(ops[results.OpSend])) / max(c.Span, 1e-3)
		})
	}

	title := l.Sprintf("Send p99 of each broker, in the worst interval of each point")
	latency := seriesByName(g, func(c timeline.Column) map[string]int64 { return c.BrokerP99 }, positiveOrGap)
	if 2*countValues(latency) < countValues(nonZero(rate(countSucceeded)...)) { // most intervals have too few sends for a p99
		title = l.Sprintf("Maximum send latency of each broker")
		latency = seriesByName(g, sends, func(c timeline.Column, ops map[string]results.OpPoint) float64 {
			return positiveOrGap(c, ops[results.OpSend].Max)
		})
	}

	return []*chart.Chart{
		g.fitRateChart(g.newTimeChart("broker-rate", l.Sprintf("Acknowledged messages per second, by broker"), chart.Send,
			nonZero(rate(countSucceeded)...)...), chart.Rates),
		g.fitChart(g.newTimeChart("broker-latency", title, chart.Send, latency...), chart.Latencies),
		g.fitChart(g.newTimeChart("broker-errors", l.Sprintf("Failed sends per second, by broker"), chart.Send,
			nonZero(rate(countFailed)...)...), chart.Rates),
	}
}

func positiveOrGap(_ timeline.Column, n int64) float64 {
	if n <= 0 {
		return chart.Gap
	}
	return float64(n)
}

// countValues returns the number of values above zero.
func countValues(all []chart.Series) (n int) {
	for _, s := range all {
		n += len(slices.DeleteFunc(chart.YValues(s.Points), func(y float64) bool { return !(y > 0) }))
	}
	return n
}

func (g runReport) nodeCharts() []*chart.Chart {
	l := g.Lang
	nodes := func(c timeline.Column) map[string]results.NodePoint { return c.Nodes }
	cpu := seriesByName(g, nodes, func(_ timeline.Column, n results.NodePoint) float64 { return n.CPU })
	memory := seriesByName(g, nodes, func(_ timeline.Column, n results.NodePoint) float64 { return float64(n.AnonBytes) })
	behind := seriesByName(g, func(c timeline.Column) map[string]int64 { return c.Behind },
		func(_ timeline.Column, n int64) float64 { return float64(n) })
	return []*chart.Chart{
		g.fitChart(g.newTimeChart("cpu", l.Sprintf("CPU usage of each process, in cores"), chart.Send, cpu...), chart.Cores(l)),
		g.fitChart(g.newTimeChart("memory", l.Sprintf("Anonymous RSS of each process (without mapped files)"), chart.Send, memory...),
			chart.Sizes),
		g.fitChart(g.newTimeChart("replication", l.Sprintf("Maximum replication lag of each master's slaves"), chart.Send, behind...),
			chart.Sizes),
	}
}

// rejectedBands returns the periods in which brokers rejected sends.
func (g runReport) rejectedBands() []chart.Band {
	var out []chart.Band
	for _, c := range g.Columns {
		var n int64
		for _, k := range c.Rejections {
			n += k
		}

		from := c.Time - c.Span/2
		to := c.Time + c.Span/2
		if last := len(out) - 1; n > 0 && last >= 0 && from <= out[last].To+1e-6 {
			out[last].To = to
		} else if n > 0 {
			out = append(out, chart.Band{Label: g.Lang.Sprintf("rejected"), From: from, To: to})
		}
	}

	return out
}

func (g runReport) backlogChart() *chart.Chart {
	if !g.Run.Finished.IsZero() && !slices.ContainsFunc(g.Run.Phases, func(p results.Phase) bool { return p.CatchUp != nil }) {
		return nil
	}

	return g.fitChart(g.newTimeChart("backlog", g.Lang.Sprintf("Backlog: acknowledged and not yet received"), chart.Receive, nonZero(
		chart.Series{
			Label:  g.Lang.Sprintf("backlog"),
			Style:  chart.Receive,
			Points: g.Curve(func(p timeline.Column) float64 { return float64(p.Backlog) }),
		},
	)...), chart.Counts)
}

// orderChart draws the order violations so far. It is nil if order was not checked in each interval.
func (g runReport) orderChart() *chart.Chart {
	figure := g.newTimeChart("order", g.Lang.Sprintf("Order violations since the start"), chart.Receive)
	pts := g.Curve(func(p timeline.Column) float64 {
		if n, ok := p.Ledger[results.KindOutOfOrder]; ok {
			return float64(n)
		}
		return chart.Gap
	})
	if !chart.HasValue(pts) {
		return nil
	}

	figure.Series = []chart.Series{{Label: g.Lang.Lower(g.Lang.Sprintf("Out of order")), Style: chart.Failure, Points: pts}}
	return g.fitChart(figure, chart.Counts)
}

// rejectionsChart draws the rejected sends by response code and kind of remark.
func (g runReport) rejectionsChart() *chart.Chart {
	figure := g.newTimeChart("refusals", g.Lang.Sprintf("Rejected sends per second, by code and kind"), chart.Send)
	figure.Rejected = nil

	var names []string
	for _, p := range g.Columns {
		names = slices.AppendSeq(names, maps.Keys(p.Rejections))
	}

	slices.Sort(names)

	for i, name := range slices.Compact(names) {
		pts := g.RateCurve(func(p timeline.Column) int64 { return p.Rejections[name] })
		figure.Series = append(figure.Series,
			nonZero(chart.Series{Label: g.rejectionLabel(name), Style: chart.Failures(i), Points: pts})...)
	}

	figure.Series = figure.Series[:min(len(figure.Series), maxSeries)]
	return g.fitChart(figure, chart.Rates)
}

// rejectionLabel returns the display name for a rejection's key in the timeline.
func (g runReport) rejectionLabel(key string) string {
	for _, r := range g.Run.Rejections {
		if r.Key() == key && r.Name != "" {
			return rejectionName(g.Lang, r)
		}
	}
	return g.Lang.Sprintf("code %s", key)
}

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

		bars := tty.Pad(tty.Sparkline(tty.Downsample(values, room)), room)
		w.Line(tty.Truncate(tty.Pad(name, 22)+bars+g.Lang.Sprintf("  max %s", top), w.Options.Columns()))
	}

	w.Line(w.Options.Paint(tty.Bold, g.Lang.Sprintf("Over time")) + g.Lang.Sprintf(" (each row from zero to its maximum)"))

	if g.Run.Ledger.ConsumesOnly {
		draw(g.Lang.Sprintf("rate received"), chart.YValues(g.opSeries("", 0, results.OpReceive, countSucceeded).Points), locale.Rate)
	} else if !g.Run.Workload.ObservesOnly {
		draw(g.Lang.Sprintf("rate planned"), chart.YValues(g.RateCurve(timeline.Column.Planned)), locale.Rate)
		draw(g.Lang.Sprintf("rate achieved"), chart.YValues(g.RateCurve(timeline.Column.Achieved)), locale.Rate)
	}

	if anySamples(g.Send) {
		percentile := func(q float64) []float64 { return chart.YValues(timeline.LatencyCurve(g.Send, q)) }
		draw(g.Lang.Sprintf("send p99"), percentile(99), locale.Micros)
		draw(g.Lang.Sprintf("send max"), percentile(100), locale.Micros)
	}

	lags := g.lagSeries()
	peak := func(s chart.Series) float64 {
		_, high := chart.Range([]chart.Series{s})
		return high
	}

	lags = slices.DeleteFunc(lags, func(s chart.Series) bool { return s.Style == chart.Reference })
	slices.SortStableFunc(lags, func(a, b chart.Series) int { return cmp.Compare(peak(b), peak(a)) })

	for _, l := range lags[:min(len(lags), 3)] {
		draw(g.Lang.Sprintf("lag %s", tty.Truncate(l.Label, 17)), chart.YValues(l.Points), chart.ShortCount)
	}
}
