package results

import (
	"fmt"
	"iter"
	"math"
	"slices"
)

// Consistency holds the results of the checks that Jepsen's queue checker
// (jepsen.tests.kafka) makes on offsets. A nil count means "not checked": the driver, the
// consumer mode or the run could not tell. Each anomaly has a violation kind of the same
// name as its count.
type Consistency struct {
	// OffsetMismatches counts messages that were received from another broker, queue or
	// offset than their acknowledgement named. A message that was received from two offsets
	// is a duplicate instead.
	OffsetMismatches *int64 `json:"offsetMismatches"`
	// OffsetsCompared counts the deliveries that were compared with an acknowledgement.
	OffsetsCompared int64 `json:"offsetsCompared"`
	// OffsetConflicts counts offsets at which two different messages were acknowledged or
	// received.
	OffsetConflicts *int64 `json:"offsetConflicts"`
	// Disappeared counts messages that a consumer received and that were in no queue when
	// the topics were read back after the run.
	Disappeared *int64 `json:"disappeared"`
	ConsumerOrder
}

// ConsumerOrder is the part of Consistency that also exists for each consumer group. For a
// whole run it is the sum over the groups that were checked.
type ConsumerOrder struct {
	// SkippedOffsets counts offsets that consumers passed over, other than by a rewind or
	// because retention had deleted them.
	SkippedOffsets *int64 `json:"skippedOffsets"`
	// BackwardSteps counts the times that a consumer fetched an offset at or below the
	// previous one, other than after a rewind, a rebalance or a fault.
	BackwardSteps *int64 `json:"backwardSteps"`
}

// Violation kinds of the consistency checks, and their names in thresholds.
const (
	KindOffsetMismatch = "offsetMismatches"
	KindOffsetConflict = "offsetConflicts"
	KindDisappeared    = "disappeared"
	KindSkippedOffset  = "skippedOffsets"
	KindBackwardStep   = "backwardSteps"
)

// ConsistencyChecks lists the names of the counts of Consistency.
var ConsistencyChecks = []string{KindOffsetMismatch, KindOffsetConflict, KindSkippedOffset, KindBackwardStep, KindDisappeared}

// Count returns the count of one of ConsistencyChecks, or nil if it was not checked.
func (c *Consistency) Count(check string) *int64 {
	switch check {
	case KindOffsetMismatch:
		return c.OffsetMismatches
	case KindOffsetConflict:
		return c.OffsetConflicts
	case KindDisappeared:
		return c.Disappeared
	}
	return c.ConsumerOrder.Count(check)
}

// Count returns the count of KindSkippedOffset or KindBackwardStep, or nil if it was not
// checked.
func (c *ConsumerOrder) Count(check string) *int64 {
	switch check {
	case KindSkippedOffset:
		return c.SkippedOffsets
	case KindBackwardStep:
		return c.BackwardSteps
	}
	return nil
}

// FailedChecks returns one reason for the verdict for each check that found an anomaly. Like
// a lost message, an anomaly is a finding about the target: the measurement stays valid.
func (c *Consistency) FailedChecks() (reasons []string) {
	for _, check := range ConsistencyChecks {
		if n := c.Count(check); n != nil && *n > 0 {
			reasons = append(reasons, fmt.Sprintf("consistency check failed: %s is %d; the ledger's violations have examples", check, *n))
		}
	}
	return reasons
}

func (c *Consistency) add(o *Consistency) {
	c.OffsetMismatches = addChecked(c.OffsetMismatches, o.OffsetMismatches)
	c.OffsetsCompared += o.OffsetsCompared
	c.OffsetConflicts = addChecked(c.OffsetConflicts, o.OffsetConflicts)
	c.Disappeared = addChecked(c.Disappeared, o.Disappeared)
	c.ConsumerOrder.add(&o.ConsumerOrder)
}

func (c *ConsumerOrder) add(o *ConsumerOrder) {
	c.SkippedOffsets = addChecked(c.SkippedOffsets, o.SkippedOffsets)
	c.BackwardSteps = addChecked(c.BackwardSteps, o.BackwardSteps)
}

// addChecked returns the sum of the counts that were checked, or nil if neither was.
func addChecked(a, b *int64) *int64 {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return new(*a + *b)
}

// ifChecked returns n as a count of Consistency. An incomplete check can prove an anomaly,
// but not its absence.
func ifChecked(n int64, complete bool) *int64 {
	if n == 0 && !complete {
		return nil
	}
	return &n
}

