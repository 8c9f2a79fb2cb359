package verify

import (
	"slices"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
)

const (
	drainLinger = 250 * time.Millisecond // how long nothing must be pending before the drain ends
	IdleAfter   = 3 * time.Second        // without a delivery, after which consumers count as idle
	timerSlack  = 3 * time.Second        // how long after their due time messages without a subscriber are read back

	// firstHeldCheck is how long the consumers are idle before the drain asks the brokers whether they hold any missing
	// message. It is the delay of a first retry, so that the question is seldom asked while retries keep coming.
	firstHeldCheck = 10 * time.Second

	// maxDrainStep caps the time counted between two checks, so that a stall of the machine does not use up the drain's
	// time.
	maxDrainStep = 10 * collect.ShortRound
)

// Drain decides when a run is over, once everything has been sent: when nothing has been pending for a while, or when the
// drain's time is up. A message that a fault has destroyed would be pending for ever. After a fault, the missing messages
// therefore stop being pending once the brokers hold none of them.
type Drain struct {
	layout       *layout.Layout
	clock        *clock.Run
	collector    *collect.Collector
	events       *collect.EventLog
	deadLetters  *observe.DeadLetterPoller
	offsets      *observe.OffsetWatcher
	lossCheck    *LossCheck
	readsBacklog bool // the run has a BacklogReader

	lastPending  time.Time     // by when the run had stored all its messages, if nothing is pending now
	settledSince time.Time     // since when nothing has been pending, or zero
	lastCheck    time.Duration // time of the run; 0 before the first check
	waited       time.Duration
	received     int64         // deliveries so far
	lastDelivery time.Duration // when the last delivery was noticed
	results      int64         // of services, so far
	lastResult   time.Duration

	nextHeldCheck time.Duration // for how long the consumers must have been idle
	isNothingHeld bool          // of what was missing at the last delivery
}

// NewDrain returns a drain that can be run once.
func NewDrain(
	l *layout.Layout,
	clk *clock.Run,
	collector *collect.Collector,
	events *collect.EventLog,
	deadLetters *observe.DeadLetterPoller,
	offsets *observe.OffsetWatcher,
	lossCheck *LossCheck,
	readsBacklog bool,
) *Drain {
	return &Drain{
		layout:       l,
		clock:        clk,
		collector:    collector,
		events:       events,
		deadLetters:  deadLetters,
		offsets:      offsets,
		lossCheck:    lossCheck,
		readsBacklog: readsBacklog,

		nextHeldCheck: firstHeldCheck,
	}
}

// Activity says who was still busy at the end of a drain.
type Activity struct {
	WasReceiving bool  // any consumer group
	WereIdle     bool  // all consumer groups, for at least IdleAfter
	WasAnswering bool  // a service whose results the run matches
	Results      int64 // of services, as far as the drain has seen them
}

// Run returns when the drain is over, or the run has stopped.
func (d *Drain) Run() Activity {
	// The ledger cannot know that a message is pending before it has the message's send.
	d.collector.AwaitJournals()
	d.lastPending = d.clock.Now()

	for clock.Sleep(collect.ShortRound, d.clock.Stopped()) {
		if d.checkOver() {
			return Activity{
				WasReceiving: d.received > 0 && !d.areConsumersIdle(),
				WereIdle:     d.areConsumersIdle(),
				WasAnswering: d.results > 0 && d.clock.Elapsed()-d.lastResult < IdleAfter,
				Results:      d.results,
			}
		}
	}
	return Activity{}
}

