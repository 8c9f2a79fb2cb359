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
)

// verdict judges whether the run is valid as a measurement. Warm-up does not count.
func (e *engine) verdict(judged *recorder.Tally, run *results.Run) results.Verdict {
	v := results.Verdict{Status: results.Valid, Reasons: []string{}}
	if e.end.why != "" {
		v.Status = results.Incomplete
		v.Reasons = append(v.Reasons, e.end.why)
	}
	if e.end.why == "" && e.collector.sinkErr != nil {
		v.Status = results.Incomplete
		v.Reasons = append(v.Reasons, fmt.Sprintf("the last of the results could not be written (%v): make room or choose another --out", e.collector.sinkErr))
	}
	refused, failures := e.judgeClientErrors(run)
	if v.Status == results.Valid && refused != "" {
		v.Status = results.Incomplete
		v.Reasons = append(v.Reasons, refused)
	}
	faults, notes := e.judgeMachine(tooLate(judged.Hist[recorder.Lateness].Export(), e.limits.LatenessP99))
	for _, reason := range append(e.faultsOfMeasurement(judged, run), faults...) {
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

// faultsOfMeasurement lists what makes the figures unusable.
func (e *engine) faultsOfMeasurement(t *recorder.Tally, run *results.Run) []string {
	var out []string
	add := func(reason string) {
		if reason != "" {
			out = append(out, reason)
		}
	}
	if late := tooLate(t.Hist[recorder.Lateness].Export(), e.limits.LatenessP99); late != "" {
		add(late)
	} else {
		out = append(out, e.blamed(run)...) // it may have been late for a short time
	}
	add(tooManyDrops(t.Outcomes[driver.Dropped], e.plannedJudged(), e.limits.DropShare))
	add(steppedClock(e.collector.jumps.largest))
	e.diary.mu.Lock()
	defer e.diary.mu.Unlock()
	for _, ev := range e.diary.events {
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

// measured reports whether a time of the run counts: it is neither in the warm-up nor
// in the drain.
func (e *engine) measured(at time.Duration) bool {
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

// notes lists remarks. The figures are usable all the same. refused says that the consumers' requests
// kept failing, so that more time would not have helped them.
func (e *engine) notes(run *results.Run, refused bool) []string {
	var out []string
	for _, group := range run.Ledger.Untold() {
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
		if reason := notJudged(t.Text, t.Metric, e.judged(run).Sum(t).Samples()); reason != "" {
			out = append(out, reason)
		}
	}
	if l := &run.Ledger; l.Left > 0 && !e.sharded() && !refused { // with several generators it is only known when their results are merged
		out = append(out, fmt.Sprintf("acknowledged messages that had not been consumed when the run ended: %d; they are not counted as lost; give the drain phase more time to know", l.Left))
	}
	if !e.sharded() { // the merged run has them for all generators
		out = append(out, run.Ledger.FailedChecks()...)
	}
	if err := e.end.readBackErr; err != nil && e.asksForDisappeared() {
		out = append(out, fmt.Sprintf("whether messages are missing is not known: %v", err))
	}
	for g, p := range e.plan.Producers {
		if !slices.ContainsFunc(e.plan.Phases, func(ph workloads.Phase) bool { return arrival.InPhase(e.plan, g, &ph) != nil }) {
			out = append(out, neverAsked(p.Name))
		}
	}
	return out
}

// notesOnPhase lists what has to be known about the latencies of a phase.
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

// notJudged says that there are too few samples for the percentile of a threshold. It
// returns "" if there are enough, or none at all.
func notJudged(text, metric string, samples int64) string {
	q, ok := results.Percentile(metric)
	if !ok || samples == 0 || samples >= results.MinSamples(q) {
		return ""
	}
	return fmt.Sprintf("threshold %s was not judged: %s needs %d samples and there are %d; make the phase longer, or ask for a lower percentile",
		text, metric, results.MinSamples(q), samples)
}

func neverAsked(producer string) string {
	return fmt.Sprintf("producer %s was never asked to send: no phase has arrivals for it", producer)
}
