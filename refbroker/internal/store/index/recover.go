package index

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"rmqbench/refbroker/internal/vfs"
)

// Recover checks and repairs the loaded files, and returns the physical offset from which records must be dispatched again to
// complete the index, or math.MaxInt64. clean says that the store was shut down cleanly. If a file is damaged nevertheless,
// markCrashed is called before the file is deleted.
func (x *Index) Recover(clean bool, markCrashed func() error) (int64, error) {
	err := x.repairOlder()
	switch intact := x.countIntact(); {
	case err != nil:
	case intact < len(x.files):
		x.opt.Logger.Warn("an index file is too short for maxHashSlotNum and maxIndexNum, or the one before it is missing: "+
			"rebuilding the index from there", "file", x.files[intact].path)
		err = x.discardFrom(intact, markCrashed)
	case !clean:
		err = x.repair()
	case len(x.files) == 0:
		x.opt.Logger.Info("there is no index: rebuilding it from the whole commit log", "dir", x.opt.Dir)
	case x.last().hasValidHeader(x.log) && x.last().hasValidSlots():
		if !x.last().full() {
			return math.MaxInt64, x.resume()
		}
		err = x.discardFrom(len(x.files), markCrashed) // the next file may have been deleted
	default:
		x.opt.Logger.Warn("an index file is damaged: rebuilding it from the commit log", "file", x.last().path)
		err = x.discardFrom(len(x.files)-1, markCrashed)
	}

	return x.nextPhys, err
}

// countIntact returns the number of files before the first one that is short or has lost its predecessor.
func (x *Index) countIntact() int {
	for i, f := range x.files {
		link, err := f.entry(0)
		if f.short || err != nil {
			return i
		}

		previousEnd := link.phys - 1
		switch {
		case previousEnd < 0: // the file names no predecessor
		case i > 0 && x.files[i-1].header.EndPhys != previousEnd:
			return i
		case i == 0 && !x.log.StoredAt(previousEnd, -1): // no record has store time -1, so this asks whether it has expired
			return i
		}
	}

	return len(x.files)
}

// FinishRecovery removes the entries of records at or after the physical offset dispatched.
func (x *Index) FinishRecovery(dispatched int64) error {
	if err := x.truncateFrom(dispatched); err != nil {
		return fmt.Errorf("recover index: %w", err)
	}

	if len(x.files) == 0 { // an empty file saves the next start from scanning the log for keys
		if _, err := x.writableFile(); err != nil {
			return fmt.Errorf("create index: %w", err)
		}
	}

	return nil
}

// repairOlder rebuilds damaged headers of full files: queries use the header to skip
// a file.
func (x *Index) repairOlder() error {
	var before header
	for _, f := range x.files[:max(len(x.files)-1, 0)] {
		if !f.short && !f.hasValidHeader(x.log) {
			x.opt.Logger.Warn("the header of an index file is damaged: rebuilding it", "file", f.path)
			if err := errors.Join(f.rebuild(before.EndPhys, x.log.FileEnd(), nil), f.writeRebuilt(x.log, before)); err != nil {
				return fmt.Errorf("repair index: %w", err)
			}
			f.table = nil
			f.dirty = nil
			f.tail = nil
		}

		before = f.header
	}

	return nil
}

// hasValidHeader reports whether the header agrees with the entries and the log.
func (f *indexFile) hasValidHeader(log Log) bool {
	h := f.header
	if f.damaged || h.EndPhys < 0 || h.EndPhys >= log.FileEnd() {
		return false
	}
	if newest, err := f.entry(h.Count - 1); h.Count > 1 && (err != nil || newest.phys != h.EndPhys) {
		return false
	}

	if !f.full() {
		if next, err := f.entry(h.Count); err != nil || next != (entry{}) {
			return false
		}
	}

	return h.Count == 1 || (log.StoredAt(h.BeginPhys, h.BeginTime) && log.StoredAt(h.EndPhys, h.EndTime))
}

