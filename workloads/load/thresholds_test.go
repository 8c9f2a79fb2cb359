package load

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// windowed is a threshold on sends that has to hold in each window.
func windowed(phase, metric, cmp string, value float64, unit string, length time.Duration) workloads.Threshold {
	return workloads.Threshold{Phase: phase, Op: results.OpSend, Metric: metric, Cmp: cmp, Value: value, Unit: unit, Window: length}
}

// TestWindowsFindTheStall: over ten seconds a stall of half a second is little;
// in its own window it is much. What is completed in a window counts for it.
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
		{windowed("rush", "p90", "<=", 2000, "us", 0), "1ms", "", true},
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

// twoGroups are an engine of two groups and phases that does not run.
func twoGroups(thresholds ...workloads.Threshold) *engine {
	plan := simplePlan(1, 10*time.Second)
	plan.Thresholds = thresholds
	plan.Phases = append([]workloads.Phase{{Name: "warm", Duration: 5 * time.Second, Warmup: true}}, plan.Phases...)
	plan.Producers = append(plan.Producers, workloads.Producer{Name: "web"})
	return &engine{plan: plan, phases: spans(plan)}
}

// TestWindowBounds: windows begin with their phase and have its messages and
// its group's alone; what comes late is judged, but not counted.
func TestWindowBounds(t *testing.T) {
	t.Parallel()
	late := windowed("", "max", "<=", 0, "us", 4*time.Second)
	count := windowed("rush", "count", ">=", 0, "", 4*time.Second)
	count.Group = "web"
	windows := twoGroups(late, count).newWindows()
	sample := func(phase, stream, n int, d time.Duration) {
		var s tally
		for range n {
			s.record(sendLatency, d, 1)
			s.outcomes[0]++
			s.completed.acked++
		}
		for _, w := range windows {
			w.add(phase, stream, &s)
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
	if w := windows[0]; !w.judged || w.worst < 19_900 || w.worst > 20_100 || w.when != 17*time.Second {
		t.Errorf("longest is %g µs at %s", w.worst, w.when)
	}
	if w := windows[1]; !w.judged || w.worst != 5 || w.when != 13*time.Second {
		t.Errorf("fewest are %g at %s", w.worst, w.when)
	}
}

// TestWindowsEndWithTheirPhase: what is answered after the end of a phase counts with the last
// window of the phase, and is not a window of its own.
func TestWindowsEndWithTheirPhase(t *testing.T) {
	t.Parallel()
	w := twoGroups(windowed("rush", "errorRate", "<=", 0.01, "ratio", 5*time.Second)).newWindows()[0]
	for _, until := range []struct {
		seconds time.Duration
		outcome driver.Outcome
		n       int64
	}{{10, driver.Acked, 1000}, {15, driver.Acked, 999}, {20, driver.Timeout, 1}, {25, driver.Acked, 0}} {
		answers := tally{used: true}
		answers.outcomes[until.outcome] = until.n
		w.add(1, 0, &answers)
		w.end(until.seconds*time.Second, until.seconds == 25)
	}
	if got, want := w.result(), (results.Threshold{Actual: "0.1% in the 5s until 15s", Passed: true}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// TestWindowsWithoutAnswers: a stretch without any answers misses a threshold on
// latency, however good the others are. A stretch with hardly any messages does not.
func TestWindowsWithoutAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		acked, refused int // in the second stretch
		want           results.Threshold
	}{
		{0, 100, results.Threshold{Actual: "not answered: 100% of the messages had errors in the 4s until 13s"}},
		{9, 91, results.Threshold{Actual: "not answered: 91% of the messages had errors in the 4s until 13s"}},
		{9, 1, results.Threshold{Actual: "1ms in the 4s until 9s", Passed: true}}, // which p90 leaves out of account
		{0, 9, results.Threshold{Actual: "1ms in the 4s until 9s", Passed: true}},
		{0, 0, results.Threshold{Actual: "1ms in the 4s until 9s", Passed: true}},
	} {
		e := twoGroups(windowed("", "p90", "<=", 2000, "us", 4*time.Second))
		e.plan.Producers[1].Request = true
		w := e.newWindows()[0]
		asked := tally{used: true, outcomes: [driver.NumOutcomes]int64{driver.Acked: 50, driver.Rejected: 50}} // is in no latency of sends
		for i, n := range []struct{ acked, refused int }{{100, 0}, {c.acked, c.refused}, {100, 0}} {
			var s tally
			for range n.acked {
				s.record(sendLatency, time.Millisecond, 1)
			}
			for range n.refused {
				s.record(sendError, time.Millisecond, 1)
			}
			s.outcomes[driver.Acked], s.outcomes[driver.Rejected] = int64(n.acked), int64(n.refused)
			w.add(1, 0, &s)
			w.add(1, 1, &asked)
			w.end(time.Duration(9+4*i)*time.Second, false)
		}
		if got := w.result(); got != c.want {
			t.Errorf("%d acknowledged, %d refused: %+v, want %+v", c.acked, c.refused, got, c.want)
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

// TestThresholdsOfFaults: all faults of a kind have to meet a limit. A fault whose gap
// does not end meets none.
func TestThresholdsOfFaults(t *testing.T) {
	t.Parallel()
	run := &results.Run{}
	for _, one := range []struct {
		action string
		back   time.Duration
	}{{"kill", 300 * ms}, {"kill", 1000 * ms}, {"kill", 200 * ms}, {"stop", never}, {"stop", 200 * ms}} {
		f := results.Fault{Action: one.action, Gap: map[string]int64{}}
		o := outage{back: one.back, detected: never, elected: never, switched: never, published: never, learned: never, end: 2 * time.Second}
		o.seen().decompose(&f, 0, o.end, func(int) string { return "billing" })
		if ended := f.Step(results.StepAcknowledged) != nil; ended != (one.back != never) {
			t.Errorf("%s, back after %s: acknowledged again: %v", one.action, one.back, ended)
		}
		run.Faults = append(run.Faults, f)
	}
	plan, want := &workloads.Plan{}, []results.Threshold{}
	for _, c := range []struct {
		fault, gap string
		limit      float64
		actual     string
		passed     bool
	}{
		{"kill", "server", 1001e3, "1.001s", true}, {"kill", "server", 1e6, "1.001s", false}, {"kill", "consume", 2e6, "1.013s", true},
		{"stop", "server", 9e6, "it did not end", false}, {"stop", "read", 9e6, "it did not end", false},
		{"stop", "client", 9e6, "it did not end", false}, {"stop", "consume", 9e6, "it did not end", false},
		{"freeze", "server", 9e6, "no samples", false},
	} {
		plan.Thresholds = append(plan.Thresholds, workloads.Threshold{Text: c.fault, Fault: c.fault, Metric: c.gap, Cmp: "<=", Value: c.limit, Unit: "us"})
		want = append(want, results.Threshold{Expression: c.fault, Actual: c.actual, Passed: c.passed})
	}
	e := &engine{plan: plan, collector: &collector{windows: make([]*window, len(want))}}
	if diff := cmp.Diff(want, e.thresholds(run)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
