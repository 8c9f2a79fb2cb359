package ledger

import (
	"iter"
	"math/bits"
)

// location is where a broker stored a message; Broker is an index of state.Brokers.
type location struct {
	Offset        int64
	Broker, Queue int32
}

// locationTable remembers where the messages are stored that some group has yet to receive. The
// latest are in a table. Those that are not received for long move to a map of limited
// size, beyond which places are forgotten. Only one goroutine may use it at a time.
type locationTable struct {
	table       []locationSlot // by sequence modulo its length; made when first needed
	slots       int
	overflow    map[int64]location
	maxOverflow int
}

type locationSlot struct {
	sequence int64 // plus one; 0: empty
	place    location
}

// newLocationTable makes a table for the latest slots messages and a map for room others.
func newLocationTable(slots, room int) locationTable {
	return locationTable{slots: 1 << bits.Len(uint(max(1, slots)-1)), maxOverflow: room}
}

// Put remembers the place of a message.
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

// Take returns the place of a message and forgets it; ok is false when it is not known.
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

// Get returns the place of a message; ok is false when it is not known.
func (p *locationTable) Get(sequence int64) (at location, ok bool) {
	if len(p.table) > 0 {
		if s := &p.table[int(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
			return s.place, true
		}
	}
	at, ok = p.overflow[sequence]
	return at, ok
}

// Len returns how many places are known.
func (p *locationTable) Len() (n int) {
	for range p.All() {
		n++
	}
	return n
}

// All returns the places that are known, in no order.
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
