package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Finding damage. Every record is verified when recovery scans it, when a reader gets it, and when it is sent to or received from
// a replica. Whoever finds an invalid record reports its position and stalls; only Repair changes the files. Repair overwrites
// a record while others may be reading it, so a reader may use only what it has decoded after the verification.
//
// A message body can be laid out as a record, and an offset may itself be damaged. So a range counts as damaged only if it is
// reached by following the records from the start of their segment.

// ErrDamaged means that a record is damaged, and that Repair has been asked to replace it. The caller should try again later.
var ErrDamaged = errors.New("the record is damaged, and is being repaired")

// span is the part of the log from one record boundary to another, within one segment.
type span struct{ from, to int64 }

// verify returns the size of the record or end marker at the start of b, whose physical offset is at. It returns 0 unless the
// record is complete and matches its checksum. A record without a checksum of its own, from Java or from before
// enabledAppendPropCRC, has only its body and its lengths verified.
func (l *commitLog) verify(b []byte, at int64) int64 {
	if isEndOfFile(b) {
		if size := int64(binary.BigEndian.Uint32(b)); size == l.fileSize-at%l.fileSize {
			return size
		}
		return 0
	}

	size, err := protocol.RecordSize(b)
	if err != nil || physicalOffset(b) != at {
		return 0
	}

	switch crc := protocol.VerifyMessageCRC(b[:size]); {
	case crc == protocol.CRCValid:
		return int64(size)
	case crc == protocol.CRCInvalid, crc == protocol.CRCForeign && l.trustsForeignCRC:
		return 0
	}

	var m protocol.Message
	if _, err := protocol.DecodeMessage(b, &m); err != nil || (len(m.Body) > 0 && !m.VerifyBody()) {
		return 0
	}
	if hasLostEnd(m.Properties, b[size:]) {
		return 0
	}

	return int64(size)
}

// hasLostEnd reports whether damage has overwritten the end of a record's properties, where the checksum property would be.
// Intact properties nearly always end with a separator. after holds the bytes that follow the record, as far as the caller has
// them.
func hasLostEnd(properties string, after []byte) bool {
	switch {
	case properties == "" || strings.HasSuffix(properties, "\x02"):
		return false
	case strings.HasSuffix(properties, "\x00\x00"):
		return true
	case len(after) < blankSize:
		return false
	case binary.BigEndian.Uint64(after) == 0:
		return strings.HasSuffix(properties, "\x00")
	}

	magic := binary.BigEndian.Uint32(after[protocol.OffMagic:])
	return magic != protocol.MagicV1 && magic != protocol.MagicV2 && magic != protocol.MagicBlank
}

// slice returns the bytes of the segment from one physical offset to another, or to its end.
func (f *segment) slice(from, to int64) []byte { return f.data[from-f.base : min(to, f.end())-f.base] }

// hasHeaderAt reports whether a record or an end marker seems to start at a physical offset before end.
func (f *segment) hasHeaderAt(at, end int64) bool {
	b := f.slice(at, end)
	return isEndOfFile(b) || (len(b) >= protocol.OffSysFlag && physicalOffset(b) == at)
}

// seek follows the records of the segment by their sizes, and returns the start of the record that contains a physical offset. If
// damage breaks the chain earlier, seek returns the last record that it has reached.
func (f *segment) seek(offset, end int64) int64 {
	for at := f.base; ; {
		next := at + int64(binary.BigEndian.Uint32(f.data[at-f.base:]))
		if next == at || next > offset || !f.hasHeaderAt(next, end) {
			return at
		}
		at = next
	}
}

// nextIntact returns the start of the first intact record or end marker after the damaged record. If the segment has none before
// end, it returns end, or the end of the segment if that comes first.
func (l *commitLog) nextIntact(f *segment, damaged, end int64) int64 {
	end = min(end, f.end())
	from := damaged + 1

	// A message body can imitate a record, so scanning for the next record is the last resort. The record's size field equals the
	// sum of its other lengths, so either the size or the sum usually still leads to the next record.
	if b := f.slice(damaged, end); len(b) >= minRecordSize {
		size := int64(binary.BigEndian.Uint32(b))
		bodyEnd, sum := sumLengths(b)
		for _, n := range []int64{sum, size} {
			if next := damaged + n; n >= minRecordSize && (next == end || (next < end && l.verify(f.slice(next, end), next) > 0)) {
				return next
			}
		}

		if size == sum || (physicalOffset(b) == damaged && bodyEnd < size && size-bodyEnd <= maxBytesAfterBody) {
			from = max(from, damaged+size)
		}
	}

	marker := end // an end marker counts only if no record follows it
	for at := from; at+blankSize <= end; at++ {
		if (at-f.base)%pageSize == 0 { // a record may begin with zeros, which a sparse file need not store
			at = min(max(at, f.base+vfs.NextData(f.file, at-f.base, f.size)-protocol.OffMagic), end-blankSize)
		}
		if !f.hasHeaderAt(at, end) || l.verify(f.slice(at, end), at) == 0 {
			continue
		}
		if !isEndOfFile(f.slice(at, end)) {
			return at
		}
		if end == f.end() {
			marker = at
		}
	}

	return marker
}

