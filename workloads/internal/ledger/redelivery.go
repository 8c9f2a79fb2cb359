package ledger

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// A repeated delivery is classified by the first of these rules that applies (Ledger.explainRepeat).
//
//   - Retried: the handler failed on the message (RecordHandlerFailure), and no retry has arrived since. Each failure
//     allows one retry. If the message has the same offset as before and the broker does not mark it as a retry, rewinds
//     and events are considered first, and the retry is still expected. A failed message that is neither retried nor in
//     the dead letter queue is missing. A message from another offset that is not marked as a retry was stored twice,
//     and is not a retry.
//   - Replayed: the queue was rewound to this offset or below after the offset had been delivered. Each rewind allows one
//     more delivery. An offset that is not delivered again counts as not replayed, unless the next rewind interrupted the
//     replay. See rewind.go.
//   - Redelivered: the offset lies in the redeliveryWindow of an event (ExpectRedelivery), such as a rebalance or a
//     restart. In a POP group an ack may be lost instead, after which the broker revives the message through the retry
//     topic. Each event allows one such delivery per message. If messages have no offsets, each event allows one repeat of
//     any message within requeueWindow; a second copy that arrives in that time cannot be distinguished from a redelivery.
//     A crash of a member is such an event. A message whose handler it has interrupted is missing until it comes again.
//     A broker that has crashed may also release a held-back message again; see release.go.
//   - Copied: the message comes from another offset, and the client had sent the message again (RecordResend).
//   - Duplicated: none of the above. Any other message that was stored at two offsets is a duplicate.

const (
	// RebalanceWindow is how long after an event the queues of a group may still be reassigned.
	RebalanceWindow = 5 * time.Second
	// MaxEvents is the number of events whose windows a queue keeps.
	MaxEvents = 16

	// commitDelay is how long it may take until a consumer has committed an offset, and the broker has persisted that.
	commitDelay   = 20 * time.Second
	requeueWindow = 30 * time.Second
	reviveDelay   = 10 * time.Second // how late a broker may notice a missing ack

	// clientExpiry is how long a proxy may keep the messages of a crashed member invisible. Java's proxy renews them until
	// the client's heartbeats have been missing for 120 s (channelExpiredTimeout), and looks for such clients every 10 s.
	clientExpiry = 130 * time.Second

	// maxCheckpoints is large enough for the oldest checkpoint to be commitDelay old.
	maxCheckpoints     = 24
	checkpointInterval = time.Second
)

// redeliveryWindow has the offsets lo < offset ≤ hi of a queue, which may have been uncommitted at an event. Consumers
// commit, and brokers persist commits, only every few seconds, so each of these offsets may be delivered once more.
//
// lo is the highest offset that had been received commitDelay before the event, or −1 if the queue had not been read for
// that long. After a rewind, lo is the highest offset that had been replayed by that time. hi is the highest offset
// received up to RebalanceWindow after the event, so the window grows until then.
//
// A rewind is also an event for the messages in progress; see queueState.openRewindWindow.
type redeliveryWindow struct {
	event     int64 // see subscriber.event
	lo, hi    int64
	growUntil int64       // Unix nanoseconds until which hi grows; 0 if it is final
	used      SequenceSet // the offsets whose repeat the window has explained
}

func (w *redeliveryWindow) isGrowing() bool { return w.growUntil > 0 }

// covers reports whether an offset lies in the window. A window that is still growing has no upper bound, because the higher
// offsets of other producers may not have been applied yet.
func (w *redeliveryWindow) covers(offset int64) bool {
	return w.lo < offset && (offset <= w.hi || w.isGrowing())
}

// checkpoint is the position in a queue at a time (Unix nanoseconds).
type checkpoint struct{ at, position int64 }

// ExpectRedelivery records an event, such as a rebalance or a restart, after which the group may receive
// uncommitted messages once more.
func (l *Ledger) ExpectRedelivery(group int, now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	until := now.Add(RebalanceWindow).UnixNano()
	l.beginEvent(group, now, until)
	l.forEachQueue(group, func(subscriber *subscriber, queue *queueState) {
		queue.openWindow(subscriber.event, queue.committedFloor(now.UnixNano()), until)
	})
}

// ExpectCrash records that members of a group are about to crash. It adds to the event of their departure
// (ExpectRedelivery) that the messages which they have popped may come back late.
func (l *Ledger) ExpectCrash(group int, now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachSubscriber(group, func(subscriber *subscriber) {
		if subscriber.isPOP() {
			subscriber.crashedUntil = now.Add(clientExpiry + subscriber.invisibleTime + reviveDelay).UnixNano()
		}
	})
}

