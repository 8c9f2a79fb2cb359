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
	f := s.log.find(from)
	if f == nil {
		return found, nil
	}
	defer f.release()

	err := s.log.walk(f, from, end, func(part span, intact bool) bool {
		b := f.slice(part.from, part.to)
		switch {
		case part.from > to:
			return false
		case !intact:
			s.damage.reportOffset(part.from)
			fallthrough
		case isFiller(b):
			return found.Bytes == nil
		case isEndOfFile(b):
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
	r := &repair{Store: s, ctx: ctx, find: find}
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
	began := s.log.writeOffset.Load()
	for {
		end := s.log.writeOffset.Load()
		last, err := s.lastRecord(end)
		if err != nil {
			return err
		}

		from := end - int64(len(last))
		found, err := replica(ctx, from, NoLimit)
		if err == nil && len(found.Bytes) == len(last) && bytes.Equal(found.Bytes, last) { // the response had no room for more
			from, last = end, nil
			found, err = replica(ctx, from, NoLimit)
		}

		more, continues := bytes.CutPrefix(found.Bytes, last)
		if err != nil || found.Offset != from || !continues || len(more) == 0 {
			if end > began {
				s.logger.Warn("the end of the log was restored from a replica", "offset", began, "bytes", end-began)
			}
			return err
		}

		if marker := more[max(len(more)-blankSize, 0):]; isEndOfFile(marker) &&
			s.log.verify(marker, end+int64(len(more)-blankSize)) > 0 {
			more = append(more, make([]byte, binary.BigEndian.Uint32(marker)-blankSize)...)
		}
		if err := s.Replicate(end, more); err != nil || s.log.writeOffset.Load() == end {
			return err
		}
	}
}

// lastRecord returns a copy of the record that ends at a physical offset, or nil at the start of a segment.
func (s *Store) lastRecord(end int64) ([]byte, error) {
	f := s.log.find(end - 1)
	if f == nil {
		return nil, nil
	}
	defer f.release()

	if end == f.end() {
		return nil, nil
	}

	last, err := s.recordAround(f, end-1)
	if err != nil {
		return nil, err
	}
	return bytes.Clone(f.slice(last.from, last.to)), nil
}

// repair is one call of Repair.
type repair struct {
	*Store
	ctx      context.Context
	find     FindReplicas // nil after the first call
	replicas []Replica    // the replicas that have not failed
	absent   error        // why some replica cannot be asked, or nil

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

// repairLogAt repairs any damage at a physical offset, and any damage that examine passes on its way there in the same segment.
func (r *repair) repairLogAt(offset int64) error {
	r.cleaner.mu.Lock()
	r.truncations = r.Store.truncations
	f := r.log.find(offset)
	end := r.log.writeOffset.Load()
	r.cleaner.mu.Unlock()

	if f == nil {
		return nil
	}
	defer f.release()

	if err := restoreSize(f.file, f.size); err != nil || offset >= end {
		return err
	}

	_, damaged, err := r.log.examine(f, offset, end)
	r.repaired = span{}
	errs := []error{err}
	for _, part := range damaged {
		if part.from > r.repaired.from && part.from < r.repaired.to { // the range began after an imitated record
			return r.repairLogAt(offset)
		}

		if slices.Contains(r.unrepaired, part) {
			errs = append(errs, ErrDamaged)
		} else if err := r.repairRange(f, part); err != nil {
			r.unrepaired = append(r.unrepaired, part)
			errs = append(errs,
				fmt.Errorf("%d bytes at offset %d of the log (%s) are damaged: %w", part.to-part.from, part.from, f.path, err))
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
func (r *repair) repairRange(f *segment, damaged span) error {
	var pending error
	for from := damaged.from; from < damaged.to; {
		found, part := r.fetch(f, span{from, damaged.to})
		if part.from > from && r.absent != nil {
			pending = r.absent
		} else if part.from > from {
			if err := r.abandon(f, span{from, part.from}); err != nil {
				return err
			}
		}

		from = part.to
		if len(found) == 0 {
			continue
		}
		if err := r.overwrite(f, part.from, found); err != nil {
			return err
		}

		r.repaired = part
		r.damage.repairedBytes.Add(part.to - part.from)
		r.logger.Warn("damaged records were replaced with a replica's", "file", f.path, "offset", part.from, "bytes", part.to-part.from)
	}

	return pending
}

// fetch returns the earliest records of a damaged range that any replica has, and the part that they cover. If no replica has any
// records, part is the empty span at the end of the range.
func (r *repair) fetch(f *segment, damaged span) (found []byte, part span) {
	if r.find != nil {
		r.replicas, r.absent = r.find(r.ctx)
		r.find = nil
	}

	part = span{damaged.to, damaged.to}
	r.replicas = slices.DeleteFunc(r.replicas, func(read Replica) bool {
		if part.from == damaged.from {
			return false
		}

		records, err := read(r.ctx, damaged.from, damaged.to)
		if b, covered := r.accept(f, records, damaged); err == nil && len(b) > 0 && covered.from < part.from {
			found, part = b, covered
		}

		r.absent = cmp.Or(r.absent, err)
		return err != nil
	})
	return found, part
}

// accept returns those records of a replica that are intact and lie in a damaged range, and the span that they cover. If the
// replica has a different record after the range than the local log, the two logs have diverged, and accept returns nothing.
//
// The last accepted record may extend beyond the range. That happens if the local record after the range is only an imitation
// inside the body of the last accepted record.
func (r *repair) accept(f *segment, records Records, damaged span) ([]byte, span) {
	b := records.Bytes
	part := span{records.Offset, records.Offset}
	if part.from < damaged.from {
		return nil, span{}
	}

	for len(b) > 0 && part.to < damaged.to {
		size := r.log.verify(b, part.to)
		if size == 0 {
			break
		}
		b = b[min(size, int64(len(b))):]
		part.to = part.to + size
	}

	accepted := records.Bytes[:len(records.Bytes)-len(b)]
	after := records.Bytes[min(max(damaged.to-part.from, 0), int64(len(records.Bytes))):]
	sameLog := part.to <= damaged.to
	if part.to >= damaged.to && len(after) > 0 && part.to <= r.log.writeOffset.Load() {
		_ = r.log.walk(f, damaged.to, r.log.writeOffset.Load(), func(next span, intact bool) bool { // nothing to compare after an error
			own := f.slice(next.from, next.to)
			if isEndOfFile(own) {
				own = own[:blankSize]
			}
			sameLog = (intact && bytes.HasPrefix(after, own)) || (sameLog && (!intact || isFiller(own)))
			return false
		})
	}

	if !sameLog {
		return nil, span{}
	}
	return accepted, part
}

var errTruncated = errors.New("the log was truncated meanwhile")

// overwrite durably writes into a damaged range of the log.
func (r *repair) overwrite(f *segment, at int64, b []byte) error {
	r.cleaner.mu.Lock()
	defer r.cleaner.mu.Unlock()

	if r.truncations != r.Store.truncations {
		return errTruncated
	}
	if _, err := f.file.WriteAt(b, at-f.base); err != nil {
		return err
	}

	err := f.sync(r.fs)
	if err != nil {
		r.fail(fmt.Errorf("flush repaired commit log: %w", err))
	}
	return err
}

// ErrNoIntactCopy is logged when a damaged range of the log is abandoned.
var ErrNoIntactCopy = errors.New("no replica has an intact copy")

// abandon replaces a damaged range of which no replica has a copy with filler records, and reports the range's messages as lost.
func (r *repair) abandon(f *segment, lost span) error {
	dir := r.newTruncatedDir(lost.from)
	path := filepath.Join(dir, "commitlog", fileName(lost.from))
	err := vfs.MakeDirs(r.fs, filepath.Dir(path))
	if err == nil {
		err = vfs.Guard(func() error { return writeSparseFile(r.fs, path, f.slice(lost.from, lost.to)) })
	}
	if err != nil {
		return fmt.Errorf("save them in %s: %w", dir, err)
	}

	known, err := r.findLostMessages(f, lost)
	if err != nil {
		return err
	}

	for at := lost.from; at < lost.to; {
		m := lostMessage{topic: fillerTopic, offset: fillerOffset}
		to := lost.to
		if len(known) > 0 && known[0].from > at {
			to = known[0].from
		} else if len(known) > 0 {
			m = known[0]
			to = known[0].to
			known = known[1:]
		}

		filler, size := makeFiller(f, span{at, to}, m)
		if size == 0 {
			return errors.New("they are fewer than any record has")
		}
		if err := r.overwrite(f, at, filler); err != nil {
			return err
		}

		at += size
	}

	r.logger.Error("A DAMAGED PART OF THE LOG WAS GIVEN UP", "because", ErrNoIntactCopy, "file", f.path, "offset", lost.from,
		"bytes", lost.to-lost.from, "kept", dir)
	return r.markUnitsLost(lost)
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
func makeFiller(f *segment, lost span, of lostMessage) (b []byte, size int64) {
	size = lost.to - lost.from
	if lost.to == f.end() {
		return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(size)), protocol.MagicBlank), size
	}

	m := protocol.Message{
		Topic:                     of.topic,
		QueueID:                   of.queue,
		QueueOffset:               of.offset,
		SysFlag:                   protocol.SysFlagRollback,
		PreparedTransactionOffset: fillerOffset,
	}

	if size > 2*maxRecordsBytes && of.offset == fillerOffset {
		size = maxRecordsBytes
	}

	// The lost record may have come from Java, and be too short for a filler with a checksum, or even for the full topic name.
	short := m
	short.Topic = m.Topic[:1]

	for i, m := range []protocol.Message{m, m, short} {
		encode := protocol.AppendMessage
		if i == 0 {
			encode = protocol.AppendMessageCRC
		}

		if room := size - int64(len(encode(nil, &m))); room >= 0 {
			m.Body = make([]byte, room)
			b = encode(nil, &m)
			protocol.PatchMessage(b, m.QueueOffset, lost.from, 0)
			protocol.SealMessageCRC(b)
			return b, size
		}
	}

	return nil, 0
}
