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

// splitQueueIDs replaces the ledger's queue IDs in violations with the topic index and the real ID.
func splitQueueIDs(violations []results.Violation) {
	for i := range violations {
		violation := &violations[i]
		violation.TopicIndex, violation.Queue = SplitQueueID(violation.Queue)
		violation.Earlier.TopicIndex, violation.Earlier.Queue = SplitQueueID(violation.Earlier.Queue)
	}
}

// queueTable maps queues to values. It is a hash table with linear probing that only grows, so that readers need no
// lock. Writers must be serialized. The zero value is empty.
//
// Invariants:
//   - The number of slots is a power of two, and at most half of them are used, so that every search ends.
//   - A slot is written once, and only with a complete entry.
//   - A reader that still has the slots from before a growth may miss a new entry. It then calls getOrAdd, which finds it.
type queueTable[T any] struct {
	slots atomic.Pointer[queueSlots[T]]
	used  int
}

type queueSlots[T any] []atomic.Pointer[queueEntry[T]]

type queueEntry[T any] struct {
	key   uint64
	value *T
}

// tableKey returns the key of a queue of a topic, or of the retry topic.
func tableKey(broker, queue int32, isRetry bool) uint64 {
	return uint64(broker)<<33 | uint64(bitOf(isRetry))<<32 | uint64(uint32(queue))
}

// findSlot returns the index and the entry of the slot that holds key. If key is absent, it returns the free slot for
// key, and nil.
func findSlot[T any](slots queueSlots[T], key uint64) (int, *queueEntry[T]) {
	// This is Fibonacci hashing, whose high bits spread consecutive keys well.
	const goldenRatio = 0x9E3779B97F4A7C15
	for i := int((key * goldenRatio) >> 40); ; i++ {
		i &= len(slots) - 1
		if entry := slots[i].Load(); entry == nil || entry.key == key {
			return i, entry
		}
	}
}

func (t *queueTable[T]) get(key uint64) *T {
	slots := t.slots.Load()
	if slots == nil {
		return nil
	}

	if _, entry := findSlot(*slots, key); entry != nil {
		return entry.value
	}
	return nil
}

// getOrAdd returns the value of key, and adds the result of create if key is absent. It returns nil if the table is
// full.
func (t *queueTable[T]) getOrAdd(key uint64, create func() *T) *T {
	if value := t.get(key); value != nil || t.used == maxTableQueues {
		return value
	}

	var slots queueSlots[T]
	if current := t.slots.Load(); current != nil {
		slots = *current
	}

	t.used++
	if 2*t.used > len(slots) {
		slots = slots.doubled()
	}

	entry := &queueEntry[T]{key: key, value: create()}
	slots.insertEntry(entry)
	t.slots.Store(&slots)
	return entry.value
}

// doubled returns new slots with the same entries. Readers may go on using the old ones.
func (s queueSlots[T]) doubled() queueSlots[T] {
	larger := make(queueSlots[T], max(64, 2*len(s)))
	for i := range s {
		if entry := s[i].Load(); entry != nil {
			larger.insertEntry(entry)
		}
	}
	return larger
}

func (s queueSlots[T]) insertEntry(entry *queueEntry[T]) {
	free, _ := findSlot(s, entry.key)
	s[free].Store(entry)
}

// all yields the values, in an order that depends only on their keys and on the order in which they were added.
func (t *queueTable[T]) all(yield func(*T) bool) {
	slots := t.slots.Load()
	if slots == nil {
		return
	}

	for i := range *slots {
		if entry := (*slots)[i].Load(); entry != nil && !yield(entry.value) {
			return
		}
	}
}