// checkOver updates the state of the drain, and reports whether the drain is over.
func (d *Drain) checkOver() bool {
	total, pending := d.collector.Ledger.Progress()
	var work accounting.Work
	d.collector.View(func(a *accounting.Aggregator) { work = a.Work() })
	if received := total.Received + work.Results; received != d.received {
		d.received = received
		d.lastDelivery = d.clock.Elapsed()
		d.nextHeldCheck = firstHeldCheck
		d.isNothingHeld = false
	}
	if work.Results != d.results {
		d.results = work.Results
		d.lastResult = d.clock.Elapsed()
	}

	// Without a drain phase, the run waits only for the results of its sends.
	if !d.clock.HasDrain() && pending.Sends == 0 {
		return true
	}

	// A message that awaits a retry may have become a dead letter, which no member will receive.
	if pending.Retries > 0 && (pending.Deliveries == 0 || d.areConsumersIdle()) {
		d.deadLetters.StartRead()
	}

	isPending := pending.Sends > 0 || work.Unprocessed > 0 || work.NoResult > 0
	if !isPending && pending.Deliveries+pending.Retries > 0 {
		isPending = d.mayMissingArrive()
	}
	if isPending {
		d.lastPending = d.clock.Now()
	}

	awaitsApplication := !d.offsets.HaveCaughtUp(d.lastPending) || d.offsets.AwaitRetries()
	if isPending || awaitsApplication || d.mayReceiveMore() || d.awaitsDueTime() || !d.events.IsFinished() {
		d.settledSince = time.Time{}
	} else if d.settledSince.IsZero() {
		d.settledSince = d.clock.Timestamp()
	}
	if d.hasSettled() {
		d.lossCheck.awaitDeferred(d.timeout() - d.waited)
		return true
	}

	d.addWaitTime(d.clock.Elapsed())
	return d.waited >= d.timeout()
}

// mayMissingArrive reports whether a missing message may still be delivered. While the consumers stay idle, it asks the
// brokers at doubling intervals, because each question reads their system topics.
func (d *Drain) mayMissingArrive() bool {
	began := d.clock.Elapsed()
	if !d.isNothingHeld && began-d.lastDelivery >= d.nextHeldCheck && d.events.IsFinished() {
		d.isNothingHeld = d.lossCheck.isNothingHeld(d.timeout() - d.waited)

		// addWaitTime would take a long read for a stall of the machine.
		d.lastCheck = d.clock.Elapsed()
		d.waited += d.lastCheck - began
		d.nextHeldCheck = 2 * (d.lastCheck - d.lastDelivery)
	}
	return !d.isNothingHeld
}

// mayReceiveMore reports whether deliveries may come that the ledger does not expect. Only idle consumers rule that out.
func (d *Drain) mayReceiveMore() bool {
	plan := d.layout.Plan
	sendsOneWay := slices.ContainsFunc(plan.Producers, func(p workloads.Producer) bool { return p.OneWay })

	// A service may send a second result at any time.
	readsResults := slices.ContainsFunc(plan.Consumers, func(c workloads.Consumer) bool { return c.Match != nil })
	expectsAll := d.readsBacklog || (!plan.ConsumesOnly() && !sendsOneWay && !readsResults)
	return !expectsAll && len(plan.Consumers) > 0 && !d.areConsumersIdle()
}

func (d *Drain) areConsumersIdle() bool { return d.clock.Elapsed()-d.lastDelivery >= IdleAfter }

// awaitsDueTime reports whether a delayed message without a subscriber may not be in its topic yet, where the read-back
// will look for it, or whether a broker may still check a transaction, and then ignore the rollback.
func (d *Drain) awaitsDueTime() bool {
	if d.clock.Since(d.collector.Ledger.LastRollbackDue()) < 0 {
		return true
	}
	return d.lossCheck.Topics.CanRead() && d.clock.Since(d.collector.Ledger.LastUnsubscribedDue()) < timerSlack
}

// hasSettled reports whether nothing has been pending for drainLinger, and no generator is still to report an earlier time.
func (d *Drain) hasSettled() bool {
	return !d.settledSince.IsZero() && d.clock.Now().Sub(d.settledSince) >= drainLinger &&
		d.collector.Ledger.RecordedUntil(d.settledSince)
}

func (d *Drain) timeout() time.Duration {
	if d.clock.HasDrain() {
		return d.clock.Phases[len(d.clock.Phases)-1].Duration
	}
	return d.layout.MaxSendTimeout() + generator.CloseTimeout
}

func (d *Drain) addWaitTime(now time.Duration) {
	if d.lastCheck > 0 && !d.events.HoldsDrain() {
		d.waited += min(now-d.lastCheck, maxDrainStep)
	}
	d.lastCheck = now
}
