package ledger

import (
	"slices"
	"time"

	"rmqbench/results"
)

// Two questions classify a delivery: whether the subscriber has received the message before (isFirstDelivery), and whether
// it has received anything from that offset before (offsetSeenBefore).
//
//	               new offset                         offset seen before
//	new message    the usual case                     two messages at one offset (a conflict)
//	known message  a retry, or a second stored copy   a replay, a redelivery or a duplicate
//
// A delivery without a queue or an offset counts as coming from a new offset.

// recordDelivery records the delivery of a message of this run. queue may be nil.
//
// isPastWatermark means that earlier receipts may still arrive (see import.go). If those could change the meaning of this
// receipt, recordDelivery returns false, and must be called for it again in a later round.
func (w *worker) recordDelivery(subscription *subscription, queue *queueState, receipt *receipt, isPastWatermark bool) bool {
	seq := receipt.sequence

	// The message is counted at once, even if its checks have to wait: no earlier receipt can undo that it has arrived.
	isFirstDelivery := subscription.seen.Add(seq)
	if isFirstDelivery {
		w.countFirstDelivery(subscription, receipt)
	}

	switch {
	case !isPastWatermark:
		// If the checks of the first delivery were postponed, they are made on this receipt, which is the earliest.
		isFirstDelivery = isFirstDelivery || subscription.unverified.Remove(seq)
	case isFirstDelivery && subscription.dependsOnEarlierReceipts(receipt):
		subscription.unverified.Add(seq)
		return false
	case !isFirstDelivery && !subscription.isCertainReplay(queue, receipt):
		return false
	}

	if receipt.flags.has(flagCorrupt) {
		subscription.account.corrupt++
		subscription.account.altered.Add(seq)
		w.reportViolation(results.KindCorrupt, receipt)
	}

	offsetSeenBefore := false
	if queue != nil && receipt.location.hasOffset() {
		offsetSeenBefore = w.recordOffset(subscription, queue, receipt, isFirstDelivery)
	}

	isDuplicate := false
	if isFirstDelivery {
		w.checkFirstLocation(subscription, seq, receipt.topicLocation(), offsetSeenBefore)
		if subscription.order != nil {
			w.checkOrder(subscription, queue, receipt)
		}
	} else {
		w.checkRepeatedLocation(subscription, seq, receipt.topicLocation(), offsetSeenBefore)
		isDuplicate = !w.explainRepeat(subscription, queue, receipt, offsetSeenBefore)
	}

	mayBeReleasedAgain := subscription.wasHeldBack(receipt) || subscription.subscriber.isPOP()
	if !isDuplicate && !offsetSeenBefore && mayBeReleasedAgain {
		subscription.released.record(seq)
	}

	if queue != nil && queue.needsFetchCheck(receipt) {
		w.checkFetch(queue, receipt, offsetSeenBefore && isDuplicate)
	}
	return true
}

// recordOffset records the offset of a delivery in its queue, and reports whether the subscriber had received it before.
func (w *worker) recordOffset(subscription *subscription, queue *queueState, receipt *receipt, isFirstDelivery bool) bool {
	wasSeen := !queue.received.Add(receipt.location.Offset)
	if isFirstDelivery || !wasSeen {
		queue.recordFirstDelivery(receipt.location.Offset)
	}
	if queue.isRetry && !wasSeen && subscription.subscriber.maxReconsume > 0 {
		w.checkRetryLimit(subscription, receipt)
	}
	return wasSeen
}

// dependsOnEarlierReceipts reports whether the checks of a first delivery need all earlier receipts. The order check compares
// the delivery with them. A retry normally follows a delivery from the topic, which another generator may not have reported
// yet, and which is the one to check.
func (s *subscription) dependsOnEarlierReceipts(receipt *receipt) bool {
	return s.order != nil || receipt.isRetry()
}

// isCertainReplay reports whether a repeated delivery is the replay that the last rewind is waiting for. The cause of any
// other repeat may be in an earlier receipt, such as the failure of a handler. A replay must not overtake the postponed
// checks of its first delivery either.
func (s *subscription) isCertainReplay(queue *queueState, receipt *receipt) bool {
	return !receipt.isRetry() && queue.awaitsReplay(receipt.location.Offset) && !s.unverified.Has(receipt.sequence)
}

// countFirstDelivery counts a first delivery, and reports it to Config.OnFirst.
func (w *worker) countFirstDelivery(subscription *subscription, receipt *receipt) {
	account := subscription.account
	seq := receipt.sequence

	subscription.received++
	subscription.highest = max(subscription.highest, seq)
	if account.hasFilter && seq < maxTracked {
		account.receivedByAny.Add(seq)
	}

	// The worker's own FirstDelivery is filled in, because a new one would escape to the heap through the callback.
	delivery := &w.firstDelivery
	delivery.Group = subscription.subscriber.group
	delivery.Phase = int(receipt.phase)
	delivery.Broker = w.brokers[receipt.location.Broker]
	delivery.At = receipt.at
	delivery.Latency = time.Duration(receipt.latencyMicros) * time.Microsecond
	delivery.Delayed = receipt.flags.has(flagDelayed)
	delivery.Bytes = int(receipt.bytes)
	delivery.Priority = receipt.priority

	switch {
	case !account.acked.Has(seq):
		w.countUnackedDelivery(subscription, receipt)
	case !subscription.filterUnknown:
		// The message was outstanding, so this undoes subscription.awaitDelivery.
		subscription.outstanding--
		if subscription.subscriber.hasSkipped {
			subscription.excused.Remove(seq)
		}
		if delivery.Delayed || len(subscription.undecided) > 0 {
			subscription.endHoldBack(receipt)
		}
	}

	if delivery.Delayed && delivery.Latency < -w.config.EarlyTolerance {
		account.tooEarly++
		w.reportViolation(results.KindEarly, receipt)
	}

	if w.config.OnFirst != nil {
		w.config.OnFirst(delivery)
	}
}

