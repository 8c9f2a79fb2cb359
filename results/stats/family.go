package stats

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"

	"gonum.org/v1/gonum/stat/combin"

	"rmqbench/results"
)

// Metric has the values of one metric in two samples of runs. A value is NaN if its run has none.
type Metric struct {
	Base, Other []float64
	Better      results.Direction
	MinEffect   float64 // overrides Options.MinEffect unless it is 0
}

// CompareAll compares many metrics of two samples and controls the family-wise error rate: Options.Confidence
// holds for all metrics together.
//
// P comes from the max-T permutation test of Westfall and Young (Resampling-Based Multiple Testing, 1993).
// Whole runs are permuted, so correlated metrics cost no more power than one. P is 1 for a change below the
// minimum effect.
func CompareAll(all []Metric, o Options) []Effect {
	o = o.withDefaults()
	out := make([]Effect, len(all))
	baseRuns, otherRuns := 0, 0
	for i, m := range all {
		own := m.overrideOptions(o)
		own.Confidence = min(o.Confidence, 0.95) // for the interval only; the result is set below
		out[i] = compareWithTest(m.Base, m.Other, own, func(_, _ []float64) float64 { return 1 })
		baseRuns = max(baseRuns, len(m.Base))
		otherRuns = max(otherRuns, len(m.Other))
	}

	pValues := maxTPValues(all, out, baseRuns, otherRuns, o)
	for i, m := range all {
		e := &out[i]
		e.P = pValues[i]
		lowest := MinFamilyP(len(sortedValues(m.Base)), len(sortedValues(m.Other)))
		e.Result = e.classify(lowest, m.overrideOptions(o))
		e.Detectable = math.Inf(1)
		if lowest <= o.alpha() {
			e.Detectable = minDetectableChange(*e, m.overrideOptions(o).MinEffect, min(o.Confidence, 0.95),
				normalQuantile(1-o.alpha()/float64(len(all))))
		}
	}

	return out
}

// overrideOptions returns o with the metric's direction and minimum effect.
func (m Metric) overrideOptions(o Options) Options {
	o.Better = m.Better
	o.MinEffect = cmp.Or(m.MinEffect, o.MinEffect)
	return o
}

// MinFamilyP returns the smallest P that CompareAll can give for samples of these sizes.
func MinFamilyP(base, other int) float64 {
	return min(1, max(minP(base, other)/2, 1.0/(maxPermutations+1)))
}

const maxPermutations = 2000

// maxTPValues returns P for each metric. If there are more than maxPermutations, it samples that many and
// counts the observed one too. It stops early once no metric can be significant (Besag and Clifford, Sequential
// Monte Carlo p-values, 1991).
func maxTPValues(all []Metric, effects []Effect, baseRuns, otherRuns int, o Options) []float64 {
	sampleOf := slices.Concat(make([]int, baseRuns), slices.Repeat([]int{1}, otherRuns)) // by run
	pValues := slices.Repeat([]float64{1}, len(all))

	var varying []ranked
	observed := map[int]float64{} // by metric, the test statistics of the changes that reach the minimum effect
	for i, m := range all {
		r := rankValues(m, baseRuns)
		if len(r.values) == 0 || r.values[0] == r.values[len(r.values)-1] {
			continue // constant, so never significant
		}

		varying = append(varying, r)
		if Change(effects[i].Ratio) >= m.overrideOptions(o).MinEffect {
			observed[i] = r.testStatistic(sampleOf)
		}
	}

	if len(observed) == 0 {
		return pValues
	}

	asExtreme := make([]int, len(all))
	permutations := 0
	forEachPermutation(sampleOf, otherRuns, o.Seed, func(permuted []int) bool {
		permutations++
		lowest, highest := extremeDistances(varying, permuted)

		mayBeSignificant := false
		for i, d := range observed {
			if (d >= 0 && highest >= d-1e-9) || (d < 0 && lowest <= d+1e-9) {
				asExtreme[i]++
			}
			mayBeSignificant = mayBeSignificant || float64(asExtreme[i]) <= 2*o.alpha()*maxPermutations+10
		}

		return mayBeSignificant
	})

	for i := range observed {
		pValues[i] = float64(asExtreme[i]) / float64(permutations)
	}

	return pValues
}

// extremeDistances returns the range of the metrics' test statistics for one assignment of runs. It includes 0.
func extremeDistances(metrics []ranked, sampleOf []int) (lowest, highest float64) {
	for _, r := range metrics {
		d := r.testStatistic(sampleOf)
		lowest = min(lowest, d)
		highest = max(highest, d)
	}
	return lowest, highest
}

