package load

import (
	"os"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// summary makes the record of the run when everything has ended.
func (e *engine) summary() *results.Run {
	run := &results.Run{
		Started: e.start.UTC().Round(0), Finished: e.start.Add(e.collector.last).UTC().Round(0),
		Phases: []results.Phase{}, Refusals: e.refusals.list(), Shard: e.shard(),
	}
	for i := range e.phases {
		if p, ok := e.phaseResult(i); ok {
			run.Phases = append(run.Phases, p)
		}
	}
	run.Ledger = e.ledger.Finish(e.end.consumedAll)
	e.collector.keepLedger(true)
	e.keepPhases()
	run.Events, run.Faults = e.diary.happened()
	if e.end.death != nil {
		run.Faults = append(run.Faults, *e.end.death)
	}
	run.Nodes, run.Replication = e.usage.nodes(), e.collector.slaves.summary()
	run.Generator, e.end.interference = e.usage.generator(), e.usage.Interference()
	all, judged := e.merged()
	run.Generator.Lateness = results.LatencyOf(all.hist[lateness].export())
	run.Generator.Dropped = all.outcomes[driver.Dropped]
	run.Thresholds = e.thresholds(run)
	run.Verdict = e.verdict(judged, run)
	return run
}

// Workload returns what identifies a plan in the record of its run. set has the values of
// --set.
func Workload(p *workloads.Plan, set []string) results.Workload {
	return results.Workload{
		Name: p.Name, File: p.File, SHA256: p.SHA256, FilesSHA256: p.FilesSHA256, Seed: p.Seed,
		Set: append([]string{}, set...), LeftOut: p.LeftOut, Text: p.Text,
	}
}

// bounds returns when a phase began and ended in this run.
func (e *engine) bounds(i int) (from, to time.Duration) {
	p := &e.phases[i]
	from, to = p.From, p.To
	if e.end.why != "" {
		return min(from, e.end.cut), min(to, e.end.cut)
	}
	if p.Drain && i == len(e.phases)-1 {
		to = max(from, min(to, e.end.drain))
	}
	return from, to
}

// hasClosedLoop reports whether a phase has senders that wait for their answers: those
// of one producer group or, with "", of any.
func hasClosedLoop(p *workloads.Phase, producer string) bool {
	return slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool {
		return a.Process == workloads.Closed && (producer == "" || a.Producer == producer)
	})
}

// Planned returns the phases of a load that has not begun. They are written before the run,
// so that the results have them even if the generator is killed.
func Planned(plan *workloads.Plan) (all []results.Phase) {
	for i := range plan.Phases {
		p := &plan.Phases[i]
		all = append(all, results.Phase{Name: p.Name, Warmup: p.Warmup, Closed: hasClosedLoop(p, "")})
	}
	return all
}

// phaseResult sums up one phase; ok is false for one that never began.
func (e *engine) phaseResult(i int) (results.Phase, bool) {
	from, to := e.bounds(i)
	total := sumTallies(e.totals.phase(i))
	if e.end.why != "" && from >= e.end.cut && !total.used {
		return results.Phase{}, false
	}
	p := e.phases[i]
	out := results.Phase{
		Name: p.Name, StartMillis: from.Milliseconds(), EndMillis: to.Milliseconds(), Warmup: p.Warmup,
		Closed: hasClosedLoop(&p.Phase, ""), Operations: []results.Operation{}, CatchUp: e.follower.phases[i],
	}
	if planned := sumCounters(e.planned.phase(i)); planned > 0 || !p.Drain {
		out.Operations = append(out.Operations, e.sendOperations(i, planned, total)...)
	}
	if len(e.plan.Consumers) > 0 && (!p.Drain || total.received > 0) {
		out.Operations = append(out.Operations, e.receiveOperations(i, total)...)
	}
	out.SetRates()
	return out, true
}

// sendOperations returns the sends and requests of a phase: in total and, if there are
// several producer groups, for each.
func (e *engine) sendOperations(i int, planned int64, total *tally) []results.Operation {
	asked, requests := new(tally), int64(0)
	var groups []results.Operation
	for g := range e.plan.Producers {
		p, t, n := &e.plan.Producers[g], e.totals.at(i, g), e.planned.at(i, g).Load()
		if n == 0 && t.completed.acked == 0 {
			continue
		}
		if !p.Request {
			groups = append(groups, e.sentBy(p.Name, n, t, t.errors()))
			continue
		}
		asked.add(t)
		requests += n
		groups = append(groups, e.sentBy(p.Name, n, t, 0), e.repliedTo(p.Name, n, t))
	}
	out := []results.Operation{e.sentBy("", planned, total, total.errors()-asked.errors())}
	if requests > 0 || asked.completed.acked > 0 {
		out = append(out, e.repliedTo("", requests, asked))
	}
	if len(e.plan.Producers) > 1 {
		out = append(out, groups...)
	}
	return out
}

