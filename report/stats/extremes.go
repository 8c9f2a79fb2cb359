package stats

import (
	"math"
	"math/rand/v2"
	"slices"
)

// CompareExtremes compares samples[base] with samples[other], which were chosen because they are furthest
// apart. To correct for that choice, a difference also requires a significant permutation test of the range of
// all medians.
func CompareExtremes(samples [][]float64, base, other int, o Options) Effect {
	o = o.withDefaults()
	e := Compare(samples[base], samples[other], o)
	if e.Result == TooFew || len(samples) < 3 {
		return e
	}
	pairs := float64(len(samples)*(len(samples)-1)) / 2
	e.Detectable = minDetectableChange(e, o.MinEffect, o.Confidence, normalQuantile(1-o.alpha()/2/pairs))
	if e.Result.Differs() {
		if e.P = rangePValue(samples, o); e.P > o.alpha() {
			e.Result = Inconclusive
		}
	}
	return e
}

// rangePValue returns the share of permutations in which the range of the medians is at least as large as
// observed. Sampling stops once the share is certain to exceed alpha.
func rangePValue(samples [][]float64, o Options) float64 {
	var all []float64
	var of []int // the sample of each run
	for i, s := range samples {
		all, of = append(all, s...), append(of, slices.Repeat([]int{i}, len(s))...)
	}
	m := rankedGroups{rank(Metric{Base: all}, len(all)), make([]groupMedian, len(samples))}
	truth := m.medianRange(of)
	random := rand.New(rand.NewPCG(o.Seed, uint64(len(all))))
	above, total := 1, 1
	for ; total <= maxPermutations && float64(above) <= o.alpha()*(maxPermutations+1); total++ {
		random.Shuffle(len(of), func(i, j int) { of[i], of[j] = of[j], of[i] })
		if m.medianRange(of) >= truth-1e-9 {
			above++
		}
	}
	return float64(above) / float64(total)
}

// rankedGroups holds the sorted runs of many samples, and a buffer for their medians.
type rankedGroups struct {
	ranked
	groups []groupMedian
}

type groupMedian struct {
	runs, seen int
	median     float64
}

// medianRange is ranked.distance for the two samples that are furthest apart.
func (m rankedGroups) medianRange(of []int) float64 {
	clear(m.groups)
	for _, run := range m.runs {
		m.groups[of[run]].runs++
	}
	for i, run := range m.runs {
		s := &m.groups[of[run]]
		if s.seen == (s.runs-1)/2 {
			s.median += m.values[i] / 2
		}
		if s.seen == s.runs/2 {
			s.median += m.values[i] / 2
		}
		s.seen++
	}
	spread, low, high := 0.0, math.Inf(1), math.Inf(-1)
	for i, run := range m.runs {
		middle := m.groups[of[run]].median
		spread += math.Abs(m.values[i] - middle)
		low, high = min(low, middle), max(high, middle)
	}
	return (high - low) / (spread/float64(len(m.runs)) + spreadFloor)
}
