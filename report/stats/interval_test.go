package stats

import (
	"math"
	"math/rand/v2"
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

// TestIntervalCoverage simulates samples whose true ratio is known. The 95% interval has to
// cover it in 95% of the trials, less two standard errors of the simulation. With three runs
// a sample there is no such interval, so it has to be unbounded.
func TestIntervalCoverage(t *testing.T) {
	t.Parallel()
	const trials, truth, minCoverage = 2000, 1.1, 0.94
	logNormal := func(sigma float64) func(*rand.Rand) float64 {
		return func(r *rand.Rand) float64 { return math.Exp(sigma * r.NormFloat64()) }
	}
	outliers := func(r *rand.Rand) float64 { return runs(r, 1, 1, 0.05)[0] }
	skewed := func(r *rand.Rand) float64 { return 1 + r.ExpFloat64() }
	for _, c := range []struct {
		name        string
		base, other func(*rand.Rand) float64
	}{
		{"log-normal", logNormal(0.1), logNormal(0.1)},
		{"outliers", outliers, outliers},
		{"skewed", skewed, skewed},
		{"3 times the spread", logNormal(0.1), logNormal(0.3)},
	} {
		for _, n := range [][2]int{{3, 3}, {4, 4}, {5, 5}, {10, 10}, {3, 10}} {
			random, covered := rand.New(rand.NewPCG(uint64(n[0]), uint64(n[1]))), 0
			base, other := make([]float64, n[0]), make([]float64, n[1])
			for range trials {
				for i := range base {
					base[i] = c.base(random)
				}
				for i := range other {
					other[i] = truth * c.other(random)
				}
				if e := Compare(base, other, Options{}); e.Low <= truth && truth <= e.High {
					covered++
				}
			}
			coverage := float64(covered) / trials
			t.Logf("%s, %d against %d runs: %.1f%%", c.name, n[0], n[1], 100*coverage)
			if coverage < minCoverage {
				t.Errorf("%s, %d against %d runs: coverage is below 95%%", c.name, n[0], n[1])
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
