//go:build e2e

package stats

import (
	"math"
	"math/rand/v2"
	"testing"
)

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
			random := rand.New(rand.NewPCG(uint64(n[0]), uint64(n[1])))
			covered := 0
			base := make([]float64, n[0])
			other := make([]float64, n[1])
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

// Few series without a change may be found to have one.
func TestChangePointFalseAlarms(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(21, 22))
	alarms := 0
	const rows = 300
	for range rows {
		if len(FindChangePoints(runs(random, 24, 100, 0.1), Options{Confidence: 0.95, MinEffect: 1e-9})) > 0 {
			alarms++
		}
	}

	t.Logf("%d of %d rows without a change were found to have one", alarms, rows)
	if alarms > rows*8/100 {
		t.Errorf("%d of %d rows without a change were found to have one, wanted about 5 %%", alarms, rows)
	}
}
