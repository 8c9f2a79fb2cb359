package load

import (
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/sysmon"
)

// verdict judges whether the run is valid as a measurement. Warm-up does not count.
func (e *engine) verdict(judged *recorder.Tally, run *results.Run) results.Verdict {
	v := results.Verdict{Status: results.Valid, Reasons: []string{}}
	if !e.end.abortReason.IsZero() {
		v.Status = results.Incomplete
		v.AddReasons(e.end.abortReason)
	}
	if e.end.abortReason.IsZero() && e.collector.sinkErr != nil {
		v.Status = results.Incomplete
		v.AddReasons(i18n.Coded("results.writeFailedAtEnd", "the final results could not be written (%v)", e.collector.sinkErr).
			Advise("advice.space", "free disk space or choose another --out"))
	}
	rejected, failures := e.judgeClientErrors(run)
	if v.Status == results.Valid && !rejected.IsZero() {
		v.Status = results.Incomplete
		v.AddReasons(rejected)
	}
	faults, notes := e.judgeMachine(e.judgeLateness(judged))
	for _, reason := range append(e.invalidatingReasons(judged, run), faults...) {
		if v.Status == results.Valid {
			v.Status = results.Invalid
		}
		v.AddReasons(reason)
	}
	v.AddReasons(e.events.findings...)
	v.AddReasons(notes...)
	v.AddReasons(failures...)
	v.AddReasons(e.notes(run, !rejected.IsZero())...)
	return v
}

// invalidatingReasons lists what makes the measurement invalid.
func (e *engine) invalidatingReasons(t *recorder.Tally, run *results.Run) []i18n.Message {
	var out []i18n.Message
	add := func(reason i18n.Message) {
		if !reason.IsZero() {
			out = append(out, reason)
		}
	}
	if late := e.judgeLateness(t); !late.IsZero() {
		add(late)
	} else {
		out = append(out, e.missedByGeneratorLag(run)...) // it may have been late for a short time
	}
	add(tooManyDrops(t.Outcomes[driver.Dropped], e.plannedJudged(), e.limits.DropShare))
	add(steppedClock(e.collector.jumps.largest))
	e.events.mu.Lock()
	defer e.events.mu.Unlock()
	for _, ev := range e.events.events {
		if ev.Failed {
			add(i18n.Coded("event.failed", "event \"%s\" on %s at %s failed: %s",
				i18n.Term(ev.What), i18n.Term(ev.Group+ev.Target),
				roundDuration(time.Duration(ev.AtMillis)*time.Millisecond), ev.Message()))
		}
	}
	return out
}

// judgeLateness returns a reason if the generator was too late. Each of several generators must keep its own schedule.
func (e *engine) judgeLateness(judged *recorder.Tally) i18n.Message {
	if late := e.generatorReasons(func(f *finalReport) []i18n.Message { return []i18n.Message{f.Late} }); len(late) > 0 {
		return late[0]
	}
	return tooLate(judged.Hist[recorder.Lateness].Export(), e.limits.LatenessP99)
}

func (e *engine) plannedJudged() (n int64) {
	for i := range e.phases {
		if !e.phases[i].Warmup {
			n += sumCounters(e.planned.Phase(i))
		}
	}
	return n
}

// isMeasured reports whether a time of the run counts: it is neither in the warm-up nor in the drain.
func (e *engine) isMeasured(at time.Duration) bool {
	p := &e.phases[e.phaseAt(at)]
	return !p.Warmup && !p.Drain
}

func formatTime(d time.Duration) string { return i18n.Micros(d.Microseconds()) }

func tooLate(h *hdrhistogram.Histogram, limit time.Duration) i18n.Message {
	if limit <= 0 || h == nil || h.TotalCount() == 0 {
		return i18n.Message{}
	}
	at := func(q float64) string { return i18n.Micros(results.ValueAtPercentile(h, q)) }
	if time.Duration(results.ValueAtPercentile(h, 99))*time.Microsecond <= limit {
		return i18n.Message{}
	}
	late := i18n.Coded("generator.late",
		"the generator could not keep its schedule: 1%% of the messages were sent more than %s late, the worst %s (limit %s)",
		at(99), i18n.Micros(h.Max()), formatTime(limit))
	if h.TotalCount() >= results.MinSamples(99.9) {
		late = i18n.Coded("generator.lateTail", "the generator could not keep its schedule: "+
			"1%% of the messages were sent more than %s late, 0.1%% more than %s, the worst %s (limit %s)",
			at(99), at(99.9), i18n.Micros(h.Max()), formatTime(limit))
	}
	return late.Advise("advice.generator", "lower the rate, give the generator more CPU, or for RocketMQ use --driver wire (or grpc)")
}

