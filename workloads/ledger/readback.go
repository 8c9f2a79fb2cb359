package ledger

import (
	"slices"

	"rmqbench/results"
)

// HasConflicts reports whether two messages were observed at some offset.
func (l *Ledger) HasConflicts() bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	return len(l.conflicts) > 0
}

// received returns the messages that any subscriber received.
func (a *account) received() *SequenceSet {
	if a.filtered {
		return &a.readFiltered
	}
	if len(a.subs) == 1 {
		return &a.subs[0].seen
	}
	all := new(SequenceSet)
	for k := range a.subs {
		all.Union(&a.subs[k].seen)
	}
	return all
}

// RecordReadBack marks as disappeared the messages that were received but are not in stored. stored is the
// content of the topics, indexed by producer number.
func (l *Ledger) RecordReadBack(stored []SequenceSet) {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	var examples []results.Observation
	index := map[uint64]int{} // of examples, by message number
	for i, a := range l.accounts {
		for from, to := range a.received().Minus(&stored[i]) {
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
					examples[i].Broker, examples[i].Queue, examples[i].Offset = r.Broker, int(r.Queue), offset
				}
			}
		}
	}
	for _, o := range examples {
		l.addViolation(violation(results.KindDisappeared, "", o))
	}
	l.readBack = true
}

// MaxReadBack is the maximum number of messages in a run whose topics can be read back.
const MaxReadBack = 2_000_000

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

// AllStored reports whether every message that was received is in stored.
func (l *Ledger) AllStored(stored []SequenceSet) bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	return !slices.ContainsFunc(l.accounts, func(a *account) bool {
		for range a.received().Minus(&stored[a.producer]) {
			return true
		}
		return false
	})
}

// ExceedsReadBack reports whether a sequence number beyond MaxReadBack makes RecordReadBack incomplete.
func (l *Ledger) ExceedsReadBack() bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	return slices.ContainsFunc(l.accounts, func(a *account) bool {
		return a.filtered && slices.ContainsFunc(a.subs, func(v subscription) bool { return v.highest >= MaxReadBack })
	})
}

// Locate returns what the ledger knows about an acknowledged message that is no longer in any queue: whether
// the message was consumed, and its location if the ledger still has it.
func (l *Ledger) Locate(producer int, seq int64) results.Missing {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	a := l.accounts[producer]
	m := results.Missing{Producer: producer, Sequence: seq, Offset: -1, Consumed: a.received().Has(seq)}
	if at, ok := a.locations.Get(seq); ok {
		m.Broker, m.Offset = l.brokers[at.Broker], at.Offset
		m.TopicIndex, m.Queue = SplitQueueID(int(at.Queue))
	}
	return m
}
