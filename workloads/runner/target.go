package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
)

// warnInMemory returns a warning if the brokers' data in dir is on an in-memory file system, and otherwise the zero
// Message.
func warnInMemory(e results.Environment, dir string) i18n.Message {
	if e.Filesystem != "tmpfs" && e.Filesystem != "ramfs" {
		return i18n.None
	}
	return i18n.Sprintf("The brokers' data is in memory (%s, on %s), where flushing costs nearly nothing: "+
		"to measure a disk, name a directory on it with --data.", dir, e.Filesystem)
}

// watchDisks ends the run when the disk of a broker is too full.
func watchDisks(ctx context.Context, cluster profiles.Cluster, cancel context.CancelCauseFunc) {
	for {
		pause, err := cluster.CheckDisks(ctx)
		if err != nil {
			cancel(err)
			return
		}
		if !driver.Sleep(ctx, pause) {
			return
		}
	}
}

// newFaultInjector returns nil for an external target whose profile has neither pods nor fault commands.
func (r *run) newFaultInjector(cluster profiles.Cluster) load.FaultInjector {
	external := r.Profile.Kind == profiles.External
	if external && len(r.Profile.Nodes) == 0 && !r.Profile.HasPods() {
		return nil
	}
	return faultInjector{cluster, external}
}

// faultInjector adapts a cluster to load.FaultInjector.
type faultInjector struct {
	profiles.Cluster
	external bool // the nodes outlive the run
}

func (c faultInjector) Fault(ctx context.Context, f faults.Fault) (load.Effect, error) {
	effect, err := c.Cluster.Fault(ctx, f)
	if err != nil {
		return load.Effect{}, err
	}

	over := func(ctx context.Context) error {
		undoCtx := ctx
		if c.external { // the node must be restored even if ctx ends, so that the run can delete its topics
			undoCtx = context.WithoutCancel(ctx)
		}
		if f.For == 0 { // a fault without a duration is undone at once
			return effect.Undo(undoCtx)
		}

		err := effect.Wait(ctx)
		if stopped := faults.Start.Ends(f.Action); ctx.Err() != nil && (c.external || !stopped) {
			_ = effect.Undo(undoCtx) // messages in flight can be drained only from a running broker
		}
		if errors.Is(err, context.Canceled) {
			return i18n.Errorf("the run ended before %s was back", f.Target)
		}

		return err
	}

	return load.Effect{
		At:          effect.At,
		Uncertainty: effect.Uncertainty,
		DeletedPod:  effect.DeletedPod,
		Over:        over,
		Damage:      effect.Damage,
	}, nil
}

// faultActions returns the distinct actions of a plan's faults, for which the target may need preparation.
func faultActions(plan *workloads.Plan) []faults.Action {
	var all []faults.Action
	for _, f := range plan.Faults() {
		if !slices.Contains(all, f.Action) {
			all = append(all, f.Action)
		}
	}
	return all
}

// SharedTarget keeps a target running across the runs of several workloads, which saves the time to start and warm up
// the target. The zero value is ready to use, and must be closed. A SharedTarget is not safe for concurrent use. The
// target is restarted for a workload that needs other settings or faults.
type SharedTarget struct {
	running profiles.Cluster // nil if none is running
	config  string           // the overrides and faults that the target was started with
	owner   *dirlock.Lock    // held while the nodes have temporary data
}

// Run is like Job.Run, but leaves the target running. All jobs must have the same profile.
func (h *SharedTarget) Run(ctx context.Context, j *Job, observer Observer) (*results.Record, error) {
	return j.newRun(observer, h).execute(ctx)
}

// acquire returns the running target if it matches opt, and otherwise starts a new target.
func (h *SharedTarget) acquire(ctx context.Context, r *run, opt profiles.Options) (profiles.Cluster, error) {
	with := fmt.Sprint(opt.Overrides, opt.Faults)
	if h.running != nil && h.config == with && h.allNodesRunning() {
		return borrowedCluster{h.running}, nil
	}

	h.Close(r.Options.Abort)
	up, err := r.startTarget(ctx, opt)
	if err != nil {
		return nil, err
	}

	h.running = up
	h.config = with
	h.owner = r.owner
	r.owner = nil
	return borrowedCluster{up}, nil
}