// beginEvent starts a new event. Queues that are first read before the time until also get the event's window.
func (l *Ledger) beginEvent(group int, now time.Time, until int64) {
	l.now = max(l.now, now.UnixNano())

	l.forEachSubscriber(group, func(subscriber *subscriber) {
		subscriber.event++
		subscriber.rebalanceUntil = until

		revivalTime := requeueWindow
		if subscriber.isPOP() {
			revivalTime = subscriber.invisibleTime + reviveDelay
		}
		subscriber.reviveUntil = now.Add(revivalTime).UnixNano()
	})
}

// Tick advances the ledger's clock. Call it about once a second.
func (l *Ledger) Tick(now time.Time) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	// Time counts only as far as all generators have reported, or a late journal would find its windows closed.
	recordedUntil := min(now.UnixNano(), l.watermark)
	l.now = max(l.now, recordedUntil)
	l.rotateReleases(now)

	for group := range l.byGroup {
		l.forEachQueue(group, func(_ *subscriber, queue *queueState) {
			queue.closeWindows(recordedUntil)
			queue.takeCheckpoint(now.UnixNano())
		})
	}
}

// recordFirstDelivery records the first delivery of a message, or of an offset.
func (q *queueState) recordFirstDelivery(offset int64) {
	q.highest = max(q.highest, offset)

	// No rewind can replay an offset that was not delivered before it.
	for i := range q.rewinds {
		rewind := &q.rewinds[i]
		isLast := i == len(q.rewinds)-1
		if rewind.from <= offset && (offset < rewind.to || isLast) {
			rewind.fresh.Add(offset)
		}
	}

	// Just after a reset, a first delivery is that of a message which was in progress. It lies ahead of the replay, and
	// must not advance the position.
	if q.growingWindows > 0 {
		wasJustReset := q.extendWindows(offset)
		if wasJustReset {
			return
		}
	}
	q.position = max(q.position, offset)
}

// recordRepeat records a repeated delivery that has a cause.
func (q *queueState) recordRepeat(offset int64) {
	q.position = max(q.position, offset)
	q.extendWindows(offset)
}

// extendWindows extends the growing windows to offset, and reports whether one of them is that of the last reset.
func (q *queueState) extendWindows(offset int64) (wasJustReset bool) {
	for i := range q.windows {
		if window := &q.windows[i]; window.isGrowing() {
			window.hi = max(window.hi, offset)
			wasJustReset = wasJustReset || window.event == q.resetBy
		}
	}
	return wasJustReset
}

// openWindow opens a redelivery window for the offsets after lo, which grows until a time (Unix nanoseconds). It returns nil
// if the queue already has a window for the event, which happens if the queue was first read during the event.
func (q *queueState) openWindow(event, lo, growUntil int64) *redeliveryWindow {
	count := len(q.windows)
	if count > 0 && q.windows[count-1].event == event {
		return nil
	}

	if count == MaxEvents {
		q.windows = slices.Delete(q.windows, 0, 1)
	}

	q.windows = append(q.windows, redeliveryWindow{event: event, lo: lo, hi: q.position, growUntil: growUntil})
	q.countGrowingWindows()
	return &q.windows[len(q.windows)-1]
}

// closeWindows ends the growth of the windows whose time was over before recordedUntil.
func (q *queueState) closeWindows(recordedUntil int64) {
	if q.growingWindows == 0 {
		return
	}

	for i := range q.windows {
		if window := &q.windows[i]; window.growUntil < recordedUntil {
			window.growUntil = 0
		}
	}
	q.countGrowingWindows()
}

func (q *queueState) countGrowingWindows() {
	q.growingWindows = 0
	for i := range q.windows {
		if q.windows[i].isGrowing() {
			q.growingWindows++
		}
	}
}

// takeCheckpoint notes the position in the ring of checkpoints, at most once per checkpointInterval.
func (q *queueState) takeCheckpoint(now int64) {
	if q.checkpointCount > 0 {
		latest := q.checkpoints[(q.checkpointCount-1)%maxCheckpoints]
		if now-latest.at < int64(checkpointInterval) {
			return
		}
	}

	q.checkpoints[q.checkpointCount%maxCheckpoints] = checkpoint{at: now, position: q.position}
	q.checkpointCount++
}

// committedFloor returns the highest offset that has certainly been committed, or -1.
func (q *queueState) committedFloor(now int64) int64 {
	floor := int64(-1)
	for _, checkpoint := range q.checkpoints[:min(q.checkpointCount, maxCheckpoints)] {
		if checkpoint.at <= now-int64(commitDelay) {
			floor = max(floor, checkpoint.position)
		}
	}
	return floor
}

// cause is why an offset was delivered again.
type cause uint8

const (
	causeNone cause = iota
	causeRewind
	causePendingRewind // a rewind whose target offset is not known yet
	causeEvent
)

