package load

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/collect"
)

func TestDrain(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name     string
		work     time.Duration // for each message
		plant    map[int64]anomaly
		from, to time.Duration // when the drain is over
		lost     int64
		all      bool // messages go to all members
	}{
		{"ends when all is received", 0, nil, 1250 * time.Millisecond, 1350 * time.Millisecond, 0, false},
		{"waits for a slow consumer", 30 * time.Millisecond, nil, 3100 * time.Millisecond, 3400 * time.Millisecond, 0, false},
		{"gives up on what is lost", 0, map[int64]anomaly{40: lose}, 11 * time.Second, 11050 * time.Millisecond, 1, false},
		{"gives up on what a broadcast has passed", 0, map[int64]anomaly{40: lose}, 11 * time.Second,
			11050 * time.Millisecond, 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			tg := newTarget()
			plan := simplePlan(100, time.Second)
			tg.plant = every(c.plant)
			plan.Consumers[0].Broadcast = c.all
			plan.Consumers[0].Processing = workloads.Dist{Kind: workloads.DistFixed, A: float64(c.work.Microseconds())}

			run(t, configOf(tg, plan), tg, func(r *results.Run) {
				end := time.Duration(r.Phases[len(r.Phases)-1].EndMillis) * time.Millisecond
				if end < c.from || end > c.to {
					t.Errorf("the drain was over after %s, want %s…%s", end, c.from, c.to)
				}
				if r.Ledger.Lost != c.lost || r.Verdict.Status != results.Valid {
					t.Errorf("lost %d, verdict %+v", r.Ledger.Lost, r.Verdict)
				}
			})
		})
	}
}

// TestBacklogIsNotLost: messages that a slow group has not reached at the end of the
// drain are reported, but not as lost.
func TestBacklogIsNotLost(t *testing.T) {
	t.Parallel()
	for _, broadcast := range []bool{false, true} {
		t.Run(fmt.Sprintf("broadcast %v", broadcast), func(t *testing.T) {
			t.Parallel()
			backlogIsNotLost(t, broadcast)
		})
	}
}

func backlogIsNotLost(t *testing.T, broadcast bool) {
	tg := newTarget()
	plan := simplePlan(100, time.Second)
	plan.Phases[1].Duration = time.Second
	tg.lagging = 50
	plan.Consumers[0].Broadcast = broadcast
	plan.Consumers[0].Processing = workloads.Dist{Kind: workloads.DistFixed, A: 50_000}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		missing := r.Ledger.Acked - r.Ledger.Received
		if missing < 50 || r.Ledger.Lost != 0 || r.Verdict.Status != results.Valid {
			t.Errorf("received %d, lost %d, verdict %+v", r.Ledger.Received, r.Ledger.Lost, r.Verdict)
		}
		if got := r.Count("", results.KindLost); got.IsKnown() || !got.WasAttempted() || r.Ledger.Left != missing {
			t.Errorf("the coverage of lost is %d, and %d are left", got, r.Ledger.Left)
		}
	})
}

// A message that the broker holds back may only be late, however long the run has waited for it.
func TestHeldBackIsNotLost(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		delay       workloads.Delay
		transaction workloads.Transaction
		invisible   time.Duration
	}{
		"timer":     {delay: workloads.Delay{Share: 1, After: workloads.Dist{Kind: workloads.DistFixed, A: 1e5}}},
		"level":     {delay: workloads.Delay{Share: 1, Level: 1}},
		"undecided": {transaction: workloads.Transaction{Unknown: 1, CheckCommit: 1}},
		"committed": {transaction: workloads.Transaction{Commit: 1}},
		"popped":    {invisible: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tg, plan := newTarget(), simplePlan(100, time.Second) // with a drain of 10 s
			plan.Producers[0].Delay = c.delay
			plan.Producers[0].Transaction = c.transaction
			plan.Consumers[0].Invisible = c.invisible
			tg.plant = every(map[int64]anomaly{40: lose})

			run(t, configOf(tg, plan), tg, func(r *results.Run) {
				if r.Ledger.Lost != 0 || r.Ledger.Left != 1 {
					t.Errorf("lost %d, left %d, want 0 and 1", r.Ledger.Lost, r.Ledger.Left)
				}
			})
		})
	}
}

// A retry comes through another topic, so a group without lag may still get it.
func TestAwaitedRetryIsNotLost(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	plan := simplePlan(100, time.Second)
	plan.Consumers[0].Fail = workloads.Fail{Share: 1, Attempts: -1}

	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		if r.Ledger.Lost != 0 || r.Ledger.Left != 100 {
			t.Errorf("lost %d, left %d, want 0 and 100", r.Ledger.Lost, r.Ledger.Left)
		}
	})
}

