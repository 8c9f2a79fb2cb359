package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// repairOlder rebuilds damaged headers of full files: queries use the header to skip
// a file.
func (x *index) repairOlder(log *commitLog) error {
	var before indexHeader
	for _, f := range x.files[:max(len(x.files)-1, 0)] {
		if !f.headed(log) {
			x.logger.Warn("header of an index file is damaged, it is made again", "file", f.path)
			if err := errors.Join(f.rebuild(before.endPhys, log.fileEnd(), nil), f.writeRebuilt(log, before)); err != nil {
				return fmt.Errorf("repair index: %w", err)
			}
			f.table, f.dirty, f.tail = nil, nil, nil
		}
		before = f.header
	}
	return nil
}

// sound reports whether header and slots of the newest file agree with its entries
// and, as far as it is still there, with the log. Errors are for resume to report.
func (x *index) sound(log *commitLog) bool {
	return x.last().headed(log) && x.last().consistent()
}

// headed reports whether the header agrees with the entries.
func (f *indexFile) headed(log *commitLog) bool {
	h := f.header
	if f.damaged || h.endPhys < 0 || h.endPhys >= log.fileEnd() {
		return false
	}
	if newest, err := f.entry(h.count - 1); h.count > 1 && (err != nil || newest.phys != h.endPhys) {
		return false
	}
	if !f.full() {
		if next, err := f.entry(h.count); err != nil || next != (indexEntry{}) {
			return false
		}
	}
	return h.count == 1 || log.storedAt(h.beginPhys, h.beginTime) && log.storedAt(h.endPhys, h.endTime)
}

// checkedEntries is the most entries with which an index file is checked as a whole
// after a clean stop: that takes milliseconds. A larger one is checked where queries
// read it, and by store verify.
const checkedEntries = 1 << 20

// consistent reports whether the slots are those that the entries make.
func (f *indexFile) consistent() bool {
	if f.header.count > checkedEntries {
		return true
	}
	made := indexFile{progress: f.progress, file: f.file, slots: f.slots, limit: f.limit}
	read := indexFile{file: f.file, slots: f.slots}
	if err := made.rebuild(0, 1<<62, nil); err != nil || read.openForWriting() != nil {
		return true // resume will report it
	}
	return made.header.count == f.header.count && made.header.slotCount == f.header.slotCount && slices.Equal(made.table, read.table)
}

// storedAt reports whether the record at an offset has this store time. If the record
// has expired it says yes.
func (l *commitLog) storedAt(phys, time int64) bool {
	if phys < l.min() {
		return true
	}
	t, ok := l.storeTimeAt(phys)
	return ok && t == time
}

// resume goes on with the index that a clean stop has left complete.
func (x *index) resume(log *commitLog) error {
	last := x.last()
	if last == nil {
		return nil
	}
	x.from = last.header.endPhys + 1
	if last.full() {
		return nil
	}
	return last.openForWriting()
}

// repair makes the index usable after a crash: entries say what there is, slots
// are made from them. The last record may have more keys than entries, so its
// entries go and dispatch starts with it again.
//
// Java deletes an index file that was not full instead, and with it the keys of
// everything that it does not replay.
func (x *index) repair(log *commitLog) error {
	for x.last() != nil {
		last := x.last()
		last.progress = x.progress
		if err := last.rebuild(x.before(last).endPhys, log.fileEnd(), log); err != nil {
			return fmt.Errorf("repair index: %w", err)
		}
		if n := last.header.count; n > 1 {
			// The records after that of the newest entry left are dispatched again.
			newest, err := last.entry(n - 1)
			if err != nil {
				return fmt.Errorf("repair index: %w", err)
			}
			x.from = newest.phys + 1
			return last.writeRebuilt(log, x.before(last))
		}
		if err := x.removeLast(); err != nil {
			return err
		}
	}
	return nil
}

// cut removes the entries of records at or after end, which the log does not have.
func (x *index) cut(end int64, log *commitLog) error {
	for last := x.last(); last != nil && last.header.endPhys >= end && last.header.count > 1; last = x.last() {
		if err := last.rebuild(x.before(last).endPhys, end, nil); err != nil {
			return err
		}
		if last.header.count > 1 {
			if err := last.writeRebuilt(log, x.before(last)); err != nil {
				return err
			}
			break
		}
		if err := x.removeLast(); err != nil {
			return err
		}
	}
	x.from = end
	if last := x.last(); last != nil && last.table == nil && !last.full() {
		return last.openForWriting()
	}
	return nil
}

// remake deletes the newest file, to be made again from the log.
func (x *index) remake() error {
	x.logger.Warn("index file is damaged, it is made again from the log", "file", x.last().path)
	if err := x.removeLast(); err != nil {
		return fmt.Errorf("remove damaged index file: %w", err)
	}
	x.from = 0
	if last := x.last(); last != nil {
		x.from = last.header.endPhys + 1
	}
	return nil
}

func (x *index) removeLast() error {
	last := x.last()
	last.gone = true
	last.file.Close()
	x.files = x.files[:len(x.files)-1]
	if err := x.fs.Remove(last.path); err != nil {
		return err
	}
	return x.fs.SyncDir(x.dir) // what it says is not true any more
}

// before returns the header of the file before the last one.
func (x *index) before(last *indexFile) indexHeader {
	if n := len(x.files); n > 1 {
		return x.files[n-2].header
	}
	return indexHeader{}
}

