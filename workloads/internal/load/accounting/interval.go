package accounting

import (
	"maps"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/recorder"
)

// interval has what the next point of the timeline needs besides its tallies.
type interval struct {
	from     time.Duration
	planned  map[string]int64 // by operation
	received map[string]int64 // by consumer group
	sends    []history.Sends

	errors  recorder.ErrorCursor
	total   struct{ Planned, Acked, Errors int64 } // as in results.Snapshot
	earlier results.Record                         // holds only points, and only if a threshold needs them
}

// EndInterval closes the current interval, and must follow Collect. sampled holds what the coordinator itself sampled in
// the interval: lag, replication, nodes and events. The snapshot carries the histograms for the interval logs.
func (a *Aggregator) EndInterval(sampled results.Point) (results.Snapshot, history.Interval) {
	logs := results.Histograms{}
	if !a.cfg.OmitLogs {
		for broker, ofBroker := range a.brokers {
			maps.Copy(logs, exportLogs(&ofBroker.interval, broker))
		}
	}

	ended := a.TakeSends()
	s := a.newSnapshot(a.completePoint(sampled, ended.To), logs, ended.To)
	needsPoints := func(t workloads.Threshold) bool { return t.Def().Scope == results.OfRun && !t.Default }
	if slices.ContainsFunc(a.plan.Thresholds, needsPoints) {
		a.interval.earlier.AddPoint(s.Point)
	}

	for _, ofBroker := range a.brokers {
		ofBroker.interval.Reset()
		ofBroker.failedRequests = 0
	}

	a.interval.from = ended.To
	a.interval.received = map[string]int64{}
	clear(a.interval.planned)
	return s, ended
}

// TakeSends returns the current interval so far, with the sends that were collected since the last call.
func (a *Aggregator) TakeSends() history.Interval {
	from := a.interval.from
	taken := history.Interval{From: from, To: max(a.now, from+time.Millisecond), Sends: a.interval.sends}
	a.interval.sends = nil
	return taken
}

var operations = []string{results.OpSend, results.OpReply, results.OpReceive, results.OpDelivery}

// exportLogs returns the histograms of a tally that have samples, by the names of their logs. For a single broker, only
// the latencies from the intended time are exported. Their logs have the names of the operations.
func exportLogs(t *recorder.Tally, broker string) results.Histograms {
	logs := results.Histograms{}
	for m, h := range t.Hist {
		name := recorder.LogNames[m]
		isLogged := name != "" && (broker == allBrokers || slices.Contains(operations, name))
		if isLogged && h.Count() > 0 {
			logs[results.BrokerLog(name, broker)] = h.Export()
		}
	}
	return logs
}

// counts returns the operations of the current interval without their latencies. The caller fills in Planned.
func (b *tallies) counts() map[string]results.OpPoint {
	t := &b.interval
	return map[string]results.OpPoint{
		results.OpSend: {
			Count:  t.Outcomes[driver.Acked],
			Errors: t.Errors(),
			Bytes:  t.AckedBytes,
			OneWay: t.Outcomes[driver.OneWay],
		},
		results.OpReply:    {Count: t.Hist[recorder.ReplyLatency].Count(), Errors: b.failedRequests},
		results.OpReceive:  {Count: t.Received, Bytes: t.ReceivedBytes},
		results.OpDelivery: {Count: t.DelayedReceived()},
	}
}

// completePoint completes the point of the current interval, which ends at end.
func (a *Aggregator) completePoint(p results.Point, end time.Duration) results.Point {
	all := &a.talliesOf(allBrokers).interval
	from := a.interval.from
	p.EndMillis = end.Milliseconds()
	p.SpanMillis = (end - from).Milliseconds()
	p.Phase = a.timeline.Phases[a.timeline.PhaseAt((from+end)/2)].Name
	p.Received = a.interval.received
	p.LateMicros = all.Hist[recorder.Lateness].Max()
	p.Rejections = recorder.RejectionsByLabel(a.interval.errors.Next(a.cfg.Errors))

	a.interval.planned[results.OpReceive] = all.Expected
	p.Ops = map[string]results.OpPoint{}
	for broker, t := range a.brokers {
		a.addOperations(&p, broker, t)
	}

	a.addLags(&p, end)
	a.addGeneratorUsage(&p)
	a.addSamples(&p.Samples)
	return p
}

