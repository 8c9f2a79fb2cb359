package accounting

import (
	"maps"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/recorder"
)

// Finish adds the measurements of the whole run to run, after its last interval. consumedAll says for each consumer group
// whether the group had consumed everything, and aborted whether the run ended early. The coordinator then adds the
// results that the accounting does not know.
func (a *Aggregator) Finish(run *results.Run, consumedAll []bool, aborted bool) *history.Evidence {
	run.Started = a.start.UTC().Round(0)
	run.Finished = a.start.Add(a.interval.from).UTC().Round(0)
	run.Phases = []results.Phase{}
	run.Rejections = recorder.ListRejections(a.cfg.Errors.Totals(), a.cfg.Protocol, a.start)
	run.Ledger = a.Ledger.Finish(consumedAll)
	a.describeHandlers(run.Ledger.Groups)

	a.uncollected.Collect(a.addTally) // the ledger may have held receipts until Finish

	for _, tracker := range a.lags.ofOffsets {
		tracker.Finish(a.start.Add(min(a.now, a.timeline.StoppedAt())))
	}

	run.Watched = nil
	for _, w := range a.plan.Watched {
		run.Watched = append(run.Watched, a.OffsetsOf(w.Name).Summarize(w.Name))
	}

	// Thresholds depend on these two fields.
	run.Profile.ClientOnly = a.cfg.Layout.ClientOnly
	run.Profile.Unknown = a.cfg.Unknown

	evidence := &history.Evidence{ClientErrors: ClientErrors(a.cfg.Errors, a.cfg.Protocol)}
	all := new(recorder.Tally)
	for i := range a.timeline.Phases {
		total := recorder.SumTallies(a.totals().Phase(i))
		all.Add(total)

		hasBegun := a.timeline.From(i) < a.timeline.StoppedAt() || total.Used
		if (hasBegun || !aborted) && !a.timeline.WasSkipped(i) {
			phase := a.phaseResult(i, total)
			evidence.Backlogs = append(evidence.Backlogs, a.backlogs.phases[i].waitedFor(&phase))
			a.describeGroups(i, &phase)
			evidence.Curves = append(evidence.Curves, a.Curves(i)...)
			run.Phases = append(run.Phases, phase)
		}
	}

	run.Search = a.search.result
	run.Generator.Lateness = all.Hist[recorder.Lateness].Latency(0)
	run.Generator.Dropped = all.Outcomes[driver.Dropped]
	a.sumGenerators(run, evidence)
	return evidence
}

// ListViolations follows Finish. It returns the violations of the ledger, of the flows and of the
// read-back with their details, and makes the first of them the examples in run.
func (a *Aggregator) ListViolations(run *results.Run, missing []results.Violation, missingCount int64) results.ViolationList {
	others := missing
	if a.flows != nil {
		others = slices.Concat(missing, a.flows.Violations())
	}

	list := results.ViolationList{Rows: a.Ledger.ListViolations(others), Totals: map[string]int64{}}
	run.Ledger.Violations = results.FirstViolations(list.Rows, results.MaxViolations)

	for _, kind := range slices.Concat(results.ViolationCounts, results.ResultCounts) {
		if total, ok := run.Ledger.Value("", kind); ok {
			list.Totals[kind] = total
		}
	}

	// The messages of others in a shared topic count as foreign, but are no violations.
	if len(a.cfg.Layout.LedgerConfig().SharedTopics) == 0 {
		list.Totals[results.KindForeign] = run.Ledger.Foreign
	}
	list.Totals[results.KindMissing] = missingCount
	return list
}

// Points returns the timeline if a threshold needs it, and otherwise nil.
func (a *Aggregator) Points() []results.Point { return a.interval.earlier.Points }

// sumGenerators adds up the generators' use of resources, and lists the generators of a distributed run.
func (a *Aggregator) sumGenerators(run *results.Run, evidence *history.Evidence) {
	run.Generators = nil
	for i, host := range a.cfg.Hosts {
		run.Generators = append(run.Generators, results.GeneratorShare{Index: i, Host: host})
	}

	var behaviors []driver.Behavior
	for i, g := range a.generators {
		if fault := g.fault; !fault.IsZero() {
			if len(a.cfg.Hosts) > 0 {
				fault = i18n.Coded("generator.fault", "generator %d (%s): %s", i, a.cfg.Hosts[i], fault)
			}
			evidence.GeneratorFaults = append(evidence.GeneratorFaults, fault)
		}

		if g.final == nil { // the generator has died
			continue
		}
		addUsage(&run.Generator, &g.final.Usage)
		behaviors = append(behaviors, g.final.Behaviors...)

		health := history.GeneratorHealth{
			Index:        i,
			Lateness:     g.final.Lateness,
			Interference: g.final.Interference,
			ClockStep:    g.final.ClockStep,
		}
		if len(a.cfg.Hosts) > 0 {
			run.Generators[i].Usage = &g.final.Usage
			health.Host = a.cfg.Hosts[i]
		}
		evidence.Generators = append(evidence.Generators, health)
	}
	evidence.Behaviors = sumBehaviors(behaviors)
}

