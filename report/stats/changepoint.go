package stats

import (
	"math"
	"math/rand/v2"
	"slices"
)

// ChangePoint is a place in a row of runs where a metric changed permanently.
type ChangePoint struct {
	At     int // the first run that is different
	Effect     // the runs after it, up to the next break, compared with those before it
}

const (
	minPermutations = 1999
	minSegment      = 4 // runs on either side of a break
	minExceedances  = 4 // orders as clear that a break may have: with fewer, chance would decide
)

// MinSeriesLength returns how many runs Breaks needs to find the clearest possible change, in the
// middle of them. Only two of all orders are then as clear.
func MinSeriesLength(o Options) int {
	o = o.withDefaults()
	n := 2 * minSegment
	const sure = 0.6                                       // Breaks counts some orders only, and must not miss by chance
	for chance := 2.0 / 70; chance > sure*o.alpha(); n++ { // n runs have C(n, n/2) orders of two halves
		chance *= float64((n+2)/2) / float64(n+1)
	}
	return n
}

// FindChangePoints finds where a metric changed permanently, by E-divisive. It takes the place
// where the parts before and after are furthest apart in energy distance. This is a
// break if fewer than 1 - Confidence of the possible orders of the same values have a
// place as clear. Then each part is searched by itself (Matteson and James, A
// Nonparametric Approach for Multiple Change Point Analysis of Multivariate Data, 2014;
// used on benchmarks by Daly and others, The Use of Change Point Detection to Identify
// Software Performance Regressions, 2020). Values are in the order of time; they may be +Inf.
// Changes below MinEffect are left out.
func FindChangePoints(values []float64, o Options) []ChangePoint {
	o = o.withDefaults()
	random := rand.New(rand.NewPCG(o.Seed, uint64(len(values))))
	finite, limit := make([]float64, len(values)), finiteLimit(Metric{Base: values})
	for i, v := range values {
		finite[i] = min(v, limit)
	}
	places := splitSeries(finite, 0, o, random)
	slices.Sort(places)
	for { // take out the smallest change until all count
		breaks, weakest := compareSegments(values, places, o), -1
		for i, b := range breaks {
			if by := Change(b.Ratio); by < o.MinEffect && (weakest < 0 || by < Change(breaks[weakest].Ratio)) {
				weakest = i
			}
		}
		if weakest < 0 {
			return breaks
		}
		places = slices.Delete(places, weakest, weakest+1)
	}
}

// compareSegments compares the part after each place with the part before it.
func compareSegments(values []float64, places []int, o Options) []ChangePoint {
	var all []ChangePoint
	for i, at := range places {
		from, to := 0, len(values)
		if i > 0 {
			from = places[i-1]
		}
		if i+1 < len(places) {
			to = places[i+1]
		}
		all = append(all, ChangePoint{At: at, Effect: Compare(values[from:at], values[at:to], o)})
	}
	return all
}

// splitSeries returns the breaks within values, counted from first.
func splitSeries(values []float64, first int, o Options, random *rand.Rand) []int {
	if len(values) < 2*minSegment {
		return nil
	}
	var f splitFinder
	at, clear := f.bestSplit(values)
	if clear <= 0 {
		return nil
	}
	deals := max(minPermutations, int(math.Ceil(minExceedances/o.alpha())))
	allowed := int(o.alpha() * float64(deals+1))
	shuffled := slices.Clone(values)
	for above, n := 1, 0; n < deals; n++ {
		random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		if _, q := f.bestSplit(shuffled); q >= clear {
			above++
		}
		if above > allowed {
			return nil
		}
	}
	return slices.Concat(splitSeries(values[:at], first, o, random), []int{first + at}, splitSeries(values[at:], first+at, o, random))
}

// splitFinder holds the sums that the search needs, so that shuffled values reuse them.
type splitFinder struct {
	sums []float64 // sums[i*n+k] is the distance of value k from all before i
}

// bestSplit returns the place that is clearest: where the part before it and some
// part after it, which may end early, are furthest apart in energy distance,
// weighted by their sizes. That the second part may end early finds what went up
// and came down again.
func (f *splitFinder) bestSplit(values []float64) (at int, distance float64) {
	n := len(values)
	f.sums = slices.Grow(f.sums[:0], (n+1)*n)[:(n+1)*n]
	for k, v := range values {
		sum := 0.0
		for i, x := range values {
			f.sums[i*n+k] = sum
			sum += math.Abs(x - v)
		}
		f.sums[n*n+k] = sum
	}
	before := 0.0 // distances of the pairs before t
	for t := 1; t <= n-minSegment; t++ {
		before += f.sums[(t-1)*n+t-1]
		if t < minSegment {
			continue
		}
		between, after := 0.0, 0.0
		for k := t; k < n; k++ {
			toLeft := f.sums[t*n+k]
			between, after = between+toLeft, after+f.sums[k*n+k]-toLeft
			if k-t+1 < minSegment {
				continue
			}
			a, b := float64(t), float64(k-t+1)
			q := a * b / (a + b) * (2*between/(a*b) - 2*before/(a*(a-1)) - 2*after/(b*(b-1)))
			if q > distance {
				at, distance = t, q
			}
		}
	}
	return at, distance
}
