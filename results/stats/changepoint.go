package stats

import (
	"math"
	"math/rand/v2"
	"slices"
)

// ChangePoint is a position in a series of runs at which a metric changed permanently.
type ChangePoint struct {
	At     int // the first run that is different
	Effect     // the segment after it compared with the segment before it
}

const (
	minPermutations = 1999
	minSegment      = 4 // runs before and after a change point
	minExceedances  = 4 // permutations as extreme that a change point may have; fewer would make the test unstable
)

// MinSeriesLength returns the number of runs that FindChangePoints needs to detect a perfect separation in the
// middle of the series. Only two of all permutations are then as extreme.
func MinSeriesLength(o Options) int {
	o = o.withDefaults()
	n := 2 * minSegment
	const sure = 0.6                                       // a margin, because permutations are sampled
	for chance := 2.0 / 70; chance > sure*o.alpha(); n++ { // n runs can be halved in C(n, n/2) ways
		chance *= float64((n+2)/2) / float64(n+1)
	}
	return n
}

// FindChangePoints finds where a metric changed permanently, using E-divisive. It takes the split with the
// largest energy distance, accepts it if a permutation test is significant at the Confidence, and recurses into
// both segments (Matteson and James, A Nonparametric Approach for Multiple Change Point Analysis of
// Multivariate Data, 2014; applied to benchmarks by Daly and others, The Use of Change Point Detection to
// Identify Software Performance Regressions, 2020). The values are in chronological order and may be +Inf.
// Changes below MinEffect are omitted.
func FindChangePoints(values []float64, o Options) []ChangePoint {
	o = o.withDefaults()
	random := rand.New(rand.NewPCG(o.Seed, uint64(len(values))))

	finite := make([]float64, len(values))
	limit := finiteLimit(Metric{Base: values})
	for i, v := range values {
		finite[i] = min(v, limit)
	}

	places := splitSeries(finite, 0, o, random)
	slices.Sort(places)

	for { // remove the smallest change until all reach MinEffect
		points := compareSegments(values, places, o)
		weakest := -1
		for i, b := range points {
			if by := Change(b.Ratio); by < o.MinEffect && (weakest < 0 || by < Change(points[weakest].Ratio)) {
				weakest = i
			}
		}

		if weakest < 0 {
			return points
		}

		places = slices.Delete(places, weakest, weakest+1)
	}
}

// compareSegments compares the segments after and before each position.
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

// splitSeries returns the change points within values, offset by first.
func splitSeries(values []float64, first int, o Options, random *rand.Rand) []int {
	if len(values) < 2*minSegment {
		return nil
	}

	var f splitFinder
	at, clear := f.bestSplit(values)
	if clear <= 0 {
		return nil
	}

	permutations := max(minPermutations, int(math.Ceil(minExceedances/o.alpha())))
	allowed := int(o.alpha() * float64(permutations+1))
	shuffled := slices.Clone(values)
	for above, n := 1, 0; n < permutations; n++ {
		random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		if _, q := f.bestSplit(shuffled); q >= clear {
			above++
		}
		if above > allowed {
			return nil
		}
	}

	return slices.Concat(splitSeries(values[:at], first, o, random), []int{first + at},
		splitSeries(values[at:], first+at, o, random))
}

// splitFinder holds a buffer that is reused across permutations.
type splitFinder struct {
	sums []float64 // sums[i*n+k] is the distance of value k from all before i
}

// bestSplit returns the position that maximises the size-weighted energy distance between the values before it
// and a segment after it. That segment may end early, which detects a change that was later reverted.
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
			between += toLeft
			after += f.sums[k*n+k] - toLeft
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
