package load

import (
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/internal/load/provision"
	"rmqbench/workloads/internal/load/readback"
	"rmqbench/workloads/internal/resources"
)

// This file builds the parts of a coordinator, and gives each what it depends on. newCoordinator builds the parts that serve
// several stages of a run. The others are built when their stage begins, because they depend on what earlier stages find.

func newCoordinator(cfg Config, l *layout.Layout, generators fleet) *coordinator {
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
		end:        &ending{clock: clk},
		live:       new(liveLog),
		setupBegan: clk.Now(),
	}

	co.samplers = &samplers{
		lag:    newLagPoller(admin.lag, l),
		slaves: newReplicaPoller(admin.replication, clk, replicaInterval(cfg.Plan, cfg.HasOtherUsers)),
		nodes:  cfg.Nodes,
		target: cfg.Sampler,
	}
	out := newOutput(cfg.Reporting, clk, co.end)
	co.collector = newCollector(generators, clk, cfg.Log, co.end, co.samplers, co.live, out)
	for i := range cfg.Plan.Consumers {
		co.groups = append(co.groups, co.newConsumerGroup(i))
	}
	co.samplers.groups = co.groups

	co.provisioner = provision.New(admin.provisioner, co.protocol, l, cfg.Log)
	co.events = newEventLog(clk, co.live, co.collector.recordEvent)
	if cfg.NodeStates != nil {
		co.samplers.nodeStates = co.newNodeWatcher()
	}
	co.deadLetters = newDeadLetterPoller(admin.deadLetters, l, clk, co.collector)
	co.topics = readback.New(readback.Config{
		Layout:    l,
		Log:       cfg.Log,
		Topics:    admin.topics,
		Groups:    admin.groups,
		Positions: admin.positions,
		Routes:    admin.routes,
	})

	co.sharing = &sharingMonitor{client: admin.groups, layout: l, groups: co.groups, collector: co.collector, end: co.end}
	for _, id := range cfg.EarlierRuns {
		co.sharing.earlierRuns = append(co.sharing.earlierRuns, layout.Hash(id))
	}

	if cfg.Plan.ConsumesOnly() && admin.positions != nil {
		co.backlogs = &backlogReader{layout: l, clock: clk, groups: co.groups, collector: co.collector}
	}

	co.offsets = &offsetWatcher{
		reader:         admin.watcher,
		layout:         l,
		clock:          clk,
		collector:      co.collector,
		startsCaughtUp: cfg.StartCaughtUp,
	}
	co.faultMonitor = newFaultMonitor(admin.prober, l, clk, cfg.Nodes, generators, co.live)
	co.replicas = &replicaWaiter{
		injector: cfg.Faults,
		monitor:  co.faultMonitor,
		canProbe: admin.prober != nil,
		clock:    clk,
		log:      cfg.Log,
	}

	return co
}

func (co *coordinator) newConsumerGroup(index int) *consumerGroup {
	spec := &co.plan.Consumers[index]
	return &consumerGroup{
		layout:     co.layout,
		clock:      co.clock,
		log:        co.log,
		positions:  co.admin.positions,
		rewinder:   co.admin.rewinder,
		protocol:   co.protocol,
		generators: co.generators,
		collector:  co.collector,
		index:      index,
		spec:       spec,
		topics:     co.layout.Topics[spec.Topic],
		changing:   newLock(),
		resource:   co.layout.Resources.Find(resources.ConsumerGroup, spec.Name),
	}
}

func (co *coordinator) newPreflight() *preflight {
	connections, _ := co.cfg.Driver.(driver.ConnectionCounter)
	return &preflight{
		layout:      co.layout,
		log:         co.log,
		groups:      co.groups,
		generators:  co.generators,
		pinger:      co.admin.pinger,
		clients:     co.cfg.Preflight,
		brokers:     co.admin.brokers,
		connections: connections,
	}
}

