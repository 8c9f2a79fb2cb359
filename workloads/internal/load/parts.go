package load

import (
	"cmp"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/internal/load/provision"
	"rmqbench/workloads/internal/load/readback"
	"rmqbench/workloads/internal/load/setup"
	"rmqbench/workloads/internal/load/verify"
)

// This file builds the parts of a coordinator, and gives each what it depends on. newCoordinator builds the parts that serve
// several stages of a run. The others are built when their stage begins, because they depend on what earlier stages find.

func newCoordinator(cfg Config, l *layout.Layout, generators collect.Fleet) *coordinator {
	clk := clock.NewRun(cfg.Clock, cfg.Plan)
	admin := newAdmin(cfg.Admin)
	co := &coordinator{
		cfg:        cfg,
		plan:       cfg.Plan,
		layout:     l,
		log:        cfg.Log,
		clock:      clk,
		admin:      admin,
		protocol:   protocolOf(cfg.Driver),
		generators: generators,
		end:        collect.NewEnding(clk),
		live:       new(collect.LiveLog),
		setupBegan: clk.Now(),
	}

	co.lag = observe.NewLagPoller(admin.lag, l)
	slaves := observe.NewReplicaPoller(admin.replication, clk, observe.ReplicaInterval(cfg.Plan, cfg.HasOtherUsers))
	co.samplers = observe.NewSamplers(co.lag, slaves, cfg.Nodes, cfg.Sampler)
	co.out = collect.NewOutput(cfg.Reporting, clk, co.end)
	co.collector = collect.NewCollector(generators, clk, cfg.Log, co.end, co.samplers, co.live, co.out)
	for i := range cfg.Plan.Consumers {
		group := drive.NewConsumerGroup(i, l, clk, cfg.Log, admin.positions, admin.rewinder, co.protocol, generators, co.collector)
		co.groups = append(co.groups, group)
	}

	co.provisioner = provision.New(admin.provisioner, co.protocol, l, cfg.Log)
	co.events = collect.NewEventLog(clk, co.live, co.collector.RecordEvent)
	if cfg.NodeStates != nil {
		pollsOften := cfg.Plan.Drill || cfg.Plan.ObservesOnly() // no send of an observation would notice a restart
		co.nodeStates = observe.NewNodeWatcher(cfg.NodeStates, pollsOften, clk, co.collector, co.events, co.live)
	}
	co.samplers.Attach(co.groups, co.nodeStates)

	co.deadLetters = observe.NewDeadLetterPoller(admin.deadLetters, l, clk, co.collector)
	co.topics = readback.New(readback.Config{
		Layout:    l,
		Log:       cfg.Log,
		Topics:    admin.topics,
		Held:      admin.held,
		Groups:    admin.groups,
		Positions: admin.positions,
		Routes:    admin.routes,
	})

	co.sharing = observe.NewSharingMonitor(admin.groups, l, co.groups, co.collector, co.end, hashRunIDs(cfg.EarlierRuns))
	if cfg.Plan.ConsumesOnly() && admin.positions != nil {
		co.backlogs = &observe.BacklogReader{Layout: l, Clock: clk, Groups: co.groups, Collector: co.collector}
	}

	co.offsets = observe.NewOffsetWatcher(admin.watcher, l, clk, co.collector, co.events, co.end, cfg.StartCaughtUp)
	co.faultMonitor = drive.NewFaultMonitor(admin.prober, l, clk, cfg.Nodes, generators, co.live)
	co.replicas = &drive.ReplicaWaiter{
		Injector: cfg.Faults,
		Monitor:  co.faultMonitor,
		CanProbe: admin.prober != nil,
		Clock:    clk,
		Log:      cfg.Log,
	}

	return co
}

func hashRunIDs(ids []string) (hashes []uint64) {
	for _, id := range ids {
		hashes = append(hashes, layout.Hash(id))
	}
	return hashes
}

func (co *coordinator) newPreflight() *setup.Preflight {
	connections, _ := co.cfg.Driver.(driver.ConnectionCounter)
	return &setup.Preflight{
		Layout:      co.layout,
		Log:         co.log,
		Groups:      co.groups,
		Generators:  co.generators,
		Pinger:      co.admin.pinger,
		Clients:     co.cfg.Preflight,
		Brokers:     co.admin.brokers,
		Connections: connections,
	}
}

// newAccounting must be called after the clocks have been compared.
func (co *coordinator) newAccounting() *accounting.Aggregator {
	cfg := accounting.Config{
		Layout:           co.layout,
		Timeline:         co.clock.Timeline,
		Protocol:         co.protocol,
		Errors:           &co.collector.Errors,
		ClockUncertainty: co.generators.ClockUncertainty(),
		Unknown:          setup.UnknownTiming(co.layout, co.cfg.HasOwnClock && !co.targetClock.Known),
		OmitLogs:         co.cfg.Out == nil && co.cfg.Progress == nil,
		IsShared:         co.sharing.IsShared,
	}
	cfg.Unknown.Backlog = co.plan.ConsumesOnly() && co.backlogs == nil

	// No message counts as early if the run does not know when it is due.
	cfg.EarlyTolerance = co.targetClock.Tolerance + cfg.ClockUncertainty
	if cfg.Unknown.DelayLevels || cfg.Unknown.Clock {
		cfg.EarlyTolerance = unknownDelay
	}

	for _, g := range co.cfg.Generators {
		cfg.Hosts = append(cfg.Hosts, g.Host)
	}

	a := accounting.New(cfg)
	co.offsets.Track(a)
	return a
}

