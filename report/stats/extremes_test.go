package stats

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"rmqbench/results"
)

// The extremes of many equal samples differ in at most 5% of the trials, and a much slower sample is usually
// found.
func TestCompareExtremesErrorRates(t *testing.T) {
	t.Parallel()
	const trials = 200
	for _, c := range []struct{ sides, runs int }{{3, 5}, {4, 6}, {8, 5}} {
		t.Run(fmt.Sprint(c.sides, " sides of ", c.runs), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(uint64(c.sides), uint64(c.runs)))
			found := func(slower float64) (n int) {
				for range trials {
					all := make([][]float64, c.sides)
					for i := range all {
						all[i] = runs(random, c.runs, 100, 0.05)
						if random.IntN(5) == 0 { // now and then one goes wrong
							all[i][0] *= 1 + random.Float64()
						}
					}
					for i := range all[1] {
						all[1][i] *= slower
					}
					slices.SortFunc(all, func(a, b []float64) int { return int(1e6 * (Median(a) - Median(b))) })
					if CompareExtremes(all, 0, c.sides-1, Options{Better: results.Lower, MinEffect: 0.001}).Result == Worse {
						n++
					}
				}
				return n
			}
			same, slower := found(1), found(1.4)
			t.Logf("of %d: %d when all are the same, %d when one is slower by 40 %%", trials, same, slower)
			if same > trials*7/100 { // 5 %, and what chance does to so many trials
				t.Errorf("sides that are the same differ in %d of %d cases", same, trials)
			}
			if slower < trials*8/10 {
				t.Errorf("a side that is slower by 40 %% was found in %d of %d cases", slower, trials)
			}
		})
	}
}
