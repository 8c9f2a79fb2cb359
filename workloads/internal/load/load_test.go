package load

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// run runs cfg in a bubble of its own and passes the result to check. The bubble only
// ends if all goroutines have.
func run(t *testing.T, cfg Config, tg *target, check func(*results.Run)) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		r, err := Run(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if tg.open != 0 {
			t.Errorf("%d producers and consumers were not closed", tg.open)
		}

		check(r)
		possible := map[string]bool{}
		for _, m := range (&results.Record{Run: *r}).Metrics() {
			if !possible[m.Name] {
				for _, p := range PossibleMetrics(cfg.Plan, m.Name) {
					possible[p.Name] = true
				}
			}
			if !possible[m.Name] {
				t.Errorf("the run has a metric %s, and its plan cannot have one", m.Name)
			}
		}
	})
}

func operation(t *testing.T, r *results.Run, phase, op string) results.Operation {
	t.Helper()

	for _, p := range r.Phases {
		for _, o := range p.Operations {
			if p.Name == phase && o.Name == op {
				return o
			}
		}
	}

	t.Fatalf("no operation %s in phase %s: %+v", op, phase, r.Phases)
	return results.Operation{}
}

// every plants deed at the n-th message of each hundred.
func every(deeds map[int64]anomaly) func(*driver.Message) anomaly {
	return func(m *driver.Message) anomaly { return deeds[m.Sequence%100] }
}

func TestPlantAndFind(t *testing.T) {
	t.Parallel()

	const sent = 1000
	clean := results.Ledger{Sent: sent, Acked: sent, Received: sent, Violations: []results.Violation{}}
	for _, c := range []struct {
		name  string
		plant map[int64]anomaly
		kind  string
		want  func(l *results.Ledger)
	}{
		{"nothing", nil, "", func(*results.Ledger) {}},
		{"losses", map[int64]anomaly{7: lose, 50: lose}, results.KindLost, func(l *results.Ledger) {
			l.Lost = 20
			l.Received = sent - 20
		}},
		{"duplicates", map[int64]anomaly{3: duplicate}, results.KindDuplicated, func(l *results.Ledger) { l.Duplicated = 10 }},
		{"corruption of content", map[int64]anomaly{9: corrupt}, results.KindCorrupt, func(l *results.Ledger) { l.Corrupt = 10 }},
		{"corruption of identity", map[int64]anomaly{9: damage}, results.KindCorrupt, func(l *results.Ledger) { l.Corrupt = 10 }},
		{"swaps", map[int64]anomaly{11: delay}, results.KindOutOfOrder, func(l *results.Ledger) { l.OutOfOrder = 10 }},
		{"lost acknowledgements", map[int64]anomaly{13: loseAck}, "", func(l *results.Ledger) {
			l.Unknown = 10
			l.Acked = sent - 10
			l.UnknownReceived = 10
		}},
		{"rejections", map[int64]anomaly{17: reject}, "", func(l *results.Ledger) {
			l.Failed = 10
			l.Acked = sent - 10
			l.Received = sent - 10
		}},
		{"late flushes", map[int64]anomaly{19: flushLate}, "", func(l *results.Ledger) {
			l.Failed = 10
			l.Acked = sent - 10
			l.FailedReceived = 10
		}},
		{"foreign messages", map[int64]anomaly{21: foreign}, results.KindForeign, func(l *results.Ledger) { l.Foreign = 10 }},
		{"messages never sent", map[int64]anomaly{21: phantom}, results.KindForeign, func(l *results.Ledger) { l.Foreign = 10 }},
		{"everything", map[int64]anomaly{2: lose, 5: duplicate, 9: corrupt, 11: delay, 13: loseAck, 17: reject, 23: foreign},
			"", func(l *results.Ledger) {
				*l = results.Ledger{
					Sent: sent, Acked: sent - 20, Failed: 10, Unknown: 10, Received: sent - 20, Lost: 10, Duplicated: 10,
					OutOfOrder: 10, Corrupt: 10, Foreign: 10, UnknownReceived: 10,
				}
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			tg := newTarget()
			plan := simplePlan(500, 2*time.Second)
			tg.plant = every(c.plant)
			plan.Thresholds = []workloads.Threshold{{Text: "outOfOrder == 0", Metric: "outOfOrder", Cmp: "=="}}

			run(t, configOf(tg, plan), tg, func(r *results.Run) {
				want := clean
				c.want(&want)

				got := r.Ledger
				for i, n := range []results.Count{results.Counted(0), results.Counted(0), results.Counted(want.Lost), {}, {}} {
					if check := results.ConsistencyChecks[i]; !cmp.Equal(got.Count(check), n) {
						t.Errorf("%s (-want +got):\n%s", check, cmp.Diff(n, got.Count(check)))
					}
				}

				violations := slices.DeleteFunc(slices.Clone(got.Violations), func(v results.Violation) bool {
					return slices.Contains(results.ConsistencyChecks, v.Kind)
				})

				got.Violations = nil
				want.Violations = nil
				got.Groups = nil
				got.Consistency = results.Consistency{}
				if d := cmp.Diff(want, got); d != "" {
					t.Errorf("ledger (-want +got):\n%s", d)
				}
				if total := int(got.Lost + got.Duplicated + got.OutOfOrder + got.Corrupt + got.Foreign); len(violations) != min(total,
					results.MaxViolations) {
					t.Errorf("%d violations are named, %d counted", len(violations), total)
				}

				for _, v := range violations {
					if c.kind != "" && v.Kind != c.kind {
						t.Errorf("violation %+v, want kind %s", v, c.kind)
					}
				}

				if passed := r.Thresholds[0].Passed; passed != (got.OutOfOrder == 0) {
					t.Errorf("threshold outOfOrder == 0: passed %v with %d", passed, got.OutOfOrder)
				}
			})
		})
	}
}

