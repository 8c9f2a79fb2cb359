package load

import (
	"context"
	"errors"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/internal/load/readback"
	"rmqbench/workloads/internal/load/setup"
	"rmqbench/workloads/internal/load/verify"
)

// gatherEvidence finds out what has become of the remaining messages and whether the brokers still serve, and returns the
// measurement. It returns nil if the accounting has panicked.
func (co *coordinator) gatherEvidence(ctx context.Context) *analysis.Measurement {
	// The timeline ends first, so that the following requests do not count as the work of the load.
	var work accounting.Work
	co.collector.View(func(a *accounting.Aggregator) { work = a.Work() })
	co.collector.Close()
	if co.collector.HasPanicked() {
		return nil
	}

	// The lag is read after the read-back, so that it includes every message that the read-back has found. The probe comes
	// last, because its messages add to the lag.
	groups := co.inspectGroups()
	outages := co.collector.History.Outages.All()
	lossCheck := co.newLossCheck()
	readErr := lossCheck.Run(ctx, outages)
	consumedAll := make([]bool, len(co.groups))
	var unreachable bool
	if co.nodeDeath == nil {
		consumedAll, unreachable = co.newFinalLagCheck().Run()
	}
	if co.plan.ObservesOnly() { // it has no other request that would show a broker that hangs
		unreachable = co.offsets.WasBlindAtEnd()
	}
	endState := co.inspectBrokers(ctx, unreachable || verify.IsReadFailure(readErr))

	m := co.collector.Finish(co.plan, co.cfg.Record, consumedAll)
	run := m.Run
	co.collector.View(func(a *accounting.Aggregator) {
		m.Violations = a.ListViolations(run, lossCheck.Missing, lossCheck.MissingCount)
	})

	run.Ledger.RollbacksPending = co.collector.Ledger.LastRollbackDue().Sub(co.clock.Start) > co.clock.StoppedAt()
	run.Events = co.events.Results()
	run.Faults = co.faults.Results()
	if co.nodeDeath != nil {
		run.Faults = append(run.Faults, *co.nodeDeath)
	}

	m.Faults = run.Faults
	m.Losses = co.collector.Ledger.ListLosses(co.clock.Start)
	m.MissingAfter = map[int64]results.Count{}
	for _, o := range outages {
		if o.Missing.IsKnown() {
			m.MissingAfter[o.AtMillis] = o.Missing
		}
	}
	co.generators.DescribeClocks(co.clock, run.Generators)

	m.Driver = co.cfg.DriverName
	m.Abort = co.end.Cause()
	m.Stopped = co.clock.StoppedAt()
	m.End = endState
	m.Groups = groups
	m.Receiving = co.afterDrain.WasReceiving
	m.Answering = co.afterDrain.WasAnswering || work.Results > co.afterDrain.Results // the last reports come after the drain
	m.LongestDelay = co.layout.LongestDelay()
	m.TargetNotes = co.faults.Notes()
	m.Notes = append(co.sharing.DescribeBlindSpots(), setup.DescribeSparseRanges(co.layout, outages)...)

	m.CannotRead = !co.topics.CanRead() || readback.IsDenied(readErr)
	m.Expired = errors.Is(readErr, readback.ErrExpired)
	if verify.IsReadFailure(readErr) {
		m.ReadBackErr = i18n.MessageOf(readErr)
	}
	if err := co.targetClock.Err; err != nil && !errors.Is(err, errors.ErrUnsupported) {
		m.ClockErr = i18n.MessageOf(err)
	}

	return m
}

// inspectGroups reads the dead letter queues for the last time, and tells the ledger which groups the plan keeps from
// consuming at the end.
func (co *coordinator) inspectGroups() []history.GroupEvidence {
	co.deadLetters.AwaitRead()

	all := make([]history.GroupEvidence, len(co.groups))
	if co.nodeDeath != nil {
		return all
	}

	end := co.clock.StoppedAt()
	for i, unread := range co.deadLetters.ReadQueues() {
		all[i] = history.GroupEvidence{Shared: co.sharing.IsShared(i), DeadLettersUnread: unread}
		co.collector.View(func(a *accounting.Aggregator) {
			if a.ConsumingSince(i, end) > end {
				a.Ledger.MarkAway(i)
			}
		})
	}

	return all
}

// inspectBrokers returns the state of the target after the load. unreachable is as in history.EndState.
func (co *coordinator) inspectBrokers(ctx context.Context, unreachable bool) history.EndState {
	state := history.EndState{
		Down:        co.faults.Down(),
		LeftDown:    co.faults.LeftDown(),
		Unrouted:    co.route.AbsentBrokers(),
		Unreachable: unreachable,
	}
	if co.nodeDeath != nil {
		state.Down = append(state.Down, co.nodeDeath.Target)
	}

	if co.nodeStates != nil && !co.end.IsAborted() {
		pollCtx, cancel := context.WithTimeout(ctx, collect.QueryTimeout)
		defer cancel()
		co.nodeStates.Poll(pollCtx)
	}

	// In a topic that the run has not created, others would consume the messages of a probe.
	producerGroups := co.provisioner.ProducersOfOwnTopics()
	if len(producerGroups) == 0 || co.end.IsAborted() {
		return state
	}

	total, _ := co.collector.Ledger.Progress()
	probed, err := co.runProbe(ctx, producerGroups, co.collector.History.Judge.CountBrokers(&state), total.Sent)
	state.Probe = probed.ByBroker
	state.ProbeError = probed.LastError
	if co.admin.queues != nil {
		state.Queues = probe.CheckQueues(ctx, co.admin.queues, co.provisioner.OwnSentTopics(), probed, state.LeftDown)
	}
	if ctx.Err() != nil {
		co.end.Fail(collect.DescribeInterruption(ctx, co.clock.Elapsed()))
	}
	if err != nil {
		co.end.Fail(i18n.Coded("probe.clientsFailed",
			"the results of the load are kept, but the run could not check whether the brokers serve after it: %v", err))
	}

	return state
}

// runProbe returns an error instead of a result if the process of the probe's clients fails. That says nothing about the brokers.
func (co *coordinator) runProbe(ctx context.Context, producerGroups []int, brokers int, sent int64) (probe.Result, error) {
	process, hasProcess := co.cfg.Driver.(driver.Subprocess)
	if hasProcess && co.generators.IsRemote() { // a generator in this process would have started it
		if err := process.Start(ctx); err != nil {
			return probe.Result{}, err
		}
	}

	result := co.newProbe(producerGroups).Run(ctx, brokers, sent)
	if hasProcess && process.Status().Err != nil {
		return probe.Result{}, process.Status().Err
	}
	return result, nil
}
