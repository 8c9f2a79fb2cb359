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
	m, medians := rank(Metric{Base: all}, len(all)), make([]sampleMedian, len(samples))
	truth := m.medianRange(of, medians)
	random := rand.New(rand.NewPCG(o.Seed, uint64(len(all))))
	above, total := 1, 1
	for ; total <= maxPermutations && float64(above) <= o.alpha()*(maxPermutations+1); total++ {
		random.Shuffle(len(of), func(i, j int) { of[i], of[j] = of[j], of[i] })
		if m.medianRange(of, medians) >= truth-1e-9 {
			above++
		}
	}
	return float64(above) / float64(total)
}

// medianRange is distance for the two samples that are furthest apart. It overwrites samples.
func (r ranked) medianRange(sampleOf []int, samples []sampleMedian) float64 {
	clear(samples)
	spread, low, high := r.medians(sampleOf, samples), math.Inf(1), math.Inf(-1)
	for _, s := range samples {
		if s.runs > 0 {
			low, high = min(low, s.median), max(high, s.median)
		}
	}
	return (high - low) / spread
}
