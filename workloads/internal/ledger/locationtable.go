package ledger

import (
	"iter"
	"math/bits"
)

// The tables of all producers share these budgets.
const (
	// maxLocations bounds the acknowledged, undelivered messages whose location is remembered. Further lost
	// messages are still reported, but without a location.
	maxLocations = 1 << 18
	// recentLocations is the total size of the tables that hold the latest locations.
	recentLocations = 1 << 16
)

// location is where a message is stored. Broker is an index of state.brokers or, until the entry is imported, of the
// journal's list. Offset and Queue are negative if the driver does not report them.
type location struct {
	Offset        int64
	Broker, Queue int32
}

var noLocation = location{Offset: -1, Broker: -1}

func (l location) hasOffset() bool { return l.Offset >= 0 }

// sampleBlock is the number of consecutive messages that are sampled together. A sample of single messages would always
// hit the same queues, because producers use the queues round-robin.
const sampleBlock = 64

// sample selects one in 2^n blocks of sequence numbers, so that 0 selects all. Its methods shift by n%64, which spares the
// compiler a check for larger shifts.
type sample uint8

func (n sample) has(seq int64) bool {
	block := uint64(seq) / sampleBlock
	return block&(1<<(n%64)-1) == 0
}

// rank numbers the selected sequence numbers consecutively.
func (n sample) rank(seq int64) int {
	selectedBlock := (uint64(seq) / sampleBlock) >> (n % 64)
	return int(selectedBlock*sampleBlock + uint64(seq)%sampleBlock)
}

// locationTable maps sequence numbers to locations. It is not safe for concurrent use.
//
// Most locations are taken out again soon, when their message is delivered, so the latest ones are in a direct-mapped
// table. An evicted location moves to a bounded map, and is forgotten if the map is full.
type locationTable struct {
	slots  []locationSlot // indexed by rank in the sample, modulo size; allocated on first use
	size   int            // a power of two
	sample sample

	overflow    map[int64]location
	maxOverflow int
}

type locationSlot struct {
	sequencePlusOne int64 // 0 if the slot is empty
	location        location
}

func newLocationTable(minSize, maxOverflow int) locationTable {
	return locationTable{size: 1 << bits.Len(uint(max(1, minSize)-1)), maxOverflow: maxOverflow}
}

// reserve makes room for the locations of the messages in flight, which are stored until their deliveries arrive in the
// same round or the next. It drops the locations that are no longer in the sample.
func (t *locationTable) reserve(inFlight int64, sample sample) {
	needed := int(min((2*inFlight)>>sample, maxEntryCount))
	if needed <= t.size && sample == t.sample {
		return
	}

	old := *t
	*t = newLocationTable(max(needed, old.size), old.maxOverflow)
	t.sample = sample

	for seq, where := range old.All() {
		if sample.has(seq) {
			t.Put(seq, where)
		}
	}
}

// slotOf returns the only slot that may hold a message. The slots must have been allocated.
func (t *locationTable) slotOf(seq int64) *locationSlot {
	return &t.slots[t.sample.rank(seq)&(len(t.slots)-1)]
}

// Put stores the location of a message.
func (t *locationTable) Put(seq int64, where location) {
	if t.slots == nil {
		t.slots = make([]locationSlot, max(1, t.size))
	}

	slot := t.slotOf(seq)
	if slot.sequencePlusOne > 0 && slot.sequencePlusOne != seq+1 {
		t.putOverflow(slot.sequencePlusOne-1, slot.location)
	}
	*slot = locationSlot{sequencePlusOne: seq + 1, location: where}
}

func (t *locationTable) putOverflow(seq int64, where location) {
	if len(t.overflow) >= t.maxOverflow {
		return
	}

	if t.overflow == nil {
		t.overflow = map[int64]location{}
	}
	t.overflow[seq] = where
}

// Get returns the location of a message, if the table has it.
func (t *locationTable) Get(seq int64) (where location, ok bool) {
	if t.slots != nil {
		if slot := t.slotOf(seq); slot.sequencePlusOne == seq+1 {
			return slot.location, true
		}
	}

	where, ok = t.overflow[seq]
	return where, ok
}

// Take is Get, and also removes the location.
func (t *locationTable) Take(seq int64) (where location, ok bool) {
	if t.slots == nil {
		return location{}, false
	}

	if slot := t.slotOf(seq); slot.sequencePlusOne == seq+1 {
		slot.sequencePlusOne = 0
		return slot.location, true
	}

	if len(t.overflow) == 0 {
		return location{}, false
	}

	where, ok = t.overflow[seq]
	delete(t.overflow, seq)
	return where, ok
}

// All yields the sequence numbers with their locations, in no particular order.
func (t *locationTable) All() iter.Seq2[int64, location] {
	return func(yield func(int64, location) bool) {
		for _, slot := range t.slots {
			if slot.sequencePlusOne > 0 && !yield(slot.sequencePlusOne-1, slot.location) {
				return
			}
		}

		for seq, where := range t.overflow {
			if !yield(seq, where) {
				return
			}
		}
	}
}
