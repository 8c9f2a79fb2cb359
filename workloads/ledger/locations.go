package ledger

import (
	"iter"
	"math/bits"
)

// location is where a message is stored. Broker is an index of state.brokers.
type location struct {
	Offset        int64
	Broker, Queue int32
}

// locationTable maps sequence numbers to locations. The latest are in a direct-mapped table. Evicted entries
// move to a bounded map, and are forgotten when that is full. It is not safe for concurrent use.
type locationTable struct {
	table       []locationSlot // indexed by sequence modulo its length; allocated on first use
	slots       int
	overflow    map[int64]location
	maxOverflow int
}

type locationSlot struct {
	sequence int64 // plus one; 0: empty
	place    location
}

func newLocationTable(slots, maxOverflow int) locationTable {
	return locationTable{slots: 1 << bits.Len(uint(max(1, slots)-1)), maxOverflow: maxOverflow}
}

func (p *locationTable) Put(sequence int64, at location) {
	if p.table == nil {
		p.table = make([]locationSlot, max(1, p.slots))
	}
	s := &p.table[int(sequence)&(len(p.table)-1)]
	if s.sequence > 0 && s.sequence != sequence+1 {
		p.putOverflow(s.sequence-1, s.place)
	}
	*s = locationSlot{sequence + 1, at}
}

func (p *locationTable) putOverflow(sequence int64, at location) {
	if len(p.overflow) >= p.maxOverflow {
		return
	}
	if p.overflow == nil {
		p.overflow = map[int64]location{}
	}
	p.overflow[sequence] = at
}

// Take is Get, and also removes the entry.
func (p *locationTable) Take(sequence int64) (at location, ok bool) {
	if p.table == nil {
		return at, false
	}
	if s := &p.table[int(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
		s.sequence = 0
		return s.place, true
	}
	if len(p.overflow) == 0 {
		return at, false
	}
	at, ok = p.overflow[sequence]
	delete(p.overflow, sequence)
	return at, ok
}

func (p *locationTable) Get(sequence int64) (at location, ok bool) {
	if len(p.table) > 0 {
		if s := &p.table[int(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
			return s.place, true
		}
	}
	at, ok = p.overflow[sequence]
	return at, ok
}

func (p *locationTable) Len() (n int) {
	for range p.All() {
		n++
	}
	return n
}

// All yields the entries in no particular order.
func (p *locationTable) All() iter.Seq2[int64, location] {
	return func(yield func(int64, location) bool) {
		for _, s := range p.table {
			if s.sequence > 0 && !yield(s.sequence-1, s.place) {
				return
			}
		}
		for sequence, at := range p.overflow {
			if !yield(sequence, at) {
				return
			}
		}
	}
}
