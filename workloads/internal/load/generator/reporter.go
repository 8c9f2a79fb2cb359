package generator

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/paths"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/sysmon"
)

// reporter empties the clients' records into reports, and keeps the generator's own totals.
type reporter struct {
	records *clientRecords
	clock   *clock.Run
	cpus    int // before the runtime was tuned

	heartbeat paths.Heartbeat

	mu           sync.Mutex
	errors       recorder.ErrorCursor
	journalEnded bool
	lastReport   time.Duration
	lastSpans    time.Duration

	// The following fields are set by start.
	pacers    []*pacer
	recording []*sync.Mutex // see takeCut; the pacers' locks come last, so that the pacers wait least
	planned   []*plannedCounter
	usage     *sysmon.SelfMonitor
	steps     clock.Steps

	tcp                sysmon.TCPMonitor
	lastDeliveries     time.Duration
	lastSample         time.Duration
	lateness, measured recorder.Tally // lateness covers all phases, and measured covers the phases after the warm-up
}

func newReporter(records *clientRecords, c *clock.Run) *reporter {
	return &reporter{records: records, clock: c, cpus: runtime.GOMAXPROCS(0)}
}

func (r *reporter) start(pacers []*pacer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.pacers = pacers
	r.usage = sysmon.NewSelf(r.records.process.child)
	r.steps = clock.NewSteps()

	for _, p := range pacers {
		r.planned = append(r.planned, newPlannedCounter(p.source))
		for _, i := range p.instances {
			r.recording = append(r.recording, &i.resultMu)
		}
	}

	for _, p := range pacers {
		r.recording = append(r.recording, &p.mu)
	}
}

// watchStalls keeps the heartbeat going until done is closed.
func (r *reporter) watchStalls(done <-chan struct{}) {
	for clock.Sleep(paths.BeatInterval, done) {
		r.heartbeat.Beat(r.clock.Elapsed())
	}
}

// takeReport returns the next report. isLast says that nothing more will be observed.
func (r *reporter) takeReport(request observation.Request, isLast bool) *observation.Report {
	r.mu.Lock()
	defer r.mu.Unlock()

	hasStarted := r.usage != nil
	var process driver.ProcessStatus
	if hasStarted { // until then, the commands report a failure
		process = r.records.process.status()
	}

	hasFailed := process.Err != nil
	withTallies := hasStarted && (request.Tallies || request.EndsInterval || isLast || hasFailed)
	out := r.takeCut(withTallies, isLast && !hasFailed)
	out.LastDisconnect = r.records.lastDisconnect.Load()
	out.Declined = r.records.declined.Load()
	if !hasStarted {
		return out
	}

	if hasFailed {
		out.Failure = i18n.MessageOf(process.Err)
	}
	if r.clock.HasStart() {
		r.heartbeat.AddSilence(r.clock.Elapsed(), process.Silence)
		r.addShortage(out)
		r.addSpans(out, isLast || hasFailed)
	}
	if withTallies {
		r.addTallies(out, min(request.At, r.clock.StoppedAt(), r.clock.LoadEnd()))
	}
	if request.EndsInterval {
		r.addUsage(out, request.At)
	}

	if isLast || request.EndsInterval {
		out.ByBroker = r.records.deliveries.endInterval()
	}
	if isLast || (request.EndsInterval && request.At-r.lastDeliveries >= deliveryReportInterval) {
		phases := r.clock.Phases
		out.Deliveries = r.records.deliveries.take(func(i int) string { return phases[min(i, len(phases)-1)].Name })
		r.lastDeliveries = request.At
	}

	if isLast && !hasFailed {
		out.Final = r.finalTotals()
		out.SendWindows = r.takeSendWindows()
	}
	return out
}

// addSpans adds the generator's stalls and, once in history.Resolution, the spans of its clients.
func (r *reporter) addSpans(out *observation.Report, isLast bool) {
	now := r.clock.Elapsed()
	r.heartbeat.Beat(now) // a stall must be reported no later than the results that the stall delayed
	out.Spans = r.heartbeat.Take()

	if now-r.lastSpans < history.Resolution && !isLast {
		return
	}
	r.lastSpans = now

	out.Spans = r.records.deliveries.takeSpans(out.Spans, now)
	for _, p := range r.pacers {
		for _, i := range p.instances {
			out.Spans = i.takeSpans(out.Spans, now, isLast)
		}
	}
}

// addUsage adds the resources that the generator has used in the interval that ends at a time of the run.
func (r *reporter) addUsage(out *observation.Report, end time.Duration) {
	r.steps.Check()

	isMeasured := end > 0 && r.clock.IsMeasured((r.lastSample+end)/2)
	out.Usage = r.usage.Sample(isMeasured)
	out.Steal = r.usage.Steal()
	r.lastSample = end

	if r.clock.IsReal() {
		out.Connections = r.tcp.Sample()
	}
}

