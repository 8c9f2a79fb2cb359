package stats

import (
	"math"
	"math/rand/v2"
	"slices"
)

// CompareExtremes compares two of many sides, given by their places, that were picked because
// they are furthest apart. Some two sides always are. So there is a difference only if
// one as large, between any two sides, is rare when the runs are dealt out to the sides
// in other ways.
func CompareExtremes(sides [][]float64, base, other int, o Options) Effect {
	o = o.withDefaults()
	e := Compare(sides[base], sides[other], o)
	if e.Result == TooFew || len(sides) < 3 {
		return e
	}
	pairs := float64(len(sides)*(len(sides)-1)) / 2
	e.Detectable = minDetectableChange(e, o.MinEffect, o.Confidence, normalQuantile(1-o.alpha()/2/pairs))
	if e.Result.Differs() {
		if e.P = rangePValue(sides, o); e.P > o.alpha() {
			e.Result = Inconclusive
		}
	}
	return e
}

// rangePValue returns the share of ways to deal the runs out to the sides in
// which two of them are as far apart as the two that are furthest now. Ways are
// drawn, and no more than it takes to know that the share is above that of alpha.
func rangePValue(sides [][]float64, o Options) float64 {
	var all []float64
	var of []int // the side of each run
	for i, s := range sides {
		all, of = append(all, s...), append(of, slices.Repeat([]int{i}, len(s))...)
	}
	m := rankedGroups{rank(Metric{Base: all}, len(all)), make([]groupMedian, len(sides))}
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

// rankedGroups are the runs of many sides in order, and the median of each side.
type rankedGroups struct {
	ranked
	groups []groupMedian
}

type groupMedian struct {
	runs, seen int
	median     float64
}

// medianRange is ranked.distance for the two sides that are furthest apart.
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