// maxCheckedEntries limits the full check after a clean shutdown to files for which the check takes milliseconds. Larger files
// are checked by queries as they read, and by `refbroker store verify`.
const maxCheckedEntries = 1 << 20

// hasValidSlots reports whether the stored slots equal those rebuilt from the entries.
func (f *indexFile) hasValidSlots() bool {
	if f.header.Count > maxCheckedEntries {
		return true
	}

	made := indexFile{progress: f.progress, file: f.file, slots: f.slots, limit: f.limit}
	read := indexFile{file: f.file, slots: f.slots}
	if err := made.rebuild(0, 1<<62, nil); err != nil || read.openForWriting() != nil {
		return true // resume reports the read error
	}

	hasSameCounts := made.header.Count == f.header.Count && made.header.SlotCount == f.header.SlotCount
	return hasSameCounts && slices.Equal(made.table, read.table)
}

// resume continues an index that was shut down cleanly.
func (x *Index) resume() error {
	last := x.last()
	x.nextPhys = last.header.EndPhys + 1
	return last.openForWriting()
}

// repair rebuilds the slots from the entries after a crash. The last record may have more keys than entries, so its entries
// are dropped and the record is dispatched again.
//
// Java instead deletes an index file that was not full, and so loses the keys of all records that it does not
// replay.
func (x *Index) repair() error {
	for x.last() != nil {
		last := x.last()
		last.progress = x.opt.Progress
		if err := last.rebuild(x.previousHeader().EndPhys, x.log.FileEnd(), x.log); err != nil {
			return fmt.Errorf("repair index: %w", err)
		}

		if n := last.header.Count; n > 1 {
			// Dispatch resumes after the record of the newest remaining entry.
			newest, err := last.entry(n - 1)
			if err != nil {
				return fmt.Errorf("repair index: %w", err)
			}
			x.nextPhys = newest.phys + 1
			return last.writeRebuilt(x.log, x.previousHeader())
		}

		if err := x.removeLast(); err != nil {
			return err
		}
	}

	return nil
}

// truncateFrom removes the entries of records at or after the physical offset end.
func (x *Index) truncateFrom(end int64) error {
	for last := x.last(); last != nil && last.header.EndPhys >= end && last.header.Count > 1; last = x.last() {
		if err := last.rebuild(x.previousHeader().EndPhys, end, nil); err != nil {
			return err
		}

		if last.header.Count > 1 {
			if err := last.writeRebuilt(x.log, x.previousHeader()); err != nil {
				return err
			}
			break
		}

		if err := x.removeLast(); err != nil {
			return err
		}
	}

	x.nextPhys = end
	if last := x.last(); last != nil && last.table == nil && !last.full() {
		return last.openForWriting()
	}
	return nil
}

// discardFrom deletes the files from number first on, so that dispatch rebuilds them from the log. The rest is
// repaired as after a crash, because the keys of its last record may have continued in a deleted file.
func (x *Index) discardFrom(first int, markCrashed func() error) error {
	if err := markCrashed(); err != nil {
		return err
	}

	for len(x.files) > first {
		if err := x.removeLast(); err != nil {
			return fmt.Errorf("remove damaged index file: %w", err)
		}
	}

	return x.repair()
}

func (x *Index) removeLast() error {
	last := x.last()
	last.deleted = true
	last.file.Close()
	x.files = x.files[:len(x.files)-1]
	if err := x.opt.FS.Remove(last.path); err != nil {
		return err
	}
	return x.opt.FS.SyncDir(x.opt.Dir) // the stale file must not reappear after a crash
}

// previousHeader returns the header of the second to last file.
func (x *Index) previousHeader() header {
	if n := len(x.files); n > 1 {
		return x.files[n-2].header
	}
	return header{}
}