// addShortage reports that the generator lacks files or ports. That time counts as a stall of the generator, so that its
// failures are no evidence of an outage.
func (r *reporter) addShortage(out *observation.Report) {
	shortage := &r.records.errors.shortage
	now := r.clock.Now()
	lacksResponse := func(c recorder.ErrorCount) bool { return c.Code == 0 }
	if slices.ContainsFunc(out.Errors, lacksResponse) && r.clock.IsReal() {
		shortage.record(probeShortage(), now)
	}

	fault, isActive := shortage.describe(now)
	elapsed := max(0, r.clock.Elapsed())
	if isActive {
		r.heartbeat.AddStall(r.lastReport, elapsed)
	}
	if fault.IsZero() {
		fault = r.records.process.describeFault()
	}
	out.Fault = fault
	r.lastReport = elapsed
}

// takeCut begins a report. With tallies, the report is a consistent cut: each arrival and each result is either in all of the
// journal, the tallies and the errors, or in none of them. The three therefore agree even if no further report comes.
// Only the lateness of a buffered send follows later, when the send is written. Producers are blocked during the cut, so
// takeCut must do no work per message.
func (r *reporter) takeCut(withTallies, isLast bool) *observation.Report {
	records := r.records

	// This is read before the cut, so that the journal has the end of each handler that it no longer counts.
	out := &observation.Report{Unprocessed: records.unprocessed.Load()}
	if withTallies {
		for _, mu := range r.recording {
			mu.Lock()
			defer mu.Unlock()
		}

		records.recorder.Cut()
		out.Scheduled = make([]int64, len(r.planned))
		records.due.Each(func(_, group int, due *int64) {
			out.Due = append(out.Due, *due)
			out.Scheduled[group] += *due
			*due = 0
		})
	}

	if !r.journalEnded {
		out.Journal = records.journal.Take(r.clock.Timestamp().UnixNano(), isLast)
		r.journalEnded = isLast
		if records.flows != nil {
			out.Flows = records.flows.Take()
		}
	}

	out.Errors = r.errors.Next(&records.errors.Errors)
	return out
}

// addTallies adds the tallies that takeCut has set aside, and the messages that were planned before until.
func (r *reporter) addTallies(out *observation.Report, until time.Duration) {
	out.Tallies = r.records.recorder.Export(func(phase int, t *recorder.Tally) {
		// The accounting adds up all generators, so each keeps its own lateness and drops for its final report.
		own := recorder.Tally{Used: true}
		own.Hist[recorder.Lateness] = t.Hist[recorder.Lateness]
		own.Outcomes = t.Outcomes
		r.lateness.Add(&own)
		if !r.clock.Phases[phase].Warmup {
			r.measured.Add(&own)
		}
	})

	for group, c := range r.planned {
		if c != nil {
			out.Scheduled[group] = c.countUntil(until)
		}
	}
}

func (r *reporter) finalTotals() *observation.Final {
	latenessOf := func(t *recorder.Tally) results.Latency { return t.Hist[recorder.Lateness].Latency(0) }
	f := &observation.Final{Usage: r.usage.Generator(), Lateness: latenessOf(&r.measured), ClockStep: r.steps.Largest}
	f.Behaviors = r.records.behaviors.observed
	f.Usage.Lateness = latenessOf(&r.lateness)
	f.Usage.Dropped = r.lateness.Outcomes[driver.Dropped]
	if r.clock.IsReal() { // the machine cannot disturb a run in virtual time
		f.Interference = r.usage.Interference()
	}
	return f
}

func (r *reporter) takeSendWindows() (all []results.SendWindow) {
	for _, p := range r.pacers {
		for _, w := range p.windows {
			all = append(all, w.SendWindow)
			all[len(all)-1].CPUs = r.cpus
		}
	}
	r.pacers = nil
	return all
}

// plannedCounter counts a producer group's planned messages from its schedule, however late the pacer is.
type plannedCounter struct {
	schedule *arrival.Schedule
	next     arrival.Arrival
	hasNext  bool
}

// newPlannedCounter returns nil for a step, with a closed loop, or when shards divide the keys. The messages that came due
// then count as the planned messages.
func newPlannedCounter(s *source) *plannedCounter {
	isUnscheduled := func(p workloads.Phase) bool { return layout.HasClosedLoop(&p, s.spec.Name) || p.MayEndEarly() }
	dividesKeys := s.shard.of > 1 && s.spec.Ordered
	if slices.ContainsFunc(s.clock.Phases, isUnscheduled) || dividesKeys || s.spec.IsStep {
		return nil
	}

	c := &plannedCounter{schedule: s.newSchedule()}
	c.next, c.hasNext = c.schedule.Next()
	return c
}

// countUntil returns how many messages are planned before end and were not counted yet.
func (c *plannedCounter) countUntil(end time.Duration) (n int64) {
	for c.hasNext && c.next.At < end {
		n += int64(c.next.Messages)
		c.next, c.hasNext = c.schedule.Next()
	}
	return n
}