// addUsage adds the resources that one generator has used to those of all generators.
func addUsage(sum, one *results.GeneratorStats) {
	sum.CPUSeconds += one.CPUSeconds
	sum.MaxProcs += one.MaxProcs
	sum.RSSBytes += one.RSSBytes
	sum.PeakBytes += one.PeakBytes
	sum.GCCycles += one.GCCycles
	sum.GCPauseMillis += one.GCPauseMillis
	sum.GCMaxPauseMillis = max(sum.GCMaxPauseMillis, one.GCMaxPauseMillis)
	sum.MachineCPU = max(sum.MachineCPU, one.MachineCPU)
	sum.StealShare = max(sum.StealShare, one.StealShare)
}

// phaseResult sums up a phase, whose tallies add up to total.
func (a *Aggregator) phaseResult(phase int, total *recorder.Tally) results.Phase {
	from, to := a.timeline.Bounds(phase)
	p := &a.timeline.Phases[phase]
	out := results.Phase{
		Name:        p.Name,
		StartMillis: from.Milliseconds(),
		EndMillis:   to.Milliseconds(),
		Warmup:      p.Warmup,
		Closed:      layout.HasClosedLoop(p, ""),
		Operations:  []results.Operation{},
	}
	a.backlogs.phases[phase].describe(&out)

	var planned int64
	for _, n := range a.due.Phase(phase) {
		planned += n
	}

	// A drain lists only the operations that it has had, and so does a pause of a search.
	isIdle := p.Drain || (p.Steered && planned == 0)
	if planned > 0 || (!isIdle && len(a.plan.Producers) > 0) {
		out.Operations = append(out.Operations, a.sendOperations(phase, planned, total)...)
	}
	if a.plan.ReceivesOwnMessages() && (!isIdle || total.Received > 0) {
		out.Operations = append(out.Operations, a.receiveOperations(phase, total)...)
	}
	out.Operations = append(out.Operations, a.handlerOperations(phase)...)

	out.Brokers = a.brokerOperations(phase, out.Operations)
	out.SetRates()
	return out
}

// sendOperations returns the sends and requests of a phase: in total and, if there are several producer groups, for each
// group.
func (a *Aggregator) sendOperations(phase int, planned int64, total *recorder.Tally) []results.Operation {
	requested := new(recorder.Tally)
	var requests int64
	var groups []results.Operation
	for g := range a.plan.Producers {
		p := &a.plan.Producers[g]
		t := a.totals().At(phase, g)
		n := *a.due.At(phase, g)
		if n == 0 && t.Completed.Acked == 0 {
			continue
		}
		if !p.Request {
			groups = append(groups, a.sendOperation(p.Name, n, t, t.Errors()))
			continue
		}

		requested.Add(t)
		requests += n
		groups = append(groups, a.sendOperation(p.Name, n, t, 0), a.replyOperation(p.Name, n, t))
	}

	out := []results.Operation{a.sendOperation("", planned, total, total.Errors()-requested.Errors())}
	if requests > 0 || requested.Completed.Acked > 0 {
		out = append(out, a.replyOperation("", requests, requested))
	}
	if len(a.plan.Producers) > 1 {
		out = append(out, groups...)
	}

	return out
}

// sendOperation returns the sends of a group. failed is the number of messages that count as failed in the latencies. It
// excludes requests, because a failed request counts in the latency of the reply.
func (a *Aggregator) sendOperation(group string, planned int64, t *recorder.Tally, failed int64) results.Operation {
	return results.Operation{
		Name:           results.OpSend,
		Group:          group,
		Planned:        planned,
		Count:          t.Outcomes[driver.Acked],
		Errors:         t.ErrorsByName(a.cfg.Protocol),
		Completed:      t.Completed.Acked,
		CompletedBytes: t.Completed.Bytes,
		Bytes:          t.AckedBytes,
		Sends:          t.Sends,
		OneWay:         t.Outcomes[driver.OneWay],
		Latency:        t.Hist[recorder.SendLatency].Latency(failed),
		ServiceTime:    t.Hist[recorder.SendService].Latency(failed),
		ErrorLatency:   t.Hist[recorder.SendError].Latency(0),
		NegativeTime:   t.Negative[recorder.SendLatency] + t.Negative[recorder.SendService] + t.Negative[recorder.SendError],
	}
}