// TestViolationsAreNamed shows that a planted loss is found under its own name and place.
func TestViolationsAreNamed(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(100, time.Second)
	plan.Producers[0].Count = 2

	var intended time.Time
	tg.plant = func(m *driver.Message) anomaly {
		if m.Producer == 1 && m.Sequence == 20 {
			intended = m.Intended
			return lose
		}
		return noAnomaly
	}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if len(r.Ledger.Violations) != 2 || r.Ledger.Violations[1].Kind != results.KindSkippedOffset {
			t.Fatalf("violations: %+v", r.Ledger.Violations)
		}

		v := r.Ledger.Violations[0]
		if v.Offset < 40 || v.Offset > 42 { // two producers in turn
			t.Errorf("offset %d, want the one acknowledged, about 41", v.Offset)
		}

		v.Offset = 0
		want := results.Violation{Kind: results.KindLost, Group: "billing", Producer: 1, Sequence: 20, Broker: "broker-a", Queue: 3}
		want.Details = results.Details{Topic: "orders", SentAt: intended.UTC()}
		if v != want {
			t.Errorf("violation %+v, want %+v", v, want)
		}
	})
}

// This guards against coordinated omission: while the broker stalls for a second, a message due 300 ms into the
// stall waits 700 ms, whether or not the generator could have sent it.
func TestStallShowsInLatency(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name  string
		slots int
	}{{"slots to spare", 2000}, {"slots run out", 100}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			tg := newTarget()
			plan := simplePlan(1000, 10*time.Second)
			plan.Producers[0].MaxInFlight = c.slots
			var begin time.Time
			tg.stall = func(at time.Time) time.Duration {
				if begin.IsZero() {
					begin = at
				}
				if in := at.Sub(begin) - 4*time.Second; in >= 0 && in < time.Second {
					return time.Second - in
				}
				return 0
			}

			run(t, configOf(tg, plan), tg, func(r *results.Run) { checkStall(t, r, c.slots) })
		})
	}
}