// sentBy returns the sends of a group. failed is how many of them have no latency because
// they failed: requests have none in any case, but that of their replies.
func (e *engine) sentBy(group string, planned int64, t *tally, failed int64) results.Operation {
	return results.Operation{
		Name: results.OpSend, Group: group, Planned: planned, Count: t.outcomes[driver.Acked], Errors: t.failures(e.protocol),
		Completed: t.completed.acked, Bytes: t.ackedBytes, Sends: t.sends,
		Latency: results.LatencyOfDue(t.hist[sendLatency].export(), failed), ServiceTime: results.LatencyOfDue(t.hist[sendService].export(), failed),
		ErrorLatency: results.LatencyOf(t.hist[sendError].export()),
		NegativeTime: t.negative[sendLatency] + t.negative[sendService] + t.negative[sendError],
	}
}

// repliedTo returns the replies to requests.
func (e *engine) repliedTo(group string, planned int64, t *tally) results.Operation {
	n, failed := t.hist[replyLatency].count(), t.errors()
	return results.Operation{
		Name: results.OpReply, Group: group, Planned: planned, Count: n, Errors: t.failures(e.protocol), Completed: t.completed.acked,
		Latency: results.LatencyOfDue(t.hist[replyLatency].export(), failed), ServiceTime: results.LatencyOfDue(t.hist[replyService].export(), failed),
		NegativeTime: t.negative[replyLatency] + t.negative[replyService],
	}
}

// receiveOperations returns what consumers received of the messages of a phase: in total
// and, if there are several consumer groups, for each.
func (e *engine) receiveOperations(i int, total *tally) []results.Operation {
	out := receivedBy("", total.expected, total)
	for g := range e.plan.Consumers {
		t := e.totals.at(i, len(e.plan.Producers)+g)
		if len(e.plan.Consumers) > 1 && (t.expected > 0 || t.received > 0 || t.completed.received > 0) {
			out = append(out, receivedBy(e.plan.Consumers[g].Name, t.expected, t)...)
		}
	}
	return out
}

// receivedBy returns a receive operation and, if messages were delayed, a delivery
// operation.
func receivedBy(group string, expected int64, t *tally) []results.Operation {
	receive := results.Operation{
		Name: results.OpReceive, Group: group, Planned: expected, Count: t.received, Errors: map[string]int64{},
		Completed: t.completed.received, Bytes: t.receivedBytes, Latency: results.LatencyOf(t.hist[receiveLatency].export()),
		NegativeTime: t.negative[receiveLatency],
	}
	n, early := t.hist[deliveryError].count(), t.negative[deliveryError]
	if t.delayed+n+early+t.completed.delayed == 0 {
		return []results.Operation{receive}
	}
	return []results.Operation{receive, {
		Name: results.OpDelivery, Group: group, Planned: t.delayed, Count: n + early, Errors: map[string]int64{},
		Completed: t.completed.delayed, Latency: results.LatencyOf(t.hist[deliveryError].export()),
	}}
}

// merged adds up all phases, and separately those that count, without warm-up.
func (e *engine) merged() (all, judged *tally) {
	all, judged = new(tally), new(tally)
	e.totals.each(func(i, _ int, t *tally) {
		all.add(t)
		if !e.phases[i].Warmup {
			judged.add(t)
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

// shard says which part of the load this generator made, nil when it made all of it.
func (e *engine) shard() *results.Shard {
	if !e.sharded() {
		return nil
	}
	host, _ := os.Hostname() // "" when it has none
	return &results.Shard{
		Index: e.cfg.Shard.Index, Of: e.cfg.Shard.Of, Run: e.cfg.RunID, Start: e.start.UTC().Round(0), Host: host,
		ClockAheadUs: e.targetClock.ahead.Microseconds(), ClockUncertain: e.targetClock.unsure.Microseconds(),
	}
}