func TestEndsEarly(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name   string
		end    func(cfg *Config, cancel context.CancelCauseFunc, exits chan profiles.Exit)
		reason string
	}{
		{"interrupt", func(_ *Config, cancel context.CancelCauseFunc, _ chan profiles.Exit) {
			cancel(nil)
		}, "interrupted after 3s"},
		{"cause", func(_ *Config, cancel context.CancelCauseFunc, _ chan profiles.Exit) {
			cancel(errors.New("terminated"))
		}, "stopped after 3s: terminated"},
		{"death", func(_ *Config, _ context.CancelCauseFunc, exits chan profiles.Exit) {
			exits <- profiles.Exit{
				Node: profiles.Node{Name: "broker-a", Log: "broker-a.log"}, At: time.Now(), Err: errors.New("killed by signal 9"),
			}
		}, "broker-a died 3s into the run (killed by signal 9): its log is broker-a.log"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				tg := newTarget()
				cfg := configOf(tg, simplePlan(100, 10*time.Second))
				exits := make(chan profiles.Exit)
				cfg.Exits = exits
				tg.stall = func(at time.Time) time.Duration { return 0 }
				ctx, cancel := context.WithCancelCause(context.Background())
				go func() {
					time.Sleep(collect.StartLead + 3*time.Second)
					tg.mu.Lock()
					tg.stall = func(time.Time) time.Duration { return time.Hour }
					tg.mu.Unlock()
					c.end(&cfg, cancel, exits)
				}()

				begin := time.Now()
				r, err := Run(ctx, cfg)
				if err != nil {
					t.Fatal(err)
				}
				if took := time.Since(begin); took > 4*time.Second {
					t.Errorf("took %s to end after 3 s", took)
				}
				if r.Verdict.Status != results.Incomplete || !strings.Contains(r.Verdict.Reasons[0].Text, c.reason) {
					t.Errorf("verdict %+v, want incomplete, %q", r.Verdict, c.reason)
				}

				send := operation(t, r, "rush", results.OpSend)
				if send.Planned < 299 || send.Planned > 301 || send.Count < 295 || len(r.Phases) != 1 || r.Phases[0].EndMillis != 3000 {
					t.Errorf("kept %+v of %+v", send, r.Phases)
				}
				if died := len(r.Faults) == 1; died != (c.name == "death") {
					t.Errorf("faults %+v", r.Faults)
				}
				if tg.open != 0 {
					t.Errorf("%d clients left open", tg.open)
				}
			})
		})
	}
}

func TestSinkFailureEndsTheRun(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, simplePlan(100, 10*time.Second))
	cfg.Out = &memorySink{fail: 2}

	run(t, cfg, tg, func(r *results.Run) {
		if r.Verdict.Status != results.Incomplete ||
			!strings.Contains(r.Verdict.Reasons[0].Text, "could not be written 2s into the run (no space left on device)") {
			t.Errorf("verdict %+v", r.Verdict)
		}
		if n := operation(t, r, "rush", results.OpSend).Planned; n < 200 || n > 202 {
			t.Errorf("planned %d, want two seconds' worth", n)
		}
	})
}

// TestEndBeforeAMemberIsBack: if a member has no queues yet when everything is
// consumed, the run is still valid.
func TestEndBeforeAMemberIsBack(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		plan := simplePlan(10, 3*time.Second)
		plan.Consumers[0].Members = 2
		plan.Consumers[0].Churn = workloads.Every{Period: 2 * time.Second, For: 100 * time.Millisecond}

		time.AfterFunc(time.Second, func() {
			tg.mu.Lock()
			defer tg.mu.Unlock()
			tg.unready = true
		})

		r, err := Run(context.Background(), configOf(tg, plan))
		if err != nil {
			t.Fatal(err)
		}
		if r.Verdict.Status != results.Valid || len(r.Events) != 1 ||
			!strings.Contains(r.Events[0].Result.Text, "the run ended before the new members had queues") {
			t.Errorf("%+v, %+v", r.Verdict, r.Events)
		}
	})
}

// TestMembersKeepTheirTimes: a member that waits for queues does not delay the others.
// With the official client, a new member of an orderly group gets its queues only after
// a minute, and others have to leave before that.
func TestMembersKeepTheirTimes(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		plan := simplePlan(10, 5*time.Second)
		plan.Consumers[0].Members = 2

		plan.Phases[0].Events = []workloads.Event{
			{At: 2 * time.Second, Members: map[string]int{"billing": 3}},
			{At: 3 * time.Second, Members: map[string]int{"billing": 1}},
			{At: 4 * time.Second, Members: map[string]int{"billing": 2}},
		}

		time.AfterFunc(time.Second, func() {
			tg.mu.Lock()
			defer tg.mu.Unlock()
			tg.unready = true
		})

		r, err := Run(context.Background(), configOf(tg, plan))
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, ev := range r.Events {
			got = append(got, fmt.Sprintf("%d s, %v: %s", (ev.AtMillis+ev.TookMillis)/1000, ev.Failed, ev.Result))
		}

		want := []string{
			"3 s, false: 3 members now, 2 before", "3 s, false: 1 member now, 3 before",
			"15 s, false: 2 members now, 1 before; the run ended before the new members had queues",
		}
		if d := cmp.Diff(want, got); d != "" || r.Verdict.Status != results.Valid {
			t.Errorf("%+v, events (-want +got):\n%s", r.Verdict, d)
		}
	})
}

func TestInterruptionAbandonsSends(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		tg.service = time.Hour
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		r, err := Run(ctx, configOf(tg, simplePlan(10, time.Minute)))
		if err != nil {
			t.Fatal(err)
		}
		if got := operation(t, r, "rush", results.OpSend).Errors; len(got) != 1 || got["abandoned"] != r.Ledger.Sent ||
			r.Imbalances() != nil {
			t.Errorf("errors %v of %+v", got, r.Ledger)
		}
	})
}
