package load

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/failover"
	"rmqbench/workloads/internal/load/internal/generator"
	"rmqbench/workloads/internal/load/internal/layout"
)

const (
	startLead = 50 * time.Millisecond // lets the pacers start before the first arrival
	// longStartLead lets the members of a group rebalance, and remote generators learn the start.
	longStartLead = 350 * time.Millisecond
	phaseEndLead  = 10 * time.Millisecond // for remote generators to learn the end of an open-ended phase
)

// coordinator directs one run.
type coordinator struct {
	cfg      Config
	plan     *workloads.Plan
	layout   *layout.Layout
	log      *slog.Logger
	clock    *clock.Run
	admin    admin
	protocol driver.Explainer

	generators   fleet
	collector    *collector
	groups       []*consumerGroup
	faultMonitor *failover.Monitor

	setupBegan  time.Time
	earlierRuns []uint64 // see Config.EarlierRuns
	created     createdResources
	targetClock targetClock
	readFrom    topicOffsets // where the read-back of a client-only run begins; nil if the run cannot read

	events        eventLog
	live          *liveLog
	route         routeState
	deadLetters   deadLetterPoll
	end           *ending
	nodeDeath     *results.Fault
	receiving     bool          // there was a delivery in the last idleAfter of the drain
	clientsClosed chan struct{} // closed when the last delivery has been accounted for
}

func newCoordinator(cfg Config, l *layout.Layout, generators fleet) *coordinator {
	c := clock.NewRun(cfg.Clock, cfg.Plan)
	co := &coordinator{
		cfg:           cfg,
		plan:          cfg.Plan,
		layout:        l,
		log:           cfg.Log,
		clock:         c,
		admin:         newAdmin(cfg.Admin),
		protocol:      protocolOf(cfg.Driver),
		generators:    generators,
		setupBegan:    c.Now(),
		live:          new(liveLog),
		end:           &ending{clock: c},
		clientsClosed: make(chan struct{}),
		deadLetters:   deadLetterPoll{reading: newLock()},
	}

	for _, id := range cfg.EarlierRuns {
		co.earlierRuns = append(co.earlierRuns, layout.Hash(id))
	}

	out := newOutput(cfg, c, co.end)
	samplers := &samplers{
		lag:        newLagPoller(co.admin.lag, l),
		slaves:     newReplicaPoller(co.admin.replication, c, replicaInterval(cfg.Plan, cfg.HasOtherUsers)),
		live:       co.live,
		nodes:      cfg.Nodes,
		nodeStates: cfg.NodeStates,
		target:     cfg.Sampler,
	}

	co.collector = newCollector(generators, c, co.end, judge.New(cfg.Plan, cfg.AbortAfter), samplers, out)
	for i := range cfg.Plan.Consumers {
		spec := &cfg.Plan.Consumers[i]
		co.groups = append(co.groups, &consumerGroup{
			layout:     l,
			clock:      c,
			log:        cfg.Log,
			admin:      co.admin.groups,
			protocol:   co.protocol,
			generators: generators,
			collector:  co.collector,
			end:        co.end,
			index:      i,
			spec:       spec,
			topics:     l.Topics[spec.Topic],
			changing:   newLock(),
			sharing:    groupSharing{consumable: slices.Contains(cfg.SharedGroups, spec.Name)},
		})
	}

	samplers.groups = co.groups
	co.faultMonitor = co.newFaultMonitor()
	return co
}

