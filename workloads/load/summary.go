package load

import (
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// summary builds the result after all goroutines have ended.
func (e *engine) summary() *results.Run {
	run := &results.Run{
		Started: e.start.UTC().Round(0), Finished: e.start.Add(e.collector.last).UTC().Round(0),
		Phases: []results.Phase{}, Rejections: recorder.ListRejections(e.clientErrors.Totals(), e.protocol, e.start),
	}
	for i := range e.phases {
		if p, ok := e.phaseResult(i); ok {
			run.Phases = append(run.Phases, p)
		}
	}
	run.Profile.ClientOnly = e.cfg.ClientOnly // thresholds depend on it
	run.Ledger = e.ledger.Finish(e.end.consumedAll)
	e.collector.saveLedger(true)
	e.writePhaseHistograms()
	run.Events, run.Faults = e.events.results()
	if e.end.nodeDeath != nil {
		run.Faults = append(run.Faults, *e.end.nodeDeath)
	}
	run.Nodes, run.Replication = e.usage.Nodes(), e.collector.slaves.summary()
	run.Generator, e.end.interference = e.usage.Generator(), e.usage.Interference()
	if e.coordinates() {
		e.sumGenerators(run)
	}
	all, judged := e.sumPhases()
	run.Generator.Lateness = results.LatencyOf(all.Hist[recorder.Lateness].Export())
	run.Generator.Dropped = all.Outcomes[driver.Dropped]
	run.Thresholds = e.thresholds(run)
	run.Verdict = e.verdict(judged, run)
	return run
}

// bounds returns when a phase began and ended in this run.
func (e *engine) bounds(i int) (from, to time.Duration) {
	p := &e.phases[i]
	from, to = e.from(i), e.to(i)
	if !e.end.abortReason.IsZero() {
		return min(from, e.end.abortedAt), min(to, e.end.abortedAt)
	}
	if p.Drain && i == len(e.phases)-1 {
		to = max(from, min(to, e.end.drainEnd))
	}
	return from, to
}

// phaseResult sums up one phase; ok is false for one that never began.
func (e *engine) phaseResult(i int) (results.Phase, bool) {
	from, to := e.bounds(i)
	total := recorder.SumTallies(e.totals.Phase(i))
	if !e.end.abortReason.IsZero() && from >= e.end.abortedAt && !total.Used {
		return results.Phase{}, false
	}
	p := e.phases[i]
	out := results.Phase{
		Name: p.Name, StartMillis: from.Milliseconds(), EndMillis: to.Milliseconds(), Warmup: p.Warmup,
		Closed: hasClosedLoop(&p.Phase, ""), Operations: []results.Operation{}, CatchUp: e.catchUp.phases[i],
	}
	if planned := sumCounters(e.planned.Phase(i)); planned > 0 || !p.Drain {
		out.Operations = append(out.Operations, e.sendOperations(i, planned, total)...)
	}
	if len(e.plan.Consumers) > 0 && (!p.Drain || total.Received > 0) {
		out.Operations = append(out.Operations, e.receiveOperations(i, total)...)
	}
	out.Brokers = e.brokerOperations(i, out.Operations)
	out.SetRates()
	return out, true
}

// sendOperations returns the sends and requests of a phase: in total and, if there are
// several producer groups, for each.
func (e *engine) sendOperations(i int, planned int64, total *recorder.Tally) []results.Operation {
	requested, requests := new(recorder.Tally), int64(0)
	var groups []results.Operation
	for g := range e.plan.Producers {
		p, t, n := &e.plan.Producers[g], e.totals.At(i, g), e.planned.At(i, g).Load()
		if n == 0 && t.Completed.Acked == 0 {
			continue
		}
		if !p.Request {
			groups = append(groups, e.sendOperation(p.Name, n, t, t.Errors()))
			continue
		}
		requested.Add(t)
		requests += n
		groups = append(groups, e.sendOperation(p.Name, n, t, 0), e.replyOperation(p.Name, n, t))
	}
	out := []results.Operation{e.sendOperation("", planned, total, total.Errors()-requested.Errors())}
	if requests > 0 || requested.Completed.Acked > 0 {
		out = append(out, e.replyOperation("", requests, requested))
	}
	if len(e.plan.Producers) > 1 {
		out = append(out, groups...)
	}
	return out
}

// sendOperation returns the sends of a group. failed is how many count as failed in the latencies, which
// excludes requests: theirs is the latency of the reply.
func (e *engine) sendOperation(group string, planned int64, t *recorder.Tally, failed int64) results.Operation {
	return results.Operation{
		Name: results.OpSend, Group: group, Planned: planned, Count: t.Outcomes[driver.Acked], Errors: t.ErrorsByName(e.protocol),
		Completed: t.Completed.Acked, CompletedBytes: t.Completed.Bytes, Bytes: t.AckedBytes, Sends: t.Sends,
		Latency:      results.LatencyOfDue(t.Hist[recorder.SendLatency].Export(), failed),
		ServiceTime:  results.LatencyOfDue(t.Hist[recorder.SendService].Export(), failed),
		ErrorLatency: results.LatencyOf(t.Hist[recorder.SendError].Export()),
		NegativeTime: t.Negative[recorder.SendLatency] + t.Negative[recorder.SendService] + t.Negative[recorder.SendError],
	}
}

func (e *engine) replyOperation(group string, planned int64, t *recorder.Tally) results.Operation {
	n, failed := t.Hist[recorder.ReplyLatency].Count(), t.Errors()
	return results.Operation{
		Name: results.OpReply, Group: group, Planned: planned, Count: n, Errors: t.ErrorsByName(e.protocol),
		Completed:    t.Completed.Acked,
		Latency:      results.LatencyOfDue(t.Hist[recorder.ReplyLatency].Export(), failed),
		ServiceTime:  results.LatencyOfDue(t.Hist[recorder.ReplyService].Export(), failed),
		NegativeTime: t.Negative[recorder.ReplyLatency] + t.Negative[recorder.ReplyService],
	}
}

// receiveOperations returns what consumers received of the messages of a phase: in total
// and, if there are several consumer groups, for each.
func (e *engine) receiveOperations(i int, total *recorder.Tally) []results.Operation {
	out := deliveryOperations("", total.Expected, total)
	for g := range e.plan.Consumers {
		t := e.totals.At(i, len(e.plan.Producers)+g)
		if len(e.plan.Consumers) > 1 && (t.Expected > 0 || t.Received > 0 || t.Completed.Received > 0) {
			out = append(out, deliveryOperations(e.plan.Consumers[g].Name, t.Expected, t)...)
		}
	}
	return out
}

// deliveryOperations returns a receive operation and, if messages were delayed, a delivery operation.
func deliveryOperations(group string, expected int64, t *recorder.Tally) []results.Operation {
	receive := results.Operation{
		Name: results.OpReceive, Group: group, Planned: expected, Count: t.Received, Errors: map[string]int64{},
		Completed: t.Completed.Received, CompletedBytes: t.Completed.ReceivedBytes, Bytes: t.ReceivedBytes,
		Latency:      results.LatencyOf(t.Hist[recorder.ReceiveLatency].Export()),
		NegativeTime: t.Negative[recorder.ReceiveLatency],
	}
	for priority, h := range t.Hist[recorder.PriorityLatency:] {
		if h.Count() > 0 {
			receive.Priorities = append(receive.Priorities, results.Priority{Priority: priority, Latency: results.LatencyOf(h.Export())})
		}
	}
	n, early := t.Hist[recorder.DeliveryError].Count(), t.Negative[recorder.DeliveryError]
	if t.Delayed+n+early+t.Completed.Delayed == 0 {
		return []results.Operation{receive}
	}
	return []results.Operation{receive, {
		Name: results.OpDelivery, Group: group, Planned: t.Delayed, Count: n + early, Errors: map[string]int64{},
		Completed: t.Completed.Delayed, Latency: results.LatencyOf(t.Hist[recorder.DeliveryError].Export()),
	}}
}

// sumPhases adds up all phases, and separately all except the warm-up.
func (e *engine) sumPhases() (all, judged *recorder.Tally) {
	all, judged = new(recorder.Tally), new(recorder.Tally)
	e.totals.Each(func(i, _ int, t *recorder.Tally) {
		all.Add(t)
		if !e.phases[i].Warmup {
			judged.Add(t)
		}
	})
	return all, judged
}

// streamsOf returns which streams have an operation, first those of producer groups,
// then those of consumer groups. With a group, only the stream of that group is true.
func (e *engine) streamsOf(op, group string) []bool {
	var out []bool
	for i := range e.plan.Producers {
		p := &e.plan.Producers[i]
		has := op == results.OpSend || op == results.OpReply && p.Request
		out = append(out, has && (group == "" || group == p.Name))
	}
	for i := range e.plan.Consumers {
		has := op == results.OpReceive || op == results.OpDelivery
		out = append(out, has && (group == "" || group == e.plan.Consumers[i].Name))
	}
	return out
}
