package ledger

import (
	"iter"
	"math"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// A repeated delivery is classified by the first of these rules that applies.
//
//   - Retried: the handler failed on the message (RecordHandlerFailure), and no retry has arrived since. Each failure
//     allows one retry. If the message has the same offset as before and the broker does not mark it as a retry, rewinds
//     and events are considered first, and the retry is still expected. A failed message that is never retried is lost,
//     unless the message is in the dead letter queue or the group had not consumed everything. A message from another
//     offset that is not marked as a retry was stored twice, and is not a retry.
//   - Replayed: the queue was rewound to this offset or below after the offset had been delivered. Each rewind allows one
//     more delivery. An offset that is not delivered again counts as not replayed, unless the next rewind interrupted the
//     replay.
//   - Redelivered: the offset lies in the window of an event (ExpectRedelivery), such as a rebalance or a restart.
//     Consumers commit, and brokers persist commits, only every few seconds, so each event allows one redelivery of the
//     offsets lo < offset ≤ hi. lo is the highest offset that had been received commitDelay before the event, or −1 if
//     the queue had not been read for that long. After a rewind, lo is the highest offset that had been replayed by that
//     time. hi is the highest offset received up to RebalanceWindow after the event. A rewind is also an event for the
//     messages in progress. These are the messages among the last maxOvertaking offsets that had not been received, and
//     the messages received until the replay begins or rewindWindow is over. In a POP group an ack may be lost, after
//     which the broker revives the message through the retry topic. Each event allows one such delivery per message. If
//     messages have no offsets, each event allows one repeat of any message within requeueWindow; a second copy that
//     arrives in that time cannot be distinguished from a redelivery.
//   - Copied: the message comes from another offset, and the client had sent the message again (RecordResend).
//   - Duplicated: none of the above. Any other message that was stored at two offsets is a duplicate.
//
// The ledger keeps the windows of the last MaxEvents events and the last maxRewinds rewinds. For older rewinds, the
// ledger keeps only the counts.
const (
	commitDelay     = 20 * time.Second
	RebalanceWindow = 5 * time.Second
	rewindWindow    = 30 * time.Second
	requeueWindow   = 30 * time.Second
	reviveDelay     = 10 * time.Second // how late a broker may notice a missing ack
	replayGrace     = 2 * time.Second  // how long messages in progress may still arrive after a replay has begun
	MaxEvents       = 16
	maxRewinds      = 8
	// maxCheckpoints is large enough for the oldest checkpoint to be commitDelay old.
	maxCheckpoints     = 24
	checkpointInterval = time.Second
)

// checkpoint is the position in a queue at a time (Unix nanoseconds).
type checkpoint struct{ at, position int64 }

// recordFirst records the first delivery of a message, or of an offset.
func (q *queueState) recordFirst(offset int64) {
	if offset < 0 {
		return
	}

	for i := range q.rewinds {
		if r := &q.rewinds[i]; r.from <= offset && (offset < r.to || i == len(q.rewinds)-1) {
			r.fresh.Add(offset)
		}
	}

	q.highest = max(q.highest, offset)
	if q.growing == 0 || !q.extendWindows(offset) {
		q.position = max(q.position, offset)
	}
}

// recordRepeat records a repeated delivery that has a cause.
func (q *queueState) recordRepeat(offset int64) {
	q.position = max(q.position, offset)
	q.extendWindows(offset)
}

// extendWindows extends the growing windows to offset. inProgress reports that a rewind has just reset the queue: first
// deliveries then belong to messages that were in progress, and must not advance the position.
func (q *queueState) extendWindows(offset int64) (inProgress bool) {
	for i := range q.windows {
		if w := &q.windows[i]; w.growUntil > 0 {
			w.hi = max(w.hi, offset)
			inProgress = inProgress || w.event == q.resetBy
		}
	}
	return inProgress
}

// openWindow opens a redelivery window for the offsets after lo. The window grows until the time until (Unix
// nanoseconds). openWindow returns false if the queue already has a window for the event, which happens if the queue was
// first read during the event.
func (q *queueState) openWindow(event, lo, until int64) bool {
	n := len(q.windows)
	if n > 0 && q.windows[n-1].event == event {
		return false
	}
	if n == MaxEvents {
		q.windows = append(q.windows[:0], q.windows[1:]...)
	}

	q.windows = append(q.windows, redeliveryWindow{event: event, lo: lo, hi: q.position, growUntil: until})
	q.countGrowing()
	return true
}

func (q *queueState) countGrowing() {
	q.growing = 0
	for i := range q.windows {
		if q.windows[i].growUntil > 0 {
			q.growing++
		}
	}
}

// advanceClock closes the windows that expired before recordedUntil, and takes a checkpoint once per checkpointInterval.
func (q *queueState) advanceClock(now, recordedUntil int64) {
	if q.growing > 0 {
		for i := range q.windows {
			if q.windows[i].growUntil < recordedUntil {
				q.windows[i].growUntil = 0
			}
		}
		q.countGrowing()
	}

	if q.checkpointCount > 0 && now-q.checkpoints[(q.checkpointCount-1)%maxCheckpoints].at < int64(checkpointInterval) {
		return
	}

	q.checkpoints[q.checkpointCount%maxCheckpoints] = checkpoint{now, q.position}
	q.checkpointCount++
}

// committedFloor returns the highest offset that has certainly been committed, or -1.
func (q *queueState) committedFloor(now int64) int64 {
	lo := int64(-1)
	for i := max(0, q.checkpointCount-maxCheckpoints); i < q.checkpointCount; i++ {
		if m := q.checkpoints[i%maxCheckpoints]; m.at <= now-int64(commitDelay) {
			lo = max(lo, m.position)
		}
	}
	return lo
}

// beginReplay shortens the window of the last rewind: once the replay has begun, the messages that were in
// progress have nearly all arrived.
func (q *queueState) beginReplay(now int64) {
	if q.growing == 0 {
		return
	}

	event := q.rewinds[len(q.rewinds)-1].event
	for i := range q.windows {
		if w := &q.windows[i]; w.event == event && w.growUntil > 0 {
			w.growUntil = min(w.growUntil, now+int64(replayGrace))
		}
	}
}

// forEachQueue calls f for every queue of the group.
func (l *Ledger) forEachQueue(group int, f func(v *subscriber, q *queueState)) {
	for _, i := range l.byGroup[group] {
		v := l.subscribers[i]
		for q := range v.queueTable.all {
			f(v, q)
		}
	}
}

// Tick advances the ledger's clock. Call it about once a second.
func (l *Ledger) Tick(now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	recordedUntil := min(now.UnixNano(), l.watermark)
	l.now = max(l.now, recordedUntil)
	for g := range l.byGroup {
		l.forEachQueue(g, func(_ *subscriber, q *queueState) { q.advanceClock(now.UnixNano(), recordedUntil) })
	}
}

// ExpectRedelivery records an event, such as a rebalance or a restart, after which the group may receive
// uncommitted messages once more.
func (l *Ledger) ExpectRedelivery(group int, now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	l.beginEvent(group, now, now.Add(RebalanceWindow).UnixNano(), false)
	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		q.openWindow(v.event, q.committedFloor(now.UnixNano()), now.Add(RebalanceWindow).UnixNano())
	})
}

