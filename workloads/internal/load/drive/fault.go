package drive

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/resources"
)

// FaultInjector injects the faults of a workload into the target's nodes.
type FaultInjector interface {
	// Roles returns the current roles of the nodes. With an error, it still returns the roles that are known.
	Roles(ctx context.Context) (*profiles.Roles, error)
	// Fault injects f into the node named f.Target, and returns once the fault has taken effect.
	Fault(ctx context.Context, f faults.Fault) (Effect, error)
}

// Effect is a fault that has taken effect.
type Effect struct {
	At          time.Time
	Uncertainty time.Duration // how long the injection took, starting at At
	DeletedPod  bool          // the fault lasts until Kubernetes has replaced the pod, regardless of its duration
	// Over blocks until the fault has ended and the node is back.
	Over func(context.Context) error
	// Damage, if not nil, returns what the fault has done to the node's files.
	Damage func() []i18n.Message
}

// addNotes records what a fault damaged, and how the fault differed from what the workload asked for. lasted is the time
// until Over returned.
func (e *Effect) addNotes(f *results.Fault, lasted time.Duration) {
	if e.Damage != nil {
		f.AddNotes(e.Damage()...)
	}

	if e.Uncertainty > maxUnstatedUncertainty {
		f.AddNotes(i18n.Coded("fault.uncertain",
			"injecting the fault took %s, which the times of its steps include, but not its outages",
			e.Uncertainty.Round(time.Millisecond)))
	}

	if !e.DeletedPod {
		return
	}
	if f.Action == string(faults.Kill) {
		f.AddNotes(i18n.Coded("fault.podKilled",
			"the pod was deleted, which is no crash: Kubernetes sends SIGTERM, and SIGKILL 1 to 2 s later"))
	}
	if f.ForMillis > 0 {
		f.AddNotes(i18n.Coded("fault.podReplaced", "Kubernetes replaces a deleted pod at once, so the fault lasted %s and not %s",
			i18n.Tenths(lasted), time.Duration(f.ForMillis)*time.Millisecond))
	}

	f.ForMillis = lasted.Milliseconds()
}

const (
	faultLead         = 500 * time.Millisecond // how long before a fault the cluster is watched
	faultPollInterval = 50 * time.Millisecond
	// quietPeriod is how long the probes go on after the last stall. It exceeds the default send timeout.
	quietPeriod = 5 * time.Second
	// maxUnstatedUncertainty is the longest injection time that gets no note. It is close to the uncertainty of the
	// probes, which the steps of a fault state anyway.
	maxUnstatedUncertainty = 10 * time.Millisecond
)

var (
	errForeignTarget = i18n.CodedErrorf("fault.foreignTarget", "the run did not start this cluster, so no fault was injected")
	errTooLate       = i18n.CodedErrorf("fault.tooLate", "the run ended before the fault was injected")
	errLeftDown      = i18n.CodedErrorf("fault.leftDown", "the fault lasted until the end of the run")
)

// FaultRunner injects the faults of the plan, and watches the recovery from each.
type FaultRunner struct {
	Injector  FaultInjector        // nil: each fault fails
	Cluster   profiles.Maintenance // nil: the health of the cluster is not known
	Monitor   *failover.Monitor
	Replicas  *ReplicaWaiter
	Nodes     collect.NodeList
	HasRoutes bool // the admin client is a driver.RouteReader
	Plan      *workloads.Plan
	Clock     *clock.Run
	Collector *collect.Collector
	Groups    ConsumerGroups
	Events    *collect.EventLog
	Live      *collect.LiveLog
	FaultLog  *FaultLog
}

// startFault chooses a node and injects the fault in the background. It is called faultLead before the fault is due.
func (r *FaultRunner) startFault(ctx context.Context, at time.Duration, f *faults.Fault) {
	draw := uint64(r.Clock.Elapsed() / faultLead)
	r.Events.Go(func() { _, _ = r.runEvent(ctx, at, f, draw) }) // the event has the error
}

