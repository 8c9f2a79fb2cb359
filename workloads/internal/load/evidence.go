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
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/internal/load/readback"
)

// gatherEvidence finds out what has become of the remaining messages and whether the brokers still serve, and returns the
// measurement. It returns nil if the accounting has panicked.
func (co *coordinator) gatherEvidence(ctx context.Context) *analysis.Measurement {
	// The timeline ends first, so that the following requests do not count as the work of the load.
	var work accounting.Work
	co.collector.view(func(a *accounting.Aggregator) { work = a.Work() })
	co.collector.close()
	if co.collector.hasPanicked() {
		return nil
	}

	// The lag is read after the read-back, so that it includes every message that the read-back has found. The probe comes
	// last, because its messages add to the lag.
	groups := co.inspectGroups()
	outages := co.collector.history.Outages.All()
	readErr := co.newLossCheck().run(ctx, outages)
	consumedAll := make([]bool, len(co.groups))
	var unreachable bool
	if co.nodeDeath == nil {
		consumedAll, unreachable = co.newFinalLagCheck().run()
	}
	endState := co.inspectBrokers(ctx, unreachable || isReadFailure(readErr))

	m := co.collector.finish(co.plan, co.cfg.Record, consumedAll)
	run := m.Run
	run.Ledger.RollbacksPending = co.collector.ledger.LastRollbackDue().Sub(co.clock.Start) > co.clock.StoppedAt()
	run.Events = co.events.results()
	run.Faults = co.faults.results()
	if co.nodeDeath != nil {
		run.Faults = append(run.Faults, *co.nodeDeath)
	}

	m.Faults = run.Faults
	m.MissingAfter = map[int64]results.Count{}
	for _, o := range outages {
		if o.Missing.IsKnown() {
			m.MissingAfter[o.AtMillis] = o.Missing
		}
	}
	co.generators.describeClocks(co.clock, run.Generators)

	m.Driver = co.cfg.DriverName
	m.Abort = co.end.cause()
	m.Stopped = co.clock.StoppedAt()
	m.End = endState
	m.Groups = groups
	m.Receiving = co.afterDrain.wasReceiving
	m.Answering = co.afterDrain.wasAnswering || work.Results > co.afterDrain.results // the last reports come after the drain
	m.LongestDelay = co.layout.LongestDelay()
	m.TargetNotes = co.faults.notes
	m.Notes = append(co.sharing.describeBlindSpots(), describeSparseRanges(co.layout, outages)...)

	m.CannotRead = !co.topics.CanRead() || readback.IsDenied(readErr)
	m.Expired = errors.Is(readErr, readback.ErrExpired)
	if isReadFailure(readErr) {
		m.ReadBackErr = i18n.MessageOf(readErr)
	}

	return m
}

// inspectGroups reads the dead letter queues for the last time, and tells the ledger which groups the plan keeps from
// consuming at the end.
func (co *coordinator) inspectGroups() []history.GroupEvidence {
	co.deadLetters.awaitRead()

	all := make([]history.GroupEvidence, len(co.groups))
	if co.nodeDeath != nil {
		return all
	}

	end := co.clock.StoppedAt()
	for i, unread := range co.deadLetters.readQueues() {
		all[i] = history.GroupEvidence{Shared: co.groups[i].sharing.shared.Load(), DeadLettersUnread: unread}
		co.collector.view(func(a *accounting.Aggregator) {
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
		Down:        co.faults.down,
		LeftDown:    co.faults.leftDown,
		Unrouted:    co.route.absentBrokers(),
		Unreachable: unreachable,
	}
	if co.nodeDeath != nil {
		state.Down = append(state.Down, co.nodeDeath.Target)
	}

	if nodes := co.samplers.nodeStates; nodes != nil && !co.end.isAborted() {
		pollCtx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		nodes.poll(pollCtx)
	}

	// In a topic that the run has not created, others would consume the messages of a probe.
	producerGroups := co.provisioner.ProducersOfOwnTopics()
	if len(producerGroups) == 0 || co.end.isAborted() {
		return state
	}

	total, _ := co.collector.ledger.Progress()
	probed, err := co.runProbe(ctx, producerGroups, co.collector.history.Judge.CountBrokers(&state), total.Sent)
	state.Probe = probed.ByBroker
	state.ProbeError = probed.LastError
	if co.admin.queues != nil {
		state.Queues = probe.CheckQueues(ctx, co.admin.queues, co.provisioner.OwnSentTopics(), probed, state.LeftDown)
	}
	if ctx.Err() != nil {
		co.end.fail(describeInterruption(ctx, co.clock.Elapsed()))
	}
	if err != nil {
		co.end.fail(i18n.Coded("probe.clientsFailed",
			"the results of the load are kept, but the run could not check whether the brokers serve after it: %v", err))
	}

	return state
}

// runProbe returns an error instead of a result if the process of the probe's clients fails. That says nothing about the brokers.
func (co *coordinator) runProbe(ctx context.Context, producerGroups []int, brokers int, sent int64) (probe.Result, error) {
	process, hasProcess := co.cfg.Driver.(driver.Subprocess)
	if hasProcess && co.generators.isRemote() { // a generator in this process would have started it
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
