package stats

import (
	"math"
	"math/rand/v2"
	"slices"
)

// Among compares two of many sides, given by their places, that were picked because
// they are furthest apart. Some two sides always are. So there is a difference only if
// one as large, between any two sides, is rare when the runs are dealt out to the sides
// in other ways.
func Among(sides [][]float64, base, other int, o Options) Effect {
	o = o.filled()
	e := Compare(sides[base], sides[other], o)
	if e.Word == TooFew || len(sides) < 3 {
		return e
	}
	pairs := float64(len(sides)*(len(sides)-1)) / 2
	e.Detectable = detectable(e, o.MinEffect, o.Confidence, normalQuantile(1-o.alpha()/2/pairs))
	if e.Word.Differs() {
		if e.P = furthestByChance(sides, o); e.P > o.alpha() {
			e.Word = Inconclusive
		}
	}
	return e
}

// furthestByChance returns the share of ways to deal the runs out to the sides in
// which two of them are as far apart as the two that are furthest now. Ways are
// drawn, and no more than it takes to know that the share is above that of alpha.
func furthestByChance(sides [][]float64, o Options) float64 {
	var all []float64
	var of []int // the side of each run
	for i, s := range sides {
		all, of = append(all, s...), append(of, slices.Repeat([]int{i}, len(s))...)
	}
	m := many{rank(Metric{Base: all}, len(all)), make([]sideMedian, len(sides))}
	truth := m.furthest(of)
	random := rand.New(rand.NewPCG(o.Seed, uint64(len(all))))
	above, total := 1, 1
	for ; total <= deals && float64(above) <= o.alpha()*(deals+1); total++ {
		random.Shuffle(len(of), func(i, j int) { of[i], of[j] = of[j], of[i] })
		if m.furthest(of) >= truth-1e-9 {
			above++
		}
	}
	return float64(above) / float64(total)
}

// many are the runs of many sides in order, and the median of each side.
type many struct {
	ranked
	sides []sideMedian
}

type sideMedian struct {
	runs, seen int
	middle     float64
}

// furthest is ranked.distance for the two sides that are furthest apart.
func (m many) furthest(of []int) float64 {
	clear(m.sides)
	for _, run := range m.runs {
		m.sides[of[run]].runs++
	}
	for i, run := range m.runs {
		s := &m.sides[of[run]]
		if s.seen == (s.runs-1)/2 {
			s.middle += m.values[i] / 2
		}
		if s.seen == s.runs/2 {
			s.middle += m.values[i] / 2
		}
		s.seen++
	}
	spread, low, high := 0.0, math.Inf(1), math.Inf(-1)
	for i, run := range m.runs {
		middle := m.sides[of[run]].middle
		spread += math.Abs(m.values[i] - middle)
		low, high = min(low, middle), max(high, middle)
	}
	return (high - low) / (spread/float64(len(m.runs)) + little)
}
