package capacity

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// rateLatency has the latencies at one rate.
type rateLatency struct {
	rate    float64
	p50, at float64 // µs, from one run; at is the percentile of the objective
}

// latencyCurve returns the latencies of the valid steps by rate. Percentiles are never averaged: of several
// runs at one rate it takes the median run (the slower of two), and at the resulting rate the run that the plan
// is based on.
func latencyCurve(c *results.Capacity) []rateLatency {
	byRate, result := map[float64][]rateLatency{}, c.PlanStep()
	of := c.LimitingLatency()
	for _, s := range c.Steps {
		median, top := of.Of(&s).P50, present.LatencyValue(of.Of(&s), of.Metric)
		if s.Outcome == stepInvalid || median == nil || top == nil || result != nil && s.Rate == result.Rate && s.Dir != result.Dir {
			continue
		}
		byRate[s.Rate] = append(byRate[s.Rate], rateLatency{s.Rate, float64(*median), float64(*top)})
	}
	var all []rateLatency
	for _, rate := range slices.Sorted(maps.Keys(byRate)) {
		runs := byRate[rate]
		slices.SortFunc(runs, func(a, b rateLatency) int { return cmp.Compare(a.at, b.at) })
		all = append(all, runs[len(runs)/2])
	}
	return all
}

// latencyChart draws rate against latency, with the latency limit and the rate that was
// found. It returns nil if nothing was measured.
func latencyChart(l locale.Language, c *results.Capacity) *chart.Chart {
	curve := latencyCurve(c)
	if len(curve) == 0 {
		return nil
	}
	of := c.LimitingLatency()
	high, low := chart.Series{Label: locale.Clean(of.Metric), Style: 0}, chart.Series{Label: "p50", Style: 1}
	for _, p := range curve {
		high.Points = append(high.Points, plotter.XY{X: p.rate, Y: max(1, p.at)})
		low.Points = append(low.Points, plotter.XY{X: p.rate, Y: max(1, p.p50)})
	}
	ch := &chart.Chart{Name: "capacity", Title: l.Sprintf("%s by offered rate", latencyName(l, of)), Series: []chart.Series{high}}
	if of.Metric != "p50" {
		ch.Series = append(ch.Series, low)
	}
	from, to := rateRange(c)
	for _, kind := range []struct {
		outcome, label string
		style          int
	}{{stepMissed, l.Sprintf("objectives missed"), 5}, {stepInvalid, l.Sprintf("invalid"), 6}} {
		dots := chart.Series{Label: kind.label, Style: kind.style, Dots: true}
		for _, s := range c.Steps {
			if v := present.LatencyValue(of.Of(&s), of.Metric); v != nil && s.Outcome == kind.outcome {
				dots.Points = append(dots.Points, plotter.XY{X: s.Rate, Y: max(1, float64(*v))})
			}
		}
		if len(dots.Points) > 0 {
			ch.Series = append(ch.Series, dots)
		}
	}
	if of.Bound > 0 {
		ch.Series = append(ch.Series, chart.Series{Label: l.Sprintf("limit on %s", locale.Clean(of.Metric)), Style: 3,
			Points: plotter.XYs{{X: from, Y: of.Bound}, {X: to, Y: of.Bound}}})
	}
	if c.Result.Rate > 0 {
		ch.Title = l.Sprintf("%s by offered rate; the vertical line is at %s", latencyName(l, of), locale.Rate(c.Result.Rate))
		ch.Markers = []chart.Marker{{At: c.Result.Rate}}
	}
	ch.X = func(ticks int) chart.Scale { return chart.RateScale(from, to, ticks) }
	ch.Y = chart.LatencyScale(chart.Range(ch.Series))
	ch.Description = chart.Describe(l, ch.Series[:1], locale.Micros)
	return ch
}

// rateRange returns the range of all rates that were tried, with some room.
func rateRange(c *results.Capacity) (from, to float64) {
	from = math.Inf(1)
	for _, s := range c.Steps {
		from, to = min(from, s.Rate), max(to, s.Rate)
	}
	return from / 1.1, to * 1.1
}

// writeCurve draws one latency bar for each rate. The logarithmic scale spans a factor of at least 100, so that
// small differences are not exaggerated.
func writeCurve(w *doc.TextWriter, c *results.Capacity) {
	all := latencyCurve(c)
	room := w.Options.Columns() - 30
	if len(all) < 2 || room < 8 {
		return
	}
	low, high := math.Inf(1), 1.
	for _, p := range all {
		low, high = min(low, max(1, p.at)), max(high, p.at)
	}
	w.Line("")
	l, of := w.Options.Lang, c.LimitingLatency()
	title := l.Sprintf("%s by offered rate (logarithmic)", latencyName(l, of))
	if of.Bound > 0 {
		title += l.Sprintf("; limit %s", locale.Micros(of.Bound))
	}
	w.Line(w.Options.Paint(tty.Bold, tty.Truncate(title, w.Options.Columns())))
	for _, p := range all {
		length := 1 + int(math.Round(float64(room-1)*math.Log(max(1, p.at)/low)/math.Log(max(100, high/low))))
		style := ""
		if of.Bound > 0 && p.at > of.Bound {
			style = tty.Bad
		}
		sign := "  "
		if p.rate == c.Result.Rate {
			sign = "→ "
		}
		w.Line(sign + tty.Pad(locale.Rate(p.rate), -12) + "  " + w.Options.Paint(style, strings.Repeat("█", length)) + " " + locale.Micros(p.at))
	}
}
