package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Repairing the log, after "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan et al., FAST 2018). A damaged range
// is never truncated. The range is overwritten with the same range of a replica's log, so no offset changes. The store abandons a
// range only when every replica has responded that it has no intact copy. The store then saves the bytes in the directory "cut",
// and writes filler records in their place, so that the log is valid again for every reader, Java included.

// Records are consecutive intact records of one segment. An end marker comes without the padding after it.
type Records struct {
	Offset int64 // physical offset of the first
	Bytes  []byte
}

// Replica reads the log of another replica, as Store.ReadIntact does. It must not return records from the part where the
// replica's log may have diverged from the local log. An error means that the replica has not responded.
type Replica func(ctx context.Context, from, to int64) (Records, error)

// FindReplicas returns the other replicas of the log. An error means that the list may be incomplete.
type FindReplicas func(ctx context.Context) ([]Replica, error)

// maxRecordsBytes limits the result of ReadIntact, which adds no further record once the result has reached this size.
const maxRecordsBytes = 1 << 20

// ReadIntact returns the first run of consecutive intact records that start between the physical offsets from and to, inclusive.
// The result may be empty. All records are in the segment that contains from, which should be a record boundary.
func (s *Store) ReadIntact(from, to int64) (found Records, _ error) {
	end := s.log.writeOffset.Load()
	seg := s.log.findSegment(from)
	if seg == nil {
		return found, nil
	}
	defer seg.release()

	err := s.log.walkRecords(seg, from, end, func(part span, intact bool) bool {
		if part.from > to {
			return false
		}
		if !intact {
			s.damage.reportOffset(part.from)
		}

		// A filler is not a copy of the lost record, which a third replica may still have. Like damage, it is skipped before the
		// run has begun, and ends the run afterwards.
		b := seg.slice(part.from, part.to)
		if !intact || isFiller(b) {
			return found.Bytes == nil
		}
		if isEndOfFile(b) {
			b = b[:blankSize]
		}

		if found.Bytes == nil {
			found.Offset = part.from
		}

		found.Bytes = append(found.Bytes, b...)
		return len(found.Bytes) < maxRecordsBytes
	})
	return found, err
}

// Repair examines the places at which damage was reported, and repairs the log from its replicas and the consume queues from the
// log. An error says what remains damaged; the next call retries those repairs. Calls must not overlap.
func (s *Store) Repair(ctx context.Context, find FindReplicas) error {
	offsets, units := s.damage.take()
	r := &repair{Store: s, ctx: ctx, findReplicas: find}

	// The log comes first, because units are rebuilt from it. A failed repair is reported again, for the next call.
	var errs []error
	for _, offset := range offsets {
		if err := r.repairLogAt(offset); err != nil {
			errs = append(errs, err)
			s.damage.reportOffset(offset)
		}
	}

	for _, u := range units {
		if err := r.repairUnit(u.queue, u.number); err != nil && !errors.Is(err, errQueueGone) {
			errs = append(errs, err)
			s.damage.reportUnit(u.queue, u.number)
		}
	}

	s.damage.unrepairedBytes.Store(r.unrepairedBytes())
	s.dispatcher.resume()
	return cmp.Or(errs...)
}

// Extend appends the records that a replica has after the end of this log, provided that the replica also has this log's last
// record. The store must be a slave that has no master.
func (s *Store) Extend(ctx context.Context, replica Replica) error {
	oldEnd := s.log.writeOffset.Load()
	for {
		end := s.log.writeOffset.Load()
		last, err := s.lastRecord(end)
		if err != nil {
			return err
		}

		more, err := readAfter(ctx, replica, last, end)
		if err != nil || len(more) == 0 {
			if end > oldEnd {
				s.logger.Warn("the end of the log was restored from a replica", "offset", oldEnd, "bytes", end-oldEnd)
			}
			return err
		}

		if err := s.Replicate(end, s.log.padEndMarker(more, end)); err != nil {
			return err
		}
		if s.log.writeOffset.Load() == end { // the response had no whole record, and asking again would not change that
			return nil
		}
	}
}

// readAfter returns the next records that a replica has after last, the local record that ends at end. It returns none unless
// the replica has the same record there, because otherwise its log is not a continuation of the local log.
func readAfter(ctx context.Context, replica Replica, last []byte, end int64) ([]byte, error) {
	from := end - int64(len(last))
	found, err := replica(ctx, from, NoLimit)

	// If the response has only the known record, it may have had no room for more.
	if err == nil && bytes.Equal(found.Bytes, last) {
		from = end
		last = nil
		found, err = replica(ctx, from, NoLimit)
	}
	if err != nil {
		return nil, err
	}

	more, hasLast := bytes.CutPrefix(found.Bytes, last)
	if found.Offset != from || !hasLast {
		return nil, nil
	}
	return more, nil
}

