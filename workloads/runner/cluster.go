package runner

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/derive"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/overrides"
	"rmqbench/workloads/internal/profiling"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
	"rmqbench/workloads/internal/warmup"
	"rmqbench/workloads/language"
)

// This file has what commands do with a cluster besides running a workload on it.

// PrepareCluster checks o.Profile and o.Set for a cluster that runs without a workload. It returns
// the profile and the options to start it with; the caller adds directories and faults.
func PrepareCluster(ctx context.Context, o Options) (_ *profiles.Profile, start profiles.Options, err error) {
	defer func() { err = o.Console.addOptions(err) }()
	if err := o.setDefaults(); err != nil {
		return nil, start, err
	}

	loader, profile, err := loadClusterProfile(ctx, &o)
	if err != nil {
		return nil, start, usage.Wrap(err)
	}

	warnings, err := loader.Check(ctx, new(workloads.Plan))
	if err != nil {
		return nil, start, err
	}
	if o.Console.Notice != nil {
		for _, warning := range warnings {
			o.Console.Notice(warning)
		}
	}

	broker := loader.Brokers().Overrides
	clients, err := access.Resolve(profile, o.Credentials.AccessKey, o.Credentials.SecretKey, broker)
	if err != nil {
		return nil, start, err
	}

	return profile, profiles.Options{
		Overrides: broker,
		Command:   o.Nodes.Command,
		Admin:     clients.Load,
		TLS:       clients.Load.TLS,
		Notice:    o.Console.Notice,
	}, nil
}

func loadClusterProfile(ctx context.Context, o *Options) (*overrides.Loader, *profiles.Profile, error) {
	loader, err := overrides.NewLoader(o.overridesConfig())
	if err != nil {
		return nil, nil, err
	}
	if err := loader.RejectWorkloadSettings(ctx); err != nil {
		return nil, nil, err
	}

	profile, err := loader.LoadProfile()
	if err == nil && !profile.StartsNodes() {
		err = i18n.Errorf("an external cluster is up already: name a profile whose nodes rmqbench starts")
	}
	return loader, profile, err
}

// AwaitWarm returns true once the JIT compilers of a cluster's Java nodes are idle, or false when ctx ends. The caller
// must keep the nodes under load meanwhile. Without Linux it waits for a fixed time.
func AwaitWarm(ctx context.Context, cluster profiles.Cluster) bool {
	return warmup.AwaitWarm(ctx, cluster)
}

// ProfileNodes saves the profiles of a cluster's Go nodes in dir, as Options.Pprof does. The profiles cover the time until
// stop is called, and stop returns when they are saved. note is called, possibly concurrently, for missing profiles.
func ProfileNodes(ctx context.Context, cluster profiles.Cluster, dir string, note func(Message)) (stop func()) {
	measuring, cancel := context.WithCancel(ctx)
	profiler := profiling.New(cluster, dir, note)
	profiler.StartNodes(measuring, ctx)

	return func() {
		cancel()
		profiler.Wait()
	}
}

// Leftover is what one dead run has left on a cluster: the ID of the Run, its Topics and its Groups.
type Leftover = session.Leftover

// Cleanup deletes the topics and groups that dead runs have left on the external RocketMQ cluster that o.Profile and
// o.Set describe. The topics and groups of live runs are kept, on whichever machine these runs execute. With o.DryRun
// it deletes nothing. It returns the leftovers that it has deleted (or would delete), even with an error. Errors in
// the input wrap ErrUsage.
func Cleanup(ctx context.Context, o Options) (done []Leftover, err error) {
	unsuitable := usage.Errorf("cleanup needs a running RocketMQ cluster and admin rights: "+
		"add %s HOST:PORT, and omit provision=false", option.Namesrv)

	err = withAdmin(ctx, o, unsuitable, func(p *profiles.Profile, admin *wire.Admin) (err error) {
		if p.ClientOnly() {
			return unsuitable
		}
		done, err = session.DeleteLeftovers(ctx, admin, p.Namespace, o.DryRun)
		return err
	})
	return done, o.Console.addOptions(err)
}

// Derive returns a workload that resembles the stored traffic of the external RocketMQ cluster that o.Profile and o.Set
// describe. Derive does not modify the cluster. It fills in the connection settings of cfg, and prefixes the topics with the
// profile's namespace. Errors in the input wrap ErrUsage.
func Derive(ctx context.Context, o Options, cfg derive.Config) (result *derive.Result, err error) {
	unsuitable := usage.Errorf("%s needs the name servers of a running RocketMQ cluster: add %s HOST:PORT",
		option.FromTopic, option.Namesrv)

	err = withAdmin(ctx, o, unsuitable, func(p *profiles.Profile, admin *wire.Admin) (err error) {
		cfg.NameServers = p.NameServers
		cfg.Node = admin.Node
		cfg.Topics = slices.Clone(cfg.Topics)
		for i, name := range cfg.Topics {
			cfg.Topics[i] = resources.InNamespace(p.Namespace, name)
		}

		result, err = derive.Workload(ctx, cfg)
		return err
	})
	if errors.As(err, new(derive.InputError)) {
		err = usage.Wrap(err)
	}
	return result, o.Console.addOptions(err)
}

// withAdmin calls use with an admin client for the cluster that o.Profile and o.Set describe, and explains its error. It
// returns unsuitable if the target is not an external RocketMQ cluster with known name servers.
func withAdmin(ctx context.Context, o Options, unsuitable error, use func(*profiles.Profile, *wire.Admin) error) error {
	p, err := profiles.Load(cmp.Or(o.Profile, profiles.DefaultName))
	if err == nil && (!p.System.HasNameServers() || p.CheckApplies("namesrv") != nil) { // Prepare reports the error
		return unsuitable
	}

	o.Workload = language.LibraryPrefix + "smoke" // Prepare needs a workload and a driver, but neither is used
	o.Driver = wire.Name
	j, err := Prepare(ctx, o)
	if err != nil {
		return err
	}
	if !j.Profile.NamesNameServers() {
		return unsuitable
	}
	if j.Profile, err = j.Profile.Locate(ctx); err != nil {
		return err
	}

	admin, err := wire.NewAdmin(wire.Options{
		NameServers: j.Profile.NameServers,
		Cluster:     j.Profile.Cluster,
		Access:      j.access.Admin,
		Log:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()

	err = access.Explain(use(j.Profile, admin), j.Profile)
	if session.IsSetupProblem(err) {
		return usage.Wrap(err)
	}
	return err
}
