package compact

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sort"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Dirs describes the directories and file sizes of one queue.
type Dirs struct {
	FS          vfs.FS
	Records     string // directory of the record files
	Units       string // directory of the unit files
	RecordsSize int64  // bytes of each file, see Sizes
	UnitsSize   int64
}

// Sizes returns the file sizes that Java derives from compactionMappedFileSize and compactionCqMappedFileSize:
// whole units, and a multiple of that size for records.
func Sizes(records, units int64) (recordsSize, unitsSize int64) {
	units = units / unitSize * unitSize
	n, rest := records/units, records%units
	if n < 5 {
		n = 5
	} else if rest == 0 || rest >= units/2 {
		n++
	}
	return n * units, units
}

// unit describes one record (Java: SparseConsumeQueue; big-endian):
//
//	offset  bytes  field
//	     0      8  position of the record: its file's base + byte in the file; -1 in the end marker
//	     8      4  size of the record
//	    12      8  hash of the tag
//	    20      8  store time, ms
//	    28      8  queue offset of the message
//	    36      2  number of messages, 1; 0 in the end marker
//	    38      4  -1
//	    42      4  0
//
// The last place in a file is reserved for the end marker.
type unit struct {
	at     int64
	size   int32
	tags   int64
	time   int64
	offset int64
}

var be = binary.BigEndian

const unitSize = 46

// blankSize is the space that a record file reserves for its end marker, as in the commit log.
const blankSize = 8

// unitOf returns the unit for a message whose record is at the position at.
func unitOf(m *protocol.Message, at int64, size int) unit {
	u := unit{at: at, size: int32(size), time: m.StoreTimestamp, offset: m.QueueOffset}
	if tag, ok := protocol.Property(m.Properties, protocol.PropTags); ok {
		u.tags = protocol.TagsCode(tag)
	}
	return u
}

func appendUnit(b []byte, u unit) []byte {
	b = be.AppendUint64(b, uint64(u.at))
	b = be.AppendUint32(b, uint32(u.size))
	b = be.AppendUint64(b, uint64(u.tags))
	b = be.AppendUint64(b, uint64(u.time))
	b = be.AppendUint64(b, uint64(u.offset))
	b = be.AppendUint16(b, 1)
	b = be.AppendUint32(b, math.MaxUint32)
	return be.AppendUint32(b, 0)
}

func endMarkerUnit() []byte {
	b := be.AppendUint64(nil, math.MaxUint64)
	b = append(b, make([]byte, 30)...)
	b = be.AppendUint32(b, math.MaxUint32)
	return be.AppendUint32(b, 0)
}

// decodeUnit reads the unit at the start of b. Its size is 0 if there is none.
func decodeUnit(b []byte) unit {
	return unit{
		at:     int64(be.Uint64(b)),
		size:   int32(be.Uint32(b[8:])),
		tags:   int64(be.Uint64(b[12:])),
		time:   int64(be.Uint64(b[20:])),
		offset: int64(be.Uint64(b[28:])),
	}
}

func (u *unit) end() int64 { return u.at + int64(u.size) }

// Record is a message of the log.
type Record struct {
	protocol.Message        // aliases Bytes
	Bytes            []byte // the record; its physical offset refers to the compacted files
	Tags             int64  // hash of the tag
}

// record decodes the unit's record from b. ok is false if b is damaged or another record.
func (u *unit) record(b []byte) (r Record, ok bool) {
	r = Record{Bytes: b, Tags: u.tags}
	n, err := protocol.DecodeMessage(b, &r.Message)
	return r, err == nil && n == len(b) && r.PhysicalOffset == u.at && r.QueueOffset == u.offset && r.VerifyBody()
}

// segment is a record file and its unit file.
type segment struct {
	base  int64 // the files' name
	count int64 // units; 0 only before the first Flush
	end   int64 // bytes of records
	first int64 // queue offsets
	last  int64
}

func (s *segment) addUnit(u *unit) {
	if s.count == 0 {
		s.first = u.offset
	}
	s.count++
	s.end = u.end() - s.base
	s.last = u.offset
}

func filePath(dir string, base int64) string { return filepath.Join(dir, fmt.Sprintf("%020d", base)) }

func (f *Dirs) fitsInFile(size int) bool { return int64(size)+blankSize <= f.RecordsSize }

// read fills b from byte at of a file.
func (f *Dirs) read(dir string, base, at int64, b []byte) error {
	file, err := f.FS.Open(filePath(dir, base))
	if err != nil {
		return err
	}
	defer file.Close()

	if n, err := file.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("read %s at byte %d: %w", filePath(dir, base), at, err)
	}
	return nil
}

// load returns messages of a segment as Log.Read does, and how many were damaged.
func (f *Dirs) load(s *segment, offset int64, limit int, bytes int64) (records []Record, damaged int, next int64, err error) {
	next = offset
	n, err := f.find(s, offset)
	if err != nil {
		return nil, 0, next, err
	}

	units, err := f.readUnits(s.base, n, min(int64(max(limit, 1)), s.count-n))
	if err != nil {
		return nil, 0, next, err
	}

	units = f.contiguousPrefix(s, units, bytes)
	if len(units) == 0 { // the unit is invalid
		return nil, 1, offset + 1, nil
	}

	b := make([]byte, units[len(units)-1].end()-units[0].at)
	if err := f.read(f.Records, s.base, units[0].at-s.base, b); err != nil {
		return nil, 0, next, err
	}

	for _, u := range units {
		next = max(next, u.offset+1)
		if r, ok := u.record(b[:u.size:u.size]); ok {
			records = append(records, r)
		} else {
			damaged++
		}
		b = b[u.size:]
	}

	return records, damaged, next, nil
}