// takeCause finds and counts the cause of a repeated offset, and marks the cause as used for this offset, because each
// rewind or event explains only one repeat. It tries rewinds from newest to oldest, and then events from oldest to newest.
func (q *queueState) takeCause(offset int64) cause {
	last := len(q.rewinds) - 1
	for i := last; i >= 0; i-- {
		rewind := &q.rewinds[i]
		if !rewind.takeReplay(offset) {
			continue
		}

		if i == last {
			rewind.position = offset
		}

		// The replays of a pending rewind are counted by completeRewind, which knows which of them were replays.
		if rewind.pending {
			return causePendingRewind
		}
		q.replayed++
		return causeRewind
	}

	for i := range q.windows {
		if window := &q.windows[i]; window.covers(offset) && window.used.Add(offset) {
			q.redelivered++
			return causeEvent
		}
	}

	return causeNone
}

// takeRevival reports whether an ack that was lost at the last event explains a repeated delivery. The repeat may be a
// delivery without an offset, a POP delivery through the retry topic, or another attempt in an ordered POP group. Each
// event explains one repeat per message.
func (s *subscription) takeRevival(seq, now int64) bool {
	until := s.subscriber.reviveUntil
	if now >= max(until, s.subscriber.crashedUntil) {
		return false
	}

	// After a new event, each message may be revived again.
	if s.revivedUntil != until {
		s.revivedUntil = until
		s.revived = SequenceSet{}
	}

	return s.revived.Add(seq)
}

// recordHandlerFailure allows one more retry of a message, and makes the run wait for it unless the message is dead.
func (s *subscription) recordHandlerFailure(seq int64) {
	isFirstAllowance := s.retryAllowed.Add(seq)
	if !isFirstAllowance {
		s.furtherRetries[seq]++
	}

	s.awaitRepeat(seq)
}

// recordInterruption makes the run wait for a message whose handler a crash has ended. It does not if an event has already
// repeated the message, because another member may then have finished and committed it. queue may be nil.
func (s *subscription) recordInterruption(queue *queueState, receipt *receipt) {
	hasRepeated := func(w redeliveryWindow) bool { return w.used.Has(receipt.location.Offset) }
	wasRedelivered := queue != nil && slices.ContainsFunc(queue.windows, hasRepeated)
	if !wasRedelivered && !s.revived.Has(receipt.sequence) {
		s.awaitRepeat(receipt.sequence)
	}
}

// awaitRepeat makes the run wait for another delivery of a message, unless the message is dead.
func (s *subscription) awaitRepeat(seq int64) {
	becamePending := s.pendingRetries.Add(seq)
	if becamePending && !s.dead.Has(seq) {
		s.account.pendingRetries++
	}
}

// endPendingRetry stops waiting for the retry of a message that has been delivered again.
func (s *subscription) endPendingRetry(seq int64) {
	wasPending := s.pendingRetries.Remove(seq)
	if wasPending && !s.dead.Has(seq) {
		s.account.pendingRetries--
	}
}

// takeRetry consumes one allowed retry of a message, and reports whether a retry was allowed.
func (s *subscription) takeRetry(seq int64) bool {
	switch s.furtherRetries[seq] {
	case 0:
		return s.retryAllowed.Remove(seq)
	case 1:
		delete(s.furtherRetries, seq)
	default:
		s.furtherRetries[seq]--
	}
	return true
}

// RecordDeadLetter records that a message is in the group's dead letter queue, so that the message does not count as
// lost. A dead letter that is not as it was sent counts as corrupt. Messages of other runs are ignored.
func (l *Ledger) RecordDeadLetter(group int, message *driver.Received) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	id, isOwn := payload.SentBy(l.run, message)
	if !isOwn || id.Sequence < 0 {
		return
	}

	for _, subscriber := range l.byGroup[group] {
		subscription := l.subscriptionOf(id.Producer, subscriber)
		if subscription == nil || !subscription.dead.Add(id.Sequence) {
			continue
		}

		// No retry will follow, so the run must not wait for one.
		account := subscription.account
		if subscription.pendingRetries.Has(id.Sequence) {
			account.pendingRetries--
		}

		// A delivery may already have shown that the message is corrupt.
		origin := &l.config.Producers[id.Producer].Origin
		isIntact := origin.VerifyDeadLetter(message)
		if !isIntact && account.altered.Add(id.Sequence) {
			account.corrupt++
			l.noteStore.young.addReceived(noteStored, int64(refOf(id.Producer, id.Sequence)), message, origin)
			l.addViolation(subscription.subscriber.messageViolation(results.KindCorrupt, id.Producer, id.Sequence))
		}
	}
}
