package ledger

import (
	"slices"
	"time"

	"rmqbench/results"
)

// ReadBack has the messages of a run that were found in its topics after the load. Its memory is at most one bit for each
// message. It is not safe for concurrent use.
type ReadBack struct {
	// Found has the messages by producer number, and Altered those of them that are not as they were sent. Altered may be
	// shorter than Found.
	Found, Altered []SequenceSet
	// Complete means that the read has seen every message that the brokers had put into the topics or were about to.
	Complete bool
	// Dispatched has, by producer number and broker name, a message that was readable before the read began. A broker
	// makes messages readable in the order in which it has stored them. If the read is not Complete, Dispatched therefore
	// shows which messages it must have seen. It is nil if the read has failed.
	Dispatched []map[string]int64

	// Held is what the brokers held just before a Complete read, or nil if that is not known.
	Held *Held

	notes notes // of the first altered messages
}

// NeedsReadBack reports whether an acknowledged message was not delivered to all of its subscribers, or has none.
func (l *Ledger) NeedsReadBack() bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	return slices.ContainsFunc(l.accounts, (*account).needsReadBack)
}

func (a *account) needsReadBack() bool {
	isWaiting := func(s subscription) bool { return s.outstanding > 0 }
	return a.unsubscribed.Len() > 0 || a.pendingRetries > 0 || slices.ContainsFunc(a.subscriptions, isWaiting)
}

// LastUnsubscribedDue returns when the last of the held-back messages that have no subscriber is due. No delivery shows
// when these messages can be read back. The result is before the run if there are none.
func (l *Ledger) LastUnsubscribedDue() time.Time {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	var step int64
	for _, account := range l.accounts {
		step = max(step, account.lastUnsubscribedStep)
	}

	return time.UnixMilli(step * dueStepMillis)
}

// UnsubscribedDeferred returns, by producer number, the acknowledged delayed and transactional messages
// that have no subscriber. Only a read shows that they have reached their topics.
func (l *Ledger) UnsubscribedDeferred() []SequenceSet {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	deferred := make([]SequenceSet, len(l.accounts))
	for producer, account := range l.accounts {
		var immediate SequenceSet
		addRanges(&immediate, account.unsubscribed.Minus(&account.deferred))
		addRanges(&deferred[producer], account.unsubscribed.Minus(&immediate))
	}

	return deferred
}

// RecordReadBack compares the acknowledged and the received messages with those that are in the topics.
func (l *Ledger) RecordReadBack(read *ReadBack) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.readBack = true
	l.noteStore.add(read.notes)
	for producer, account := range l.accounts {
		account.recordAbsent(&read.Found[producer], l.seenUntil(read, account))
		l.recordVisible(producer, &read.Found[producer])
		if read.Held != nil {
			account.recordHeld(read.Held)
		}
	}

	for producer := range read.Altered {
		l.recordAltered(producer, &read.Altered[producer])
	}

	// Only a complete read shows that a received message is no longer stored.
	hasSubscriber := slices.ContainsFunc(l.accounts, func(a *account) bool { return len(a.subscriptions) > 0 })
	if read.Complete && hasSubscriber {
		l.recordDisappeared(read.Found)
		l.readAll = !slices.ContainsFunc(l.accounts, (*account).exceedsMaxTracked)
	}
}

// seenUntil returns the sequence number below which a read must have seen each stored message of a producer.
func (l *Ledger) seenUntil(read *ReadBack, account *account) int64 {
	if read.Complete {
		return account.nextSequence
	}
	if read.Dispatched == nil || account.ackedBy.Len() == 0 {
		return 0
	}

	// A message that is at least maxSpan below a dispatched one was acknowledged before that one was sent. If both are on
	// the same broker, it was therefore dispatched too. Its broker is not known, so that must hold for each of them.
	until := account.nextSequence
	for broker := range eachNumber(account.ackedBy.Ranges()) {
		dispatched := read.Dispatched[account.producer][l.brokers[broker]]
		until = min(until, dispatched-account.maxSpan+1)
	}

	return until
}

// recordAbsent divides the acknowledged messages that were not found into those that are gone and those that are unread.
func (a *account) recordAbsent(found *SequenceSet, seenUntil int64) {
	var absent SequenceSet
	addRanges(&absent, a.acked.Minus(found))

	// A delayed or half message may not have reached its topic yet, so its absence proves nothing.
	for from, to := range absent.Minus(&a.deferred) {
		a.gone.AddRange(from, min(to, seenUntil))
	}

	addRanges(&a.unread, absent.Minus(&a.gone))
}

