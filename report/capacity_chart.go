package report

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"

	"rmqbench/results"
)

// rateLatency has the latencies at one rate.
type rateLatency struct {
	rate    float64
	p50, at float64 // µs, of one run; at is the percentile that is asked for
}

// curveOf returns the latencies by rate, from the steps that say something about the
// target. Percentiles are never averaged: of several runs at a rate it takes the middle one or the
// slower of two, and at the rate of the answer the one that the answer is from.
func curveOf(c *results.Capacity) []rateLatency {
	byRate, answer := map[float64][]rateLatency{}, c.PlanStep()
	of := c.LimitingLatency()
	for _, s := range c.Steps {
		median, top := of.Of(&s).P50, latencyValue(of.Of(&s), of.Metric)
		if s.Outcome == stepInvalid || median == nil || top == nil || answer != nil && s.Rate == answer.Rate && s.Folder != answer.Folder {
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

// capacityChart draws rate against latency, with the latency limit and the rate that was
// found. It returns nil if nothing was measured.
func capacityChart(l Language, c *results.Capacity) *chart {
	curve := curveOf(c)
	if len(curve) == 0 {
		return nil
	}
	of := c.LimitingLatency()
	high, low := line{label: clean(of.Metric), style: 0}, line{label: "p50", style: 1}
	for _, p := range curve {
		high.pts = append(high.pts, plotter.XY{X: p.rate, Y: max(1, p.at)})
		low.pts = append(low.pts, plotter.XY{X: p.rate, Y: max(1, p.p50)})
	}
	ch := &chart{name: "capacity", title: l.say("%s by offered rate", latencyName(l, of)), lines: []line{high}}
	if of.Metric != "p50" {
		ch.lines = append(ch.lines, low)
	}
	from, to := rateRange(c)
	for _, kind := range []struct {
		outcome, label string
		style          int
	}{{stepMissed, l.say("objectives missed"), 5}, {stepInvalid, l.say("not valid"), 6}} {
		dots := line{label: kind.label, style: kind.style, dots: true}
		for _, s := range c.Steps {
			if v := latencyValue(of.Of(&s), of.Metric); v != nil && s.Outcome == kind.outcome {
				dots.pts = append(dots.pts, plotter.XY{X: s.Rate, Y: max(1, float64(*v))})
			}
		}
		if len(dots.pts) > 0 {
			ch.lines = append(ch.lines, dots)
		}
	}
	if of.Bound > 0 {
		ch.lines = append(ch.lines, line{label: l.say("bound on %s", clean(of.Metric)), style: 3, pts: plotter.XYs{{X: from, Y: of.Bound}, {X: to, Y: of.Bound}}})
	}
	if c.Answer.Rate > 0 {
		ch.title = l.say("%s by offered rate; the vertical line is at %s", latencyName(l, of), Rate(c.Answer.Rate))
		ch.marks = []mark{{at: c.Answer.Rate}}
	}
	ch.x = func(ticks int) scale { return rateScale(from, to, ticks) }
	ch.y = latencyScale(span(ch.lines))
	ch.desc = describe(l, ch.lines[:1], micros)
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

// rateScale is an axis of rates: logarithmic when the highest is more than four
// times the lowest, as rates that grow by factors are.
func rateScale(from, to float64, n int) scale {
	s := scale{min: from, max: to, log: to > 4*from, name: Rate}
	if !s.log {
		step := niceStep((to - from) / float64(max(2, n/2)))
		for v := math.Ceil(from/step) * step; v <= to; v += step {
			s.ticks = append(s.ticks, plot.Tick{Value: v, Label: shortRate(v)})
		}
		return s
	}
	few := math.Log10(to/from) > float64(n)/3
	for power := math.Pow(10, math.Floor(math.Log10(from))); power <= to; power *= 10 {
		for _, m := range []float64{1, 2, 5} {
			if v := m * power; v >= from && v <= to {
				t := plot.Tick{Value: v}
				if m == 1 || !few {
					t.Label = shortRate(v)
				}
				s.ticks = append(s.ticks, t)
			}
		}
	}
	return s
}

// curve draws rate against latency as a row of bars for each rate, on a logarithmic scale
// of a factor of a hundred at least: latencies that hardly differ have bars that hardly do.
func (w *textWriter) curve(c *results.Capacity) {
	all := curveOf(c)
	room := w.o.width() - 30
	if len(all) < 2 || room < 8 {
		return
	}
	least, most := math.Inf(1), 1.
	for _, p := range all {
		least, most = min(least, max(1, p.at)), max(most, p.at)
	}
	w.line("")
	l, of := w.o.Lang, c.LimitingLatency()
	title := l.say("%s by offered rate (logarithmic)", latencyName(l, of))
	if of.Bound > 0 {
		title += l.say("; limit %s", micros(of.Bound))
	}
	w.line(w.o.paint(bold, cut(title, w.o.width())))
	for _, p := range all {
		length := 1 + int(math.Round(float64(room-1)*math.Log(max(1, p.at)/least)/math.Log(max(100, most/least))))
		style := ""
		if of.Bound > 0 && p.at > of.Bound {
			style = bad
		}
		sign := "  "
		if p.rate == c.Answer.Rate {
			sign = "→ "
		}
		w.line(sign + pad(Rate(p.rate), -12) + "  " + w.o.paint(style, strings.Repeat("█", length)) + " " + micros(p.at))
	}
}
