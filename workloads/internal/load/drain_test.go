package load

import (
	"context"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// lateCommit is a broker that commits its first message only some time after the first read, and only
// if a producer is still there to answer the check.
type lateCommit struct {
	fakeAdmin
	after       time.Duration
	firstRead   time.Time
	isCommitted bool
}

func (a *lateCommit) Messages(_ context.Context, _ string, f func(*driver.Received)) error {
	if a.firstRead.IsZero() {
		a.firstRead = time.Now()
	}

	a.t.mu.Lock()
	hasProducer := a.t.open > 0
	a.t.mu.Unlock()
	if hasProducer && time.Since(a.firstRead) >= a.after {
		a.isCommitted = true
	}

	for i, message := range a.t.storedMessages() {
		if i > 0 || a.isCommitted {
			f(message)
		}
	}
	return nil
}

func TestDrainAwaitsCommitsWithoutConsumers(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		transaction workloads.Transaction
		after       time.Duration
		unaccounted int64
		maxWait     time.Duration
	}{
		"late check":       {workloads.Transaction{Unknown: 1, CheckCommit: 1}, 5 * time.Second, 0, 7 * time.Second},
		"discarded commit": {workloads.Transaction{Commit: 1}, 30 * time.Second, 0, 32 * time.Second},
		"never committed":  {workloads.Transaction{Commit: 1}, time.Hour, 1, 61 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			tg, plan := newTarget(), simplePlan(20, time.Second)
			plan.Producers[0].Transaction = c.transaction
			plan.Consumers = nil
			plan.Phases[1].Duration = time.Minute

			broker := &lateCommit{fakeAdmin: fakeAdmin{t: tg}, after: c.after}
			cfg := configOf(tg, plan)
			cfg.Admin = broker

			run(t, cfg, tg, func(r *results.Run) {
				waited := time.Since(broker.firstRead)
				if r.Ledger.Lost != 0 || r.Ledger.Unaccounted("") != c.unaccounted || waited > c.maxWait {
					t.Errorf("after %s: %s", waited, describeLoss(r))
				}
			})
		})
	}
}

// holdingBroker has lost message 0, or holds it back for ever.
type holdingBroker struct {
	fakeAdmin
	holds bool
	first *driver.Received
}

func (a *holdingBroker) plant(m *driver.Message) anomaly {
	if m.Sequence != 0 {
		return noAnomaly
	}
	a.first = &driver.Received{Body: slices.Clone(m.Body)}
	return lose
}

func (a *holdingBroker) Messages(_ context.Context, _ string, f func(*driver.Received)) error {
	for _, message := range a.t.storedMessages() {
		f(message)
	}
	return nil
}

func (a *holdingBroker) HeldMessages(_ context.Context, _ driver.HeldQuery, f func(string, *driver.Received)) error {
	if a.holds {
		f("", a.first)
	}
	return nil
}

func TestDrainAfterFaultWaitsOnlyForWhatIsHeld(t *testing.T) {
	t.Parallel()

	const workload = `phases:
  faults: {arrivals: 1/s, sequence: [{after: 3s, fault: {kill: a, for: 2s}}]}
  drain: {duration: 2m}`

	for holds, want := range map[bool]time.Duration{false: 10 * time.Second, true: 2 * time.Minute} {
		run, _ := newMaintainedCluster(t, "a").run(workload, 0, func(admin fakeAdmin) driver.Admin {
			broker := &holdingBroker{fakeAdmin: admin, holds: holds}
			admin.t.plant = broker.plant
			return broker
		})

		if took := run.Phases[1].Length(); (took - want).Abs() > 5*time.Second {
			t.Errorf("holds %t: the drain took %s, want %s", holds, took, want)
		}
	}
}