func (h *SharedTarget) allNodesRunning() bool {
	return !slices.ContainsFunc(h.running.Nodes(), func(n profiles.Node) bool { return n.PID == 0 })
}

// Close stops the target, and kills it if ctx has ended.
func (h *SharedTarget) Close(ctx context.Context) {
	if h.running != nil {
		_ = h.running.Stop(ctx) // the runs on this target are already saved
		_ = h.owner.Close()
	}
	h.running = nil
	h.owner = nil
}

// borrowedCluster wraps a shared target. Stop has no effect unless the run is aborted.
type borrowedCluster struct{ profiles.Cluster }

func (l borrowedCluster) Stop(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return l.Cluster.Stop(ctx)
}

// exitWatcher reports the first unexpected exit of a node to both the engine and the run.
type exitWatcher struct {
	forward chan profiles.Exit // read by the engine
	seen    chan profiles.Exit // read by firstExit
}

// watchNodes watches the nodes until ctx ends or the cluster is stopped.
func watchNodes(ctx context.Context, cluster profiles.Cluster) *exitWatcher {
	d := &exitWatcher{forward: make(chan profiles.Exit, 1), seen: make(chan profiles.Exit, 1)}
	go func() {
		select {
		case exit, open := <-cluster.Exits():
			if open {
				d.seen <- exit
				d.forward <- exit
			}
		case <-ctx.Done():
		}
	}()
	return d
}

// firstExit returns the first exit, or nil if there is none within grace. Later calls do not return the same exit
// again.
func (d *exitWatcher) firstExit(grace time.Duration) *profiles.Exit {
	select {
	case exit := <-d.seen:
		return &exit
	default:
	}

	select {
	case exit := <-d.seen:
		return &exit
	case <-time.After(grace):
		return nil
	}
}

// inspectTimeout bounds one round of queries to all nodes.
const inspectTimeout = 10 * time.Second

// slaveTimeout replaces inspectTimeout for the slaves of an external cluster, so that a frozen slave does not delay the
// load.
const slaveTimeout = 2 * time.Second

// describeNodes returns every node of the target with the settings that it reports. In an external cluster,
// brokers are discovered through the name servers, and controllers through the brokers.
func (r *run) describeNodes(ctx context.Context, cluster profiles.Cluster) []results.Node {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	client := wire.NewInspector(r.adminAccess)
	defer client.Close()

	var nodes []results.Node
	for _, n := range cluster.Nodes() {
		nodes = append(nodes, results.Node{Name: n.Name, Role: n.Role, Address: n.Address, Version: n.Version, Command: n.Command})
	}

	if !r.Profile.System.ReportsSettings() {
		return nodes
	}
	if r.Profile.Kind == profiles.External {
		nodes = append(nodes, newNodes(nodes, brokerNodes(r.listBrokers(ctx, client, cluster)))...)
	}

	r.queryNodes(ctx, client, nodes)

	if r.Profile.Kind == profiles.External {
		found := newNodes(nodes, controllersOf(nodes))
		r.queryNodes(ctx, client, found)
		nodes = append(nodes, found...)
	}

	return nodes
}

// nodeStates returns a query for the state of the nodes that describeNodes has found, or nil in client-only mode
// and for an external target other than RocketMQ.
func (r *run) nodeStates(cluster profiles.Cluster) func(context.Context) []results.NodeState {
	if r.Profile.ClientOnly() || (!r.Profile.System.HasNameServers() && r.Profile.Kind == profiles.External) {
		return nil
	}

	described := r.result.Nodes
	return func(ctx context.Context) (all []results.NodeState) {
		roles, err := cluster.Roles(ctx) // with an error, some roles stay unknown
		running := cluster.Nodes()
		for _, d := range described {
			n := profiles.Node{Role: d.Role, Address: d.Address, Kind: profiles.External}
			if i := slices.IndexFunc(running, func(n profiles.Node) bool { return n.Name == d.Name }); i >= 0 {
				n = running[i]
			}

			s := results.NodeState{Name: d.Name, Type: d.Role, Role: roles.Of(n).Name}
			if n.Kind != profiles.External {
				s.Up = new(n.PID != 0)
			} else if err == nil && n.Role == profiles.RoleBroker {
				s.Up = new(s.Role != "")
			}

			all = append(all, s)
		}

		return all
	}
}

