package capacity

import (
	"math/rand/v2"
	"testing"
)

func TestTrend(t *testing.T) {
	t.Parallel()

	const rate = 10_000
	series := func(n int, f func(i float64) float64) []sample {
		var all []sample
		for i := range n {
			all = append(all, sample{float64(i), f(float64(i))})
		}
		return all
	}

	r := rand.New(rand.NewPCG(1, 2))
	tests := []struct {
		name          string
		samples       []sample
		grows, enough bool
	}{
		{"flat", series(20, func(float64) float64 { return 300 }), false, true},
		{"noise", series(60, func(float64) float64 { return 300 + 2000*r.Float64() }), false, true},
		{"saw teeth of commits", series(60, func(i float64) float64 { return float64(int(i)%5) * rate }), false, true},
		{"grows by a tenth", series(20, func(i float64) float64 { return i*rate/10 + 500*r.Float64() }), true, true},
		{"grows, with a hole in it", series(20, func(i float64) float64 {
			if i == 10 {
				return 0
			}
			return i * rate / 5
		}), true, true},
		{"grows by less than matters", series(20, func(i float64) float64 { return i * rate / 1000 }), false, true},
		{"goes down", series(20, func(i float64) float64 { return 1e6 - i*rate }), false, true},
		{"one spike", series(20, func(i float64) float64 {
			if i == 15 {
				return 1e6
			}
			return 10
		}), false, true},
		{"few samples", series(trendSamples-1, func(i float64) float64 { return i * rate }), false, false},
		{"none", nil, false, false},
		{"all at one time", make([]sample, 20), false, false},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got := trendOf(tt.samples, rate)
			if got.Grows != tt.grows || got.Enough != tt.enough {
				t.Errorf("got %+v", got)
			}
		})
	}
}
