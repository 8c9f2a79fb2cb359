package timer

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"rmqbench/refbroker/internal/vfs"
)

// wheel is the timer wheel (Java: TimerWheel and Slot). It has one slot for each step of the precision,
// fourteen days at one second, and each slot holds both ends of a chain of units in the timer log:
//
//	offset  bytes
//	     0      8  time of the slot, ms / precision
//	     8      8  position of the first unit, or -1
//	    16      8  position of the last unit, or -1
//	    24      4  number of messages
//	    28      4  CRC-32 of the bytes before it; Java writes 0 into a new slot, and never reads it
//
// A time maps to slot number time/precision mod 1,209,600. The slot is valid only if it holds that time; stale
// slots stay until they are reused. The file has 38 MB, but only chunks with a current slot are kept in memory.
type wheel struct {
	file      vfs.File
	precision int64
	slots     int64 // Java's number, except in tests
	chunks    []*chunk
}

type chunk struct {
	dirty bool
	b     [chunkSize]byte
}

const (
	slotSize   = 32
	offSlotCRC = 28
	chunkSlots = 128
	chunkSize  = chunkSlots * slotSize
)

var emptyChunk [chunkSize]byte

type slot struct {
	first, last int64
	num         int32
}

var emptySlot = slot{first: -1, last: -1}

// openWheel opens the file. If it is missing or has a wrong size, it is emptied, fresh is true, and the caller must
// call setSize once the slots are rebuilt.
func openWheel(fsys vfs.FS, path string, precision, slots int64) (w *wheel, fresh bool, err error) {
	f, err := fsys.Create(path)
	if err != nil {
		return nil, false, err
	}

	w = &wheel{file: f, precision: precision, slots: slots, chunks: make([]*chunk, slots/chunkSlots)}
	size, err := f.Size()
	fresh = size != slots*slotSize
	if err == nil && fresh {
		err = f.Truncate(0)
	}
	if err != nil {
		f.Close()
		return nil, false, err
	}

	return w, fresh, nil
}

// setSize gives the file its full size, which tells the next start that it is complete.
func (w *wheel) setSize() error { return w.file.Truncate(w.slots * slotSize) }

// load reads the slots at or after from. It returns the number of slots that are invalid at now; their
// messages must be reread from the timer log.
func (w *wheel) load(from, now int64) (damaged int, _ error) {
	const chunksPerRead = 8
	buf := make([]byte, min(chunksPerRead, len(w.chunks))*chunkSize)
	skipHole := func(at int) int { return int(vfs.NextData(w.file, int64(at)*chunkSize, w.slots*slotSize) / chunkSize) }
	for at := skipHole(0); at < len(w.chunks); at = skipHole(at + chunksPerRead) {
		b := buf[:min(chunksPerRead, len(w.chunks)-at)*chunkSize]
		if _, err := w.file.ReadAt(b, int64(at)*chunkSize); err != nil {
			return damaged, fmt.Errorf("read the timer wheel: %w", err)
		}

		for i := at; len(b) > 0; i, b = i+1, b[chunkSize:] {
			if bytes.Equal(b[:chunkSize], emptyChunk[:]) {
				continue
			}
			n := w.clearInvalid(b[:chunkSize], int64(i)*chunkSlots, now)
			damaged += n
			if latest := w.latest(b[:chunkSize]); n > 0 || (latest > 0 && latest >= from) {
				w.chunks[i] = &chunk{b: [chunkSize]byte(b), dirty: n > 0}
			}
		}
	}

	return damaged, nil
}

// clearInvalid clears the slots of a chunk that have a wrong checksum or an impossible time, and returns their number.
// Precisions differ by at least a factor of two, so times written with another precision are decades off.
func (w *wheel) clearInvalid(b []byte, first, now int64) (damaged int) {
	lowest := now / 3 * 2 / w.precision
	highest := now / 2 * 3 / w.precision
	for i := first; len(b) > 0; i, b = i+1, b[slotSize:] {
		t := int64(be.Uint64(b))
		if t == 0 { // the slot is unused
			continue
		}

		isPossibleTime := t >= lowest && t <= highest && t%w.slots == i
		if !isPossibleTime || !checksumMatches(b, offSlotCRC) {
			clear(b[:slotSize])
			damaged++
		}
	}

	return damaged
}

// latest returns the latest time of the slots of a chunk, ms.
func (w *wheel) latest(b []byte) int64 {
	var latest int64
	for ; len(b) > 0; b = b[slotSize:] {
		latest = max(latest, int64(be.Uint64(b)))
	}
	return latest * w.precision
}

// index locates the slot for a time.
func (w *wheel) index(ms int64) (chunkIndex, offset int) {
	i := int(ms / w.precision % w.slots)
	return i / chunkSlots, i % chunkSlots * slotSize
}

// raw returns the bytes of the slot for a time, or nil if its chunk is not in memory.
func (w *wheel) raw(ms int64) []byte {
	c, off := w.index(ms)
	if w.chunks[c] == nil {
		return nil
	}
	return w.chunks[c].b[off:][:slotSize]
}