// newNodes returns the found nodes whose address is not in known. The profile's names for nodes take
// precedence.
func newNodes(known, found []results.Node) []results.Node {
	return slices.DeleteFunc(found, func(n results.Node) bool {
		return slices.ContainsFunc(known, func(k results.Node) bool { return k.Address == n.Address })
	})
}

// queryNodes concurrently fetches the nodes' settings and, in an external cluster, their versions. Fetching a version
// needs no admin rights. A node that does not respond is only logged.
func (r *run) queryNodes(ctx context.Context, client *wire.Inspector, nodes []results.Node) {
	var all sync.WaitGroup
	for i := range nodes {
		n, timeout := &nodes[i], inspectTimeout
		if r.Profile.Kind == profiles.External && strings.Contains(n.Name, "/") {
			timeout = slaveTimeout
		}

		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		if r.Profile.Kind == profiles.External && (n.Role == profiles.RoleBroker || n.Role == profiles.RoleNameServer) {
			all.Go(func() {
				var err error
				if n.Version, err = client.Version(ctx, n.Role, n.Address); err != nil {
					r.log.Warn("fetching the version of a node", "node", n.Name, "error", err)
				}
			})
		}

		if !r.Profile.ClientOnly() && n.Role != profiles.RoleProxy { // a proxy has no request that returns its settings
			all.Go(func() {
				var err error
				if n.Settings, err = client.Settings(ctx, n.Role, n.Address); err != nil {
					r.log.Warn("fetching the settings of a node", "node", n.Name, "error", err)
				}
			})
		}
	}

	all.Wait()
}

// brokerNodes returns a node for each replica. A master is named after its broker, and a
// slave has its ID appended: "broker-a/1".
func brokerNodes(brokers map[string]map[int64]string) (all []results.Node) {
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		replicas := brokers[name]
		for _, id := range slices.Sorted(maps.Keys(replicas)) {
			n := results.Node{Name: name, Role: profiles.RoleBroker, Address: replicas[id]}
			if id != 0 {
				n.Name += "/" + strconv.FormatInt(id, 10)
			}
			all = append(all, n)
		}
	}

	return all
}

// controllersOf returns the controllers that the brokers are configured with.
func controllersOf(brokers []results.Node) (all []results.Node) {
	for _, b := range brokers {
		if b.Role != profiles.RoleBroker || b.Settings["enableControllerMode"] != "true" {
			continue
		}

		for address := range strings.SplitSeq(b.Settings["controllerAddr"], ";") {
			known := slices.ContainsFunc(all, func(n results.Node) bool { return n.Address == address })
			if address != "" && !known {
				all = append(all, results.Node{Name: address, Role: profiles.RoleController, Address: address})
			}
		}
	}

	return all
}

// BrokerState is what the name servers and the masters report at one moment.
type BrokerState struct {
	Masters  int
	Replicas int   // of the largest broker group, including its master
	LogBytes int64 // sum of the masters' commit log offsets; -1 if a master did not respond or none is known
}

// inspect reports the state of the brokers to Options.Inspect.
func (r *run) inspect(ctx context.Context, cluster profiles.Cluster) {
	if r.Options.Inspect == nil {
		return
	}
	if !r.Profile.System.HasNameServers() {
		r.Options.Inspect(BrokerState{Masters: 1, Replicas: len(cluster.Nodes()), LogBytes: -1})
		return
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	client := wire.NewInspector(r.adminAccess)
	defer client.Close()

	brokers := r.listBrokers(ctx, client, cluster)
	state := BrokerState{Masters: len(brokers)}
	known := len(brokers) > 0
	for _, replicas := range brokers {
		state.Replicas = max(state.Replicas, len(replicas))
		known = known && !r.Profile.ClientOnly()
		if known {
			end, err := client.LogEnd(ctx, replicas[0])
			state.LogBytes = state.LogBytes + end
			known = err == nil
		}
	}

	if !known {
		state.LogBytes = -1
	}

	r.Options.Inspect(state)
}
