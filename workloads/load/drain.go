package load

import (
	"context"
	"strconv"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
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
	// maxDrainStep caps the time counted between two checks, so that a stall of the machine does not use up the drain.
	maxDrainStep = 10 * progressInterval
)

// drain is the state of the final drain.
type drain struct {
	settled   time.Time     // since when nothing has been pending, or zero
	lastCheck time.Duration // time of the run; 0 before the first check
	waited    time.Duration

	received     int64         // deliveries so far
	lastDelivery time.Duration // when the last of them was noticed
}

// deadLetterPoll limits reads of the dead letter queues to one at a time.
type deadLetterPoll struct {
	reading  sync.Mutex
	lastRead time.Time
}

// checkDrain reports whether the drain is over: nothing has been pending for a while, or its time is up. It is
// called repeatedly once everything has been sent.
func (e *engine) checkDrain(d *drain) (at time.Duration, ok bool) {
	l, st := e.ledger.Progress()
	d.observeDeliveries(l.Received, e.elapsed())
	timeout := e.maxSendTimeout() + closeTimeout
	if n := len(e.phases); n > 0 && e.phases[n-1].Drain {
		timeout = e.phases[n-1].Duration
	} else if st.Sends == 0 {
		return e.elapsed(), true
	}
	if st.Deliveries == 0 && st.Retries > 0 {
		e.pollDeadLetters()
	}
	if st.Sends > 0 || st.Deliveries > 0 || st.Retries > 0 || !e.eventsDone.Load() {
		d.settled = time.Time{}
	} else if d.settled.IsZero() {
		d.settled = e.clock.Now()
	}
	now := e.elapsed()
	if !d.settled.IsZero() && e.clock.Now().Sub(d.settled) >= drainLinger && e.ledger.RecordedUntil(d.settled) {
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
func (e *engine) maxHiddenTime(c *workloads.Consumer) (d time.Duration) {
	for i := range e.plan.Producers {
		p := &e.plan.Producers[i]
		if p.Topic != c.Topic {
			continue
		}
		d = max(d, e.maxDelay(p))
		if p.Transaction.Unknown > 0 || p.Transaction.Enabled() && e.mayHaveLostCommits() {
			d = max(d, transactionCheckDelay(e.cfg.Broker, 2))
		}
	}
	return d + e.totalRetryDelay(c)
}

// mayHaveLostCommits reports whether transaction commits or rollbacks may have been lost. They are sent
// one-way, and a new master may lack them; the broker then checks these transactions like undecided ones.
func (e *engine) mayHaveLostCommits() bool {
	e.events.mu.Lock()
	faulted := len(e.events.faults) > 0
	e.events.mu.Unlock()
	l, _ := e.ledger.Progress()
	return faulted || e.cfg.DiscardsCommits || l.Failed+l.Unknown > 0
}

// maxDelay is the longest delay that messages of a producer group can have.
func (e *engine) maxDelay(p *workloads.Producer) (d time.Duration) {
	if p.Delay.Level > 0 {
		d = e.delayLevels[min(p.Delay.Level, len(e.delayLevels)-1)]
	}
	after := random.NewDist(p.Delay.After)
	return max(d, time.Duration(after.UpperBound()*float64(time.Microsecond)))
}

// transactionCheckDelay is how long a broker may take to check a half message. It scans periodically for those
// that are old enough; rounds is the number of scans to allow for, normally 1.
func transactionCheckDelay(settings map[string]string, rounds int) time.Duration {
	setting := func(key string, normal int64) time.Duration {
		if n, err := strconv.ParseInt(settings[key], 10, 64); err == nil {
			normal = n
		}
		return time.Duration(normal) * time.Millisecond
	}
	return setting("transactionTimeOut", 6_000) + time.Duration(rounds)*setting("transactionCheckInterval", 30_000)
}

// firstRetryLevel is the delay level of the first retry; each one after it has the next.
const firstRetryLevel = 3

// totalRetryDelay is the sum of the delays of all retries of a failing message.
func (e *engine) totalRetryDelay(c *workloads.Consumer) (d time.Duration) {
	if c.Fail.Share == 0 {
		return 0
	}
	levels, n := e.delayLevels, c.MaxReconsume
	if e.cfg.pops(c) {
		levels = payload.DelayLevels("") // POP clients use the default levels
	}
	if c.Fail.Attempts >= 0 {
		n = min(n, c.Fail.Attempts)
	}
	for k := range n {
		d += levels[min(firstRetryLevel+k, len(levels)-1)]
	}
	return d
}

// mayHoldMessages reports whether the broker may still hold messages for a group at the end of the
// run: delayed ones, or messages that a member popped and did not acknowledge.
func (e *engine) mayHoldMessages(g *consumerGroup) bool {
	c := g.spec
	if e.cfg.pops(c) && e.clock.Now().Add(-delayTolerance).UnixNano() < g.hiddenUntil.Load() {
		return true
	}
	d := e.maxHiddenTime(c) + c.Invisible
	return d > 0 && e.elapsed() < e.loadEnd()+d+delayTolerance
}

// pollDeadLetters periodically reads the dead letter queues in the background, so that the drain does not wait
// for dead messages.
func (e *engine) pollDeadLetters() {
	if e.clock.Now().Sub(e.deadLetters.lastRead) < deadLetterInterval || !e.deadLetters.reading.TryLock() {
		return
	}
	e.deadLetters.lastRead = e.clock.Now()
	go func() {
		defer e.deadLetters.reading.Unlock()
		e.readDeadLetters()
	}()
}

// readDeadLetters reads the dead letter queues of groups whose handlers fail. It returns which ones it could
// not read completely; their missing messages do not count as lost.
func (e *engine) readDeadLetters() (unread []bool) {
	unread = make([]bool, len(e.plan.Consumers))
	for g, c := range e.plan.Consumers {
		if c.Fail.Share == 0 {
			continue
		}
		if e.admin.deadLetters == nil {
			unread[g] = true
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), deadLetterTimeout)
		err := e.admin.deadLetters.DeadLetters(ctx, e.names.of(c.Name), func(r *driver.Received) { e.ledger.RecordDeadLetter(g, r) })
		cancel()
		if err != nil {
			unread[g] = true
			e.requestFailed(opDeadLetters, err)
		}
	}
	return unread
}

// fetchFinalLag determines which groups consumed everything, after their members have committed. It does not query a
// target that died. A group whose lag the target does not know, as with broadcast, counts as done if consumers were idle.
func (e *engine) fetchFinalLag() {
	e.deadLetters.reading.Lock()
	defer e.deadLetters.reading.Unlock()
	e.end.consumedAll = make([]bool, len(e.plan.Consumers))
	if e.end.nodeDeath != nil {
		return
	}
	unread := e.readDeadLetters()
	timeout := e.clock.Now().Add(e.scaled(commitTimeout)) // for all groups together
	for g, c := range e.plan.Consumers {
		lag, err := e.awaitCommits(&c, timeout)
		if err != nil {
			e.requestFailed(opQueryLag, err)
		}
		all := lag == 0 // delayed messages are not part of the lag
		switch group := e.groups[g]; {
		case c.Broadcast, lag == unknownLag && e.admin.lag != nil:
			all = e.end.abortReason.IsZero() && e.end.consumersIdle
		case group.sharing.shared.Load():
			all = false
			e.ledger.MarkShared(g)
		case e.admin.groups != nil:
			settled, err := group.settleGroup(nil)
			if err != nil {
				e.log.Warn("reading what a group has not committed", "group", c.Name, "error", err)
			}
			all = all || settled
		}
		all = all && e.end.abortedBy == nil // without a drain, the last messages may not be part of the lag yet
		e.end.consumedAll[g] = err == nil && all && !unread[g] && !e.mayHoldMessages(e.groups[g])
	}
}

// awaitCommits polls the lag of a group whose members have left, until it is zero or the deadline passes.
func (e *engine) awaitCommits(c *workloads.Consumer, until time.Time) (lag int64, err error) {
	if e.admin.lag == nil {
		return unknownLag, nil
	}
	for {
		ctx, cancel := context.WithTimeout(context.Background(), e.scaled(lagTimeout))
		lag, err = e.admin.lag.Lag(ctx, e.names.of(c.Name), e.topics[c.Topic].names...)
		cancel()
		if err != nil || lag <= 0 || c.Broadcast || !e.end.abortReason.IsZero() || e.clock.Now().After(until) {
			return lag, err
		}
		time.Sleep(commitPollInterval)
	}
}

// failIfUndelivered fails the default check on loss, for one group or for all (""), if consumers have waited in vain for
// acknowledged messages. Without lag, or with a broker that has stopped delivering, those never count as lost.
func (e *engine) failIfUndelivered(open results.Threshold, group string, l *results.Ledger) results.Threshold {
	var undelivered int64
	for _, g := range e.groups {
		if left, _ := l.Value(g.spec.Name, "left"); (group == "" || group == g.spec.Name) && g.waitedInVain() {
			undelivered += left
		}
	}
	if undelivered == 0 {
		return open
	}
	return results.Threshold{Expression: open.Expression}.WithActual(
		i18n.Coded("actual.undelivered", "%d not delivered to idle consumers", undelivered))
}

// waitedInVain reports whether the group received nothing at the end of the drain, and nothing in the plan explains that.
func (g *consumerGroup) waitedInVain() bool {
	e, c := g.e, g.spec
	idleSince := e.start.Add(e.end.drainEnd - idleAfter)
	processing := random.NewDist(c.Processing)
	switch {
	case !e.end.consumersIdle, g.size() == 0, g.sharing.shared.Load(), e.mayHoldMessages(g):
		return false
	case c.Fail.Share > 0: // the messages may be dead letters
		return false
	case processing.UpperBound()*max(1, c.Slow.Factor) >= float64(idleAfter.Microseconds()), g.remainingPause(idleSince) > 0:
		return false
	}
	return idleSince.Sub(time.Unix(0, g.hiddenUntil.Load())) > rebalanceAfterRestart // clients may still be rebalancing
}
