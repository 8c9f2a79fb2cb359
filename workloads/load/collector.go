package load

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

const lagTimeout = 2 * time.Second

// collector merges the recorder's stripes into one results.Point per interval, passes that to the sink and to
// Config.Progress, and owns engine.totals until it ends.
type collector struct {
	e       *engine
	quit    chan struct{}
	planned []*plannedCounter
	lag     *lagPoller
	slaves  *replicaPoller
	jumps   clockJumps
	errors  recorder.ErrorCursor
	last    time.Duration // end of the last interval

	windows  []*window // by threshold; nil for those that need none
	sends    sendErrors
	interim  interimLedger
	timeline results.Record // has only points, and only if a threshold needs them
	sinkErr  error
	total    struct{ Planned, Acked, Errors, Received int64 } // as in results.Snapshot

	nextLedgerSave time.Time
}

func newCollector(e *engine) *collector {
	c := &collector{e: e, quit: make(chan struct{}), jumps: newClockJumps(), windows: e.newWindows()}
	for g := range e.plan.Producers {
		c.planned = append(c.planned, newPlannedCounter(e, g))
	}
	c.lag, c.slaves = newLagPoller(e), newReplicaPoller(e)
	return c
}

// end closes the last interval, which is shorter than the others.
func (c *collector) end() { close(c.quit) }

func (c *collector) run() {
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	polling.Go(func() { c.lag.run(ctx) })
	polling.Go(func() { c.slaves.run(ctx) })
	polling.Go(func() { c.e.live.pollNodes(ctx, c.e.cfg.NodeStates) })
	defer polling.Wait()
	defer cancel()
	interval := c.e.limits.Interval
	timer := time.NewTimer(time.Until(c.e.start) - startLead/2)
	defer timer.Stop()
	for next := time.Duration(0); ; {
		select {
		case <-timer.C:
			now := c.e.elapsed()
			c.e.pullReports(reportRequest{At: now, EndsInterval: now >= next || next == 0})
			if next == 0 { // discard the time before the load began
				c.e.usage.Sample(false)
				next = interval
			}
			c.collect(now, false)
			if now >= next {
				c.abortOnFailure(now)
				c.flush(now)
			}
			for next <= now {
				next += interval
			}
			timer.Reset(c.nextWakeup(next) - c.e.elapsed())
		case <-c.quit:
			now := max(c.last+time.Millisecond, c.e.elapsed())
			c.collect(now, true)
			c.flush(now)
			return
		}
	}
}

// nextWakeup returns at, or the end of a threshold window if that is earlier.
func (c *collector) nextWakeup(at time.Duration) time.Duration {
	for _, w := range c.windows {
		if w != nil && w.Window > 0 {
			at = min(at, w.next)
		}
	}
	return at
}

// collect empties the stripes and ends the windows that are over.
func (c *collector) collect(now time.Duration, last bool) {
	c.e.collectTallies(c.add)
	for _, w := range c.windows {
		if w != nil {
			w.align(c.e)
			w.end(now, last)
		}
	}
}

// collectTallies passes everything recorded since the last call to add; see recorder.Recorder.Collect.
func (e *engine) collectTallies(add func(phase, stream int, broker string, t *recorder.Tally)) {
	e.rec.Collect(add)
	for phase := range e.phases {
		for g := range e.plan.Consumers {
			delayed := e.delayed.At(phase, g).Swap(0) // first, because these are a subset of the expected ones
			if n := e.expected.At(phase, g).Swap(0); n > 0 || delayed > 0 {
				add(phase, len(e.plan.Producers)+g, results.Unattributed, &recorder.Tally{Expected: n, Delayed: delayed, Used: true})
			}
		}
	}
}

// add adds t to the totals and the current interval, of its broker and of all, and to the threshold windows.
func (c *collector) add(phase, stream int, broker string, t *recorder.Tally) {
	for _, to := range []*measured{c.e.at(""), c.e.at(broker)} {
		to.totals.At(phase, stream).Add(t)
		to.interval.Add(t)
		if stream < len(c.e.plan.Producers) && c.e.plan.Producers[stream].Request {
			to.failedRequests += t.Errors()
		}
	}
	for _, w := range c.windows {
		if w != nil {
			w.add(phase, stream, broker, t)
		}
	}
	if stream < len(c.e.plan.Producers) {
		c.countSends(&c.e.phases[phase].Phase, c.e.plan.Producers[stream].Name, broker, t)
	}
	if q := c.e.phases[phase].quota; q != nil && c.e.coordinates() { // for estimateLength
		q.pending.Add(-countOutcomes(t))
	}
}

// flush closes the interval that ends at end.
func (c *collector) flush(end time.Duration) {
	c.jumps.check()
	logs := results.Histograms{}
	for broker, m := range c.e.brokers {
		maps.Copy(logs, exportLogs(&m.interval, broker))
	}
	p := c.point(logs, end)
	p.Events, p.Cluster = c.e.live.take()
	s := c.snapshot(p, logs, end)
	c.write(s.Point, logs, end)
	c.last = end
	c.saveLedger(false)
	if c.e.cfg.Progress != nil {
		c.e.cfg.Progress(s)
	}
	for _, m := range c.e.brokers {
		m.interval.Reset()
		m.failedRequests = 0
	}
}

