package runner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/dirlock"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/clientgo"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/load"
)

// drivers make a driver for a target, by name.
var drivers = map[string]func(r *run, nameServers []string) (driver.Driver, error){
	clientgo.Name: func(r *run, ns []string) (driver.Driver, error) {
		user := &r.Profile.Access
		return clientgo.New(clientgo.Options{NameServers: ns, Log: r.log, AccessKey: user.AccessKey, SecretKey: user.SecretKey, TLS: user.TLS})
	},
	wire.Name: func(r *run, ns []string) (driver.Driver, error) {
		return wire.New(r.wired(ns))
	},
}

// wired are the options of whatever speaks the protocol itself.
func (r *run) wired(nameServers []string) wire.Options {
	return wire.Options{NameServers: nameServers, Log: r.log, Cluster: r.Profile.Cluster, Access: r.access}
}

func (r *run) clients(cluster profiles.Cluster) (driver.Driver, driver.Admin, error) {
	admin, err := wire.NewAdmin(r.wired(cluster.NameServers()))
	if err != nil {
		return nil, nil, err
	}
	client, err := drivers[r.Options.Driver](r, cluster.NameServers())
	if err != nil {
		_ = admin.Close()
		return nil, nil, err
	}
	return client, admin, nil
}

// inMemory warns if the data of the brokers is in a file system in memory, folder; "" if not.
func inMemory(e results.Environment, folder string) string {
	if e.Filesystem != "tmpfs" && e.Filesystem != "ramfs" {
		return ""
	}
	return fmt.Sprintf("The brokers' data is in memory (%s, on %s), where flushing costs nearly nothing: to measure a disk, name a folder on it with --data.", folder, e.Filesystem)
}

// How often the disks of the brokers are looked at. Those of an external cluster are asked.
const (
	diskInterval    = 500 * time.Millisecond
	askDiskInterval = 2 * time.Second
)

// watchDisks ends the run when the disk of a broker is too full.
func (r *run) watchDisks(ctx context.Context, cluster profiles.Cluster, cancel context.CancelCauseFunc) {
	every := diskInterval
	if r.Profile.Kind == profiles.External {
		every = askDiskInterval
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		if err := cluster.CheckDisks(ctx); err != nil {
			cancel(err)
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// controlOf returns the control that injects faults into the nodes, nil for an external
// target whose profile has no commands for them.
func (r *run) faultInjector(cluster profiles.Cluster) load.FaultInjector {
	external := r.Profile.Kind == profiles.External
	if external && len(r.Profile.Nodes) == 0 {
		return nil
	}
	return control{cluster, external}
}

// control makes the faults of a workload.
type control struct {
	profiles.Cluster
	stays bool // the nodes go on after the run
}

func (c control) Fault(ctx context.Context, f faults.Fault) (load.Effect, error) {
	effect, err := c.Cluster.Fault(ctx, f)
	if err != nil {
		return load.Effect{}, err
	}
	return load.Effect{At: effect.At, Over: func(ctx context.Context) error {
		patient := ctx
		if c.stays { // the run deletes its topics there before it ends
			patient = context.WithoutCancel(ctx)
		}
		if f.For == 0 { // it is started again at once
			return effect.Undo(patient)
		}
		err := effect.Wait(ctx)
		if stopped := faults.Start.Ends(f.Action); ctx.Err() != nil && (c.stays || !stopped) {
			_ = effect.Undo(patient) // what is in flight can be drained only from a broker that goes on
		}
		return err
	}}, nil
}

// prepared are the faults of a plan, which the target may have to prepare for.
func prepared(plan *workloads.Plan) []faults.Action {
	var all []faults.Action
	for _, f := range plan.Faults() {
		if !slices.Contains(all, f.Action) {
			all = append(all, f.Action)
		}
	}
	return all
}

// DefaultDriver is the official Go client, which measures what applications see.
const DefaultDriver = clientgo.Name

// Drivers returns the names of all drivers, sorted.
func Drivers() []string { return slices.Sorted(maps.Keys(drivers)) }

func checkDriver(name string) error {
	if drivers[name] == nil {
		return usagef("there is no driver %q: want %s", name, strings.Join(Drivers(), " or "))
	}
	return nil
}

// host keeps a target up for several runs of different workloads, so that not every one
// of them has to wait until it has started and is warm. A workload that wants other
// settings gets a new start.
type host struct {
	up    profiles.Cluster // nil: none is up
	with  string           // what it was started with
	owner *dirlock.Lock    // held while the nodes have temporary data
}

// cluster returns the target that is up, or starts it.
func (h *host) cluster(ctx context.Context, r *run, opt profiles.Options) (profiles.Cluster, error) {
	with := fmt.Sprint(opt.Overrides, opt.Faults)
	if h.up != nil && h.with == with && h.whole() {
		return lent{h.up}, nil
	}
	h.close(r.abort)
	up, err := r.launch(ctx, opt)
	if err != nil {
		return nil, err
	}
	h.up, h.with, h.owner, r.owner = up, with, r.owner, nil
	return lent{up}, nil
}

// whole reports whether all nodes are there.
func (h *host) whole() bool {
	return !slices.ContainsFunc(h.up.Nodes(), func(n profiles.Node) bool { return n.PID == 0 })
}

// close stops the target.
func (h *host) close(ctx context.Context) {
	if h.up != nil {
		_ = h.up.Stop(ctx) // its runs are over and kept
		_ = h.owner.Close()
	}
	h.up, h.owner = nil, nil
}

// lent is a target that stays up after a run, unless the run was ended at once.
type lent struct{ profiles.Cluster }

// Stop implements profiles.Cluster.
func (l lent) Stop(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return l.Cluster.Stop(ctx)
}

// deaths passes the first death of a node on to the engine and remembers it.
type deaths struct {
	exits chan profiles.Exit // to the engine
	seen  chan profiles.Exit // remembered
}

// watchNodes watches the nodes until ctx ends or the cluster is stopped.
func watchNodes(ctx context.Context, cluster profiles.Cluster) *deaths {
	d := &deaths{exits: make(chan profiles.Exit, 1), seen: make(chan profiles.Exit, 1)}
	go func() {
		select {
		case exit, open := <-cluster.Exits():
			if open {
				d.seen <- exit
				d.exits <- exit
			}
		case <-ctx.Done():
		}
	}()
	return d
}

// first returns the first death, waiting for one no longer than grace; nil when
// there was none.
func (d *deaths) first(grace time.Duration) *profiles.Exit {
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
