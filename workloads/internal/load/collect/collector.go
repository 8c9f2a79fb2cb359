package collect

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/lag"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/internal/load/search"
)

const (
	// The time between rounds is the resolution of the backlog. Short rounds also keep the accounting's bursts of work
	// short, which matters if the accounting shares a process with the generator. However, each round costs a request to
	// each remote generator.
	ShortRound = 20 * time.Millisecond
	longRound  = 100 * time.Millisecond
	// journalTimeout bounds the wait for a stalled generator before a rewind or after a fault.
	journalTimeout = 5 * time.Second
	// maxReportLag limits the growth of remote generators' journals if the coordinator or the network cannot keep up. It
	// is longer than rpc.IdleTimeout, which limits that growth if either end is frozen.
	maxReportLag = 45 * time.Second
)

const (
	// StartLead lets the pacers start before the first arrival.
	StartLead = 50 * time.Millisecond
	// QueryTimeout bounds a request for the lag, the offsets or the clocks of the target.
	QueryTimeout = 2 * time.Second
	// UnknownLag stands for a lag that could not be read.
	UnknownLag = -1
)

// Sampler observes the target for the timeline. A collector calls its methods in this order.
type Sampler interface {
	// StartUsageMonitor takes the first sample of the nodes' resource usage.
	StartUsageMonitor()
	// StartPolling queries the target in the background, until stop is called.
	StartPolling() (stop func())
	// DiscardUsage leaves the resource usage so far out of the first interval.
	DiscardUsage()
	// TakePoint returns what was sampled since the last call. It does not wait for the target.
	TakePoint() results.Point
	// Finish takes the samples that belong to the last interval.
	Finish()
	// AddNodeSamples completes the point of an interval that has ended.
	AddNodeSamples(*results.Point)
	// Summarize sets the nodes and the replication of the run.
	Summarize(*results.Run)
}

// Collector moves the data of a run. In each round it pulls a report from all generators into the accounting. It passes
// spans, windows and intervals on to the history and to the output. It never waits for the output.
type Collector struct {
	generators Fleet
	clock      *clock.Run
	log        *slog.Logger
	end        *Ending
	sampler    Sampler
	live       *LiveLog
	out        *Output

	Errors   recorder.Errors            // of all clients, and of the coordinator's own requests
	declined chan *observation.Declined // the first message that a guarded group declined
	Ledger   *ledger.Ledger             // the accounting's ledger; safe for concurrent use

	quit    chan struct{}
	running sync.WaitGroup
	bugs    bug.Recorder // see View

	mu                       Lock // held during a round; guards the fields below
	accounting               *accounting.Aggregator
	History                  *HistoryLog
	lastInterim, nextInterim time.Time
	nextThresholds           time.Duration // when the timeline next gets the thresholds so far
}

// thresholdsInterval is how often the timeline gets the thresholds so far. They would double the size of every point.
const thresholdsInterval = 3 * time.Second

// NewCollector returns a collector that does nothing until StartRounds.
func NewCollector(
	generators Fleet, clk *clock.Run, log *slog.Logger, end *Ending, s Sampler, live *LiveLog, out *Output,
) *Collector {
	return &Collector{
		generators: generators,
		clock:      clk,
		log:        log,
		end:        end,
		sampler:    s,
		live:       live,
		out:        out,
		declined:   make(chan *observation.Declined, 1),
		quit:       make(chan struct{}),
		mu:         NewLock(),
	}
}

// StartRounds begins the rounds. It must be called before the first member starts, because that member may get a backlog of any
// size.
func (c *Collector) StartRounds(a *accounting.Aggregator, setup *history.Setup) {
	c.History = newHistoryLog(setup)
	c.accounting = a
	c.Ledger = a.Ledger
	c.running.Go(c.runRounds)
}

// SetStart lets the load begin after lead.
func (c *Collector) SetStart(lead time.Duration) {
	c.sampler.StartUsageMonitor()
	c.View(func(a *accounting.Aggregator) {
		c.clock.SetStart(c.clock.Now().Add(lead))
		a.Start(c.clock.Start)
	})
}

// StartIntervals begins the timeline, and the sampling of the target.
func (c *Collector) StartIntervals(length time.Duration) {
	c.running.Go(func() {
		defer c.sampler.StartPolling()()
		c.runIntervals(length)
	})
}