func checkStall(t *testing.T, r *results.Run, slots int) {
	send := operation(t, r, "rush", results.OpSend)
	if send.Planned != 10_000 || send.Count+send.Errors["dropped"] != send.Planned {
		t.Errorf("planned %d, acknowledged %d, dropped %d", send.Planned, send.Count, send.Errors["dropped"])
	}

	if slots == 100 {
		if d := send.Errors["dropped"]; d < 890 || d > 910 || r.Generator.Dropped != d {
			t.Errorf("dropped %d (generator: %d), want about 900: a full second less 100 slots", d, r.Generator.Dropped)
		}
		if r.Verdict.Status != results.Valid {
			t.Errorf("verdict %+v, but the target has caused the drops", r.Verdict)
		}
		return
	}

	// A tenth of the messages are due during the stall and wait 500 ms on average.
	if p99 := *send.Latency.P99; p99 < 850_000 || p99 > 950_000 {
		t.Errorf("p99 is %d µs, want about 900 ms", p99)
	}
	if send.Latency.Max < 990_000 || *send.Latency.P50 > 1100 {
		t.Errorf("max %d, p50 %d", send.Latency.Max, *send.Latency.P50)
	}
	if e2e := operation(t, r, "rush", results.OpReceive); *e2e.Latency.P99 < 850_000 {
		t.Errorf("end to end p99 is %d µs, want about 900 ms", *e2e.Latency.P99)
	}
}

// A stall of the generator shows in the latency from the intended time, and makes the run invalid.
func TestLateCallsCount(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(100, 2*time.Second)
	cfg := configOf(tg, plan)
	cfg.Clock = plainClock{late: 5 * time.Millisecond}

	run(t, cfg, tg, func(r *results.Run) {
		send := operation(t, r, "rush", results.OpSend)
		if p50 := *send.Latency.P50; p50 < 5900 || p50 > 6100 {
			t.Errorf("latency from the intended time: p50 %d µs, want about 6000", p50)
		}
		if p50 := *send.ServiceTime.P50; p50 < 990 || p50 > 1010 {
			t.Errorf("service time: p50 %d µs, want about 1000", p50)
		}
		if p99 := *r.Generator.Lateness.P99; p99 < 4990 || p99 > 5100 {
			t.Errorf("lateness p99 %d µs, want about 5000", p99)
		}
		if r.Verdict.Status != results.Invalid || !strings.Contains(r.Verdict.Reasons[0].Text, "could not keep its schedule") {
			t.Errorf("verdict %+v", r.Verdict)
		}
	})
}

// stallingClock is a clock on which the generator stalls once.
type stallingClock struct {
	plainClock
	from, to time.Time
}

func (c stallingClock) SleepUntil(t time.Time, done <-chan struct{}) {
	if !t.Before(c.from) && t.Before(c.to) {
		t = c.to
	}
	c.plainClock.SleepUntil(t, done)
}

// If a threshold fails only because the generator was briefly late, the target is not blamed, unless it was
// slow too.
func TestMissedByGeneratorLag(t *testing.T) {
	t.Parallel()

	midnight := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // when bubbles begin
	for _, c := range []struct {
		name          string
		late, stalled bool
		want          results.Status
	}{{"generator", true, false, results.Invalid}, {"target", false, true, results.Valid}, {"both", true, true, results.Valid}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			tg := newTarget()
			plan := simplePlan(1000, 10*time.Second)
			plan.Thresholds = []workloads.Threshold{
				windowed("rush", "p90", "<=", 10_000, "us", 250*time.Millisecond), windowed("rush", "p99.9", "<=", 10_000, "us", 0),
			}
			cfg := configOf(tg, plan)
			if c.late {
				cfg.Clock = stallingClock{from: midnight.Add(4100 * time.Millisecond), to: midnight.Add(4150 * time.Millisecond)}
			}

			if c.stalled {
				tg.stall = func(at time.Time) time.Duration {
					if in := at.Sub(midnight) - 7100*time.Millisecond; in >= 0 && in < 50*time.Millisecond {
						return 50*time.Millisecond - in
					}
					return 0
				}
			}

			run(t, cfg, tg, func(r *results.Run) {
				if r.Thresholds[0].Passed || r.Thresholds[1].Passed {
					t.Errorf("thresholds %+v", r.Thresholds)
				}
				if blamed := strings.Contains(strings.Join(results.Texts(r.Verdict.Reasons), "\n"),
					"only because the generator was late, by"); r.Verdict.Status != c.want || blamed != (c.want == results.Invalid) {
					t.Errorf("verdict %+v", r.Verdict)
				}
			})
		})
	}
}

