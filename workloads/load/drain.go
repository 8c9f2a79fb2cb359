package load

import (
	"context"
	"strconv"
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

const (
	drainLinger        = 250 * time.Millisecond // how long everything has to stay received before the drain ends
	shardedDrainLinger = 3 * time.Second        // the same with several generators: how long no group may be behind
	deadLetterTimeout  = 10 * time.Second
	deadLetterInterval = time.Second // between looks into the dead letter queues

	commitTimeout      = 2 * time.Second // clients send their last commits without waiting for an answer
	commitPollInterval = 50 * time.Millisecond
	delayTolerance     = 5 * time.Second // how late a delayed message may come without counting as lost
	// maxDrainStep limits the time that counts between two looks at the drain. If the
	// machine was frozen in between, there was no time to send or to consume.
	maxDrainStep = 10 * progressInterval
)

// drain is the state of the drain at the end of a run.
type drain struct {
	settled   time.Time     // since when all has been received; zero: it has not
	lastCheck time.Duration // last, into the run; 0: never
	waited    time.Duration

	received     int64         // deliveries so far
	lastDelivery time.Duration // when the last of them was noticed
}

// deadLetterPoll is the state of the reading of dead letters during the drain.
type deadLetterPoll struct {
	reading  sync.Mutex // held meanwhile
	lastRead time.Time  // when it last began
}

// checkDrain reports whether the drain is over, and since when: all acknowledged messages
// have been received, for at least a moment, or the time for that is up. It is called
// again and again once everything has been sent.
func (e *engine) checkDrain(d *drain) (at time.Duration, ok bool) {
	l, st := e.ledger.Counts()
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
	if st.Sends > 0 || e.hasPendingDeliveries(st) || !e.eventsDone.Load() {
		d.settled = time.Time{}
	} else if d.settled.IsZero() {
		d.settled = e.clock.Now()
	}
	now, linger := e.elapsed(), drainLinger
	if e.sharded() {
		linger = shardedDrainLinger
	}
	if !d.settled.IsZero() && e.clock.Now().Sub(d.settled) >= linger {
		return now, true
	}
	d.addWaitTime(now)
	return now, d.waited >= timeout
}

// observeDeliveries notes how many deliveries there were by now.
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

// hasPendingDeliveries reports whether consumers still have something to do. With several generators
// the ledger cannot know: consumers of one also receive what others sent. Then the lag of
// the groups decides.
func (e *engine) hasPendingDeliveries(st ledger.Pending) bool {
	if !e.sharded() {
		return st.Deliveries > 0 || st.Retries > 0
	}
	for i := range e.plan.Consumers {
		if e.elapsed() < e.loadEnd()+e.maxHiddenTime(&e.plan.Consumers[i]) {
			return true
		}
	}
	for _, lag := range e.collector.lag.values() {
		if lag != 0 {
			return true
		}
	}
	return false
}

// maxHiddenTime is how long a message can be on its way to a group without showing in the
// group's lag: while it is delayed or a half message, and while it waits for retries.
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

// mayHaveLostCommits reports whether commits or rollbacks may have been lost. Clients send them
// without waiting for an answer, and a new master may not have them. The broker then asks
// about these transactions, as about those that were left open.
func (e *engine) mayHaveLostCommits() bool {
	e.events.mu.Lock()
	struck := len(e.events.faults) > 0
	e.events.mu.Unlock()
	l, _ := e.ledger.Counts()
	return struck || l.Failed+l.Unknown > 0
}

// maxDelay is the longest delay that messages of a producer group can have.
func (e *engine) maxDelay(p *workloads.Producer) (d time.Duration) {
	if p.Delay.Level > 0 {
		d = e.delayLevels[min(p.Delay.Level, len(e.delayLevels)-1)]
	}
	after := random.NewDist(p.Delay.After)
	return max(d, time.Duration(after.UpperBound()*float64(time.Microsecond)))
}

// transactionCheckDelay is how long a broker takes to ask about a half message. It checks at
// intervals for half messages that are old enough, and may miss one the first time. looks
// is the number of checks to allow for; 1 is enough when nothing goes wrong.
func transactionCheckDelay(settings map[string]string, looks int) time.Duration {
	setting := func(key string, normal int64) time.Duration {
		if n, err := strconv.ParseInt(settings[key], 10, 64); err == nil {
			normal = n
		}
		return time.Duration(normal) * time.Millisecond
	}
	return setting("transactionTimeOut", 6_000) + time.Duration(looks)*setting("transactionCheckInterval", 30_000)
}

// firstRetryLevel is the delay level of the first retry; each one after it has the next.
const firstRetryLevel = 3

// totalRetryDelay is how long all retries of a message take that a group fails on.
func (e *engine) totalRetryDelay(c *workloads.Consumer) (d time.Duration) {
	if c.Fail.Share == 0 {
		return 0
	}
	levels, n := e.delayLevels, c.MaxReconsume
	if c.Mode == workloads.Pop {
		levels = payload.DelayLevels("") // the client's, which has those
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
func (e *engine) mayHoldMessages(c *workloads.Consumer) bool {
	d := e.maxHiddenTime(c) + c.Invisible
	return d > 0 && e.elapsed() < e.loadEnd()+d+delayTolerance
}

// pollDeadLetters reads the dead letter queues of groups that fail messages, now and then, in
// the background. Nothing more is expected of a message that is there.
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

// readDeadLetters reads all dead letter queues, each within a bounded time. It returns the groups
// whose queues it could not read to the end: their missing messages do not count as lost.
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

// fetchFinalLag asks how far each group got, after its members have committed. A target that
// died is not asked. Members of a broadcast group keep their offsets themselves: they had
// consumed everything if nothing more came to consumers.
func (e *engine) fetchFinalLag() {
	e.deadLetters.reading.Lock()
	defer e.deadLetters.reading.Unlock()
	e.end.consumedAll = make([]bool, len(e.plan.Consumers))
	if e.end.nodeDeath != nil {
		return
	}
	unread := e.readDeadLetters()
	timeout := e.clock.Now().Add(commitTimeout) // of all groups together
	for g, c := range e.plan.Consumers {
		lag, err := e.awaitCommits(&c, timeout)
		if err != nil {
			e.requestFailed(opQueryLag, err)
		}
		all := lag == 0 // delayed messages are not part of the lag
		if c.Broadcast {
			all = e.end.abortReason == "" && e.end.consumersIdle
		}
		e.end.consumedAll[g] = err == nil && all && !unread[g] && !e.mayHoldMessages(&c)
	}
}

// awaitCommits asks for the lag of a group whose members have left. While there is a lag, it
// asks again, until the time until.
func (e *engine) awaitCommits(c *workloads.Consumer, until time.Time) (lag int64, err error) {
	if e.admin.lag == nil {
		return unknownLag, nil
	}
	for {
		ctx, cancel := context.WithTimeout(context.Background(), lagTimeout)
		lag, err = e.admin.lag.Lag(ctx, e.names.of(c.Name), e.names.of(c.Topic))
		cancel()
		if err != nil || lag == 0 || c.Broadcast || e.end.abortReason != "" || e.clock.Now().After(until) {
			return lag, err
		}
		time.Sleep(commitPollInterval)
	}
}
