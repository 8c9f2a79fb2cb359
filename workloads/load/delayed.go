package load

import (
	"sync"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

// keptStep is the step in which due times are counted.
const keptStep = 20 * time.Millisecond

// kept counts deliveries of acknowledged messages that are not due yet. Consumers are not
// behind with them.
type kept struct {
	mu    sync.Mutex
	due   map[int64]int64 // by steps since start
	start time.Time
	over  int64 // steps that have passed
	sum   int64 // of due
}

func newKept(start time.Time) *kept { return &kept{due: map[int64]int64{}, start: start} }

// until adds n deliveries that are due at a time.
func (k *kept) until(due time.Time, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if step := int64(due.Sub(k.start) / keptStep); step >= k.over {
		k.due[step] += int64(n)
		k.sum += int64(n)
	}
}

// count returns how many deliveries are kept at now.
func (k *kept) count(now time.Time) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	for end := int64(now.Sub(k.start) / keptStep); k.over < end; k.over++ {
		k.sum -= k.due[k.over]
		delete(k.due, k.over)
	}
	return k.sum
}

// keep counts n deliveries of a message, acknowledged at now, if the broker keeps it for
// later. With several generators it does nothing, because none of them knows the backlog. A
// half message that was left open counts as kept until the broker must have asked about it.
func (e *engine) keep(m *driver.Message, n int, now time.Time) {
	if e.sharded() {
		return
	}
	switch due := payload.DueTime(m, e.levels); {
	case m.DelayLevel > 0:
		e.kept.until(due, n)
	case !due.IsZero(): // by the target's clock
		e.kept.until(due.Add(-e.targetClock.skew), n)
	case m.Transaction == driver.TxUnknown:
		e.kept.until(now.Add(longestCheck(e.cfg.Broker, 1)), n)
	}
}

// backlog returns by how many deliveries the consumers are behind.
func (e *engine) backlog(st ledger.Pending) int64 {
	return max(0, st.Deliveries-e.kept.count(e.clock.Now()))
}

// promised counts a message that consumer group g should receive.
func (e *engine) promised(g int, intended int64, delayed bool) {
	phase := e.phaseAt(time.Duration(intended - e.start.UnixNano()))
	e.expected.At(phase, g).Add(1)
	if delayed {
		e.delayed.At(phase, g).Add(1)
	}
}
