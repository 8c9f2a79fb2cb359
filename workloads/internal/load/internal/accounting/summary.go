package accounting

import (
	"maps"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load/internal/layout"
	"rmqbench/workloads/internal/load/internal/recorder"
)

// Finish adds the measurements of the whole run to run, after its last interval. consumedAll says for each consumer group
// whether the group had consumed everything, and aborted whether the run ended early. The coordinator then adds the
// results that the accounting does not know.
func (a *Aggregator) Finish(run *results.Run, consumedAll []bool, aborted bool) (*judge.Case, *judge.Evidence) {
	run.Started = a.start.UTC().Round(0)
	run.Finished = a.start.Add(a.interval.from).UTC().Round(0)
	run.Phases = []results.Phase{}
	run.Rejections = recorder.ListRejections(a.cfg.Errors.Totals(), a.cfg.Protocol, a.start)
	run.Ledger = a.Ledger.Finish(consumedAll)

	a.uncollected.Collect(a.addTally) // the ledger may have held receipts until Finish

	// Thresholds depend on these two fields.
	run.Profile.ClientOnly = a.cfg.Layout.ClientOnly
	run.Profile.Unknown = a.cfg.Unknown

	evidence := &judge.Evidence{ClientErrors: ClientErrors(a.cfg.Errors, a.cfg.Protocol)}
	all := new(recorder.Tally)
	for i := range a.timeline.Phases {
		total := recorder.SumTallies(a.totals().Phase(i))
		all.Add(total)
		if !aborted || a.timeline.From(i) < a.timeline.StoppedAt() || total.Used {
			phase := a.phaseResult(i, total)
			run.Phases = append(run.Phases, phase)
			evidence.Backlogs = append(evidence.Backlogs, a.backlogs.phases[i].waitedFor(&phase))
		}
	}

	run.Generator.Lateness = all.Hist[recorder.Lateness].Latency(0)
	run.Generator.Dropped = all.Outcomes[driver.Dropped]
	a.sumGenerators(run, evidence)
	return &judge.Case{Plan: a.plan, Run: run, Points: a.interval.earlier.Points, Samples: a.samples}, evidence
}

// sumGenerators adds up the generators' use of resources, and lists the generators of a distributed run.
func (a *Aggregator) sumGenerators(run *results.Run, evidence *judge.Evidence) {
	run.Generators = nil
	for i, host := range a.cfg.Hosts {
		run.Generators = append(run.Generators, results.GeneratorShare{Index: i, Host: host})
	}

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
		f := g.final
		u := &g.final.Usage
		sum := &run.Generator
		sum.CPUSeconds = sum.CPUSeconds + u.CPUSeconds
		sum.MaxProcs = sum.MaxProcs + u.MaxProcs
		sum.RSSBytes = sum.RSSBytes + u.RSSBytes
		sum.PeakBytes = sum.PeakBytes + u.PeakBytes
		sum.GCCycles = sum.GCCycles + u.GCCycles
		sum.GCPauseMillis = sum.GCPauseMillis + u.GCPauseMillis
		sum.GCMaxPauseMillis = max(sum.GCMaxPauseMillis, u.GCMaxPauseMillis)
		sum.MachineCPU = max(sum.MachineCPU, u.MachineCPU)
		sum.StealShare = max(sum.StealShare, u.StealShare)
		one := judge.GeneratorHealth{Index: i, Lateness: f.Lateness, Interference: f.Interference, ClockStep: f.ClockStep}
		if len(a.cfg.Hosts) > 0 {
			run.Generators[i].Usage = u
			one.Host = a.cfg.Hosts[i]
		}
		evidence.Generators = append(evidence.Generators, one)
	}
}

// phaseResult sums up phase i, whose tallies add up to total.
func (a *Aggregator) phaseResult(i int, total *recorder.Tally) results.Phase {
	from, to := a.timeline.Bounds(i)
	p := &a.timeline.Phases[i]
	out := results.Phase{
		Name:        p.Name,
		StartMillis: from.Milliseconds(),
		EndMillis:   to.Milliseconds(),
		Warmup:      p.Warmup,
		Closed:      layout.HasClosedLoop(p, ""),
		Operations:  []results.Operation{},
	}
	a.backlogs.phases[i].describe(&out)

	var planned int64
	for _, n := range a.due.Phase(i) {
		planned += n
	}
	if planned > 0 || (!p.Drain && !a.plan.ConsumesOnly()) {
		out.Operations = append(out.Operations, a.sendOperations(i, planned, total)...)
	}
	if len(a.plan.Consumers) > 0 && (!p.Drain || total.Received > 0) {
		out.Operations = append(out.Operations, a.receiveOperations(i, total)...)
	}
	out.Brokers = a.brokerOperations(i, out.Operations)
	out.SetRates()
	return out
}

