package load

import (
	"fmt"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/internal/sysmon"
)

// verdict judges whether the run is valid as a measurement. Warm-up does not count.
func (e *engine) verdict(judged *recorder.Tally, run *results.Run) results.Verdict {
	v := results.Verdict{Status: results.Valid, Reasons: []string{}}
	if e.end.abortReason != "" {
		v.Status = results.Incomplete
		v.Reasons = append(v.Reasons, e.end.abortReason)
	}
	if e.end.abortReason == "" && e.collector.sinkErr != nil {
		v.Status = results.Incomplete
		v.Reasons = append(v.Reasons, fmt.Sprintf("the last of the results could not be written (%v): make room or choose another --out", e.collector.sinkErr))
	}
	refused, failures := e.judgeClientErrors(run)
	if v.Status == results.Valid && refused != "" {
		v.Status = results.Incomplete
		v.Reasons = append(v.Reasons, refused)
	}
	faults, notes := e.judgeMachine(tooLate(judged.Hist[recorder.Lateness].Export(), e.limits.LatenessP99))
	for _, reason := range append(e.invalidatingReasons(judged, run), faults...) {
		if v.Status == results.Valid {
			v.Status = results.Invalid
		}
		v.Reasons = append(v.Reasons, reason)
	}
	v.Reasons = append(v.Reasons, notes...)
	v.Reasons = append(v.Reasons, failures...)
	v.Reasons = append(v.Reasons, e.notes(run, refused != "")...)
	return v
}

// invalidatingReasons lists what makes the measurement invalid.
func (e *engine) invalidatingReasons(t *recorder.Tally, run *results.Run) []string {
	var out []string
	add := func(reason string) {
		if reason != "" {
			out = append(out, reason)
		}
	}
	if late := tooLate(t.Hist[recorder.Lateness].Export(), e.limits.LatenessP99); late != "" {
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
			add(fmt.Sprintf("what the workload was to do did not happen: %s of %s%s at %s: %s",
				ev.What, ev.Group, ev.Target, roundDuration(time.Duration(ev.AtMillis)*time.Millisecond), ev.Result))
		}
	}
	return out
}

func (e *engine) plannedJudged() (n int64) {
	for i := range e.phases {
		if !e.phases[i].Warmup {
			n += sumCounters(e.planned.Phase(i))
		}
	}
	return n
}

// isMeasured reports whether a time of the run counts: it is neither in the warm-up nor
// in the drain.
func (e *engine) isMeasured(at time.Duration) bool {
	p := &e.phases[e.phaseAt(at)]
	return !p.Warmup && !p.Drain
}

func tooLate(h *hdrhistogram.Histogram, limit time.Duration) string {
	if limit <= 0 || h == nil || h.TotalCount() == 0 {
		return ""
	}
	rounded := func(us int64) time.Duration {
		return (time.Duration(us) * time.Microsecond).Round(100 * time.Microsecond)
	}
	at := func(q float64) time.Duration { return rounded(results.ValueAtPercentile(h, q)) }
	if time.Duration(results.ValueAtPercentile(h, 99))*time.Microsecond <= limit {
		return ""
	}
	beyond := ""
	if h.TotalCount() >= results.MinSamples(99.9) {
		beyond = fmt.Sprintf("0.1%% more than %s, ", at(99.9))
	}
	return fmt.Sprintf("the generator could not keep its schedule: 1%% of the messages left more than %s late, %sthe worst %s (limit %s): lower the rate, use --driver wire, or leave it more of the machine",
		at(99), beyond, rounded(h.Max()), limit)
}

func tooManyDrops(drops, planned int64, limit float64) string {
	if planned == 0 || drops == 0 {
		return ""
	}
	share := float64(drops) / float64(planned)
	if share <= limit {
		return ""
	}
	return fmt.Sprintf("%d of %d messages (%.2f%%) were never sent because every slot in flight was taken (limit %.2f%%): raise maxInFlight, or lower the rate that this target cannot take",
		drops, planned, 100*share, 100*limit)
}

func steppedClock(largest time.Duration) string {
	if largest == 0 {
		return ""
	}
	return fmt.Sprintf("the clock of this machine was stepped by up to %s: stop time synchronisation from stepping it and run again", largest.Round(time.Millisecond))
}

// notes lists remarks that leave the measurement valid. refused means that the consumers' requests kept
// failing, so that more time would not have helped.
func (e *engine) notes(run *results.Run, refused bool) []string {
	var out []string
	for _, group := range run.Ledger.GroupsWithUnknownTotal() {
		out = append(out, fmt.Sprintf("what consumer group %s lost is not known: its expression asks for what brokers and clients add to messages; ask for TAGS and properties of producers", group))
	}
	for i := range e.phases {
		if !e.phases[i].Warmup {
			out = append(out, e.notesOnPhase(i)...)
		}
	}
	for _, t := range e.plan.Thresholds {
		if t.Op == "" || e.sharded() { // all generators together may have enough samples
			continue
		}
		if reason := fewSamplesNote(t.Text, t.Metric, e.judgeCase(run).Sum(t).Samples()); reason != "" {
			out = append(out, reason)
		}
	}
	if l := &run.Ledger; l.Left > 0 && !e.sharded() && !refused { // for shards this is known only after merging
		out = append(out, fmt.Sprintf("acknowledged messages that had not been consumed when the run ended: %d; they are not counted as lost; give the drain phase more time to know", l.Left))
	}
	if !e.sharded() { // the merged run has them for all generators
		out = append(out, run.Ledger.FailedChecks()...)
	}
	if err := e.end.readBackErr; err != nil && e.checksDisappeared() {
		out = append(out, fmt.Sprintf("whether messages are missing is not known: %v", err))
	}
	for g, p := range e.plan.Producers {
		if !slices.ContainsFunc(e.plan.Phases, func(ph workloads.Phase) bool { return arrival.InPhase(e.plan, g, &ph) != nil }) {
			out = append(out, idleProducerNote(p.Name))
		}
	}
	return out
}