func (co *coordinator) run(ctx context.Context) (m *judge.Measurement, err error) {
	out := co.collector.out
	defer out.display.Flush()
	if co.cfg.ShowErrors != nil {
		show := func(m i18n.Message) { out.show(func() { co.cfg.ShowErrors(m) }) }
		defer startErrorFeed(&co.collector.errors, co.protocol, show)()
	}

	defer func() {
		leftovers := co.removeCreated()
		if m != nil {
			m.Notes = append(m.Notes, leftovers)
		} else if !leftovers.IsZero() {
			err = i18n.Errorf("%w; %s", err, leftovers)
		}
	}()
	if err = co.setupUnlessStopped(ctx); err == nil {
		err = co.startLoad(ctx)
	}
	if err != nil {
		co.end.abort(i18n.MessageOf(err))
		co.stopGenerators()
		if co.collector.ledger != nil { // the rounds have begun
			co.collector.awaitJournals() // the last errors of the clients may explain the failure
		}
		co.collector.close()
		return nil, err
	}
	var acting sync.WaitGroup
	acting.Go(func() { co.runActions(ctx) })
	acting.Go(co.announceMeasuring)
	acting.Go(co.endLoadOnRequest)
	acting.Go(func() { co.watchBacklogs(co.clock.Context()) })
	acting.Go(func() { co.watchRoute(co.clock.Context()) })
	acting.Go(func() {
		co.awaitSent()
		co.drain()
		co.end.stop(judge.Abort{})
	})
	co.awaitStop(ctx)
	acting.Go(func() { co.collector.record(func(*accounting.Aggregator) {}) }) // the last sample of a phase that was cut short
	co.stopGenerators()
	co.collector.awaitFinalReports()
	close(co.clientsClosed)
	acting.Wait()
	return co.gatherEvidence(ctx), nil
}

// startLoad sets when the load begins, here and in all generators.
func (co *coordinator) startLoad(ctx context.Context) error {
	lead := startLead
	if co.generators.isRemote() || slices.ContainsFunc(co.plan.Consumers, func(c workloads.Consumer) bool { return c.Members > 1 }) {
		lead = longStartLead
	}

	co.collector.setStart(lead)
	err := co.generators.each(func(g *link) error { return g.Start(ctx, co.clock.Start) })
	if err == nil {
		co.collector.startIntervals(cmp.Or(max(0, co.plan.Limits.Interval), time.Second))
	}

	return err
}

func (co *coordinator) announceMeasuring() {
	if co.cfg.Measuring != nil && co.clock.AwaitLayout(co.clock.FirstMeasured()) &&
		clock.Sleep(co.clock.MeasuredFrom()-co.clock.Elapsed(), co.clock.Stopped()) {
		co.cfg.Measuring(co.clock.Context())
	}
}

// runActions runs events and churn, and returns when they are over.
func (co *coordinator) runActions(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(co.clock.Context(), cancel)()

	var acting sync.WaitGroup
	for _, g := range co.groups {
		if co.seesGroups() {
			acting.Go(func() { g.watchMembers(ctx) })
		}
		if g.spec.Churn.Period > 0 {
			acting.Go(func() { co.churn(ctx, g) })
		}
	}

	co.runEvents(ctx)
	co.events.running.Wait()
	co.events.done.Store(true)
	acting.Wait()
}

// awaitSent ends each open-ended phase when all generators have used up their quotas, and returns when everything is sent.
func (co *coordinator) awaitSent() {
	// A command fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	ctx := co.clock.Context()
	for i, p := range co.clock.Phases {
		if p.OpenEnded() && co.generators.each(func(g *link) error { return g.AwaitQuota(ctx, i) }) == nil {
			co.endPhase(i)
		}
	}
	_ = co.generators.each(func(g *link) error { return g.AwaitSent(ctx) })
	co.clock.AwaitLoadEnd()
}

// endPhase ends a phase now, here and in all generators.
func (co *coordinator) endPhase(i int) {
	end := generator.PhaseEnd{Phase: i, At: co.clock.Elapsed() + 1}
	if co.generators.isRemote() {
		end.At += phaseEndLead
	}
	co.clock.EndPhase(i, end.At)
	_ = co.generators.each(func(g *link) error { return g.EndPhase(co.clock.Context(), end) }) // see awaitSent
}

// endLoadOnRequest implements Config.EndLoad. It ends the phases in reverse order, so that no pacer enters a later phase.
func (co *coordinator) endLoadOnRequest() {
	select {
	case <-co.cfg.EndLoad:
		for i, p := range slices.Backward(co.clock.Phases) {
			if !p.Drain {
				co.endPhase(i)
			}
		}
	case <-co.clock.Stopped():
	}
}

