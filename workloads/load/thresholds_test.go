package load

import (
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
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

// twoGroups returns an idle engine with two groups and two phases.
func twoGroups(thresholds ...workloads.Threshold) *engine {
	plan := simplePlan(1, 10*time.Second)
	plan.Thresholds = thresholds
	plan.Phases = append([]workloads.Phase{{Name: "warm", Duration: 5 * time.Second, Warmup: true}}, plan.Phases...)
	plan.Producers = append(plan.Producers, workloads.Producer{Name: "web"})
	e := &engine{plan: plan}
	e.layOutPhases()
	return e
}

// Windows begin with their phase and have only its messages and their group's. Late results count for latency,
// but not for counts.
func TestWindowBounds(t *testing.T) {
	t.Parallel()
	late := windowed("", "max", "<=", 0, "us", 4*time.Second)
	count := windowed("rush", "count", ">=", 0, "", 4*time.Second)
	count.Group = "web"
	windows := twoGroups(late, count).newWindows()
	sample := func(phase, stream, n int, d time.Duration) {
		var s recorder.Tally
		for range n {
			s.Record(recorder.SendLatency, d, 1)
			s.Outcomes[0]++
			s.Completed.Acked++
		}
		for _, w := range windows {
			w.add(phase, stream, "", &s)
		}
	}
	end := func(at time.Duration, last bool) {
		for _, w := range windows {
			w.end(at, last)
		}
	}
	sample(0, 0, 1, time.Hour) // warm-up
	end(5*time.Second, false)
	sample(1, 1, 7, 3*time.Millisecond)
	sample(1, 0, 90, time.Millisecond) // of the other group
	end(9*time.Second, false)
	sample(1, 1, 5, time.Millisecond)
	end(13*time.Second, false)
	sample(1, 1, 1, 8*time.Millisecond) // the phase ends at 15 s, this window at 17 s
	end(16*time.Second, false)
	sample(1, 1, 1, 20*time.Millisecond)
	end(17*time.Second, false)
	end(18*time.Second, true)
	if w := windows[0]; !w.hasSamples || w.worst < 19_900 || w.worst > 20_100 || w.worstEnd != 17*time.Second {
		t.Errorf("longest is %g µs at %s", w.worst, w.worstEnd)
	}
	if w := windows[1]; !w.hasSamples || w.worst != 5 || w.worstEnd != 13*time.Second {
		t.Errorf("fewest are %g at %s", w.worst, w.worstEnd)
	}
}

// Results after the end of a phase belong to its last window.
func TestWindowsEndWithTheirPhase(t *testing.T) {
	t.Parallel()
	w := twoGroups(windowed("rush", "errorRate", "<=", 0.01, "ratio", 5*time.Second)).newWindows()[0]
	for _, until := range []struct {
		seconds time.Duration
		outcome driver.Outcome
		n       int64
	}{{10, driver.Acked, 1000}, {15, driver.Acked, 999}, {20, driver.Timeout, 1}, {25, driver.Acked, 0}} {
		responses := recorder.Tally{Used: true}
		responses.Outcomes[until.outcome] = until.n
		w.add(1, 0, "", &responses)
		w.end(until.seconds*time.Second, until.seconds == 25)
	}
	if got, want := w.result(), (results.Threshold{Actual: "0.10% in the 5s until 15s", Passed: true}); got.Actual != want.Actual || got.Passed != want.Passed {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// A window without any success fails a latency threshold, however good the others are. A window with hardly any
// messages leaves it unproven, unless all of them are within the limit.
func TestWindowsWithoutSuccesses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		acked, rejected int // in the second window
		want            results.Threshold
	}{
		{0, 100, results.Threshold{Actual: "n/a: 100% of the messages had errors in the 4s until 13s"}},
		{9, 91, results.Threshold{Actual: "n/a: 91.0% of the messages had errors in the 4s until 13s"}},
		{9, 1, results.Threshold{Actual: "1 ms in the 4s until 9s", Passed: true}}, // which p90 leaves out of account
		{0, 9, results.Threshold{Actual: "1 ms in the 4s until 9s; windows with slower messages, but too few samples: 1"}},
		{9, 0, results.Threshold{Actual: "1 ms in the 4s until 9s", Passed: true}},
		{0, 0, results.Threshold{Actual: "1 ms in the 4s until 9s", Passed: true}},
	} {
		e := twoGroups(windowed("", "p90", "<=", 2000, "us", 4*time.Second))
		e.plan.Producers[1].Request = true
		w := e.newWindows()[0]
		requested := recorder.Tally{Used: true, Outcomes: [driver.NumOutcomes]int64{driver.Acked: 50, driver.Rejected: 50}} // is in no latency of sends
		for i, n := range []struct{ acked, rejected int }{{100, 0}, {c.acked, c.rejected}, {100, 0}} {
			var s recorder.Tally
			for range n.acked {
				s.Record(recorder.SendLatency, time.Millisecond, 1)
			}
			for range n.rejected {
				s.Record(recorder.SendError, time.Millisecond, 1)
			}
			s.Outcomes[driver.Acked], s.Outcomes[driver.Rejected] = int64(n.acked), int64(n.rejected)
			w.add(1, 0, "", &s)
			w.add(1, 1, "", &requested)
			w.end(time.Duration(9+4*i)*time.Second, false)
		}
		if got := w.result(); got.Actual != c.want.Actual || got.Passed != c.want.Passed {
			t.Errorf("%d acknowledged, %d rejected: %+v, want %+v", c.acked, c.rejected, got, c.want)
		}
	}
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