// addOperations adds the operations of a broker, or of allBrokers, to the point of the current interval.
func (a *Aggregator) addOperations(p *results.Point, broker string, t *tallies) {
	ops := t.counts()
	if broker == allBrokers {
		ops[results.OpProcessed] = results.OpPoint{Count: t.interval.CountTimes(recorder.ProcessedLatency)}
		ops[results.OpFlow] = results.OpPoint{Count: t.interval.CountTimes(recorder.FlowLatency)}
	}

	for name, op := range ops {
		switch {
		case broker == allBrokers:
			op.Planned = a.interval.planned[name]
			t.ops[name] = a.isAlwaysListed(name)
		case name == results.OpSend, name == results.OpReply: // only the result of a send says which broker it went to
			op.Planned = op.Count + op.Errors + op.OneWay
		}

		// A broker keeps an operation once it has had it, so that an interval without any shows as zero.
		t.ops[name] = t.ops[name] || op != (results.OpPoint{})
		if t.ops[name] {
			p.SetOp(broker, name, op.WithSummary(t.interval.Log(name).Latency(0)))
		}
	}
}

// isAlwaysListed reports whether each point has the total of an operation, even if there was none in its interval.
func (a *Aggregator) isAlwaysListed(op string) bool {
	switch op {
	case results.OpSend:
		return len(a.plan.Producers) > 0
	case results.OpReceive:
		return a.plan.ReceivesOwnMessages()
	case results.OpProcessed:
		return slices.ContainsFunc(a.plan.Consumers, func(c workloads.Consumer) bool { return a.plan.TimesProcessing(&c) })
	case results.OpFlow:
		return a.flows != nil
	}
	return false
}

// addGeneratorUsage puts the generators' use of resources into p. A generator that has stalled keeps its last values.
func (a *Aggregator) addGeneratorUsage(p *results.Point) {
	for _, g := range a.generators {
		if len(a.cfg.Hosts) > 0 {
			p.Generators = append(p.Generators, g.usage)
		}

		if usage := g.usage; usage != nil {
			sum := p.Nodes[results.GeneratorNode]
			sum.CPU += usage.CPU
			sum.RSSBytes += usage.RSSBytes
			sum.AnonBytes += usage.AnonBytes
			sum.ReadBytes += usage.ReadBytes
			sum.WriteBytes += usage.WriteBytes
			p.Nodes[results.GeneratorNode] = sum
			p.Steal = max(p.Steal, g.steal)
		}
	}
}

// newSnapshot adds the progress and the running totals to the point of an interval.
func (a *Aggregator) newSnapshot(p results.Point, logs results.Histograms, end time.Duration) results.Snapshot {
	at := min(max(0, end), a.timeline.From(len(a.timeline.Phases)))
	i := a.timeline.PhaseAt(max(0, at-1))
	phase := a.timeline.Phases[i]
	s := results.Snapshot{
		Phase:         phase.Name,
		PhaseIndex:    i,
		Phases:        len(a.timeline.Phases),
		PhaseElapsed:  at - a.timeline.From(i),
		PhaseDuration: a.estimateLength(i, at),
		Elapsed:       at,
		Draining:      phase.Drain,
		Point:         p,
		Outcomes:      map[string]int64{},
		Steps:         a.search.steps,
		Latencies:     logs,
	}

	for k := range a.timeline.Phases {
		s.Duration += a.estimateLength(k, at)
	}

	a.totals().Each(func(_, _ int, total *recorder.Tally) {
		if !total.Used {
			return
		}
		for name, n := range total.ErrorsByName(a.cfg.Protocol) {
			s.Outcomes[name] += n
		}
	})

	s.Ledger, _ = a.Ledger.Counts()
	s.Point.Backlog = a.totalBacklog()
	s.Ordered = layout.ChecksOrder(a.plan)

	sends := p.Ops[results.OpSend]
	a.interval.total.Planned += sends.Planned
	a.interval.total.Acked += sends.Count
	a.interval.total.Errors += sends.Errors
	s.Total = a.interval.total

	s.Point.Ledger = s.LedgerCounts()
	s.Point.Errors = s.Outcomes
	return s
}

// estimateLength returns how long a phase will probably take. While an open-ended phase runs, the length is extrapolated
// from the phase's progress. Before any progress, the result is only the known part of the length.
func (a *Aggregator) estimateLength(phase int, now time.Duration) time.Duration {
	p := &a.timeline.Phases[phase]
	length := a.timeline.To(phase) - a.timeline.From(phase)
	if !p.MayEndEarly() || now >= a.timeline.To(phase) {
		return length
	}

	spent := max(0, now-a.timeline.From(phase))
	done := recorder.SumTallies(a.totals().Phase(phase)).Ended()
	if done == 0 || !p.OpenEnded() {
		return max(spent, p.KnownDuration())
	}

	return time.Duration(min(float64(length), float64(spent)*float64(p.Messages)/float64(done)))
}
