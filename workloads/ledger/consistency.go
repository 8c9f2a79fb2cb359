package ledger

import (
	"iter"
	"math"
	"slices"

	"rmqbench/results"
)

// ifChecked returns n as a count of Consistency. An incomplete check can prove an anomaly,
// but not its absence.
func ifChecked(n int64, complete bool) *int64 {
	if n == 0 && !complete {
		return nil
	}
	return &n
}

// topicQueue identifies a queue across topics and brokers.
type topicQueue struct {
	Topic, Broker string
	Queue         int64
}

// queueConflicts has the offsets of one queue at which two messages were observed.
type queueConflicts struct {
	topicQueue
	Offsets SequenceSet
}

// conflictsOf returns the conflicting offsets of a queue, adding the queue if it is new. The caller holds s.mu
// while it uses the set.
func (s *state) conflictsOf(q topicQueue) *SequenceSet {
	i := slices.IndexFunc(s.conflicts, func(c *queueConflicts) bool { return c.topicQueue == q })
	if i < 0 {
		i = len(s.conflicts)
		s.conflicts = append(s.conflicts, &queueConflicts{topicQueue: q})
	}
	return &s.conflicts[i].Offsets
}

// reportReplaced records a conflict for a missing message whose offset the subscriber did receive. This finds
// conflicts that no single generator saw.
func (f *summarizer) reportReplaced(sub *subscriber, missing results.Violation) {
	q := topicQueue{sub.topic, missing.Broker, int64(missing.Queue)}
	if f.conflicts[q] == nil {
		f.conflicts[q] = new(SequenceSet)
	}
	if f.conflicts[q].Add(missing.Offset) {
		missing.Kind = results.KindOffsetConflict
		f.addViolation(missing)
	}
}

// countConsistency fills in the totals. It runs after accounts and queues have been added.
func (f *summarizer) countConsistency() {
	c := &f.out.Consistency
	var conflicts int64
	for _, offsets := range f.conflicts {
		conflicts += offsets.Len()
	}
	c.OffsetConflicts = ifChecked(conflicts, f.offsetsObserved)
	c.OffsetMismatches = ifChecked(f.mismatches, c.OffsetsCompared > 0)
	c.Disappeared = ifChecked(f.disappeared, f.readBack && f.allShards)
	for i := range f.out.Groups {
		c.ConsumerOrder.Add(&f.out.Groups[i].ConsumerOrder)
	}
}

// consumerOrder counts the skips and backward steps of a subscriber in one queue.
func (f *summarizer) consumerOrder(sub int, q *queueState) (c results.ConsumerOrder) {
	v := f.s.subscribers[sub]
	c.BackwardSteps = ifChecked(q.backwardSteps, q.fetchOrderKnown)
	if !v.contiguous || q.retry || q.highest < 0 {
		return c
	}
	var skipped SequenceSet
	skipped.Union(&q.fetchGaps)
	if f.allShards { // otherwise another generator may have received the rest
		union(&skipped, q.holes(f.consumed[sub]))
	}
	end := q.maxOffset
	if end == 0 {
		end = math.MaxInt64
	}
	var n int64
	for from, to := range skipped.RangesFrom(q.minOffset) {
		to = min(to, end, from+f.out.Sent-n) // a garbage offset must not count as more than was sent
		for o := from; o < min(to, from+results.MaxViolations-n); o++ {
			f.addViolation(results.Violation{Kind: results.KindSkippedOffset, Group: v.displayName(), Producer: -1, Sequence: -1, Broker: q.broker, Queue: int(q.id), Offset: o})
		}
		n += max(0, to-from)
	}
	c.SkippedOffsets = ifChecked(n, f.allShards)
	return c
}

// holes returns the offsets between the lowest and the highest received one that were neither delivered nor
// skipped by a rewind. Unless the subscriber consumed everything, offsets that may still be in progress or
// awaiting a replay are excluded.
func (q *queueState) holes(consumedAll bool) iter.Seq2[int64, int64] {
	end := q.highest
	switch {
	case consumedAll:
	case len(q.rewinds) > 0:
		end = 0
	default:
		end -= maxOvertaking
	}
	var between, explained SequenceSet
	for lowest := range q.received.Ranges() {
		between.AddRange(lowest, end)
		break
	}
	for _, s := range []*SequenceSet{&q.received, &q.foreign, &q.skipped} {
		explained.Union(s)
	}
	return between.Minus(&explained)
}

func (s *state) mergeConsistency(t *state) {
	s.offsetsObserved = s.offsetsObserved || t.offsetsObserved
	s.readBack = s.readBack && t.readBack
	for _, c := range t.conflicts {
		s.conflictsOf(c.topicQueue).Union(&c.Offsets)
	}
}

// sameAnomaly reports whether two generators found the same anomaly, in a check that counts each only once.
func sameAnomaly(a, b *results.Violation) bool {
	switch {
	case a.Kind != b.Kind:
		return false
	case a.Kind == results.KindOffsetConflict:
		return a.Broker == b.Broker && a.Queue == b.Queue && a.Offset == b.Offset
	}
	return a.Kind == results.KindDisappeared && a.Producer == b.Producer && a.Sequence == b.Sequence
}
