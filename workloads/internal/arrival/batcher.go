package arrival

import (
	"container/list"
	"time"

	"rmqbench/workloads"
)

// Item is one message of a batch that a Batcher has collected.
type Item struct {
	Index  int64
	Waited time.Duration // from its own intended time to that of the batch

	at time.Duration // its own intended time
}

// Batcher turns the single arrivals of a Schedule into the batches of workloads.AutoBatch. Like the schedule it is a pure
// function of the plan, so a slow target does not make the batches larger. It does not allocate in the steady state, and
// is for one goroutine.
type Batcher struct {
	schedule *Schedule
	limits   workloads.AutoBatch
	sizeOf   func(index int64) int

	next    Arrival // of the schedule; valid if hasNext is set
	hasNext bool

	batches []batch // by producer of this shard
	// order has the empty batches, then boundary, and then the others from the oldest to the newest.
	order    *list.List
	boundary *list.Element
	returned [2][]Item // the items of the last two results
	phase    int       // of the last result
}

// batch has the messages that one producer has collected.
type batch struct {
	first   Arrival
	items   []Item
	bytes   int
	element *list.Element
}

// NewBatcher returns the batches of a number of producers, who take turns with the arrivals of a schedule. sizeOf returns
// the size of a message's body in bytes.
func NewBatcher(schedule *Schedule, limits workloads.AutoBatch, producers int, sizeOf func(index int64) int) *Batcher {
	b := &Batcher{schedule: schedule, limits: limits, sizeOf: sizeOf, batches: make([]batch, producers), order: list.New()}

	// The empty batches stay in the list, because moving an element does not allocate, whereas inserting one does.
	for i := range b.batches {
		b.batches[i].element = b.order.PushBack(&b.batches[i])
	}
	b.boundary = b.order.PushBack(nil)

	b.next, b.hasNext = schedule.Next()
	return b
}

// Next returns the batch that is due next; ok is false when there are no more. Its Items stay valid during one further call.
func (b *Batcher) Next() (arrival Arrival, ok bool) {
	for {
		// The oldest batch leaves first if its time is up before the next message arrives.
		if oldest := b.oldestBatch(); oldest != nil {
			if due := b.deadlineOf(oldest); !b.hasNext || due < b.next.At {
				return b.takeBatch(oldest, due), true
			}
		}

		if !b.hasNext {
			return Arrival{}, false
		}

		message := b.next
		b.next, b.hasNext = b.schedule.Next()

		batch := b.addMessage(message)
		if isFull := len(batch.items) >= b.limits.Messages || batch.bytes >= b.limits.Bytes; isFull {
			return b.takeBatch(batch, message.At), true
		}
	}
}

// oldestBatch returns the batch whose first message has waited longest, or nil if all batches are empty.
func (b *Batcher) oldestBatch() *batch {
	if element := b.boundary.Next(); element != nil {
		return element.Value.(*batch)
	}
	return nil
}

// addMessage adds a message to the batch of the producer whose turn it is, and returns that batch.
func (b *Batcher) addMessage(message Arrival) *batch {
	turn := message.Number / b.schedule.shards
	batch := &b.batches[turn%int64(len(b.batches))]
	if len(batch.items) == 0 {
		batch.first = message
		b.order.MoveToBack(batch.element)
	}

	batch.items = append(batch.items, Item{Index: message.Index, at: message.At})
	batch.bytes += b.sizeOf(message.Index)
	return batch
}

// deadlineOf returns when a batch leaves unless it becomes full. No batch outlasts its phase.
func (b *Batcher) deadlineOf(batch *batch) time.Duration {
	phase := &b.schedule.phases[batch.first.Phase]
	return min(batch.first.At+b.limits.Linger, phase.start+phase.length-1)
}

// takeBatch empties a batch, and returns it as an arrival at a time.
func (b *Batcher) takeBatch(batch *batch, at time.Duration) Arrival {
	for i := range batch.items {
		batch.items[i].Waited = at - batch.items[i].at
	}

	arrival := batch.first
	arrival.At = at
	arrival.Messages = len(batch.items)
	arrival.Items = batch.items
	b.phase = arrival.Phase

	// The batch goes on with the array of the last result but one, which the caller no longer uses.
	batch.items = b.returned[0]
	b.returned = [2][]Item{b.returned[1], arrival.Items}
	b.clearBatch(batch)
	return arrival
}

func (b *Batcher) clearBatch(batch *batch) {
	batch.items = batch.items[:0]
	batch.bytes = 0
	b.order.MoveBefore(batch.element, b.boundary)
}

// SkipPhase drops the remaining messages of the phase to which the last batch belongs.
func (b *Batcher) SkipPhase() {
	for batch := b.oldestBatch(); batch != nil; batch = b.oldestBatch() {
		b.clearBatch(batch)
	}

	// The schedule is one arrival ahead, and may already be in the next phase.
	if b.hasNext && b.next.Phase == b.phase {
		b.schedule.SkipPhase()
		b.next, b.hasNext = b.schedule.Next()
	}
}
