package ledger

import (
	"sync"
	"time"
)

// dueStepMillis is the resolution of due times. A step is a Unix time in milliseconds divided by dueStepMillis.
const dueStepMillis = 20

func stepOf(t time.Time) int64 { return t.UnixMilli() / dueStepMillis }

// heldBack counts the outstanding deliveries of a subscriber that are not due yet. Its memory depends on the number
// of steps, not on the number of messages.
//
// Invariants:
//   - byStep has only the steps from current on, and total is the sum of its counts.
//   - current is 0 until the first call of countFrom, and never decreases afterwards.
type heldBack struct {
	mu      sync.Mutex // serializes the workers of an Import
	byStep  map[int64]int64
	current int64
	total   int64
}

// add changes the count of a step, unless that step is already due.
func (h *heldBack) add(step, delta int64) {
	if step < h.current {
		return
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	h.byStep[step] += delta
	h.total += delta
}

// countFrom discards the steps before step, and returns the number of deliveries in the remaining steps.
func (h *heldBack) countFrom(step int64) int64 {
	// The first call begins at the earliest step that is known, instead of counting up from 1970.
	if h.current == 0 {
		h.current = step
		for known := range h.byStep {
			h.current = min(h.current, known)
		}
	}

	for ; h.current < step; h.current++ {
		h.total -= h.byStep[h.current]
		delete(h.byStep, h.current)
	}

	return h.total
}

// holdBack keeps an outstanding message out of the backlog until it is due.
func (s *subscription) holdBack(seq int64, entry *sendEntry) {
	s.subscriber.heldBack.add(entry.dueStep, 1)

	if entry.delayed {
		s.account.hasDelayed = true
	} else {
		// The delivery of a half message does not carry its due time, which endHoldBack needs.
		s.undecided[seq] = entry.dueStep
	}
}

// endHoldBack undoes holdBack for a message that has arrived. A message may arrive before it is due.
func (s *subscription) endHoldBack(receipt *receipt) {
	if step, isHalfMessage := s.undecided[receipt.sequence]; isHalfMessage {
		delete(s.undecided, receipt.sequence)
		s.subscriber.heldBack.add(step, -1)
		return
	}

	// The latency counts from the due time. That is a whole millisecond, so rounding undoes the truncation of the latency.
	if receipt.flags.has(flagDelayed) {
		due := time.UnixMicro(receipt.at/1000 - receipt.latencyMicros).Round(time.Millisecond)
		s.subscriber.heldBack.add(stepOf(due), -1)
	}
}

// Backlog returns how many of a group's Pending.Deliveries are due at now, and how many messages the group has
// received. now must not decrease between calls. The cost depends only on the number of producers.
func (l *Ledger) Backlog(group int, now time.Time) (due, received int64) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachSubscription(group, func(subscription *subscription) {
		due += subscription.countAwaited()
		received += subscription.received
	})

	l.forEachSubscriber(group, func(subscriber *subscriber) {
		due -= subscriber.heldBack.countFrom(stepOf(now))

		if l.consumesOnly() {
			due += subscriber.countUnread()
			received += subscriber.consumption.received
		}
	})

	return max(0, due), received
}
