package index

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"rmqbench/refbroker/internal/vfs"
)

// An index file is a hash table on disk (Java's IndexFile; big-endian):
//
//	offset      bytes      field
//	     0          8      begin timestamp, ms: store time of the first entry
//	     8          8      end timestamp, ms: store time of the last entry
//	    16          8      begin physical offset
//	    24          8      end physical offset
//	    32          4      slots in use
//	    36          4      index count: number of the next entry, from 1
//	    40        4·s      slots: number of the newest entry of the slot, 0 for none
//	    40+4·s   20·n      entries; Java never uses number 0
//
// and an entry is
//
//	 0          4      hash of "topic#key", made positive
//	 4          8      physical offset of the record
//	12          4      seconds between begin timestamp and store time
//	16          4      number of the slot's entry before this one, 0 for none
//
// Entry 0 links a file to the previous file, so that recovery notices a missing file. The entry's physical offset is the
// previous file's end physical offset plus 1, or 0 if there is no link.
const (
	headerSize    = 40
	entrySize     = 20
	slotsPerBlock = 1024 // slots are written in blocks of 4 KiB
)

type header struct {
	BeginTime, EndTime int64
	BeginPhys, EndPhys int64
	SlotCount, Count   int32
}

type entry struct {
	hash    int32
	phys    int64
	seconds int32
	prev    int32
}

func (e entry) appendTo(b []byte) []byte {
	be := binary.BigEndian
	b = be.AppendUint32(b, uint32(e.hash))
	b = be.AppendUint64(b, uint64(e.phys))
	b = be.AppendUint32(b, uint32(e.seconds))
	return be.AppendUint32(b, uint32(e.prev))
}

func entryAt(b []byte) entry {
	be := binary.BigEndian
	return entry{int32(be.Uint32(b)), int64(be.Uint64(b[4:])), int32(be.Uint32(b[12:])), int32(be.Uint32(b[16:]))}
}

// indexFile is one index file. The file that is being filled keeps its slots and newest entries in memory:
// entries are written in blocks, and slots only when the file is full or the store closes. Adding a key
// therefore needs no system call. After a crash the slots are rebuilt from the entries, and missing entries
// from the log.
type indexFile struct {
	path  string
	file  vfs.File
	slots int32 // number of slots
	limit int32 // header.Count of a full file

	progress func(entries int64) // called by rebuild; may be nil
	damaged  bool                // the header that was read is invalid
	short    bool                // the file is smaller than the settings require, and was not read
	deleted  bool                // guarded by mu

	mu      sync.RWMutex
	header  header
	table   []int32  // the slots; nil for a read-only file
	dirty   []uint64 // one bit for each block of table
	tail    []byte   // buffered entries, starting at number written
	written int32
	changed bool // modified since the last call of write
}

func openIndexFile(fsys vfs.FS, path string, slots, limit int) (*indexFile, error) {
	file, err := fsys.Create(path)
	if err != nil {
		return nil, err
	}

	f := &indexFile{path: path, file: file, slots: int32(slots), limit: int32(limit)}
	if err := f.init(); err != nil {
		file.Close()
		return nil, fmt.Errorf("open index file: %w", err)
	}
	return f, nil
}

func (f *indexFile) init() error {
	size, err := f.file.Size()
	if err != nil {
		return err
	}

	switch want := f.entryOffset(f.limit); {
	case size < want:
		f.short = true
		f.header.Count = 1
		f.written = 1
		return nil
	case size > want:
		return vfs.Repairablef("%s has %d bytes, but maxHashSlotNum=%d and maxIndexNum=%d require %d; set them to the values "+
			"the index was created with, or delete the index directory to rebuild it from the commit log",
			f.path, size, f.slots, f.limit, want)
	}

	var b [headerSize]byte
	if err := vfs.ReadFull(f.file, b[:], 0); err != nil {
		return err
	}
	if _, err := binary.Decode(b[:], binary.BigEndian, &f.header); err != nil {
		return err
	}

	f.damaged = f.header.Count < 0 || f.header.Count > f.limit
	f.header.Count = min(max(f.header.Count, 1), f.limit)
	f.written = f.header.Count
	return nil
}

func (f *indexFile) entryOffset(n int32) int64 {
	return headerSize + 4*int64(f.slots) + entrySize*int64(n)
}

func (f *indexFile) full() bool { return f.header.Count >= f.limit }

func (f *indexFile) newTable() {
	f.table = make([]int32, f.slots)
	f.dirty = make([]uint64, (f.slots/slotsPerBlock)/64+1)
}

// openForWriting reads the slots of a file that was closed cleanly.
func (f *indexFile) openForWriting() error {
	f.newTable()
	buf := make([]byte, 4*slotsPerBlock)
	for at := 0; at < len(f.table); at += slotsPerBlock {
		block := f.table[at:min(at+slotsPerBlock, len(f.table))]
		b := buf[:4*len(block)]
		if err := vfs.ReadFull(f.file, b, headerSize+4*int64(at)); err != nil {
			return fmt.Errorf("read index slots: %w", err)
		}
		for i := range block {
			block[i] = int32(binary.BigEndian.Uint32(b[4*i:]))
		}
	}

	return nil
}

