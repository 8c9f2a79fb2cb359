package drive

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
)

// A rolling restart follows the procedure that RocketMQ's maintainers give operators. Its invariant is that at most one node
// is down, and that the cluster is healthy before the next node stops; see profiles.Maintenance.AwaitHealthy.
//
// Name servers and controllers come first, because brokers register with them, and proxies last. A rollback takes these
// tiers in reverse order. Within the replicas of a broker, the slaves come first, so that no message is replicated from a
// newer node to an older one during an upgrade. The master then gives up its load in one of three ways:
//
//   - Under controllers, it hands over to a slave that has been restarted.
//   - If there is another master, it becomes read-only, and is restarted when producers have moved and consumers have drained
//     it. It accepts sends again when its slaves are back in sync. A master that waits for its slaves becomes read-only
//     before the first of them stops, because its sends would fail without that slave. The next master stays writable until
//     the producers have returned to this one, so that they can retry there while its JVM is still cold.
//   - Otherwise the load has nowhere to go, and the master is simply restarted.
//
// Each restart of a node is an ordinary fault, and has its outages and its excuse like any other.

const (
	// noticeMargin covers the request with which a client refreshes its route, and the sends that it made just before.
	noticeMargin = 5 * time.Second
	// drainStall is how long the lag of a read-only master may stay above its lowest value before it counts as not draining.
	// Clients commit every 5 s.
	drainStall        = 10 * time.Second
	drainPollInterval = time.Second
)

// RollingRestarter carries out the rolling restarts of the plan, one at a time.
type RollingRestarter struct {
	cluster       profiles.Maintenance
	faults        *FaultRunner
	plan          *workloads.Plan
	clock         *clock.Run
	groups        ConsumerGroups
	events        *collect.EventLog
	routeInterval time.Duration
	running       collect.Lock
}

// NewRollingRestarter returns a restarter that restarts nodes through runner. routeInterval is how long a client may use a
// stale route. cluster may be nil if the plan has no rolling restart.
func NewRollingRestarter(cluster profiles.Maintenance, runner *FaultRunner, routeInterval time.Duration) *RollingRestarter {
	return &RollingRestarter{
		cluster:       cluster,
		faults:        runner,
		plan:          runner.Plan,
		clock:         runner.Clock,
		groups:        runner.Groups,
		events:        runner.Events,
		routeInterval: routeInterval,
		running:       collect.NewLock(),
	}
}

// stoppedError ends a procedure because a node has not recovered. The FaultLog has the finding, which fails the run.
type stoppedError struct{ node string }

func (e stoppedError) Error() string { return e.node + " has not recovered" }

// run returns when a rolling restart is over, and records it as an event. The drain waits for it.
func (r *RollingRestarter) run(ctx context.Context, restart *faults.RollingRestart) {
	defer r.events.HoldDrain()()
	r.running.Lock()
	defer r.running.Unlock()

	began := r.clock.Elapsed()
	name := workloads.DescribeRollingRestart(restart)
	ev := results.Event{What: results.RollingRestart, Target: faults.AllNodes}
	r.events.AnnounceStep(ev, i18n.Coded("rolling.begins", "a %s begins", name))

	r.events.RunEvent(began, ev, func() (i18n.Message, error) {
		p := &procedure{RollingRestarter: r, index: slices.Index(r.plan.RollingRestarts(), restart)}
		err := p.restartAll(ctx, restart.Rollback)

		result := i18n.Coded("rolling.done", "a %s began, and restarted %d {node|nodes} in %s",
			name, p.restarted, i18n.Tenths(r.clock.Elapsed()-began))
		if stopped, isStopped := errors.AsType[stoppedError](err); isStopped {
			result = i18n.Coded("rolling.stopped", "a %s began, and stopped at %s, which did not recover", name, stopped.node)
			err = nil
		}
		if err != nil && r.clock.IsStopped() {
			err = i18n.CodedErrorf("rolling.interrupted", "the run ended after %d {node|nodes} had been restarted", p.restarted)
		}
		if p.unloaded > 0 {
			unloaded := i18n.Coded("rolling.unloaded", "%d {node was|nodes were} restarted after the end of the load", p.unloaded)
			r.faults.FaultLog.AddNote(unloaded.Advise("advice.sequence", "put the rolling restart into a `sequence`"))
		}
		return result, err
	})
}

