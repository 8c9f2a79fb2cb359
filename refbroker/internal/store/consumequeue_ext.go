package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync/atomic"
)

// extension stores one variable-size unit for each unit of a consume queue, with enableConsumeQueueExt. The
// address of the extension unit replaces the tags code in the queue's unit (Java: ConsumeQueueExt; big-endian):
//
//	offset  bytes  field
//	     0      2  size of the unit, 20 + n ≤ 32767; 0 after the last one, -1
//	               where the rest of a file is unused
//	     2      8  tags code
//	    10      8  store time of the message, ms
//	    18      2  n
//	    20      n  bitmap of the filters that match the message
//
// A unit never spans files, and the last 4 bytes of a file are never used. A unit's address is its byte
// position plus math.MinInt64, which no tags code can be.
//
// An extension unit is written and synced before the queue unit that points to it. After a crash, the units of
// all redispatched records are rewritten: a bitmap that missed the disk would read as zeros and make filters
// drop messages.
type extension struct {
	unitFiles // with a unit size of one byte
	end       atomic.Int64

	pending []byte // not yet written, starts at end; only dispatch uses it
}

// ExtHeaderSize is the size of an extension unit without bits.
const ExtHeaderSize = 20

const (
	extMaxSize    = math.MaxInt16
	extFree       = 4                 // bytes at the end of each file
	extMaxAddress = math.MinInt32 - 1 // tags codes up to this value are addresses
)

func isExtAddress(tags int64) bool { return tags <= extMaxAddress }

// add buffers an extension unit and returns its address, or the plain tags code if the unit is too large.
func (x *extension) add(e *ExtUnit) int64 {
	size := int64(ExtHeaderSize + len(e.BitMap))
	if size > extMaxSize || size > x.fileSize-extFree {
		return e.Tags
	}

	at := x.end.Load() + int64(len(x.pending))
	if left := x.fileSize - at%x.fileSize; size > left-extFree {
		rest := make([]byte, left)
		if left >= 2 { // less is left only after a damaged unit
			binary.BigEndian.PutUint16(rest, math.MaxUint16)
		}
		x.pending = append(x.pending, rest...)
		at += left
	}

	x.pending = binary.BigEndian.AppendUint16(x.pending, uint16(size))
	x.pending = binary.BigEndian.AppendUint64(x.pending, uint64(e.Tags))
	x.pending = binary.BigEndian.AppendUint64(x.pending, uint64(e.StoreTime))
	x.pending = binary.BigEndian.AppendUint16(x.pending, uint16(len(e.BitMap)))
	x.pending = append(x.pending, e.BitMap...)
	return at + math.MinInt64
}

// flush writes the pending units. It may be repeated after an error.
func (x *extension) flush() error {
	if err := x.write(x.pending, x.end.Load()); err != nil {
		return err
	}
	x.end.Add(int64(len(x.pending)))
	x.pending = x.pending[:0]
	return nil
}

func (x *extension) sync(leastPages int, dirs *dirSet) error {
	return x.unitFiles.sync(x.end.Load(), leastPages, dirs)
}

// get reads the unit at an address into e, and reports whether there is one. e.BitMap aliases *buf.
func (x *extension) get(address int64, e *ExtUnit, buf *[]byte) (bool, error) {
	if !isExtAddress(address) {
		return false, nil
	}
	if len(*buf) < 256 {
		*buf = make([]byte, 256)
	}

	at := address - math.MinInt64
	n, err := x.read(*buf, at)
	if err != nil || n < ExtHeaderSize {
		return false, err
	}

	size := extSize(*buf)
	if size == 0 {
		return false, nil
	}
	if size > len(*buf) {
		*buf = make([]byte, size)
	}

	if size > n {
		if n, err = x.read((*buf)[:size], at); err != nil || n < size {
			return false, err
		}
	}

	b := *buf
	*e = ExtUnit{Tags: int64(binary.BigEndian.Uint64(b[2:])), StoreTime: int64(binary.BigEndian.Uint64(b[10:]))}
	if size > ExtHeaderSize {
		e.BitMap = b[ExtHeaderSize:size:size]
	}

	return true, nil
}

// extSize returns the size of the unit at the start of b, 0 if there is none.
func extSize(b []byte) int {
	size := int(int16(binary.BigEndian.Uint16(b)))
	if size < ExtHeaderSize || int(binary.BigEndian.Uint16(b[18:])) != size-ExtHeaderSize {
		return 0
	}
	return size
}

// load finds the files. After a clean shutdown they end where the queue does. After a crash the queue's
// addresses are not trusted until its torn units are gone, so alignWithQueue finds the end later.
func (x *extension) load(q *queue, clean, restore bool) error {
	_, err := x.list(restore) // a lost file holds no checkpointed unit
	switch {
	case err != nil:
	case clean:
		err = x.alignWithQueue(q, true)
	default:
		_, limit := x.bounds()
		x.end.Store(limit)
	}
	if err != nil {
		return fmt.Errorf("consume queue extension: %w", err)
	}
	return nil
}

// alignWithQueue makes the extension end after the unit that the queue's last unit points to. If the queue's
// last files contain no address, the extension ends after its own last unit.
func (x *extension) alignWithQueue(q *queue, clean bool) error {
	end, err := x.findEnd(q)
	if err != nil {
		return err
	}

	x.pending = x.pending[:0]
	x.end.Store(end)
	if clean {
		x.synced.Store(end)
		return nil
	}

	return x.truncate(end)
}

func (x *extension) findEnd(q *queue) (int64, error) {
	first, limit := x.bounds()
	end := q.end.Load()
	if end == q.firstUnit() || limit == first {
		return first, nil
	}

	from := max(q.firstUnit(), end-3*q.unitsPerFile())
	for n := end - 1; n >= from; n-- {
		u, err := q.unit(n)
		if err != nil {
			return 0, err
		}

		var e ExtUnit
		var buf []byte
		if ok, err := x.get(u.tags, &e, &buf); err != nil {
			return 0, err
		} else if ok {
			return u.tags - math.MinInt64 + ExtHeaderSize + int64(len(e.BitMap)), nil
		}
	}

	if from == q.firstUnit() {
		return first, nil // no queue unit points into the extension
	}
	return x.scanFile(limit - x.fileSize)
}

// scanFile returns the end of the units in the file at base.
func (x *extension) scanFile(base int64) (int64, error) {
	buf := make([]byte, ExtHeaderSize)
	for at := base; ; {
		n, err := x.read(buf, at)
		if err != nil {
			return 0, err
		}

		size := 0
		if n == ExtHeaderSize {
			size = extSize(buf)
		}
		if size == 0 {
			return at, nil
		}

		at += int64(size)
	}
}

// expire deletes the files that precede the file that contains an address.
func (x *extension) expire(address int64) error {
	if !isExtAddress(address) {
		return nil
	}

	for {
		first, end := x.bounds()
		if end-first < 2*x.fileSize || first+x.fileSize >= address-math.MinInt64 {
			return nil
		}
		if err := x.removeFirst(); err != nil {
			return fmt.Errorf("expire consume queue extension: %w", err)
		}
	}
}
