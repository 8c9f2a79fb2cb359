package accounting

import (
	"maps"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load/internal/layout"
	"rmqbench/workloads/internal/load/internal/recorder"
)

// interval has what the next point of the timeline needs besides its tallies.
type interval struct {
	from    time.Duration
	planned map[string]int64 // by operation
	sends   []judge.Sends

	errors  recorder.ErrorCursor
	total   struct{ Planned, Acked, Errors int64 } // as in results.Snapshot
	earlier results.Record                         // holds only points, and only if a threshold needs them
}

// EndInterval closes the current interval, and must follow Collect. sampled holds what the coordinator itself sampled in
// the interval: lag, replication, nodes and events. The snapshot carries the histograms for the interval logs.
func (a *Aggregator) EndInterval(sampled results.Point) (results.Snapshot, judge.Interval) {
	logs := results.Histograms{}
	iv := &a.interval

	for broker, m := range a.brokers {
		if !a.cfg.OmitLogs {
			maps.Copy(logs, exportLogs(&m.interval, broker))
		}
	}

	ended := a.TakeSends()
	s := a.snapshot(a.point(sampled, ended.To), logs, ended.To)
	needsPoints := func(t workloads.Threshold) bool { return t.Def().Scope == results.OfRun && !t.Default }
	if slices.ContainsFunc(a.plan.Thresholds, needsPoints) {
		iv.earlier.AddPoint(s.Point)
	}

	for _, m := range a.brokers {
		m.interval.Reset()
		m.failedRequests = 0
	}

	iv.from = ended.To
	clear(iv.planned)
	return s, ended
}

// TakeSends returns the current interval so far, with the sends that were collected since the last call.
func (a *Aggregator) TakeSends() judge.Interval {
	iv := &a.interval
	taken := judge.Interval{From: iv.from, To: max(a.now, iv.from+time.Millisecond), Sends: iv.sends}
	iv.sends = nil
	return taken
}

var operations = []string{results.OpSend, results.OpReply, results.OpReceive, results.OpDelivery}

// exportLogs returns the histograms of a tally that have samples, by the names of their logs. For a single broker, only
// the latencies from the intended time are exported. Their logs have the names of the operations.
func exportLogs(t *recorder.Tally, broker string) results.Histograms {
	logs := results.Histograms{}
	for m, h := range t.Hist {
		name := recorder.LogNames[m]
		if h.Count() > 0 && name != "" && (broker == "" || slices.Contains(operations, name)) {
			logs[results.BrokerLog(name, broker)] = h.Export()
		}
	}
	return logs
}

// counts returns the operations of the current interval without their latencies. The caller fills in Planned.
func (m *tallies) counts() map[string]results.OpPoint {
	t := &m.interval
	return map[string]results.OpPoint{
		results.OpSend: {
			Count:  t.Outcomes[driver.Acked],
			Errors: t.Errors(),
			Bytes:  t.AckedBytes,
			OneWay: t.Outcomes[driver.OneWay],
		},
		results.OpReply:    {Count: t.Hist[recorder.ReplyLatency].Count(), Errors: m.failedRequests},
		results.OpReceive:  {Count: t.Received, Bytes: t.ReceivedBytes},
		results.OpDelivery: {Count: t.DelayedReceived()},
	}
}

func (a *Aggregator) point(p results.Point, end time.Duration) results.Point {
	all := &a.talliesOf("").interval
	from := a.interval.from
	planned := a.interval.planned
	p.EndMillis = end.Milliseconds()
	p.SpanMillis = (end - from).Milliseconds()
	p.Ops = map[string]results.OpPoint{}
	p.Phase, p.LateMicros = a.timeline.Phases[a.timeline.PhaseAt((from+end)/2)].Name, all.Hist[recorder.Lateness].Max()
	p.Rejections = recorder.RejectionsByLabel(a.interval.errors.Next(a.cfg.Errors))
	planned[results.OpReceive] = all.Expected

	for broker, m := range a.brokers {
		for name, op := range m.counts() {
			switch {
			case broker == "":
				op.Planned = planned[name]
				m.ops[name] = (name == results.OpSend && !a.plan.ConsumesOnly()) || (name == results.OpReceive && len(a.plan.Consumers) > 0)
			case name == results.OpSend, name == results.OpReply:
				op.Planned = op.Count + op.Errors + op.OneWay
			}

			m.ops[name] = m.ops[name] || op != (results.OpPoint{})
			if m.ops[name] {
				p.SetOp(broker, name, op.WithSummary(m.interval.Log(name).Latency(0)))
			}
		}
	}

	a.addGeneratorUsage(&p)
	a.addSamples(&p.Samples)
	return p
}

// addGeneratorUsage puts the generators' use of resources into p. A generator that has stalled keeps its last values.
func (a *Aggregator) addGeneratorUsage(p *results.Point) {
	for _, g := range a.generators {
		if len(a.cfg.Hosts) > 0 {
			p.Generators = append(p.Generators, g.usage)
		}

		if u, sum := g.usage, p.Nodes[results.GeneratorNode]; u != nil {
			sum.CPU = sum.CPU + u.CPU
			sum.RSSBytes = sum.RSSBytes + u.RSSBytes
			sum.AnonBytes = sum.AnonBytes + u.AnonBytes
			sum.ReadBytes = sum.ReadBytes + u.ReadBytes
			sum.WriteBytes = sum.WriteBytes + u.WriteBytes
			p.Nodes[results.GeneratorNode] = sum
			p.Steal = max(p.Steal, g.steal)
		}
	}
}

func (a *Aggregator) snapshot(p results.Point, logs results.Histograms, end time.Duration) results.Snapshot {
	at := min(max(0, end), a.timeline.From(len(a.timeline.Phases)))
	i := a.timeline.PhaseAt(max(0, at-1))
	ph := a.timeline.Phases[i]
	s := results.Snapshot{
		Phase:         ph.Name,
		PhaseIndex:    i,
		Phases:        len(a.timeline.Phases),
		PhaseElapsed:  at - a.timeline.From(i),
		PhaseDuration: a.estimateLength(i, at),
		Elapsed:       at,
		Draining:      ph.Drain,
		Point:         p,
		Outcomes:      map[string]int64{},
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
	s.Point.Backlog = a.backlog()
	s.Ordered = layout.ChecksOrder(a.plan)
	op := p.Ops[results.OpSend]
	a.interval.total.Planned += op.Planned
	a.interval.total.Acked += op.Count
	a.interval.total.Errors += op.Errors
	s.Total, s.Point.Ledger, s.Point.Errors = a.interval.total, s.LedgerCounts(), s.Outcomes
	return s
}

// estimateLength returns how long phase i will probably take. While an open-ended phase runs, the length is extrapolated
// from the phase's progress. Before any progress, the result is only the known part of the length.
func (a *Aggregator) estimateLength(i int, now time.Duration) time.Duration {
	p := &a.timeline.Phases[i]
	length := a.timeline.To(i) - a.timeline.From(i)
	if !p.OpenEnded() || now >= a.timeline.To(i) {
		return length
	}

	spent := max(0, now-a.timeline.From(i))
	done := recorder.SumTallies(a.totals().Phase(i)).Ended()
	if done == 0 {
		return max(spent, p.KnownDuration())
	}

	return time.Duration(min(float64(length), float64(spent)*float64(p.Messages)/float64(done)))
}
