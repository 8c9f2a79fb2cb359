// Package load runs a plan against a running cluster and measures the result. It reaches the cluster only
// through package driver, and knows no wire protocol or response code. Data flows one way:
//
//	Plan → coordinator ──commands──→ generator × N ──reports──→ accounting → history → analysis
//	            └────────── events, faults, broker samples ──────────↗
//
// This package is the coordinator. It decides everything that happens once: the set-up, events, faults, the end of phases
// and of the drain. It computes no metric and has no clients. A local run has one generator in the same process, behind
// the interface that remote generators have. All times are in the coordinator's clock.
//
// coordinator.run lists the stages of a run. The coordinator decides only their order, and leaves the jobs to the packages
// setup, drive, observe and verify. parts.go builds each of their types from what it needs.
//
// The run touches only what resources.List returns. In a group that is not its own, it consumes only its own messages;
// drive/guard.go describes how.
//
// Concurrency: events, churn and faults run in goroutines of their own, and reach the accounting through the collector.
// The summary is computed after all these goroutines have ended.
package load

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/internal/rpc"
)

// Config configures a run. Plan and Driver are required.
type Config struct {
	Plan   *workloads.Plan
	Driver driver.Driver
	Admin  driver.Admin // may be nil; driver.Admin says which features a run then lacks

	DriverName string // of Driver, for the advice in the verdict; may be empty

	Scope
	Target
	collect.Reporting

	// Generators, if not empty, generate the load, and Run coordinates them. Driver then starts only the probe.
	Generators []collect.GeneratorConn
	// Shard is the part of the load that Serve generates. It is zero for Run.
	Shard Shard

	// EndLoad, if not nil, ends all phases before the drain when it is closed. The run is complete nevertheless.
	EndLoad <-chan struct{}
	// Measuring is called when the warm-up is over, with a context that ends when the load stops. Measuring may be nil, and
	// must not block.
	Measuring func(context.Context)

	// CompileSQL compiles an SQL92 expression. If CompileSQL is nil, the run cannot tell which messages a group with an SQL
	// filter should receive, and so cannot detect lost messages in that group.
	CompileSQL func(expression string) (driver.Selector, error)

	Log   *slog.Logger // nil: slog.Default(); clients write to it, so it should not block
	Clock Clock        // nil: the real clock
}

// Scope says which topics and groups a run uses, and how they behave. The coordinator and all its generators must have
// the same Scope, which is plain data.
type Scope struct {
	// Policy decides the names and the owners. With ClientOnly, Admin must send no admin request.
	resources.Policy
	// Proxied says that the load goes through proxies, which accept only messages of a topic's type.
	Proxied bool
	// Broker has the effective broker settings, by Java's names. A missing setting has its default value, and a setting with
	// an empty value is unknown.
	Broker map[string]string
}

// Target is what the coordinator needs of the cluster besides its clients: how to watch it, how to break it, and what it
// owes to the cluster's other users. The zero value is a cluster that serves only this run, and is not watched.
type Target struct {
	// HasOtherUsers makes the coordinator spare the cluster: it polls less often, and limits the rate of the read-back.
	HasOtherUsers bool
	// HasOwnClock says that the brokers' clock may differ from that of this machine.
	HasOwnClock bool
	// AbortAfter stops the run when most sends have failed for this long outside planned faults. Zero disables this check.
	AbortAfter time.Duration

	// EarlierRuns has the RunID of each run whose unconsumed messages this run may consume in any group.
	EarlierRuns []string
	// StartCaughtUp delays the load until the watched groups have caught up. The run does not start if their lag stops falling.
	StartCaughtUp bool
	// Confirm is called before any client starts, if the run will send to topics that are not its own. An error from
	// Confirm ends the run. Confirm may be nil if the target has no other users.
	Confirm func(context.Context) error
	// Preflight checks the producers and consumers before they start. It may be nil.
	Preflight driver.Preflight

	Nodes  func() []profiles.Node // the current nodes, whose PIDs are monitored; may be nil
	Faults drive.FaultInjector    // nil: fault events fail
	Exits  <-chan profiles.Exit   // nodes that died; the first exit ends the run as incomplete
	// Maintenance serves rolling restarts, and tells a sequence when the cluster has recovered from a fault. It may be nil.
	Maintenance profiles.Maintenance
	// NodeStates queries the state of the nodes, for the timeline. It may be nil.
	NodeStates func(context.Context) []results.NodeState
	// Sampler observes the nodes for the diagnosis. It may be nil.
	Sampler observe.EvidenceSource
}

