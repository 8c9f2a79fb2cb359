package load

import (
	"context"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
	"rmqbench/workloads/load/internal/accounting"
	"rmqbench/workloads/load/internal/clock"
	"rmqbench/workloads/load/internal/generator"
	"rmqbench/workloads/payload"
)

const (
	drainLinger        = 250 * time.Millisecond // how long nothing must be pending before the drain ends
	idleAfter          = 3 * time.Second        // without a delivery, after which consumers count as idle
	deadLetterTimeout  = 10 * time.Second
	deadLetterInterval = time.Second // between reads of the dead letter queues

	commitTimeout      = 2 * time.Second // clients send their last commits one-way
	commitPollInterval = 50 * time.Millisecond
	delayTolerance     = 5 * time.Second // how late a delayed message may come without counting as lost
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
			co.consumersIdle = at-d.lastDelivery >= idleAfter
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
	if st.Sends > 0 || st.Deliveries > 0 || st.Retries > 0 || mayCome || !co.events.done.Load() {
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
		d.received, d.lastDelivery = received, now
	}
}

func (d *drain) addWaitTime(now time.Duration) {
	if d.lastCheck > 0 {
		d.waited += min(now-d.lastCheck, maxDrainStep)
	}
	d.lastCheck = now
}

// maxHiddenTime is how long a message can be pending without showing in the group's lag: while it is delayed, a
// half message, or waiting for retries.
func (co *coordinator) maxHiddenTime(c *workloads.Consumer) (d time.Duration) {
	for i := range co.plan.Producers {
		p := &co.plan.Producers[i]
		if p.Topic != c.Topic {
			continue
		}
		checked := p.Transaction.Unknown > 0 || p.Transaction.Enabled() && co.mayHaveLostCommits()
		if unknown := co.unknownTiming(); checked && unknown.TransactionCheck || p.Delay.Level > 0 && unknown.DelayLevels {
			return unknownDelay
		}
		d = max(d, co.maxDelay(p))
		if checked {
			d = max(d, co.layout.TransactionCheckDelay(2))
		}
	}
	retries, _ := co.retryDelays(c)
	return d + retries
}

// mayHaveLostCommits reports whether transaction commits or rollbacks may have been lost. Both are sent one-way, and a
// new master may not have received them. The broker then treats these transactions as undecided, and checks them.
func (co *coordinator) mayHaveLostCommits() bool {
	co.events.mu.Lock()
	faulted := len(co.events.faults) > 0
	co.events.mu.Unlock()
	l, _ := co.collector.ledger.Progress()
	return faulted || co.cfg.DiscardsCommits || l.Failed+l.Unknown > 0
}

// maxDelay is the longest delay that messages of a producer group can have.
func (co *coordinator) maxDelay(p *workloads.Producer) (d time.Duration) {
	if p.Delay.Level > 0 {
		d = co.layout.DelayLevels[min(p.Delay.Level, len(co.layout.DelayLevels)-1)]
	}
	after := random.NewDist(p.Delay.After)
	return max(d, time.Duration(after.UpperBound()*float64(time.Microsecond)))
}

// firstRetryLevel is the delay level of the first retry. Each further retry uses the next level.
const firstRetryLevel = 3

// retryDelays returns the sum of the delays of all retries of a failing message, and the longest of these delays.
func (co *coordinator) retryDelays(c *workloads.Consumer) (total, longest time.Duration) {
	if c.Fail.Share == 0 {
		return 0, 0
	}
	levels, n := co.layout.DelayLevels, c.MaxReconsume
	if co.layout.Pops(c) {
		levels = payload.DelayLevels("") // POP clients use the default levels
	} else if co.layout.IsUnknown("messageDelayLevel") {
		return unknownDelay, unknownDelay
	}
	if c.Fail.Attempts >= 0 {
		n = min(n, c.Fail.Attempts)
	}
	for k := range n {
		d := levels[min(firstRetryLevel+k, len(levels)-1)]
		total, longest = total+d, max(longest, d)
	}
	return total, longest
}