// padEndMarker adds the padding to records that start at a physical offset and end with an end marker. A Replica leaves the
// padding out, but Replicate would take the marker for incomplete without it.
func (l *commitLog) padEndMarker(records []byte, offset int64) []byte {
	markerAt := max(len(records)-blankSize, 0)
	marker := records[markerAt:]
	if !isEndOfFile(marker) || l.verifyRecord(marker, offset+int64(markerAt)) == 0 {
		return records
	}
	return append(records, make([]byte, binary.BigEndian.Uint32(marker)-blankSize)...)
}

// lastRecord returns a copy of the record that ends at a physical offset, or nil at the start of a segment.
func (s *Store) lastRecord(end int64) ([]byte, error) {
	seg := s.log.findSegment(end - 1)
	if seg == nil {
		return nil, nil
	}
	defer seg.release()

	if end == seg.end() {
		return nil, nil
	}

	last, err := s.recordAround(seg, end-1)
	if err != nil {
		return nil, err
	}
	return bytes.Clone(seg.slice(last.from, last.to)), nil
}

// repair is one call of Repair.
type repair struct {
	*Store
	ctx          context.Context
	findReplicas FindReplicas // nil after the first call
	replicas     []Replica    // the replicas that have not failed
	absentErr    error        // why some replica cannot be asked, or nil

	truncations int64 // Store.truncations when the current range was found
	repaired    span  // what was last replaced since the damage was examined
	unrepaired  []span
}

func (r *repair) unrepairedBytes() (n int64) {
	for _, part := range r.unrepaired {
		n += part.to - part.from
	}
	return n
}

// repairLogAt repairs any damage at a physical offset, and any damage that examineSegment passes on its way there in the same
// segment.
func (r *repair) repairLogAt(offset int64) error {
	// The lock is not held while the replicas are asked. Instead, overwriteLog checks that no truncation has happened since.
	r.cleaner.mu.Lock()
	r.truncations = r.Store.truncations
	seg := r.log.findSegment(offset)
	end := r.log.writeOffset.Load()
	r.cleaner.mu.Unlock()

	if seg == nil { // the segment has expired, or was truncated
		return nil
	}
	defer seg.release()

	// A file that has lost its end cannot be read through its mapping there. Once extended, it has ordinary damage.
	if err := restoreSize(seg.file, seg.size); err != nil {
		return err
	}
	if offset >= end {
		return nil
	}

	_, damaged, err := r.log.examineSegment(seg, offset, end)
	r.repaired = span{}
	errs := []error{err}
	for _, part := range damaged {
		// If the last repair has reached into this range, the record before the range was an imitation inside a body. The
		// boundaries that examineSegment found are then wrong.
		if part.from > r.repaired.from && part.from < r.repaired.to {
			return r.repairLogAt(offset)
		}

		// Several reports may lead to the same range, but the replicas are asked for it only once in each call of Repair.
		if slices.Contains(r.unrepaired, part) {
			errs = append(errs, ErrDamaged)
			continue
		}

		if err := r.repairRange(seg, part); err != nil {
			r.unrepaired = append(r.unrepaired, part)
			err = fmt.Errorf("%d bytes at offset %d of the log (%s) are damaged: %w", part.to-part.from, part.from, seg.path, err)
			errs = append(errs, err)
		}
	}

	return cmp.Or(errs...)
}

// restoreSize extends a file that has lost its end. The restored part reads as zeros.
func restoreSize(file vfs.File, size int64) error {
	have, err := file.Size()
	if err != nil || have >= size {
		return err
	}
	return file.Truncate(size)
}

// repairRange replaces as much of a damaged range as the replicas have. It abandons the rest, unless some replica could not be
// asked.
func (r *repair) repairRange(seg *segment, damaged span) error {
	var postponed error
	for from := damaged.from; from < damaged.to; {
		records, covered := r.fetchEarliest(seg, span{from, damaged.to})

		// No replica that has responded has the gap before these records. Abandoning it cannot be undone, so it waits for as long
		// as an absent replica may have a copy.
		switch gap := (span{from, covered.from}); {
		case gap.to <= gap.from:
		case r.absentErr != nil:
			postponed = r.absentErr
		default:
			if err := r.abandonRange(seg, gap); err != nil {
				return err
			}
		}

		from = covered.to
		if len(records) == 0 {
			continue
		}
		if err := r.overwriteLog(seg, covered.from, records); err != nil {
			return err
		}

		size := covered.to - covered.from
		r.repaired = covered
		r.damage.repairedBytes.Add(size)
		r.logger.Warn("damaged records were replaced with a replica's", "file", seg.path, "offset", covered.from, "bytes", size)
	}

	return postponed
}

