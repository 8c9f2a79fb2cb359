package random

import (
	"math"
	"testing"

	"rmqbench/workloads"
)

// TestZipf compares draws with the exact distribution by chi-square.
func TestZipf(t *testing.T) {
	t.Parallel()

	const draws = 200_000
	for _, c := range []struct {
		n int
		s float64
	}{{10, 1}, {100, .5}, {1000, 1.1}, {50, 2.5}, {1, 1}, {2, .01}, {500, 1 + 1e-10}, {20, 10}} {
		counts := make([]float64, c.n)
		z := NewZipf(c.n, c.s)
		s := NewStream(11, uint64(c.n))
		for range draws {
			counts[z.Sample(&s)]++
		}

		total := 0.
		for k := range c.n {
			total += math.Pow(float64(k+1), -c.s)
		}

		expected := make([]float64, c.n)
		for k := range expected {
			expected[k] = draws * math.Pow(float64(k+1), -c.s) / total
		}

		if chi, limit := chiSquare(counts, expected); chi > limit {
			t.Errorf("n=%d s=%g: chi-square is %.1f, limit %.1f", c.n, c.s, chi, limit)
		}
	}
}

// chiSquare pools cells that expect fewer than ten and returns the statistic
// and the value that one in some ten thousand exceeds (Wilson and Hilferty).
func chiSquare(counts, expected []float64) (chi, limit float64) {
	cells := 0.
	c := 0.
	e := 0.
	for i := range counts {
		c, e = c+counts[i], e+expected[i]
		if e >= 10 {
			chi += (c - e) * (c - e) / e
			cells++
			c = 0
			e = 0
		}
	}

	if e > 0 {
		chi += (c - e) * (c - e) / max(e, 1)
		cells++
	}

	k := max(cells-1, 1)
	f := 2 / (9 * k)
	return chi, k * math.Pow(1-f+3.8*math.Sqrt(f), 3)
}

func TestZipfLarge(t *testing.T) {
	t.Parallel()

	for _, exponent := range []float64{.01, .99, 1, 1.5, 10} {
		z := NewZipf(1_000_000_000, exponent)
		s := NewStream(1)
		for range 10_000 {
			if k := z.Sample(&s); k >= 1_000_000_000 {
				t.Fatalf("s=%g: drew %d", exponent, k)
			}
		}
	}
}

// TestMoments compares mean, median and bounds of samples with theory.
func TestMoments(t *testing.T) {
	t.Parallel()

	const n = 200_000
	for _, c := range []struct {
		name       string
		dist       workloads.Dist
		mean, sd   float64 // of the distribution
		belowA     float64 // share of samples below A
		low, above float64 // no sample lies outside
	}{
		{"fixed", workloads.Dist{Kind: workloads.DistFixed, A: 42}, 42, 0, 0, 42, 42},
		{"uniform", workloads.Dist{Kind: workloads.DistUniform, A: 100, B: 300}, 200, 200 / math.Sqrt(12), 0, 100, 300},
		{"exponential", workloads.Dist{Kind: workloads.DistExponential, A: 500}, 500, 500, 1 - 1/math.E, 0, math.Inf(1)},
		{"exponential, not below", workloads.Dist{Kind: workloads.DistExponential, A: 100, Min: 64}, 164, 100,
			1 - math.Exp(-.36), 64, math.Inf(1)},
		{"exponential, not above", workloads.Dist{Kind: workloads.DistExponential, A: 500, Max: 500}, 500 - 500/(math.E-1),
			141, 1, 0, 500},
		{"lognormal", workloads.Dist{Kind: workloads.DistLogNormal, A: 1000, B: .5}, 1000 * math.Exp(.125),
			1000 * math.Exp(.125) * math.Sqrt(math.Exp(.25)-1), .5, 0, math.Inf(1)},
		{"lognormal, cut on both sides alike",
			workloads.Dist{Kind: workloads.DistLogNormal, A: 1000, B: 1, Min: 500, Max: 2000}, 1076.84, 408, .5, 500, 2000},
		{"nothing fits", workloads.Dist{Kind: workloads.DistLogNormal, A: 1000, B: .1, Min: 1e6, Max: 2e6}, 1e6, 0, 0, 1e6, 1e6},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			s := NewSequence(c.dist, 9)
			sum := 0.
			below := 0.
			for range n {
				v := s.Next()
				if v < c.low || v > c.above {
					t.Fatalf("sample %g is outside %g…%g", v, c.low, c.above)
				}
				sum += v
				if v < c.dist.A {
					below++
				}
			}

			if mean := sum / n; math.Abs(mean-c.mean) > 4*c.sd/math.Sqrt(n)+1e-9*c.mean {
				t.Errorf("mean is %g, expected %g", mean, c.mean)
			}
			if mean := c.dist.Mean(); math.Abs(mean-c.mean) > 1e-4*c.mean {
				t.Errorf("the plan counts with a mean of %g, expected %g", mean, c.mean)
			}
			if share := below / n; math.Abs(share-c.belowA) > 4*math.Sqrt(.25/n) {
				t.Errorf("%g of the samples are below %g, expected %g", share, c.dist.A, c.belowA)
			}
		})
	}
}

func TestSamplersAreReproducible(t *testing.T) {
	t.Parallel()
	d := workloads.Dist{Kind: workloads.DistExponential, A: 1}
	a := NewSequence(d, 1)
	b := NewSequence(d, 1)
	c := NewSequence(d, 2)
	if x, y, z := a.Next(), b.Next(), c.Next(); x != y || x == z {
		t.Errorf("first samples of seeds 1, 1, 2 are %g, %g, %g", x, y, z)
	}
}

func TestUint64N(t *testing.T) {
	t.Parallel()

	s := NewStream(1)
	counts := map[uint64]float64{}
	for range 30_000 {
		counts[s.Uint64N(3)]++
	}

	if len(counts) != 3 || math.Abs(counts[0]-10_000) > 400 || math.Abs(counts[2]-10_000) > 400 {
		t.Errorf("below(3) drew %v", counts)
	}
}

func TestLogarithm(t *testing.T) {
	t.Parallel()

	s := NewStream(3)
	for range 100_000 {
		x := s.Uniform()
		if got, want := logarithm(x), math.Log(x); math.Abs(got-want) > 4e-16*max(1, math.Abs(want)) {
			t.Fatalf("logarithm(%v) = %v, want %v", x, got, want)
		}
	}

	for _, x := range []float64{0x1p-54, 0.5, math.Sqrt2 / 2, 1 - 0x1p-53} {
		if got, want := logarithm(x), math.Log(x); math.Abs(got-want) > 4e-16*max(1, math.Abs(want)) {
			t.Errorf("logarithm(%v) = %v, want %v", x, got, want)
		}
	}
}
