package stats

import (
	"math/rand/v2"
	"slices"
	"testing"

	"rmqbench/results"
)

func TestFindChangePoints(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(11, 12))
	row := func(parts ...float64) (all []float64) {
		for _, centre := range parts {
			all = append(all, runs(random, 15, centre, 0.04)...)
		}
		return all
	}

	outlier := row(100, 100)
	outlier[7] = 900

	for _, c := range []struct {
		name   string
		values []float64
		want   []int
	}{
		{"steady", row(100, 100, 100), nil},
		{"one step", row(100, 130), []int{15}},
		{"up and down again", row(100, 140, 100), []int{15, 30}},
		{"three steps", row(100, 140, 200, 120), []int{15, 30, 45}},
		{"one run that went wrong", outlier, nil},
		{"a step too small to name", row(100, 100.5), nil},
		{"all the same", make([]float64, 40), nil},
		{"from nothing", append(make([]float64, 10), 3, 4, 3, 5, 3, 4, 4, 3), []int{10}},
		{"too few", []float64{1, 1, 1, 9, 9, 9}, nil},
		{"none", nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			found := FindChangePoints(c.values, Options{Better: results.Lower, Confidence: 0.99})
			var at []int
			for _, b := range found {
				at = append(at, b.At)
			}

			near := func(a, b int) bool { return a-b <= 1 && b-a <= 1 }
			if !slices.EqualFunc(at, c.want, near) {
				t.Errorf("found %v, want %v in %.0f", at, c.want, c.values)
			}
		})
	}
}

// A perfect separation is found in MinSeriesLength runs, and not in three fewer.
func TestMinSeriesLength(t *testing.T) {
	t.Parallel()

	for _, metrics := range []float64{1, 11, 200} {
		o := Options{Confidence: 1 - 0.05/metrics}
		lowest := MinSeriesLength(o)
		for n, want := range map[int]int{lowest: 1, lowest - 3: 0} {
			step := make([]float64, n)
			for i := range step {
				step[i] = 100
				if i >= n/2 {
					step[i] = 200
				}
			}

			if got := FindChangePoints(step, o); len(got) != want {
				t.Errorf("%v metrics, %d runs: %d changes, want %d", metrics, n, len(got), want)
			}
		}
	}
}