// rebuild derives the slots and counts from the entries. It stops at the first invalid entry, including an entry whose record
// lies before begin (the end of the previous file) or at or after end. After a crash, the caller passes the log as crashed.
// Entries that may be torn are then checked against the log, and the last record's entries are dropped.
func (f *indexFile) rebuild(begin, end int64, crashed Log) error {
	f.newTable()
	f.tail = nil
	f.header.Count = 1
	f.header.SlotCount = 0

	last := begin
	buf := make([]byte, 4096*entrySize)
	for f.header.Count < f.limit {
		b := buf[:min(len(buf), int(f.limit-f.header.Count)*entrySize)]
		if err := vfs.ReadFull(f.file, b, f.entryOffset(f.header.Count)); err != nil {
			return err
		}
		if f.progress != nil {
			f.progress(int64(f.header.Count))
		}

		for len(b) > 0 {
			e := entryAt(b)
			isValid := f.isNextEntry(e, last, end)
			if isValid && crashed != nil && f.mayBeTorn(b) {
				isValid = crashed.HasKey(e.phys, e.hash)
			}
			if !isValid {
				f.dropFrom(last, crashed != nil)
				return nil
			}

			f.acceptEntry(e)
			last = e.phys
			b = b[entrySize:]
		}
	}

	f.dropFrom(last, crashed != nil)
	return nil
}

// isNextEntry reports whether e can be the next entry. The earlier entries determine its prev.
func (f *indexFile) isNextEntry(e entry, last, end int64) bool {
	if e == (entry{}) || e.hash < 0 || e.seconds < 0 || e.phys < last || e.phys >= end {
		return false
	}
	return e.prev == f.table[e.hash%f.slots]
}

// mayBeTorn reports whether the entry at the start of b may have lost its first bytes. A power loss can persist only the
// second of the two sectors that an entry spans.
func (f *indexFile) mayBeTorn(b []byte) bool {
	n := vfs.SectorSize - f.entryOffset(f.header.Count)%vfs.SectorSize
	return n < entrySize && len(bytes.Trim(b[:n], "\x00")) == 0
}

func (f *indexFile) acceptEntry(e entry) {
	if e.prev == 0 {
		f.header.SlotCount++
	}
	f.table[e.hash%f.slots] = f.header.Count
	f.header.Count++
}

// dropFrom ends a rebuild. After a crash it drops the entries of the record at last, newest first.
func (f *indexFile) dropFrom(last int64, crashed bool) {
	f.written = f.header.Count
	for crashed && f.header.Count > 1 {
		e, err := f.entry(f.header.Count - 1)
		if err != nil || e.phys != last {
			return
		}

		f.table[e.hash%f.slots] = e.prev
		if e.prev == 0 {
			f.header.SlotCount--
		}

		f.header.Count--
		f.written = f.header.Count
	}
}

// writeRebuilt writes the result of rebuild and clears the rest of the file.
func (f *indexFile) writeRebuilt(log Log, before header) error {
	if err := f.setHeaderBounds(log, before); err != nil {
		return err
	}

	at := f.entryOffset(f.header.Count)
	if err := f.file.PunchHole(headerSize, 4*int64(f.slots)); err != nil {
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

	// The cleared entries are stale and must not reappear after a crash.
	return f.file.Sync()
}

// setHeaderBounds sets the header's times and offsets from the first and last record.
func (f *indexFile) setHeaderBounds(log Log, before header) error {
	h := &f.header
	h.BeginTime = before.EndTime
	h.EndTime = before.EndTime
	h.BeginPhys = before.EndPhys
	h.EndPhys = before.EndPhys
	if h.Count == 1 {
		return nil
	}

	first, err := f.entry(1)
	if err != nil {
		return err
	}

	last, err := f.entry(h.Count - 1)
	if err != nil {
		return err
	}

	h.BeginPhys = first.phys
	h.EndPhys = last.phys
	if t, ok := log.StoreTimeAt(last.phys); ok {
		h.EndTime = t
	}

	if t, ok := log.StoreTimeAt(first.phys); ok {
		h.BeginTime = t
	} else {
		h.BeginTime = h.EndTime - 1000*int64(last.seconds)
	}

	return nil
}
