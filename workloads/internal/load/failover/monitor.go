// Package failover observes a cluster from outside during a fault: when new clients are served, and when the steps of
// the recovery happen, which are detection, election, role switch and route update. Package outage draws the conclusions.
//
// There are two sources: probes every probeInterval, and the logs of Go nodes. Without a driver.Prober there are no steps
// of the cluster. Durations count from the time at which the fault is due, and may be negative.
//
// A Monitor and its watches are safe for concurrent use.
package failover

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

const stallThreshold = 500 * time.Millisecond // a longer wait is attributed to the fault

// Config describes the cluster and the load. Topic names are the names on the target.
type Config struct {
	Now        func() time.Time
	Nodes      func() []profiles.Node
	Prober     driver.Prober // nil if the target cannot be probed
	ProbeTopic string        // has one queue on each broker, and is used only by the prober
	SkipProbes bool          // a watch sends no probes; Prober still serves the queries before a fault
	Topics     []string      // of the load
	// ConsumersNeedMaster says that some consumers pop or lock their queues, so that a slave cannot serve them.
	ConsumersNeedMaster bool
	// TrackLocations calls Locator.SetActive of all generators.
	TrackLocations func(on bool)
	OnLeader       func(address string) // is called when the probes find a new controller leader
}

// Monitor has the faults that are being watched.
type Monitor struct {
	cfg      Config
	changing chan struct{} // a lock that is held while the generators are called; it guards the fields below
	watches  int
	latest   *Watch
}

// NewMonitor returns a monitor that watches nothing yet.
func NewMonitor(c Config) *Monitor { return &Monitor{cfg: c, changing: make(chan struct{}, 1)} }

// Watch is the observation of one fault.
type Watch struct {
	monitor    *Monitor
	broker     string
	obs        *observations
	logs       []nodeLog
	cancel     context.CancelFunc
	probing    sync.WaitGroup
	superseded atomic.Bool
}

// Watch begins to observe the cluster and the nodes' logs for a fault that is due at a time in
// the near future. The caller must call Stop.
func (m *Monitor) Watch(ctx context.Context, target Target, at time.Time) *Watch {
	seen := newObservations(at, at.Sub(m.cfg.Now()))
	seen.master = target.Master
	seen.isProxied = len(target.Proxies) > 0
	seen.unprobed = m.cfg.Prober == nil || m.cfg.SkipProbes || target.Broker == ""
	if target.Role == faults.Master || target.Role == faults.Slave || faults.SelectsAll(target.Name) {
		seen.targetAddr = target.Address
	}

	watch := &Watch{monitor: m, broker: target.Broker, obs: seen, logs: nodeLogs(m.cfg.Nodes())}
	ctx, watch.cancel = context.WithCancel(ctx)
	if !seen.unprobed {
		probes := &prober{cfg: &m.cfg, obs: seen, target: &target}
		watch.probing.Go(func() { probes.run(ctx) })
	}

	unlock := m.lock()
	defer unlock()

	if m.latest != nil {
		m.latest.superseded.Store(true)
		m.latest.obs.recordNextFault(at)
	}
	m.latest = watch
	m.watches++
	m.cfg.TrackLocations(true)
	return watch
}

func (m *Monitor) lock() (unlock func()) {
	m.changing <- struct{}{}
	return func() { <-m.changing }
}

// Stop ends the observation and waits for the probes in flight.
func (w *Watch) Stop() {
	w.cancel()
	w.probing.Wait()

	unlock := w.monitor.lock()
	defer unlock()
	w.monitor.watches--
	w.monitor.cfg.TrackLocations(w.monitor.watches > 0)
}

// Superseded reports whether a later fault is being watched, which may be the cause of what happens now.
func (w *Watch) Superseded() bool { return w.superseded.Load() }

// ProbesStalled reports whether a new producer has been waiting for so long that the fault must be the cause.
func (w *Watch) ProbesStalled() bool { return w.obs.probeWait(w.now()) > stallThreshold }

// MasterPublished reports whether the name servers have published a new master, or the old master again.
func (w *Watch) MasterPublished() bool {
	w.obs.mu.Lock()
	defer w.obs.mu.Unlock()
	return w.obs.published.seen
}

// Probes returns what the probes have observed, without the Fault, or nil if there were none. Call it after Stop.
func (w *Watch) Probes(injectedAt time.Time) *history.Probes {
	w.obs.refineFromLogs(w.logs, w.broker)
	return w.obs.finish(injectedAt.Sub(w.obs.dueAt), w.now())
}

