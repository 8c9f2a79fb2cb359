package load

import (
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

// catchUpTracker measures how the backlog at the start of a phase shrinks. Consumers have caught up when no
// more messages are outstanding than were acknowledged in the last second, or than may be in transit.
type catchUpTracker struct {
	phases          []*results.CatchUp // nil for a phase that began without a backlog
	phase           int
	from            time.Duration // start of the current phase
	receivedAtStart int64

	acked   [50]int64 // ring of the acknowledged totals over the last second
	samples int
}

const (
	progressInterval   = 20 * time.Millisecond
	inTransitAllowance = 100  // messages
	minBacklog         = 1000 // messages; a smaller backlog is not tracked
)

func newCatchUpTracker(phases int) *catchUpTracker {
	return &catchUpTracker{phases: make([]*results.CatchUp, phases), phase: -1}
}

// observe takes a sample in phase i. It is called every progressInterval.
func (f *catchUpTracker) observe(i int, now time.Duration, l *results.Ledger, outstanding int64) {
	lastSecond := l.Acked - f.acked[f.samples%len(f.acked)]
	f.acked[f.samples%len(f.acked)] = l.Acked
	f.samples++
	inTransit := max(inTransitAllowance, lastSecond)
	if i != f.phase {
		f.phase, f.from, f.receivedAtStart = i, now, l.Received
		if outstanding >= minBacklog && outstanding > inTransit {
			f.phases[i] = &results.CatchUp{Backlog: outstanding, Millis: -1}
		}
	}
	c := f.phases[i]
	if c == nil || c.Millis >= 0 {
		return
	}
	c.Received = l.Received - f.receivedAtStart
	if d := now - f.from; d > 0 {
		c.Rate = results.PerSecond(c.Received, d)
	}
	if outstanding <= inTransit {
		c.Millis = (now - f.from).Milliseconds()
	}
}

// trackProgress samples the backlog and ticks the ledger once a second.
func (e *engine) trackProgress() {
	now := e.elapsed()
	if now < 0 || len(e.plan.Consumers) == 0 || len(e.phases) == 0 {
		return
	}
	e.expectRedeliveryAfterDisconnect(now)
	l, st := e.ledger.Progress()
	e.catchUp.observe(e.phaseAt(now), now, &l, e.backlog(st))
	if e.ticks++; e.ticks%int(time.Second/progressInterval) == 0 {
		e.ledger.Tick(e.clock.Now())
	}
}

// rebalanceAfterRestart is how long rebalancing may last after a broker restart: clients send a heartbeat every
// 30 s and rebalance every 20 s.
const rebalanceAfterRestart = time.Minute

// expectRedeliveryAfterDisconnect allows redeliveries during and after a broken connection. The brokers of an
// external cluster may be restarted without an event in the plan.
func (e *engine) expectRedeliveryAfterDisconnect(now time.Duration) {
	since := e.now().UnixNano() - e.lastDisconnect.Load()
	windowOver := e.redeliveryExpectedAt == 0 || now-e.redeliveryExpectedAt >= ledger.RebalanceWindow
	if since < int64(rebalanceAfterRestart) && len(e.plan.Faults()) == 0 && windowOver {
		e.redeliveryExpectedAt = now
		e.expectRedelivery()
	}
}

// dueTimeStep is the resolution of notYetDue.
const dueTimeStep = 20 * time.Millisecond

// notYetDue counts expected deliveries that are not due yet, and so are not part of the backlog.
type notYetDue struct {
	mu           sync.Mutex
	due          map[int64]int64 // by steps since start
	start        time.Time
	elapsedSteps int64
	sum          int64 // of due
}

func newNotYetDue(start time.Time) *notYetDue {
	return &notYetDue{due: map[int64]int64{}, start: start}
}

func (k *notYetDue) add(due time.Time, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if step := int64(due.Sub(k.start) / dueTimeStep); step >= k.elapsedSteps {
		k.due[step] += int64(n)
		k.sum += int64(n)
	}
}

func (k *notYetDue) count(now time.Time) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	for end := int64(now.Sub(k.start) / dueTimeStep); k.elapsedSteps < end; k.elapsedSteps++ {
		k.sum -= k.due[k.elapsedSteps]
		delete(k.due, k.elapsedSteps)
	}
	return k.sum
}

// trackNotYetDue counts the n deliveries of a message that the broker holds back: a delayed message until it is
// due, and an undecided half message until the broker must have checked it.
func (e *engine) trackNotYetDue(m *driver.Message, n int, now time.Time) {
	switch due := payload.DueTime(m, e.delayLevels); {
	case m.DelayLevel > 0:
		e.notYetDue.add(due, n)
	case !due.IsZero(): // by the target's clock
		e.notYetDue.add(due.Add(-e.targetClock.skew), n)
	case m.Transaction == driver.TxUnknown:
		e.notYetDue.add(now.Add(transactionCheckDelay(e.cfg.Broker, 1)), n)
	}
}

// backlog returns the number of deliveries that are due and outstanding.
func (e *engine) backlog(st ledger.Pending) int64 {
	notYetDue := e.notYetDue.count(e.clock.Now())
	for _, r := range e.remotes {
		notYetDue += r.journal.notYetDue.Load()
	}
	return max(0, st.Deliveries-notYetDue)
}

// countExpected implements ledger.Config.OnExpected.
func (e *engine) countExpected(g int, intended int64, delayed bool) {
	phase := e.phaseAt(time.Duration(intended - e.start.UnixNano()))
	e.expected.At(phase, g).Add(1)
	if delayed {
		e.delayed.At(phase, g).Add(1)
	}
}