func tooManyDrops(drops, planned int64, limit float64) i18n.Message {
	if planned == 0 || drops == 0 {
		return i18n.Message{}
	}
	share := float64(drops) / float64(planned)
	if share <= limit {
		return i18n.Message{}
	}
	return i18n.Coded("generator.dropped",
		"%d of %d messages (%.2f%%) were dropped because too many were in flight (limit %.2f%%)",
		drops, planned, 100*share, 100*limit).
		Advise("advice.inFlight", "raise maxInFlight, or lower the rate")
}

func steppedClock(largest time.Duration) i18n.Message {
	if largest == 0 {
		return i18n.Message{}
	}
	return i18n.Coded("clock.stepped", "the system clock was stepped by up to %s", largest.Round(time.Millisecond)).
		Advise("advice.clock", "keep time synchronisation from stepping it, and run again")
}

// notes lists remarks that leave the measurement valid. rejected means that the consumers' requests kept
// failing, so that more time would not have helped.
func (e *engine) notes(run *results.Run, rejected bool) []i18n.Message {
	out := e.clientOnlyNotes()
	for _, group := range run.Ledger.GroupsWithUnknownTotal() {
		out = append(out, i18n.Coded("ledger.lossUnknown",
			"the losses of consumer group %s are unknown, because its filter uses properties that brokers or clients "+
				"set; filter on TAGS and the producers' own properties", group))
	}
	for i := range e.phases {
		if !e.phases[i].Warmup {
			out = slices.Concat(out, e.saturationNotes(i, run), e.notesOnPhase(i))
		}
	}
	for _, t := range e.plan.Thresholds {
		if t.Op == "" {
			continue
		}
		if reason := fewSamplesNote(t.Text, t.Metric, e.judgeCase(run).Sum(t).Samples()); !reason.IsZero() {
			out = append(out, reason)
		}
	}
	if l := &run.Ledger; l.Left > 0 && !rejected {
		out = append(out, i18n.Coded("ledger.unconsumed",
			"%d acknowledged messages had not been consumed when the run ended; they are not counted as lost; give "+
				"the drain phase more time to find out", l.Left))
	}
	if n := run.Ledger.Unchecked; n > 0 && len(e.plan.Consumers) > 0 {
		out = append(out, i18n.Coded("ledger.unchecked", "%s acknowledged messages were not checked, because no consumer group "+
			"subscribes to them; add one, or limit a threshold to a group, as in `%s.lost == 0`", i18n.Count(n), e.plan.Consumers[0].Name))
	}
	out = append(out, run.Ledger.FailedChecks()...)
	if err := e.end.readBackErr; err != nil && e.checksDisappeared() {
		out = append(out, i18n.Coded("readBack.failed", "the check for missing messages failed: %v", err))
	}
	for g, p := range e.plan.Producers {
		if !slices.ContainsFunc(e.plan.Phases, func(ph workloads.Phase) bool { return arrival.InPhase(e.plan, g, &ph) != nil }) {
			out = append(out, idleProducerNote(p.Name))
		}
	}
	return out
}

