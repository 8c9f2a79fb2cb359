package report

import (
	"math"
	"slices"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// distribution is a log whose total is drawn.
type distribution struct {
	name, label string
	style       int
}

// sampledDistributions returns the logs that have samples.
func (g runReport) sampledDistributions() []distribution {
	return slices.DeleteFunc([]distribution{
		{results.LogSend, g.Lang.Sprintf("send, from intended time"), chart.Send},
		{results.LogSendService, g.Lang.Sprintf("send, service time"), chart.Service},
		{results.LogReceive, g.Lang.Sprintf("end to end"), chart.Receive},
	}, func(d distribution) bool { return g.Totals[d.name].TotalCount() == 0 })
}

// withScope adds to a title which messages the totals cover.
func (g runReport) withScope(title string) string {
	if g.Zoomed {
		return g.Lang.Sprintf("%s, in the selected range", title)
	}
	return g.Lang.Sprintf("%s, without warm-up", title)
}

// percentileChart draws latency by percentile. Each line ends at the highest percentile that it has.
func (g runReport) percentileChart() *chart.Chart {
	c := &chart.Chart{Name: "percentiles", Title: g.withScope(g.Lang.Sprintf("Latency by percentile"))}
	var most int64
	for _, d := range g.sampledDistributions() {
		h := g.Totals[d.name]
		failed := g.FailedSends(d.name)
		c.Series = append(c.Series, chart.Series{Label: d.label, Style: d.style, Points: timeline.PercentileCurve(h, failed)})
		most = max(most, h.TotalCount()+failed)
	}

	c.X = func(int) chart.Scale { return chart.PercentileScale(most) }
	return g.fitChart(c, g.latencyUnit(10)) // include the fastest message
}

// histogramChart draws the share of the successful messages in each bin of latency.
func (g runReport) histogramChart() *chart.Chart {
	figure := &chart.Chart{Name: "histogram", Title: g.withScope(g.Lang.Sprintf("Latency histogram"))}
	low := math.Inf(1)
	high := 0.0
	for _, d := range g.sampledDistributions() {
		if d.style == chart.Service {
			continue
		}

		total := timeline.NewLatencyColumn(g.Totals[d.name].Export().Counts)
		tops := chart.Series{Label: d.label, Style: d.style, Dots: true}
		bars := chart.Shade{Style: d.style, Opacity: 0.3}
		for bin, n := range total.Bins {
			if n > 0 {
				from := chart.BinEdge(bin)
				to := chart.BinEdge(bin + 1)
				share := float64(n) / float64(total.Count)
				tops.Points = append(tops.Points, plotter.XY{X: math.Sqrt(from * to), Y: share})
				bars.Boxes = append(bars.Boxes, chart.Box{From: from, To: to, High: share})
				low = min(low, from)
				high = max(high, to)
			}
		}

		figure.Series = append(figure.Series, tops)
		if !slices.Contains(g.hidden, d.label) {
			figure.Shades = append(figure.Shades, bars)
		}
	}

	figure.X = func(ticks int) chart.Scale { return chart.LogLatencyScale(low, high, ticks) }
	return g.fitChart(figure, chart.Unit{Format: locale.Percent,
		Axis: func(_, high float64) chart.Scale { return chart.LinearScale(high, 5, locale.Percent) }})
}

// heatLevels are the lower bounds of a heat map's levels, as shares of a column's messages. Shares keep the tail
// visible at any rate.
var heatLevels = []float64{0, 0.001, 0.01, 0.1, 0.3}

// heatMap draws the histogram of each column over time.
func (g runReport) heatMap(name, title string, style int, cols []timeline.LatencyColumn) *chart.Chart {
	if !anySamples(cols) {
		return nil
	}

	figure := g.newTimeChart(name, title, style)
	levels := make([]chart.Shade, len(heatLevels))
	for i, share := range heatLevels {
		levels[i] = chart.Shade{Label: "≥ " + chart.Tick(locale.Percent(share)), Style: style, Opacity: 0.16 + 0.21*float64(i)}
	}

	levels[0].Label = "< " + chart.Tick(locale.Percent(heatLevels[1]))
	first, bins := math.MaxInt, 0
	for _, col := range cols {
		bins = max(bins, len(col.Bins))
	}

	for bin := range bins {
		var previous *chart.Shade // neighbours of one level become one box
		for _, col := range cols {
			if bin >= len(col.Bins) || col.Bins[bin] == 0 {
				previous = nil
				continue
			}

			above, _ := slices.BinarySearch(heatLevels, math.Nextafter(float64(col.Bins[bin])/float64(col.Count), 2))
			level := &levels[above-1]
			if level != previous {
				level.Boxes = append(level.Boxes,
					chart.Box{From: col.Time - col.Span/2, Low: chart.BinEdge(bin), High: chart.BinEdge(bin + 1)})
			}

			level.Boxes[len(level.Boxes)-1].To = col.Time + col.Span/2
			previous = level
			first = min(first, bin)
		}
	}

	figure.Shades = append(levels, figure.Shades...)
	figure.Y = chart.LogLatencyScale(chart.BinEdge(first), chart.BinEdge(bins), 10)
	figure.Description = g.Lang.Sprintf("The share of each interval's messages by latency, between %s and %s.",
		locale.Micros(chart.BinEdge(first)), locale.Micros(chart.BinEdge(bins)))
	return figure
}
