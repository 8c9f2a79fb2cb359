package ledger

import (
	"slices"
	"time"

	"rmqbench/results"
)

// HasConflicts reports whether two messages were observed at some offset.
func (l *Ledger) HasConflicts() bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	return len(l.conflicts) > 0
}

// receivedMessages returns the messages that any subscriber received.
func (a *account) receivedMessages() *SequenceSet {
	if a.hasFilter {
		return &a.receivedByAny
	}
	if len(a.subscriptions) == 1 {
		return &a.subscriptions[0].seen
	}

	all := new(SequenceSet)
	for k := range a.subscriptions {
		all.Union(&a.subscriptions[k].seen)
	}

	return all
}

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
}

// NeedsReadBack reports whether an acknowledged message was not delivered to all of its subscribers, or has none.
func (l *Ledger) NeedsReadBack() bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	isWaiting := func(v subscription) bool { return v.outstanding > 0 }
	return slices.ContainsFunc(l.accounts, func(a *account) bool {
		return a.unsubscribed.Len() > 0 || a.pendingRetries > 0 || slices.ContainsFunc(a.subscriptions, isWaiting)
	})
}

// LastUnsubscribedDue returns when the last of the held-back messages that have no subscriber is due. No delivery shows
// when these messages can be read back. The result is before the run if there are none.
func (l *Ledger) LastUnsubscribedDue() time.Time {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	var step int64
	for _, a := range l.accounts {
		step = max(step, a.lastUnsubscribedStep)
	}
	return time.UnixMilli(step * dueStepMillis)
}

// RecordReadBack compares the acknowledged and the received messages with those that are in the topics.
func (l *Ledger) RecordReadBack(read *ReadBack) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for i, a := range l.accounts {
		var absent SequenceSet
		addRanges(&absent, a.acked.Minus(&read.Found[i]))

		seenUntil := l.seenUntil(read, a)
		for from, to := range absent.Minus(&a.deferred) {
			if from < seenUntil {
				a.gone.AddRange(from, min(to, seenUntil))
			}
		}
		addRanges(&a.unread, absent.Minus(&a.gone))
	}
	l.readBack = true

	for producer := range read.Altered {
		for seq := range eachNumber(read.Altered[producer].Ranges()) {
			if a := l.accounts[producer]; a.altered.Add(seq) { // a delivery may have shown it already
				a.corrupt++
				l.addViolation(storedViolation(results.KindCorrupt, producer, seq))
			}
		}
	}
	if read.Complete && len(l.subscribers) > 0 {
		l.recordDisappeared(read.Found)
	}
}

// storedViolation returns a violation that the read-back has found, and that concerns no particular group.
func storedViolation(kind string, producer int, seq int64) results.Violation {
	return newViolation(kind, "", results.Observation{Producer: producer, Sequence: seq, Queue: -1, Offset: -1})
}

// seenUntil returns the sequence number below which a read must have seen each stored message of a producer.
func (l *Ledger) seenUntil(read *ReadBack, a *account) int64 {
	if read.Complete {
		return a.nextSequence
	}
	if read.Dispatched == nil || a.ackedBy.Len() == 0 {
		return 0
	}

	until := a.nextSequence
	for broker := range eachNumber(a.ackedBy.Ranges()) {
		until = min(until, read.Dispatched[a.producer][l.brokers[broker]]-a.maxSpan+1)
	}
	return until
}

// recordDisappeared marks the messages that were received but are not in stored, which is indexed by producer number.
func (l *Ledger) recordDisappeared(stored []SequenceSet) {
	var examples []results.Observation
	index := map[uint64]int{} // of examples, by message number
	for i, a := range l.accounts {
		for from, to := range a.receivedMessages().Minus(&stored[i]) {
			a.disappeared.AddRange(from, to)
			for seq := from; seq < to && len(examples) < results.MaxViolations; seq++ {
				index[l.messageNumber(a, seq)] = len(examples)
				examples = append(examples, results.Observation{Producer: i, Sequence: seq, Queue: -1, Offset: -1})
			}
		}
	}

	for _, t := range l.topics {
		for r := range t.rings.all {
			for offset, message := range r.all {
				if i, ok := index[message]; ok {
					examples[i].Broker = r.Broker
					examples[i].Queue = int(r.Queue)
					examples[i].Offset = offset
				}
			}
		}
	}

	for _, o := range examples {
		l.addViolation(newViolation(results.KindDisappeared, "", o))
	}

	l.readAll = !l.exceedsMaxTracked()
}

// maxTracked bounds account.readFiltered.
const maxTracked = 2_000_000

// exceedsMaxTracked reports whether account.received lacks messages of some producer.
func (l *Ledger) exceedsMaxTracked() bool {
	return slices.ContainsFunc(l.accounts, func(a *account) bool { return a.hasFilter && a.nextSequence > maxTracked })
}

// SnapshotAcked returns a copy of the acknowledged sequence numbers, by producer number.
func (l *Ledger) SnapshotAcked() []SequenceSet {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	all := make([]SequenceSet, len(l.accounts))
	for i, a := range l.accounts {
		all[i].Union(&a.acked)
	}
	return all
}

// Locate returns what the ledger knows about an acknowledged message that is no longer in any queue: whether
// the message was consumed, and its location if the ledger still has it.
func (l *Ledger) Locate(producer int, seq int64) results.Missing {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	a := l.accounts[producer]
	m := results.Missing{Producer: producer, Sequence: seq, Offset: -1, Consumed: a.receivedMessages().Has(seq)}
	if at, ok := a.locations.Get(seq); ok {
		m.Broker = l.brokers[at.Broker]
		m.Offset = at.Offset
		m.TopicIndex, m.Queue = SplitQueueID(int(at.Queue))
	}

	return m
}