// newAccounting must be called after the clocks have been compared.
func (co *coordinator) newAccounting() *accounting.Aggregator {
	groups := co.groups
	cfg := accounting.Config{
		Layout:           co.layout,
		Timeline:         co.clock.Timeline,
		Protocol:         co.protocol,
		Errors:           &co.collector.errors,
		ClockUncertainty: co.generators.clockUncertainty(),
		Unknown:          unknownTiming(co.layout, co.cfg.HasOwnClock && !co.targetClock.known),
		OmitLogs:         co.cfg.Out == nil && co.cfg.Progress == nil,
		IsShared:         func(group int) bool { return groups[group].sharing.shared.Load() },
	}
	cfg.Unknown.Backlog = co.plan.ConsumesOnly() && co.backlogs == nil

	// No message counts as early if the run does not know when it is due.
	cfg.EarlyTolerance = co.targetClock.tolerance + cfg.ClockUncertainty
	if cfg.Unknown.DelayLevels || cfg.Unknown.Clock {
		cfg.EarlyTolerance = unknownDelay
	}

	for _, g := range co.cfg.Generators {
		cfg.Hosts = append(cfg.Hosts, g.Host)
	}

	a := accounting.New(cfg)
	co.offsets.track(a)
	return a
}

// proxyRouteInterval is how long a proxy may use a stale route (topicRouteServiceCacheRefreshSeconds).
const proxyRouteInterval = 20 * time.Second

// describeSetup returns the first entry of the history.
func (co *coordinator) describeSetup(subscribers []history.Subscriber) *history.Setup {
	setup := &history.Setup{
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

func (co *coordinator) newNodeWatcher() *nodeWatcher {
	return &nodeWatcher{
		query:     co.cfg.NodeStates,
		isDrill:   co.plan.Drill,
		clock:     co.clock,
		collector: co.collector,
		events:    co.events,
		live:      co.live,
	}
}

// newScheduler returns the scheduler with the runners of its events. clientsClosed is as in rewindRunner.
func (co *coordinator) newScheduler(clientsClosed <-chan struct{}) *scheduler {
	lagPeaks := &lagPeakSampler{poller: co.samplers.lag, clock: co.clock, background: &co.events.running}
	return &scheduler{
		clock:      co.clock,
		endLoad:    co.cfg.EndLoad,
		generators: co.generators,
		collector:  co.collector,
		groups:     co.groups,
		events:     co.events,
		sampleLag:  lagPeaks.sampleAt,
		rewinds: &rewindRunner{
			clock:         co.clock,
			log:           co.log,
			collector:     co.collector,
			events:        co.events,
			sampleLag:     lagPeaks.sampleAt,
			targetAhead:   co.targetClock.ahead,
			clientsClosed: clientsClosed,
		},
		faults: &faultRunner{
			injector:  co.cfg.Faults,
			monitor:   co.faultMonitor,
			replicas:  co.replicas,
			nodes:     co.cfg.Nodes,
			hasRoutes: co.admin.routes != nil,
			plan:      co.plan,
			clock:     co.clock,
			collector: co.collector,
			groups:    co.groups,
			events:    co.events,
			live:      co.live,
			faultLog:  &co.faults,
		},
	}
}

func (co *coordinator) newSteering() *steering {
	return &steering{plan: co.plan, clock: co.clock, generators: co.generators, collector: co.collector}
}

// newRouteWatcher returns a watcher of the first producer's topic.
func (co *coordinator) newRouteWatcher() *routeWatcher {
	return &routeWatcher{
		reader:    co.admin.routes,
		topic:     co.layout.Topics[co.plan.Producers[0].Topic].Names[0],
		nodes:     co.cfg.Nodes,
		clock:     co.clock,
		log:       co.log,
		collector: co.collector,
		events:    co.events,
		live:      co.live,
		state:     &co.route,
	}
}

func (co *coordinator) newDrain() *drain {
	return &drain{
		layout:       co.layout,
		clock:        co.clock,
		collector:    co.collector,
		events:       co.events,
		deadLetters:  co.deadLetters,
		offsets:      co.offsets,
		lossCheck:    co.newLossCheck(),
		readsBacklog: co.backlogs != nil,
		canReadBack:  co.topics.CanRead(),
	}
}

func (co *coordinator) newLossCheck() *lossCheck {
	return &lossCheck{
		layout:     co.layout,
		clock:      co.clock,
		log:        co.log,
		end:        co.end,
		collector:  co.collector,
		generators: co.generators,
		groups:     co.groups,
		topics:     co.topics,
		faults:     &co.faults,
		route:      &co.route,
		limitsRate: co.cfg.HasOtherUsers,
	}
}

func (co *coordinator) newFinalLagCheck() *finalLagCheck {
	return &finalLagCheck{
		reader:    co.admin.lag,
		poller:    co.samplers.lag,
		layout:    co.layout,
		clock:     co.clock,
		log:       co.log,
		end:       co.end,
		collector: co.collector,
		groups:    co.groups,
		sharing:   co.sharing,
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