// forEachPermutation calls f with assignments of n runs to the other sample: all of them if there are few, else
// the observed one and then random ones until f returns false. f must not keep its argument.
func forEachPermutation(truth []int, n int, seed uint64, f func(other []int) bool) {
	if minP(len(truth)-n, n)/2 >= 1.0/(maxPermutations+1) {
		for _, subset := range combin.Combinations(len(truth), n) {
			other := make([]int, len(truth))
			for _, run := range subset {
				other[run] = 1
			}
			f(other)
		}
		return
	}

	random := rand.New(rand.NewPCG(seed, uint64(len(truth))))
	other := slices.Clone(truth)
	for more, i := f(truth), 0; more && i < maxPermutations; i++ {
		random.Shuffle(len(other), func(i, j int) { other[i], other[j] = other[j], other[i] })
		more = f(other)
	}
}

// ranked has the sorted values of a metric, so that the medians of any assignment are found by counting.
type ranked struct {
	values []float64 // ascending
	runs   []int     // the run of each value; the base's runs are numbered first
}

// rankValues sorts a metric on a scale that turns ratios into distances: logarithms, or fractions of the mean if
// there are zeros. Larger is worse.
func rankValues(m Metric, baseRuns int) ranked {
	type value struct {
		v   float64
		run int
	}
	var all []value
	lowest := math.Inf(1)
	sum := 0.0
	limit := finiteLimit(m)
	add := func(values []float64, first int) {
		for i, v := range values {
			if !math.IsNaN(v) && !math.IsInf(v, -1) {
				v = min(v, limit)
				all = append(all, value{v, first + i})
				lowest = min(lowest, v)
				sum += math.Abs(v) / 1e3 // so that it stays finite
			}
		}
	}

	add(m.Base, 0)
	add(m.Other, baseRuns)

	mean := sum / float64(max(1, len(all))) * 1e3
	for i := range all {
		switch {
		case lowest > 0:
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
		r.values = append(r.values, v.v)
		r.runs = append(r.runs, v.run)
	}

	return r
}

// finiteLimit returns the substitute for +Inf: ten times the largest finite value.
func finiteLimit(m Metric) float64 {
	greatest := 1.0
	for _, v := range slices.Concat(m.Base, m.Other) {
		if v < math.Inf(1) { // also excludes NaN
			greatest = max(greatest, v)
		}
	}
	return min(10*greatest, math.MaxFloat64)
}

// spreadFloor is added to the spread, so that runs which agree by chance do not inflate the statistic.
const spreadFloor = 0.005

// testStatistic is the test statistic: the difference of the medians, in units of the spread.
func (r ranked) testStatistic(sampleOf []int) float64 {
	var samples [2]sampleMedian
	spread := r.fillMedians(sampleOf, samples[:])
	if samples[0].runs == 0 || samples[1].runs == 0 {
		return 0
	}
	return (samples[1].median - samples[0].median) / spread
}

type sampleMedian struct {
	runs, seen int
	median     float64
}

// fillMedians fills in the zeroed samples for an assignment of runs. It returns the mean absolute
// deviation of the runs from the median of their sample, plus spreadFloor.
func (r ranked) fillMedians(sampleOf []int, samples []sampleMedian) (spread float64) {
	for _, run := range r.runs {
		samples[sampleOf[run]].runs++
	}

	for i, run := range r.runs {
		s := &samples[sampleOf[run]]
		if s.seen == (s.runs-1)/2 {
			s.median += r.values[i] / 2
		}
		if s.seen == s.runs/2 {
			s.median += r.values[i] / 2
		}
		s.seen++
	}

	for i, run := range r.runs {
		spread += math.Abs(r.values[i] - samples[sampleOf[run]].median)
	}

	return spread/float64(len(r.runs)) + spreadFloor
}

// MinRunsAgainst returns the number of runs that CompareAll needs to show a difference from a base of the given
// size. It returns 0 if the base is too small.
func MinRunsAgainst(base int, confidence float64) int {
	alpha := Options{Confidence: confidence}.withDefaults().alpha()
	for n := 1; base > 1 && n <= 100; n++ {
		if MinFamilyP(base, n) <= alpha {
			return n
		}
	}
	return 0
}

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
		e.P = rangePValue(samples, o)
		if e.P > o.alpha() {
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
		all = append(all, s...)
		of = append(of, slices.Repeat([]int{i}, len(s))...)
	}

	m := rankValues(Metric{Base: all}, len(all))
	medians := make([]sampleMedian, len(samples))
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

// medianRange is testStatistic for the two samples that are furthest apart. It overwrites samples.
func (r ranked) medianRange(sampleOf []int, samples []sampleMedian) float64 {
	clear(samples)
	spread := r.fillMedians(sampleOf, samples)

	low := math.Inf(1)
	high := math.Inf(-1)
	for _, s := range samples {
		if s.runs > 0 {
			low = min(low, s.median)
			high = max(high, s.median)
		}
	}

	return (high - low) / spread
}
