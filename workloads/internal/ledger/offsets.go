package ledger

import (
	"iter"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// This file has the consistency checks on offsets; results.Consistency defines what the checks count.
//
//   - Mismatches: the location in an acknowledgement is compared with the location of each subscriber's first delivery.
//     The location that arrives first is stored until the other arrives, in account.locations or subscription.early.
//   - Conflicts: every acknowledgement and delivery is looked up in an offsetRing. For offsets that have left the ring,
//     a conflict shows as a new message at an offset that the subscriber has already received, or at the end as a
//     missing message at such an offset.
//   - Skips: holes in the received offsets, and gaps in the fetch order.
//   - Backward steps: detected in the fetch order, which only the driver knows (driver.Fetch). Handlers run
//     concurrently, so the order of deliveries proves nothing.
//   - Disappeared messages: see Ledger.RecordReadBack.

const (
	// ringBudget is the number of slots, of 8 bytes each, that the offset rings of one
	// broker share. minRing and maxRing bound the slots of one queue.
	ringBudget       = 1 << 19
	minRing, maxRing = 1 << 6, 1 << 16

	// A slot holds the lap of its offset (the offset divided by the ring size) in the high bits, and a message number in
	// the low bits.
	messageBits = 40
	maxMessage  = 1<<messageBits - 1
	laps        = 1 << (64 - messageBits)
)

// sampleBlock is the number of consecutive messages that are sampled together. A sample of single messages would always
// hit the same queues, because producers use the queues round-robin.
const sampleBlock = 64

// tracksLocation reports whether a message's location is remembered and compared. All messages are tracked, unless
// several generators together send more than maxLocationRate messages per second.
func (a *account) tracksLocation(seq int64) bool { return a.locations.sample.has(seq) }

// sample selects one in 2^n blocks of sequence numbers.
type sample uint8

func (n sample) has(seq int64) bool { return uint64(seq)/sampleBlock&(1<<(n%64)-1) == 0 }

// rank numbers the selected sequence numbers consecutively.
func (n sample) rank(seq int64) int {
	return int(uint64(seq)/sampleBlock>>(n%64)*sampleBlock + uint64(seq)%sampleBlock)
}

// offsetRing remembers which message was first observed at each of the latest offsets of a queue. It is safe for
// concurrent use without a lock: a slot is one word, and is only ever replaced by an offset of a later lap.
type offsetRing struct {
	topicQueue
	slots    []atomic.Uint64 // indexed by offset modulo len(slots); 0: empty
	shift    int             // log2 of len(slots)
	firstLap int64           // the lap that a slot stores as 0
}

// observe records that a message, numbered from 1, is at an offset. It returns the number
// of another message that was observed there before, or 0.
func (r *offsetRing) observe(offset int64, message uint64) (other uint64) {
	lap := uint64(offset>>r.shift - r.firstLap)
	if lap >= laps || message > maxMessage {
		return 0
	}

	slot := &r.slots[int(offset)&(len(r.slots)-1)]
	word := lap<<messageBits | message
	for {
		old := slot.Load()
		switch {
		case old == word || old>>messageBits > lap:
			return 0
		case old != 0 && old>>messageBits == lap:
			return old & maxMessage
		case slot.CompareAndSwap(old, word):
			return 0
		}
	}
}

// all yields the offsets that the ring remembers, with their messages.
func (r *offsetRing) all(yield func(offset int64, message uint64) bool) {
	for i := range r.slots {
		if word := r.slots[i].Load(); word != 0 && !yield((int64(word>>messageBits)+r.firstLap)<<r.shift+int64(i), word&maxMessage) {
			return
		}
	}
}

type topicRings struct {
	name  string
	mu    sync.Mutex // held while a ring is added
	rings queueTable[offsetRing]
}

func (l *Ledger) ringsOf(topic string) *topicRings {
	if l.topics[topic] == nil {
		l.topics[topic] = &topicRings{name: topic}
	}
	return l.topics[topic]
}

// ringShift returns log2 of the number of slots in each ring, given the number of queues on a broker.
func ringShift(queues int) int {
	return bits.Len(uint(min(max(ringBudget/max(1, queues), minRing), maxRing))) - 1
}

// ringAt returns the ring for a location, or nil if its queue number is invalid.
func (l *Ledger) ringAt(t *topicRings, at location) *offsetRing {
	if r := t.rings.get(tableKey(at.Broker, at.Queue, false)); r != nil || at.Queue < 0 {
		return r
	}
	return l.addRing(t, at)
}

func (l *Ledger) addRing(t *topicRings, at location) *offsetRing {
	t.mu.Lock()
	defer t.mu.Unlock()

	l.mu.Lock()
	l.offsetsObserved = true
	l.mu.Unlock()

	return t.rings.getOrAdd(tableKey(at.Broker, at.Queue, false), func() *offsetRing {
		shift := min(l.ringShift, ringShift(t.rings.used)) // existing topics may have more queues than planned
		return &offsetRing{
			topicQueue: topicQueue{Topic: t.name, Broker: l.brokers[at.Broker], Queue: int64(at.Queue)},
			slots:      make([]atomic.Uint64, 1<<shift),
			shift:      shift,
			firstLap:   at.Offset>>shift - laps/2,
		}
	})
}

// messageNumber packs an identity into a positive number; identityOf is the inverse.
func (l *Ledger) messageNumber(a *account, seq int64) uint64 {
	return uint64(min(seq, maxMessage))*uint64(len(l.accounts)) + uint64(a.producer) + 1
}

func (l *Ledger) identityOf(message uint64) payload.Identity {
	n := uint64(len(l.accounts))
	return payload.Identity{Producer: int((message - 1) % n), Sequence: int64((message - 1) / n)}
}

// checkConflict checks that no other message was observed at a location. group is empty for an acknowledgement.
// occupied means that the caller already knows of another message there.
func (l *Ledger) checkConflict(a *account, seq int64, at location, group string, occupied bool) {
	r := l.ringAt(a.rings, at)
	if r == nil {
		return
	}
	if other := r.observe(at.Offset, l.messageNumber(a, seq)); other != 0 || occupied {
		l.reportConflict(r, l.newObservation(a.producer, seq, at), other, group)
	}
}

func (l *Ledger) reportConflict(r *offsetRing, second results.Observation, other uint64, group string) {
	l.mu.Lock()
	isNew := l.conflictsOf(r.topicQueue).Add(second.Offset)
	l.mu.Unlock()

	if !isNew {
		return
	}

	v := newViolation(results.KindOffsetConflict, group, second)
	if other != 0 {
		id := l.identityOf(other)
		v.Earlier = second
		v.Earlier.Producer = id.Producer
		v.Earlier.Sequence = id.Sequence
	}

	l.addViolation(v)
}

func (l *Ledger) newObservation(producer, seq int64, at location) results.Observation {
	return results.Observation{
		Producer: int(producer),
		Sequence: seq,
		Broker:   l.brokers[at.Broker],
		Queue:    int(at.Queue),
		Offset:   at.Offset,
	}
}

func newViolation(kind, group string, o results.Observation) results.Violation {
	return results.Violation{
		Kind:     kind,
		Group:    group,
		Producer: o.Producer,
		Sequence: o.Sequence,
		Broker:   o.Broker,
		Queue:    o.Queue,
		Offset:   o.Offset,
	}
}

var noLocation = location{Offset: -1, Broker: -1}

// topicLocation returns the location of a delivery in its topic. The result is noLocation for a retry, which comes from
// another topic or is repeated within the client.
func (e *receipt) topicLocation() location {
	if e.location.Queue < 0 || e.location.Offset < 0 || e.flags.has(flagsOfRetry) {
		return noLocation
	}
	return e.location
}

// compareOffsets checks that a subscriber received a message from the location that was acknowledged.
func (l *Ledger) compareOffsets(v *subscription, seq int64, acked, received location) {
	if acked.Offset < 0 || received.Offset < 0 {
		return
	}

	a := v.account
	if acked != received && a.wasResent(seq) { // the acknowledgement names only the copy of the last attempt
		return
	}

	a.offsetsCompared++

	if acked != received && a.mismatched.Add(seq) {
		out := newViolation(results.KindOffsetMismatch, v.subscriber.name, l.newObservation(a.producer, seq, received))
		out.Earlier = l.newObservation(a.producer, seq, acked)
		l.addViolation(out)
	}
}

// checkFirst checks the location of a first delivery. occupied means that the subscriber has received another message
// from the same location.
func (l *Ledger) checkFirst(v *subscription, seq int64, at location, occupied bool) {
	a := v.account
	if !occupied && !a.tracksLocation(seq) {
		return
	}

	switch acked, located := a.ackedLocation(seq); {
	case at.Offset < 0:
	case located && acked == at && !occupied: // the acknowledgement already went through the ring
		a.offsetsCompared++
	default:
		l.checkConflict(a, seq, at, v.subscriber.name, occupied)
		if located {
			l.compareOffsets(v, seq, acked, at)
		}
	}

	if len(v.awaitingResult) > 0 {
		v.setEarlyLocation(seq, at)
	}
}

// setEarlyLocation sets the location with which the acknowledgement of a message will be compared, if the
// acknowledgement has not arrived yet.
func (v *subscription) setEarlyLocation(seq int64, at location) {
	if v.account.acked.Has(seq) { // faster than the map
		return
	}
	if d, ok := v.awaitingResult[seq]; ok {
		d.location = at
		v.awaitingResult[seq] = d
	}
}

// ackedLocation returns the acknowledged location of a received message, if known. It forgets the location once
// every subscriber's delivery has been checked.
func (a *account) ackedLocation(seq int64) (at location, ok bool) {
	for k := range a.subscriptions {
		if v := &a.subscriptions[k]; len(a.subscriptions) > 1 && !v.filterUnknown && (v.isMissing(seq) || v.unverified.Has(seq)) {
			return a.locations.Get(seq)
		}
	}
	return a.locations.Take(seq)
}

// checkRepeat checks the location of a repeated delivery. before means that this offset was received before. If before
// is false, the message was stored twice, which counts as a duplicate and not a mismatch, whichever copy arrived first.
func (l *Ledger) checkRepeat(v *subscription, seq int64, at location, before bool) {
	if at.Offset < 0 {
		return
	}

	a := v.account
	l.checkConflict(a, seq, at, v.subscriber.name, false)
	if before {
		return
	}

	v.setEarlyLocation(seq, noLocation)
	if a.mismatched.Remove(seq) {
		l.removeViolations(results.KindOffsetMismatch, int(a.producer), seq)
	}
}

// inOrder is the fast path of checkFetch: it reports whether e needs no further check.
func (q *queueState) inOrder(e *receipt) bool {
	return !e.flags.has(flagFetchKnown) || e.flags.has(flagsOfRetry) || (q.fetchOrderKnown && !e.flags.has(flagFetchIrregular))
}

// checkFetch checks the order in which a member fetched e. duplicate says that the offset of e was delivered before, and
// that no event explains the repetition.
func (l *Ledger) checkFetch(q *queueState, e *receipt, duplicate bool) {
	q.fetchOrderKnown = true
	if !e.flags.has(flagFetchIrregular) {
		return
	}
	if e.gap > 0 && l.subscribers[e.subscriber].contiguous {
		q.fetchGaps.AddRange(e.location.Offset-e.gap, e.location.Offset)
	}

	// Every event of the group opens a window, so a queue with a window has seen an event that may explain the backward
	// step.
	if e.location.Offset > e.previous || (e.flags.has(flagFetchMoved) && len(q.windows) > 0 && !duplicate) {
		return
	}

	q.backwardSteps++
	step := l.violationOf(results.KindBackwardStep, e)
	step.Earlier = results.Observation{Producer: -1, Sequence: -1, Broker: step.Broker, Queue: step.Queue, Offset: e.previous}
	l.addViolation(step)
}

// NeedsOffsetRanges reports whether a group may have skipped offsets. In that case only the broker's offset ranges show
// which of these offsets retention had deleted.
func (l *Ledger) NeedsOffsetRanges(group int) (needs bool) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		if !v.contiguous || q.isRetry {
			return
		}
		needs = needs || q.fetchGaps.Len() > 0 || (q.received.Len() > 0 && q.received.Len() <= q.highest-q.lowest())
	})
	return needs
}