// notesOnPhase lists caveats on the latencies of a phase.
func (e *engine) notesOnPhase(i int) []string {
	var out []string
	p, t := &e.phases[i], recorder.SumTallies(e.totals.Phase(i))
	if n := t.Outcomes[driver.Acked]; sumCounters(e.planned.Phase(i)) > 0 && n > 0 && n+t.Errors() < results.MinSamples(99) && !e.sharded() {
		out = append(out, fmt.Sprintf("phase %s has only %d acknowledged messages: it has no p99 and beyond", p.Name, n))
	}
	if late := t.Hist[recorder.Lateness].Export(); tooLate(late, e.limits.LatenessP99) != "" && late.TotalCount() >= results.MinSamples(99) {
		out = append(out, fmt.Sprintf("phase %s has the lateness of the generator in its latencies: 1%% of its messages left more than %s late (limit %s)",
			p.Name, (time.Duration(results.ValueAtPercentile(late, 99))*time.Microsecond).Round(100*time.Microsecond), e.limits.LatenessP99))
	}
	if hasClosedLoop(&p.Phase, "") {
		out = append(out, fmt.Sprintf("phase %s is a closed loop: its senders wait while the target stands still, so its latencies do not have what others would have waited; use arrivals with a rate to know that", p.Name))
	}
	return out
}

// fewSamplesNote explains that a threshold's percentile has too few samples, unless it has enough or none at
// all.
func fewSamplesNote(text, metric string, samples int64) string {
	q, ok := results.Percentile(metric)
	if !ok || samples == 0 || samples >= results.MinSamples(q) {
		return ""
	}
	return fmt.Sprintf("threshold %s was not judged: %s needs %d samples and there are %d; make the phase longer, or ask for a lower percentile",
		text, metric, results.MinSamples(q), samples)
}

func idleProducerNote(producer string) string {
	return fmt.Sprintf("producer %s was never asked to send: no phase has arrivals for it", producer)
}

// Limits on how much the machine may disturb a measurement before the verdict mentions it.
const (
	// saturatedShare is the share of intervals that may have no idle CPU. A start or a garbage collection
	// saturates one occasionally under any load.
	saturatedShare = 0.10
	// stealNoteShare is the overall CPU steal that is noted. At 5 %, the hypervisor may determine p95 and
	// above.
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
func (e *engine) judgeMachine(late string) (faults, notes []string) {
	put := func(reason string, fault bool) {
		switch {
		case reason == "":
		case fault:
			faults = append(faults, reason)
		default:
			notes = append(notes, reason)
		}
	}
	if _, real := e.clock.(preciseClock); real {
		m := &e.end.interference.CPU
		put(gcPauseReason(e.end.interference.GC, e.end.interference.Span, e.limits.LatenessP99), true)
		put(saturationReason(m), late != "")
		put(stealReason(m), late != "" || m.StealShare() >= stealInvalidShare && e.limits.LatenessP99 < untimedLateness)
	}
	for _, reason := range e.limitsReached() {
		put(reason, false)
	}
	return faults, notes
}

// gcPauseReason reports a GC pause beyond the lateness limit, which inflates the latency of responses that
// arrived during it.
func gcPauseReason(p sysmon.GCPauses, span, limit time.Duration) string {
	if limit <= 0 || p.Longest <= limit {
		return ""
	}
	return fmt.Sprintf("garbage collection stopped the generator for up to %s (limit %s; %d collections, %.2f%% of the time): give it more memory (GOGC), lower the rate, or use --driver wire",
		p.Longest.Round(10*time.Microsecond), limit, p.Cycles, 100*min(1, p.Paused.Seconds()/span.Seconds()))
}

func saturationReason(u *sysmon.CPUUsage) string {
	if u.Intervals == 0 || float64(u.Saturated)/float64(u.Intervals) <= saturatedShare {
		return ""
	}
	return fmt.Sprintf("figures include waiting for a processor: all of them were busy in %d of %d intervals (%.0f%% busy on average): lower the rate, or give generator and target machines of their own",
		u.Saturated, u.Intervals, 100*u.BusyShare())
}

func stealReason(u *sysmon.CPUUsage) string {
	if u.StealShare() < stealNoteShare && u.MaxSteal < stealBurstShare {
		return ""
	}
	return fmt.Sprintf("the hypervisor took %.1f%% of the processor time away, up to %.0f%% in an interval: run on a machine whose processors are not shared",
		100*u.StealShare(), 100*u.MaxSteal)
}

// limitsReached reports the calibrated limits that the load reached. They do not apply to a remote target.
func (e *engine) limitsReached() []string {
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

func atLimits(c *results.Calibration, sends, bytes peakRate) []string {
	var out []string
	if s := shareOfLimit(sends.rate, c.LoopbackPerSec); s > 0 {
		out = append(out, fmt.Sprintf("phase %s made %.0f sends a second, %.0f%% of what this machine's loopback takes (%.0f): the machine was measured, not the broker; lower the rate, or use larger machines",
			sends.phase, sends.rate, 100*s, c.LoopbackPerSec))
	}
	if s := shareOfLimit(bytes.rate, c.AppendBytesSec); s > 0 {
		out = append(out, fmt.Sprintf("phase %s stored %.1f MB a second, %.0f%% of what this machine's disk takes (%.1f): the disk was measured, not the broker; lower the rate, or use a faster disk",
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
	for _, n := range e.nodes() {
		if n.PID > 0 {
			return true
		}
	}
	return false
}