// allowRevive reports whether an ack that was lost at the last event explains a repeated delivery. The repeat may be a
// delivery without an offset, a POP delivery through the retry topic, or another attempt in an ordered POP group. Each
// event explains one repeat per message.
func (v *subscription) allowRevive(sequence, now int64) bool {
	until := v.subscriber.reviveUntil
	if now >= until {
		return false
	}
	if v.allowedUntil != until {
		v.allowedUntil = until
		v.allowedRedeliveries = SequenceSet{}
	}

	return v.allowedRedeliveries.Add(sequence)
}

// beginEvent starts a new event. Queues that are first read before the time until also get the event's window.
func (l *Ledger) beginEvent(group int, now time.Time, until int64, rewinding bool) {
	l.now = max(l.now, now.UnixNano())

	for _, i := range l.byGroup[group] {
		v := l.subscribers[i]
		v.event++
		v.rebalanceUntil = until

		if v.invisibleTime > 0 {
			v.reviveUntil = now.Add(v.invisibleTime + reviveDelay).UnixNano()
		} else {
			v.reviveUntil = now.Add(requeueWindow).UnixNano()
		}

		if rewinding {
			v.pendingRewind = v.event
		}
	}
}

func (v *subscription) recordHandlerFailure(seq int64) {
	v.allowRetry(seq)
	if v.pendingRetries.Add(seq) && !v.dead.Has(seq) {
		v.account.pendingRetries++
	}
}