// defaultRouteInterval is how long RocketMQ's clients use a route that gives them no error (pollNameServerInterval).
const defaultRouteInterval = 30 * time.Second

// proxyRouteInterval is how long a proxy may use a stale route (topicRouteServiceCacheRefreshSeconds).
const proxyRouteInterval = 20 * time.Second

// describeSetup returns the first entry of the history.
func (co *coordinator) describeSetup(subscribers []history.Subscriber) *history.Setup {
	setup := &history.Setup{
		RunID:         co.cfg.Record.ID,
		Plan:          co.plan.WithoutSecrets(),
		Subscribers:   subscribers,
		RouteInterval: co.layout.RoutePollInterval,
		SendTimeout:   co.layout.MaxSendTimeout(),
		AbortAfter:    co.cfg.AbortAfter,
	}
	if co.layout.Proxied {
		setup.RouteInterval += proxyRouteInterval
	}
	return setup
}

// newScheduler returns the scheduler with the runners of its events. clientsClosed is as in RewindRunner.
func (co *coordinator) newScheduler(clientsClosed <-chan struct{}) *drive.Scheduler {
	lagPeaks := &observe.LagPeakSampler{Poller: co.lag, Clock: co.clock, Events: co.events}
	faults := &drive.FaultRunner{
		Injector:  co.cfg.Faults,
		Cluster:   co.cfg.Maintenance,
		Monitor:   co.faultMonitor,
		Replicas:  co.replicas,
		Nodes:     co.cfg.Nodes,
		HasRoutes: co.admin.routes != nil,
		Plan:      co.plan,
		Clock:     co.clock,
		Collector: co.collector,
		Groups:    co.groups,
		Events:    co.events,
		Live:      co.live,
		FaultLog:  &co.faults,
	}

	// A driver without a RoutePollInterval follows errors at once, but a read-only broker gives it none.
	routeInterval := cmp.Or(co.layout.RoutePollInterval, defaultRouteInterval)
	if co.layout.Proxied {
		routeInterval += proxyRouteInterval
	}

	return &drive.Scheduler{
		Clock:      co.clock,
		EndLoad:    co.cfg.EndLoad,
		Generators: co.generators,
		Collector:  co.collector,
		Groups:     co.groups,
		Events:     co.events,
		SampleLag:  lagPeaks.SampleAt,
		Rewinds: &drive.RewindRunner{
			Clock:         co.clock,
			Log:           co.log,
			Collector:     co.collector,
			Events:        co.events,
			SampleLag:     lagPeaks.SampleAt,
			TargetAhead:   co.targetClock.Ahead,
			ClientsClosed: clientsClosed,
		},
		Faults:   faults,
		Restarts: drive.NewRollingRestarter(co.cfg.Maintenance, faults, routeInterval),
	}
}

func (co *coordinator) newSteering() *drive.Steering {
	return &drive.Steering{Plan: co.plan, Clock: co.clock, Generators: co.generators, Collector: co.collector, End: co.end}
}

// newRouteWatcher returns a watcher of the topic of the first producer, or else of the first watched group.
func (co *coordinator) newRouteWatcher() *observe.RouteWatcher {
	var name string
	if co.plan.ObservesOnly() {
		name = co.plan.Watched[0].Topic
	} else {
		name = co.plan.Producers[0].Topic
	}

	topic := co.layout.Topics[name].Names[0]
	return observe.NewRouteWatcher(
		co.admin.routes, topic, co.cfg.Nodes, co.clock, co.log, co.collector, co.events, co.live, &co.route)
}

func (co *coordinator) newDrain() *verify.Drain {
	readsBacklog := co.backlogs != nil
	return verify.NewDrain(
		co.layout, co.clock, co.collector, co.events, co.deadLetters, co.offsets, co.newLossCheck(), readsBacklog)
}

func (co *coordinator) newLossCheck() *verify.LossCheck {
	return &verify.LossCheck{
		Layout:     co.layout,
		Clock:      co.clock,
		Log:        co.log,
		End:        co.end,
		Collector:  co.collector,
		Generators: co.generators,
		Groups:     co.groups,
		Topics:     co.topics,
		Faults:     &co.faults,
		Route:      &co.route,
		LimitsRate: co.cfg.HasOtherUsers,
	}
}

func (co *coordinator) newFinalLagCheck() *verify.FinalLagCheck {
	return &verify.FinalLagCheck{
		Reader:    co.admin.lag,
		Poller:    co.lag,
		Layout:    co.layout,
		Clock:     co.clock,
		Log:       co.log,
		End:       co.end,
		Collector: co.collector,
		Groups:    co.groups,
		Sharing:   co.sharing,
		WereIdle:  co.afterDrain.WereIdle,
	}
}

func (co *coordinator) newProbe(producerGroups []int) *probe.Probe {
	return probe.New(probe.Config{
		Driver:       co.cfg.Driver,
		Layout:       co.layout,
		Clock:        co.clock,
		Log:          co.log,
		Groups:       producerGroups,
		CloseTimeout: generator.CloseTimeout,
	})
}