// exportLogs returns the histograms of a tally that have samples, by the names of their logs. Those of a broker are
// only the latencies of operations, whose logs are named after them.
func exportLogs(t *recorder.Tally, broker string) results.Histograms {
	logs := results.Histograms{}
	for m, h := range t.Hist {
		name := recorder.LogNames[m]
		if _, isLatency := recorder.Latencies[name]; h.Count() > 0 && name != "" && (broker == "" || isLatency) {
			logs[results.BrokerLog(name, broker)] = h.Export()
		}
	}
	return logs
}

// counts returns the operations of the current interval without their latencies. Planned is 0 for what is sent.
func (m *measured) counts() map[string]results.OpPoint {
	t := &m.interval
	return map[string]results.OpPoint{
		results.OpSend:    {Count: t.Outcomes[driver.Acked], Errors: t.Errors(), Bytes: t.AckedBytes},
		results.OpReply:   {Count: t.Hist[recorder.ReplyLatency].Count(), Errors: m.failedRequests},
		results.OpReceive: {Count: t.Received, Bytes: t.ReceivedBytes},
		// Early messages have no latency.
		results.OpDelivery: {Count: t.Hist[recorder.DeliveryError].Count() + t.Negative[recorder.DeliveryError]},
	}
}

func (c *collector) point(logs results.Histograms, end time.Duration) results.Point {
	all := &c.e.at("").interval
	p := results.Point{
		EndMillis: end.Milliseconds(), SpanMillis: (end - c.last).Milliseconds(),
		Phase: c.e.phases[c.e.phaseAt((c.last+end)/2)].Name,
		Ops:   map[string]results.OpPoint{}, Lag: c.lag.take(), Nodes: c.e.usage.Sample(c.e.isMeasured((c.last + end) / 2)),
		LateMicros: all.Hist[recorder.Lateness].Max(), Behind: c.slaves.take(),
		Rejections: recorder.RejectionsByLabel(c.errors.Next(&c.e.clientErrors.Errors)),
	}
	planned := map[string]int64{results.OpReceive: all.Expected}
	for g, d := range c.planned {
		n := d.until(end)
		planned[results.OpSend] += n
		if c.e.plan.Producers[g].Request {
			planned[results.OpReply] += n
		}
	}
	for broker, m := range c.e.brokers {
		for name, op := range m.counts() {
			switch {
			case broker == "":
				op.Planned = planned[name]
				m.ops[name] = name == results.OpSend || name == results.OpReceive && len(c.e.plan.Consumers) > 0
			case name == results.OpSend, name == results.OpReply:
				op.Planned = op.Count + op.Errors
			}
			if m.ops[name] = m.ops[name] || op != (results.OpPoint{}); m.ops[name] {
				p.SetOp(broker, name, op.WithLatency(logs[results.BrokerLog(name, broker)]))
			}
		}
	}
	if p.Steal = c.e.usage.Steal(); c.e.coordinates() {
		c.e.addGeneratorUsage(&p)
	}
	if len(c.e.plan.Consumers) > 0 {
		_, st := c.e.ledger.Progress()
		p.Backlog = c.e.backlog(st)
	}
	return p
}

// write hands the interval to the sink. The first error ends the run.
func (c *collector) write(p results.Point, logs results.Histograms, end time.Duration) {
	if slices.ContainsFunc(c.e.plan.Thresholds, func(t workloads.Threshold) bool { return t.Def().Scope == results.OfRun }) {
		c.timeline.AddPoint(p)
	}
	out := c.e.cfg.Out
	if out == nil || c.sinkErr != nil {
		return
	}
	c.sinkErr = out.Point(p)
	from, to := c.e.start.Add(c.last), c.e.start.Add(end)
	for name, h := range logs {
		if c.sinkErr == nil {
			c.sinkErr = out.Interval(name, from, to, h)
		}
	}
	if c.sinkErr != nil {
		c.abortOnWriteError(end, c.sinkErr)
	}
}

func (c *collector) abortOnWriteError(at time.Duration, err error) {
	c.sinkErr = err
	c.e.abort(i18n.Coded("results.writeFailed",
		"results could not be written %s into the run (%v): free disk space or choose another --out; what was "+
			"written until then is kept",
		roundDuration(at), err))
}

const (
	ledgerSaveInterval = 5 * time.Second // minimum
	ledgerSaveFactor   = 20              // saving takes at most 1/20 of the time
)

// ledgerSaveDelay returns the pause after a save that took a given time. A save blocks consumers briefly, and
// takes longer as the ledger grows.
func ledgerSaveDelay(took time.Duration) time.Duration {
	return max(ledgerSaveInterval, ledgerSaveFactor*took)
}