// Observation is a message at an offset, as an acknowledgement or a delivery showed it.
// Producer and Sequence are -1 if the message is not known.
type Observation struct {
	Producer int    `json:"producer"`
	Sequence int64  `json:"sequence"`
	Broker   string `json:"broker"`
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`
}

// TopicQueue identifies a queue across topics and brokers.
type TopicQueue struct {
	Topic, Broker string
	Queue         int64
}

// QueueConflicts has the offsets of one queue at which two messages were observed.
type QueueConflicts struct {
	TopicQueue
	Offsets SequenceSet
}

// ConflictsOf returns the conflicting offsets of a queue, and adds the queue to s.Conflicts
// if it is new. The caller holds the lock of s, also while it uses the set.
func (s *LedgerState) ConflictsOf(q TopicQueue) *SequenceSet {
	i := slices.IndexFunc(s.Conflicts, func(c *QueueConflicts) bool { return c.TopicQueue == q })
	if i < 0 {
		i = len(s.Conflicts)
		s.Conflicts = append(s.Conflicts, &QueueConflicts{TopicQueue: q})
	}
	return &s.Conflicts[i].Offsets
}

// noteReplaced records a conflict for a message that a view did not receive although it
// received the message's offset. This finds conflicts that no single generator saw.
func (f *figures) noteReplaced(view *LedgerView, missing Violation) {
	q := TopicQueue{view.Topic, missing.Broker, int64(missing.Queue)}
	if f.conflicts[q] == nil {
		f.conflicts[q] = new(SequenceSet)
	}
	if f.conflicts[q].Add(missing.Offset) {
		missing.Kind = KindOffsetConflict
		f.note(missing)
	}
}

// countConsistency fills in the counts of the whole run, after accounts and queues.
func (f *figures) countConsistency() {
	c := &f.out.Consistency
	var conflicts int64
	for _, offsets := range f.conflicts {
		conflicts += offsets.Len()
	}
	c.OffsetConflicts = ifChecked(conflicts, f.offsetsObserved)
	c.OffsetMismatches = ifChecked(f.mismatches, c.OffsetsCompared > 0)
	c.Disappeared = ifChecked(f.disappeared, f.readBack && f.allShards)
	for i := range f.out.Groups {
		c.ConsumerOrder.add(&f.out.Groups[i].ConsumerOrder)
	}
}

// consumerOrder checks how a view went through one queue.
func (f *figures) consumerOrder(view int, q *LedgerQueue) (c ConsumerOrder) {
	v := f.s.Views[view]
	c.BackwardSteps = ifChecked(q.BackwardSteps, q.FetchOrderKnown)
	if !v.Contiguous || q.Retry || q.Highest < 0 {
		return c
	}
	var skipped SequenceSet
	skipped.Union(&q.Jumped)
	if f.allShards { // otherwise another generator may have received the rest
		union(&skipped, q.holes(f.consumed[view]))
	}
	end := q.MaxOffset
	if end == 0 {
		end = math.MaxInt64
	}
	var n int64
	for from, to := range skipped.RangesFrom(q.MinOffset) {
		to = min(to, end, from+f.out.Sent-n) // a garbage offset must not count as more than was sent
		for o := from; o < min(to, from+MaxViolations-n); o++ {
			f.note(Violation{Kind: KindSkippedOffset, Group: v.Name(), Producer: -1, Sequence: -1, Broker: q.Broker, Queue: int(q.Queue), Offset: o})
		}
		n += max(0, to-from)
	}
	c.SkippedOffsets = ifChecked(n, f.allShards)
	return c
}

// holes returns the offsets between the lowest and the highest received one that were
// neither delivered nor left out by a rewind. Unless the view consumed everything, offsets
// that may still be in progress or waiting for a replay are not holes.
func (q *LedgerQueue) holes(consumedAll bool) iter.Seq2[int64, int64] {
	end := q.Highest
	switch {
	case consumedAll:
	case len(q.Rewinds) > 0:
		end = 0
	default:
		end -= Overtaking
	}
	var between, explained SequenceSet
	for lowest := range q.Got.Ranges() {
		between.AddRange(lowest, end)
		break
	}
	for _, s := range []*SequenceSet{&q.Got, &q.Strangers, &q.Skipped} {
		explained.Union(s)
	}
	return between.Minus(&explained)
}

// mergeConsistency adds what another generator found in the queues of topics.
func (s *LedgerState) mergeConsistency(t *LedgerState) {
	s.OffsetsObserved = s.OffsetsObserved || t.OffsetsObserved
	s.ReadBack = s.ReadBack && t.ReadBack
	for _, c := range t.Conflicts {
		s.ConflictsOf(c.TopicQueue).Union(&c.Offsets)
	}
}

// sameAnomaly reports whether two generators have named the same offset or message in a
// check that counts each only once.
func sameAnomaly(a, b *Violation) bool {
	switch {
	case a.Kind != b.Kind:
		return false
	case a.Kind == KindOffsetConflict:
		return a.Broker == b.Broker && a.Queue == b.Queue && a.Offset == b.Offset
	}
	return a.Kind == KindDisappeared && a.Producer == b.Producer && a.Sequence == b.Sequence
}
