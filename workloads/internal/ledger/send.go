package ledger

import (
	"time"

	"rmqbench/results"
)

// The result of a send and the first delivery of its message arrive in either order, because a consumer may get the
// message before the producer gets the response. Whichever comes second settles the message:
//
//   - If the acknowledgement comes first, the message is outstanding until worker.countFirstDelivery counts it.
//   - If the delivery comes first, it counts as received at once. It waits in subscription.awaitingResult until recordAck
//     or recordUnacked learns what became of the send.

// unresolvedDelivery is a first delivery whose send has no result yet.
type unresolvedDelivery struct {
	location location // with which the acknowledgement is to be compared, or noLocation
	at       int64    // Unix nanoseconds
	phase    uint8
	delayed  bool
	notified bool // Config.OnExpected was called
}

// applySendEntry applies an entry to each of its messages.
func (l *Ledger) applySendEntry(account *account, entry *sendEntry) {
	end := entry.sequence + int64(entry.count)
	if entry.kind == kindSent {
		account.recordSend(entry.sequence, int64(entry.count))
		account.sentInPhase(entry.phase).AddRange(entry.sequence, end)
		return
	}

	ackedAt := entry.location
	for seq := entry.sequence; seq < end; seq++ {
		switch entry.kind {
		case kindAcked:
			l.recordAck(account, entry, seq, ackedAt)
			if ackedAt.hasOffset() { // The messages of a batch have consecutive offsets.
				ackedAt.Offset++
			}
		case kindResent:
			account.resends++
			account.resent.add(seq)
		case kindFiltered:
			l.subscriptionOf(int(entry.producer), int(entry.subscriber)).filterOut(seq)
		case kindChecked:
			account.checks++
		case kindOtherID:
			l.recordCorruptOnce(account, seq)
		case kindRolledBack:
			l.recordUnacked(account, seq, &account.rolledBack)
			account.lastRollbackStep = max(account.lastRollbackStep, entry.dueStep)
		case kindUnknown:
			l.recordUnacked(account, seq, &account.unknown)
		default:
			l.recordUnacked(account, seq, &account.failed)
		}
	}
}

// LastRollbackDue returns by when the brokers must have checked the last undecided transaction that is to be rolled back,
// in a topic with consumers. Until then, its message may still become visible. The result is before the run if there is none.
func (l *Ledger) LastRollbackDue() time.Time {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	var step int64
	for _, account := range l.accounts {
		if len(account.subscriptions) > 0 {
			step = max(step, account.lastRollbackStep)
		}
	}

	return time.UnixMilli(step * dueStepMillis)
}

// recordSend records count messages from the sequence number first on. They may lie beyond numbers that were left out, or
// fill such numbers in later.
func (a *account) recordSend(first, count int64) {
	next := max(a.nextSequence, first+count)
	newNumbers := next - a.nextSequence

	a.unsent += newNumbers - count
	a.nextSequence = next
}

// sentInPhase returns the set of the messages that were sent in a phase.
func (a *account) sentInPhase(phase uint8) *SequenceSet {
	for len(a.byPhase) <= int(phase) {
		a.byPhase = append(a.byPhase, SequenceSet{})
	}
	return &a.byPhase[phase]
}

// filterOut records that the subscriber should not receive a message. A delivery alone does not always show that: the
// filter may be SQL, or the message may be corrupt.
func (s *subscription) filterOut(seq int64) {
	s.seen.Add(seq)
	s.highest = max(s.highest, seq)
	s.filteredOut.Add(seq)

	// A set without holes takes no memory.
	if s.subscriber.timesProcessing {
		s.processed.Add(seq)
	}
}

// recordAck records that a broker has acknowledged one message of an entry.
func (l *Ledger) recordAck(account *account, entry *sendEntry, seq int64, ackedAt location) {
	isNew := account.acked.Add(seq)
	if !isNew {
		return
	}

	isTracked := account.tracksLocation(seq)
	if isTracked && ackedAt.hasOffset() {
		l.checkConflict(account, seq, ackedAt, "", false)
	}

	var isSubscribed bool
	var needsLocation bool // The location of some first delivery has yet to be compared with ackedAt.
	for i := range account.subscriptions {
		subscription := &account.subscriptions[i]

		if subscription.isMissing(seq) {
			subscription.awaitDelivery(entry, seq, ackedAt)
			needsLocation = needsLocation || !subscription.filterUnknown
		} else if delivery, wasDelivered := subscription.awaitingResult[seq]; wasDelivered {
			// The delivery has overtaken its acknowledgement.
			delete(subscription.awaitingResult, seq)
			subscription.unacknowledged--
			l.compareOffsets(subscription, seq, ackedAt, delivery.location)
			needsLocation = needsLocation || subscription.unverified.Has(seq)
		} else {
			// A message that is seen without a delivery was filtered out.
			continue
		}

		isSubscribed = true
		l.followAck(subscription, seq, ackedAt, entry.dueStep)
		if !subscription.filterUnknown {
			subscription.expected++
		}
	}

	if needsLocation && isTracked && ackedAt != noLocation {
		account.locations.Put(seq, ackedAt)
	}

	// The rest is for the read-back, which must know which messages only it can check, and which it may not find yet.
	if !isSubscribed {
		account.unsubscribed.Add(seq)
		account.lastUnsubscribedStep = max(account.lastUnsubscribedStep, entry.dueStep)
	}
	if entry.delayed || account.transactional {
		account.deferred.Add(seq)
	}
	if len(l.config.SharedTopics) > 0 && ackedAt != noLocation {
		account.ackedBy.Add(int64(ackedAt.Broker))
	}
	account.maxSpan = max(account.maxSpan, account.nextSequence-seq)
}