// maxBytesAfterBody is the size of the longest topic and properties, with their lengths.
const maxBytesAfterBody = 2 + 255 + 2 + protocol.MaxPropertiesLen

// sumLengths computes a damaged record's size from the lengths of its body, topic and properties. It also returns where the body
// ends, relative to the start of the record. size is 0 if b is too short to contain the lengths.
func sumLengths(b []byte) (bodyEnd, size int64) {
	topicWidth := int64(1)
	if binary.BigEndian.Uint32(b[protocol.OffMagic:]) == protocol.MagicV2 {
		topicWidth = 2
	}

	size = int64(protocol.OffBodyLength(int32(binary.BigEndian.Uint32(b[protocol.OffSysFlag:]))))
	for i, width := range []int64{4, topicWidth, 2} {
		if size+width > int64(len(b)) {
			return size, 0
		}

		var length int64
		for _, c := range b[size : size+width] {
			length = length<<8 | int64(c)
		}

		size += width + length
		if i == 0 {
			bodyEnd = size
		}
	}

	return bodyEnd, size
}

// walk calls visit with each record, end marker and damaged range of f, from a record boundary until visit returns false or the
// log ends at end. It fails if the disk cannot read the bytes.
func (l *commitLog) walk(f *segment, at, end int64, visit func(part span, intact bool) bool) error {
	return vfs.Guard(func() error {
		for more := true; more && at < min(end, f.end()); {
			part := span{at, at + l.verify(f.slice(at, end), at)}
			intact := part.to > at
			if !intact {
				part.to = l.nextIntact(f, at, end)
			}
			at, more = part.to, visit(part, intact)
		}

		return nil
	})
}

// examine returns the record, end marker or damaged range that contains a physical offset of f. It also returns all damaged
// ranges that it has passed, including around if around is damaged.
func (l *commitLog) examine(f *segment, offset, end int64) (around span, damaged []span, _ error) {
	err := vfs.Guard(func() error {
		return l.walk(f, f.seek(offset, end), end, func(part span, intact bool) bool {
			around = part
			if !intact {
				damaged = append(damaged, part)
			}
			return part.to <= offset
		})
	})
	if err != nil {
		err = fmt.Errorf("read %s: %w", f.path, err)
	}

	return around, damaged, err
}

// isDamagedAt reports whether a physical offset is in a damaged range of the log before end.
func (l *commitLog) isDamagedAt(offset, end int64) bool {
	f := l.find(offset)
	if f == nil {
		return false
	}
	defer f.release()

	if offset >= end {
		return false
	}

	around, damaged, err := l.examine(f, offset, end)
	return err == nil && slices.Contains(damaged, around)
}

// recordAround returns the record or end marker that contains a physical offset of f. If the record is damaged or cannot be read,
// recordAround reports the damage and fails.
func (s *Store) recordAround(f *segment, offset int64) (span, error) {
	around, damaged, err := s.log.examine(f, offset, s.log.writeOffset.Load())
	if err == nil && around.to > offset && !slices.Contains(damaged, around) {
		return around, nil
	}
	s.damage.reportOffset(offset)
	return span{}, errors.Join(fmt.Errorf("offset %d of the log: %w", offset, ErrDamaged), err)
}