// Close ends the rounds and the last interval, which is shorter than the others. It waits until all intervals are written.
func (c *Collector) Close() {
	close(c.quit)
	c.running.Wait()
	c.out.Disk.Flush()
}

// View calls f between two rounds. It is the way to the accounting and the judge during the load.
//
// If f panics, View stops the run. It calls no function from then on, because the accounting may be
// inconsistent. The run still closes its clients and cleans up, and then returns the bug.
func (c *Collector) View(f func(*accounting.Aggregator)) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.HasPanicked() {
		c.StopOnPanic(func() { f(c.accounting) })
	}
}

// StopOnPanic calls f. If that panics, it records the bug and stops the run.
func (c *Collector) StopOnPanic(f func()) {
	c.bugs.Catch(f)
	if c.HasPanicked() {
		c.end.Fail(i18n.MessageOf(bug.Err))
	}
}

// Declined receives the first message that a guarded group has declined.
func (c *Collector) Declined() <-chan *observation.Declined { return c.declined }

// Err returns the panic that StopOnPanic has caught, or nil.
func (c *Collector) Err() error { return c.bugs.Err() }

// HasPanicked reports whether the accounting or the analysis has panicked; see View.
func (c *Collector) HasPanicked() bool { return c.bugs.Err() != nil }

// RecordAfterRound runs a round and then calls f, so that an event is recorded after all observations that preceded the event.
func (c *Collector) RecordAfterRound(f func(*accounting.Aggregator)) {
	c.View(func(a *accounting.Aggregator) {
		c.runRound(observation.Request{})
		f(a)
	})
}

// runRound adds a report of each generator to the accounting, and returns the time of the run. The caller holds c.mu.
func (c *Collector) runRound(request observation.Request) time.Duration {
	if c.clock.HasStart() {
		request.At = c.clock.Elapsed()
	}

	// If a remote generator dies, its tallies must cover the same time as its journal and the phase. So every round
	// requests tallies.
	request.Tallies = request.Tallies || c.generators.IsRemote()

	died := func(g *Link, err error) { c.abandonGenerator(g, request.At, err) }
	for {
		reports, isStale := c.generators.fetchReports(request, died)
		c.passOnDeclined(reports)
		if err := c.accounting.Add(request.At, reports); err != nil {
			c.end.Fail(i18n.MessageOf(err))
		}
		c.abandonFailedGenerators(reports, request.At)
		c.History.recordSpans(c.accounting.TakeSpans())
		c.announceOutages(request.At)
		if !isStale {
			return request.At
		}
	}
}

// passOnDeclined tells the coordinator of a declined message. It never blocks, because only a round sends to the channel.
func (c *Collector) passOnDeclined(reports []*observation.Report) {
	for _, r := range reports {
		if r != nil && r.Declined != nil && len(c.declined) == 0 {
			c.declined <- r.Declined
		}
	}
}

// abandonGenerator considers a remote generator dead. A generator discards what it has reported, so one failed request leaves a
// permanent gap.
func (c *Collector) abandonGenerator(g *Link, at time.Duration, err error) {
	g.Conn.Close()
	c.accounting.Abandon(g.index)
	if !g.final {
		c.end.Fail(i18n.Coded("generator.died", "generator %d (%s) was lost %s into the run (%v); the results up to then are kept, "+
			"except for what it had not reported yet",
			g.index, g.Host, i18n.Tenths(at), err))
	}
}

// abandonFailedGenerators considers the generators dead whose clients have failed. Their reports are the last that count.
func (c *Collector) abandonFailedGenerators(reports []*observation.Report, at time.Duration) {
	for i, r := range reports {
		if r == nil || r.Failure.IsZero() {
			continue
		}

		g := c.generators[i]
		g.dead = true
		c.accounting.Abandon(g.index)
		c.end.Fail(i18n.Coded("generator.clientsFailed", "the run was stopped after %s, and the results up to then are kept: %v",
			i18n.Tenths(at), g.AnnotateError(r.Failure.Err())))
	}
}

