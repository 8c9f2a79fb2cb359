package load

import (
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

// catchUpTracker watches how a backlog shrinks. Consumers that are behind at the start of a
// phase have caught up when no more messages are outstanding than the target acknowledged
// in the last second, or so few that they may just be on their way.
type catchUpTracker struct {
	phases          []*results.CatchUp // nil for a phase that began without a backlog
	phase           int                // the current one
	from            time.Duration      // its start
	receivedAtStart int64              // received when it began

	acked   [50]int64 // acknowledged in all, at the last looks
	samples int
}

const (
	progressInterval   = 20 * time.Millisecond
	inTransitAllowance = 100  // that are on their way to a consumer which keeps up
	minBacklog         = 1000 // outstanding at the start of a phase
)

func newCatchUpTracker(phases int) *catchUpTracker {
	return &catchUpTracker{phases: make([]*results.CatchUp, phases), phase: -1}
}

// observe is called each progressInterval with how things stand in phase i.
func (f *catchUpTracker) observe(i int, now time.Duration, l *results.Ledger, outstanding int64) {
	lastSecond := l.Acked - f.acked[f.samples%len(f.acked)]
	f.acked[f.samples%len(f.acked)] = l.Acked
	f.samples++
	onTheWay := max(inTransitAllowance, lastSecond)
	if i != f.phase {
		f.phase, f.from, f.receivedAtStart = i, now, l.Received
		if outstanding >= minBacklog && outstanding > onTheWay {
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
	if outstanding <= onTheWay {
		c.Millis = (now - f.from).Milliseconds()
	}
}

// trackProgress checks how far consumers are behind, and tells the ledger the time once a second.
// Of several generators none knows what the consumers of the others have received.
func (e *engine) trackProgress() {
	now := e.elapsed()
	if now < 0 || len(e.plan.Consumers) == 0 || len(e.phases) == 0 {
		return
	}
	if !e.sharded() {
		e.expectRedeliveryAfterDisconnect(now)
		l, st := e.ledger.Counts()
		e.catchUp.observe(e.phaseAt(now), now, &l, e.backlog(st))
	}
	if e.ticks++; e.ticks%int(time.Second/progressInterval) == 0 {
		e.ledger.Tick(e.clock.Now())
	}
}

// rebalanceAfterRestart is how long members may take queues from each other after a broker was restarted: clients
// send it a heartbeat every half minute, and share their queues anew every twenty seconds.
const rebalanceAfterRestart = time.Minute

// expectRedeliveryAfterDisconnect has the ledger expect second deliveries while a connection is broken, and for a while after
// it. Somebody may restart the brokers of an external cluster: no event of the plan tells that.
func (e *engine) expectRedeliveryAfterDisconnect(now time.Duration) {
	since := e.now().UnixNano() - e.lastDisconnect.Load()
	if since < int64(rebalanceAfterRestart) && len(e.plan.Faults()) == 0 && (e.redeliveryExpectedAt == 0 || now-e.redeliveryExpectedAt >= ledger.RebalanceWindow) {
		e.redeliveryExpectedAt = now
		e.expectRedelivery()
	}
}

// dueTimeStep is the step in which due times are counted.
const dueTimeStep = 20 * time.Millisecond

// notYetDue counts deliveries of acknowledged messages that are not due yet. Consumers are not
// behind with them.
type notYetDue struct {
	mu           sync.Mutex
	due          map[int64]int64 // by steps since start
	start        time.Time
	elapsedSteps int64 // steps that have passed
	sum          int64 // of due
}

func newNotYetDue(start time.Time) *notYetDue {
	return &notYetDue{due: map[int64]int64{}, start: start}
}

// add adds n deliveries that are due at a time.
func (k *notYetDue) add(due time.Time, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if step := int64(due.Sub(k.start) / dueTimeStep); step >= k.elapsedSteps {
		k.due[step] += int64(n)
		k.sum += int64(n)
	}
}

// count returns how many deliveries are kept at now.
func (k *notYetDue) count(now time.Time) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	for end := int64(now.Sub(k.start) / dueTimeStep); k.elapsedSteps < end; k.elapsedSteps++ {
		k.sum -= k.due[k.elapsedSteps]
		delete(k.due, k.elapsedSteps)
	}
	return k.sum
}

// trackNotYetDue counts n deliveries of a message, acknowledged at now, if the broker keeps it for
// later. With several generators it does nothing, because none of them knows the backlog. A
// half message that was left open counts as kept until the broker must have asked about it.
func (e *engine) trackNotYetDue(m *driver.Message, n int, now time.Time) {
	if e.sharded() {
		return
	}
	switch due := payload.DueTime(m, e.delayLevels); {
	case m.DelayLevel > 0:
		e.notYetDue.add(due, n)
	case !due.IsZero(): // by the target's clock
		e.notYetDue.add(due.Add(-e.targetClock.skew), n)
	case m.Transaction == driver.TxUnknown:
		e.notYetDue.add(now.Add(transactionCheckDelay(e.cfg.Broker, 1)), n)
	}
}

// backlog returns by how many deliveries the consumers are behind.
func (e *engine) backlog(st ledger.Pending) int64 {
	return max(0, st.Deliveries-e.notYetDue.count(e.clock.Now()))
}

// countExpected counts a message that consumer group g should receive.
func (e *engine) countExpected(g int, intended int64, delayed bool) {
	phase := e.phaseAt(time.Duration(intended - e.start.UnixNano()))
	e.expected.At(phase, g).Add(1)
	if delayed {
		e.delayed.At(phase, g).Add(1)
	}
}
