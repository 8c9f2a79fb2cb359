package stats

import (
	"math"
	"slices"

	"github.com/montanaflynn/stats"
	"gonum.org/v1/gonum/stat/distuv"
)

// interval returns the confidence interval of the ratio between two sorted samples. It is the
// union of two standard intervals, so it keeps its confidence if either one does: the rank
// interval is exact for any distribution, provided that the samples differ only by a factor, and
// Yuen's allows for samples with different spreads. The bootstrap is no alternative: with four
// runs per sample, its 95% interval covers the true ratio in 92% of the cases.
//
// If there are too few runs for the confidence (three a sample for 95%), it is 0 to +Inf.
func interval(base, other []float64, o Options) (low, high float64) {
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

// The largest samples for which mannWhitney is exact, without and with ties.
const (
	maxExact     = 50
	maxExactTied = 25
)

// mannWhitney returns the p-value of the two-sided Mann-Whitney U test for two samples that are
// not empty. Large samples use the normal approximation with tie and continuity correction.
//
// Neither montanaflynn/stats nor gonum has this test.
func mannWhitney(base, other []float64) float64 {
	ranks, _ := stats.Rank(slices.Concat(base, other)) // fails only for empty input
	rankSum, _ := stats.Sum(ranks[:len(base)])

	n := float64(len(base))
	m := float64(len(other))
	u := rankSum - n*(n+1)/2
	switch {
	case u == n*m/2:
		return 1
	case u > n*m/2: // with ties the distribution is not symmetric, so take the observed tail
		return mannWhitney(other, base)
	}

	tied := len(slices.Compact(slices.Sorted(slices.Values(ranks)))) < len(ranks)
	if size := max(len(base), len(other)); size <= maxExactTied || (!tied && size <= maxExact) {
		return min(1, 2*uCDF(ranks, len(base), u))
	}

	variance, _ := stats.SampleVariance(ranks)
	return min(1, 2*stats.NormCdf(u+0.5, n*m/2, math.Sqrt(n*m/(n+m)*variance)))
}

// uCDF returns the probability that the U statistic of n ranks drawn at random is at most u.
func uCDF(ranks []float64, n int, u float64) float64 {
	limit := int(2*u) + n*(n+1)    // of the rank sum; all ranks are doubled, because tied ones may end in .5
	ways := make([][]float64, n+1) // ways[k][sum] counts the sets of k ranks with that sum
	for k := range ways {
		ways[k] = make([]float64, limit+1)
	}

	ways[0][0] = 1

	for _, rank := range ranks {
		doubled := int(2 * rank)
		for k := n; k > 0; k-- {
			for sum := doubled; sum <= limit; sum++ {
				ways[k][sum] += ways[k-1][sum-doubled]
			}
		}
	}

	total, _ := stats.Sum(ways[n])
	return total / binomial(len(ranks), n)
}
