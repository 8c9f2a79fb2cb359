package load

import (
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// windowed is a threshold on sends that has to hold in each window.
func windowed(phase, metric, cmp string, value float64, unit string, length time.Duration) workloads.Threshold {
	return workloads.Threshold{Phase: phase, Op: results.OpSend, Metric: metric, Cmp: cmp, Value: value, Unit: unit, Window: length}
}

// A stall of half a second is small over ten seconds, and large in its own window.
func TestWindowsFindTheStall(t *testing.T) {
	t.Parallel()
	tg, plan := newTarget(), simplePlan(1000, 10*time.Second)
	begin := time.Time{}
	tg.stall = func(at time.Time) time.Duration {
		if begin.IsZero() {
			begin = at
		}
		if in := at.Sub(begin) - 4*time.Second; in >= 0 && in < 500*time.Millisecond {
			return 500*time.Millisecond - in
		}
		return 0
	}
	cases := []struct {
		threshold workloads.Threshold
		actual    string // begins so, and names the window
		until     string
		passed    bool
	}{
		{windowed("rush", "p90", "<=", 2000, "us", 0), "1 ms", "", true},
		{windowed("rush", "p90", "<=", 100_000, "us", time.Second), "", "in the 1s until 5s", false},
		{windowed("rush", "rate", ">=", 900, "/s", 500*time.Millisecond), "", "in the 500ms until 4.5s", false},
		{windowed("", "rate", "<=", 1900, "/s", 500*time.Millisecond), "", "in the 500ms until 5s", false},
		{windowed("rush", "rate", ">=", 900, "/s", time.Second), "", "", true},
		{windowed("rush", "max", "<=", 510_000, "us", 3*time.Second), "", "in the 3s until 6s", true},
		{windowed("rush", "count", ">=", 1, "", 11*time.Second), "no samples", "", false},
		{windowed("rush", "p99.99", "<=", 1, "us", time.Second), "no samples", "", false},
	}
	for _, c := range cases {
		c.threshold.Text = c.threshold.Metric + " " + c.threshold.Cmp
		plan.Thresholds = append(plan.Thresholds, c.threshold)
	}
	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		for i, c := range cases {
			got := r.Thresholds[i]
			if got.Passed != c.passed || !strings.HasPrefix(got.Actual, c.actual) || !strings.HasSuffix(got.Actual, c.until) {
				t.Errorf("%s in windows of %s: %+v, want %v %q … %q", c.threshold.Text, c.threshold.Window, got, c.passed, c.actual, c.until)
			}
		}
	})
}

func TestWorse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cmp         string
		value, a, b float64 // a is worse than b, not the other way round
	}{
		{"<", 10, 5, 4}, {"<=", 10, 11, 10}, {">", 10, 4, 5}, {">=", 10, 9, 12}, {"==", 10, 7, 12}, {"!=", 10, 10, 11},
	} {
		w := workloads.Threshold{Cmp: c.cmp, Value: c.value}
		if !w.IsWorse(c.a, c.b) || w.IsWorse(c.b, c.a) || w.IsWorse(c.a, c.a) {
			t.Errorf("%s %g: %g is worse than %g", c.cmp, c.value, c.a, c.b)
		}
	}
}
