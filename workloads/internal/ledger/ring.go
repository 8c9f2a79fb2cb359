package ledger

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"rmqbench/workloads/internal/payload"
)

const (
	// ringBudget is the number of slots, of 8 bytes each, that the offset rings of one broker share.
	ringBudget = 1 << 19
	// minRing and maxRing bound the slots of one queue.
	minRing, maxRing = 1 << 6, 1 << 16

	// A slot holds the lap of its offset (the offset divided by the ring size) in the high bits, and a message number in
	// the low bits.
	messageBits = 40
	maxMessage  = 1<<messageBits - 1
	laps        = 1 << (64 - messageBits)
)

// offsetRing remembers which message was first observed at each of the latest offsets of a queue. It is safe for
// concurrent use without a lock: a slot is one word, and is only ever replaced by an offset of a later lap.
type offsetRing struct {
	topicQueue
	slots    []atomic.Uint64 // indexed by offset modulo len(slots); 0 if empty
	shift    int             // log2 of len(slots)
	firstLap int64           // the lap that a slot stores as 0
}

// observe records that a message, numbered from 1, is at an offset. It returns the number of another message that was
// observed there before, or 0.
func (r *offsetRing) observe(offset int64, message uint64) (other uint64) {
	// What does not fit into a slot goes unchecked.
	lap := uint64(offset>>r.shift - r.firstLap)
	if lap >= laps || message > maxMessage {
		return 0
	}

	slot := &r.slots[int(offset)&(len(r.slots)-1)]
	word := lap<<messageBits | message
	for {
		old := slot.Load()
		oldLap := old >> messageBits

		switch {
		case old == word, oldLap > lap:
			// The message is known to be there, or its offset has left the ring.
			return 0
		case old != 0 && oldLap == lap:
			return old & maxMessage
		}

		// If another worker has changed the slot in the meantime, its message may be the conflict.
		if slot.CompareAndSwap(old, word) {
			return 0
		}
	}
}

// messageAt returns the number of the message that was first observed at an offset, or 0.
func (r *offsetRing) messageAt(offset int64) uint64 {
	word := r.slots[int(offset)&(len(r.slots)-1)].Load()
	if word>>messageBits != uint64(offset>>r.shift-r.firstLap) {
		return 0
	}
	return word & maxMessage
}

// all yields the offsets that the ring remembers, with their messages.
func (r *offsetRing) all(yield func(offset int64, message uint64) bool) {
	for i := range r.slots {
		word := r.slots[i].Load()
		if word == 0 {
			continue
		}

		lap := int64(word>>messageBits) + r.firstLap
		if !yield(lap<<r.shift+int64(i), word&maxMessage) {
			return
		}
	}
}

// topicRings has the rings of a topic's queues.
type topicRings struct {
	name    string
	mu      sync.Mutex // held while a ring is added
	byQueue queueTable[offsetRing]
}

func (l *Ledger) ringsOf(topic string) *topicRings {
	if l.topics[topic] == nil {
		l.topics[topic] = &topicRings{name: topic}
	}
	return l.topics[topic]
}

// ringShift returns log2 of the number of slots in each ring, given the number of queues on a broker.
func ringShift(queues int) int {
	share := ringBudget / max(1, queues)
	slots := min(max(share, minRing), maxRing)
	return bits.Len(uint(slots)) - 1
}

// ringAt returns the ring for a location, or nil if its queue ID is invalid or there are too many queues.
func (l *Ledger) ringAt(topic *topicRings, where location) *offsetRing {
	if where.Queue < 0 {
		return nil
	}

	if ring := topic.byQueue.get(tableKey(where.Broker, where.Queue, false)); ring != nil {
		return ring
	}
	return l.addRing(topic, where)
}

// addRing is the slow path of ringAt. Another worker may have added the ring in the meantime.
func (l *Ledger) addRing(topic *topicRings, where location) *offsetRing {
	topic.mu.Lock()
	defer topic.mu.Unlock()

	l.mu.Lock()
	l.offsetsObserved = true
	l.mu.Unlock()

	return topic.byQueue.getOrAdd(tableKey(where.Broker, where.Queue, false), func() *offsetRing {
		// An existing topic may have more queues than planned, whose rings must be smaller.
		shift := min(l.ringShift, ringShift(topic.byQueue.used))

		// The first offset is put in the middle of the laps, because lower offsets may be observed later.
		return &offsetRing{
			topicQueue: topicQueue{Topic: topic.name, Broker: l.brokers[where.Broker], Queue: int64(where.Queue)},
			slots:      make([]atomic.Uint64, 1<<shift),
			shift:      shift,
			firstLap:   where.Offset>>shift - laps/2,
		}
	})
}

// messageNumber packs an identity into a positive number; identityOf is the inverse.
func (s *state) messageNumber(account *account, seq int64) uint64 {
	producers := uint64(len(s.accounts))
	return uint64(min(seq, maxMessage))*producers + uint64(account.producer) + 1
}

func (s *state) identityOf(message uint64) payload.Identity {
	producers := uint64(len(s.accounts))
	return payload.Identity{Producer: int((message - 1) % producers), Sequence: int64((message - 1) / producers)}
}