// procedure is one rolling restart.
type procedure struct {
	*RollingRestarter
	index     int // in Plan.RollingRestarts
	restarted int // nodes so far
	unloaded  int // how many of them were restarted after the load had ended

	returnedAt time.Duration // by when all producers know the master that was last made writable
}

func (p *procedure) restartAll(ctx context.Context, isRollback bool) error {
	if p.cluster == nil {
		return errForeignTarget
	}
	if down := p.faults.FaultLog.Down(); len(down) > 0 {
		return stoppedError{down[0]}
	}
	if err := p.faults.awaitHealthy(ctx, faults.AllNodes); err != nil { // an earlier fault may not be over
		return err
	}

	tiers := []string{profiles.RoleNameServer, profiles.RoleController, profiles.RoleBroker, profiles.RoleProxy}
	if isRollback {
		slices.Reverse(tiers)
	}

	nodes := p.cluster.NodesToRestart(p.index)
	for _, role := range tiers {
		for _, replicas := range groupNodes(nodes, role) {
			if err := p.restartReplicas(ctx, replicas); err != nil {
				return err
			}
		}
	}
	return nil
}

// groupNodes returns the nodes that have a role, with the replicas of each broker together. Other nodes form one group.
func groupNodes(nodes []profiles.Node, role string) (groups [][]profiles.Node) {
	for _, n := range nodes {
		if n.Role != role {
			continue
		}

		i := slices.IndexFunc(groups, func(g []profiles.Node) bool { return g[0].Group == n.Group })
		if i < 0 {
			i = len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], n)
	}
	return groups
}

// restartReplicas restarts the replicas of one broker, or all nodes of another tier. The master or the leader is the last.
func (p *procedure) restartReplicas(ctx context.Context, replicas []profiles.Node) error {
	roles, err := p.faults.Injector.Roles(ctx)
	if err != nil {
		return err
	}

	leads := func(n profiles.Node) bool {
		return roles.Of(n).Name == faults.Master || roles.Of(n).Name == faults.Leader
	}
	last := max(0, slices.IndexFunc(replicas, leads))
	master := replicas[last]
	slaves := slices.Delete(slices.Clone(replicas), last, last+1)

	isBroker := master.Role == profiles.RoleBroker
	handsOver := isBroker && roles.Leader != "" && len(slaves) > 0
	switch {
	case handsOver:
		if err := p.restartNodes(ctx, slaves...); err != nil {
			return err
		}
		return p.handOver(ctx, master)
	case !isBroker || len(roles.Groups) == 1:
		return p.restartNodes(ctx, append(slaves, master)...)
	case p.cluster.WaitsForSlaves(master.Name):
		return p.restartReadOnly(ctx, master, slaves)
	}

	if err := p.restartNodes(ctx, slaves...); err != nil {
		return err
	}
	return p.restartReadOnly(ctx, master, nil)
}

// handOver restarts the node that was the master. An election may have replaced it while its slaves were restarted.
func (p *procedure) handOver(ctx context.Context, master profiles.Node) error {
	roles, err := p.faults.Injector.Roles(ctx)
	if err != nil {
		return err
	}
	return p.restartNode(ctx, master, roles.Of(master).Name == faults.Master)
}

