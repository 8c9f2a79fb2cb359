package stats

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"

	"rmqbench/results"
)

// Metric has the values of one metric in the runs of two sides. Base[i] and Other[i]
// are from the i-th run of their side, and NaN if that run has no value.
type Metric struct {
	Base, Other []float64
	Better      results.Direction
	MinEffect   float64 // smallest change that counts, as a share; 0 is that of the Options
}

// CompareAll compares many metrics of two sides at once, and limits false alarms among all
// of them: the Confidence of the Options holds for all metrics together, however many
// there are.
//
// P is the share of the ways to deal the runs out to the two sides in which any metric
// stands out as much as this one does: the max-T procedure of Westfall and Young,
// Resampling-Based Multiple Testing, 1993. Whole runs are dealt, so metrics that move
// together cost no more than one. It is 1 for a change that is too small to count.
func CompareAll(all []Metric, o Options) []Effect {
	o = o.withDefaults()
	out := make([]Effect, len(all))
	runs := [2]int{}
	for i, m := range all {
		own := m.options(o)
		own.Confidence = min(o.Confidence, 0.95) // of the interval alone; the words follow below
		out[i] = compare(m.Base, m.Other, own, func(_, _ []float64) float64 { return 1 })
		runs[0], runs[1] = max(runs[0], len(m.Base)), max(runs[1], len(m.Other))
	}
	chances := maxTPValues(all, out, runs, o)
	for i, m := range all {
		e := &out[i]
		e.P = chances[i]
		least := MinFamilyP(len(sorted(m.Base)), len(sorted(m.Other)))
		e.Result = e.classify(least, m.options(o))
		e.Detectable = math.Inf(1)
		if least <= o.alpha() {
			e.Detectable = minDetectableChange(*e, m.options(o).MinEffect, min(o.Confidence, 0.95), normalQuantile(1-o.alpha()/float64(len(all))))
		}
	}
	return out
}

// options are those of this metric among others.
func (m Metric) options(o Options) Options {
	o.Better, o.MinEffect = m.Better, cmp.Or(m.MinEffect, o.MinEffect)
	return o
}

// MinFamilyP is the smallest P that Judge can find with so many runs a side.
func MinFamilyP(base, other int) float64 {
	return min(1, max(minP(base, other)/2, 1.0/(maxPermutations+1)))
}

const maxPermutations = 2000

// maxTPValues returns P for each metric. Where there are more ways to deal the runs than
// deals, that many are drawn, and the true one counts as one of them; fewer when
// it is clear before that nothing stands out (Besag and Clifford, Sequential Monte
// Carlo p-values, 1991).
func maxTPValues(all []Metric, effects []Effect, runs [2]int, o Options) []float64 {
	other := make([]bool, runs[0]+runs[1])
	for i := runs[0]; i < len(other); i++ {
		other[i] = true
	}
	out := make([]float64, len(all))
	var ranks []ranked
	large := map[int]float64{} // distances of the changes that are large enough to count
	for i, m := range all {
		out[i] = 1
		r := rank(m, runs[0])
		if len(r.values) == 0 || r.values[0] == r.values[len(r.values)-1] {
			continue // the same in all runs: it never stands out
		}
		ranks = append(ranks, r)
		if Change(effects[i].Ratio) >= m.options(o).MinEffect {
			large[i] = r.distance(other)
		}
	}
	if len(large) == 0 {
		return out
	}
	above, total := make([]int, len(all)), 0
	forEachPermutation(other, runs[1], o.Seed, func(other []bool) bool {
		total++
		up, down := 0.0, 0.0
		for _, r := range ranks {
			d := r.distance(other)
			up, down = max(up, d), min(down, d)
		}
		open := false
		for i, d := range large {
			if d >= 0 && up >= d-1e-9 || d < 0 && down <= d+1e-9 {
				above[i]++
			}
			open = open || float64(above[i]) <= 2*o.alpha()*maxPermutations+10
		}
		return open
	})
	for i := range large {
		out[i] = float64(above[i]) / float64(total)
	}
	return out
}