// sendOperations returns the sends and requests of a phase: in total and, if there are several producer groups, for each
// group.
func (a *Aggregator) sendOperations(i int, planned int64, total *recorder.Tally) []results.Operation {
	requested := new(recorder.Tally)
	requests := int64(0)
	var groups []results.Operation
	for g := range a.plan.Producers {
		p := &a.plan.Producers[g]
		t := a.totals().At(i, g)
		n := *a.due.At(i, g)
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
func (a *Aggregator) receiveOperations(i int, total *recorder.Tally) []results.Operation {
	var groups []results.Operation
	var allPrompt, allDelayed int64
	for g := range a.plan.Consumers {
		t := a.totals().At(i, len(a.plan.Producers)+g)
		prompt, delayed := countUndelivered(t, *a.skipped.At(i, g))
		allPrompt += prompt
		allDelayed += delayed
		if len(a.plan.Consumers) > 1 && (t.Expected > 0 || t.Received > 0 || t.Completed.Received > 0) {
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
func (a *Aggregator) brokerOperations(i int, of []results.Operation) (out []results.Operation) {
	for _, broker := range a.brokerNames()[1:] {
		tallies := a.talliesOf(broker).totals.Phase(i)
		total := recorder.SumTallies(tallies)

		requests := new(recorder.Tally)
		for g, p := range a.plan.Producers {
			if p.Request {
				requests.Add(&tallies[g])
			}
		}

		total.Expected, total.Delayed = 0, 0 // it is not known which broker owes a delivery

		for _, o := range append(deliveryOperations("", total, 0, 0),
			a.sendOperation("", total.Ended(), total, total.Errors()-requests.Errors()),
			a.replyOperation("", requests.Ended(), requests),
		) {
			if o.Planned+o.Count+o.Completed > 0 &&
				slices.ContainsFunc(of, func(all results.Operation) bool { return all.Name == o.Name }) {
				o.Broker = broker
				o.ServiceTime = results.Latency{}
				o.ErrorLatency = results.Latency{}
				o.Priorities = nil
				out = append(out, o)
			}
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
		has := op == results.OpReceive || op == results.OpDelivery
		out = append(out, has && (group == "" || group == a.plan.Consumers[i].Name))
	}

	return out
}

// samples implements judge.Case.Samples.
func (a *Aggregator) samples(log, group, broker string, keep func(phase string) bool) *hdrhistogram.Histogram {
	of := a.brokers[broker]
	all := new(recorder.Tally)
	if of == nil {
		return nil
	}

	sends := a.streamsOf(results.OpSend, group)
	receives := a.streamsOf(results.OpReceive, group)
	of.totals.Each(func(i, stream int, t *recorder.Tally) {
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
) (err error) {
	for i, phase := range a.timeline.Phases {
		from, to := a.timeline.Bounds(i)
		writeTally := func(group, broker string, t *recorder.Tally) {
			logs := exportLogs(t, broker)
			for _, name := range slices.Sorted(maps.Keys(logs)) {
				logs[name].SetTag(results.PhaseTag(name, group, phase.Name))
				if err == nil {
					err = write(results.LogPhases, a.start.Add(from), a.start.Add(max(to, from+time.Millisecond)), logs[name])
				}
			}
		}
		for _, broker := range a.brokerNames() {
			writeTally("", broker, recorder.SumTallies(a.talliesOf(broker).totals.Phase(i)))
		}

		for g, p := range a.plan.Producers {
			if len(a.plan.Producers) > 1 {
				writeTally(p.Name, "", a.totals().At(i, g))
			}
		}

		for g, c := range a.plan.Consumers {
			if len(a.plan.Consumers) > 1 {
				writeTally(c.Name, "", a.totals().At(i, len(a.plan.Producers)+g))
			}
		}
	}

	return err
}
