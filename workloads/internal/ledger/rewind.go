package ledger

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const (
	// maxRewinds is the number of rewinds that a queue keeps. Of older rewinds, it keeps only the counts.
	maxRewinds = 8
	// rewindWindow is how long a group may take to begin its replay.
	rewindWindow = 30 * time.Second
	// replayGrace is how long messages in progress may still arrive after a replay has begun.
	replayGrace = 2 * time.Second
)

// rewind is a reset of one queue. The offsets from ≤ offset < to that were delivered before should be delivered again.
//
// Invariants:
//   - to is one past the highest offset that had been received when the rewind began. If from is not below to, nothing
//     is to be replayed.
//   - A rewind is pending from Ledger.BeginRewind to Ledger.EndRewind. from is 0 in that time, so that any repeat counts as
//     a replay until queueState.completeRewind corrects that.
type rewind struct {
	event    int64 // see subscriber.event; not saved
	from, to int64
	pending  bool
	// position is the offset that was replayed last, until the next rewind. The highest replayed offset would say too much,
	// because a delivery that was in progress at the rewind, or that comes after the next, looks like a replay.
	position int64
	replayed SequenceSet
	fresh    SequenceSet // first delivered after the rewind, including offsets beyond to
}

func (r *rewind) covers(offset int64) bool { return r.from <= offset && offset < r.to }

// takeReplay reports whether the rewind explains a repeat of an offset, which it does only once.
func (r *rewind) takeReplay(offset int64) bool {
	return r.covers(offset) && !r.fresh.Has(offset) && r.replayed.Add(offset)
}

// BeginRewind records that the group's offsets are about to be reset. Call it before the request to the broker,
// because the replay may begin before the response arrives, and call EndRewind afterwards.
func (l *Ledger) BeginRewind(group int, now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	// The held receipts precede the rewind, and must not be taken for its replay.
	l.applyRound(true)

	until := now.Add(rewindWindow).UnixNano()
	l.beginEvent(group, now, until)
	l.forEachSubscriber(group, func(subscriber *subscriber) { subscriber.pendingRewind = subscriber.event })

	l.forEachQueue(group, func(subscriber *subscriber, queue *queueState) {
		queue.openRewindWindow(subscriber.event, until)

		// The offsets of the retry topic are not reset.
		if !queue.isRetry {
			queue.addRewind(subscriber.event)
		}
	})
}

// openRewindWindow opens the window for the messages that are in progress at a rewind. They are first received after the
// rewind, and then replayed. These are the messages among the last maxOvertaking offsets that have not been received, and
// the messages received until the replay begins or rewindWindow is over.
func (q *queueState) openRewindWindow(event, growUntil int64) {
	lo := max(-1, q.highest-maxOvertaking)
	window := q.openWindow(event, lo, growUntil)
	if window == nil {
		return
	}

	// What was already received is not in progress, so only the rewind itself may repeat it.
	addRanges(&window.used, q.received.RangesFrom(lo+1))
}

// addRewind adds a pending rewind, unless the queue has it already because it was first read during the event.
func (q *queueState) addRewind(event int64) {
	if last := q.lastRewind(); last != nil && last.event == event {
		return
	}

	if len(q.rewinds) == maxRewinds {
		q.notReplayed += q.countNotReplayed(0, true)
		q.rewinds = slices.Delete(q.rewinds, 0, 1)
	}

	q.rewinds = append(q.rewinds, rewind{event: event, to: q.highest + 1, pending: true})
}

// lastRewind returns the latest rewind of the queue, or nil.
func (q *queueState) lastRewind() *rewind {
	if len(q.rewinds) == 0 {
		return nil
	}
	return &q.rewinds[len(q.rewinds)-1]
}

// EndRewind records the new offset of each queue (targets) and, as far as known, the previous positions. Received
// messages from the new offset on are expected again. Messages that a forward reset skips are no longer expected. Queues
// that are not in targets are unchanged.
func (l *Ledger) EndRewind(group int, targets map[driver.Queue]int64, previous map[driver.Queue]driver.Position) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	// Messages may also be skipped in a queue that was never read, so each queue needs a state.
	l.forEachSubscriber(group, func(subscriber *subscriber) {
		for name := range targets {
			l.queueByName(subscriber, name)
		}
		subscriber.pendingRewind = 0
	})

	l.forEachQueue(group, func(subscriber *subscriber, queue *queueState) {
		if queue.isRetry {
			return
		}

		// A queue that was not reset continues where it was, so nothing is to be replayed.
		next := queue.highest + 1
		target, wasReset := targets[queue.name()]
		if !wasReset {
			l.completeRewind(subscriber, queue, next)
			return
		}

		l.completeRewind(subscriber, queue, target)
		queue.resetPosition(target, l.now)

		// Messages below the highest one may not have been consumed yet, which only the committed offset shows.
		if position, isKnown := previous[queue.name()]; isKnown && position.Committed >= 0 {
			next = position.Committed
		}
		queue.recordSkip(next, target)
		subscriber.hasSkipped = subscriber.hasSkipped || next < target
	})

	l.forEachSubscription(group, (*subscription).excuseSkippedMessages)
}

// completeRewind sets the target of the pending rewind, if there is one.
func (l *Ledger) completeRewind(subscriber *subscriber, q *queueState, target int64) {
	rewind := q.lastRewind()
	if rewind == nil || !rewind.pending {
		return
	}

	rewind.from = target
	rewind.pending = false

	// The repeats below the target were taken for replays while the target was not known. They need another cause.
	for offset := range eachNumber(rewind.replayed.copyRange(0, target).Ranges()) {
		rewind.replayed.Remove(offset)
		if q.takeCause(offset) == causeNone {
			q.duplicated++
			l.addViolation(subscriber.offsetViolation(results.KindDuplicated, q, offset))
		}
	}

	q.replayed += rewind.replayed.Len()
}

