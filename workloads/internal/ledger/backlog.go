package ledger

import (
	"sync"
	"time"
)

// dueStepMillis is the resolution of due times. A step is a Unix time in milliseconds divided by dueStepMillis.
const dueStepMillis = 20

// heldBack counts the outstanding deliveries of a subscriber that are not due yet. Its memory depends on the number
// of steps, not on the number of messages.
type heldBack struct {
	mu           sync.Mutex // serializes the workers of an Import
	byStep       map[int64]int64
	current, sum int64 // byStep has only the steps from current on
}

func (h *heldBack) add(step, n int64) {
	if step >= h.current {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.byStep[step] += n
		h.sum += n
	}
}

// countFrom discards the steps before step, and returns the number of deliveries in the remaining steps.
func (h *heldBack) countFrom(step int64) int64 {
	if h.current == 0 {
		h.current = step
		for earlier := range h.byStep {
			h.current = min(h.current, earlier)
		}
	}

	for ; h.current < step; h.current++ {
		h.sum -= h.byStep[h.current]
		delete(h.byStep, h.current)
	}

	return h.sum
}

func (v *subscription) holdBack(seq int64, e *sendEntry) {
	v.account.hasDelayed = v.account.hasDelayed || e.delayed
	v.subscriber.heldBack.add(e.dueStep, 1)
	if !e.delayed { // the delivery of a half message does not carry its due time
		v.undecided[seq] = e.dueStep
	}
}

// endHoldBack undoes holdBack for a message that has arrived. A message may arrive before it is due.
func (v *subscription) endHoldBack(e *receipt) {
	if step, ok := v.undecided[e.sequence]; ok {
		delete(v.undecided, e.sequence)
		v.subscriber.heldBack.add(step, -1)
	} else if e.flags.has(flagDelayed) {
		due := time.UnixMicro(e.at/1000 - e.latencyMicros).Round(time.Millisecond)
		v.subscriber.heldBack.add(due.UnixMilli()/dueStepMillis, -1)
	}
}

// Backlog returns how many of a group's Pending.Deliveries are due at now, and how many messages the group has
// received. now must not decrease between calls. The cost depends only on the number of producers.
func (l *Ledger) Backlog(group int, now time.Time) (due, received int64) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachSubscription(group, func(v *subscription) {
		due = due + v.outstanding - v.excused.Len()
		received = received + v.received
	})

	for _, i := range l.byGroup[group] {
		due -= l.subscribers[i].heldBack.countFrom(now.UnixMilli() / dueStepMillis)
		if v := l.subscribers[i]; l.consumesOnly() {
			due = due + v.countUnread()
			received = received + v.consumption.received
		}
	}

	return max(0, due), received
}