// runRounds runs rounds at regular intervals, and an extra round at the start of each phase.
func (c *Collector) runRounds() {
	pause := ShortRound
	for c.sleepWithinPhase(pause) {
		c.RecordAfterRound(func(a *accounting.Aggregator) {
			pause = ShortRound
			if c.generators.IsRemote() && !a.IsCatchingUp() {
				pause = longRound
			}
		})
		c.checkReportLag()
	}
}

// checkReportLag stops the run if the accounting is more than maxReportLag behind a remote generator.
func (c *Collector) checkReportLag() {
	if !c.generators.IsRemote() || !c.clock.HasStart() || c.Ledger.RecordedUntil(c.clock.Timestamp().Add(-maxReportLag)) {
		return
	}
	if at := c.clock.Elapsed(); at > maxReportLag {
		c.end.Abort(i18n.Coded("reports.behind", "the run was stopped after %s because the coordinator was more than %s behind its "+
			"generators; lower the rate, or give the coordinator more CPU or a faster network", i18n.Tenths(at), maxReportLag))
	}
}

// sleepWithinPhase waits for d, but at most until the next phase begins. It returns false after Close.
func (c *Collector) sleepWithinPhase(d time.Duration) bool {
	if !c.clock.HasStart() || c.clock.IsStopped() {
		return clock.Sleep(d, c.quit)
	}

	now := c.clock.Elapsed()
	phase := c.clock.PhaseAt(now)
	if now >= c.clock.To(phase) { // the last phase is over
		return clock.Sleep(d, c.quit)
	}

	remaining := func() time.Duration { return min(now+d, c.clock.To(phase)) - c.clock.Elapsed() }
	return clock.Sleep(remaining(), c.clock.PhaseEnded(phase)) || clock.Sleep(remaining(), c.quit)
}

// AwaitJournals waits until the ledger has everything that the generators have recorded so far, but at most for
// journalTimeout.
func (c *Collector) AwaitJournals() {
	began := c.clock.Timestamp()
	c.roundsUntil(func() bool { return c.Ledger.RecordedUntil(began) || c.clock.Since(began) >= journalTimeout })
}

// AwaitFinalReports waits until each generator, which must have been stopped, has reported everything or has died.
func (c *Collector) AwaitFinalReports() {
	haveEnded := func() bool {
		return !slices.ContainsFunc(c.generators, func(g *Link) bool { return !g.final && !g.dead })
	}
	c.roundsUntil(haveEnded)

	// After a panic there are no more rounds, and reports are of no use. The clients must still be
	// closed before the clean-up, or they could create their groups again.
	logLoss := func(g *Link, err error) { c.log.Warn("generator lost", "generator", g.index, "error", err) }
	c.mu.Lock()
	defer c.mu.Unlock()
	for !haveEnded() {
		c.generators.fetchReports(observation.Request{}, logLoss)
		time.Sleep(ShortRound)
	}
}

// roundsUntil runs rounds until a condition holds, which is evaluated under c.mu, or until a panic.
func (c *Collector) roundsUntil(condition func() bool) {
	for {
		var holds bool
		c.RecordAfterRound(func(*accounting.Aggregator) { holds = condition() })
		if holds || c.HasPanicked() {
			return
		}
		time.Sleep(ShortRound)
	}
}

// runIntervals collects the tallies at the end of each interval and of each window, until Close.
func (c *Collector) runIntervals(length time.Duration) {
	// Shortly before the load, a sample here and in the generators discards the resources that the set-up has used.
	clock.Sleep(-c.clock.Elapsed()-StartLead/2, c.quit)
	c.sampler.DiscardUsage()
	c.View(func(*accounting.Aggregator) { c.runRound(observation.Request{EndsInterval: true}) })

	var intervalStart time.Duration
	for !c.HasPanicked() {
		intervalEnd := intervalStart.Truncate(length) + length
		var wakeup time.Duration
		c.View(func(a *accounting.Aggregator) { wakeup = a.NextWindowEnd(intervalEnd) })
		isLast := !c.sleepWithinPhase(wakeup - c.clock.Elapsed())

		if !isLast && c.clock.Elapsed() < intervalEnd { // only a window or a phase has ended
			c.View(func(a *accounting.Aggregator) {
				c.runRound(observation.Request{Tallies: true})
				a.Collect(false, c.recordWindow)
			})
			continue
		}

		var snapshot results.Snapshot
		var ended history.Interval
		var entries []history.Entry
		c.View(func(*accounting.Aggregator) {
			snapshot, ended = c.endInterval(isLast)
			entries = c.History.takeUnsaved()
		})
		if c.HasPanicked() {
			return
		}

		if isLast && !c.end.IsAborted() { // an interrupted run must end at once
			c.sampler.Finish()
		}
		c.sampler.AddNodeSamples(&snapshot.Point)
		c.out.addInterval(snapshot, entries, ended.From, ended.To, c.Ledger)
		if isLast {
			return
		}
		intervalStart = ended.To
	}
}