// find returns the first unit of a segment whose message is at a queue offset or after it.
func (f *Dirs) find(s *segment, offset int64) (int64, error) {
	if offset <= s.first {
		return 0, nil
	}

	file, err := f.FS.Open(filePath(f.Units, s.base))
	if err != nil {
		return 0, err
	}
	defer file.Close()

	var b [unitSize]byte
	n := sort.Search(int(s.count), func(i int) bool {
		if err != nil {
			return true
		}
		if k, failed := file.ReadAt(b[:], int64(i)*unitSize); k < unitSize {
			err = failed
			return true
		}
		return decodeUnit(b[:]).offset >= offset
	})
	return int64(n), err
}

// readUnits returns up to limit units, starting at unit n.
func (f *Dirs) readUnits(base, n, limit int64) ([]unit, error) {
	b := make([]byte, min(limit, f.UnitsSize/unitSize-n)*unitSize)
	if err := f.read(f.Units, base, n*unitSize, b); err != nil {
		return nil, err
	}

	units := make([]unit, 0, len(b)/unitSize)
	for ; len(b) > 0; b = b[unitSize:] {
		units = append(units, decodeUnit(b))
	}

	return units, nil
}

// contiguousPrefix returns the leading units whose records are adjacent and fit in bytes. It always includes
// the first, unless that is damaged.
func (f *Dirs) contiguousPrefix(s *segment, units []unit, bytes int64) []unit {
	for i := range units {
		u := &units[i]
		isInSegment := u.at >= s.base && u.end() <= s.base+f.RecordsSize && u.size > 0
		isAdjacent := i == 0 || u.at == units[i-1].end()
		fits := i == 0 || u.end()-units[0].at <= bytes
		if !isInSegment || !isAdjacent || !fits {
			return units[:i]
		}
	}
	return units
}

// writer appends records to its last segment and rolls to new ones. Records are durable after flush. Without
// segments it starts at base 0.
type writer struct {
	*Dirs
	segments []segment // including the buffered records
	records  []byte    // buffered records
	unitBuf  []byte    // their units
}

// maxBuffered is how many bytes of records are written together.
const maxBuffered = 4 << 20

// add buffers a record. After an error the record has not been added.
func (w *writer) add(m *protocol.Message, record []byte) error {
	if len(w.records) >= maxBuffered {
		if err := w.flush(); err != nil {
			return err
		}
	}

	if !w.fits(int64(len(record))) {
		if err := w.roll(); err != nil {
			return err
		}
	}

	s := &w.segments[len(w.segments)-1]
	u := unitOf(m, s.base+s.end, len(record))
	w.records = append(w.records, record...)
	be.PutUint64(w.records[len(w.records)-len(record)+protocol.OffPhysicalOffset:], uint64(u.at))
	w.unitBuf = appendUnit(w.unitBuf, u)
	s.addUnit(&u)
	return nil
}

// fits reports whether the last segment has room for a record, its unit and both end markers.
func (w *writer) fits(size int64) bool {
	if len(w.segments) == 0 {
		return false
	}
	s := &w.segments[len(w.segments)-1]
	return s.end+size+blankSize <= w.RecordsSize && (s.count+2)*unitSize <= w.UnitsSize
}

// flush writes the buffered records and then their units. It may be retried after an error.
func (w *writer) flush() error {
	if len(w.unitBuf) == 0 {
		return nil
	}

	s := &w.segments[len(w.segments)-1]
	if err := w.write(w.Records, s.base, s.end-int64(len(w.records)), w.records); err != nil {
		return err
	}
	if err := w.write(w.Units, s.base, s.count*unitSize-int64(len(w.unitBuf)), w.unitBuf); err != nil {
		return err
	}

	w.records = nil
	w.unitBuf = nil
	return nil
}

// roll ends the last segment and begins the next one.
func (w *writer) roll() error {
	var base int64
	if n := len(w.segments); n > 0 {
		if err := w.seal(); err != nil {
			return err
		}
		base = w.segments[n-1].base + w.RecordsSize
	}

	if err := errors.Join(w.create(w.Records, base, w.RecordsSize), w.create(w.Units, base, w.UnitsSize)); err != nil {
		return err
	}

	w.segments = append(w.segments, segment{base: base})
	return nil
}

// seal writes the end markers of the last segment. It is idempotent.
func (w *writer) seal() error {
	if err := w.flush(); err != nil {
		return err
	}

	s := &w.segments[len(w.segments)-1]
	blank := be.AppendUint32(nil, uint32(w.RecordsSize-s.end))
	blank = be.AppendUint32(blank, protocol.MagicBlank)
	if err := w.write(w.Records, s.base, s.end, blank); err != nil {
		return err
	}

	return w.write(w.Units, s.base, s.count*unitSize, endMarkerUnit())
}

// write writes b to a file and syncs it.
func (f *Dirs) write(dir string, base, at int64, b []byte) error {
	file, err := f.FS.Open(filePath(dir, base))
	if err != nil {
		return err
	}
	defer file.Close()

	if _, err := file.WriteAt(b, at); err != nil {
		return fmt.Errorf("write compacted queue: %w", err)
	}
	return file.Sync()
}

// create creates or empties a file of full length. Its name is durable on return, its length after the first
// write.
func (f *Dirs) create(dir string, base, size int64) error {
	if err := vfs.MakeDirs(f.FS, dir); err != nil {
		return err
	}

	file, err := f.FS.Create(filePath(dir, base))
	if err != nil {
		return fmt.Errorf("create compacted queue file: %w", err)
	}
	defer file.Close()

	if err := errors.Join(file.Truncate(0), file.Truncate(size)); err != nil {
		return fmt.Errorf("create compacted queue file: %w", err)
	}
	return f.FS.SyncDir(dir)
}