// awaitStop returns when the drain is over, or the run is aborted.
func (co *coordinator) awaitStop(ctx context.Context) {
	for exits := co.cfg.Exits; !co.clock.IsStopped(); {
		select {
		case <-ctx.Done():
			co.end.abort(interrupted(ctx, co.clock.Elapsed()))
		case exit, ok := <-exits:
			exits = nil
			if ok {
				co.abortOnNodeExit(exit)
			}
		case d := <-co.collector.declined:
			co.end.abort(co.describeDeclined(d))
		case <-co.clock.Stopped():
		}
	}
}

// stopGenerators tells the generators to close their clients. The generators wait for outstanding sends until these time
// out, or only briefly after an abort. A run that a threshold stopped waits the full time, because errors from closed
// connections would hide why its sends fail.
func (co *coordinator) stopGenerators() {
	grace := co.layout.MaxSendTimeout() + generator.CloseTimeout
	if co.end.isAborted() && co.end.cause().Threshold == nil {
		grace = generator.AbortGrace
	}
	// Stop fails only if the connection has ended, which the collector notices as well.
	_ = co.generators.each(func(g *link) error { return g.Stop(context.Background(), grace) })
}

// gatherEvidence finds out what has become of the remaining messages and whether the brokers still serve, and returns the
// measurement. The timeline ends first, so that these requests do not count as the work of the load.
func (co *coordinator) gatherEvidence(ctx context.Context) *judge.Measurement {
	var outages []results.Outage
	var totals map[string]results.OutageTotals
	co.collector.view(func(a *accounting.Aggregator) { outages, totals = a.FinishOutages() })
	co.collector.close()

	// The lag is read after the read-back, so that it includes every message that the read-back has found. The probe comes
	// last, because its messages add to the lag.
	groups := co.inspectGroups()
	readErr := co.readBack(ctx, outages)
	consumedAll, lagErr := co.fetchFinalLag()
	end := co.inspectBrokers(ctx, lagErr != nil || isReadFailure(readErr))

	m := co.collector.finish(co.cfg.Record, consumedAll)
	run := m.Run
	run.Events, run.Faults = co.events.results()
	if co.nodeDeath != nil {
		run.Faults = append(run.Faults, *co.nodeDeath)
	}
	run.Outages = outages
	run.OutageTotals = totals
	failover.Attribute(run)
	co.generators.describeClocks(co.clock, run.Generators)

	m.Driver = co.cfg.DriverName
	m.Abort = co.end.cause()
	m.Stopped = co.clock.StoppedAt()
	m.End = end
	m.Groups = groups
	m.Receiving = co.receiving
	m.LongestDelay = co.layout.LongestDelay()
	m.CannotRead = !co.canReadBack() || isDenied(readErr)
	m.Expired = errors.Is(readErr, errExpired)
	if isReadFailure(readErr) {
		m.ReadBackErr = readErr
	}
	m.TargetNotes = co.events.notes
	m.Notes = co.clientOnlyNotes()
	return m
}

// inspectGroups reads the dead letter queues for the last time, and tells the ledger which groups the plan keeps from
// consuming at the end.
func (co *coordinator) inspectGroups() []judge.GroupEvidence {
	co.deadLetters.reading.Lock()
	defer co.deadLetters.reading.Unlock()

	all := make([]judge.GroupEvidence, len(co.groups))
	if co.nodeDeath != nil {
		return all
	}

	end := co.clock.StoppedAt()
	for i, unread := range co.readDeadLetters() {
		all[i] = judge.GroupEvidence{Shared: co.groups[i].sharing.shared.Load(), DeadLettersUnread: unread}
		co.collector.view(func(a *accounting.Aggregator) {
			if a.ConsumingSince(i, end) > end {
				a.Ledger.MarkAway(i)
			}
		})
	}
	return all
}
