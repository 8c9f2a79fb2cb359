package accounting

import (
	"fmt"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/recorder"
)

// windowed is a threshold on sends that has to hold in each window.
func windowed(phase, metric, cmp string, value float64, unit string, length time.Duration) workloads.Threshold {
	return workloads.Threshold{Phase: phase, Op: results.OpSend, Metric: metric, Cmp: cmp, Value: value, Unit: unit, Window: length}
}

// judgedWindows passes the windows of a plan to a judge.
type judgedWindows struct {
	*Aggregator
	judge *judge.Judge
}

// twoGroups has two producer groups, of which the second may send requests, and a phase of 10 s after a warm-up of 5 s.
func twoGroups(requests bool, thresholds ...workloads.Threshold) judgedWindows {
	plan := &workloads.Plan{
		Thresholds: thresholds, Producers: []workloads.Producer{{Name: "shop"}, {Name: "web", Request: requests}},
		Phases: []workloads.Phase{
			{Name: "warm", Duration: 5 * time.Second, Warmup: true}, {Name: "rush", Duration: 10 * time.Second},
			{Name: "drain", Duration: 10 * time.Second, Drain: true},
		},
	}

	return judgedWindows{
		New(Config{Layout: layout.New(layout.Config{Plan: plan, Generators: 1}), Timeline: layout.NewTimeline(plan)}),
		judge.New(&history.Setup{Plan: plan}),
	}
}

func (w judgedWindows) end(at time.Duration, last bool) {
	w.now = at
	w.Collect(last, func(threshold int, window *history.Window) {
		w.judge.Add(&history.Entry{Window: w.judge.MeasureWindow(threshold, window)})
	})
}

func (w judgedWindows) result(threshold int) results.Threshold {
	m := judge.Measurement{Case: judge.Case{Plan: w.plan, Run: new(results.Run), Samples: w.Samples}, Judge: w.judge}
	m.Conclude()
	return m.Run.Thresholds[threshold]
}

// Windows begin with their phase and have only its messages and their group's. Late results count for latency,
// but not for counts.
func TestWindowBounds(t *testing.T) {
	t.Parallel()

	late := windowed("", "max", "<=", 0, "us", 4*time.Second)
	count := windowed("rush", "count", ">=", 0, "", 4*time.Second)
	count.Group = "web"
	w := twoGroups(false, late, count)
	sample := func(phase, stream, n int, d time.Duration) {
		var s recorder.Tally
		for range n {
			s.Record(recorder.SendLatency, d, 1)
			s.Outcomes[0]++
			s.Completed.Acked++
		}
		w.addTally(phase, stream, "b", &s)
	}

	sample(0, 0, 1, time.Hour) // warm-up
	w.end(5*time.Second, false)
	sample(1, 1, 7, 3*time.Millisecond)
	sample(1, 0, 90, time.Millisecond) // of the other group
	w.end(9*time.Second, false)
	sample(1, 1, 5, time.Millisecond)
	w.end(13*time.Second, false)
	sample(1, 1, 1, 8*time.Millisecond) // the phase ends at 15 s, this window at 17 s
	w.end(16*time.Second, false)
	sample(1, 1, 1, 20*time.Millisecond)
	w.end(17*time.Second, false)
	w.end(18*time.Second, true)
	if got := w.result(0).Actual; got.Text != "20.0 ms in the 4s until 17s" {
		t.Errorf("longest is %s", got)
	}
	if got := w.result(1).Actual; got.Text != "5 in the 4s until 13s" {
		t.Errorf("fewest are %s", got)
	}
}

