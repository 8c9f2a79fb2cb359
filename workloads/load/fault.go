package load

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/failover"
)

// FaultInjector injects the faults of a workload into the target's nodes.
type FaultInjector interface {
	// Roles returns the current roles of the nodes. With an error it returns those that are known.
	Roles(ctx context.Context) (*profiles.Roles, error)
	// Fault injects f into the node named f.Target, and returns once it has taken effect.
	Fault(ctx context.Context, f faults.Fault) (Effect, error)
}

// Effect is a fault that has taken effect.
type Effect struct {
	At          time.Time
	Uncertainty time.Duration // how long it took to inject, from At on
	DeletedPod  bool          // it lasts until Kubernetes has replaced the pod, whatever duration it was given
	// Over blocks until the fault has ended and the node is back.
	Over func(context.Context) error
	// Damage, if not nil, returns what the fault has done to the node's files.
	Damage func() []i18n.Message
}

// qualify records what a fault damaged, and how it differed from what the workload asked for. lasted is the time until
// Over returned.
func (ef *Effect) qualify(f *results.Fault, lasted time.Duration) {
	if ef.Damage != nil {
		f.AddNotes(ef.Damage()...)
	}
	if ef.Uncertainty > maxUnstatedUncertainty {
		f.AddNotes(i18n.Coded("fault.uncertain", "injecting the fault took %s, which the times of its steps include, but not its outages",
			ef.Uncertainty.Round(time.Millisecond)))
	}
	if !ef.DeletedPod {
		return
	}
	if f.Action == string(faults.Kill) {
		f.AddNotes(i18n.Coded("fault.podKilled", "the pod was deleted, which is no crash: Kubernetes sends SIGTERM, and SIGKILL 1 to 2 s later"))
	}
	if f.ForMillis > 0 {
		f.AddNotes(i18n.Coded("fault.podReplaced", "Kubernetes replaces a deleted pod at once, so the fault lasted %s and not %s",
			roundDuration(lasted), time.Duration(f.ForMillis)*time.Millisecond))
	}
	f.ForMillis = lasted.Milliseconds()
}

const (
	probeTopic = "scout"
	faultLead  = 500 * time.Millisecond // how long before a fault the cluster is watched
	// recoveryQuietPeriod is how long a fault is watched after it is over and every client is served.
	recoveryQuietPeriod = 5 * time.Second
	// failoverReadyTimeout bounds the wait for an in-sync slave before a fault of a master.
	failoverReadyTimeout = time.Minute
	faultPollInterval    = 50 * time.Millisecond
	rolesPollInterval    = 250 * time.Millisecond // a query may take several connections
	// maxUnstatedUncertainty is about the uncertainty of the probes, which the steps of a fault state anyway.
	maxUnstatedUncertainty = 10 * time.Millisecond
)

// scheduleFault chooses a node and injects the fault in the background. It is called faultLead before the fault is due.
func (e *engine) scheduleFault(ctx context.Context, at time.Duration, f *faults.Fault) {
	ev := results.Event{What: string(f.Action), Target: f.Target}
	e.startEvent(at, ev, func() (i18n.Message, error) {
		if e.cfg.Faults == nil {
			return i18n.Message{},
				i18n.CodedErrorf("fault.foreignTarget", "the run did not start this target, so no fault was injected")
		}
		target, err := e.chooseTarget(ctx, f)
		deadline := e.elapsed() + failoverReadyTimeout
		for err != nil && f.ByRole() && e.elapsed() < deadline && e.waitUntil(e.elapsed()+faultPollInterval) {
			target, err = e.chooseTarget(ctx, f) // there may be no master at the moment
		}
		if err != nil {
			return i18n.Message{}, err
		}
		waited := e.awaitInSyncSlave(ctx, &target)
		err = e.injectFault(ctx, f, target, max(at, e.elapsed()+faultLead/2))
		if _, ok := errors.AsType[profiles.RecoveryError](err); ok {
			return e.recordFailedRecovery(ev, err), nil
		}
		if faults.SelectsAll(f.Target) {
			return i18n.Coded("fault.allRecovered", "%s are back", i18n.Term(f.Target)).And(waited), err
		}
		return i18n.Coded("fault.recovered", "%s is back", target.Name).And(waited), err
	})
}