func (a *Aggregator) replyOperation(group string, planned int64, t *recorder.Tally) results.Operation {
	n := t.Hist[recorder.ReplyLatency].Count()
	failed := t.Errors()
	return results.Operation{
		Name:         results.OpReply,
		Group:        group,
		Planned:      planned,
		Count:        n,
		Errors:       t.ErrorsByName(a.cfg.Protocol),
		Completed:    t.Completed.Acked,
		Latency:      t.Hist[recorder.ReplyLatency].Latency(failed),
		ServiceTime:  t.Hist[recorder.ReplyService].Latency(failed),
		NegativeTime: t.Negative[recorder.ReplyLatency] + t.Negative[recorder.ReplyService],
	}
}

// receiveOperations returns what consumers received of the messages of a phase: in total and, if there are several
// consumer groups, for each group.
func (a *Aggregator) receiveOperations(phase int, total *recorder.Tally) []results.Operation {
	var groups []results.Operation
	var allPrompt, allDelayed int64
	for g := range a.plan.Consumers {
		t := a.totals().At(phase, len(a.plan.Producers)+g)
		prompt, delayed := countUndelivered(t, *a.skipped.At(phase, g))
		allPrompt += prompt
		allDelayed += delayed

		hasMessages := t.Expected > 0 || t.Received > 0 || t.Completed.Received > 0
		if len(a.plan.Consumers) > 1 && hasMessages {
			groups = append(groups, deliveryOperations(a.plan.Consumers[g].Name, t, prompt, delayed)...)
		}
	}

	return append(deliveryOperations("", total, allPrompt, allDelayed), groups...)
}

// skipped counts the messages that a group was not meant to receive after all; see ledger.Config.OnSkipped.
type skipped struct{ all, mayBeDelayed int64 }

func (a *Aggregator) recordSkipped(group, phase int, mayBeDelayed bool) {
	n := a.skipped.At(min(phase, len(a.timeline.Phases)-1), group)
	n.all++
	if mayBeDelayed {
		n.mayBeDelayed++
	}
}

// countUndelivered returns how many undelayed (prompt) and delayed messages a group should have received but did not.
func countUndelivered(t *recorder.Tally, s skipped) (prompt, delayed int64) {
	delayed = max(0, t.Delayed-t.DelayedReceived()-s.mayBeDelayed)
	return max(0, t.Expected-t.Received-s.all-delayed), delayed
}

// deliveryOperations returns a receive operation and, if messages were delayed, a delivery operation. The undelivered
// messages, prompt and delayed, rank slowest in their latencies.
func deliveryOperations(group string, t *recorder.Tally, prompt, delayed int64) []results.Operation {
	receive := results.Operation{
		Name:           results.OpReceive,
		Group:          group,
		Planned:        t.Expected,
		Count:          t.Received,
		Errors:         map[string]int64{},
		Completed:      t.Completed.Received,
		CompletedBytes: t.Completed.ReceivedBytes,
		Bytes:          t.ReceivedBytes,
		Untimed:        t.Untimed,
		Latency:        t.Hist[recorder.ReceiveLatency].Latency(prompt),
		NegativeTime:   t.Negative[recorder.ReceiveLatency],
		ClockSkew:      t.ClockSkew.Microseconds(),
	}

	for priority, h := range t.Hist[recorder.PriorityLatency:] {
		if h.Count() > 0 {
			receive.Priorities = append(receive.Priorities, results.Priority{Priority: priority, Latency: h.Latency(0)})
		}
	}

	if t.Delayed+t.DelayedReceived()+t.Completed.Delayed == 0 {
		return []results.Operation{receive}
	}

	return []results.Operation{receive, {
		Name:      results.OpDelivery,
		Group:     group,
		Planned:   t.Delayed,
		Count:     t.DelayedReceived(),
		Errors:    map[string]int64{},
		Completed: t.Completed.Delayed,
		Latency:   t.Hist[recorder.DeliveryError].Latency(delayed),
	}}
}

