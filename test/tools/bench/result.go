package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"rmqbench/report/compare"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// line is the result of a row: the samples of each target, by name.
type line struct {
	row     row
	samples map[string][]sample
}

// targetNames returns the brokers that have samples: refbroker, its older commit, and the versions of Java.
func targetNames(lines []line) (names []string) {
	for _, l := range lines {
		names = slices.AppendSeq(names, maps.Keys(l.samples))
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return slices.Concat(
		slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name != goName && name != oldName }),
		slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, javaPrefix) }))
}

// metric is one of the numbers of a sample.
type metric int

const (
	valueMetric metric = iota
	cpuMetric
	p99Metric
)

// result is one metric of a row, on all targets. Every table is made of results, so that they cannot disagree.
type result struct {
	line
	metric metric
}

func (r result) unit() unit {
	return [...]unit{r.row.unit, {name: "µs", lower: true, digits: 1}, micros}[r.metric]
}

// values returns what a target has measured in its valid samples.
func (r result) values(target string) (all []float64) {
	for _, s := range r.samples[target] {
		v := [...]float64{s.Value, float64(s.CPU) / 1e3, float64(s.P99) / 1e3}[r.metric]
		if v == unbounded {
			v = math.Inf(1)
		}
		if !s.Invalid && (v > 0 || r.metric == valueMetric) {
			all = append(all, v)
		}
	}

	return all
}

// unbounded is the Value of a latency that errors have left without a bound. JSON has no infinity.
const unbounded = math.MaxFloat64

func (r result) median(target string) float64 { return stats.Median(r.values(target)) }

// text returns a target's median with its unit, or "" if it has none.
func (r result) text(target string) string {
	switch v := r.median(target); {
	case len(r.values(target)) == 0:
		return ""
	case math.IsInf(v, 1):
		return "unbounded"
	default:
		return strings.TrimSpace(formatNumber(v, r.unit().digits) + " " + r.unit().name)
	}
}

// bestJava returns the version of Java with the best median, or "" if none was measured.
func (r result) bestJava() (best string) {
	for _, name := range targetNames([]line{r.line}) {
		measured := strings.HasPrefix(name, javaPrefix) && len(r.values(name)) > 0
		if measured && (best == "" || r.unit().advantage(r.median(name), r.median(best)) > 1) {
			best = name
		}
	}
	return best
}

// lead is the factor by which refbroker is better than another target. Below 1 it is worse.
type lead struct {
	stats.Effect
	rounds int // of the target that has fewer valid ones; 0: there is nothing to compare
}

func (r result) leadOver(target string) lead {
	base := r.values(target)
	other := r.values(goName)
	if len(base) == 0 || len(other) == 0 || (r.row.ownHeap && strings.HasPrefix(target, javaPrefix)) {
		return lead{}
	}
	if r.unit().lower {
		base, other = other, base
	}

	return lead{stats.Compare(base, other, stats.Options{Better: results.Higher}), min(len(base), len(other))}
}

// String returns the factor with its 95% interval, if there are enough rounds for a ratio.
func (l lead) String() string {
	if l.rounds == 0 {
		return ""
	} else if l.rounds < minSamples {
		return fmt.Sprintf("too few rounds (%d)", l.rounds)
	}
	return compare.RatioText(l.Effect, l.rounds, l.rounds)
}

// verdict says whether the median meets the row's goal for this metric. It is "" if there is no goal.
func (r result) verdict() string {
	g := r.row.goal
	java := r.leadOver(r.bestJava())
	switch factor := [...]float64{g.value, g.cpu, 0}[r.metric]; {
	case factor > 0 && java.rounds >= minSamples:
		return fmt.Sprintf("%g×: %s", factor, metOrMissed(java.Ratio >= factor))
	case r.metric == valueMetric && g.atMost > 0 && len(r.values(goName)) > 0:
		return fmt.Sprintf("at most %s: %s", formatNumber(g.atMost, r.unit().digits), metOrMissed(r.median(goName) <= g.atMost))
	case r.metric == valueMetric && g.atLeast > 0 && len(r.values(goName)) > 0:
		return fmt.Sprintf("at least %s: %s", formatNumber(g.atLeast, r.unit().digits), metOrMissed(r.median(goName) >= g.atLeast))
	}

	return ""
}

func metOrMissed(met bool) string {
	if met {
		return "met"
	}
	return "MISSED"
}

// notes returns for each broker its invalid samples, its rejected requests, and the note of its most typical sample.
func (l line) notes() (all []string) {
	for _, name := range targetNames([]line{l}) {
		var rejected int64
		median := result{l, valueMetric}.median(name)
		note := ""
		distance := math.Inf(1)
		for _, s := range l.samples[name] {
			rejected += s.Rejected
			if d := math.Abs(s.Value - median); s.Invalid {
				all = append(all, fmt.Sprintf("%s has an invalid round, which is left out (%s)", heading(name), s.Note))
			} else if s.Note != "" && d <= distance {
				note, distance = s.Note, d
			}
		}

		if rejected > 0 {
			all = append(all, fmt.Sprintf("%s rejected %s requests with SYSTEM_BUSY", heading(name), locale.Count(rejected)))
		}
		if note != "" {
			all = append(all, heading(name)+" "+note)
		}
	}

	return all
}

// growth is the CPU time per message at the points of a curve.
type growth struct {
	*curve
	points []result
}

// growths returns the curves of which the lines have at least two points.
func growths(lines []line) (all []growth) {
	for _, l := range lines {
		point := result{l, cpuMetric}
		if l.row.curve == nil || len(point.values(goName)) == 0 {
			continue
		}

		i := slices.IndexFunc(all, func(g growth) bool { return g.name == l.row.curve.name })
		if i < 0 {
			i = len(all)
			all = append(all, growth{curve: l.row.curve})
		}

		all[i].points = append(all[i].points, point)
		slices.SortFunc(all[i].points, func(a, b result) int { return cmp.Compare(a.row.x, b.row.x) })
	}

	return slices.DeleteFunc(all, func(g growth) bool { return len(g.points) < 2 })
}

// factor returns the largest rise of a target's CPU time per message from any point to a later one, or 0 if a point is missing.
// Comparing with the first point alone would hide a rise, because one connection has the highest cost for other reasons.
func (g growth) factor(target string) (factor float64) {
	lowest := math.Inf(1)
	for _, p := range g.points {
		if len(p.values(target)) == 0 {
			return 0
		}
		lowest = min(lowest, p.median(target))
		factor = max(factor, p.median(target)/lowest)
	}

	return factor
}

// formatNumber formats a number with thousands separators.
func formatNumber(v float64, digits int) string {
	return message.NewPrinter(language.English).Sprintf("%.*f", digits, v)
}