// recordFailedRecovery keeps for the verdict that a node did not start on its damaged data. The run goes on without it.
func (e *engine) recordFailedRecovery(ev results.Event, err error) i18n.Message {
	finding := i18n.Coded("fault.recoveryFailed", "a node did not recover from %v", err)
	e.announce(ev, i18n.Coded("live.staysDown", "a node did not start again"))
	e.events.mu.Lock()
	defer e.events.mu.Unlock()
	e.events.findings = append(e.events.findings, finding)
	return finding
}

var errTooLate = i18n.CodedErrorf("fault.tooLate", "the run ended before the fault was injected")

// injectFault injects f at a time of the run and returns when the fault is over. Its effects are watched
// for longer, in the background. Consumers may receive again what they had not committed, so the ledger is
// told to expect that before and after the fault.
func (e *engine) injectFault(ctx context.Context, f *faults.Fault, target failover.Target, at time.Duration) error {
	watch := e.faultMonitor.Watch(ctx, target, e.start.Add(at))
	excusing, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { e.expectRedeliveryOnFailover(excusing, watch) })
	stop := func() {
		cancel()
		wg.Wait()
		watch.Stop()
	}
	if !e.waitUntil(at) {
		stop()
		return errTooLate
	}
	e.expectRedelivery()
	resolved := *f
	resolved.Target = target.Name
	defer e.excuseSendErrors()()
	effect, err := e.cfg.Faults.Fault(ctx, resolved)
	if err != nil {
		stop()
		return err
	}
	live := &liveFault{action: string(f.Action), node: target.Name, recovery: watch.Recovery(string(f.Action), e.start, effect.At)}
	e.live.beginFault(live, target.Role, effect.At.Sub(e.start))
	if err = effect.Over(ctx); err == nil {
		e.live.undoFault(live, e.elapsed())
	}
	lasted := e.clock.Since(effect.At)
	e.expectRedelivery()
	e.events.running.Go(func() {
		e.awaitRecovery(watch)
		stop()
		e.live.endFault(live)
		result := results.Fault{
			Action: string(f.Action), Target: f.Target, AtMillis: effect.At.Sub(e.start).Milliseconds(), Gap: map[string]int64{},
			Node: target.Name, Broker: target.Broker, Role: target.Role, ForMillis: f.For.Milliseconds(),
			Ready: target.InSyncSlaves,
		}
		effect.qualify(&result, lasted)
		if err != nil {
			result.AddNotes(i18n.MessageOf(err))
		}
		watch.Decompose(&result, effect.At)
		e.awaitJournals()
		e.events.addFault(result, e.ledger.SnapshotAcked())
	})
	return err
}

// expectRedeliveryOnFailover tells the ledger to expect redeliveries whenever consumers find a new master,
// or the old one after an outage. That master may lack some commits and does not know the members yet, so
// queues are rebalanced until every member has registered.
func (e *engine) expectRedeliveryOnFailover(ctx context.Context, watch *failover.Watch) {
	tick := time.NewTicker(faultPollInterval)
	defer tick.Stop()
	for wasStalled, wasPublished := false, false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		stalled, published := watch.ClientsStalled(), watch.MasterPublished()
		if wasStalled && !stalled || published && !wasPublished {
			for _, g := range e.groups {
				for range min(g.size(), ledger.MaxEvents/4) {
					g.expectRedelivery()
				}
			}
		}
		wasStalled, wasPublished = stalled, published
	}
}

// awaitRecovery returns when no client has been stalled for recoveryQuietPeriod, when the next fault is due, or when
// the run is over.
func (e *engine) awaitRecovery(watch *failover.Watch) {
	for quiet := e.elapsed(); e.elapsed()-quiet < recoveryQuietPeriod; {
		if watch.Superseded() || !e.waitUntil(e.elapsed()+faultPollInterval) {
			return
		}
		if watch.ClientsStalled() {
			quiet = e.elapsed()
		}
	}
}

// watchedFault is the result of a fault whose observation has ended.
type watchedFault struct {
	results.Fault
	acked []ledger.SequenceSet // messages that were acknowledged by then, by producer
}

func (d *eventLog) addFault(f results.Fault, acked []ledger.SequenceSet) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, watchedFault{f, acked})
}

