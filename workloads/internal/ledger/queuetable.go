package ledger

import (
	"sync/atomic"

	"rmqbench/results"
)

const (
	// maxQueue bounds the queue IDs of a single topic. Higher IDs are produced by QueueID.
	maxQueue = 1 << 16
	// topicStride is the size of the ID range for each topic of a topic definition with a count. topicStride exceeds
	// half of workloads.MaxQueues, and the IDs of MaxQueues topics fit in an int32.
	topicStride = maxQueue / 2
	// maxTableQueues bounds the size of a queueTable, so that faulty responses cannot exhaust memory.
	maxTableQueues = 1 << 20
)

// QueueID returns the ledger's ID for a queue of a topic that a workload defines with a count. The ledger treats all
// topics of such a definition as one topic that has all their queues. Results show the topic index and the real queue
// ID again.
func QueueID(topicIndex int, queue int32) int32 {
	if topicIndex < 0 || queue < 0 || queue >= topicStride {
		return -1
	}
	return maxQueue + int32(topicIndex)*topicStride + queue
}

// SplitQueueID is the inverse of QueueID. topicIndex is nil for the queue of a single topic.
func SplitQueueID(id int) (topicIndex *int, queue int) {
	if id < maxQueue {
		return nil, id
	}
	return new((id - maxQueue) / topicStride), id % topicStride
}

func splitQueueIDs(all []results.Violation) {
	for i := range all {
		v := &all[i]
		v.TopicIndex, v.Queue = SplitQueueID(v.Queue)
		v.Earlier.TopicIndex, v.Earlier.Queue = SplitQueueID(v.Earlier.Queue)
	}
}

// queueTable maps queues to values. It is a hash table with linear probing that only grows, so that readers need no
// lock. Writers must be serialized. The zero value is empty.
type queueTable[T any] struct {
	slots atomic.Pointer[[]atomic.Pointer[queueEntry[T]]] // the length is a power of two; at most half are used
	used  int
}

type queueEntry[T any] struct {
	key   uint64
	value *T
}

// tableKey returns the key of a queue of a topic, or of the retry topic.
func tableKey(broker, queue int32, retry bool) uint64 {
	return uint64(broker)<<33 | uint64(boolToInt(retry))<<32 | uint64(uint32(queue))
}

// findSlot returns the index and the entry of the slot that holds key. If key is absent, it returns the free slot for
// key, and nil.
func findSlot[T any](slots []atomic.Pointer[queueEntry[T]], key uint64) (int, *queueEntry[T]) {
	for at := int(key * 0x9E3779B97F4A7C15 >> 40); ; at++ {
		at &= len(slots) - 1
		if e := slots[at].Load(); e == nil || e.key == key {
			return at, e
		}
	}
}

func (t *queueTable[T]) get(key uint64) *T {
	if slots := t.slots.Load(); slots != nil {
		if _, e := findSlot(*slots, key); e != nil {
			return e.value
		}
	}
	return nil
}

// getOrAdd returns the value of key, and adds the result of create if key is absent. It returns nil if the table is
// full.
func (t *queueTable[T]) getOrAdd(key uint64, create func() *T) *T {
	if value := t.get(key); value != nil || t.used == maxTableQueues {
		return value
	}

	var slots []atomic.Pointer[queueEntry[T]]
	if p := t.slots.Load(); p != nil {
		slots = *p
	}

	t.used++
	if 2*t.used > len(slots) {
		old := slots
		slots = make([]atomic.Pointer[queueEntry[T]], max(64, 2*len(old)))
		for i := range old {
			if e := old[i].Load(); e != nil {
				at, _ := findSlot(slots, e.key)
				slots[at].Store(e)
			}
		}
	}

	e := &queueEntry[T]{key, create()}
	at, _ := findSlot(slots, key)
	slots[at].Store(e)
	t.slots.Store(&slots)
	return e.value
}

// all yields the values, in an order that depends only on their keys and on the order in which they were added.
func (t *queueTable[T]) all(yield func(*T) bool) {
	if slots := t.slots.Load(); slots != nil {
		for i := range *slots {
			if e := (*slots)[i].Load(); e != nil && !yield(e.value) {
				return
			}
		}
	}
}
