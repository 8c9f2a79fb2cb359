// Package stats decides whether two samples of runs differ, by how much, and how small a change they could have
// detected. Each run is one value, because measurements within a run are not independent and understate the
// variation between runs. All functions are pure, and deterministic for a given seed.
package stats

import (
	"math"
	"slices"

	"github.com/montanaflynn/stats"
	"gonum.org/v1/gonum/stat/combin"

	"rmqbench/results"
)

// Result is the result of a comparison of two samples.
type Result int

// The results. Differs replaces Better and Worse for a metric that has no better direction.
const (
	TooFew       Result = iota // no difference, however large, could have been shown
	Inconclusive               // none was shown, but the interval allows for one that counts
	NoDifference               // none was shown, and the interval rules out one that counts
	Better
	Worse
	Differs
)

var resultNames = [...]string{"too few runs", "inconclusive", "no difference shown", "better", "worse", "different"}

// Differs reports whether a difference was shown.
func (w Result) Differs() bool { return w == Better || w == Worse || w == Differs }

// String returns the result in English.
func (w Result) String() string { return resultNames[w] }

// Effect is the difference between two samples. None of its values is ever NaN; all but P
// may be infinite.
type Effect struct {
	Base, Other float64 // medians over the runs
	// Ratio is Other/Base, and Low and High are the ends of its interval. If Base is 0,
	// Ratio is infinite. It is 1 if both are 0, or both infinite.
	Ratio, Low, High float64
	P                float64 // two-sided p-value; 1 if nothing could be tested
	Result           Result
	// Detectable is the smallest relative change (0.1 is 10%) that these runs would detect with 80% power. It
	// is infinite if there are too few runs.
	Detectable float64
}

// HasInterval reports whether Low or High bounds the ratio. Neither does with too few runs.
func (e Effect) HasInterval() bool { return e.Low > 0 || !math.IsInf(e.High, 1) }

// RulesOutWorse reports whether the interval excludes a change for the worse of minEffect
// (a share) or more: a test of non-inferiority.
func (e Effect) RulesOutWorse(better results.Direction, minEffect float64) bool {
	if better == results.Higher {
		return e.Low > 1/(1+minEffect)
	}
	return e.High < 1+minEffect
}

// ShowsWorse reports whether the whole interval is a change for the worse of minEffect or more.
func (e Effect) ShowsWorse(better results.Direction, minEffect float64) bool {
	if better == results.Higher {
		return e.High <= 1/(1+minEffect)
	}
	return e.Low >= 1+minEffect
}

// Options say what counts as a difference. The zero value has usable defaults.
type Options struct {
	Better     results.Direction
	MinEffect  float64 // smallest relative change that counts; 0 means 0.05
	Confidence float64 // of the interval and the test, between 0 and 1; 0 is 0.95
	Seed       uint64  // of permutation tests: the same seed gives the same result
}

func (o Options) withDefaults() Options {
	if !(o.MinEffect > 0) {
		o.MinEffect = 0.05
	}
	if !(o.Confidence > 0 && o.Confidence < 1) {
		o.Confidence = 0.95
	}
	return o
}

// alpha returns the significance level, with a margin for rounding errors such as in 1 - 0.9.
func (o Options) alpha() float64 { return 1 - o.Confidence + 1e-12 }

// Compare compares two samples with one value per run. A difference requires a significant Mann-Whitney test,
// an interval that excludes 1, and a change of at least MinEffect. NaN is ignored. +Inf, a latency that too
// many errors left unbounded, ranks above all other values.
func Compare(base, other []float64, o Options) Effect {
	return compareWithTest(base, other, o.withDefaults(), mannWhitney)
}

// compareWithTest is Compare with another test.
func compareWithTest(base, other []float64, o Options, test func(base, other []float64) float64) Effect {
	base = sortedValues(base)
	other = sortedValues(other)
	if len(base) == 0 || len(other) == 0 {
		return Effect{Base: Median(base), Other: Median(other), Ratio: 1, High: math.Inf(1), P: 1, Detectable: math.Inf(1)}
	}

	e := Effect{Base: Median(base), Other: Median(other), P: test(base, other)}
	e.Ratio = Ratio(e.Base, e.Other)
	e.Low, e.High = ratioInterval(base, other, o)
	lowest := minP(len(base), len(other))
	e.Result = e.classify(lowest, o)
	e.Detectable = math.Inf(1)
	if lowest <= o.alpha() {
		e.Detectable = minDetectableChange(e, o.MinEffect, o.Confidence, normalQuantile(0.5+o.Confidence/2))
	}

	return e
}

func (e Effect) classify(smallestP float64, o Options) Result {
	alpha := o.alpha()
	switch {
	case smallestP > alpha:
		return TooFew
	case max(Change(e.Low), Change(e.High)) < o.MinEffect:
		return NoDifference
	case e.P > alpha || (e.Low <= 1 && e.High >= 1) || Change(e.Ratio) < o.MinEffect:
		return Inconclusive
	case o.Better == results.Neither:
		return Differs
	case (e.Ratio > 1) == (o.Better == results.Higher):
		return Better
	}

	return Worse
}

// Ratio returns other/base, and 1 if both are 0, or both infinite.
func Ratio(base, other float64) float64 {
	if base == other {
		return 1
	}
	if base == 0 {
		return math.Inf(1)
	}
	return other / base
}

// Change returns the size of a ratio's change as a share, the same up and down: 0.25
// for 1.25 and for 0.8.
func Change(ratio float64) float64 {
	if ratio <= 0 {
		return math.Inf(1)
	}
	return max(ratio, 1/ratio) - 1
}

// Median returns the median of the values, ignoring NaN, or 0 if there are none.
func Median(values []float64) float64 {
	median, err := stats.Median(sortedValues(values))
	if err != nil {
		return 0
	}
	return median
}

func sortedValues(values []float64) []float64 {
	out := slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, -1) })
	slices.Sort(out)
	return out
}

// normalQuantile is the inverse of the standard normal distribution function.
func normalQuantile(p float64) float64 { return stats.NormPpf(p, 0, 1) }

func binomial(n, k int) float64 { return combin.GeneralizedBinomial(float64(n), float64(k)) }

// minP returns the p-value of two completely separated samples, the smallest possible.
func minP(n, m int) float64 {
	return min(1, 2/binomial(n+m, n))
}

// MinRuns returns the size that both samples need before any difference can be significant.
func MinRuns(confidence float64) int {
	alpha := Options{Confidence: confidence}.withDefaults().alpha()
	n := 2
	for minP(n, n) > alpha {
		n++
	}
	return n
}