// rebuild makes slots and counts from the entries, up to the first one that cannot be
// right: its record lies before begin, where the previous file ends, or at or after
// end. After a crash the log is given: then the entries of the last record are
// dropped, and one that may be half is checked against the log.
func (f *indexFile) rebuild(begin, end int64, crashed *commitLog) error {
	f.newTable()
	f.tail, f.header.count, f.header.slotCount = nil, 1, 0
	last := begin
	buf := make([]byte, 4096*indexEntrySize)
	for f.header.count < f.limit {
		b := buf[:min(len(buf), int(f.limit-f.header.count)*indexEntrySize)]
		if err := readFull(f.file, b, f.entryOffset(f.header.count)); err != nil {
			return err
		}
		if f.progress != nil {
			f.progress.set(int64(f.header.count))
		}
		for len(b) > 0 {
			e := entryAt(b)
			if !f.follows(e, last, end) || crashed != nil && f.headless(b) && !crashed.hasKey(e.phys, e.hash) {
				f.dropFrom(last, crashed != nil)
				return nil
			}
			f.take(e)
			last, b = e.phys, b[indexEntrySize:]
		}
	}
	f.dropFrom(last, crashed != nil)
	return nil
}

// follows reports whether e can be the next entry. Its prev is determined by
// the entries before it.
func (f *indexFile) follows(e indexEntry, last, end int64) bool {
	if e == (indexEntry{}) || e.hash < 0 || e.seconds < 0 || e.phys < last || e.phys >= end {
		return false
	}
	return e.prev == f.table[e.hash%f.slots]
}

// headless reports whether the next entry, at the start of b, may lack its first
// bytes, which lie in the sector before: a loss of power can leave only the later of
// two sectors.
func (f *indexFile) headless(b []byte) bool {
	n := sectorSize - f.entryOffset(f.header.count)%sectorSize
	return n < indexEntrySize && len(bytes.Trim(b[:n], "\x00")) == 0
}

// hasKey reports whether the record at an offset has a key with this hash. If the
// record has expired it says yes.
func (l *commitLog) hasKey(phys int64, hash int32) (has bool) {
	if phys < l.min() {
		return true
	}
	l.view(phys, 1<<62, func(b []byte) {
		var m protocol.Message
		if err := vfs.Guard(func() error { _, err := protocol.DecodeMessage(b, &m); return err }); err != nil {
			return
		}
		var p indexed
		p.read(m.Properties)
		prefix := protocol.JavaHash(m.Topic + "#")
		has = keyHash(prefix, p.uniqKey) == hash || p.tags != "" && keyHash(prefix, protocol.TagIndexKey(p.tags)) == hash
		for key, keys := cutKey(p.keys); !has && key+keys != ""; key, keys = cutKey(keys) {
			has = keyHash(prefix, key) == hash
		}
	})
	return has
}

func (f *indexFile) take(e indexEntry) {
	if e.prev == 0 {
		f.header.slotCount++
	}
	f.table[e.hash%f.slots] = f.header.count
	f.header.count++
}

// dropFrom takes back the entries of the last record, newest first.
func (f *indexFile) dropFrom(last int64, again bool) {
	f.written = f.header.count
	for again && f.header.count > 1 {
		e, err := f.entry(f.header.count - 1)
		if err != nil || e.phys != last {
			return
		}
		f.table[e.hash%f.slots] = e.prev
		if e.prev == 0 {
			f.header.slotCount--
		}
		f.header.count--
		f.written = f.header.count
	}
}

// writeRebuilt writes what rebuild found and clears the rest of the file.
func (f *indexFile) writeRebuilt(log *commitLog, before indexHeader) error {
	if err := f.bounds(log, before); err != nil {
		return err
	}
	at := f.entryOffset(f.header.count)
	if err := f.file.PunchHole(indexHeaderSize, 4*int64(f.slots)); err != nil {
		return err
	}
	if at < f.entryOffset(f.limit) {
		if err := f.file.PunchHole(at, f.entryOffset(f.limit)-at); err != nil {
			return err
		}
	}
	for i, n := range f.table {
		if n != 0 {
			f.setSlot(int32(i), n)
		}
	}
	f.changed = true
	write := f.writeHeader
	if f.full() {
		write = f.write
	}
	if err := write(); err != nil {
		return err
	}
	// What was cleared is not true any more, and may not come back.
	return f.file.Sync()
}

// bounds sets times and offsets of the header from the first and last record.
func (f *indexFile) bounds(log *commitLog, before indexHeader) error {
	h := &f.header
	h.beginTime, h.endTime, h.beginPhys, h.endPhys = before.endTime, before.endTime, before.endPhys, before.endPhys
	if h.count == 1 {
		return nil
	}
	first, err := f.entry(1)
	if err != nil {
		return err
	}
	last, err := f.entry(h.count - 1)
	if err != nil {
		return err
	}
	h.beginPhys, h.endPhys = first.phys, last.phys
	if t, ok := log.storeTimeAt(last.phys); ok {
		h.endTime = t
	}
	if t, ok := log.storeTimeAt(first.phys); ok {
		h.beginTime = t
	} else {
		h.beginTime = h.endTime - 1000*int64(last.seconds)
	}
	return nil
}

// storeTimeAt returns the store time of the record at an offset.
func (l *commitLog) storeTimeAt(phys int64) (t int64, ok bool) {
	f := l.find(phys)
	if f == nil {
		return 0, false
	}
	defer f.release()
	return f.storeTimeAt(phys)
}

// storeTimeAt is that of the log, for an offset in this file.
func (f *logFile) storeTimeAt(phys int64) (t int64, ok bool) {
	var m protocol.Message
	err := vfs.Guard(func() error { _, err := protocol.DecodeMessage(f.data[phys-f.base:], &m); return err })
	return m.StoreTimestamp, err == nil
}
