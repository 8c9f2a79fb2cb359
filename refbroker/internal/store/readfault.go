package store

import (
	"encoding/binary"
	"fmt"

	"rmqbench/refbroker/internal/vfs"
)

// touch makes sure that the log from one offset to another, as far as it is in
// this file, can be read through the mapping: see vfs about reads that fail.
func (f *segment) touch(from, to int64) error {
	from, to = max(from, f.base), min(to, f.end())
	if from >= to {
		return nil
	}
	if err := vfs.Touch(f.path, f.data[from-f.base:to-f.base], from-f.base); err != nil {
		return fmt.Errorf("read commit log: %w", err)
	}
	return nil
}

// residentTail is how much of the end of the log is in memory for sure.
const residentTail = 64 << 20

// prefetch has the disk read what may be there only, before it is touched. The page faults
// of a touch would do it too, but they stop the thread and not just this goroutine:
// others would have to wait, and at the next garbage collection all of them.
func (s *Store) prefetch(f *segment, from, to int64) {
	if from >= s.endAtOpen && s.log.writeOffset.Load()-from <= residentTail {
		return
	}
	if to = min(to, f.end()); from < to {
		f.mapping.Load(from-f.base, to-from)
	}
}

// touchRecord touches the record at an offset, as far as it lies before limit.
func (f *segment) touchRecord(at, limit int64) error {
	limit = min(limit, f.end())
	if at+4 > limit {
		return nil
	}
	if err := f.touch(at, at+4); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(f.data[at-f.base:]))
	return f.touch(at, min(at+size, limit))
}

// readAhead is how much is touched at once where records are read in a row.
const readAhead = 64 << 10

// touchRecord touches the next record that recovery looks at, and some of what follows.
func (r *recovery) touchRecord(f *segment) error {
	need := min(r.at+blankSize, f.end())
	if need > r.touched {
		r.touched = min(r.at+readAhead, f.end())
		if err := f.touch(r.at, r.touched); err != nil {
			return err
		}
	}
	size := int64(binary.BigEndian.Uint32(f.data[r.at-f.base:]))
	if need = min(r.at+size+blankSize, f.end()); need <= r.touched {
		return nil
	}
	from := r.touched
	r.touched = min(need+readAhead, f.end())
	return f.touch(from, r.touched)
}

// touchRound touches what a round may read.
func (d *dispatcher) touchRound(limit int64) error {
	f := d.log.find(d.next)
	if f == nil {
		return nil
	}
	defer f.release()
	return f.touch(d.next, min(limit, d.next+2*roundBytes))
}

// touchRecord touches the record of a unit, and some of those after it.
func (g *getter) touchRecord(f *segment, u unit) error {
	if u.phys >= g.touchedFrom && u.end() <= g.touchedTo {
		return nil
	}
	to := min(max(u.end(), u.phys+readAhead/4), g.end, f.end())
	g.s.prefetch(f, u.phys, to)
	if err := f.touch(u.phys, to); err != nil {
		if to == u.end() {
			return err
		}
		return f.touch(u.phys, u.end()) // it may be a later one that cannot be read
	}
	g.touchedFrom, g.touchedTo = u.phys, to
	return nil
}

// handleReadError is the case of a record that the disk cannot read. Nothing is wrong with the
// message, so the reader does not skip it: it asks again.
func (g *getter) handleReadError(u unit, err error) {
	if g.res.Messages == 0 {
		g.res.Status = OffsetFoundNull
	}
	g.res.Next = u.base
	g.s.unreadable.Add(1)
	g.s.readErrorLog.Do(func() {
		g.s.logger.Error("a message cannot be read, and its consumers have to wait; check the disk",
			"topic", g.cq.topic, "queue", g.cq.id, "offset", u.base, "err", err)
	})
}
