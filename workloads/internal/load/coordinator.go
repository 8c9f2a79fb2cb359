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
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/load/provision"
	"rmqbench/workloads/internal/load/readback"
	"rmqbench/workloads/internal/load/setup"
	"rmqbench/workloads/internal/load/verify"
)

const (
	// longStartLead lets the members of a group rebalance, and remote generators learn the start.
	longStartLead = 350 * time.Millisecond
)

// coordinator directs one run. It decides the order of the steps, and leaves each job to a part, which parts.go builds.
// No part refers to the coordinator.
type coordinator struct {
	cfg      Config
	plan     *workloads.Plan
	layout   *layout.Layout
	log      *slog.Logger
	clock    *clock.Run
	admin    admin
	protocol driver.Explainer

	// These parts serve several stages of the run.
	end          *collect.Ending
	generators   collect.Fleet
	collector    *collect.Collector
	out          *collect.Output
	samplers     *observe.Samplers
	lag          *observe.LagPoller
	nodeStates   *observe.NodeWatcher // may be nil
	groups       drive.ConsumerGroups
	provisioner  *provision.Provisioner
	sharing      *observe.SharingMonitor
	backlogs     *observe.BacklogReader // nil unless the run only consumes, and can read positions
	offsets      *observe.OffsetWatcher
	topics       *readback.Reader
	deadLetters  *observe.DeadLetterPoller
	faultMonitor *failover.Monitor
	replicas     *drive.ReplicaWaiter
	events       *collect.EventLog
	live         *collect.LiveLog

	// One stage finds these out for a later stage.
	setupBegan  time.Time
	targetClock setup.TargetClock
	faults      drive.FaultLog
	route       observe.RouteState
	nodeDeath   *results.Fault
	afterDrain  verify.Activity
}

// run makes the measurement. Its stages are in setup.go, in this file, and in evidence.go.
func (co *coordinator) run(ctx context.Context) (m *analysis.Measurement, err error) {
	defer func() {
		display := co.out.Display
		display.Flush()
		if panicked := display.Err(); panicked != nil {
			m, err = nil, errors.Join(err, panicked)
		}
	}()
	stopErrorFeed := co.showClientErrors()
	defer stopErrorFeed()

	// However the run ends, it deletes what it has created, and says what it could not delete.
	defer func() {
		leftovers := co.provisioner.Delete(co.route.LacksBroker())
		if m != nil {
			m.Notes = append(m.Notes, leftovers)
		} else if err != nil && !leftovers.IsZero() {
			err = i18n.Errorf("%w; %s", err, leftovers)
		}
	}()

	if err := setup.RunSteps(ctx, co.setUpUnlessStopped, co.startLoad); err != nil {
		co.abandonStart(err)
		return nil, cmp.Or(co.collector.Err(), err)
	}

	co.runLoad(ctx)
	co.collector.StopOnPanic(func() { m = co.gatherEvidence(ctx) })
	if err := cmp.Or(co.collector.Err(), co.out.Disk.Err()); err != nil {
		return nil, err
	}
	return m, nil
}

// showClientErrors implements Config.ShowErrors, until stop is called.
func (co *coordinator) showClientErrors() (stop func()) {
	if co.cfg.ShowErrors == nil {
		return func() {}
	}

	show := func(m i18n.Message) { co.out.Show(func() { co.cfg.ShowErrors(m) }) }
	return collect.StartErrorFeed(&co.collector.Errors, co.protocol, show)
}

// abandonStart closes the clients of a run that cannot start.
func (co *coordinator) abandonStart(cause error) {
	co.end.Abort(i18n.MessageOf(cause))
	co.stopGenerators()
	if co.collector.Ledger != nil { // the rounds have begun
		co.collector.AwaitJournals() // the last errors of the clients may explain the failure
	}
	co.collector.Close()
}

// startLoad sets when the load begins, here and in all generators.
func (co *coordinator) startLoad(ctx context.Context) error {
	lead := collect.StartLead
	hasSeveralMembers := func(c workloads.Consumer) bool { return c.Members > 1 }
	if co.generators.IsRemote() || slices.ContainsFunc(co.plan.Consumers, hasSeveralMembers) {
		lead = longStartLead
	}

	co.collector.SetStart(lead)
	if err := co.generators.Each(func(g *collect.Link) error { return g.Start(ctx, co.clock.Start) }); err != nil {
		return err
	}

	co.collector.StartIntervals(cmp.Or(max(0, co.plan.Limits.Interval), time.Second))
	return nil
}