func TestPointsAddUp(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(200, 3*time.Second)
	tg.plant = every(map[int64]anomaly{5: reject, 6: loseAck})
	tg.lagging = 42
	plan.Phases = slices.Insert(plan.Phases, 0, workloads.Phase{
		Name: "warm-up", Duration: 2 * time.Second, Warmup: true, Arrivals: plan.Phases[0].Arrivals,
	})
	sink := &memorySink{}
	var last results.Snapshot
	cfg := configOf(tg, plan)
	cfg.Out = sink
	cfg.Progress = func(s results.Snapshot) { last = s }

	run(t, cfg, tg, func(r *results.Run) {
		var sum results.OpPoint
		for _, p := range sink.points[:5] {
			o := p.Ops[results.OpSend]
			sum.Planned += o.Planned
			if o.Planned != 200 || p.SpanMillis != 1000 || p.Lag["billing"] != 42 {
				t.Errorf("point %+v", p)
			}
		}

		for _, p := range sink.points {
			sum.Count += p.Ops[results.OpSend].Count
			sum.Errors += p.Ops[results.OpSend].Errors
		}

		if want := (results.OpPoint{Planned: 1000, Count: 980, Errors: 20}); sum != want {
			t.Errorf("timeline adds up to %+v, want %+v", sum, want)
		}
		if a, b := sink.points[0].Phase, sink.points[4].Phase; a != "warm-up" || b != "rush" {
			t.Errorf("phases of the points: %s … %s", a, b)
		}

		warm := operation(t, r, "warm-up", results.OpSend)
		rush := operation(t, r, "rush", results.OpSend)
		if warm.Count != 392 || rush.Count != 588 || rush.Errors["SERVICE_NOT_AVAILABLE"] != 6 || rush.Errors["timeout"] != 6 {
			t.Errorf("warm-up %+v\nrush %+v", warm, rush)
		}
		if n := sink.intervals[results.LogSend].TotalCount(); n != 980 {
			t.Errorf("interval log %s holds %d, want 980", results.LogSend, n)
		}
		if n := sink.intervals[results.LogSendError].TotalCount(); n != 20 {
			t.Errorf("interval log %s holds %d, want 20", results.LogSendError, n)
		}
		if p50 := *rush.ErrorLatency.P50; rush.ErrorLatency.Count != 12 || p50 < 990 {
			t.Errorf("failures have latencies too: %+v", rush.ErrorLatency)
		}
		if last.Total.Acked != 980 || last.Total.Errors != 20 || last.Outcomes["timeout"] != 10 || last.Phases != 3 || !last.Draining {
			t.Errorf("last snapshot %+v", last)
		}
	})
}

func TestTagsAndGroups(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(1000, time.Second)
	plan.Producers[0].Tags = []workloads.Tag{{Name: "paid", Weight: 1}, {Name: "open", Weight: 1}}
	plan.Consumers = []workloads.Consumer{
		{Name: "all", Topic: "orders", Members: 2, Tags: "*", Threads: 2},
		{Name: "paid", Topic: "orders", Members: 1, Tags: "paid || refunded", Threads: 1},
	}
	var paid, lost int64
	tg.plant = func(m *driver.Message) anomaly { // runs one at a time: the bubble's clock orders it
		if m.Tag == "paid" {
			paid++
		}

		switch {
		case m.Sequence == 500 && m.Tag != "paid":
			return misroute
		case m.Sequence == 501 || m.Sequence == 502:
			lost++
			if m.Tag == "paid" {
				lost++ // by both groups
			}
			return lose
		}

		return noAnomaly
	}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if want := 1000 + paid - lost; r.Ledger.Received != want || r.Ledger.Lost != lost || r.Ledger.Duplicated != 0 {
			t.Errorf("received %d (want %d), lost %d (want %d), duplicated %d", r.Ledger.Received, want, r.Ledger.Lost, lost,
				r.Ledger.Duplicated)
		}

		receive := operation(t, r, "rush", results.OpReceive)
		if receive.Planned != 1000+paid || receive.Count != 1000+paid-lost {
			t.Errorf("receive: planned %d, count %d; paid %d", receive.Planned, receive.Count, paid)
		}

		for _, v := range r.Ledger.Violations {
			if v.Sequence == 500 && (v.Kind != results.KindMisrouted || v.Group != "paid") {
				t.Errorf("violation %+v", v)
			}
		}
	})
}

