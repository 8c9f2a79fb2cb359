package stats

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"rmqbench/results"
)

func TestCompareAll(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(1, 2))
	noise := func(n int, factor float64) []float64 { return runs(random, n, 100*factor, 0.03) }
	metrics := func(n, m int, factor float64) []Metric {
		all := []Metric{{Base: noise(n, 1), Other: noise(m, factor), Better: results.Lower}}
		for range 20 {
			all = append(all, Metric{Base: noise(n, 1), Other: noise(m, 1), Better: results.Lower})
		}
		return all
	}

	higher := metrics(8, 8, 0.7)
	higher[0].Better = results.Higher
	gap := metrics(8, 8, 1.5)
	gap[0].Other[3] = math.NaN()
	gap[0].Base[0] = math.Inf(-1)
	lost := metrics(6, 6, 1)
	lost[0] = Metric{Base: make([]float64, 6), Other: []float64{1, 2, 1, 3, 1, 1}, Better: results.Lower}
	own := metrics(8, 8, 1.5)
	own[0].MinEffect = 0.8

	for _, c := range []struct {
		name string
		all  []Metric
		word Result
	}{
		{"no difference", metrics(8, 8, 1), NoDifference},
		{"worse", metrics(8, 8, 1.5), Worse},
		{"better", metrics(8, 8, 0.6), Better},
		{"lower where higher is better", higher, Worse},
		{"more runs than can all be dealt out", metrics(20, 20, 1.3), Worse},
		{"a run without a value", gap, Worse},
		{"from nothing to something", lost, Worse},
		{"less than counts for this metric", own, NoDifference},
		{"too few", metrics(3, 3, 9), TooFew},
		{"one against many", metrics(20, 1, 9), TooFew},
		{"nothing measured", []Metric{{Base: []float64{1, 2}, Other: []float64{math.NaN()}}}, TooFew},
		{"no runs", []Metric{{}}, TooFew},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			for i, e := range CompareAll(c.all, Options{Confidence: 0.99, MinEffect: 0.1}) {
				if i == 0 && e.Result != c.word {
					t.Errorf("got %q with P %v and ratio %v, want %q", e.Result, e.P, e.Ratio, c.word)
				}
				if i > 0 && (e.Result == Worse || e.Result == Better) {
					t.Errorf("metric %d, which is noise, is %q with P %v", i, e.Result, e.P)
				}
				if math.IsNaN(e.P) || e.P <= 0 || e.P > 1 {
					t.Errorf("P is %v", e.P)
				}
			}
		})
	}

	if got := CompareAll(nil, Options{}); len(got) != 0 {
		t.Errorf("no metrics gave %v", got)
	}
}

// The medians by counting have to be those by sorting.
func TestDistance(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(3, 4))
	for range 200 {
		m := Metric{Base: runs(random, 2+random.IntN(7), 50, 0.3), Other: runs(random, 2+random.IntN(7), 60, 0.3)}
		of := make([]int, len(m.Base)+len(m.Other))
		for i := range m.Other {
			of[len(m.Base)+i] = 1
		}

		spread := 0.0
		for _, s := range [][]float64{m.Base, m.Other} {
			for _, v := range s {
				spread += math.Abs(math.Log(v) - logMedian(s))
			}
		}

		want := (logMedian(m.Other) - logMedian(m.Base)) / (spread/float64(len(of)) + 0.005)
		if got := rankValues(m, len(m.Base)).testStatistic(of); math.Abs(got-want) > 1e-9 {
			t.Fatalf("distance %v, want %v of %v", got, want, m)
		}
	}
}

func logMedian(values []float64) float64 {
	logs := make([]float64, len(values))
	for i, v := range values {
		logs[i] = math.Log(v)
	}
	return Median(logs)
}

func TestMinRunsAgainst(t *testing.T) {
	t.Parallel()
	for base, want := range map[int]int{1: 0, 2: 13, 3: 7, 5: 4, 10: 3} {
		if got := MinRunsAgainst(base, 0.99); got != want {
			t.Errorf("against %d runs, %d are enough, want %d", base, got, want)
		}
	}
}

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

			same := found(1)
			slower := found(1.4)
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
