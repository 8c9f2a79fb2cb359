package stats

import (
	"math"
	"slices"

	"github.com/montanaflynn/stats"
)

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
	n, m := float64(len(base)), float64(len(other))
	u := rankSum - n*(n+1)/2
	switch {
	case u == n*m/2:
		return 1
	case u > n*m/2: // with ties the distribution is not symmetric, so take the observed tail
		return mannWhitney(other, base)
	}
	tied := len(slices.Compact(slices.Sorted(slices.Values(ranks)))) < len(ranks)
	if size := max(len(base), len(other)); size <= maxExactTied || !tied && size <= maxExact {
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