// mayHoldMessages reports whether the broker may still hold messages for a group at the end of the run: delayed messages,
// retries, or messages that a member popped and did not acknowledge.
func (co *coordinator) mayHoldMessages(g *consumerGroup) bool {
	c := g.spec
	if co.layout.Pops(c) && co.clock.Since(g.hiddenUntil()) < delayTolerance {
		return true
	}
	// A group that is behind may fail on messages long after the end of the load, so retries may still be due.
	if _, d := co.retryDelays(c); d > 0 && co.collector.ledger.AwaitsRetrySince(g.index, co.clock.Timestamp().Add(-d-delayTolerance)) {
		return true
	}
	d := co.maxHiddenTime(c) + c.Invisible
	return d > 0 && co.clock.Elapsed() < co.clock.LoadEnd()+d+delayTolerance
}

// hiddenUntil returns accounting.Aggregator.HiddenUntil for the group.
func (g *consumerGroup) hiddenUntil() (t time.Time) {
	g.collector.view(func(a *accounting.Aggregator) { t = a.HiddenUntil(g.index) })
	return t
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
// could not be read completely. The missing messages of such a group do not count as lost.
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
		err := co.admin.deadLetters.DeadLetters(ctx, co.layout.Name(c.Name), func(r *driver.Received) { co.collector.ledger.RecordDeadLetter(g, r) })
		cancel()
		if err != nil {
			unread[g] = true
			co.requestFailed(driver.OpDeadLetters, err)
		}
	}
	return unread
}

// fetchFinalLag determines which groups consumed everything, after their members have committed. It does not query a
// target that died. A group whose lag the target does not know, as with broadcast, counts as done if consumers were idle.
func (co *coordinator) fetchFinalLag() (consumedAll []bool) {
	co.deadLetters.reading.Lock()
	defer co.deadLetters.reading.Unlock()
	consumedAll = make([]bool, len(co.plan.Consumers))
	if co.nodeDeath != nil {
		return consumedAll
	}
	unread := co.readDeadLetters()
	timeout := co.clock.Now().Add(co.layout.ScaleTimeout(commitTimeout)) // one deadline for all groups
	for g, c := range co.plan.Consumers {
		lag, err := co.awaitCommits(&c, timeout)
		if err != nil {
			co.requestFailed(driver.OpQueryLag, err)
		}
		all := lag == 0 // delayed messages are not part of the lag
		switch group := co.groups[g]; {
		case c.Broadcast, lag == unknownLag && co.admin.lag != nil:
			all = !co.end.isAborted() && co.wasIdle(group)
		case group.sharing.shared.Load():
			all = false
			co.collector.ledger.MarkShared(g)
		case co.seesGroups() && !co.plan.ConsumesOnly():
			settled, err := co.settleGroup(group)
			if err != nil {
				co.log.Warn("reading what a group has not committed", "group", c.Name, "error", err)
			}
			all = all || settled
		}
		all = all && co.end.cause().Threshold == nil // without a drain, the last messages may not be part of the lag yet
		consumedAll[g] = err == nil && all && !unread[g] && !co.mayHoldMessages(co.groups[g])
	}
	return consumedAll
}

// awaitCommits polls the lag of a group whose members have left, until it is zero or the deadline passes.
func (co *coordinator) awaitCommits(c *workloads.Consumer, until time.Time) (lag int64, err error) {
	if co.admin.lag == nil || c.Broadcast {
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

// wasIdle reports whether nothing was delivered at the end of the drain, although the group was ready to consume.
func (co *coordinator) wasIdle(g *consumerGroup) (ready bool) {
	end, processing := co.clock.StoppedAt(), random.NewDist(g.spec.Processing)
	co.collector.view(func(a *accounting.Aggregator) { ready = a.ConsumingSince(g.index, end) <= end-idleAfter })
	return ready && co.consumersIdle && processing.UpperBound()*max(1, g.spec.Slow.Factor) < float64(idleAfter.Microseconds())
}

// waitedInVain reports whether the group received nothing at the end of the drain, and nothing in the plan explains the
// silence.
func (co *coordinator) waitedInVain(g *consumerGroup) bool {
	if !co.wasIdle(g) || g.sharing.shared.Load() || co.mayHoldMessages(g) || g.spec.Fail.Share > 0 { // there may be dead letters
		return false
	}
	idleSince := co.clock.Start.Add(co.clock.StoppedAt() - idleAfter)
	return idleSince.Sub(g.hiddenUntil()) > accounting.RebalanceAfterRestart // clients may still be rebalancing
}