// runUntilHealthy is runEvent, followed by the wait for a healthy cluster. The error is a stoppedError if a node has not
// recovered.
func (r *FaultRunner) runUntilHealthy(ctx context.Context, at time.Duration, f *faults.Fault, draw uint64) error {
	node, err := r.runEvent(ctx, at, f, draw)
	switch {
	case err != nil:
		return err
	case slices.Contains(r.FaultLog.Down(), node):
		return stoppedError{node}
	}
	return r.awaitHealthy(ctx, node)
}

// awaitHealthy waits until the cluster has recovered from a fault of a node. If it does not, that is a finding about the
// target, and the error is a stoppedError.
func (r *FaultRunner) awaitHealthy(ctx context.Context, node string) error {
	if r.Cluster == nil {
		return nil
	}

	err := r.Cluster.AwaitHealthy(ctx)
	if failure, ok := errors.AsType[profiles.RecoveryError](err); ok {
		finding := i18n.Coded("fault.unhealthy", "the cluster did not recover from the fault of %s: %v", i18n.Term(node), err)
		node = cmp.Or(failure.Node, node)
		r.FaultLog.addDown(node, finding)
		return stoppedError{node}
	}
	return err
}

// runEvent injects a fault at a time of the run, and records it as an event. It returns when the fault is over, with the name
// of its node. If several nodes have the fault's role, draw and the plan's seed choose one.
func (r *FaultRunner) runEvent(ctx context.Context, at time.Duration, f *faults.Fault, draw uint64) (node string, err error) {
	ev := results.Event{What: string(f.Action), Target: f.Target}
	r.Events.RunEvent(at, ev, func() (result i18n.Message, _ error) {
		var target failover.Target
		if target, err = r.awaitTarget(ctx, f, draw); err == nil {
			node = target.Name
			result, err = r.runFault(ctx, at, f, target, ev)
		}
		return result, err
	})
	return node, err
}

// runFault returns when the fault is over, with the result of its event.
func (r *FaultRunner) runFault(
	ctx context.Context, at time.Duration, f *faults.Fault, target failover.Target, ev results.Event,
) (i18n.Message, error) {
	remark := r.Replicas.awaitInSyncSlave(ctx, &target)

	// Even a fault that these waits have delayed is watched for a while before it is injected.
	err := r.injectFault(ctx, f, target, max(at, r.Clock.Elapsed()+faultLead/2))
	if errors.Is(err, errLeftDown) {
		return i18n.MessageOf(err), nil
	}

	// A node that does not start again is a finding about the target. The run continues without the node.
	if _, ok := errors.AsType[profiles.RecoveryError](err); ok {
		finding := i18n.Coded("fault.recoveryFailed", "a node did not recover from %v", err)
		r.Events.AnnounceEvent(ev, i18n.Coded("live.staysDown", "a node did not start again"))
		r.FaultLog.addDown(target.Name, finding)
		return finding, nil
	}

	if faults.SelectsAll(f.Target) {
		return i18n.Coded("fault.allRecovered", "%s are back", i18n.Term(f.Target)).And(remark), err
	}
	return i18n.Coded("fault.recovered", "%s is back", target.Name).And(remark), err
}

// awaitTarget repeats chooseTarget for a fault of a role, because there may be no master at the moment.
func (r *FaultRunner) awaitTarget(ctx context.Context, f *faults.Fault, draw uint64) (failover.Target, error) {
	if r.Injector == nil {
		return failover.Target{}, errForeignTarget
	}

	target, err := r.chooseTarget(ctx, f, draw)
	if !f.ByRole() {
		return target, err
	}

	deadline := r.Clock.Elapsed() + failoverReadyTimeout
	for err != nil && r.Clock.Elapsed() < deadline && r.Clock.WaitUntil(r.Clock.Elapsed()+faultPollInterval) {
		target, err = r.chooseTarget(ctx, f, draw)
	}
	return target, err
}

