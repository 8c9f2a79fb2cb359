package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/failover"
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

// qualify records what a fault damaged, and how the fault differed from what the workload asked for. lasted is the time
// until Over returned.
func (ef *Effect) qualify(f *results.Fault, lasted time.Duration) {
	if ef.Damage != nil {
		f.AddNotes(ef.Damage()...)
	}

	if ef.Uncertainty > maxUnstatedUncertainty {
		f.AddNotes(i18n.Coded("fault.uncertain",
			"injecting the fault took %s, which the times of its steps include, but not its outages",
			ef.Uncertainty.Round(time.Millisecond)))
	}

	if !ef.DeletedPod {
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
	probeTopic = "scout"
	faultLead  = 500 * time.Millisecond // how long before a fault the cluster is watched
	// failoverReadyTimeout bounds the wait for an in-sync slave before a fault of a master.
	failoverReadyTimeout = time.Minute
	faultPollInterval    = 50 * time.Millisecond
	rolesPollInterval    = 250 * time.Millisecond // a query may take several connections
	// maxUnstatedUncertainty is the longest injection time that gets no note. It is close to the uncertainty of the
	// probes, which the steps of a fault state anyway.
	maxUnstatedUncertainty = 10 * time.Millisecond
)

// scheduleFault chooses a node and injects the fault in the background. It is called faultLead before the fault is due.
func (co *coordinator) scheduleFault(ctx context.Context, at time.Duration, f *faults.Fault) {
	ev := results.Event{What: string(f.Action), Target: f.Target}
	co.startEvent(at, ev, func() (i18n.Message, error) {
		if co.cfg.Faults == nil {
			return i18n.Message{},
				i18n.CodedErrorf("fault.foreignTarget", "the run did not start this target, so no fault was injected")
		}

		target, err := co.chooseTarget(ctx, f)
		deadline := co.clock.Elapsed() + failoverReadyTimeout
		for err != nil && f.ByRole() && co.clock.Elapsed() < deadline && co.clock.WaitUntil(co.clock.Elapsed()+faultPollInterval) {
			target, err = co.chooseTarget(ctx, f) // there may be no master at the moment
		}

		if err != nil {
			return i18n.Message{}, err
		}

		waited := co.awaitInSyncSlave(ctx, &target)
		err = co.injectFault(ctx, f, target, max(at, co.clock.Elapsed()+faultLead/2))
		if errors.Is(err, errLeftDown) {
			return i18n.MessageOf(err), nil
		}
		if _, ok := errors.AsType[profiles.RecoveryError](err); ok {
			return co.recordFailedRecovery(ev, target.Name, err), nil
		}
		if faults.SelectsAll(f.Target) {
			return i18n.Coded("fault.allRecovered", "%s are back", i18n.Term(f.Target)).And(waited), err
		}

		return i18n.Coded("fault.recovered", "%s is back", target.Name).And(waited), err
	})
}

// recordFailedRecovery notes for the verdict that a node did not start on its damaged data. The run continues without
// the node.
func (co *coordinator) recordFailedRecovery(ev results.Event, node string, err error) i18n.Message {
	finding := i18n.Coded("fault.recoveryFailed", "a node did not recover from %v", err)
	co.announce(ev, i18n.Coded("live.staysDown", "a node did not start again"))
	co.events.mu.Lock()
	defer co.events.mu.Unlock()
	co.events.notes = append(co.events.notes, finding)
	co.events.down = append(co.events.down, node)
	return finding
}

var (
	errTooLate  = i18n.CodedErrorf("fault.tooLate", "the run ended before the fault was injected")
	errLeftDown = i18n.CodedErrorf("fault.leftDown", "the fault lasted until the end of the run")
)

// brokersOf returns the names of the brokers that the node of a fault belongs to. There are none for a name server, a
// controller or a proxy.
func (co *coordinator) brokersOf(node string) (names []string) {
	for _, n := range co.cfg.Nodes() {
		if n.Role == profiles.RoleBroker && (n.Name == node || faults.SelectsAll(node)) {
			names = append(names, n.Group)
		}
	}
	return names
}

// brokersStoppedBy returns the brokers that cannot serve during a fault. A broker should go on serving without a slave,
// and a controller should replace its master.
func (co *coordinator) brokersStoppedBy(target failover.Target) []string {
	isReplaceable := target.Role == faults.Slave || target.Controller != ""
	if isReplaceable && !faults.SelectsAll(target.Name) {
		return nil
	}
	return co.brokersOf(target.Name)
}

// affectedBroker returns the broker on which a fault of a node can cause errors, or results.Unattributed for any. Without
// routes, only the results of the sends show that the clients know the broker by the name that it has in the profile.
func (co *coordinator) affectedBroker(node string) string {
	names := co.brokersOf(node)
	if len(names) == 1 && (co.admin.routes != nil || co.collector.hasSendsTo(names[0])) {
		return names[0]
	}
	return results.Unattributed
}

func (d *eventLog) addLeftDown(brokers []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leftDown = append(d.leftDown, brokers...)
}

// injectFault injects f at a time of the run and returns when the fault is over. The fault's effects are watched for
// longer, in the background. Consumers may receive again what they had not committed, so the ledger is told to expect
// redeliveries before and after the fault.
func (co *coordinator) injectFault(ctx context.Context, f *faults.Fault, target failover.Target, at time.Duration) error {
	watch := co.faultMonitor.Watch(ctx, target, co.clock.Start.Add(at))
	if !co.clock.WaitUntil(at) {
		watch.Stop()
		return errTooLate
	}

	excusing, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { co.expectRedeliveryOnFailover(excusing, watch) })

	stop := func() {
		cancel()
		wg.Wait()
		watch.Stop()
	}

	co.expectRedelivery(1)
	if co.plan.SkipFaultProbes { // nothing else shows a failover that is too short to stall the clients
		co.expectRedelivery(ledger.MaxEvents / 4)
	}

	resolved := *f
	resolved.Target = target.Name

	endFault := co.collector.beginFault(co.affectedBroker(target.Name))
	effect, err := co.cfg.Faults.Fault(ctx, resolved)
	if err != nil {
		endFault()
		stop()
		return err
	}

	co.collector.view(func(a *accounting.Aggregator) { a.AddFault(target.Broker, effect.At.Sub(co.clock.Start)) })
	live := &liveFault{action: string(f.Action), node: target.Name}
	co.live.beginFault(live, target.Role, effect.At.Sub(co.clock.Start))
	if err = effect.Over(ctx); err == nil {
		co.live.undoFault(live, co.clock.Elapsed())
	}

	lasted := co.clock.Since(effect.At)
	if err != nil && co.clock.IsStopped() && lasted < f.For {
		co.events.addLeftDown(co.brokersStoppedBy(target))
		err = errLeftDown
	} else {
		endFault()
		wg.Go(func() { co.collector.followRecovery(excusing) })
	}

	co.expectRedelivery(1)
	co.events.running.Go(func() {
		co.awaitRecovery(watch)
		stop()
		co.live.endFault(live)

		result := results.Fault{
			Action:    string(f.Action),
			Target:    f.Target,
			AtMillis:  effect.At.Sub(co.clock.Start).Milliseconds(),
			Gap:       map[string]int64{},
			Node:      target.Name,
			Broker:    target.Broker,
			Role:      target.Role,
			ForMillis: f.For.Milliseconds(),
			Ready:     target.InSyncSlaves,
		}

		effect.qualify(&result, lasted)
		if err != nil {
			result.AddNotes(i18n.MessageOf(err))
		}

		watch.AddProbeResults(&result, effect.At)
		co.collector.awaitJournals()
		co.events.addFault(result, co.collector.ledger.SnapshotAcked())
	})
	return err
}