// countUnackedDelivery counts the first delivery of a message whose send has no result yet, or was not acknowledged.
func (l *Ledger) countUnackedDelivery(subscription *subscription, receipt *receipt) {
	subscription.unacknowledged++

	// The location is filled in by checkFirstLocation, which may have to wait for the watermark.
	delivery := unresolvedDelivery{
		location: noLocation,
		at:       receipt.at,
		phase:    receipt.phase,
		delayed:  receipt.flags.has(flagDelayed),
	}
	l.resolveDelivery(subscription, receipt.sequence, delivery)

	if subscription.account.rolledBack.Has(receipt.sequence) {
		l.reportViolation(results.KindVisible, receipt)
	}
}

// explainRepeat counts a repeated delivery by its cause, and reports whether a cause was found. It applies the rules at the
// top of redelivery.go. queue may be nil, unless offsetSeenBefore is set.
func (l *Ledger) explainRepeat(subscription *subscription, queue *queueState, receipt *receipt, offsetSeenBefore bool) bool {
	seq := receipt.sequence

	// The failure of the handler may be in entries that never arrived.
	if receipt.isRetry() && l.abandoned {
		subscription.recordHandlerFailure(seq)
	}

	if !subscription.pendingRetries.Has(seq) {
		subscription.succeeded.Add(seq)
	}

	// A second stored copy of the message is not its retry, so a retry is still expected after it.
	isFromNewOffset := queue != nil && receipt.location.hasOffset() && !offsetSeenBefore
	isStoredCopy := isFromNewOffset && !receipt.isRetry()
	if !isStoredCopy {
		subscription.endPendingRetry(seq)
	}

	// Rewinds and events come first, so that a redelivery does not use up the retry, which may still follow.
	isExpectedRetry := receipt.isRetry() && subscription.retryAllowed.Has(seq)
	if offsetSeenBefore && !isExpectedRetry && l.explainByEvent(queue, receipt) {
		return true
	}

	if !isStoredCopy && subscription.takeRetry(seq) {
		subscription.retried++
		subscription.released.recordRetry(seq, offsetSeenBefore)
		return true
	}

	// The window of an event cannot explain a message without an offset, or one that a POP group gets again as a retry.
	mayBeRevived := !receipt.location.hasOffset() || (receipt.isRetry() && subscription.subscriber.isPOP())
	if mayBeRevived && queue != nil && subscription.takeRevival(seq, l.now) {
		queue.redelivered++
		return true
	}

	if isFromNewOffset && subscription.wasHeldBack(receipt) && subscription.released.takeCopy(seq, l.faults) {
		queue.redelivered++
		return true
	}

	// A copy is counted as a duplicate too, because its resend may be reported later. The summary subtracts the copies.
	subscription.duplicated++
	if !offsetSeenBefore && subscription.recordCopy(seq) {
		return true
	}

	l.reportViolation(results.KindDuplicated, receipt)
	return false
}

// explainByEvent reports whether a rewind or another event explains a repeated offset, and if so counts the repeat.
func (l *Ledger) explainByEvent(queue *queueState, receipt *receipt) bool {
	offset := receipt.location.Offset
	wasAwaited := queue.awaitsReplay(offset)

	cause := queue.takeCause(offset)
	if cause == causeNone {
		return false
	}

	queue.recordRepeat(offset)
	if cause == causeRewind {
		queue.beginReplay(l.now)
	}

	// Only the replay of the last rewind is reported. A message that was in progress at that rewind may be the replay of an
	// earlier one.
	isReplayOfLastRewind := wasAwaited && !queue.awaitsReplay(offset)
	if isReplayOfLastRewind && l.config.OnReplay != nil {
		l.config.OnReplay(l.subscribers[receipt.subscriber].group, receipt.at)
	}
	return true
}

// recordForeign counts a message that the subscriber should not have received. queue may be nil.
func (l *Ledger) recordForeign(queue *queueState, receipt *receipt) {
	// The message occupies an offset all the same, which must not count as skipped.
	if queue != nil && l.subscribers[receipt.subscriber].contiguous {
		queue.foreign.Add(receipt.location.Offset)
	}
	if queue != nil && queue.needsFetchCheck(receipt) {
		l.checkFetch(queue, receipt, false)
	}

	kind := l.countForeign(receipt.flags)

	// A message with the identity of a producer of this run is a violation even in a shared topic: it was never sent.
	isOfOtherSender := kind == results.KindForeign && receipt.producer < 0
	if isOfOtherSender && slices.Contains(l.config.SharedTopics, l.subscribers[receipt.subscriber].topic) {
		return
	}
	l.reportViolation(kind, receipt)
}

// countForeign counts a delivery that belongs to no subscription, and returns the kind of violation as which it counts.
func (s *state) countForeign(flags receiptFlags) (kind string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case flags.has(flagMisrouted):
		s.misrouted++
		return results.KindMisrouted
	case flags.has(flagCorrupt):
		s.corrupt++
		return results.KindCorrupt
	default:
		s.foreign++
		return results.KindForeign
	}
}
