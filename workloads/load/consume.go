package load

import (
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

// handle accounts for a message, records its latency, and then works on it for as long
// as the plan says. It returns an error when the plan says that this message fails.
func (m *member) handle(r *driver.Received) error {
	m.rest()
	now := m.g.e.clock.Now()
	failed := m.account(r, now)
	w := <-m.workers
	w.work(m.slow, m.left)
	m.workers <- w
	if failed {
		return errFailed
	}
	return nil
}

// account tells ledger and recorder about a delivery. failed reports whether the plan
// says that this consumer fails on it.
func (m *member) account(r *driver.Received, now time.Time) (failed bool) {
	e := m.g.e
	id, d := e.ledger.RecordDelivery(m.view, r)
	switch d {
	case ledger.Foreign:
		return false
	case ledger.First:
		m.record(id, r, now)
		e.faultMonitor.RecordDelivery(m.g.index, id.Intended, r, now)
	case ledger.Replayed:
		m.g.replay.CompareAndSwap(0, now.UnixNano())
	}
	if m.g.c.Fail.Share > 0 && payload.ShouldFail(m.g.c.Fail, e.plan.Seed, m.g.index, id, r.Attempt) {
		e.ledger.RecordHandlerFailure(m.view, id)
		return true
	}
	return false
}

// record records the first delivery of a message: the time since it should have been sent
// or, for a delayed message, the difference from when it was due.
func (m *member) record(id payload.Identity, r *driver.Received, now time.Time) {
	e := m.g.e
	at := time.Duration(id.Intended - e.start.UnixNano())
	phase := e.phaseAt(at)
	completedIn := e.completionPhase(phase, now)
	if id.Due == 0 {
		m.lane.RecordReceive(phase, completedIn, len(r.Body), now.Sub(e.start)-at)
		return
	}
	late := now.Sub(e.start) - time.Duration(id.Due*int64(time.Millisecond)-e.start.UnixNano()) + e.targetClock.shared
	if late < -e.targetClock.blur {
		e.ledger.RecordEarly(m.view, id, r)
	}
	m.lane.RecordDelayed(phase, completedIn, len(r.Body), late)
}

// worker simulates the processing of messages by sleeping. Sleeps end late, so each one
// is shortened by what the last one took too long. That keeps the rate right.
type worker struct {
	sampler *random.Sampler
	timer   *time.Timer
	debt    time.Duration
}

func (w *worker) work(factor float64, leave <-chan struct{}) {
	d := time.Duration(w.sampler.Next() * factor * float64(time.Microsecond))
	if d <= 0 || d <= w.debt {
		w.debt -= max(0, d)
		return
	}
	begin := time.Now()
	w.timer.Reset(d - w.debt)
	select {
	case <-w.timer.C:
	case <-leave:
		w.timer.Stop()
	}
	w.debt += time.Since(begin) - d
}

// rest waits while the group is paused.
func (m *member) rest() {
	for {
		if d := m.g.pause(m.g.e.clock.Now()); d <= 0 || !sleep(d, m.left) {
			return
		}
	}
}

// pause returns how much longer the group is paused, by an event or by its regular
// pauses.
func (g *group) pause(now time.Time) time.Duration {
	d := time.Unix(0, g.paused.Load()).Sub(now)
	every := g.c.Pause
	if every.Period <= 0 {
		return d
	}
	at := now.Sub(g.e.start) - g.e.measuredFrom() - g.firstPause
	if at >= 0 && at%every.Period < every.For && now.Sub(g.e.start) < g.e.loadEnd() {
		d = max(d, every.For-at%every.Period)
	}
	return d
}
