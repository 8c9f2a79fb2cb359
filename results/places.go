package results

import (
	"iter"
	"math/bits"
)

// Place is where a broker stored a message; Broker is an index of LedgerState.Brokers.
type Place struct {
	Offset        int64
	Broker, Queue int32
}

// Places remembers where the messages are stored that some group has yet to receive. The
// latest are in a table. Those that are not received for long move to a map of limited
// size, beyond which places are forgotten. Only one goroutine may use it at a time.
type Places struct {
	table []placeSlot // by sequence modulo its length; made when first needed
	slots int
	away  map[int64]Place
	room  int
}

type placeSlot struct {
	sequence int64 // plus one; 0: empty
	place    Place
}

// NewPlaces makes a table for the latest slots messages and a map for room others.
func NewPlaces(slots, room int) Places {
	return Places{slots: 1 << bits.Len(uint(max(1, slots)-1)), room: room}
}

// Put remembers the place of a message.
func (p *Places) Put(sequence int64, at Place) {
	if p.table == nil {
		p.table = make([]placeSlot, max(1, p.slots))
	}
	s := &p.table[int(sequence)&(len(p.table)-1)]
	if s.sequence > 0 && s.sequence != sequence+1 {
		p.keep(s.sequence-1, s.place)
	}
	*s = placeSlot{sequence + 1, at}
}

func (p *Places) keep(sequence int64, at Place) {
	if len(p.away) >= p.room {
		return
	}
	if p.away == nil {
		p.away = map[int64]Place{}
	}
	p.away[sequence] = at
}

// Take returns the place of a message and forgets it; ok is false when it is not known.
func (p *Places) Take(sequence int64) (at Place, ok bool) {
	if p.table == nil {
		return at, false
	}
	if s := &p.table[int(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
		s.sequence = 0
		return s.place, true
	}
	if len(p.away) == 0 {
		return at, false
	}
	at, ok = p.away[sequence]
	delete(p.away, sequence)
	return at, ok
}

// Get returns the place of a message; ok is false when it is not known.
func (p *Places) Get(sequence int64) (at Place, ok bool) {
	if len(p.table) > 0 {
		if s := &p.table[int(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
			return s.place, true
		}
	}
	at, ok = p.away[sequence]
	return at, ok
}

// Len returns how many places are known.
func (p *Places) Len() (n int) {
	for range p.All() {
		n++
	}
	return n
}

// All returns the places that are known, in no order.
func (p *Places) All() iter.Seq2[int64, Place] {
	return func(yield func(int64, Place) bool) {
		for _, s := range p.table {
			if s.sequence > 0 && !yield(s.sequence-1, s.place) {
				return
			}
		}
		for sequence, at := range p.away {
			if !yield(sequence, at) {
				return
			}
		}
	}
}