func TestProcessingTimeIsKept(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(100, time.Second)
	plan.Consumers[0].Processing = workloads.Dist{Kind: workloads.DistFixed, A: 20_000}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		// One worker, 20 ms each: the last of 100 messages begins after 99 × 20 ms,
		// having been due at 990 ms.
		e2e := operation(t, r, "rush", results.OpReceive).Latency
		if e2e.Max < 980_000 || e2e.Max > 1_000_000 {
			t.Errorf("end to end max %d µs, want about 991 ms", e2e.Max)
		}
	})
}

func TestThresholds(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(500, 4*time.Second)
	tg.plant = every(map[int64]anomaly{5: reject, 6: lose})

	want := []results.Threshold{}
	for _, c := range []struct {
		t      workloads.Threshold
		actual string
		passed bool
	}{
		{workloads.Threshold{Phase: "rush", Op: "send", Metric: "p99", Cmp: "<=", Value: 1000, Unit: "us"}, "1 ms", true},
		{workloads.Threshold{Op: "send", Metric: "p99", Cmp: "<", Value: 900, Unit: "us"}, "1 ms", false},
		{workloads.Threshold{Op: "send", Metric: "count", Cmp: "==", Value: 1980}, "1980", true},
		{workloads.Threshold{Op: "send", Metric: "rate", Cmp: ">=", Value: 495, Unit: "/s"}, "495/s of 500/s offered", true},
		{workloads.Threshold{Op: "send", Metric: "errorRate", Cmp: "<=", Value: 0.01, Unit: "ratio"}, "1%", true},
		{workloads.Threshold{Op: "send", Metric: "errorRate", Cmp: "<", Value: 0.01, Unit: "ratio"}, "1%", false},
		{workloads.Threshold{Op: "send", Metric: "p99.9", Cmp: "<", Value: 1e6, Unit: "us"},
			"n/a: 1% of the messages had errors", false},
		{workloads.Threshold{Op: "send", Metric: "max", Cmp: "<", Value: 1e6, Unit: "us"}, "n/a: 1% of the messages had errors", false},
		{workloads.Threshold{Op: "receive", Metric: "p90", Cmp: "<", Value: 1e6, Unit: "us"}, "1 ms", true},
		{workloads.Threshold{Op: "receive", Metric: "max", Cmp: "<", Value: 1e6, Unit: "us"},
			"not received: 1.01% of the messages", false},
		{workloads.Threshold{Op: "receive", Metric: "p99.9", Cmp: "<", Value: 1e6, Unit: "us", Window: 2 * time.Second},
			"not received: 1.01% of the messages", false},
		{workloads.Threshold{Op: "send", Metric: "p99.99", Cmp: "<", Value: 1e6, Unit: "us"},
			"p99.99 needs 10000 samples, and there are 2000", false},
		{workloads.Threshold{Phase: "drain", Op: "send", Metric: "p50", Cmp: "<", Value: 1e6, Unit: "us"}, "not measured", false},
		{workloads.Threshold{Op: "receive", Metric: "count", Cmp: "!=", Value: 1980}, "1960", true},
		{workloads.Threshold{Metric: "lost", Cmp: "==", Value: 0}, "20", false},
		{workloads.Threshold{Metric: "duplicated", Cmp: "==", Value: 0}, "0", true},
	} {
		c.t.Text = fmt.Sprintf("%s.%s.%s %s %v", c.t.Phase, c.t.Op, c.t.Metric, c.t.Cmp, c.t.Value)
		plan.Thresholds = append(plan.Thresholds, c.t)
		want = append(want, results.Threshold{Expression: c.t.Text, Actual: i18n.Plain(c.actual), Passed: c.passed})
	}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if d := cmp.Diff(want, r.Thresholds,
			cmpopts.IgnoreFields(results.Threshold{}, "Actual.Code", "Actual.Args", "Open", "Advice"),
			cmpopts.IgnoreFields(results.Threshold{}, "Operation", "Phase")); d != "" { // the oracle checks these
			t.Errorf("(-want +got):\n%s", d)
		}
	})
}