// endInterval closes the current interval, and stops the run if the judge says so. The run is not stopped during the
// drain, because the drain puts no more load on the target. The caller holds c.mu.
func (c *Collector) endInterval(isLast bool) (results.Snapshot, history.Interval) {
	now := c.runRound(observation.Request{EndsInterval: true})
	c.accounting.Collect(isLast, c.recordWindow)
	if isLast { // no later report can prolong an outage
		c.announceOutages(history.Never)
	}
	sampled := c.sampler.TakePoint()
	sampled.Events, sampled.Cluster = c.live.Take()
	ownLags := maps.Clone(sampled.Lag) // the accounting adds the watched groups, which AddOffsets checks
	snapshot, ended := c.accounting.EndInterval(sampled)

	if now >= c.nextThresholds {
		snapshot.Point.Thresholds = c.History.Judge.SoFar(snapshot.Point.Ledger, c.accounting.OpenWindow)
		c.nextThresholds = now + thresholdsInterval
	}
	c.History.record(history.Entry{Sends: &ended, Curves: c.accounting.TakeSamples()})

	if now < c.clock.LoadEnd() && !c.clock.IsStopped() {
		c.updateInterim()
		c.checkMatches(now)
		for _, group := range slices.Sorted(maps.Keys(ownLags)) {
			c.checkLag(group, ownLags[group])
		}
		if abort := c.History.Judge.Abort(c.accounting.OpenWindow); !abort.Reason.IsZero() {
			c.end.Stop(abort)
		}
	}

	return snapshot, ended
}

// AddOffsets passes a reading of a group's offsets to the accounting, and checks its lag at once.
func (c *Collector) AddOffsets(group string, offsets lag.Offsets) {
	c.View(func(a *accounting.Aggregator) {
		tracker := a.OffsetsOf(group)
		tracker.Add(offsets)
		c.checkLag(group, tracker.Lag())
	})
}

// checkLag stops the load if the lag of a group misses a threshold with abortOnFail. The caller holds c.mu.
func (c *Collector) checkLag(group string, messages int64) {
	if messages == UnknownLag || !c.IsLoading() {
		return
	}

	now := c.clock.Elapsed()
	reading := judge.LagReading{Group: group, Phase: c.clock.Phases[c.clock.PhaseAt(now)].Name, At: now, Lag: messages}
	if abort := c.History.Judge.AbortOnLag(reading); !abort.Reason.IsZero() {
		c.end.Stop(abort)
	}
}

// IsLoading reports whether the run is between its start and its drain.
func (c *Collector) IsLoading() bool {
	return c.clock.HasStart() && !c.clock.IsStopped() && c.clock.Elapsed() >= 0 && c.clock.Elapsed() < c.clock.LoadEnd()
}

// checkMatches stops a load whose results could never be matched. The caller holds c.mu.
func (c *Collector) checkMatches(now time.Duration) {
	if reason := c.History.Judge.CheckMatches(now, c.accounting.Matches); !reason.IsZero() {
		c.end.Abort(reason)
	}
}

// updateInterim passes the ledger's interim result to the judge. Like saving the ledger, this is throttled by
// ledgerSaveFactor.
func (c *Collector) updateInterim() {
	began := c.clock.Timestamp()
	if !c.History.Judge.NeedsLedger() || began.Before(c.nextInterim) {
		return
	}

	isLedgerBehind := !c.lastInterim.IsZero() && !c.Ledger.RecordedUntil(c.lastInterim)
	if isLedgerBehind {
		return
	}

	interim, err := c.Ledger.Interim()
	if err != nil {
		c.end.Abort(i18n.MessageOf(err))
	}

	c.History.Judge.AddLedger(interim)
	c.lastInterim = c.clock.Timestamp()
	c.nextInterim = began.Add(ledgerSaveFactor * c.clock.Since(began))
}