// put adds an entry to a file that is not full. The caller holds mu.
func (f *indexFile) put(hash int32, phys, storeTime int64) {
	slot := hash % f.slots
	h := &f.header
	prev := f.table[slot]
	if prev <= 0 || prev > h.Count {
		prev = 0
		h.SlotCount++
	}

	var seconds int64
	if h.BeginTime > 0 {
		seconds = min(max((storeTime-h.BeginTime)/1000, 0), 1<<31-1)
	}

	f.tail = entry{hash, phys, int32(seconds), prev}.appendTo(f.tail)
	f.setSlot(slot, h.Count)
	if h.Count <= 1 {
		h.BeginPhys = phys
		h.BeginTime = storeTime
	}

	h.Count++
	h.EndPhys = phys
	h.EndTime = storeTime
	f.changed = true
}

func (f *indexFile) setSlot(slot, n int32) {
	f.table[slot] = n
	block := slot / slotsPerBlock
	f.dirty[block/64] |= 1 << (block % 64)
}

// writeEntries writes the buffered entries and the header.
func (f *indexFile) writeEntries() error {
	if len(f.tail) == 0 {
		return nil
	}
	if _, err := f.file.WriteAt(f.tail, f.entryOffset(f.written)); err != nil {
		return fmt.Errorf("write index: %w", err)
	}

	f.mu.Lock()
	f.written += int32(len(f.tail) / entrySize)
	f.tail = f.tail[:0]
	f.mu.Unlock()
	return f.writeHeader()
}

func (f *indexFile) writeHeader() error {
	if err := binary.Write(io.NewOffsetWriter(f.file, 0), binary.BigEndian, &f.header); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

// write brings the file up to date: entries, slots, header, in this order.
func (f *indexFile) write() error {
	if !f.changed {
		return nil
	}
	if err := f.writeEntries(); err != nil {
		return err
	}

	buf := make([]byte, 0, 4*slotsPerBlock)
	for i := range f.dirty {
		for f.dirty[i] != 0 {
			bit := bits.TrailingZeros64(f.dirty[i])
			if err := f.writeBlock(64*i+bit, buf); err != nil {
				return err
			}
			f.dirty[i] &^= 1 << bit
		}
	}

	f.changed = false
	return f.writeHeader()
}

func (f *indexFile) writeBlock(block int, buf []byte) error {
	at := block * slotsPerBlock
	for _, n := range f.table[at:min(at+slotsPerBlock, len(f.table))] {
		buf = binary.BigEndian.AppendUint32(buf, uint32(n))
	}
	if _, err := f.file.WriteAt(buf, headerSize+4*int64(at)); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

// slot returns the number of a slot's newest entry. The caller holds mu.
func (f *indexFile) slot(i int32) (int32, error) {
	if f.table != nil {
		return f.table[i], nil
	}
	var b [4]byte
	err := vfs.ReadFull(f.file, b[:], headerSize+4*int64(i))
	return int32(binary.BigEndian.Uint32(b[:])), err
}

// entry reads entry n. The caller holds mu.
func (f *indexFile) entry(n int32) (entry, error) {
	if n >= f.written && int(n-f.written+1)*entrySize <= len(f.tail) {
		return entryAt(f.tail[(n-f.written)*entrySize:]), nil
	}
	var b [entrySize]byte
	err := vfs.ReadFull(f.file, b[:], f.entryOffset(n))
	return entryAt(b[:]), err
}

// overlaps reports whether the file may have entries from begin to end, in ms.
func (f *indexFile) overlaps(begin, end int64) bool {
	return f.header.Count > 1 && begin <= f.header.EndTime && end >= f.header.BeginTime
}

// ErrDamaged means that a query met an invalid entry.
var ErrDamaged = errors.New("the index is damaged; stop the broker and delete its index directory, " +
	"which the next start rebuilds from the commit log")

// walkStep is how many entries a query reads before it briefly releases the lock for the writer.
const walkStep = 256

// find appends the offsets of records with a key hash to found, newest first, until it has limit elements.
// Entry times have a precision of one second.
func (f *indexFile) find(found []int64, hash int32, limit int, begin, end int64) ([]int64, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()

	if f.deleted || !f.overlaps(begin, end) {
		return found, nil
	}

	n, err := f.slot(hash % f.slots)
	if err != nil {
		return found, err
	}

	for steps := 1; n > 0 && n < f.header.Count && len(found) < limit; steps++ {
		e, err := f.entry(n)
		if err != nil {
			return found, err
		}
		if e.prev >= n || e.seconds < 0 || e.hash < 0 || e.hash%f.slots != hash%f.slots {
			// A chain may only lead to older entries of the same slot.
			return found, fmt.Errorf("entry %d of %s: %w", n, f.path, ErrDamaged)
		}

		from := f.header.BeginTime + int64(e.seconds)*1000
		if from+999 < begin {
			break
		}
		if e.hash == hash && from <= end {
			found = append(found, e.phys)
		}

		n = e.prev

		if steps%walkStep == 0 {
			f.mu.RUnlock()
			f.mu.RLock()
			if f.deleted {
				break
			}
		}
	}

	return found, nil
}
