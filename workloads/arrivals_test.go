package workloads

import (
	"math"
	"testing"
	"time"
)

// TestPlanned compares Planned and Peak with values calculated by hand.
func TestPlanned(t *testing.T) {
	t.Parallel()

	const s = time.Second
	for _, c := range []struct {
		name    string
		rate    []RatePoint
		planned float64
		peak    float64
	}{
		{"constant", []RatePoint{{0, 100}}, 1000, 100},
		{"ramp", []RatePoint{{0, 0}, {10 * s, 100}}, 500, 100},
		{"ramp cut by the end", []RatePoint{{0, 0}, {20 * s, 100}}, 250, 100},
		{"step", []RatePoint{{0, 10}, {5 * s, 10}, {5 * s, 20}}, 150, 20},
		{"late first point", []RatePoint{{5 * s, 10}}, 100, 10},
		{"first point after the end", []RatePoint{{50 * s, 10}}, 100, 10},
		{"nothing", nil, 0, 0},
	} {
		a := Arrivals{Rate: c.rate}
		if planned, peak := a.Planned(10*s), a.Peak(); planned != c.planned || peak != c.peak {
			t.Errorf("%s: planned %g at most %g/s, want %g and %g/s", c.name, planned, peak, c.planned, c.peak)
		}
	}
}

// TestMaxRateBetween checks the peak rate in parts of a phase.
func TestMaxRateBetween(t *testing.T) {
	t.Parallel()

	const s = time.Second
	a := Arrivals{Rate: []RatePoint{{2 * s, 10}, {4 * s, 30}, {4 * s, 100}, {5 * s, 100}, {5 * s, 20}}}
	for _, c := range []struct {
		from, to time.Duration
		want     float64
	}{
		{0, s, 10}, {0, 3 * s, 20}, {2 * s, 4 * s, 30}, {3 * s, 4*s + 1, 100}, {5 * s, 9 * s, 20}, {4 * s, 9 * s, 100}, {0, 9 * s, 100},
	} {
		if got := a.maxRateBetween(c.from, c.to); math.Abs(got-c.want) > 1e-6 {
			t.Errorf("from %s to %s: %g, want %g", c.from, c.to, got, c.want)
		}
	}
}