// RecordDeadLetter records that a message is in the group's dead letter queue, so that the message does not count as
// lost. A dead letter that is not as it was sent counts as corrupt. Messages of other runs are ignored.
func (l *Ledger) RecordDeadLetter(group int, r *driver.Received) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	id, own := payload.SentBy(l.run, r)
	if !own || id.Sequence < 0 {
		return
	}

	for _, sub := range l.byGroup[group] {
		v := l.subscriptionOf(id.Producer, sub)
		if v == nil || !v.dead.Add(id.Sequence) {
			continue
		}

		if v.pendingRetries.Has(id.Sequence) {
			v.account.pendingRetries--
		}
		if !l.config.Producers[id.Producer].Origin.VerifyDeadLetter(r) && v.account.altered.Add(id.Sequence) {
			v.account.corrupt++
			l.addViolation(v.subscriber.messageViolation(results.KindCorrupt, id.Producer, id.Sequence))
		}
	}
}

// cause is why an offset was delivered again.
type cause uint8

const (
	causeNone cause = iota
	causeRewind
	causePendingRewind // a rewind whose target offset is not known yet
	causeEvent
)

// awaitsReplay reports whether the last rewind of q, which may be nil, covers an offset.
func (q *queueState) awaitsReplay(offset int64) bool {
	if q == nil || len(q.rewinds) == 0 {
		return false
	}
	r := &q.rewinds[len(q.rewinds)-1]
	return r.from <= offset && offset < r.to && !r.replayed.Has(offset)
}

// takeCause finds and counts the cause of a repeated offset, and marks the cause as used for this offset, because each
// rewind or event explains only one repeat. It tries rewinds from newest to oldest, and then events from oldest to
// newest. A window that is still growing has no upper bound, because the higher offsets of other producers may not have
// been applied yet.
func (q *queueState) takeCause(offset int64) cause {
	for i := len(q.rewinds) - 1; i >= 0; i-- {
		r := &q.rewinds[i]
		if r.from <= offset && offset < r.to && !r.fresh.Has(offset) && r.replayed.Add(offset) {
			if i == len(q.rewinds)-1 {
				r.position = offset
			}
			if r.pending {
				return causePendingRewind
			}
			q.replayed++
			return causeRewind
		}
	}

	for i := range q.windows {
		if w := &q.windows[i]; w.lo < offset && (offset <= w.hi || w.growUntil > 0) && w.used.Add(offset) {
			q.redelivered++
			return causeEvent
		}
	}

	return causeNone
}

// BeginRewind records that the group's offsets are about to be reset. Call it before the request to the broker,
// because the replay may begin before the response arrives, and call EndRewind afterwards.
func (l *Ledger) BeginRewind(group int, now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.applyRound(true) // the held receipts precede the rewind
	until := now.Add(rewindWindow).UnixNano()
	l.beginEvent(group, now, until, true)

	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		q.openRewindWindow(v.event, until)
		n := len(q.rewinds)
		if q.isRetry || (n > 0 && q.rewinds[n-1].event == v.event) {
			return // not rewound, or first read during the rewind
		}
		if n == maxRewinds {
			q.notReplayed += q.countNotReplayed(0, true, nil)
			q.rewinds = append(q.rewinds[:0], q.rewinds[1:]...)
		}

		q.rewinds = append(q.rewinds, rewind{event: v.event, to: q.highest + 1, pending: true})
	})
}