// fetchEarliest returns the earliest records of a damaged range that any replica has, and the part that they cover. If no replica
// has any records, part is the empty span at the end of the range.
func (r *repair) fetchEarliest(seg *segment, damaged span) (found []byte, part span) {
	// The replicas are looked up only now, because most calls of Repair find nothing to repair.
	if r.findReplicas != nil {
		r.replicas, r.absentErr = r.findReplicas(r.ctx)
		r.findReplicas = nil
	}

	// A replica that fails is removed from the list, so that the remaining ranges do not wait for it again.
	part = span{damaged.to, damaged.to}
	r.replicas = slices.DeleteFunc(r.replicas, func(read Replica) (failed bool) {
		if part.from == damaged.from { // no replica can have earlier records than these
			return false
		}

		records, err := read(r.ctx, damaged.from, damaged.to)
		if err != nil {
			r.absentErr = cmp.Or(r.absentErr, err)
			return true
		}

		if accepted, covered := r.acceptRecords(seg, records, damaged); len(accepted) > 0 && covered.from < part.from {
			found = accepted
			part = covered
		}
		return false
	})

	return found, part
}

// acceptRecords returns those records of a replica that are intact and lie in a damaged range, and the span that they cover. If
// the replica has a different record after the range than the local log, the two logs have diverged, and acceptRecords returns
// nothing.
//
// The last accepted record may extend beyond the range. That happens if the local record after the range is only an imitation
// inside the body of the last accepted record.
func (r *repair) acceptRecords(seg *segment, records Records, damaged span) ([]byte, span) {
	if records.Offset < damaged.from {
		return nil, span{}
	}

	rest := records.Bytes
	covered := span{records.Offset, records.Offset}
	for len(rest) > 0 && covered.to < damaged.to {
		size := r.log.verifyRecord(rest, covered.to)
		if size == 0 {
			break
		}
		rest = rest[min(size, int64(len(rest))):] // the size of an end marker includes its padding, which is not sent
		covered.to += size
	}

	if !r.agreesAfterDamage(seg, records, covered, damaged) {
		return nil, span{}
	}
	return records.Bytes[:len(records.Bytes)-len(rest)], covered
}

// agreesAfterDamage reports whether a replica's records are consistent with the local record that follows a damaged range.
// covered is the span of those records that would be written.
func (r *repair) agreesAfterDamage(seg *segment, records Records, covered, damaged span) bool {
	// Records that stay within the range overwrite nothing intact, so they are accepted unless a comparison speaks against them.
	// Records that extend beyond it need a comparison that speaks for them.
	staysWithin := covered.to <= damaged.to

	skipped := min(max(damaged.to-covered.from, 0), int64(len(records.Bytes)))
	theirs := records.Bytes[skipped:]
	end := r.log.writeOffset.Load()
	if covered.to < damaged.to || len(theirs) == 0 || covered.to > end {
		return staysWithin
	}

	// If the local record cannot be read, is damaged or is a filler, there is nothing to compare.
	agrees := staysWithin
	_ = r.log.walkRecords(seg, damaged.to, end, func(next span, intact bool) bool {
		if !intact {
			return false
		}

		ours := seg.slice(next.from, next.to)
		if isEndOfFile(ours) {
			ours = ours[:blankSize]
		}

		agrees = bytes.HasPrefix(theirs, ours) || (staysWithin && isFiller(ours))
		return false
	})

	return agrees
}

var errTruncated = errors.New("the log was truncated meanwhile")

// overwriteLog durably writes into a damaged range of the log.
func (r *repair) overwriteLog(seg *segment, at int64, b []byte) error {
	r.cleaner.mu.Lock()
	defer r.cleaner.mu.Unlock()

	// After a truncation, the same offsets may hold the intact records of another master.
	if r.truncations != r.Store.truncations {
		return errTruncated
	}

	if _, err := seg.file.WriteAt(b, at-seg.base); err != nil {
		return err
	}

	// The flusher syncs only the end of the log, so it would not cover this write.
	err := seg.sync(r.fs)
	if err != nil {
		r.fail(fmt.Errorf("flush repaired commit log: %w", err))
	}
	return err
}

// ErrNoIntactCopy is logged when a damaged range of the log is abandoned.
var ErrNoIntactCopy = errors.New("no replica has an intact copy")

