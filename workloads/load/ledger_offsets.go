package load

import (
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// The consistency checks on offsets; results.Consistency defines what they count.
//
//   - Mismatches: the place in an acknowledgement is compared with the place of each view's
//     first delivery. Whichever comes first waits for the other in a results.Places.
//   - Conflicts: every acknowledgement and delivery is looked up in an offsetRing. Beyond
//     the ring, a conflict shows as a new message at an offset that the view has received,
//     or at the end as a missing message at such an offset.
//   - Skips: holes in the offsets that a view received, and gaps in the order of fetching.
//   - Backward steps: from the order of fetching, which only the driver knows (driver.Fetch).
//     Handlers run concurrently, so the order of deliveries proves nothing.
//   - Disappeared messages: see readback.go.

const (
	// ringBudget is the number of slots, of 8 bytes each, that the offset rings of one
	// broker share. minRing and maxRing bound the slots of one queue.
	ringBudget       = 1 << 19
	minRing, maxRing = 1 << 6, 1 << 16

	// A slot has the lap of its offset in the high bits and a message number in the rest.
	messageBits = 40
	maxMessage  = 1<<messageBits - 1
	laps        = 1 << (64 - messageBits)

	// earlyPlaces is the table size, for all producers of a view together, for messages that
	// are received before their acknowledgement.
	earlyPlaces = 1 << 12
)

// offsetRing remembers which message was first observed at each of the latest offsets of a
// queue. It is safe for concurrent use without a lock: a slot is one word, and is only ever
// replaced by an offset of a later lap.
type offsetRing struct {
	results.TopicQueue
	slots    []atomic.Uint64 // by offset modulo their number; 0: empty
	shift    int             // log2 of that number
	firstLap int64           // the lap that a slot stores as 0
}

// observe records that a message, numbered from 1, is at an offset. It returns the number
// of another message that was observed there before, or 0.
func (r *offsetRing) observe(offset int64, message uint64) (other uint64) {
	lap := uint64(offset>>r.shift - r.firstLap)
	if lap >= laps || message > maxMessage {
		return 0
	}
	slot, word := &r.slots[int(offset)&(len(r.slots)-1)], lap<<messageBits|message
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

// topicRings has the offset rings of one topic.
type topicRings struct {
	name  string
	mu    sync.Mutex                      // held while a ring is added
	rings atomic.Pointer[[][]*offsetRing] // by broker and queue; copied on write
}

// ringsOf returns the rings of a topic. Only newLedger calls it.
func (l *ledger) ringsOf(topic string) *topicRings {
	if l.topics[topic] == nil {
		l.topics[topic] = &topicRings{name: topic}
		l.topics[topic].rings.Store(new([][]*offsetRing))
	}
	return l.topics[topic]
}

// ringShift returns log2 of the slots of each ring, for a run with that many queues on a
// broker.
func ringShift(queues int) int {
	return bits.Len(uint(min(max(ringBudget/max(1, queues), minRing), maxRing))) - 1
}

// ring returns the ring of the queue of a place, or nil if the queue number is invalid.
func (l *ledger) ring(t *topicRings, at results.Place) *offsetRing {
	if all := *t.rings.Load(); int(at.Broker) < len(all) && uint(at.Queue) < uint(len(all[at.Broker])) {
		if r := all[at.Broker][at.Queue]; r != nil {
			return r
		}
	}
	return l.addRing(t, at)
}

func (l *ledger) addRing(t *topicRings, at results.Place) *offsetRing {
	if at.Queue < 0 || at.Queue >= maxQueue {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	all := cloneWithIndex(*t.rings.Load(), int(at.Broker))
	queues := cloneWithIndex(all[at.Broker], int(at.Queue))
	if queues[at.Queue] == nil {
		queues[at.Queue] = &offsetRing{
			TopicQueue: results.TopicQueue{Topic: t.name, Broker: (*l.brokers.Load())[at.Broker], Queue: int64(at.Queue)},
			slots:      make([]atomic.Uint64, 1<<l.ringShift), shift: l.ringShift, firstLap: at.Offset>>l.ringShift - laps/2,
		}
	}
	all[at.Broker] = queues
	t.rings.Store(&all)
	l.state.Lock()
	defer l.state.Unlock()
	l.state.OffsetsObserved = true
	return queues[at.Queue]
}

// cloneWithIndex returns a copy of s that is long enough to have the index i.
func cloneWithIndex[T any](s []T, i int) []T {
	return append(slices.Clone(s), make([]T, max(0, i+1-len(s)))...)
}

// messageNumber packs an identity into a number from 1, which identityOf unpacks.
func (l *ledger) messageNumber(a *account, seq int64) uint64 {
	return uint64(min(seq, maxMessage))*uint64(len(l.accounts)) + uint64(a.Number) + 1
}

func (l *ledger) identityOf(message uint64) payload.Identity {
	n := uint64(len(l.accounts))
	return payload.Identity{Producer: int((message - 1) % n), Sequence: int64((message - 1) / n)}
}

// observe checks that no other message was observed at a place. group is empty for an
// acknowledgement. occupied says that the caller knows of another message there.
func (l *ledger) observe(a *account, seq int64, at results.Place, group string, occupied bool) {
	r := l.ring(a.topic, at)
	if r == nil {
		return
	}
	if other := r.observe(at.Offset, l.messageNumber(a, seq)); other != 0 || occupied {
		l.noteConflict(r, l.observation(a.identity(seq), at), other, group)
	}
}

func (l *ledger) noteConflict(r *offsetRing, second results.Observation, other uint64, group string) {
	l.state.Lock()
	isNew := l.state.ConflictsOf(r.TopicQueue).Add(second.Offset)
	l.state.Unlock()
	if !isNew {
		return
	}
	v := violation(results.KindOffsetConflict, group, second)
	if other != 0 {
		id := l.identityOf(other)
		v.Earlier = second
		v.Earlier.Producer, v.Earlier.Sequence = id.Producer, id.Sequence
	}
	l.state.Note(v)
}

func (l *ledger) observation(id payload.Identity, at results.Place) results.Observation {
	return results.Observation{
		Producer: id.Producer, Sequence: id.Sequence, Broker: (*l.brokers.Load())[at.Broker], Queue: int(at.Queue), Offset: at.Offset,
	}
}

func violation(kind, group string, o results.Observation) results.Violation {
	return results.Violation{
		Kind: kind, Group: group, Producer: o.Producer, Sequence: o.Sequence, Broker: o.Broker, Queue: o.Queue, Offset: o.Offset,
	}
}

// noPlace stands for a place that is not known.
var noPlace = results.Place{Offset: -1}

// placeOf returns the place in its topic from which r was delivered, or noPlace. Retries
// come from another topic, or repeat an earlier delivery within the client.
func (q *queueLedger) placeOf(r *driver.Received) results.Place {
	if q == nil || r.Offset < 0 || r.Retry || r.Attempt > 0 {
		return noPlace
	}
	return results.Place{Offset: r.Offset, Broker: q.broker, Queue: r.Queue}
}

// compareOffsets checks that view k received a message from where it was acknowledged.
func (l *ledger) compareOffsets(a *account, k int, seq int64, acked, received results.Place) {
	if acked.Offset < 0 || received.Offset < 0 {
		return
	}
	a.OffsetsCompared++
	if acked != received {
		l.noteMismatch(a, k, seq, acked, received)
	}
}

func (l *ledger) noteMismatch(a *account, k int, seq int64, acked, received results.Place) {
	if a.Mismatched.Add(seq) {
		v := violation(results.KindOffsetMismatch, a.views[k].name, l.observation(a.identity(seq), received))
		v.Earlier = l.observation(a.identity(seq), acked)
		l.state.Note(v)
	}
}

// compareEarlyDeliveries compares the deliveries that came before the result of their send
// with acked, which is noPlace if the result has no offset.
func (l *ledger) compareEarlyDeliveries(a *account, seq int64, acked results.Place) {
	for k := range a.views {
		if received, ok := a.views[k].early.Take(seq); ok {
			l.compareOffsets(a, k, seq, acked, received)
		}
	}
}

// checkRepeat checks the place from which view k received a message again. before says that
// the view has received that offset before. If it has not, the message was stored twice: that
// is a duplicate and no mismatch, whichever copy reached a handler first.
func (l *ledger) checkRepeat(a *account, k int, seq int64, at results.Place, before bool) {
	if at.Offset < 0 {
		return
	}
	l.observe(a, seq, at, a.views[k].name, false)
	if before {
		return
	}
	a.views[k].early.Take(seq)
	if a.Mismatched.Remove(seq) {
		l.state.Withdraw(results.KindOffsetMismatch, int(a.Number), seq)
	}
}

// inOrder is the fast path of checkFetch: it reports whether r needs no further check.
func (q *queueLedger) inOrder(r *driver.Received) bool {
	return !r.Fetch.Known || q.FetchOrderKnown && r.Fetch.Gap == 0 && r.Offset > r.Fetch.Previous
}

// checkFetch checks the order in which a member fetched r. duplicate says that its offset was
// delivered before, and that no event explains the repetition. The caller holds q's lock.
func (l *ledger) checkFetch(v *view, q *queueLedger, id payload.Identity, r *driver.Received, duplicate bool) {
	f := &r.Fetch
	if r.Retry || r.Attempt > 0 {
		return
	}
	q.FetchOrderKnown = true
	if f.Gap > 0 && v.Contiguous {
		q.Jumped.AddRange(r.Offset-f.Gap, r.Offset)
	}
	// Every event of the group opens a window. The rewind of another generator may take
	// effect before this one has opened its window.
	if r.Offset > f.Previous || f.Moved && (!l.alone || len(q.Windows) > 0 && !duplicate) {
		return
	}
	q.BackwardSteps++
	at := results.Observation{Producer: id.Producer, Sequence: id.Sequence, Broker: strings.Clone(r.Broker), Queue: int(r.Queue), Offset: r.Offset}
	step := violation(results.KindBackwardStep, v.name, at)
	step.Earlier = results.Observation{Producer: -1, Sequence: -1, Broker: at.Broker, Queue: at.Queue, Offset: f.Previous}
	l.state.Note(step)
}

// needsExtents reports whether a group may have skipped offsets. Only the broker can then
// tell which of them retention had deleted.
func (l *ledger) needsExtents(group int) (needs bool) {
	l.each(group, func(v *view, q *queueLedger) {
		if !v.Contiguous || q.Retry {
			return
		}
		needs = needs || !l.alone || q.Jumped.Len() > 0 || q.Got.Len() > 0 && q.Got.Len() <= q.Highest-q.lowest()
	})
	return needs
}

// lowest returns the lowest offset that was received, or -1.
func (q *queueLedger) lowest() int64 {
	for from := range q.Got.Ranges() {
		return from
	}
	return -1
}

// setExtents records which offsets the queues of a group have at the end of the run. It
// reports whether retention has deleted an offset that the group received.
func (l *ledger) setExtents(group int, extents map[driver.Queue]driver.Position) (expired bool) {
	l.each(group, func(_ *view, q *queueLedger) {
		if p, ok := extents[driver.Queue{Broker: q.Broker, ID: int32(q.Queue)}]; ok && !q.Retry {
			q.MinOffset, q.MaxOffset = p.Min, p.Max
			expired = expired || q.Got.Len() > 0 && q.lowest() < p.Min
		}
	})
	return expired
}

// hasConflicts reports whether two messages were observed at some offset.
func (l *ledger) hasConflicts() bool {
	l.state.Lock()
	defer l.state.Unlock()
	return len(l.state.Conflicts) > 0
}

// received returns the messages that some view received. The caller holds the lock.
func (a *account) received() *results.SequenceSet {
	if a.filtered {
		return &a.read
	}
	if len(a.Views) == 1 {
		return &a.Views[0].Seen
	}
	all := new(results.SequenceSet)
	for k := range a.Views {
		all.Union(&a.Views[k].Seen)
	}
	return all
}

// findDisappeared records the messages that were received and are not in stored, which has
// the content of the topics by producer.
func (l *ledger) findDisappeared(stored []results.SequenceSet) {
	var examples []results.Observation
	index := map[uint64]int{} // of examples, by message number
	for i, a := range l.accounts {
		a.Lock()
		for from, to := range a.received().Minus(&stored[i]) {
			a.Disappeared.AddRange(from, to)
			for seq := from; seq < to && len(examples) < results.MaxViolations; seq++ {
				index[l.messageNumber(a, seq)] = len(examples)
				examples = append(examples, results.Observation{Producer: i, Sequence: seq, Queue: -1, Offset: -1})
			}
		}
		a.Unlock()
	}
	for _, t := range l.topics {
		for _, r := range slices.Concat(*t.rings.Load()...) {
			if r == nil {
				continue
			}
			for offset, message := range r.all {
				if i, ok := index[message]; ok {
					examples[i].Broker, examples[i].Queue, examples[i].Offset = r.Broker, int(r.Queue), offset
				}
			}
		}
	}
	for _, o := range examples {
		l.state.Note(violation(results.KindDisappeared, "", o))
	}
	l.state.Lock()
	defer l.state.Unlock()
	l.state.ReadBack = true
}