// brokerOperations returns each broker's part of the operations of a phase.
func (a *Aggregator) brokerOperations(phase int, ofPhase []results.Operation) (out []results.Operation) {
	for _, broker := range a.brokerNames()[1:] {
		tallies := a.talliesOf(broker).totals.Phase(phase)
		total := recorder.SumTallies(tallies)

		requests := new(recorder.Tally)
		for g, p := range a.plan.Producers {
			if p.Request {
				requests.Add(&tallies[g])
			}
		}

		// It is not known which broker owes a delivery.
		total.Expected = 0
		total.Delayed = 0

		candidates := append(deliveryOperations("", total, 0, 0),
			a.sendOperation("", total.Ended(), total, total.Errors()-requests.Errors()),
			a.replyOperation("", requests.Ended(), requests),
		)
		for _, op := range candidates {
			isInPhase := slices.ContainsFunc(ofPhase, func(all results.Operation) bool { return all.Name == op.Name })
			if op.Planned+op.Count+op.Completed == 0 || !isInPhase {
				continue
			}

			op.Broker = broker
			op.ServiceTime = results.Latency{}
			op.ErrorLatency = results.Latency{}
			op.Priorities = nil
			out = append(out, op)
		}
	}

	return out
}

// streamsOf returns, for each stream, whether the stream has the operation. The streams of producer groups come first,
// followed by the streams of consumer groups. If group is not empty, only that group's stream can be true.
func (a *Aggregator) streamsOf(op, group string) []bool {
	var out []bool
	for i := range a.plan.Producers {
		p := &a.plan.Producers[i]
		has := op == results.OpSend || (op == results.OpReply && p.Request)
		out = append(out, has && (group == "" || group == p.Name))
	}

	for i := range a.plan.Consumers {
		out = append(out, results.IsOfConsumers(op) && (group == "" || group == a.plan.Consumers[i].Name))
	}

	return out
}

// Samples implements judge.Case.Samples.
func (a *Aggregator) Samples(log, group, broker string, keep func(phase string) bool) *hdrhistogram.Histogram {
	ofBroker := a.brokers[broker]
	if ofBroker == nil {
		return nil
	}

	all := new(recorder.Tally)
	sends := a.streamsOf(results.OpSend, group)
	receives := a.streamsOf(results.OpReceive, group)
	ofBroker.totals.Each(func(i, stream int, t *recorder.Tally) {
		if (sends[stream] || receives[stream]) && t.Log(log).Count() > 0 && keep(a.timeline.Phases[i].Name) {
			all.Add(t)
		}
	})
	return all.Log(log).Export()
}

// WritePhaseHistograms passes the histograms of whole phases to write, in total, per broker and per group, until write
// returns an error. These histograms cannot be derived from the interval logs, because an interval includes results that
// belong to an earlier phase.
func (a *Aggregator) WritePhaseHistograms(
	write func(log string, from, to time.Time, h *hdrhistogram.Histogram) error,
) error {
	for i, phase := range a.timeline.Phases {
		from, to := a.timeline.Bounds(i)
		to = max(to, from+time.Millisecond)

		for _, part := range a.partsOfPhase(i) {
			logs := exportLogs(part.tally, part.broker)
			for _, name := range slices.Sorted(maps.Keys(logs)) {
				logs[name].SetTag(results.PhaseTag(name, part.group, phase.Name))
				if err := write(results.LogPhases, a.start.Add(from), a.start.Add(to), logs[name]); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

// phasePart is the tally of one broker or one group in a phase, or that of the whole phase.
type phasePart struct {
	group, broker string
	tally         *recorder.Tally
}

// partsOfPhase returns the parts of a phase that have histograms of their own. A single group has none.
func (a *Aggregator) partsOfPhase(phase int) (parts []phasePart) {
	for _, broker := range a.brokerNames() {
		parts = append(parts, phasePart{broker: broker, tally: recorder.SumTallies(a.talliesOf(broker).totals.Phase(phase))})
	}

	if len(a.plan.Producers) > 1 {
		for g, p := range a.plan.Producers {
			parts = append(parts, phasePart{group: p.Name, tally: a.totals().At(phase, g)})
		}
	}

	if len(a.plan.Consumers) > 1 {
		for g, c := range a.plan.Consumers {
			parts = append(parts, phasePart{group: c.Name, tally: a.totals().At(phase, len(a.plan.Producers)+g)})
		}
	}

	return parts
}

// sumBehaviors adds up the behaviors of all generators, because one may see a cause, and another its effect.
func sumBehaviors(all []driver.Behavior) (sums []history.Behavior) {
	for _, sum := range driver.SumBehaviors(all) {
		sums = append(sums, history.Behavior(sum))
	}
	return sums
}