// expectRedeliveryOnFailover tells the ledger to expect redeliveries whenever consumers find a new master, or find the
// old master again after an outage. That master may lack some commits and does not know the members yet, so queues are
// rebalanced until every member has registered.
func (co *coordinator) expectRedeliveryOnFailover(ctx context.Context, watch *failover.Watch) {
	tick := time.NewTicker(faultPollInterval)
	defer tick.Stop()

	for wasStalled, wasPublished := false, false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}

		stalled := co.clientsStalled(watch)
		published := watch.MasterPublished()
		if (wasStalled && !stalled) || (published && !wasPublished) {
			co.expectRedelivery(ledger.MaxEvents / 4)
		}

		wasStalled = stalled
		wasPublished = published
	}
}

// awaitRecovery returns when no client has been stalled for failover.RecoveryQuietPeriod, when the next fault is due,
// or when the run is over.
func (co *coordinator) awaitRecovery(watch *failover.Watch) {
	for quiet := co.clock.Elapsed(); co.clock.Elapsed()-quiet < failover.RecoveryQuietPeriod; {
		if watch.Superseded() || !co.clock.WaitUntil(co.clock.Elapsed()+faultPollInterval) {
			return
		}
		if co.clientsStalled(watch) {
			quiet = co.clock.Elapsed()
		}
	}
}