// chooseTarget chooses the node for a fault.
func (r *FaultRunner) chooseTarget(ctx context.Context, f *faults.Fault, draw uint64) (failover.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, collect.QueryTimeout)
	defer cancel()

	roles, err := r.Injector.Roles(ctx)
	if err != nil && f.ByRole() {
		return failover.Target{}, i18n.CodedErrorf("fault.noTarget", "looking for %s: %w", i18n.Term(f.Target), err)
	}

	rng := rand.New(rand.NewPCG(r.Plan.Seed, draw))
	return failover.ChooseTarget(f.Target, r.Nodes(), roles, rng)
}

// injectFault injects f at a time of the run and returns when the fault is over. The fault's effects are watched for
// longer, in the background.
func (r *FaultRunner) injectFault(ctx context.Context, f *faults.Fault, target failover.Target, at time.Duration) error {
	watch := r.Monitor.Watch(ctx, target, r.Clock.Start.Add(at))
	if !r.Clock.WaitUntil(at) {
		watch.Stop()
		return errTooLate
	}

	watchCtx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { r.expectRedeliveryOnFailover(watchCtx, watch) })
	stopWatching := func() {
		cancel()
		watching.Wait()
		watch.Stop()
	}

	// Consumers may receive again what they had not committed, so the ledger is told to expect redeliveries before and after
	// the fault.
	r.expectRedelivery(1)
	isCrash := mayLoseProgress(f, target)
	r.Collector.RecordAfterRound(func(a *accounting.Aggregator) { a.Ledger.BeginFault(isCrash) })
	defer r.Collector.RecordAfterRound(func(a *accounting.Aggregator) { a.Ledger.EndFault(isCrash) })
	if r.Plan.SkipFaultProbes { // nothing else shows a failover that is too short to stall the clients
		r.expectRedelivery(maxFailoverRebalances)
	}

	resolved := *f
	resolved.Target = target.Name
	event := r.newEvent(resolved)
	r.Collector.RecordEvent(event)
	endFault := func() {
		event.To = r.Clock.Elapsed()
		r.Collector.ViewWithSends(func() {}) // the sends so far are those during the fault
		r.Collector.RecordEvent(event)
	}

	effect, err := r.Injector.Fault(ctx, resolved)
	if err != nil {
		endFault()
		stopWatching()
		return err
	}

	injectedAt := effect.At.Sub(r.Clock.Start)
	event.From = injectedAt
	r.Collector.RecordEvent(event)
	r.Collector.View((*accounting.Aggregator).CountFault)

	live := &collect.LiveFault{Action: string(f.Action), Node: target.Name}
	r.Live.BeginFault(live, target.Role, injectedAt)

	err = effect.Over(ctx)
	if err == nil {
		r.Live.UndoFault(live, r.Clock.Elapsed())
	}

	lasted := r.Clock.Since(effect.At)
	outlastsRun := err != nil && r.Clock.IsStopped() && lasted < f.For
	if outlastsRun {
		r.FaultLog.addLeftDown(r.Nodes.BrokersStoppedBy(target))
		err = errLeftDown
	} else {
		endFault()
	}
	r.expectRedelivery(1)

	r.Events.Go(func() {
		r.awaitRecovery(watch)
		stopWatching()
		r.Live.EndFault(live)

		result := newFaultResult(f, target, injectedAt)
		effect.addNotes(&result, lasted)
		if err != nil {
			result.AddNotes(i18n.MessageOf(err))
		}
		if probes := watch.Probes(effect.At); probes != nil {
			probes.Fault = event
			r.Collector.RecordProbes(probes)
		}

		// The snapshot must have every message that was acknowledged up to now; see LossCheck.recordMissing.
		r.Collector.AwaitJournals()
		r.FaultLog.AddFault(result, r.Collector.Ledger.SnapshotAcked())
	})
	return err
}

// newEvent returns the event of a fault that is about to be injected into a named node.
func (r *FaultRunner) newEvent(f faults.Fault) history.Event {
	event := history.Event{Kind: history.Fault, Action: string(f.Action), Subject: f.Target, Broker: r.affectedBroker(f.Target)}
	event.IsOffPath = slices.ContainsFunc(r.Nodes(), func(n profiles.Node) bool {
		return n.Name == f.Target && collect.IsOffPath(n.Role)
	})

	// The sends so far get an interval of their own, so that the fault excuses none of their errors.
	r.Collector.ViewWithSends(func() {})
	event.NotBefore = r.Clock.Elapsed()
	event.From = event.NotBefore
	event.To = history.Never
	return event
}