// abandonRange replaces a damaged range of which no replica has a copy with filler records, and reports the range's messages as
// lost.
func (r *repair) abandonRange(seg *segment, lost span) error {
	// The bytes are saved before they are overwritten, because an operator may still get the messages out of them.
	dir := r.newTruncatedDir(lost.from)
	if err := r.saveRange(dir, seg, lost); err != nil {
		return fmt.Errorf("save them in %s: %w", dir, err)
	}

	// The lost messages are identified from their units or from the damaged bytes, both of which the next steps overwrite.
	known, err := r.findLostMessages(seg, lost)
	if err != nil {
		return err
	}
	if err := r.writeFillers(seg, lost, known); err != nil {
		return err
	}

	r.logger.Error("A DAMAGED PART OF THE LOG WAS GIVEN UP", "because", ErrNoIntactCopy, "file", seg.path, "offset", lost.from,
		"bytes", lost.to-lost.from, "kept", dir)

	// A crash before this step leaves units that point to fillers. A reader reports such a unit, and rebuildUnits then turns it
	// into a tombstone.
	return r.markUnitsLost(lost)
}

// saveRange copies a range of the log into dir, which is laid out as described at truncatedDir.
func (r *repair) saveRange(dir string, seg *segment, part span) error {
	path := filepath.Join(dir, "commitlog", fileName(part.from))
	if err := vfs.MakeDirs(r.fs, filepath.Dir(path)); err != nil {
		return err
	}
	return vfs.Guard(func() error { return writeSparseFile(r.fs, path, seg.slice(part.from, part.to)) })
}

// writeFillers overwrites a lost range. Each known message gets a filler of its own, and anonymous fillers cover the gaps.
func (r *repair) writeFillers(seg *segment, lost span, known []lostMessage) error {
	for at := lost.from; at < lost.to; {
		message := lostMessage{topic: fillerTopic, offset: fillerOffset}
		to := lost.to

		switch {
		case len(known) == 0:
		case known[0].from > at:
			to = known[0].from
		default:
			message = known[0]
			to = message.to
			known = known[1:]
		}

		filler, size := makeFiller(seg, span{at, to}, message)
		if size == 0 {
			return errors.New("they are fewer than any record has")
		}
		if err := r.overwriteLog(seg, at, filler); err != nil {
			return err
		}

		at += size
	}

	return nil
}

// A filler record takes the place of lost records. A filler is a rolled-back transaction, which no broker puts into a queue, with
// a PreparedTransactionOffset that no other record has. If the lost message is known, the filler carries that message's topic,
// queue and queue offset, so that a rebuilt queue does not use the offset again.
const (
	fillerTopic  = protocol.PrefixSystemTopic + "LOST"
	fillerOffset = -1
)

// IsFiller reports whether m is a filler record, which takes the place of lost records.
func IsFiller(m *protocol.Message) bool {
	return m.PreparedTransactionOffset == fillerOffset && m.SysFlag&protocol.SysFlagTransaction == protocol.SysFlagRollback
}

func isFiller(record []byte) bool {
	var m protocol.Message
	_, err := protocol.DecodeMessage(record, &m)
	return err == nil && IsFiller(&m)
}

// makeFiller returns a filler record or end marker for the start of a lost range, and the number of bytes that it covers. size is
// 0 if the range is too short for a record.
func makeFiller(seg *segment, lost span, of lostMessage) (b []byte, size int64) {
	size = lost.to - lost.from
	if lost.to == seg.end() {
		b = binary.BigEndian.AppendUint32(nil, uint32(size))
		return binary.BigEndian.AppendUint32(b, protocol.MagicBlank), size
	}

	m := protocol.Message{
		Topic:                     of.topic,
		QueueID:                   of.queue,
		QueueOffset:               of.offset,
		SysFlag:                   protocol.SysFlagRollback,
		PreparedTransactionOffset: fillerOffset,
	}

	// A long range gets several fillers, because each is built in memory. The factor 2 leaves enough room for the next one.
	isAnonymous := of.offset == fillerOffset
	if isAnonymous && size > 2*maxRecordsBytes {
		size = maxRecordsBytes
	}

	// The lost record may have come from Java, and be too short for a filler with a checksum, or even for the full topic name.
	b = encodeToSize(m, size, protocol.AppendMessageCRC)
	if b == nil {
		b = encodeToSize(m, size, protocol.AppendMessage)
	}
	if b == nil {
		m.Topic = m.Topic[:1]
		b = encodeToSize(m, size, protocol.AppendMessage)
	}
	if b == nil {
		return nil, 0
	}

	protocol.PatchMessage(b, m.QueueOffset, lost.from, 0)
	protocol.SealMessageCRC(b)
	return b, size
}

// encodeToSize encodes m with a body of zeros that gives the record exactly this size. It returns nil if the record is longer
// even without a body.
func encodeToSize(m protocol.Message, size int64, encode func([]byte, *protocol.Message) []byte) []byte {
	bodySize := size - int64(len(encode(nil, &m)))
	if bodySize < 0 {
		return nil
	}

	m.Body = make([]byte, bodySize)
	return encode(nil, &m)
}
