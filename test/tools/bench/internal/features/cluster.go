package features

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/runner"
)

// Try starts the nodes of a profile, runs all experiments with the most capable driver of its system, and stops the
// nodes. The clients write to log.
func Try(ctx context.Context, p *profiles.Profile, opt profiles.Options, log *slog.Logger) (_ *Result, err error) {
	if p.TakesRocketMQSettings() {
		overrides := map[string]string{"enablePropertyFilter": "true"} // SQL filters are off by default
		maps.Copy(overrides, opt.Overrides)
		opt.Overrides = overrides
	}

	cluster, err := p.Start(ctx, opt)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cluster.Stop(ctx)) }()

	return tryCluster(ctx, p, cluster, log)
}

func tryCluster(ctx context.Context, p *profiles.Profile, cluster profiles.Cluster, log *slog.Logger) (*Result, error) {
	spec := mostCapableDriver(p)
	options := driver.Options{System: p.System.String(), Addresses: entryPoints(p, cluster), Client: p.Client, Log: log}
	ofDriver, err := spec.Describe(options)
	if err != nil {
		return nil, err
	}

	admin, err := newAdmin(spec, options, cluster)
	if err != nil {
		return nil, err
	}
	defer admin.Close()

	if err := admin.(driver.Pinger).Ping(ctx); err != nil {
		return nil, fmt.Errorf("reaching the target: %w", err)
	}

	ofProfile := driver.Capabilities{Unsupported: func(f workloads.Feature) i18n.Message { return p.Unsupported(string(f)) }}
	t := &target{
		admin:        admin.(driver.Provisioner),
		capabilities: []driver.Capabilities{ofDriver, ofProfile, driver.AdminCapabilities(admin)},
		proxied:      p.UsesProxy(),
		elects:       p.Elects(),
		brokers:      map[string]string{},
		killNodes: func(ctx context.Context, nodes ...string) (func() error, error) {
			return killNodes(ctx, cluster, nodes)
		},
	}

	if t.driver, err = spec.New(options); err != nil {
		return nil, err
	}
	defer t.driver.Close()

	if official, _ := runner.BuiltInDriver(runner.DefaultDriver); slices.Contains(official.Systems, options.System) {
		options.Addresses = cluster.NameServers()
		if t.tracer, err = official.New(options); err != nil {
			return nil, err
		}
		defer t.tracer.Close()
	}

	result := &Result{Profile: p.Name, Driver: spec.Name}
	for _, n := range cluster.Nodes() {
		if n.Role == profiles.RoleBroker {
			t.brokers[n.Name] = n.Address
			result.Version = cmp.Or(result.Version, n.Version)
		}
	}

	result.Experiments, err = runExperiments(ctx, t)
	return result, err
}

// mostCapableDriver returns the last driver that is listed for the system of p, which has all features of the others.
func mostCapableDriver(p *profiles.Profile) (last driver.Spec) {
	for _, name := range runner.Drivers() {
		if spec, _ := runner.BuiltInDriver(name); slices.Contains(spec.Systems, p.System.String()) {
			last = spec
		}
	}
	return last
}

// entryPoints returns the addresses to which the driver connects first.
func entryPoints(p *profiles.Profile, cluster profiles.Cluster) (addresses []string) {
	switch {
	case p.UsesProxy():
		return cluster.Endpoints(profiles.Remoting)
	case p.System.HasNameServers():
		return cluster.NameServers()
	}

	for _, n := range cluster.Nodes() {
		addresses = append(addresses, n.Address)
	}
	return addresses
}

func newAdmin(spec driver.Spec, options driver.Options, cluster profiles.Cluster) (driver.Admin, error) {
	if spec.NewAdmin != nil {
		return spec.NewAdmin(options)
	}
	return wire.NewAdmin(wire.Options{NameServers: cluster.NameServers(), Log: options.Log})
}

// killNodes implements target.killNodes. The nodes restart together, because they may wait for each other.
func killNodes(ctx context.Context, cluster profiles.Cluster, nodes []string) (restart func() error, err error) {
	var effects []*profiles.Effect
	for _, node := range nodes {
		effect, failed := cluster.Fault(ctx, faults.Fault{Action: faults.Kill, Target: node})
		err = errors.Join(err, failed)
		if failed == nil {
			effects = append(effects, effect)
		}
	}

	return func() error {
		var all errgroup.Group
		for _, effect := range effects {
			all.Go(func() error { return effect.Undo(ctx) })
		}
		return all.Wait()
	}, err
}