// recordVisible counts the messages of a producer that are in a topic although they were rolled back. No delivery shows
// such a message if its groups are behind, or filter it out.
func (l *Ledger) recordVisible(producer int, found *SequenceSet) {
	account := l.accounts[producer]
	for seq := range eachNumber(account.rolledBack.And(found)) {
		if account.receivedUnacked.Add(seq) {
			account.visible++
			l.addViolation(storedViolation(results.KindVisible, producer, seq))
		}
	}
}

// recordAltered counts the stored messages of a producer that are not as they were sent.
func (l *Ledger) recordAltered(producer int, altered *SequenceSet) {
	for seq := range eachNumber(altered.Ranges()) {
		l.recordCorruptOnce(l.accounts[producer], seq)
	}
}

// recordCorruptOnce counts a corrupt message, unless a delivery has already shown that it is corrupt.
func (l *Ledger) recordCorruptOnce(account *account, seq int64) {
	if account.altered.Add(seq) {
		account.corrupt++
		l.addViolation(storedViolation(results.KindCorrupt, int(account.producer), seq))
	}
}

// storedViolation returns a violation that the read-back has found, and that concerns no particular group.
func storedViolation(kind string, producer int, seq int64) results.Violation {
	return newViolation(kind, "", withoutLocation(producer, seq))
}

// recordDisappeared marks the messages that were received but not found. found is indexed by producer number.
func (l *Ledger) recordDisappeared(found []SequenceSet) {
	var examples []results.Observation
	for producer, account := range l.accounts {
		// After a failover, the new master may deliver a held message to its topic for the second time.
		var absent SequenceSet
		addRanges(&absent, account.receivedMessages().Minus(&found[producer]))

		for from, to := range absent.Minus(&account.held) {
			account.disappeared.AddRange(from, to)

			for seq := from; seq < to && len(examples) < results.MaxViolationsInFile; seq++ {
				examples = append(examples, withoutLocation(producer, seq))
			}
		}
	}

	// The location of a received message has left its account, but a ring may still have it.
	l.locateInRings(examples)

	for _, example := range examples {
		l.addViolation(newViolation(results.KindDisappeared, "", example))
	}
}

// locateInRings fills in the locations of the messages that the rings remember.
func (l *Ledger) locateInRings(messages []results.Observation) {
	byNumber := map[uint64]*results.Observation{}
	for i, message := range messages {
		byNumber[l.messageNumber(l.accounts[message.Producer], message.Sequence)] = &messages[i]
	}

	for _, topic := range l.topics {
		for ring := range topic.byQueue.all {
			for offset, number := range ring.all {
				if message := byNumber[number]; message != nil {
					message.Broker = ring.Broker
					message.Queue = int(ring.Queue)
					message.Offset = offset
				}
			}
		}
	}
}

// maxTracked bounds account.receivedByAny.
const maxTracked = 2_000_000

// receivedMessages returns the messages that any subscriber received. The caller must not change the set.
func (a *account) receivedMessages() *SequenceSet {
	if a.hasFilter {
		return &a.receivedByAny
	}
	if len(a.subscriptions) == 1 {
		return &a.subscriptions[0].seen
	}

	received := new(SequenceSet)
	for i := range a.subscriptions {
		received.Union(&a.subscriptions[i].seen)
	}

	return received
}

// exceedsMaxTracked reports whether receivedMessages may lack some messages.
func (a *account) exceedsMaxTracked() bool { return a.hasFilter && a.nextSequence > maxTracked }

// SnapshotAcked returns a copy of the acknowledged sequence numbers, by producer number.
func (l *Ledger) SnapshotAcked() []SequenceSet {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	acked := make([]SequenceSet, len(l.accounts))
	for producer, account := range l.accounts {
		acked[producer].Union(&account.acked)
	}

	return acked
}

// MayBeHeldBack reports whether the absence of a message from the read-back proves nothing, because it may not have reached
// its topic yet. A message that is gone, or that a consumer has received and that has disappeared, will not reach it.
func (l *Ledger) MayBeHeldBack(producer int, seq int64) bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	account := l.accounts[producer]
	return account.deferred.Has(seq) && !account.disappeared.Has(seq) && !account.gone.Has(seq)
}

// Locate returns what the ledger knows about an acknowledged message that is no longer in any queue: whether
// the message was consumed, and its location if the ledger still has it.
func (l *Ledger) Locate(producer int, seq int64) results.Missing {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	account := l.accounts[producer]
	missing := results.Missing{Producer: producer, Sequence: seq, Offset: -1, Consumed: account.receivedMessages().Has(seq)}

	if ackedAt, ok := account.locations.Get(seq); ok {
		missing.Broker = l.brokers[ackedAt.Broker]
		missing.Offset = ackedAt.Offset
		missing.TopicIndex, missing.Queue = SplitQueueID(int(ackedAt.Queue))
	}

	return missing
}