// get returns the slot for a time, and whether it is in use for that time.
func (w *wheel) get(ms int64) (slot, bool) {
	b := w.raw(ms)
	if b == nil || int64(be.Uint64(b)) != ms/w.precision {
		return emptySlot, false
	}
	return decodeSlot(b), true
}

func decodeSlot(b []byte) slot {
	return slot{
		first: int64(be.Uint64(b[8:])),
		last:  int64(be.Uint64(b[16:])),
		num:   int32(be.Uint32(b[24:])),
	}
}

func (w *wheel) put(ms int64, s slot) {
	i, off := w.index(ms)
	c := w.chunks[i]
	if c == nil {
		c = &chunk{}
		w.chunks[i] = c
	}

	c.dirty = true
	b := c.b[off:][:slotSize]
	be.PutUint64(b, uint64(ms/w.precision))
	be.PutUint64(b[8:], uint64(s.first))
	be.PutUint64(b[16:], uint64(s.last))
	be.PutUint32(b[24:], uint32(s.num))
	be.PutUint32(b[offSlotCRC:], crc32.ChecksumIEEE(b[:offSlotCRC]))
}

// isOccupied reports whether the slot for ms holds another time that is at or after pending.
func (w *wheel) isOccupied(ms, pending int64) bool { return w.occupant(ms, pending) != ms }

// occupant returns the time at or after pending that occupies the slot for ms, or else ms.
func (w *wheel) occupant(ms, pending int64) int64 {
	b := w.raw(ms)
	if b == nil {
		return ms
	}
	if t := int64(be.Uint64(b)); t != 0 && t != ms/w.precision && t*w.precision >= pending {
		return t * w.precision
	}
	return ms
}

// add appends the unit at pos to the slot for ms.
func (w *wheel) add(ms, pos int64, deletes bool) {
	s, _ := w.get(ms)
	if s.first == -1 {
		s.first = pos
	}

	s.last = pos

	if deletes {
		s.num--
	} else {
		s.num++
	}

	w.put(ms, s)
}

// each calls f for the slots at or after from, in no particular order.
func (w *wheel) each(from int64, f func(ms int64, s slot)) {
	first := max(from/w.precision, 1)
	for _, c := range w.chunks {
		if c == nil {
			continue
		}
		for b := c.b[:]; len(b) > 0; b = b[slotSize:] {
			if t := int64(be.Uint64(b)); t >= first {
				f(t*w.precision, decodeSlot(b))
			}
		}
	}
}

// count returns the number of messages in the slots at or after from.
func (w *wheel) count(from int64) (n int64) {
	w.each(from, func(_ int64, s slot) { n += int64(s.num) })
	return n
}

// evict drops from memory the clean chunks between two times that hold only past slots.
func (w *wheel) evict(from, to int64) {
	first := from / w.precision / chunkSlots
	chunks := int64(len(w.chunks))
	last := min(to/w.precision/chunkSlots, first+chunks)
	for n := first; n < last; n++ {
		if c := w.chunks[n%chunks]; c != nil && !c.dirty && w.latest(c.b[:]) < to {
			w.chunks[n%chunks] = nil
		}
	}
}

// next returns the first time at or after from that has a slot in use, or limit if that is earlier.
func (w *wheel) next(from, limit int64) int64 {
	if limit-from > w.slots*w.precision {
		next := limit
		w.each(from, func(ms int64, _ slot) { next = min(next, ms) })
		return next
	}

	for ms := from; ms < limit; ms += w.precision {
		if _, ok := w.get(ms); ok {
			return ms
		}
	}

	return limit
}

// takeDirty returns copies of the modified chunks and marks them clean, so that they can be written without the
// lock.
func (w *wheel) takeDirty() []dirtyChunk {
	var all []dirtyChunk
	for i, c := range w.chunks {
		if c != nil && c.dirty {
			c.dirty = false
			all = append(all, dirtyChunk{int64(i) * chunkSize, slices.Clone(c.b[:])})
		}
	}
	return all
}

type dirtyChunk struct {
	at int64
	b  []byte
}

// write writes the chunks. After an error it takes lock and marks them dirty again.
func (w *wheel) write(changes []dirtyChunk, lock sync.Locker) error {
	for _, c := range changes {
		if _, err := w.file.WriteAt(c.b, c.at); err != nil {
			lock.Lock()
			defer lock.Unlock()
			for _, c := range changes {
				w.chunks[c.at/chunkSize].dirty = true
			}
			return fmt.Errorf("write the timer wheel: %w", err)
		}
	}

	return nil
}

// laterThan reports whether the slot for ms, whatever time it holds, has a unit at or after pos.
func (w *wheel) laterThan(ms, pos int64) bool {
	b := w.raw(ms)
	return b != nil && be.Uint64(b) != 0 && decodeSlot(b).last >= pos
}