// awaitInSyncSlave delays a fault of a master until an in-sync slave has the run's topics, or until a timeout.
// It returns a remark for the event's result.
func (e *engine) awaitInSyncSlave(ctx context.Context, a *failover.Target) i18n.Message {
	count, interval := e.faultMonitor.CountInSyncSlaves, faultPollInterval
	switch {
	case a.Role != faults.Master && !faults.SelectsAll(a.Name):
		return i18n.Message{}
	case e.admin.prober == nil && len(a.Replicas) > 1:
		count, interval = e.countInSyncByRoles, rolesPollInterval
	case a.Controller == "" || e.admin.prober == nil:
		return i18n.Message{}
	}
	begin := e.elapsed()
	for e.elapsed()-begin < failoverReadyTimeout && ctx.Err() == nil {
		ready, alone := count(ctx, a)
		a.InSyncSlaves = ready
		if ready > 0 || alone || !e.waitUntil(e.elapsed()+interval) {
			break
		}
	}
	switch waited := e.elapsed() - begin; {
	case a.InSyncSlaves == 0:
		return i18n.Coded("fault.noReplica", "no replica was ready to take over, even after %s", roundDuration(waited))
	case waited > faultLead:
		return i18n.Coded("fault.delayed",
			"the fault was injected %s late, once a replica was ready to take over", roundDuration(waited))
	}
	return i18n.Message{}
}

// countInSyncByRoles is like failover.Monitor.CountInSyncSlaves, for a target without a driver.Prober.
func (e *engine) countInSyncByRoles(ctx context.Context, a *failover.Target) (ready int, alone bool) {
	roles, _ := e.cfg.Faults.Roles(ctx) // a replica of which nothing is known is not ready
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Name == a.Broker && r.InSync && r.Address != a.Address {
				ready++
			}
		}
	}
	return ready, false
}

// chooseTarget chooses the node for a fault. Among several with the same role, the plan's seed decides.
func (e *engine) chooseTarget(ctx context.Context, f *faults.Fault) (failover.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	roles, err := e.cfg.Faults.Roles(ctx)
	if err != nil && f.ByRole() {
		return failover.Target{}, i18n.CodedErrorf("fault.noTarget", "looking for %s: %w", i18n.Term(f.Target), err)
	}
	return failover.ChooseTarget(f.Target, e.nodes(), roles, rand.New(rand.NewPCG(e.plan.Seed, uint64(e.elapsed()/faultLead))))
}

func (e *engine) newFaultMonitor() *failover.Monitor {
	c := failover.Config{
		Now: e.clock.Now, Nodes: e.nodes, Prober: e.admin.prober, ProbeTopic: e.names.of(probeTopic),
		Readers: map[string][]int{}, IsEmpty: func(g int) bool { return e.groups[g].size() == 0 },
	}
	for _, t := range e.plan.Topics {
		c.Topics = append(c.Topics, e.topics[t.Name].names[max(1, t.Count)-1]) // created after the others of its count
	}
	for g, group := range e.plan.Consumers {
		c.Groups = append(c.Groups, group.Name)
		if group.SQL == "" && (group.Tags == "" || group.Tags == "*") && !e.cfg.pops(&group) {
			for _, topic := range e.topics[group.Topic].names {
				c.Readers[topic] = append(c.Readers[topic], g)
			}
		}
	}
	if e.coordinates() {
		c.Fetch = func(more bool) ([][]byte, error) { return broadcast(context.Background(), e, observeMethod, more) }
	}
	return failover.NewMonitor(c)
}

// The methods of a generator around faults.
const (
	observeMethod rpc.Method[bool, []byte]            = "fault.observe" // see failover.Monitor.Export
	locateMethod  rpc.Method[messageID, *storedPlace] = "fault.locate"
)

type messageID struct {
	Producer int
	Sequence int64
}

type storedPlace struct {
	Queue  driver.Queue
	Offset int64
}

func (e *engine) handleFaultCalls(conn *rpc.Conn) {
	observeMethod.Handle(conn, func(_ context.Context, more bool) ([]byte, error) {
		return e.faultMonitor.Export(e.now(), e.shards(), more)
	})
	locateMethod.Handle(conn, func(ctx context.Context, id messageID) (*storedPlace, error) { return e.locateAck(ctx, id), nil })
}

// locateAck returns where a message was stored that was acknowledged around a fault, or nil if that is not known.
func (e *engine) locateAck(ctx context.Context, id messageID) *storedPlace {
	if q, offset, ok := e.faultMonitor.Locate(id.Producer, id.Sequence); ok && q.Broker != "" {
		return &storedPlace{q, offset}
	}
	places, _ := broadcast(ctx, e, locateMethod, id) // a generator that fails has ended the run already
	return cmp.Or(places...)
}