// TestUsersDoNotSpin: when nobody can be reached, users do not use up the machine.
func TestUsersDoNotSpin(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(1, time.Second)
	tg.service = 10 * time.Microsecond
	tg.plant = func(*driver.Message) anomaly { return unsent }
	plan.Phases[0].Arrivals[0] = workloads.Arrivals{Producer: "shop", Process: workloads.Closed, Concurrency: 2}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if n := operation(t, r, "rush", results.OpSend).Planned; n < 190 || n > 202 {
			t.Errorf("two users tried %d times in a second, want 200", n)
		}
	})
}

// Deliveries of unacknowledged messages do not offset lost ones.
func TestLossesShowInErrorRate(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(500, 2*time.Second)
	tg.plant = every(map[int64]anomaly{2: lose, 13: loseAck, 19: flushLate})
	plan.Thresholds = []workloads.Threshold{
		{Text: "receive.errorRate <= 0%", Op: results.OpReceive, Metric: "errorRate", Cmp: "<=", Unit: "ratio"},
	}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if got := r.Thresholds[0]; got.Passed || got.Actual.Text != "1%" {
			t.Errorf("%+v, want 1%%", got)
		}
	})
}

// A driver without an Admin and without a Protocol runs a plain workload.
func TestRunWithoutAdmin(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	tg.plant = every(map[int64]anomaly{7: reject})
	cfg := configOf(tg, simplePlan(100, 2*time.Second))
	cfg.Driver = struct{ driver.Driver }{tg}
	cfg.Admin = nil

	run(t, cfg, tg, func(r *results.Run) {
		l := r.Ledger
		errs := operation(t, r, "rush", results.OpSend).Errors
		if r.Verdict.Status != results.Valid || l.Sent != 200 || l.Received != l.Acked || l.Lost+l.Left != 0 {
			t.Errorf("verdict %+v, ledger %+v", r.Verdict, l)
		}
		if l.Failed == 0 || errs["code 14"] != l.Failed {
			t.Errorf("%d failed, errors %v", l.Failed, errs)
		}
	})
}

func TestPlanNeedsAdmin(t *testing.T) {
	t.Parallel()
	cfg := configOf(newTarget(), simplePlan(100, time.Second))
	cfg.Admin = nil
	cfg.Plan.Phases[0].Events = []workloads.Event{{Rewind: &workloads.Rewind{Group: "billing", First: true}}}
	if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "needs rewinds") {
		t.Errorf("got %v", err)
	}
}

func TestFewSamplesAreNoted(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	run(t, configOf(tg, simplePlan(50, time.Second)), tg, func(r *results.Run) {
		send := operation(t, r, "rush", results.OpSend)
		if send.Latency.P50 == nil || send.Latency.P90 == nil || send.Latency.P99 != nil || send.Latency.P999 != nil {
			t.Errorf("latency of 50 messages %+v", send.Latency)
		}
		if v := r.Verdict; v.Status != results.Valid || len(v.Reasons) != 1 ||
			!strings.Contains(v.Reasons[0].Text, "phase rush has only 50 acknowledged messages") {
			t.Errorf("verdict %+v", v)
		}
	})
}