// Shard identifies one of Of generators; Index counts from 0.
type Shard struct{ Index, Of int }

// Clock is a run's source of time.
type Clock = clock.Clock

// Run is Measure, followed by the verdict.
func Run(ctx context.Context, cfg Config) (*results.Run, error) {
	m, err := Measure(ctx, cfg)
	if err != nil {
		return nil, err
	}

	m.Conclude()
	return m.Run, nil
}

// Measure executes the plan and returns what it measured, without a verdict, so that the caller can add evidence of its own.
// The measurement's Run is cfg.Record. Measure returns an error only if the run could not start, for example because Admin
// lacks an interface that the plan needs, or if the analysis has panicked. That error wraps bug.Err:
// the run has cleaned up and cfg.Out has its intervals, but cfg.Record may be half written.
//
// Measure ends early when ctx ends, a node dies, the sink fails or a threshold stops the run. The result then has what was
// measured until then. All goroutines have ended when Measure returns.
func Measure(ctx context.Context, cfg Config) (*analysis.Measurement, error) {
	l, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	if err := driver.CheckNeeds(cfg.Plan.Needs(), driver.AdminCapabilities(cfg.Admin)); err != nil {
		return nil, err
	}
	if err := l.Resources.Check(cfg.Plan, cfg.Policy); err != nil {
		return nil, err
	}

	generators := collect.RemoteFleet(cfg.Generators)
	if len(generators) == 0 {
		local := cfg.newGenerator(l)
		defer local.Close()
		generators = collect.Fleet{{Control: local}}
	}

	return newCoordinator(cfg, l, generators).run(ctx)
}

// Serve makes this process one of the generators of a run. It returns at once, and from then on does what the coordinator's
// Run asks for over conn. cfg must match the coordinator's Config, but have a Shard and its own Driver. Serve does not use
// Admin, Target or Reporting.
//
// The caller must call stop once Run has returned or conn has ended, and before closing the driver or serving another run.
// stop ends the load if necessary, and returns when all clients are closed.
func Serve(conn *rpc.Conn, cfg Config) (stop func(), err error) {
	l, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	g := cfg.newGenerator(l)
	generator.Serve(conn, g)
	return g.Close, nil
}

// complete checks c, fills in its defaults, and returns the layout of its run.
func (c *Config) complete() (*layout.Layout, error) {
	if c.Plan == nil || c.Driver == nil {
		return nil, i18n.Errorf("load: Plan and Driver are required")
	}

	c.Log = cmp.Or(c.Log, slog.Default())
	if c.Nodes == nil {
		c.Nodes = func() []profiles.Node { return nil }
	}

	c.Sampler = cmp.Or(c.Sampler, observe.NoSampler)
	if c.Notice == nil {
		c.Notice = func(i18n.Message) {}
	}

	c.Record = cmp.Or(c.Record, new(results.Run))
	_, pops := c.Driver.(driver.Popper)
	var pollInterval time.Duration
	if poller, ok := c.Driver.(driver.RoutePoller); ok {
		pollInterval = poller.RoutePollInterval()
	}

	return layout.New(layout.Config{
		Plan:       c.Plan,
		Policy:     c.Policy,
		Proxied:    c.Proxied,
		Broker:     c.Broker,
		CompileSQL: c.CompileSQL,
		Generators: max(1, len(c.Generators), c.Shard.Of),
		AlwaysPops: pops,

		RoutePollInterval: pollInterval,
	}), nil
}

func (c *Config) newGenerator(l *layout.Layout) *generator.Generator {
	return generator.New(generator.Config{
		Layout:   l,
		Index:    c.Shard.Index,
		Driver:   c.Driver,
		Protocol: protocolOf(c.Driver),
		Clock:    c.Clock,
		Log:      c.Log,
	})
}