// openRewindWindow opens the window for the messages that were in progress at a rewind. These messages are first received
// after the rewind, and may have lower offsets than messages that were already received.
func (q *queueState) openRewindWindow(event, until int64) {
	lo := max(-1, q.highest-maxOvertaking)
	if !q.openWindow(event, lo, until) {
		return
	}
	w := &q.windows[len(q.windows)-1]
	addRanges(&w.used, q.received.RangesFrom(lo+1)) // already received, so only the rewind can repeat these offsets
}

// EndRewind records the new offset of each queue (set) and, as far as known, the previous positions (was). Received
// messages from the new offset on are expected again. Messages that a forward reset skips are no longer expected. Queues
// that are not in set are unchanged.
func (l *Ledger) EndRewind(group int, set map[driver.Queue]int64, was map[driver.Queue]driver.Position) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for _, i := range l.byGroup[group] {
		v := l.subscribers[i]
		for at := range set { // messages may also be skipped in a queue that was never read
			l.queueOf(v, internBroker(&l.brokers, at.Broker), at.ID, false)
		}
		v.pendingRewind = 0
	}

	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		if q.isRetry {
			return
		}

		at := driver.Queue{Broker: q.broker, ID: int32(q.id)}
		to, ok := set[at]
		if !ok {
			q.completeRewind(q.highest + 1)
			return
		}

		q.completeRewind(to)
		q.resetPosition(to, l.now)
		from := q.highest + 1 // the previous position
		if p, known := was[at]; known && p.Committed >= 0 {
			from = p.Committed
		}

		for offset := range eachNumber(copyWithin(&q.skipped, to, math.MaxInt64)) { // skipped by an earlier rewind
			q.skipped.Remove(offset)
		}

		q.skipped.AddRange(from, to)
		v.hasSkipped = v.hasSkipped || from < to
	})

	l.forEachSubscription(group, func(v *subscription) {
		v.sentAtRewind = new(v.account.nextSequence)
		v.excused = (SequenceSet{})
		if v.subscriber.hasSkipped && !v.filterUnknown {
			for seq, at := range v.account.locations.All() {
				v.excuseIfSkipped(seq, at)
			}
		}
	})
}

// excuseIfSkipped stops waiting for an acknowledged message if a rewind has skipped its location.
func (v *subscription) excuseIfSkipped(seq int64, at location) {
	if q := v.subscriber.queueTable.get(tableKey(at.Broker, at.Queue, false)); q != nil && v.isMissing(seq) {
		q.Lock()
		defer q.Unlock()
		if q.skipped.Has(at.Offset) {
			v.excused.Add(seq)
		}
	}
}

// completeRewind sets the target of the pending rewind. Lower offsets that were repeated in the meantime were
// in progress, not replayed, and are reclassified.
func (q *queueState) completeRewind(to int64) {
	n := len(q.rewinds)
	if n == 0 || !q.rewinds[n-1].pending {
		return
	}

	r := &q.rewinds[n-1]
	r.from = to
	r.pending = false

	for offset := range eachNumber(copyWithin(&r.replayed, 0, to)) {
		r.replayed.Remove(offset)
		q.duplicated += boolToInt(q.takeCause(offset) == causeNone)
	}

	q.replayed += r.replayed.Len()
}

// copyWithin returns the ranges of s within [from, to) from a copy, so that the caller may modify s.
func copyWithin(s *SequenceSet, from, to int64) iter.Seq2[int64, int64] {
	part := new(SequenceSet)
	for a, b := range s.RangesFrom(from) {
		part.AddRange(a, min(b, to))
	}
	return part.Ranges()
}

// resetPosition records that the group is back at offset to, which invalidates the group's commits of higher offsets.
func (q *queueState) resetPosition(to, now int64) {
	if to > q.position {
		return
	}

	q.position = to - 1
	if n := len(q.rewinds); n > 0 {
		q.resetBy = q.rewinds[n-1].event
	}

	q.checkpoints[0] = checkpoint{now - int64(commitDelay), q.position}
	q.checkpointCount = 1
}

// ReplayProgress returns how many messages the group's last rewind should replay, and how many it has replayed.
func (l *Ledger) ReplayProgress(group int) (expected, replayed int64) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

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