// runLoad accompanies the phases and the drain. It returns when all clients are closed, all events are over, and the
// accounting has everything that the generators observed.
func (co *coordinator) runLoad(ctx context.Context) {
	// Events and watchers end with the load, or when the run is interrupted.
	loadCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(co.clock.Context(), cancel)()

	clientsClosed := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { co.newScheduler(clientsClosed).Run(loadCtx) })
	running.Go(func() { co.watchTarget(loadCtx) })
	running.Go(co.announceMeasuring)
	running.Go(co.endLoadOnRequest)
	running.Go(func() {
		co.awaitSent()
		co.afterDrain = co.newDrain().Run()
		co.end.Stop(history.Abort{})
	})

	co.awaitStop(ctx)

	// This round takes the last sample of a phase that was cut short, while the generators stop.
	running.Go(func() { co.collector.RecordAfterRound(func(*accounting.Aggregator) {}) })
	co.stopGenerators()
	co.collector.AwaitFinalReports()
	close(clientsClosed)
	running.Wait()
}

// watchTarget follows what the target lets the run see of its groups and its route, until the load ends.
func (co *coordinator) watchTarget(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()

	watching.Go(func() { co.offsets.Run(ctx) })
	if co.sharing.SeesGroups() {
		for _, g := range co.groups {
			watching.Go(func() { co.sharing.WatchMembers(ctx, g) })
		}
	}
	if co.backlogs != nil {
		watching.Go(func() { co.backlogs.WatchBacklogs(co.clock.Context()) })
	}
	if co.admin.routes != nil && !co.plan.ConsumesOnly() {
		watching.Go(func() { co.newRouteWatcher().Run(co.clock.Context()) })
	}
}

// announceMeasuring calls Config.Measuring when the warm-up is over, unless the run stops first.
func (co *coordinator) announceMeasuring() {
	if co.cfg.Measuring == nil || !co.clock.AwaitLayout(co.clock.FirstMeasured()) {
		return
	}
	if clock.Sleep(co.clock.MeasuredFrom()-co.clock.Elapsed(), co.clock.Stopped()) {
		co.cfg.Measuring(co.clock.Context())
	}
}

// awaitSent carries out the plan's search, or ends each open-ended phase when all generators have used up their quotas. It
// returns when everything is sent.
func (co *coordinator) awaitSent() {
	if co.plan.Search != nil {
		co.collector.StopOnPanic(co.newSteering().Run)
	}

	// A command fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	ctx := co.clock.Context()
	for i, p := range co.clock.Phases {
		if !p.OpenEnded() {
			continue
		}
		if err := co.generators.Each(func(g *collect.Link) error { return g.AwaitQuota(ctx, i) }); err == nil {
			drive.EndPhase(co.clock, co.generators, i)
		}
	}

	_ = co.generators.Each(func(g *collect.Link) error { return g.AwaitSent(ctx) })
	co.clock.AwaitLoadEnd()
}

// endLoadOnRequest implements Config.EndLoad. It ends the phases in reverse order, so that no pacer enters a later phase.
func (co *coordinator) endLoadOnRequest() {
	select {
	case <-co.cfg.EndLoad:
		for i, p := range slices.Backward(co.clock.Phases) {
			if !p.Drain {
				drive.EndPhase(co.clock, co.generators, i)
			}
		}
	case <-co.clock.Stopped():
	}
}

// awaitStop returns when the drain is over, or the run is aborted.
func (co *coordinator) awaitStop(ctx context.Context) {
	exits := co.cfg.Exits
	for !co.clock.IsStopped() {
		select {
		case <-ctx.Done():
			co.end.Abort(collect.DescribeInterruption(ctx, co.clock.Elapsed()))
		case exit, ok := <-exits:
			exits = nil
			if ok {
				co.abortOnNodeExit(exit)
			}
		case declined := <-co.collector.Declined():
			co.end.Abort(co.groups.DescribeDeclined(declined))
		case <-co.clock.Stopped():
		}
	}
}

// abortOnNodeExit ends the run because a node has died, and records the death like a fault.
func (co *coordinator) abortOnNodeExit(exit profiles.Exit) {
	at := exit.At.Sub(co.clock.Start)
	co.live.MarkDown(exit.Node.Name)

	co.nodeDeath = &results.Fault{
		Action:   results.Died,
		Target:   exit.Node.Name,
		AtMillis: max(0, at.Milliseconds()),
		Gap:      map[string]int64{},
	}

	co.end.Abort(i18n.Coded("node.died",
		"%s died %s into the run (%s): its log is %s; the results up to then are kept",
		exit.Node.Name, i18n.Tenths(at), collect.ExitCause(exit), exit.Node.Log))
}

// stopGenerators tells the generators to close their clients. The generators wait for outstanding sends until these time
// out, or only briefly after an abort. A run that a threshold stopped waits the full time, because errors from closed
// connections would hide why its sends fail.
func (co *coordinator) stopGenerators() {
	grace := co.layout.MaxSendTimeout() + generator.CloseTimeout
	if co.end.IsAborted() && co.end.Cause().Threshold == nil {
		grace = generator.AbortGrace
	}

	// Stop fails only if the connection has ended, which the collector notices as well.
	_ = co.generators.Each(func(g *collect.Link) error { return g.Stop(context.Background(), grace) })
}
