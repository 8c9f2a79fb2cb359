//go:build e2e || java || soak

package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/drivers/clientgo"
	"rmqbench/workloads/internal/drivers/clientgrpc"
)

const (
	timedAttempts = 3  // runs in which a time may be measured; a count has one
	maxStalled    = 10 // failed runs that are repeated on top of that, because the machine stalled

	// stallLimit is the wait from which on a run proves nothing: it is less than a send's shortest
	// timeout and than the time by which a delayed message is early.
	stallLimit = lateBy / 2
)

// expectExact calls measure until it finds nothing wrong, and fails the test after so many attempts.
// A run during which the machine stalled is no attempt.
func expectExact(t *testing.T, attempts int, measure func() (diffs []string, stall time.Duration)) {
	t.Helper()

	for stalled := 0; ; {
		diffs, stall := measure()
		if len(diffs) == 0 {
			return
		}

		if stall >= stallLimit && stalled < maxStalled {
			stalled++
		} else {
			attempts--
			if attempts == 0 {
				t.Errorf("%s\n(longest stall of the machine: %s)", strings.Join(diffs, "\n"), stall)
				return
			}
		}

		t.Logf("repeating the run (longest stall %s): %v", stall, diffs)
	}
}

// slots bounds the runs that go on at once: the pacer of each has one of the
// scheduler's processors for itself while it sleeps.
var slots = make(chan struct{}, 2)

// hops is how often a send may have to wait for the machine: in the generator,
// in the target and on its way back.
const hops = 3

// eachDriver runs f for both remoting drivers.
func eachDriver(t *testing.T, f func(t *testing.T, name string)) { eachOf(t, remotingDrivers, f) }

// eachOf runs f for each of the drivers. The official clients have data races of their own.
func eachOf(t *testing.T, drivers []string, f func(t *testing.T, name string)) {
	for _, name := range drivers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if harness.Race() && (name == clientgo.Name || name == clientgrpc.Name) {
				t.Skip("the official client has data races of its own: this runs without the race detector")
			}
			slots <- struct{}{}
			defer func() { <-slots }()
			f(t, name)
		})
	}
}

// TestFindsWhatWasPlanted: the ledger has exactly what the target did, and
// names the messages it was done to.
func TestFindsWhatWasPlanted(t *testing.T) {
	t.Parallel()
	for _, s := range countScenarios() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			eachDriver(t, s.testCounts)
		})
	}
}

// crowded is a median send latency that only an overloaded machine causes.
const crowded = 10 * time.Millisecond

// runUncrowded repeats s while the machine is overloaded, as long as the test's deadline allows.
func (s *scenario) runUncrowded(t *testing.T, name string) *report {
	t.Helper()

	for {
		r, err := s.run(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}

		median := r.median()
		if deadline, limited := t.Deadline(); median < crowded || (limited && time.Until(deadline) < 2*time.Minute) {
			return r
		}

		t.Logf("run again: half of the sends took %s or more", median)
	}
}

func (s *scenario) testCounts(t *testing.T, name string) {
	var r *report
	expectExact(t, 1, func() ([]string, time.Duration) {
		r = s.runUncrowded(t, name)
		return s.diffCounts(r), max(r.stall, r.slowest())
	})

	if t.Failed() {
		t.Logf("errors: %v", r.errors())
	}
	if planted := len(r.truth.Planted); s.fault.anomaly != noAnomaly && (planted < 10 || planted > 90) {
		t.Errorf("%d planted, want some tens: more are not named one by one", planted)
	}
	if s.fault.anomaly == swap {
		s.testSwaps(t, r)
	}
}

// testSwaps: what was swapped is out of order in the queue, unless the client
// had itself sent the two the wrong way round, which the swap then undid.
func (s *scenario) testSwaps(t *testing.T, r *report) {
	late := map[message]bool{}
	for _, m := range r.truth.Reordered {
		late[m] = true
	}

	var undone []message
	for _, m := range r.truth.Planted {
		if !late[m] {
			undone = append(undone, m)
		}
		delete(late, m)
	}

	if len(undone) > len(late) {
		t.Errorf("swapped and in order: %v; the client reordered %d", undone, len(late))
	}
	if len(late) > 0 {
		t.Logf("%d messages were reordered by the client itself, and reported", len(late))
	}
}

// Percentiles from the intended time match the calculated ones and are never lower. The machine's own stalls
// are allowed on top.
func TestTimesWhatWasPlanted(t *testing.T) {
	t.Parallel()
	for _, s := range latencyScenarios(true) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			eachDriver(t, s.testTimes)
		})
	}
}

func (s *scenario) testTimes(t *testing.T, name string) { s.checkLatencies(t, name, hops) }

// checkLatencies allows waits times the machine's longest stall.
func (s *scenario) checkLatencies(t *testing.T, name string, waits time.Duration) {
	expectExact(t, timedAttempts, func() ([]string, time.Duration) {
		r := s.runUncrowded(t, name)
		diffs := s.diffCounts(r)
		if acked := r.run.Ledger.Acked; acked != int64(s.rate*s.length.Seconds()) {
			diffs = append(diffs, fmt.Sprintf("%d sends acknowledged of %v a second for %s", acked, s.rate, s.length))
		}
		if len(diffs) > 0 && r.stall < stallLimit {
			t.Fatal(strings.Join(diffs, "\n"))
		}

		return append(diffs, s.diffLatencies(r, waits*r.stall)...), r.stall
	})
}

