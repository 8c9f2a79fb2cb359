package stats

import (
	"math"
	"testing"
)

// TestCriticalU: the approximation never gives a shorter interval than the exact distribution.
func TestCriticalU(t *testing.T) {
	t.Parallel()

	for n := 2; n <= 15; n++ {
		for m := n; m <= 15; m++ {
			ranks := make([]float64, n+m)
			for i := range ranks {
				ranks[i] = float64(i + 1)
			}
			if p := 2 * uCDF(ranks, n, float64(criticalU(n, m, 0.95))); p > 0.05 && minP(n, m) <= 0.05 {
				t.Errorf("%d against %d runs: the interval misses in %.2f%% of the cases", n, m, 100*p)
			}
		}
	}
}

func TestMannWhitney(t *testing.T) {
	t.Parallel()

	sequence := func(from, n int) (values []float64) {
		for i := range n {
			values = append(values, float64(from+i))
		}
		return values
	}

	for _, c := range []struct {
		name string
		a, b []float64
		want float64
	}{
		{"separated", sequence(0, 4), sequence(4, 4), 2.0 / 70},
		{"one pair out of order", []float64{1, 2, 3, 5}, []float64{4, 6, 7, 8}, 4.0 / 70},
		{"all equal", []float64{1, 1}, []float64{1, 1, 1}, 1},
		{"two tied groups", []float64{1, 1, 1, 1}, make([]float64, 6), 2.0 / 210},
		{"normal approximation", sequence(0, 60), sequence(10, 60), 0.003920},
	} {
		for _, got := range []float64{mannWhitney(c.a, c.b), mannWhitney(c.b, c.a)} {
			if math.Abs(got-c.want) > 1e-5 {
				t.Errorf("%s: p = %f, want %f", c.name, got, c.want)
			}
		}
	}
}

// uCDF returns the probability that the U statistic of n ranks drawn at random is at most u.
func uCDF(ranks []float64, n int, u float64) float64 {
	limit := int(u) + n*(n+1)/2    // of the rank sum
	ways := make([][]float64, n+1) // ways[k][sum] counts the sets of k ranks with that sum
	for k := range ways {
		ways[k] = make([]float64, limit+1)
	}

	ways[0][0] = 1
	for _, rank := range ranks {
		for k := n; k > 0; k-- {
			for sum := int(rank); sum <= limit; sum++ {
				ways[k][sum] += ways[k-1][sum-int(rank)]
			}
		}
	}

	total := 0.0
	for _, count := range ways[n] {
		total += count
	}
	return total / binomial(len(ranks), n)
}