func newFaultResult(f *faults.Fault, target failover.Target, injectedAt time.Duration) results.Fault {
	return results.Fault{
		Action:    string(f.Action),
		Target:    f.Target,
		AtMillis:  injectedAt.Milliseconds(),
		Gap:       map[string]int64{},
		Node:      target.Name,
		Broker:    target.Broker,
		Role:      target.Role,
		ForMillis: f.For.Milliseconds(),
		Ready:     target.InSyncSlaves,
	}
}

// affectedBroker returns the broker on which a fault of a node can cause errors, or "" for any. Without
// routes, only the results of the sends show that the clients know the broker by the name that it has in the profile.
func (r *FaultRunner) affectedBroker(node string) string {
	names := r.Nodes.BrokersOf(node)
	if len(names) == 1 && (r.HasRoutes || r.Collector.HasSendsTo(names[0])) {
		return names[0]
	}
	return ""
}

// maxFailoverRebalances bounds the rebalances that one failover excuses in a group.
const maxFailoverRebalances = ledger.MaxEvents / 4

// expectRedelivery tells the ledger to expect rebalances in every group: one rebalance for each member, but at most limit.
func (r *FaultRunner) expectRedelivery(limit int) {
	r.Collector.RecordAfterRound(func(a *accounting.Aggregator) {
		for _, g := range r.Groups {
			a.ExpectRedelivery(g.Index, min(max(1, g.Size()), limit))
		}
	})
}

// mayLoseProgress reports whether a fault may make a broker release its last held-back messages again. A broker that shuts
// down cleanly saves all its progress, but a replica that takes over has only a copy.
func mayLoseProgress(f *faults.Fault, target failover.Target) bool {
	isClean := f.Action == faults.Stop || f.Action == faults.Restart
	return !isClean || len(target.Replicas) > 1
}

// expectRedeliveryOnFailover tells the ledger to expect redeliveries whenever consumers find a new master, or find the
// old master again after an outage. That master may lack some commits and does not know the members yet, so queues are
// rebalanced until every member has registered.
func (r *FaultRunner) expectRedeliveryOnFailover(ctx context.Context, watch *failover.Watch) {
	tick := time.NewTicker(faultPollInterval)
	defer tick.Stop()

	var wasStalled, wasPublished bool
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}

		isStalled := r.areClientsStalled(watch)
		isPublished := watch.MasterPublished()
		hasResumed := wasStalled && !isStalled
		hasNewRoute := isPublished && !wasPublished
		if hasResumed || hasNewRoute {
			r.expectRedelivery(maxFailoverRebalances)
		}

		wasStalled = isStalled
		wasPublished = isPublished
	}
}

// awaitRecovery returns when no client has been stalled for quietPeriod, when the next fault is due,
// or when the run is over.
func (r *FaultRunner) awaitRecovery(watch *failover.Watch) {
	quietSince := r.Clock.Elapsed()
	for r.Clock.Elapsed()-quietSince < quietPeriod {
		if watch.Superseded() || !r.Clock.WaitUntil(r.Clock.Elapsed()+faultPollInterval) {
			return
		}
		if r.areClientsStalled(watch) {
			quietSince = r.Clock.Elapsed()
		}
	}
}

// areClientsStalled reports whether the workload's clients or the probes of a fault are not being served.
func (r *FaultRunner) areClientsStalled(watch *failover.Watch) bool {
	return r.hasOutage(results.Producers, results.Consumers) || watch.ProbesStalled()
}

func (r *FaultRunner) hasOutage(clients ...string) (isOngoing bool) {
	r.Collector.View(func(*accounting.Aggregator) { isOngoing = r.Collector.History.HasOngoingOutage(clients...) })
	return isOngoing
}

