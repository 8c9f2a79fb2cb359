package drive

import (
	"context"
	"log/slog"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/failover"
)

const (
	// TopicSyncTimeout is how long a slave may take to copy new topics. Java slaves copy topics once a minute at worst.
	TopicSyncTimeout = 2 * time.Minute
	// maxFailedQueries is how many requests in a row a slave may fail before the slave is considered down.
	maxFailedQueries = 3
	// failoverReadyTimeout bounds the wait for an in-sync slave before a fault of a master.
	failoverReadyTimeout = time.Minute
	rolesPollInterval    = 250 * time.Millisecond // a query may take several connections
)

// ReplicaWaiter holds back the load and its faults until slaves could take over from their masters.
type ReplicaWaiter struct {
	Injector FaultInjector
	Monitor  *failover.Monitor
	CanProbe bool // the admin client is a driver.Prober
	Clock    *clock.Run
	Log      *slog.Logger
}

// AwaitReplicas waits until all slaves have copied the run's topics. In production, topics are older than any fault. A
// slave that took over without the topics would reject messages, or create the topics with fewer queues and hide
// acknowledged messages, and the run would wrongly blame the target.
func (w *ReplicaWaiter) AwaitReplicas(ctx context.Context) error {
	roles, err := w.Injector.Roles(ctx)
	if err != nil { // controllers may be down while the name servers still list the replicas
		w.Log.Warn("listing replicas", "error", err)
	}

	deadline := w.Clock.Now().Add(TopicSyncTimeout)
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Master == "" || r.Address == g.Master {
				continue
			}
			if err := w.awaitTopics(ctx, r.Address, deadline); err != nil {
				return i18n.Errorf("waiting for replica %s of %s to copy the topics of the run: %w", r.Address, g.Name, err)
			}
		}
	}

	return nil
}

// awaitTopics returns when the replica at addr has the run's topics, or turns out to be down.
func (w *ReplicaWaiter) awaitTopics(ctx context.Context, addr string, deadline time.Time) error {
	w.Log.Info("waiting for a replica to copy the topics", "address", addr)

	failures := 0
	for {
		hasTopics, err := w.Monitor.HasTopics(ctx, addr)
		if err == nil {
			failures = 0
		} else {
			failures++
		}

		switch {
		case hasTopics:
			return nil
		case failures == maxFailedQueries:
			w.Log.Warn("not waiting for a replica that does not respond", "address", addr, "error", err)
			return nil
		case w.Clock.Now().After(deadline):
			return i18n.Errorf("it does not have them after %s; check that it replicates from its master", TopicSyncTimeout)
		}

		if !clock.Sleep(SetupPollInterval, ctx.Done()) {
			return context.Cause(ctx)
		}
	}
}

// awaitInSyncSlave delays a fault of a master until an in-sync slave has the run's topics, or until a timeout.
// It returns a remark for the event's result.
func (w *ReplicaWaiter) awaitInSyncSlave(ctx context.Context, target *failover.Target) i18n.Message {
	countReady := w.Monitor.CountInSyncSlaves
	interval := faultPollInterval
	switch {
	case target.Role != faults.Master && !faults.SelectsAll(target.Name):
		return i18n.Message{}
	case !w.CanProbe && len(target.Replicas) > 1:
		countReady = w.countInSyncByRoles
		interval = rolesPollInterval
	case target.Controller == "" || !w.CanProbe:
		return i18n.Message{}
	}

	began := w.Clock.Elapsed()
	for w.Clock.Elapsed()-began < failoverReadyTimeout && ctx.Err() == nil {
		ready, isAlone := countReady(ctx, target)
		target.InSyncSlaves = ready
		if ready > 0 || isAlone || !w.Clock.WaitUntil(w.Clock.Elapsed()+interval) {
			break
		}
	}

	switch waited := w.Clock.Elapsed() - began; {
	case target.InSyncSlaves == 0:
		return i18n.Coded("fault.noReplica", "no replica was ready to take over, even after %s", i18n.Tenths(waited))
	case waited > faultLead:
		return i18n.Coded("fault.delayed",
			"the fault was injected %s late, once a replica was ready to take over", i18n.Tenths(waited))
	}

	return i18n.Message{}
}

// countInSyncByRoles is like failover.Monitor.CountInSyncSlaves, for a target without a driver.Prober.
func (w *ReplicaWaiter) countInSyncByRoles(ctx context.Context, target *failover.Target) (ready int, isAlone bool) {
	roles, _ := w.Injector.Roles(ctx) // a replica whose role is unknown is not ready
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Name == target.Broker && r.InSync && r.Address != target.Address {
				ready++
			}
		}
	}

	return ready, false
}