// notesOnPhase lists caveats on the latencies of a phase.
func (e *engine) notesOnPhase(i int) []i18n.Message {
	var out []i18n.Message
	p, t := &e.phases[i], recorder.SumTallies(e.totals.Phase(i))
	if n := t.Outcomes[driver.Acked]; sumCounters(e.planned.Phase(i)) > 0 && n > 0 && n+t.Errors() < results.MinSamples(99) {
		out = append(out, i18n.Coded("phase.fewSamples",
			"phase %s has only %d acknowledged messages, too few for p99 and above", p.Name, n))
	}
	if late := t.Hist[recorder.Lateness].Export(); !tooLate(late, e.limits.LatenessP99).IsZero() &&
		late.TotalCount() >= results.MinSamples(99) {
		out = append(out, i18n.Coded("phase.generatorLate",
			"the latencies of phase %s include generator lateness: 1%% of its messages were sent more than %s late (limit %s)",
			p.Name, i18n.Micros(results.ValueAtPercentile(late, 99)), formatTime(e.limits.LatenessP99)))
	}
	if missed := slices.IndexFunc(p.Events, func(ev workloads.Event) bool { return e.from(i)+ev.At > e.to(i) }); missed >= 0 {
		out = append(out, i18n.Coded("phase.eventsSkipped", "phase %s had sent its messages after %s, so %d of its events did not happen",
			p.Name, roundDuration(e.to(i)-e.from(i)), len(p.Events)-missed))
	}
	if sent := sumCounters(e.planned.Phase(i)); p.quota != nil && sent < p.quota.total && e.end.abortReason.IsZero() {
		out = append(out, i18n.Coded("phase.countNotReached", "phase %s reached its duration after %d of %d messages",
			p.Name, sent, p.quota.total))
	}
	if slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool { return a.Process == workloads.Closed && !a.Max }) {
		out = append(out, i18n.Coded("phase.closedLoop",
			"phase %s is a closed loop: its senders wait while the target stalls, so its latencies omit queueing "+
				"delay; use arrivals with a rate to measure it", p.Name))
	}
	return out
}

// fewSamplesNote explains that a threshold's percentile has too few samples, unless it has enough or none at all.
func fewSamplesNote(text, metric string, samples int64) i18n.Message {
	q, ok := results.Percentile(metric)
	if !ok || samples == 0 || samples >= results.MinSamples(q) {
		return i18n.Message{}
	}
	return i18n.Coded("threshold.fewSamples",
		"threshold %s was not evaluated: %s needs %d samples and there are %d; make the phase longer, or use a "+
			"lower percentile",
		text, metric, results.MinSamples(q), samples)
}

func idleProducerNote(producer string) i18n.Message {
	return i18n.Coded("producer.idle", "producer %s sent nothing: no phase has arrivals for it", producer)
}

// Limits on how much the machine may disturb a measurement before the verdict mentions it.
const (
	// saturatedShare is the share of intervals that may have no idle CPU. A start or a garbage collection
	// saturates one occasionally under any load.
	saturatedShare = 0.10
	// stealNoteShare is the overall CPU steal that is noted. At 5 %, the hypervisor may determine p95 and above.
	stealNoteShare = 0.05
	// stealBurstShare is the CPU steal in one interval that is noted: one core out of four.
	stealBurstShare = 0.25
	// stealInvalidShare is the overall CPU steal that makes the run invalid.
	stealInvalidShare = 0.25
	// untimedLateness is a lateness limit so high that the run cannot be meant to measure latency.
	untimedLateness = time.Second
	// limitReached is the share of a calibrated limit that counts as reaching it, since calibrations vary by a
	// few percent.
	limitReached = 0.90
	// minRateSpan is how long a phase must last for its rates to be compared with limits.
	minRateSpan = time.Second
)

// judgeMachine returns the machine's disturbances: those that invalidate the run, and notes. late is set if the
// generator was late. A run on a test's clock is never disturbed.
func (e *engine) judgeMachine(late i18n.Message) (faults, notes []i18n.Message) {
	put := func(reason i18n.Message, fault bool) {
		switch {
		case reason.IsZero():
		case fault:
			faults = append(faults, reason)
		default:
			notes = append(notes, reason)
		}
	}
	if e.coordinates() {
		faults = e.generatorReasons(func(f *finalReport) []i18n.Message { return f.Faults })
		notes = e.generatorReasons(func(f *finalReport) []i18n.Message { return f.Notes })
	} else if isReal(e.clock) {
		m := &e.end.interference.CPU
		put(gcPauseReason(e.end.interference.GC, e.end.interference.Span, e.limits.LatenessP99), !e.saturates())
		put(saturationReason(m), !late.IsZero())
		put(stealReason(m), !late.IsZero() || m.StealShare() >= stealInvalidShare && e.limits.LatenessP99 < untimedLateness)
	}
	for _, reason := range e.limitsReached() {
		put(reason, false)
	}
	return faults, notes
}