// awaitProducers waits until the producers are served again, so that the next fault meets a load. It gives up after
// failoverReadyTimeout, because the checks judge a long outage. Consumers are not awaited: locks can hold them up for longer.
func (r *FaultRunner) awaitProducers() {
	deadline := r.Clock.Elapsed() + failoverReadyTimeout
	for r.hasOutage(results.Producers) && r.Clock.Elapsed() < deadline {
		if !r.Clock.WaitUntil(r.Clock.Elapsed() + rolesPollInterval) {
			return
		}
	}
}

// NewFaultMonitor returns the monitor of a run. prober may be nil.
func NewFaultMonitor(
	prober driver.Prober, l *layout.Layout, clk *clock.Run, nodes collect.NodeList, generators collect.Fleet, live *collect.LiveLog,
) *failover.Monitor {
	var topics []string
	for _, t := range l.Plan.Topics {
		topics = append(topics, l.Topics[t.Name].Names[max(1, t.Count)-1]) // the last of a count is created last
	}

	needsMaster := func(c workloads.Consumer) bool { return l.Pops(&c) || (c.Mode == workloads.Orderly && !c.Broadcast) }

	return failover.NewMonitor(failover.Config{
		Now:                 clk.Now,
		Nodes:               nodes,
		Prober:              prober,
		ProbeTopic:          l.Resources.For(resources.FaultProbes).Name,
		SkipProbes:          l.Plan.SkipFaultProbes,
		Topics:              topics,
		ConsumersNeedMaster: slices.ContainsFunc(l.Plan.Consumers, needsMaster),
		OnLeader:            func(address string) { live.AddLeader(nodes.NameOf(address), clk.Elapsed()) },
		TrackLocations: func(on bool) {
			// The call fails only if the load has stopped or a generator has died, and a dead generator stops the load.
			_ = generators.Each(func(g *collect.Link) error { return g.TrackLocations(context.Background(), on) })
		},
	})
}

// FaultLog has the results of the faults. The methods that add to it are safe for concurrent use, and the others
// may be called once all events are over. The zero value is an empty log.
type FaultLog struct {
	mu             sync.Mutex
	watched        []WatchedFault // in the order in which they ended
	notes          []i18n.Message // findings about the target, for the verdict; the measurement stays valid
	down, leftDown []string       // as in history.EndState
}

// WatchedFault is the result of a fault whose observation has ended.
type WatchedFault struct {
	results.Fault
	Acked []ledger.SequenceSet // messages that were acknowledged when the observation ended, by producer
}

// AddFault records a fault that is over, with the messages that were acknowledged by then.
func (l *FaultLog) AddFault(f results.Fault, acked []ledger.SequenceSet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched = append(l.watched, WatchedFault{f, acked})
}

func (l *FaultLog) addDown(node string, finding i18n.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.notes = append(l.notes, finding)
	l.down = append(l.down, node)
}

func (l *FaultLog) addLeftDown(brokers []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leftDown = append(l.leftDown, brokers...)
}

// AddNote records a finding about the target.
func (l *FaultLog) AddNote(finding i18n.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.notes = append(l.notes, finding)
}

// Notes returns the findings about the target.
func (l *FaultLog) Notes() []i18n.Message { return l.notes }

// Down returns history.EndState.Down, as far as faults have caused it. It may be called at any time.
func (l *FaultLog) Down() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.down)
}

// LeftDown returns history.EndState.LeftDown.
func (l *FaultLog) LeftDown() []string { return l.leftDown }

// Watched returns the faults in the order in which they ended. The read-back completes them in place.
func (l *FaultLog) Watched() []WatchedFault { return l.watched }

// Results returns the faults in the order of their injection.
func (l *FaultLog) Results() []results.Fault {
	all := make([]results.Fault, len(l.watched))
	for i := range l.watched {
		all[i] = l.watched[i].Fault
	}

	slices.SortStableFunc(all, func(a, b results.Fault) int { return int(a.AtMillis - b.AtMillis) })
	return all
}