// checkLastSegment makes the store read-only if the segment that it appends to has been deleted. Writes to a deleted file still
// succeed, but the data is lost when the process exits. The mapping is the last copy of the records, so checkLastSegment saves
// them under the file's old name.
func (s *Store) checkLastSegment() {
	f := s.log.find(s.log.writeOffset.Load() - 1)
	if f == nil {
		return
	}
	defer f.release()

	if _, err := s.fs.Stat(f.path); !errors.Is(err, fs.ErrNotExist) || s.FatalError() != nil {
		return
	}

	s.cleaner.mu.Lock()
	defer s.cleaner.mu.Unlock()

	if !slices.Contains(*s.log.files.Load(), f) { // the store itself has removed it
		return
	}

	s.fail(fmt.Errorf("%s was deleted while in use", f.path))
	err := vfs.Guard(func() error { return writeSparseFile(s.fs, f.path, f.slice(f.base, s.log.writeOffset.Load())) })
	if err != nil {
		s.logger.Error("the records of the deleted file cannot be saved", "file", f.path, "err", err)
	}
}

// maxReports limits the damage reports that wait for Repair. Further reports are dropped, but the stalled readers repeat them.
const maxReports = 1024

// damageReports holds the places at which damage is suspected, until Repair takes them.
type damageReports struct {
	wakeup chan struct{}

	mu      sync.Mutex
	offsets []int64 // in the log
	units   []unitNumber

	unrepairedBytes, repairedBytes, lostMessages atomic.Int64 // see Stats
}

type unitNumber struct {
	queue  *queue
	number int64
}

func (d *damageReports) reportOffset(offset int64) { addReport(d, &d.offsets, offset) }

// reportUnit reports that a unit does not lead to an intact record of its queue. Either the unit or the record may be damaged.
func (d *damageReports) reportUnit(q *queue, number int64) {
	addReport(d, &d.units, unitNumber{q, number})
}

func addReport[T comparable](d *damageReports, all *[]T, place T) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(*all) < maxReports && !slices.Contains(*all, place) {
		*all = append(*all, place)
	}
	task.Notify(d.wakeup)
}

func (d *damageReports) take() (offsets []int64, units []unitNumber) {
	d.mu.Lock()
	defer d.mu.Unlock()
	offsets = d.offsets
	units = d.units
	d.offsets = nil
	d.units = nil
	slices.Sort(offsets)
	return offsets, units
}

// DamageFound returns a channel that is signaled when there is work for Repair.
func (s *Store) DamageFound() <-chan struct{} { return s.damage.wakeup }

// Cursor remembers which part of the log a sequential reader has verified. The zero value is ready for use.
type Cursor struct{ from, to int64 }

// ViewIntact is View, but the view ends before any damaged record. The error matches ErrDamaged if offset is inside a damaged
// record. offset need not be a record boundary. The log must not have been truncated since c was first used.
func (s *Store) ViewIntact(offset int64, limit int, c *Cursor) (View, error) {
	v := s.View(offset, limit)
	if len(v.Bytes) == 0 {
		return v, nil
	}

	f := v.file
	end := s.log.writeOffset.Load()
	to := offset + int64(len(v.Bytes))
	err := vfs.Guard(func() error {
		if offset < c.from || offset > c.to {
			for c.from = offset; c.from > f.base && !f.hasHeaderAt(c.from, end); { // recordAround corrects a wrong guess
				c.from--
			}
			c.to = c.from
		}

		for c.to < to {
			b := f.slice(c.to, end)
			size := s.log.verify(b, c.to)
			if isEndOfFile(b) && (size != int64(len(b)) || len(bytes.TrimLeft(b[blankSize:], "\x00")) > 0) {
				size = 0 // the marker may be part of a body, and would hide the rest of the segment
			}

			c.to += size
			if size > 0 {
				continue
			}

			around, err := s.recordAround(f, max(c.to, offset))
			if err != nil {
				return err
			}

			c.to = around.to
		}

		return nil
	})

	if c.to > offset {
		v.Bytes = v.Bytes[:min(c.to, to)-offset]
		return v, nil
	}

	v.Release()
	*c = Cursor{}
	s.damage.reportOffset(offset)
	return View{}, errors.Join(ErrDamaged, err)
}

// MayDiffer checks whether the byte at offset may differ between this log and a replica's. If the byte is in a filler record or
// in the padding after an end marker, it may, and until is the offset from which the logs must be equal again. Otherwise until
// equals offset. The error matches ErrDamaged if this log is damaged at offset.
func (s *Store) MayDiffer(offset int64) (until int64, _ error) {
	f := s.log.find(offset)
	if f == nil {
		return offset, nil
	}
	defer f.release()

	around, err := s.recordAround(f, offset)
	if err != nil {
		return 0, err
	}
	if b := f.slice(around.from, around.to); isFiller(b) || (isEndOfFile(b) && offset >= around.from+blankSize) {
		return around.to, nil
	}

	return offset, nil
}
