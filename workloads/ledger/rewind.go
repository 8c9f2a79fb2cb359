package ledger

import (
	"iter"
	"math"
	"time"

	"rmqbench/workloads/driver"
)

// BeginRewind records that the group's offsets are about to be reset. Call it before the request to the broker,
// because the replay may begin before the response arrives, and call EndRewind afterwards.
func (l *Ledger) BeginRewind(group int, now time.Time) {
	l.eventMu.Lock()
	defer l.eventMu.Unlock()
	until := now.Add(rewindWindow).UnixNano()
	l.beginEvent(group, now, until, true)
	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		q.openRewindWindow(v.event, until, l.unsharded)
		n := len(q.rewinds)
		if q.retry || n > 0 && q.rewinds[n-1].event == v.event {
			return // not rewound, or first read during the rewind
		}
		if n == maxRewinds {
			q.notReplayed += q.countNotReplayed(0, true, nil)
			q.rewinds = append(q.rewinds[:0], q.rewinds[1:]...)
		}
		q.rewinds = append(q.rewinds, rewind{event: v.event, to: q.highest + 1, pending: true})
	})
}

// openRewindWindow opens the window for the messages that were in progress at a rewind. They are first received
// after it, and may have lower offsets than messages that are done.
func (q *queueState) openRewindWindow(event, until int64, unsharded bool) {
	lo := max(-1, q.highest-maxOvertaking)
	if !q.openWindow(event, lo, until, unsharded) {
		return
	}
	w := &q.windows[len(q.windows)-1]
	union(&w.used, q.received.RangesFrom(lo+1)) // not in progress, so only the rewind can repeat them
}

// EndRewind records the new offset of each queue (set) and, as far as known, the previous positions (was).
// Received messages from the new offset on are expected again. Messages that a reset forward skips are no
// longer expected. Queues that are not in set are unchanged.
func (l *Ledger) EndRewind(group int, set map[driver.Queue]int64, was map[driver.Queue]driver.Position) {
	l.eventMu.Lock()
	defer l.eventMu.Unlock()
	for _, i := range l.byGroup[group] {
		v := l.subscribers[i]
		for at := range set { // messages may also be skipped in a queue that was never read
			l.queueOf(v, l.brokerIndex(at.Broker), at.ID, false)
		}
		v.Lock()
		v.pendingRewind = 0
		v.Unlock()
	}
	l.forEachQueue(group, func(_ *subscriber, q *queueState) {
		if q.retry {
			return
		}
		at := driver.Queue{Broker: q.broker, ID: int32(q.id)}
		to, ok := set[at]
		if !ok {
			q.completeRewind(q.highest + 1)
			return
		}
		q.completeRewind(to)
		q.resetPosition(to, l.now.Load())
		from := to // the previous position; only the broker knows it if another generator reads the queue
		if p, known := was[at]; known && p.Committed >= 0 {
			from = p.Committed
		} else if l.unsharded {
			from = q.highest + 1
		}
		for offset := range eachNumber(copyWithin(&q.skipped, to, math.MaxInt64)) { // skipped by an earlier rewind
			q.skipped.Remove(offset)
		}
		q.skipped.AddRange(from, to)
	})
}

// completeRewind sets the target of the pending rewind. Lower offsets that were repeated in the meantime were
// in progress, not replayed, and are reclassified.
func (q *queueState) completeRewind(to int64) {
	n := len(q.rewinds)
	if n == 0 || !q.rewinds[n-1].pending {
		return
	}
	r := &q.rewinds[n-1]
	r.from, r.pending = to, false
	for offset := range eachNumber(copyWithin(&r.replayed, 0, to)) {
		r.replayed.Remove(offset)
		q.classifyRepeat(offset)
	}
	q.replayed += r.replayed.Len()
}

func (q *queueState) classifyRepeat(offset int64) {
	switch q.takeCause(offset) {
	case Replayed:
		q.replayed++
	case Redelivered:
		q.redelivered++
	default:
		q.duplicated++
	}
}

// copyWithin returns the ranges of s within [from, to) from a copy, so that the caller may modify s.
func copyWithin(s *SequenceSet, from, to int64) iter.Seq2[int64, int64] {
	part := new(SequenceSet)
	for a, b := range s.RangesFrom(from) {
		part.AddRange(a, min(b, to))
	}
	return part.Ranges()
}

// resetPosition records that the group is back at offset to, which voids its higher commits.
func (q *queueState) resetPosition(to, now int64) {
	if to > q.position {
		return
	}
	q.position = to - 1
	if n := len(q.rewinds); n > 0 {
		q.resetBy = q.rewinds[n-1].event
	}
	q.checkpoints[0], q.checkpointCount = checkpoint{now - int64(commitDelay), q.position}, 1
}

// ReplayProgress returns how many messages the group's last rewind should replay, and how many it has replayed.
func (l *Ledger) ReplayProgress(group int) (expected, replayed int64) {
	l.forEachQueue(group, func(_ *subscriber, q *queueState) {
		n := len(q.rewinds)
		if n == 0 || q.rewinds[n-1].pending {
			return
		}
		r := &q.rewinds[n-1]
		replayed += r.replayed.Len()
		expected += r.replayed.Len() + q.countNotReplayed(n-1, true, nil)
	})
	return expected, replayed
}