// resetPosition records that the group is back at the offset target, unless that is a reset forwards.
func (q *queueState) resetPosition(target, now int64) {
	if target > q.position {
		return
	}

	q.position = target - 1
	if rewind := q.lastRewind(); rewind != nil {
		q.resetBy = rewind.event
	}

	// The commits of higher offsets are void. The reset is itself a commit, so its checkpoint is dated back to count at once.
	q.checkpoints[0] = checkpoint{at: now - int64(commitDelay), position: q.position}
	q.checkpointCount = 1
}

// recordSkip records that the group has jumped from one offset to another, in either direction.
func (q *queueState) recordSkip(from, target int64) {
	// What an earlier rewind has skipped is expected again if it now lies ahead of the group.
	for offset := range eachNumber(q.skipped.copyRange(target, math.MaxInt64).Ranges()) {
		q.skipped.Remove(offset)
	}

	q.skipped.AddRange(from, target)
}

// excuseSkippedMessages decides again, after a rewind, which of the outstanding messages the run need not wait for.
func (s *subscription) excuseSkippedMessages() {
	s.sentAtRewind = new(s.account.nextSequence)
	s.excused = SequenceSet{}
	if !s.subscriber.hasSkipped || s.filterUnknown {
		return
	}

	for seq, ackedAt := range s.account.locations.All() {
		s.excuseIfSkipped(seq, ackedAt)
	}
}

// excuseIfSkipped stops waiting for an acknowledged message if a rewind has skipped its location.
func (s *subscription) excuseIfSkipped(seq int64, ackedAt location) {
	queue := s.subscriber.queueTable.get(tableKey(ackedAt.Broker, ackedAt.Queue, false))
	if queue == nil || !s.isMissing(seq) {
		return
	}

	// Even a lookup changes a SequenceSet, and other workers may be using this one.
	queue.Lock()
	defer queue.Unlock()

	if queue.skipped.Has(ackedAt.Offset) {
		s.excused.Add(seq)
	}
}

// awaitsReplay reports whether the last rewind of q, which may be nil, covers an offset and has not replayed it yet.
func (q *queueState) awaitsReplay(offset int64) bool {
	if q == nil {
		return false
	}

	rewind := q.lastRewind()
	return rewind != nil && rewind.covers(offset) && !rewind.replayed.Has(offset)
}

// beginReplay shortens the window of the last rewind: once the replay has begun, the messages that were in
// progress have nearly all arrived.
func (q *queueState) beginReplay(now int64) {
	if q.growingWindows == 0 {
		return
	}

	event := q.lastRewind().event
	for i := range q.windows {
		if window := &q.windows[i]; window.event == event && window.isGrowing() {
			window.growUntil = min(window.growUntil, now+int64(replayGrace))
		}
	}
}

// ReplayProgress returns how many messages the group's last rewind should replay, and how many it has replayed.
func (l *Ledger) ReplayProgress(group int) (expected, replayed int64) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachQueue(group, func(_ *subscriber, queue *queueState) {
		rewind := queue.lastRewind()
		if rewind == nil || rewind.pending {
			return
		}

		replayed += rewind.replayed.Len()
		expected += rewind.replayed.Len() + queue.countNotReplayed(len(queue.rewinds)-1, true)
	})

	return expected, replayed
}

// countNotReplayed counts the offsets that forEachNotReplayed visits.
func (q *queueState) countNotReplayed(i int, consumedAll bool) (count int64) {
	q.forEachNotReplayed(i, consumedAll, func(int64) { count++ })
	return count
}

// forEachNotReplayed calls visit for each offset that rewind i should have replayed by now, but has not.
func (q *queueState) forEachNotReplayed(i int, consumedAll bool, visit func(offset int64)) {
	rewind := &q.rewinds[i]
	if rewind.pending {
		return
	}

	// A replay that was interrupted by the next rewind, or is still under way, owes only the offsets that it has passed.
	begin, end := rewind.from, rewind.to
	hasEnded := i == len(q.rewinds)-1 && consumedAll
	if !hasEnded {
		begin, end = q.passedByReplay(i)
	}

	for offset := range eachNumber(q.received.RangesFrom(begin)) {
		if offset >= end {
			return
		}
		if !rewind.replayed.Has(offset) && !rewind.fresh.Has(offset) {
			visit(offset)
		}
	}
}

// passedByReplay returns the offsets begin ≤ offset < end that the replay of rewind i has certainly passed.
func (q *queueState) passedByReplay(i int) (begin, end int64) {
	rewind := &q.rewinds[i]
	lowest := rewind.replayed.lowest()
	if lowest < 0 {
		return 0, 0
	}

	// The few deliveries that were in progress at the rewind look like replays too, and may be far ahead of the target. So
	// the offsets below the lowest replay count as passed only once the replays outnumber them.
	begin = lowest
	if rewind.replayed.Len() > lowest-rewind.from {
		begin = rewind.from
	}

	// The latest offsets may still be in progress, except for those below the target of the next rewind.
	end = rewind.position - maxOvertaking
	if i+1 < len(q.rewinds) && !q.rewinds[i+1].pending {
		end = max(end, min(rewind.position, q.rewinds[i+1].from))
	}

	return begin, min(end, rewind.to)
}
