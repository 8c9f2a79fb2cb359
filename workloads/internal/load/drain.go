package load

import (
	"context"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/generator"
)

const (
	drainLinger        = 250 * time.Millisecond // how long nothing must be pending before the drain ends
	idleAfter          = 3 * time.Second        // without a delivery, after which consumers count as idle
	timerSlack         = 3 * time.Second        // how long after their due time messages without a subscriber are read back
	deadLetterTimeout  = 10 * time.Second
	deadLetterInterval = time.Second // between reads of the dead letter queues

	commitTimeout      = 2 * time.Second // clients send their last commits one-way
	commitPollInterval = 50 * time.Millisecond
	// unknownDelay stands for a delay that the run could not read. It is longer than any run.
	unknownDelay = 365 * 24 * time.Hour
	// maxDrainStep caps the time counted between two checks, so that a stall of the machine does not use up the drain's
	// time.
	maxDrainStep = 10 * shortRound
)

// drain is the state of the final drain.
type drain struct {
	settled   time.Time     // since when nothing has been pending, or zero
	lastCheck time.Duration // time of the run; 0 before the first check
	waited    time.Duration

	received     int64         // deliveries so far
	lastDelivery time.Duration // when the last delivery was noticed
}

// deadLetterPoll limits reads of the dead letter queues to one at a time.
type deadLetterPoll struct {
	reading  lock
	lastRead time.Time
}

// drain returns when everything has been received, the drain has timed out, or the run has stopped.
func (co *coordinator) drain() {
	co.collector.awaitJournals()
	for d := new(drain); clock.Sleep(shortRound, co.clock.Stopped()); {
		if at, over := co.checkDrain(d); over {
			co.receiving = d.received > 0 && at-d.lastDelivery < idleAfter
			return
		}
	}
}

// checkDrain reports whether the drain is over: nothing has been pending for a while, or the drain's time is up. If the
// ledger cannot know what is pending, consumers must also be idle. checkDrain is called repeatedly once everything has
// been sent.
func (co *coordinator) checkDrain(d *drain) (at time.Duration, ok bool) {
	l, st := co.collector.ledger.Progress()
	d.observeDeliveries(l.Received, co.clock.Elapsed())

	timeout := co.layout.MaxSendTimeout() + generator.CloseTimeout
	if co.clock.HasDrain() {
		timeout = co.clock.Phases[len(co.clock.Phases)-1].Duration
	} else if st.Sends == 0 {
		return co.clock.Elapsed(), true
	}

	if st.Deliveries == 0 && st.Retries > 0 {
		co.pollDeadLetters()
	}

	mayCome := !co.knowsOutstanding() && len(co.groups) > 0 && co.clock.Elapsed()-d.lastDelivery < idleAfter
	awaitsDue := co.canReadBack() && co.clock.Since(co.collector.ledger.LastUnsubscribedDue()) < timerSlack
	if st.Sends > 0 || st.Deliveries > 0 || st.Retries > 0 || mayCome || awaitsDue || !co.events.done.Load() {
		d.settled = time.Time{}
	} else if d.settled.IsZero() {
		d.settled = co.clock.Timestamp()
	}

	now := co.clock.Elapsed()
	if !d.settled.IsZero() && co.clock.Now().Sub(d.settled) >= drainLinger && co.collector.ledger.RecordedUntil(d.settled) {
		return now, true
	}

	d.addWaitTime(now)
	return now, d.waited >= timeout
}

func (d *drain) observeDeliveries(received int64, now time.Duration) {
	if received != d.received {
		d.received = received
		d.lastDelivery = now
	}
}

func (d *drain) addWaitTime(now time.Duration) {
	if d.lastCheck > 0 {
		d.waited += min(now-d.lastCheck, maxDrainStep)
	}
	d.lastCheck = now
}

// pollDeadLetters periodically reads the dead letter queues in the background, so that the drain does not wait
// for dead messages.
func (co *coordinator) pollDeadLetters() {
	if co.clock.Now().Sub(co.deadLetters.lastRead) < deadLetterInterval || !co.deadLetters.reading.TryLock() {
		return
	}
	co.deadLetters.lastRead = co.clock.Now()
	go func() {
		defer co.deadLetters.reading.Unlock()
		co.readDeadLetters()
	}()
}

// readDeadLetters reads the dead letter queues of groups whose handlers fail. It returns, by group, whether the queue
// could not be read completely.
func (co *coordinator) readDeadLetters() (unread []bool) {
	unread = make([]bool, len(co.plan.Consumers))
	for g, c := range co.plan.Consumers {
		if c.Fail.Share == 0 {
			continue
		}
		if co.admin.deadLetters == nil {
			unread[g] = true
			continue
		}

		ctx, cancel := context.WithTimeout(context.Background(), deadLetterTimeout)
		err := co.admin.deadLetters.DeadLetters(ctx, co.layout.Name(c.Name), func(r *driver.Received) {
			co.collector.ledger.RecordDeadLetter(g, r)
		})

		cancel()
		if err != nil {
			unread[g] = true
			co.requestFailed(driver.OpDeadLetters, err)
		}
	}

	return unread
}

// fetchFinalLag returns, by group, whether the target has nothing more for the group, now that its members have committed.
// The lag cannot show that for a broadcast group, whose members keep their own offsets, nor for a POP group, whose offset
// moves before the delivery. A run that was stopped early has not read back, and its last messages may not be part of the
// lag yet. The error is that of the last query that failed.
func (co *coordinator) fetchFinalLag() (consumedAll []bool, failed error) {
	consumedAll = make([]bool, len(co.groups))
	if co.nodeDeath != nil {
		return consumedAll, nil
	}

	deadline := co.clock.Now().Add(co.layout.ScaleTimeout(commitTimeout)) // one deadline for all groups
	for i, g := range co.groups {
		if g.spec.Broadcast {
			continue
		}
		if g.sharing.shared.Load() {
			co.collector.ledger.MarkShared(i)
			continue
		}

		lag, err := co.awaitCommits(g.spec, deadline)
		if err != nil {
			co.requestFailed(driver.OpQueryLag, err)
			failed = err
		}
		isDone := err == nil && lag == 0

		if co.seesGroups() && !co.plan.ConsumesOnly() {
			settled, err := co.settleGroup(g)
			if err != nil {
				co.log.Warn("reading what a group has not committed", "group", g.spec.Name, "error", err)
			}
			isDone = isDone || settled
		}
		consumedAll[i] = isDone && !co.layout.Pops(g.spec) && !co.end.isAborted()
	}
	return consumedAll, failed
}

// awaitCommits polls the lag of a group whose members have left, until it is zero or the deadline passes.
func (co *coordinator) awaitCommits(c *workloads.Consumer, until time.Time) (lag int64, err error) {
	if co.admin.lag == nil {
		return unknownLag, nil
	}

	for {
		ctx, cancel := context.WithTimeout(context.Background(), co.layout.ScaleTimeout(lagTimeout))
		lag, err = co.admin.lag.Lag(ctx, co.layout.Name(c.Name), co.layout.Topics[c.Topic].Names...)
		cancel()
		if err != nil || lag <= 0 || co.end.isAborted() || co.clock.Now().After(until) {
			return lag, err
		}
		time.Sleep(commitPollInterval)
	}
}
