package load

import (
	"context"
	"errors"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/outage"
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/internal/load/readback"
)

// gatherEvidence finds out what has become of the remaining messages and whether the brokers still serve, and returns the
// measurement. It returns nil if the accounting has panicked.
func (co *coordinator) gatherEvidence(ctx context.Context) *judge.Measurement {
	// The timeline ends first, so that the following requests do not count as the work of the load.
	var outages []results.Outage
	var outageTotals map[string]results.OutageTotals
	var disruptions []results.Disruption
	var ranges []outage.Range
	var work accounting.Work
	co.collector.view(func(a *accounting.Aggregator) {
		outages, outageTotals = a.FinishOutages()
		disruptions = a.Disruptions()
		ranges = a.OutageRanges()
		work = a.Work()
	})
	co.collector.close()
	if co.collector.hasPanicked() {
		return nil
	}

	// The lag is read after the read-back, so that it includes every message that the read-back has found. The probe comes
	// last, because its messages add to the lag.
	groups := co.inspectGroups()
	readErr := co.newLossCheck().run(ctx, outages)
	consumedAll := make([]bool, len(co.groups))
	var unreachable bool
	if co.nodeDeath == nil {
		consumedAll, unreachable = co.newFinalLagCheck().run()
	}
	endState := co.inspectBrokers(ctx, unreachable || isReadFailure(readErr))

	m := co.collector.finish(co.cfg.Record, consumedAll)
	run := m.Run
	run.Ledger.RollbacksPending = co.collector.ledger.LastRollbackDue().Sub(co.clock.Start) > co.clock.StoppedAt()
	run.Events = co.events.results()
	run.Faults = co.faults.results()
	if co.nodeDeath != nil {
		run.Faults = append(run.Faults, *co.nodeDeath)
	}
	run.Outages = outages
	run.OutageTotals = outageTotals
	run.Disruptions = disruptions
	failover.Attribute(run, ranges)
	co.generators.describeClocks(co.clock, run.Generators)

	m.Driver = co.cfg.DriverName
	m.Abort = co.end.cause()
	m.Stopped = co.clock.StoppedAt()
	m.ServedAgain = co.servedAgainByGroup(ranges)
	m.End = endState
	m.Groups = groups
	m.Receiving = co.afterDrain.wasReceiving
	m.Answering = co.afterDrain.wasAnswering || work.Results > co.afterDrain.results // the last reports come after the drain
	m.LongestDelay = co.layout.LongestDelay()
	m.TargetNotes = co.faults.notes
	m.Notes = append(co.sharing.describeBlindSpots(), describeSparseRanges(co.layout, run)...)

	m.CannotRead = !co.topics.CanRead() || readback.IsDenied(readErr)
	m.Expired = errors.Is(readErr, readback.ErrExpired)
	if isReadFailure(readErr) {
		m.ReadBackErr = readErr
	}

	return m
}

// servedAgainByGroup returns judge.Evidence.ServedAgain.
func (co *coordinator) servedAgainByGroup(ranges []outage.Range) map[judge.FaultGroup]time.Duration {
	var groupOf []string // by the number of a producer within its generator
	for _, p := range co.layout.Plan.Producers {
		for range max(1, p.Count) {
			groupOf = append(groupOf, p.Name)
		}
	}

	latest := map[judge.FaultGroup]time.Duration{}
	for _, r := range ranges {
		for producer, at := range r.ServedAgain {
			key := judge.FaultGroup{FaultMillis: r.FaultMillis, Group: groupOf[producer%len(groupOf)]}
			latest[key] = max(latest[key], at)
		}
	}
	return latest
}

// inspectGroups reads the dead letter queues for the last time, and tells the ledger which groups the plan keeps from
// consuming at the end.
func (co *coordinator) inspectGroups() []judge.GroupEvidence {
	co.deadLetters.awaitRead()

	all := make([]judge.GroupEvidence, len(co.groups))
	if co.nodeDeath != nil {
		return all
	}

	end := co.clock.StoppedAt()
	for i, unread := range co.deadLetters.readQueues() {
		all[i] = judge.GroupEvidence{Shared: co.groups[i].sharing.shared.Load(), DeadLettersUnread: unread}
		co.collector.view(func(a *accounting.Aggregator) {
			if a.ConsumingSince(i, end) > end {
				a.Ledger.MarkAway(i)
			}
		})
	}

	return all
}

// inspectBrokers returns the state of the target after the load. unreachable is as in judge.EndState.
func (co *coordinator) inspectBrokers(ctx context.Context, unreachable bool) judge.EndState {
	state := judge.EndState{
		Down:        co.faults.down,
		LeftDown:    co.faults.leftDown,
		Unrouted:    co.route.absentBrokers(),
		Unreachable: unreachable,
	}
	if co.nodeDeath != nil {
		state.Down = append(state.Down, co.nodeDeath.Target)
	}

	// In a topic that the run has not created, others would consume the messages of a probe.
	producerGroups := co.provisioner.ProducersOfOwnTopics()
	if len(producerGroups) == 0 || co.end.isAborted() {
		return state
	}

	total, _ := co.collector.ledger.Progress()
	probed, err := co.runProbe(ctx, producerGroups, co.collector.judge.CountBrokers(&state), total.Sent)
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