// clientsStalled reports whether the workload's clients or the probes of a fault are not being served.
func (co *coordinator) clientsStalled(watch *failover.Watch) (stalled bool) {
	co.collector.view(func(a *accounting.Aggregator) { stalled = a.HasOngoingOutage() })
	return stalled || watch.ProbesStalled()
}

// mayHaveCaused reports whether an outage began while an injected fault was in effect, or shortly afterwards.
func mayHaveCaused(f *results.Fault, o *results.Outage) bool { return failover.MayHaveBegun(f, o) }

// watchedFault is the result of a fault whose observation has ended.
type watchedFault struct {
	results.Fault
	acked []ledger.SequenceSet // messages that were acknowledged when the observation ended, by producer
}

func (d *eventLog) addFault(f results.Fault, acked []ledger.SequenceSet) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, watchedFault{f, acked})
}

// awaitInSyncSlave delays a fault of a master until an in-sync slave has the run's topics, or until a timeout.
// It returns a remark for the event's result.
func (co *coordinator) awaitInSyncSlave(ctx context.Context, a *failover.Target) i18n.Message {
	count := co.faultMonitor.CountInSyncSlaves
	interval := faultPollInterval
	switch {
	case a.Role != faults.Master && !faults.SelectsAll(a.Name):
		return i18n.Message{}
	case co.admin.prober == nil && len(a.Replicas) > 1:
		count = co.countInSyncByRoles
		interval = rolesPollInterval
	case a.Controller == "" || co.admin.prober == nil:
		return i18n.Message{}
	}

	begin := co.clock.Elapsed()
	for co.clock.Elapsed()-begin < failoverReadyTimeout && ctx.Err() == nil {
		ready, alone := count(ctx, a)
		a.InSyncSlaves = ready
		if ready > 0 || alone || !co.clock.WaitUntil(co.clock.Elapsed()+interval) {
			break
		}
	}

	switch waited := co.clock.Elapsed() - begin; {
	case a.InSyncSlaves == 0:
		return i18n.Coded("fault.noReplica", "no replica was ready to take over, even after %s", i18n.Tenths(waited))
	case waited > faultLead:
		return i18n.Coded("fault.delayed",
			"the fault was injected %s late, once a replica was ready to take over", i18n.Tenths(waited))
	}

	return i18n.Message{}
}

// countInSyncByRoles is like failover.Monitor.CountInSyncSlaves, for a target without a driver.Prober.
func (co *coordinator) countInSyncByRoles(ctx context.Context, a *failover.Target) (ready int, alone bool) {
	roles, _ := co.cfg.Faults.Roles(ctx) // a replica whose role is unknown is not ready
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Name == a.Broker && r.InSync && r.Address != a.Address {
				ready++
			}
		}
	}

	return ready, false
}

// chooseTarget chooses the node for a fault. If several nodes have the requested role, the plan's seed decides.
func (co *coordinator) chooseTarget(ctx context.Context, f *faults.Fault) (failover.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	roles, err := co.cfg.Faults.Roles(ctx)
	if err != nil && f.ByRole() {
		return failover.Target{}, i18n.CodedErrorf("fault.noTarget", "looking for %s: %w", i18n.Term(f.Target), err)
	}
	return failover.ChooseTarget(f.Target, co.cfg.Nodes(), roles,
		rand.New(rand.NewPCG(co.plan.Seed, uint64(co.clock.Elapsed()/faultLead))))
}

func (co *coordinator) newFaultMonitor() *failover.Monitor {
	c := failover.Config{
		Now:        co.clock.Now,
		Nodes:      co.cfg.Nodes,
		Prober:     co.admin.prober,
		ProbeTopic: co.layout.Name(probeTopic),
		SkipProbes: co.plan.SkipFaultProbes,
	}

	for _, t := range co.plan.Topics {
		c.Topics = append(c.Topics, co.layout.Topics[t.Name].Names[max(1, t.Count)-1]) // the last of a count is created last
	}

	c.OnLeader = func(address string) {
		node := co.nodeName(address)
		co.live.addObserved(results.LiveEvent{
			AtMillis: co.clock.Elapsed().Milliseconds(),
			Kind:     results.LiveElected,
			Subject:  node,
			Message:  i18n.Coded("live.leader", "%s is the new controller leader", node),
		})
	}

	c.TrackLocations = func(on bool) {
		// The call fails only if the load has stopped or a generator has died, and a dead generator stops the load.
		_ = co.generators.each(func(g *link) error { return g.TrackLocations(context.Background(), on) })
	}
	return failover.NewMonitor(c)
}