// awaitDelivery makes an acknowledged message outstanding, unless only the broker knows whether the subscriber is to get it.
func (s *subscription) awaitDelivery(entry *sendEntry, seq int64, ackedAt location) {
	if s.filterUnknown {
		return
	}

	s.outstanding++
	if entry.dueStep != 0 {
		s.holdBack(seq, entry)
	}

	// The message may have been stored before a rewind, which has then skipped it before this acknowledgement arrived.
	if s.subscriber.hasSkipped {
		s.excuseIfSkipped(seq, ackedAt)
	}
}

// recordUnacked adds a message to outcome, which is the set of failed, unknown or rolled back messages, and accounts
// for the message's deliveries so far.
func (l *Ledger) recordUnacked(account *account, seq int64, outcome *SequenceSet) {
	outcome.Add(seq)

	for i := range account.subscriptions {
		subscription := &account.subscriptions[i]
		delivery, wasDelivered := subscription.awaitingResult[seq]
		if !wasDelivered {
			continue
		}

		delete(subscription.awaitingResult, seq)
		l.resolveDelivery(subscription, seq, delivery)
		if outcome == &account.rolledBack {
			l.reportVisible(subscription, seq, delivery)
		}
	}
}

// reportVisible lists a message that was delivered before its producer had rolled it back.
func (l *Ledger) reportVisible(subscription *subscription, seq int64, delivery unresolvedDelivery) {
	message := withoutLocation(int(subscription.account.producer), seq)
	if delivery.location.hasOffset() {
		message = l.newObservation(subscription.account.producer, seq, delivery.location)
	}

	violation := newViolation(results.KindVisible, subscription.subscriber.displayName(), message)
	violation.ReceivedAt = timeOf(delivery.at)
	l.addViolation(violation)
}

// resolveDelivery accounts for the first delivery of a message without an acknowledgement, or stores the delivery
// until the send has a result.
func (l *Ledger) resolveDelivery(subscription *subscription, seq int64, delivery unresolvedDelivery) {
	account := subscription.account
	switch {
	case account.failed.Has(seq):
		account.countReceivedOnce(seq, &account.failedReceived)
	case account.unknown.Has(seq):
		account.countReceivedOnce(seq, &account.unknownReceived)
	case account.rolledBack.Has(seq):
		account.countReceivedOnce(seq, &account.visible)
	default:
		subscription.awaitingResult[seq] = delivery
		return
	}

	l.notifyExpected(subscription, &delivery)
}

// countReceivedOnce counts a message without an acknowledgement in counter, unless another subscriber has received it before.
func (a *account) countReceivedOnce(seq int64, counter *int64) {
	if a.receivedUnacked.Add(seq) {
		*counter++
	}
}

// giveUpResults calls Config.OnExpected for the deliveries that still wait for the result of their send.
func (l *Ledger) giveUpResults(account *account) {
	for i := range account.subscriptions {
		subscription := &account.subscriptions[i]
		for seq, delivery := range subscription.awaitingResult {
			// The summary counts a send without a result as unknown, provided that the send itself was reported.
			if l.abandoned && seq < account.nextSequence {
				account.countReceivedOnce(seq, &account.unknownReceived)
			}

			// The delivery stays in the map, because entries may still be imported after Finish.
			l.notifyExpected(subscription, &delivery)
			subscription.awaitingResult[seq] = delivery
		}
	}
}

// notifyExpected calls Config.OnExpected, at most once, for a delivery that the sender's journal has not announced.
func (l *Ledger) notifyExpected(subscription *subscription, delivery *unresolvedDelivery) {
	if l.config.OnExpected != nil && !subscription.filterUnknown && !delivery.notified {
		l.config.OnExpected(subscription.subscriber.group, int(delivery.phase), delivery.delayed)
	}
	delivery.notified = true
}
