package stats

import (
	"math"
	"math/rand/v2"
	"testing"

	"rmqbench/results"
)

func TestCompare(t *testing.T) {
	t.Parallel()

	inf := math.Inf(1)
	base := []float64{100, 101, 99, 102, 98}
	times := func(f float64) []float64 {
		out := make([]float64, len(base))
		for i, v := range base {
			out[i] = v * f
		}
		return out
	}

	for _, c := range []struct {
		name        string
		base, other []float64
		better      results.Direction
		word        Result
		ratio       float64
	}{
		{"slower", base, times(1.2), results.Lower, Worse, 1.2},
		{"faster", base, times(0.8), results.Lower, Better, 0.8},
		{"more", base, times(1.2), results.Higher, Better, 1.2},
		{"less", base, times(0.8), results.Higher, Worse, 0.8},
		{"no way is better", base, times(1.2), results.Neither, Differs, 1.2},
		{"the same", base, base, results.Lower, NoDifference, 1},
		{"real but too small to name", base, times(1.045), results.Lower, Inconclusive, 1.045},
		{"surely too small to name", base, times(1.01), results.Lower, NoDifference, 1.01},
		{"nothing on either side", make([]float64, 5), make([]float64, 5), results.Lower, NoDifference, 1},
		{"from nothing", make([]float64, 5), []float64{1, 2, 3, 4, 5}, results.Lower, Worse, inf},
		{"to nothing", []float64{1, 2, 3, 4, 5}, make([]float64, 5), results.Lower, Better, 0},
		{"once something", make([]float64, 5), []float64{0, 0, 0, 0, 9}, results.Lower, Inconclusive, 1},
		{"all equal, and others all equal", []float64{5, 5, 5, 5, 5}, []float64{6, 6, 6, 6, 6}, results.Lower, Worse, 1.2},
		{"one run a side", []float64{1}, []float64{900}, results.Lower, TooFew, 900},
		{"three runs a side", []float64{1, 1, 1}, []float64{9, 9, 9}, results.Lower, TooFew, 9},
		{"one run against many", base, []float64{900}, results.Lower, TooFew, 9},
		{"none", nil, base, results.Lower, TooFew, 1},
		{"none at all", nil, nil, results.Lower, TooFew, 1},
		{"no numbers", []float64{math.NaN(), math.Inf(-1)}, base, results.Lower, TooFew, 1},
		{"no value", base, []float64{inf, inf, inf, inf, inf}, results.Lower, Worse, inf},
		{"mostly no value", base, []float64{150, inf, inf, 160, inf}, results.Lower, Worse, inf},
		{"a value at last", []float64{150, inf, inf, 160, inf}, base, results.Lower, Better, 0},
		{"no value on either side", []float64{inf, inf, inf, inf}, []float64{inf, inf, inf, inf}, results.Lower, NoDifference, 1},
		{"a number among others", append(times(1), math.NaN()), times(1.2), results.Lower, Worse, 1.2},
		{"huge spread", []float64{1e-300, 1, 1e300, 5, 1e9}, []float64{1e-200, 3, 1e301, 2, 1e5}, results.Lower, Inconclusive, 0.6},
		{"the largest", []float64{math.MaxFloat64, math.MaxFloat64}, []float64{math.MaxFloat64, 1}, results.Lower, TooFew, 0.5},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			e := Compare(c.base, c.other, Options{Better: c.better})
			if e.Result != c.word || math.Abs(e.Ratio-c.ratio) > 1e-9 {
				t.Errorf("got %q, ratio %v, P %v, interval %v to %v; want %q, ratio %v", e.Result, e.Ratio, e.P, e.Low, e.High,
					c.word, c.ratio)
			}

			for _, v := range []float64{e.Base, e.Other, e.Ratio, e.Low, e.High, e.P, e.Detectable} {
				if math.IsNaN(v) || v < 0 {
					t.Errorf("a metric that is none: %+v", e)
				}
			}

			if e.Low > e.High || (e.Result == TooFew && !math.IsInf(e.Detectable, 1)) {
				t.Errorf("interval %v to %v, detectable %v with %q", e.Low, e.High, e.Detectable, e.Result)
			}
			if again := Compare(c.base, c.other, Options{Better: c.better}); again != e {
				t.Errorf("a second time gave %+v instead of %+v", again, e)
			}
		})
	}
}

// runs of a metric: mostly one spread, with now and then one that went wrong.
func runs(random *rand.Rand, n int, centre, spread float64) []float64 {
	out := make([]float64, n)
	for i := range out {
		out[i] = centre * math.Exp(spread*random.NormFloat64())
		if random.IntN(10) == 0 {
			out[i] *= math.Exp(3 * spread * math.Abs(random.NormFloat64()))
		}
	}
	return out
}

// The 95% interval covers the true ratio about as often, a detectable change is detected, and false alarms are
// rare.
func TestErrorRates(t *testing.T) {
	t.Parallel()

	const trials, truth = 200, 1.1
	for _, n := range []int{4, 5, 10} {
		random := rand.New(rand.NewPCG(7, uint64(n)))
		var held, seen, alarms int
		for i := range trials {
			o := Options{Better: results.Lower, MinEffect: 1e-9, Seed: uint64(i)}
			base := runs(random, n, 100, 0.05)
			e := Compare(base, runs(random, n, 100*truth, 0.05), o)
			if e.Low <= truth && truth <= e.High {
				held++
			}
			if Compare(base, runs(random, n, 100*(1+e.Detectable), 0.05), o).Result == Worse {
				seen++
			}
			if w := Compare(base, runs(random, n, 100, 0.05), o).Result; w == Worse || w == Better {
				alarms++
			}
		}

		t.Logf("%2d runs a side: held %d, seen %d, alarms %d of %d", n, held, seen, alarms, trials)
		if held < trials*90/100 || held > trials*99/100 {
			t.Errorf("%d runs a side: the interval held the truth %d times of %d, wanted about 95 %%", n, held, trials)
		}
		if seen < trials*50/100 || seen > trials*92/100 {
			t.Errorf("%d runs a side: what is detectable was found %d times of %d, wanted about 80 %%", n, seen, trials)
		}
		if alarms > trials*6/100 {
			t.Errorf("%d runs a side: %d false alarms of %d", n, alarms, trials)
		}
	}
}

func TestMinRuns(t *testing.T) {
	t.Parallel()

	for confidence, want := range map[float64]int{0: 4, 0.9: 3, 0.95: 4, 0.99: 5, 0.999: 7} {
		if got := MinRuns(confidence); got != want {
			t.Errorf("confidence %v wants %d runs a side, got %d", confidence, want, got)
		}
	}

	if got := Median([]float64{3, 1, 2, math.NaN(), 4}); got != 2.5 {
		t.Errorf("the median is %v, want 2.5", got)
	}
}

// With little noise the minimum effect decides. A change of exactly that size is underestimated half of the
// time, so the detectable change is larger.
func TestDetectableWithLittleNoise(t *testing.T) {
	t.Parallel()

	const trials = 200
	random := rand.New(rand.NewPCG(7, 1))
	seen := 0
	for i := range trials {
		o := Options{Better: results.Lower, MinEffect: 0.1, Seed: uint64(i)}
		e := Compare(runs(random, 10, 100, 0.01), runs(random, 10, 100, 0.01), o)
		if Compare(runs(random, 10, 100, 0.01), runs(random, 10, 100*(1+e.Detectable), 0.01), o).Result == Worse {
			seen++
		}
	}

	if seen < trials*70/100 || seen > trials*92/100 {
		t.Errorf("what is detectable was found %d times of %d, wanted about 80 %%", seen, trials)
	}
}