// TestDelays: delayed messages that miss their time are seen, by how much, and
// those that come too early are counted.
func TestDelays(t *testing.T) {
	t.Parallel()

	for _, s := range delayScenarios() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			if s.op == "" {
				eachDriver(t, s.testEarly)
			} else {
				eachDriver(t, s.testTimes)
			}
		})
	}
}

// testEarly: whether a message comes early is a matter of time. One that the
// machine held up for as long as it was planted to be early is none.
func (s *scenario) testEarly(t *testing.T, name string) {
	expectExact(t, timedAttempts, func() ([]string, time.Duration) {
		r := s.runUncrowded(t, name)
		if len(r.truth.Planted) == 0 {
			t.Fatal("nothing was planted")
		}
		return s.diffCounts(r), r.stall
	})
}

// A target that rejects one send in twenty has no p99, and fails any limit on it.
func TestRejectedRankLast(t *testing.T) {
	t.Parallel()

	s := scenario{name: "refused", rate: 500, length: 2 * time.Second, op: results.OpSend, fault: fault{anomaly: reject, every: 20}}
	s.change = func(p *workloads.Plan) {
		for _, metric := range []string{"p90", "p99"} {
			p.Thresholds = append(p.Thresholds, workloads.Threshold{Op: results.OpSend, Metric: metric, Cmp: "<=", Value: 1e9, Unit: "us"})
		}
	}

	eachDriver(t, func(t *testing.T, name string) {
		r, err := s.run(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}

		intended, call, err := r.latencies(results.OpSend)
		if err != nil {
			t.Fatal(err)
		}

		for _, l := range []*results.Latency{intended, call} {
			if l.P90 == nil || l.P99 != nil || !l.AmongFailures("p99") || l.Failed != int64(len(r.truth.Planted)) {
				t.Errorf("one in twenty was refused: %+v", *l)
			}
		}

		if got := r.run.Thresholds; !got[0].Passed || got[1].Passed || got[1].Actual.Text != "n/a: 5% of the messages had errors" {
			t.Errorf("thresholds on p90 and p99: %+v", got)
		}
	})
}

// A few senders that wait for their responses hardly notice the stall that an open loop reports. The test uses
// p99, because on a busy machine the loop sends too little for the stall to stay out of p99.9.
func TestClosedLoopOmits(t *testing.T) {
	t.Parallel()

	s := latencyScenarios(true)[1]
	eachDriver(t, func(t *testing.T, name string) {
		expectExact(t, timedAttempts, func() (diffs []string, stall time.Duration) {
			stopMeter := startStallMeter()
			l, err := s.closedLoop(t.Context(), name)
			stall = stopMeter()
			if err != nil {
				t.Fatal(err)
			}

			if time.Duration(l.Max)*time.Microsecond < 400*time.Millisecond || l.P99 == nil {
				diffs = append(diffs, fmt.Sprintf("no send met the planted stall: %+v", *l))
			} else if seen := time.Duration(*l.P99) * time.Microsecond; seen >= s.percentiles[0].want/4 {
				diffs = append(diffs, fmt.Sprintf("p99 of a closed loop is %s, of an open one %s", seen, s.percentiles[0].want))
			}

			return diffs, stall
		})
	})
}

// The closed form matches a histogram of the same latencies.
func TestPercentileFormula(t *testing.T) {
	t.Parallel()

	const whole = 10 * time.Second
	holds := map[string]struct {
		hold                 func(time.Duration) time.Duration
		most, length, period time.Duration
	}{
		"stall": {stall(time.Second, 800*time.Millisecond, 0), 800 * time.Millisecond, 800 * time.Millisecond, whole},
		"periodic": {stall(time.Second, 500*time.Millisecond, 5*time.Second), 500 * time.Millisecond, 500 * time.Millisecond,
			5 * time.Second},
		"slow": {slowStart(200*time.Millisecond, 2*time.Second), 200 * time.Millisecond, 2 * time.Second, whole},
	}

	for name, c := range holds {
		h := results.NewHistogram()
		for at := time.Duration(0); at < whole; at += 100 * time.Microsecond {
			if err := h.RecordValue(c.hold(at).Microseconds()); err != nil {
				t.Fatal(err)
			}
		}

		for _, q := range []float64{50, 90, 99, 99.9, 99.99} {
			got := time.Duration(h.ValueAtPercentile(q)) * time.Microsecond
			want := percentile(q, c.most, c.length, c.period)
			if (got - want).Abs() > time.Millisecond {
				t.Errorf("%s: p%v is %s, calculated %s", name, q, got, want)
			}
		}
	}
}

// errors returns how often the load's operations failed, and how.
func (r *report) errors() map[string]map[string]int64 {
	all := map[string]map[string]int64{}
	for _, p := range r.run.Phases {
		for _, o := range p.Operations {
			if len(o.Errors) > 0 {
				all[p.Name+" "+o.Name+" "+o.Group] = o.Errors
			}
		}
	}

	return all
}

// slowest returns the longest service time of an acknowledged send.
func (r *report) slowest() time.Duration {
	_, call, err := r.latencies(results.OpSend)
	if err != nil {
		return 0
	}
	return time.Duration(call.Max) * time.Microsecond
}

// median returns the median service time of sends.
func (r *report) median() time.Duration {
	_, call, err := r.latencies(results.OpSend)
	if err != nil || call.P50 == nil {
		return 0
	}
	return time.Duration(*call.P50) * time.Microsecond
}