// forEachPermutation gives f the ways to choose n runs for the other side: all, or the true
// one and deals others until f has seen enough. f must not keep what it is given.
func forEachPermutation(truth []bool, n int, seed uint64, f func(other []bool) bool) {
	if minP(len(truth)-n, n)/2 >= 1.0/(maxPermutations+1) {
		forEachSubset(make([]bool, len(truth)), 0, n, func(other []bool) { f(other) })
		return
	}
	random := rand.New(rand.NewPCG(seed, uint64(len(truth))))
	other := slices.Clone(truth)
	for more, i := f(truth), 0; more && i < maxPermutations; i++ {
		random.Shuffle(len(other), func(i, j int) { other[i], other[j] = other[j], other[i] })
		more = f(other)
	}
}

// forEachSubset gives f every way to set n of the places from at on.
func forEachSubset(places []bool, at, n int, f func([]bool)) {
	if n == 0 {
		f(places)
		return
	}
	for i := at; i <= len(places)-n; i++ {
		places[i] = true
		forEachSubset(places, i+1, n-1, f)
		places[i] = false
	}
}

// ranked is a metric in order, so that the medians of any two sides are found by
// counting.
type ranked struct {
	values []float64 // ascending
	runs   []int     // that each is of, those of the base first
}

// rank puts a metric in order, on the scale on which a share is a distance:
// logarithms, or shares of the mean where there are zeros. Worse is up.
func rank(m Metric, baseRuns int) ranked {
	type value struct {
		v   float64
		run int
	}
	var all []value
	least, sum, most := math.Inf(1), 0.0, finiteLimit(m)
	add := func(values []float64, first int) {
		for i, v := range values {
			if !math.IsNaN(v) && !math.IsInf(v, -1) {
				v = min(v, most)
				all = append(all, value{v, first + i})
				least, sum = min(least, v), sum+math.Abs(v)/1e3 // so that it stays finite
			}
		}
	}
	add(m.Base, 0)
	add(m.Other, baseRuns)
	mean := sum / float64(max(1, len(all))) * 1e3
	for i := range all {
		switch {
		case least > 0:
			all[i].v = math.Log(all[i].v)
		case mean > 0:
			all[i].v /= mean
		}
		if m.Better == results.Higher {
			all[i].v = -all[i].v
		}
	}
	slices.SortFunc(all, func(a, b value) int { return cmp.Compare(a.v, b.v) })
	r := ranked{}
	for _, v := range all {
		r.values, r.runs = append(r.values, v.v), append(r.runs, v.run)
	}
	return r
}

// finiteLimit returns what stands for an infinite value of a metric: ten times the greatest other
// one.
func finiteLimit(m Metric) float64 {
	greatest := 1.0
	for _, v := range slices.Concat(m.Base, m.Other) {
		if v < math.Inf(1) { // nor NaN
			greatest = max(greatest, v)
		}
	}
	return min(10*greatest, math.MaxFloat64)
}

// spreadFloor is added to mean distances of runs, which keeps those that agree by chance
// from standing out.
const spreadFloor = 0.005

// distance is how far the median of the other side is above that of the base,
// in mean distances of a run from the median of its side, and a little.
func (r ranked) distance(other []bool) float64 {
	n := [2]int{}
	for _, run := range r.runs {
		n[sampleIndex(other[run])]++
	}
	if n[0] == 0 || n[1] == 0 {
		return 0
	}
	var middles [2]float64
	seen := [2]int{}
	for i, run := range r.runs {
		s := sampleIndex(other[run])
		if seen[s] == (n[s]-1)/2 {
			middles[s] += r.values[i] / 2
		}
		if seen[s] == n[s]/2 {
			middles[s] += r.values[i] / 2
		}
		seen[s]++
	}
	spread := 0.0
	for i, run := range r.runs {
		spread += math.Abs(r.values[i] - middles[sampleIndex(other[run])])
	}
	return (middles[1] - middles[0]) / (spread/float64(len(r.runs)) + spreadFloor)
}

func sampleIndex(other bool) int {
	if other {
		return 1
	}
	return 0
}

// MinRunsAgainst returns how many runs Judge needs to find a difference from a base with a
// number of runs. It returns 0 if the base itself has too few.
func MinRunsAgainst(base int, confidence float64) int {
	alpha := Options{Confidence: confidence}.withDefaults().alpha()
	for n := 1; base > 1 && n <= 100; n++ {
		if MinFamilyP(base, n) <= alpha {
			return n
		}
	}
	return 0
}