// Results after the end of a phase belong to its last window.
func TestWindowsEndWithTheirPhase(t *testing.T) {
	t.Parallel()

	w := twoGroups(false, windowed("rush", "errorRate", "<=", 0.01, "ratio", 5*time.Second))
	for _, until := range []struct {
		seconds time.Duration
		outcome driver.Outcome
		n       int64
	}{{10, driver.Acked, 1000}, {15, driver.Acked, 999}, {20, driver.Timeout, 1}, {25, driver.Acked, 0}} {
		responses := recorder.Tally{Used: true}
		responses.Outcomes[until.outcome] = until.n
		w.addTally(1, 0, "b", &responses)
		w.end(until.seconds*time.Second, until.seconds == 25)
	}

	if got, want := w.result(0),
		(results.Threshold{Actual: i18n.Plain("0.10% in the 5s until 15s"), Passed: true}); got.Actual.Text != want.Actual.Text ||
		got.Passed != want.Passed {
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
		{0, 100, results.Threshold{Actual: i18n.Plain("n/a: 100% of the messages had errors in the 4s until 13s")}},
		{9, 91, results.Threshold{Actual: i18n.Plain("n/a: 91.0% of the messages had errors in the 4s until 13s")}},
		{9, 1, results.Threshold{Actual: i18n.Plain("1 ms in the 4s until 9s"), Passed: true}}, // which p90 leaves out of account
		{0, 9, results.Threshold{Actual: i18n.Plain("1 ms in the 4s until 9s; windows with slower messages, but too few samples: 1")}},
		{9, 0, results.Threshold{Actual: i18n.Plain("1 ms in the 4s until 9s"), Passed: true}},
		{0, 0, results.Threshold{Actual: i18n.Plain("1 ms in the 4s until 9s"), Passed: true}},
	} {
		w := twoGroups(true, windowed("", "p90", "<=", 2000, "us", 4*time.Second))

		// This tally is in no latency of sends.
		requested := recorder.Tally{Used: true, Outcomes: [driver.NumOutcomes]int64{driver.Acked: 50, driver.Rejected: 50}}
		for i, n := range []struct{ acked, rejected int }{{100, 0}, {c.acked, c.rejected}, {100, 0}} {
			var s recorder.Tally
			for range n.acked {
				s.Record(recorder.SendLatency, time.Millisecond, 1)
			}

			for range n.rejected {
				s.Record(recorder.SendError, time.Millisecond, 1)
			}

			s.Outcomes[driver.Acked] = int64(n.acked)
			s.Outcomes[driver.Rejected] = int64(n.rejected)
			w.addTally(1, 0, "b", &s)
			w.addTally(1, 1, "b", &requested)
			w.end(time.Duration(9+4*i)*time.Second, false)
		}

		if got := w.result(0); got.Actual.Text != c.want.Actual.Text || got.Passed != c.want.Passed {
			t.Errorf("%d acknowledged, %d rejected: %+v, want %+v", c.acked, c.rejected, got, c.want)
		}
	}
}

// TestEarlyDeliveriesCount: messages that came early count as received, though they
// have no delay.
func TestEarlyDeliveriesCount(t *testing.T) {
	t.Parallel()
	var got recorder.Tally
	got.Record(recorder.DeliveryError, -time.Millisecond, 1)
	got.Record(recorder.DeliveryError, time.Millisecond, 2)
	if s := sumOf(results.OpDelivery, &got); s.Count != 3 {
		t.Errorf("%d deliveries, want 3", s.Count)
	}
}

func TestThresholdsSoFar(t *testing.T) {
	t.Parallel()

	w := twoGroups(false,
		workloads.Threshold{Text: "fast", Op: results.OpSend, Metric: "max", Cmp: "<=", Value: 5000, Unit: "us"},
		workloads.Threshold{Text: "once", Metric: "duplicated", Cmp: "=="},
		workloads.Threshold{Text: "all", Metric: "lost", Cmp: "=="},
		workloads.Threshold{Text: "default", Metric: "corrupt", Cmp: "==", Default: true})

	want := func(at time.Duration, duplicated int64, want string) {
		t.Helper()

		w.end(at, false)
		got := ""
		for _, th := range w.judge.SoFar(map[string]int64{"duplicated": duplicated, "corrupt": 0}, w.OpenWindow) {
			got += fmt.Sprintf("%s %t %t %s; ", th.Expression, th.Passed, th.Open, th.Actual)
		}

		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}

	want(time.Second, 0, "fast false true no value yet; once true false 0; all false true at the end; ")
	w.windows[0].tally.Record(recorder.SendLatency, time.Millisecond, 1)
	want(7*time.Second, 2, "fast true false 1 ms; once false false 2; all false true at the end; ")
}
