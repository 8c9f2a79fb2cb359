package stats

import (
	"cmp"
	"math"
	"slices"

	"github.com/montanaflynn/stats"
	"golang.org/x/perf/benchmath"
	"gonum.org/v1/gonum/stat/distuv"
)

// ratioInterval returns the confidence interval of the ratio between two sorted samples. It is the
// union of two standard intervals, so it keeps its confidence if either one does: the rank
// interval is exact for any distribution, provided that the samples differ only by a factor, and
// Yuen's allows for samples with different spreads. The bootstrap is no alternative: with four
// runs per sample, its 95% interval covers the true ratio in 92% of the cases.
//
// If there are too few runs for the confidence (three a sample for 95%), it is 0 to +Inf.
func ratioInterval(base, other []float64, o Options) (low, high float64) {
	if minP(len(base), len(other)) > o.alpha() {
		return 0, math.Inf(1)
	}

	low, high = rankInterval(base, other, o.Confidence)
	if yuenLow, yuenHigh, ok := yuenInterval(base, other, o.Confidence); ok {
		low = min(low, yuenLow)
		high = max(high, yuenHigh)
	}

	ratio := Ratio(Median(base), Median(other))
	return min(low, ratio), max(high, ratio)
}

// rankInterval inverts the Mann-Whitney test: of the ratios of all pairs of runs, it leaves out
// the criticalU lowest and highest (Hollander and Wolfe, Nonparametric Statistical Methods,
// section 4.3). It also works for values of 0 and +Inf.
func rankInterval(base, other []float64, confidence float64) (low, high float64) {
	ratios := make([]float64, 0, len(base)*len(other))
	for _, b := range base {
		for _, v := range other {
			ratios = append(ratios, Ratio(b, v))
		}
	}

	slices.Sort(ratios)
	u := criticalU(len(base), len(other), confidence)
	return ratios[u], ratios[len(ratios)-1-u]
}

// criticalU returns the two-sided critical value of the Mann-Whitney statistic, by the normal
// approximation with continuity correction.
func criticalU(n, m int, confidence float64) int {
	pairs := float64(n * m)
	deviation := math.Sqrt(pairs * float64(n+m+1) / 12)
	return int(max(0, pairs/2-0.5-normalQuantile(0.5+confidence/2)*deviation))
}

// yuenInterval is Welch's t interval for the 20% trimmed means of the logarithms (Yuen, The
// two-sample trimmed t for unequal population variances, 1974). ok is false if values that are
// not trimmed have no finite logarithm, or no spread.
func yuenInterval(base, other []float64, confidence float64) (low, high float64, ok bool) {
	mean1, variance1, df1 := trimmedLogMean(base)
	mean2, variance2, df2 := trimmedLogMean(other)
	variance := variance1 + variance2
	if !(variance > 1e-24) || math.IsInf(variance, 0) { // or NaN
		return 0, 0, false
	}

	df := variance * variance / (variance1*variance1/df1 + variance2*variance2/df2)
	half := distuv.StudentsT{Sigma: 1, Nu: df}.Quantile(0.5+confidence/2) * math.Sqrt(variance)
	return math.Exp(mean2 - mean1 - half), math.Exp(mean2 - mean1 + half), true
}

// trimmedLogMean returns the 20% trimmed mean of the logarithms of sorted values, its squared
// standard error and the degrees of freedom.
func trimmedLogMean(sorted []float64) (mean, variance, df float64) {
	n, trim := float64(len(sorted)), 0.2
	if n == 5 { // three values would be left, which makes the interval needlessly wide
		trim = 0
	}

	logs := make([]float64, len(sorted))
	for i, v := range sorted {
		logs[i] = math.Log(v)
	}

	// These fail only for empty input.
	mean, _ = stats.TrimmedMean(logs, trim)
	winsorized, _ := stats.Winsorize(logs, trim)
	variance, _ = stats.SampleVariance(winsorized)
	kept := n - 2*math.Floor(n*trim)
	return mean, variance * (n - 1) / (kept * (kept - 1)), kept - 1
}

// minDetectableChange returns the relative change that is detected with 80% power. It derives the standard
// error from the interval, whose level is confidence. A change is detected if it exceeds both minEffect and the
// critical value reach, in standard errors.
func minDetectableChange(e Effect, minEffect, confidence, reach float64) float64 {
	switch {
	case e.Base == 0 && e.Other == 0 && e.High == 1:
		return minEffect
	case e.Low <= 0 || math.IsInf(e.High, 1):
		return math.Inf(1)
	}
	deviation := math.Log(e.High/e.Low) / 2 / normalQuantile(0.5+confidence/2)
	return math.Expm1(max(math.Log1p(minEffect), reach*deviation) + normalQuantile(0.8)*deviation)
}

// mannWhitney returns the p-value of the two-sided Mann-Whitney U test, as benchstat computes it: exact for samples of up
// to 50 values, or 25 with ties, and otherwise by the normal approximation.
func mannWhitney(base, other []float64) float64 {
	// benchmath always doubles the lower tail of the first sample's U. With ties the distribution is not symmetric, so that
	// is the observed tail only if the lower sample comes first.
	if ranksHigher(base, other) {
		base, other = other, base
	}

	newSample := func(values []float64) *benchmath.Sample {
		return benchmath.NewSample(slices.Clone(values), &benchmath.DefaultThresholds) // which sorts the values in place
	}
	return min(1, benchmath.AssumeNothing.Compare(newSample(base), newSample(other)).P)
}

// ranksHigher reports whether a value of a exceeds a value of b in more pairs than the other way round.
func ranksHigher(a, b []float64) bool {
	balance := 0
	for _, x := range a {
		for _, y := range b {
			balance += cmp.Compare(x, y)
		}
	}
	return balance > 0
}
