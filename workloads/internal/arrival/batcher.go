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

	at time.Duration
}

// Batcher turns the single arrivals of a Schedule into the batches of workloads.AutoBatch. Like the schedule it is a pure
// function of the plan, so a slow target does not make the batches larger. It does not allocate in the steady state, and
// is for one goroutine.
type Batcher struct {
	schedule *Schedule
	limits   workloads.AutoBatch
	sizeOf   func(index int64) int

	next Arrival // of the schedule; valid if more is set
	more bool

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

// NewBatcher returns the batches of a number of producers, who take turns with the arrivals of s. sizeOf returns the size
// of a message's body in bytes.
func NewBatcher(s *Schedule, limits workloads.AutoBatch, producers int, sizeOf func(index int64) int) *Batcher {
	b := &Batcher{schedule: s, limits: limits, sizeOf: sizeOf, batches: make([]batch, producers), order: list.New()}
	for i := range b.batches {
		b.batches[i].element = b.order.PushBack(&b.batches[i])
	}
	b.boundary = b.order.PushBack(nil)
	b.next, b.more = s.Next()
	return b
}

// Next returns the batch that is due next; ok is false when there are no more. Its Items stay valid during one further call.
func (b *Batcher) Next() (a Arrival, ok bool) {
	for {
		if e := b.boundary.Next(); e != nil {
			oldest := e.Value.(*batch)
			if due := b.deadline(oldest); !b.more || due < b.next.At {
				return b.take(oldest, due), true
			}
		}

		if !b.more {
			return Arrival{}, false
		}

		a = b.next
		b.next, b.more = b.schedule.Next()
		to := &b.batches[a.Number/b.schedule.shards%int64(len(b.batches))]
		if len(to.items) == 0 {
			to.first = a
			b.order.MoveToBack(to.element)
		}

		to.items, to.bytes = append(to.items, Item{Index: a.Index, at: a.At}), to.bytes+b.sizeOf(a.Index)
		if len(to.items) >= b.limits.Messages || to.bytes >= b.limits.Bytes {
			return b.take(to, a.At), true
		}
	}
}

// deadline returns when a batch leaves unless it becomes full.
func (b *Batcher) deadline(of *batch) time.Duration {
	p := &b.schedule.phases[of.first.Phase]
	return min(of.first.At+b.limits.Linger, p.start+p.length-1)
}

// take empties a batch, and returns it as an arrival at a time.
func (b *Batcher) take(from *batch, at time.Duration) Arrival {
	for i := range from.items {
		from.items[i].Waited = at - from.items[i].at
	}

	a := from.first
	a.At = at
	a.Messages = len(from.items)
	a.Items = from.items
	from.items = b.returned[0][:0]
	from.bytes = 0
	b.returned = [2][]Item{b.returned[1], a.Items}
	b.phase = a.Phase
	b.order.MoveBefore(from.element, b.boundary)
	return a
}

// SkipPhase drops the remaining messages of the phase to which the last batch belongs.
func (b *Batcher) SkipPhase() {
	for e := b.boundary.Next(); e != nil; e = b.boundary.Next() {
		dropped := e.Value.(*batch)
		dropped.items = dropped.items[:0]
		dropped.bytes = 0
		b.order.MoveBefore(e, b.boundary)
	}

	if b.more && b.next.Phase == b.phase {
		b.schedule.SkipPhase()
		b.next, b.more = b.schedule.Next()
	}
}
