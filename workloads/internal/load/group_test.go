package load

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// TestLeavingWithoutCommit: members leave when the plan says so, even if they cannot commit.
func TestLeavingWithoutCommit(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(10, 2*time.Second)
	tg.closeErr = errors.New("no response")
	plan.Consumers[0].Members = 3
	plan.Phases[0].Events = []workloads.Event{{At: time.Second, Members: map[string]int{"billing": 1}}}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if len(r.Events) != 1 || !strings.HasPrefix(r.Events[0].Result.Text, "1 member now, 3 before; billing-") ||
			r.Verdict.Status != results.Valid {
			t.Errorf("events %+v, %+v", r.Events, r.Verdict)
		}
	})
}

// TestEventsDuringChurn: events happen at their time even while a member is away. That
// member does not come back if its place is taken.
func TestEventsDuringChurn(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(10, 5*time.Second)
	plan.Consumers[0].Members = 2
	plan.Consumers[0].Churn = workloads.Every{Period: 3 * time.Second, For: 1900 * ms}
	plan.Phases[0].Events = []workloads.Event{{At: 3500 * ms, Members: map[string]int{"billing": 1}}}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if len(r.Events) != 2 || r.Events[1].TookMillis > 100 || r.Events[1].Result.Text != "1 member now, 1 before" ||
			!strings.Contains(r.Events[0].Result.Text, "the group was resized") {
			t.Errorf("events %+v", r.Events)
		}
	})
}

// TestJoinWhileBrokerIsDown: they join when it is back, and may wait long for their queues.
func TestJoinWhileBrokerIsDown(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		away    int
		unready bool
		took    int64 // seconds
		result  string
	}{
		{5, false, 5, "3 members now, 1 before"},
		{0, true, 70, "3 members now, 1 before; the run ended before the new members had queues"},
	} {
		tg := newTarget()
		plan := simplePlan(10, 62*time.Second)
		plan.Phases[0].Events = []workloads.Event{{At: 2 * time.Second, Members: map[string]int{"billing": 3}}}
		cfg := configOf(tg, plan)
		begun := sync.Once{}
		cfg.Progress = func(results.Snapshot) {
			begun.Do(func() {
				tg.mu.Lock()
				defer tg.mu.Unlock()
				tg.failingJoins = c.away
				tg.unready = c.unready
			})
		}

		run(t, cfg, tg, func(r *results.Run) {
			if len(r.Events) != 1 || r.Events[0].TookMillis/1000 != c.took || r.Events[0].Result.Text != c.result ||
				r.Verdict.Status != results.Valid {
				t.Errorf("events %+v, %+v", r.Events, r.Verdict)
			}
		})
	}
}

// TestBrokersRestartedByOthers: what comes again after a connection broke is no duplicate, even if the
// plan has no fault.
func TestBrokersRestartedByOthers(t *testing.T) {
	t.Parallel()

	for _, restarted := range []bool{false, true} {
		tg := newTarget()
		want := [2]int64{1, 0}
		if restarted {
			want = [2]int64{0, 1}
		}

		tg.plant = func(m *driver.Message) anomaly {
			switch {
			case restarted && m.Sequence == 100:
				return unsent
			case m.Sequence == 400: // three seconds later
				return duplicate
			}
			return noAnomaly
		}

		run(t, configOf(tg, simplePlan(100, 5*time.Second)), tg, func(r *results.Run) {
			if got := [2]int64{r.Ledger.Duplicated, r.Ledger.Redelivered}; got != want {
				t.Errorf("restarted: %v; duplicated and redelivered are %v, want %v", restarted, got, want)
			}
		})
	}
}

// TestSlowMembersComeBack: a group keeps its number of slow members while members leave and
// others come.
func TestSlowMembersComeBack(t *testing.T) {
	t.Parallel()

	const want = 1
	synctest.Test(t, func(t *testing.T) {
		plan := simplePlan(10, time.Second)
		plan.Consumers[0].Members = 4
		plan.Consumers[0].Slow = workloads.Slow{Members: 1, Factor: 10}
		cfg := configOf(newTarget(), plan)
		co := idleCoordinator(t, cfg)
		must(t, co.prepareGenerators(t.Context()))

		g := co.groups[0]
		err := g.StartInitialMembers(context.Background())
		for range 3 {
			slow := 0
			for _, m := range g.Members() {
				if m.Slowdown > 1 {
					slow++
				}
			}

			if err != nil || slow != want {
				t.Errorf("%d of %d members are slow, want %d: %v", slow, g.Size(), want, err)
			}

			_, left := g.RemoveOldest()
			_, joined := g.StartMember(context.Background())
			err = errors.Join(left, joined)
		}
	})
}

// A member that is due to leave while the run ends is closed by its generator, and so has committed.
func TestLeavingAfterStopIsNoError(t *testing.T) {
	t.Parallel()
	co := idleCoordinator(t, configOf(newTarget(), simplePlan(1, time.Second)))
	must(t, co.setUp(t.Context()))
	co.stopGenerators()
	if m, err := co.groups[0].RemoveOldest(); m == nil || err != nil {
		t.Errorf("%v, %v", m, err)
	}
}