// restartReadOnly restarts slaves and then their master, while producers send to the other masters.
func (p *procedure) restartReadOnly(ctx context.Context, master profiles.Node, slaves []profiles.Node) error {
	if !p.clock.WaitUntil(p.returnedAt) {
		return errTooLate
	}
	p.faults.awaitProducers()

	if err := p.cluster.SetReadOnly(ctx, master.Name, true); err != nil {
		return err
	}

	// A producer that seldom sends gives no sign that it has moved, so only the time tells.
	wait := p.routeInterval + noticeMargin
	ev := results.Event{What: results.RollingRestart, Target: master.Name}
	p.events.AnnounceStep(ev, i18n.Coded("rolling.readOnly", "%s is read-only; clients get %s to notice that", master.Name, wait))
	if !p.clock.WaitUntil(p.clock.Elapsed() + wait) {
		return errTooLate
	}

	if lag := p.awaitDrained(ctx, master.Group); lag > 0 {
		ev.AtMillis = p.clock.Elapsed().Milliseconds()
		ev.Result = i18n.Coded("rolling.undrained", "the lag of %s stopped falling at %d {message|messages}, so its restart went on",
			master.Name, lag)
		p.events.AddEvent(ev)
	}

	if err := p.restartNodes(ctx, append(slaves, master)...); err != nil {
		return err
	}

	p.returnedAt = p.clock.Elapsed() + wait
	return p.cluster.SetReadOnly(ctx, master.Name, false)
}

// awaitDrained waits until the groups that have members have committed all that a broker has, or until that lag stops
// falling, as it does for a paused group. It returns the last lag that it could read.
func (p *procedure) awaitDrained(ctx context.Context, broker string) (lag int64) {
	lowest := int64(math.MaxInt64)
	for lowestAt := p.clock.Elapsed(); p.clock.Elapsed()-lowestAt < drainStall; {
		if current, isKnown := p.fetchLag(ctx, broker); isKnown {
			lag = current
			if lag < lowest {
				lowest = lag
				lowestAt = p.clock.Elapsed()
			}
		}

		if lowest == 0 || !p.clock.WaitUntil(p.clock.Elapsed()+drainPollInterval) {
			break
		}
	}
	return lag
}

func (p *procedure) fetchLag(ctx context.Context, broker string) (lag int64, isKnown bool) {
	ctx, cancel := context.WithTimeout(ctx, drainStall)
	defer cancel()

	for _, g := range p.groups {
		if g.Size() == 0 || g.Spec.Broadcast || !g.CanFetchPositions() { // the brokers have no offsets of a broadcast group
			continue
		}

		positions, err := g.FetchPositions(ctx)
		if err != nil {
			g.log.Warn("reading the lag of a read-only broker", "group", g.Spec.Name, "error", err)
			return 0, false
		}

		for queue, position := range positions {
			if queue.Broker == broker {
				lag += position.Lag()
			}
		}
	}
	return lag, true
}

func (p *procedure) restartNodes(ctx context.Context, nodes ...profiles.Node) error {
	for _, n := range nodes {
		if err := p.restartNode(ctx, n, false); err != nil {
			return err
		}
	}
	return nil
}

// restartNode restarts a node with its new version and settings, and returns when the cluster is healthy again.
func (p *procedure) restartNode(ctx context.Context, node profiles.Node, handsOver bool) error {
	if err := p.cluster.Deploy(node.Name, p.index); err != nil {
		return err
	}

	began := p.clock.Elapsed()
	fault := &faults.Fault{Action: faults.Restart, Target: node.Name, HandOver: handsOver}
	if err := p.faults.runUntilHealthy(ctx, began+faultLead, fault, 0); err != nil {
		return err
	}

	p.restarted++
	if began > p.clock.LoadEnd() {
		p.unloaded++
	}

	p.recordVersion(node, began)
	return p.cluster.CheckDeployed(ctx, node.Name)
}

// recordVersion records an event if a node that has returned runs another version than before.
func (p *procedure) recordVersion(before profiles.Node, notBefore time.Duration) {
	nodes := p.faults.Nodes()
	after := nodes[slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Name == before.Name })]
	if after.Version == before.Version {
		return
	}

	version := after.Version
	now := p.clock.Elapsed()
	p.faults.Collector.RecordEvent(history.Event{
		Kind:      history.NewVersion,
		Subject:   after.Name,
		Broker:    after.Group,
		Version:   version,
		NotBefore: notBefore,
		From:      now,
		To:        now,
	})

	ev := results.Event{AtMillis: now.Milliseconds(), What: string(history.NewVersion), Target: after.Name}
	ev.Result = i18n.Coded("node.version", "node %s now runs version %s", after.Name, version)
	p.events.AddEvent(ev)
	p.events.AnnounceStep(ev, ev.Result)
}