func (w *Watch) now() time.Duration { return w.monitor.cfg.Now().Sub(w.obs.dueAt) }

// CountInSyncSlaves returns how many replicas could replace the master now. alone reports whether the
// master is the only replica.
func (m *Monitor) CountInSyncSlaves(ctx context.Context, target *Target) (ready int, alone bool) {
	ctx, cancel := context.WithTimeout(ctx, replicasTimeout)
	defer cancel()

	r, err := m.cfg.Prober.Replicas(ctx, target.Controller, target.Broker)
	if errors.Is(err, driver.ErrNotLeader) {
		target.Controller = m.cfg.findLeader(ctx)
	}
	if err != nil {
		return 0, false
	}

	for _, one := range r.All {
		if !one.Alive || !one.InSync || one.Address == r.Master {
			continue
		}
		if has, _ := m.HasTopics(ctx, one.Address); has { // a replica that does not respond is not ready
			ready++
		}
	}

	return ready, len(r.All) == 1
}

// HasTopics reports whether a replica has all topics of the run. A replica that became master without these topics
// would reject messages.
func (m *Monitor) HasTopics(ctx context.Context, addr string) (bool, error) {
	for _, t := range append([]string{m.cfg.ProbeTopic}, m.cfg.Topics...) {
		if has, err := m.cfg.Prober.HasTopic(ctx, addr, t); err != nil || !has {
			return false, err
		}
	}
	return true, nil
}

// findLeader queries each controller for the leader. A controller that names itself takes precedence, because
// the others may not have noticed a change yet.
func (c *Config) findLeader(ctx context.Context) string {
	named := ""
	for _, n := range c.Nodes() {
		if n.Role != profiles.RoleController {
			continue
		}

		probeCtx, cancel := context.WithTimeout(ctx, leaderTimeout)
		addr, err := c.Prober.Leader(probeCtx, n.Address)
		cancel()
		if err == nil && addr == n.Address {
			return addr
		}
		if err == nil && addr != "" {
			named = addr
		}
	}

	return named
}

// Target is the node of a fault, with the cluster's roles just before the fault.
type Target struct {
	Name         string
	Address      string
	Role         string   // "" if the node has no role, or if the role is unknown
	Broker       string   // name of the broker whose gap is watched: the node's broker, or else the first broker
	Master       string   // address of that broker's master
	Replicas     []string // addresses of all replicas of that broker
	Controller   string   // address of the leading controller; "" if there is none
	Proxies      []string // addresses of all proxies if the node is one: probes go through them, and it takes the master's place
	InSyncSlaves int      // replicas that could take the master's place
}

// ChooseTarget picks one of the nodes that match selector, which is a node's name or a role such as "any master".
// A selector of all nodes or brokers stands for the master of the first group.
func ChooseTarget(selector string, nodes []profiles.Node, roles *profiles.Roles, rng *rand.Rand) (Target, error) {
	if faults.SelectsAll(selector) {
		all := targetOf(profiles.Node{}, nodes, roles)
		all.Name = selector
		all.Address = all.Master
		return all, nil
	}

	wanted, _ := faults.ParseRole(selector)
	var matches []profiles.Node
	var all []string
	for _, n := range nodes {
		role := roles.Of(n)
		if n.Name == selector || wanted.Includes(role) {
			matches = append(matches, n)
		}
		all = append(all, strings.TrimSpace(n.Name+" "+role.Name))
	}

	if len(matches) == 0 {
		return Target{}, i18n.Errorf("there is no %s now; there are %s", strings.TrimPrefix(selector, "any "), strings.Join(all, ", "))
	}
	return targetOf(matches[rng.IntN(len(matches))], nodes, roles), nil
}

func targetOf(n profiles.Node, nodes []profiles.Node, r *profiles.Roles) Target {
	target := Target{Name: n.Name, Address: n.Address, Role: r.Of(n).Name, Controller: r.Leader}
	if len(r.Groups) == 0 {
		return target
	}

	own := slices.IndexFunc(r.Groups, func(g profiles.Group) bool { return g.Name == n.Group })
	watched := r.Groups[max(0, own)]
	target.Broker = watched.Name

	target.Master = watched.Master
	if n.Role == profiles.RoleProxy {
		target.Master = n.Address
		target.Controller = ""
		target.Proxies = proxyAddresses(nodes)
		return target
	}

	for _, one := range watched.Replicas {
		target.Replicas = append(target.Replicas, one.Address)
	}

	return target
}

func proxyAddresses(nodes []profiles.Node) (addresses []string) {
	for _, n := range nodes {
		if n.Role == profiles.RoleProxy {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}
