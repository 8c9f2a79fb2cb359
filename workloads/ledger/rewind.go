package ledger

import (
	"math"
	"time"

	"rmqbench/workloads/driver"
)

// BeginRewind records that the group is about to be set to another place. Call it before the
// request to the broker, because members may begin the replay before the answer comes, and
// call rewound afterwards.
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

// openRewindWindow begins the window of a rewind. It is for the messages that members were
// working on: they come for the first time after the rewind, and may have lower offsets
// than others that are done.
func (q *queueState) openRewindWindow(event, until int64, unsharded bool) {
	lo := max(-1, q.highest-maxOvertaking)
	if !q.openWindow(event, lo, until, unsharded) {
		return
	}
	w := &q.windows[len(q.windows)-1]
	for from, to := range q.received.RangesFrom(lo + 1) {
		w.used.AddRange(from, to) // no member was working on it: only the rewind can bring it again
	}
}

// EndRewind records where each queue of the group was set to, and where the group stood
// before, as far as known. Messages from the new offset on that had been received should
// come again. If the new offset is further ahead, the skipped messages are not expected any
// more. A queue that is not in set was not changed.
func (l *Ledger) EndRewind(group int, set map[driver.Queue]int64, was map[driver.Queue]driver.Position) {
	l.eventMu.Lock()
	defer l.eventMu.Unlock()
	for _, i := range l.byGroup[group] {
		for at := range set { // also queues from which nothing was received: messages may be skipped there
			l.queueOf(l.subscribers[i], l.brokerIndex(at.Broker), at.ID, false)
		}
		l.subscribers[i].endRewind()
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
		from := to // where it stood; for a queue that another generator reads, only the broker knows
		if p, known := was[at]; known && p.Committed >= 0 {
			from = p.Committed
		} else if l.unsharded {
			from = q.highest + 1
		}
		q.unskip(to)
		q.skipped.AddRange(from, to)
	})
}

func (v *subscriber) endRewind() {
	v.Lock()
	defer v.Unlock()
	v.pendingRewind = 0
}

// completeRewind completes the pending rewind with its offset. Lower offsets that came again
// in the meantime were not replayed: members were still working on them.
func (q *queueState) completeRewind(to int64) {
	n := len(q.rewinds)
	if n == 0 || !q.rewinds[n-1].pending {
		return
	}
	r := &q.rewinds[n-1]
	r.from, r.pending = to, false
	for _, early := range rangesWithin(&r.replayed, 0, to) {
		for o := early[0]; o < early[1]; o++ {
			r.replayed.Remove(o)
			q.classifyRepeat(o)
		}
	}
	q.replayed += r.replayed.Len()
}

// classifyRepeat counts a delivery of an offset that had been delivered before.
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

// rangesWithin lists the ranges of from ≤ i < to that are in a set. The caller may then change
// the set.
func rangesWithin(s *SequenceSet, from, to int64) (out [][2]int64) {
	for a, b := range s.RangesFrom(from) {
		if a >= to {
			break
		}
		out = append(out, [2]int64{a, min(b, to)})
	}
	return out
}

// resetPosition records that the group is at offset to again: its commits of higher offsets no
// longer hold.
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

// unskip expects messages again that an earlier rewind had skipped, from offset on.
func (q *queueState) unskip(offset int64) {
	for _, again := range rangesWithin(&q.skipped, offset, math.MaxInt64) {
		for o := again[0]; o < again[1]; o++ {
			q.skipped.Remove(o)
		}
	}
}

// ReplayProgress returns how many messages should come again after the group's last rewind, and how
// many have.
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