// HasSendsTo calls judge.Judge.HasSendsTo with all sends so far.
func (c *Collector) HasSendsTo(broker string) (hasSends bool) {
	c.ViewWithSends(func() { hasSends = c.History.Judge.HasSendsTo(broker) })
	return hasSends
}

// RecordEvent adds a report of an event to the history.
func (c *Collector) RecordEvent(event history.Event) {
	c.View(func(*accounting.Aggregator) { c.History.record(history.Entry{Event: &event}) })
}

// RecordProbes adds the observations around a fault to the history.
func (c *Collector) RecordProbes(probes *history.Probes) {
	c.View(func(*accounting.Aggregator) { c.History.record(history.Entry{Probes: probes}) })
}

// recordWindow adds a window that has ended to the history. The caller holds c.mu.
func (c *Collector) recordWindow(threshold int, window *history.Window) {
	c.History.record(history.Entry{Window: c.History.Judge.MeasureWindow(threshold, window)})
}

// announceOutages passes the beginnings and ends of outages to the live view. The caller holds c.mu.
func (c *Collector) announceOutages(now time.Duration) {
	for _, event := range c.History.reviewOutages(now, c.Ledger) {
		c.live.AddObserved(event)
		if !event.Detail.IsDueToPlan() {
			c.accounting.ExpectRestart()
		}
		if event.Subject == results.Producers {
			c.accounting.SuspectCrash()
		}
	}
}

// ViewWithSends records the sends that have ended so far in the current interval, and then
// calls f as view does.
func (c *Collector) ViewWithSends(f func()) {
	c.View(func(*accounting.Aggregator) {
		c.runRound(observation.Request{Tallies: true})
		c.accounting.Collect(false, c.recordWindow)
		c.History.record(history.Entry{Sends: new(c.accounting.TakeSends())})
		f()
	})
}

// TakeReading returns the state of the run for its search.
func (c *Collector) TakeReading() (reading search.Reading) {
	c.ViewWithSends(func() { reading = c.accounting.Read() })
	return reading
}

// RecordFailedRequest records the error of one of the coordinator's own requests, and logs the first of each kind.
func (c *Collector) RecordFailedRequest(op driver.Op, err error) {
	count := c.Errors.Add(recorder.ErrorKey{Op: op}, err.Error(), 0, c.clock.Now())
	if count.Since.Equal(count.Last) {
		c.log.Warn("client request failed", "request", op, "error", err)
	}
}

// Finish writes what remains after Close, and completes run; see accounting.Aggregator.Finish.
func (c *Collector) Finish(plan *workloads.Plan, run *results.Run, consumedAll []bool) *analysis.Measurement {
	c.out.saveLedger(c.Ledger) // if the summary panics, the report has only this file
	evidence := c.accounting.Finish(run, consumedAll, c.end.IsAborted())
	c.sampler.Summarize(run)

	// An error during the load has stopped the run, and is its cause already.
	if err := c.out.finish(c.accounting, c.History.takeUnsaved()); err != nil && c.end.Cause().Reason.Code != "results.writeFailed" {
		failure := i18n.Coded("results.writeFailedAtEnd", "the final results could not be written (%v)", err)
		evidence.Failures = append(evidence.Failures, failure.Advise("advice.space", "free disk space or choose another --out"))
	}

	measured := judge.Case{Plan: plan, Run: run, Points: c.accounting.Points(), Samples: c.accounting.Samples}
	return &analysis.Measurement{Case: measured, Evidence: *evidence, Stream: c.History.Stream}
}

// IsInjecting reports whether the history has a fault of a node that is not over.
func (c *Collector) IsInjecting(node string) (has bool) {
	c.View(func(*accounting.Aggregator) {
		has = slices.ContainsFunc(c.History.events, func(e history.Event) bool {
			return e.Kind == history.Fault && e.To == history.Never && (e.Subject == node || faults.SelectsAll(e.Subject))
		})
	})
	return has
}

// ShowNotice passes a remark to Reporting.Notice, without waiting for it.
func (c *Collector) ShowNotice(m i18n.Message) { c.out.Show(func() { c.out.notice(m) }) }