// lowest returns the lowest offset that was received, or -1.
func (q *queueState) lowest() int64 {
	for from := range q.received.Ranges() {
		return from
	}
	return -1
}

// SetOffsetRanges records the offset range of each of a group's queues at the end of the run.
func (l *Ledger) SetOffsetRanges(group int, ranges map[driver.Queue]driver.Position) {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	l.forEachQueue(group, func(_ *subscriber, q *queueState) {
		if p, ok := ranges[driver.Queue{Broker: q.broker, ID: int32(q.id)}]; ok && !q.isRetry {
			q.minOffset = p.Min
			q.maxOffset = p.Max
		}
	})
}

// ifChecked returns n as a count of results.Consistency, or nil if n is 0 and the check was incomplete. An incomplete
// check can prove an anomaly, but cannot prove that there is none.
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

// reportReplaced records a conflict for a missing message whose offset the subscriber did receive. This check finds
// conflicts at offsets that have left the ring.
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

	c.OffsetConflicts = ifChecked(conflicts, f.s.offsetsObserved)
	c.OffsetMismatches = ifChecked(f.mismatches, c.OffsetsCompared > 0)
	c.Disappeared = ifChecked(f.disappeared, f.s.readAll && f.complete)

	for i := range f.out.Groups {
		c.ConsumerOrder.Add(&f.out.Groups[i].ConsumerOrder)
	}
}