// saturates reports whether the plan has `arrivals: max`, under which pauses of the generator are to be expected. In
// the other phases they show as lateness.
func (e *engine) saturates() bool {
	return slices.ContainsFunc(e.phases, func(p phaseSpan) bool {
		return slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool { return a.Max })
	})
}

// gcPauseReason reports a GC pause beyond the lateness limit, which inflates the latency of responses that
// arrived during it.
func gcPauseReason(p sysmon.GCPauses, span, limit time.Duration) i18n.Message {
	if limit <= 0 || p.Longest <= limit {
		return i18n.Message{}
	}
	return i18n.Coded("generator.gcPause",
		"garbage collection paused the generator for up to %s (limit %s; %d collections, %.2f%% of the time)",
		formatTime(p.Longest), formatTime(limit), p.Cycles, 100*min(1, p.Paused.Seconds()/span.Seconds())).
		Advise("advice.gc", "give it more memory (GOGC), lower the rate, or for RocketMQ use --driver wire (or grpc)")
}

func saturationReason(u *sysmon.CPUUsage) i18n.Message {
	if u.Intervals == 0 || float64(u.Saturated)/float64(u.Intervals) <= saturatedShare {
		return i18n.Message{}
	}
	return i18n.Coded("machine.saturated",
		"the results include waiting for a CPU: all CPUs were busy in %d of %d intervals (%.0f%% busy on average)",
		u.Saturated, u.Intervals, 100*u.BusyShare()).
		Advise("advice.machines", "lower the rate, or run generator and target on separate machines")
}

func stealReason(u *sysmon.CPUUsage) i18n.Message {
	if u.StealShare() < stealNoteShare && u.MaxSteal < stealBurstShare {
		return i18n.Message{}
	}
	return i18n.Coded("machine.steal",
		"the hypervisor took %.1f%% of the CPU time, up to %.0f%% in an interval",
		100*u.StealShare(), 100*u.MaxSteal).
		Advise("advice.dedicated", "use a machine with dedicated CPUs")
}

// limitsReached reports the calibrated limits that the load reached. They do not apply to a remote target.
func (e *engine) limitsReached() []i18n.Message {
	if e.cfg.Calibration == nil || !e.isLocalTarget() {
		return nil
	}
	var sends, bytes peakRate
	for i := range e.phases {
		p := &e.phases[i]
		from, to := e.bounds(i)
		if p.Warmup || p.Drain || to-from < minRateSpan {
			continue
		}
		t := recorder.SumTallies(e.totals.Phase(i))
		sends.observe(p.Name, results.PerSecond(t.Completed.Sends, to-from))
		bytes.observe(p.Name, results.PerSecond(t.Completed.Bytes, to-from))
	}
	return atLimits(e.cfg.Calibration, sends, bytes)
}

// peakRate is the highest rate of all phases.
type peakRate struct {
	phase string
	rate  float64
}

func (p *peakRate) observe(phase string, rate float64) {
	if rate > p.rate {
		*p = peakRate{phase, rate}
	}
}

func atLimits(c *results.Calibration, sends, bytes peakRate) []i18n.Message {
	var out []i18n.Message
	if s := shareOfLimit(sends.rate, c.LoopbackPerSec); s > 0 {
		out = append(out, i18n.Coded("machine.loopbackLimit",
			"phase %s made %.0f sends per second, %.0f%% of this machine's loopback limit (%.0f): the machine was "+
				"measured, not the broker; lower the rate, or use larger machines",
			sends.phase, sends.rate, 100*s, c.LoopbackPerSec))
	}
	if s := shareOfLimit(bytes.rate, c.AppendBytesSec); s > 0 {
		out = append(out, i18n.Coded("machine.diskLimit",
			"phase %s stored %.1f MB per second, %.0f%% of this machine's disk limit (%.1f): the disk was measured, "+
				"not the broker; lower the rate, or use a faster disk",
			bytes.phase, bytes.rate/1e6, 100*s, c.AppendBytesSec/1e6))
	}
	return out
}

// shareOfLimit returns rate/limit if the limit counts as reached, and otherwise 0.
func shareOfLimit(rate, limit float64) float64 {
	if limit <= 0 || rate/limit < limitReached {
		return 0
	}
	return rate / limit
}

func (e *engine) isLocalTarget() bool {
	return slices.ContainsFunc(e.nodes(), func(n profiles.Node) bool { return n.PID > 0 })
}