// saveLedger saves the ledger if that is due, or if last is set.
func (c *collector) saveLedger(last bool) {
	now := c.e.clock.Now()
	if c.e.cfg.Ledger == "" || !last && now.Before(c.nextLedgerSave) {
		return
	}
	err := c.e.ledger.Save(c.e.cfg.Ledger, now)
	c.nextLedgerSave = now.Add(ledgerSaveDelay(c.e.clock.Since(now)))
	if err != nil && c.sinkErr == nil {
		c.abortOnWriteError(c.last, err)
	}
}

func (c *collector) snapshot(p results.Point, logs results.Histograms, end time.Duration) results.Snapshot {
	at := min(max(0, end), c.e.from(len(c.e.phases)))
	i := c.e.phaseAt(max(0, at-1))
	ph := c.e.phases[i]
	s := results.Snapshot{
		Phase: ph.Name, PhaseIndex: i, Phases: len(c.e.phases), PhaseElapsed: at - c.e.from(i), PhaseDuration: c.e.estimateLength(i, at),
		Elapsed: at, Draining: ph.Drain, Point: p, Outcomes: map[string]int64{}, Latencies: logs,
	}
	for k := range c.e.phases {
		s.Duration += c.e.estimateLength(k, at)
	}
	c.e.totals.Each(func(_, _ int, total *recorder.Tally) {
		if !total.Used {
			return
		}
		for name, n := range total.ErrorsByName(c.e.protocol) {
			s.Outcomes[name] += n
		}
	})
	s.Ledger, _ = c.e.ledger.Counts()
	s.Ordered = checksOrder(c.e.plan)
	op := p.Ops[results.OpSend]
	c.total.Planned += op.Planned
	c.total.Acked += op.Count
	c.total.Errors += op.Errors
	c.total.Received += p.Ops[results.OpReceive].Count
	s.Total, s.Point.Ledger, s.Point.Errors = c.total, s.LedgerCounts(), s.Outcomes
	return s
}

// plannedCounter counts a producer group's planned messages per interval from the schedule. With a closed loop,
// or when shards divide the keys, it counts the messages that came due instead.
type plannedCounter struct {
	due      func() int64 // total that came due; nil: use the schedule
	lastDue  int64
	schedule *arrival.Schedule
	next     arrival.Arrival
	more     bool // next is valid
}

func newPlannedCounter(e *engine, g int) *plannedCounter {
	if e.coordinates() {
		return &plannedCounter{due: e.scheduled[g].Load}
	}
	d := &plannedCounter{schedule: e.schedule(g)}
	d.next, d.more = d.schedule.Next()
	name := e.plan.Producers[g].Name
	closedLoop := slices.ContainsFunc(e.phases, func(p phaseSpan) bool { return hasClosedLoop(&p.Phase, name) || p.quota != nil })
	if closedLoop || e.shards() > 1 && e.plan.Producers[g].Ordered {
		d.due = func() (n int64) {
			for i := range e.phases {
				n += e.planned.At(i, g).Load()
			}
			return n
		}
	}
	return d
}

// until returns how many messages are planned before end and were not counted yet.
func (d *plannedCounter) until(end time.Duration) (n int64) {
	if d.due != nil {
		now := d.due()
		n, d.lastDue = now-d.lastDue, now
		return n
	}
	for ; d.more && d.next.At < end; d.next, d.more = d.schedule.Next() {
		n += int64(d.next.Messages)
	}
	return n
}

// writePhaseHistograms writes the histograms of whole phases, in total, per broker and per group. They cannot be derived
// from the interval logs, because an interval includes results that belong to an earlier phase.
func (e *engine) writePhaseHistograms() {
	if e.cfg.Out == nil || e.collector.sinkErr != nil {
		return
	}
	for i := range e.phases {
		for _, broker := range e.brokerNames() {
			e.writePhaseHistogram(i, "", broker, recorder.SumTallies(e.at(broker).totals.Phase(i)))
		}
		for g, p := range e.plan.Producers {
			if len(e.plan.Producers) > 1 {
				e.writePhaseHistogram(i, p.Name, "", e.totals.At(i, g))
			}
		}
		for g, c := range e.plan.Consumers {
			if len(e.plan.Consumers) > 1 {
				e.writePhaseHistogram(i, c.Name, "", e.totals.At(i, len(e.plan.Producers)+g))
			}
		}
	}
}

func (e *engine) writePhaseHistogram(i int, group, broker string, t *recorder.Tally) {
	from, to := e.bounds(i)
	to = max(to, from+time.Millisecond)
	logs := exportLogs(t, broker)
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		whole := logs[name]
		whole.SetTag(results.PhaseTag(name, group, e.phases[i].Name))
		if err := e.cfg.Out.Interval(results.LogPhases, e.start.Add(from), e.start.Add(to), whole); err != nil {
			e.collector.sinkErr = err
			return
		}
	}
}