// consumerOrder counts the skips and backward steps of a subscriber in one queue.
func (f *summarizer) consumerOrder(v *subscriber, q *queueState) (c results.ConsumerOrder) {
	c.BackwardSteps = ifChecked(q.backwardSteps, q.fetchOrderKnown)
	if !v.contiguous || q.isRetry || q.highest < 0 {
		return c
	}

	var skipped SequenceSet
	skipped.Union(&q.fetchGaps)
	if f.complete { // otherwise a generator that died may have received the rest
		addRanges(&skipped, q.findHoles(v.consumedAll))
	}

	end := q.maxOffset
	if end == 0 {
		end = math.MaxInt64
	}

	var n int64
	for from, to := range skipped.RangesFrom(q.minOffset) {
		to = min(to, end, from+f.out.Sent-n) // a garbage offset must not count as more than was sent
		for o := from; o < min(to, from+results.MaxViolations-n); o++ {
			f.addViolation(v.offsetViolation(results.KindSkippedOffset, q, o))
		}
		n += max(0, to-from)
	}

	c.SkippedOffsets = ifChecked(n, f.complete)
	return c
}

// findHoles returns the offsets between the lowest and the highest received offset that were neither delivered nor skipped
// by a rewind. Unless the subscriber consumed everything, offsets that may still be in progress or awaiting a replay are
// excluded.
func (q *queueState) findHoles(consumedAll bool) iter.Seq2[int64, int64] {
	end := q.highest
	switch {
	case consumedAll:
	case len(q.rewinds) > 0:
		end = 0
	default:
		end -= maxOvertaking
	}

	var between, explained SequenceSet
	if lowest := q.lowest(); lowest >= 0 {
		between.AddRange(lowest, end)
	}

	for _, s := range []*SequenceSet{&q.received, &q.foreign, &q.skipped} {
		explained.Union(s)
	}

	return between.Minus(&explained)
}
