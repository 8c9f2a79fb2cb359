package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"rmqbench/refbroker/internal/store/index"
	"rmqbench/refbroker/protocol"
)

// MaxOffset returns the offset after a queue's last readable message, or 0 if it has none.
func (s *Store) MaxOffset(topic string, queue int32) int64 {
	if q := s.findForRead(topic, queue); q != nil {
		return q.max.Load()
	}
	return 0
}

// IsAtTail reports whether a Get from an offset would read little, and nothing from the disk: it would find at most one
// message, which was written recently. IsAtTail does not wait for dispatch.
func (s *Store) IsAtTail(topic string, queue int32, offset int64) bool {
	q := s.queues.find(topic, queue)
	if q == nil {
		return true
	}

	end := q.max.Load()
	lastEnd := q.stagedEnd.Load()
	isLastRecent := lastEnd > s.endAtOpen && s.log.writeOffset.Load()-lastEnd <= residentTail
	return offset >= end || (offset == end-1 && isLastRecent)
}

// MinOffset returns the offset of a queue's first retained message. For an unused queue it is 0, or -1 for a
// batch queue.
func (s *Store) MinOffset(topic string, queue int32) int64 {
	if q := s.queues.find(topic, queue); q != nil {
		return q.firstReadable()
	}
	if s.queues.kindOf(topic).batch {
		return emptyBatchMin
	}
	return 0
}

// ConsumeQueueUnit returns the physical offset, size and tags code of the record at a queue offset. ok is false
// if there is none or it cannot be read. The physical offset of a lost message is -1, at which Lookup finds nothing.
func (s *Store) ConsumeQueueUnit(topic string, queue int32, offset int64) (phys int64, size int32, tags int64, ok bool) {
	q := s.findForRead(topic, queue)
	if q == nil || offset < q.min.Load() || offset >= q.max.Load() {
		return 0, 0, 0, false
	}

	n, err := q.locate(offset)
	if err != nil {
		return 0, 0, 0, false
	}

	u, err := q.unit(n)
	if err == nil && q.ext != nil && isExtAddress(u.tags) {
		var e ExtUnit
		var buf []byte
		if found, err := q.ext.get(u.tags, &e, &buf); err == nil && found {
			u.tags = e.Tags
		}
	}

	if u.lost() {
		u.phys = -1
	}
	return u.phys, u.size, u.tags, err == nil && (u.lost() || u.valid())
}

// Unit is one entry of a consume queue (Java: CqUnit).
type Unit struct {
	Phys   int64 // physical offset of the record
	Size   int32
	Tags   int64    // tags code, or the extension's address if the extension is lost
	Offset int64    // queue offset of the first message
	Count  int32    // messages
	Ext    *ExtUnit // valid during the call; nil if there is none
}

// ExtLost reports whether the unit's extension is lost.
func (u *Unit) ExtLost() bool { return u.Ext == nil && isExtAddress(u.Tags) }

// EachUnit calls f with a queue's units, starting with the one that contains offset, until f returns false or
// the consume queue file ends. The Unit is valid during the call.
func (s *Store) EachUnit(topic string, queue int32, offset int64, f func(*Unit) bool) error {
	q := s.findForRead(topic, queue)
	if q == nil || offset < q.min.Load() || offset >= q.max.Load() {
		return nil
	}

	n, err := q.locate(offset)
	if err != nil {
		return err
	}

	stop := min((n/q.unitsPerFile()+1)*q.unitsPerFile(), q.end.Load())
	storage := make([]byte, min(max(stop-n, 0), chunkUnits)*q.unitSize)
	var chunk, buf []byte
	var out Unit
	var ext ExtUnit
	for ; n < stop; n, chunk = n+1, chunk[q.unitSize:] {
		if len(chunk) == 0 {
			if chunk, err = q.readUnits(storage[:min(stop-n, chunkUnits)*q.unitSize], n); err != nil {
				return err
			}
		}

		var u unit
		q.kind.decode(chunk, n, &u)

		out = Unit{Phys: u.phys, Size: u.size, Tags: u.tags, Offset: u.base, Count: u.count}
		if q.ext != nil && isExtAddress(u.tags) {
			found, err := q.ext.get(u.tags, &ext, &buf)
			if err != nil {
				return err
			}
			if found {
				out.Tags = ext.Tags
				out.Ext = &ext
			}
		}

		if !f(&out) {
			return nil
		}
	}

	return nil
}

// StoreTimeAt returns the store time (ms) of the message at a queue offset, or -1 if there is none.
func (s *Store) StoreTimeAt(topic string, queue int32, offset int64) int64 {
	phys, _, _, ok := s.ConsumeQueueUnit(topic, queue, offset)
	if !ok {
		return s.compactedTimeAt(topic, queue, offset)
	}

	seg := s.log.findSegment(phys)
	if seg == nil {
		return -1
	}
	defer seg.release()

	s.prefetch(seg, phys, phys+readAhead/4)
	if t, ok := seg.storeTimeAt(phys); ok {
		return t
	}
	return -1
}

// EarliestTime returns the store time (ms) of a queue's first message, or -1 if there is none.
func (s *Store) EarliestTime(topic string, queue int32) int64 {
	return s.StoreTimeAt(topic, queue, s.MinOffset(topic, queue))
}

// OffsetByTime searches a queue by store time (ms). It returns the first message that is not older than ms, or
// the end of the queue; with upper, the last message that is not newer, or the start. Batch queues follow
// Java's separate rules.
func (s *Store) OffsetByTime(topic string, queue int32, ms int64, upper bool) int64 {
	if q := s.findForRead(topic, queue); q != nil && q.kind.batch {
		return q.offsetByTime(ms, upper)
	}

	lo := s.MinOffset(topic, queue)
	hi := s.MaxOffset(topic, queue)
	n := lo + int64(sort.Search(int(hi-lo), func(i int) bool {
		t := s.StoreTimeAt(topic, queue, lo+int64(i))
		if upper {
			return t > ms
		}
		return t >= ms
	}))
	if upper {
		return max(n-1, lo)
	}

	return n
}

// Lookup calls f with the record at an offset of the log, a view that is valid during the call. ErrNotFound means that there is
// no record, or that it is lost. After any other error, such as ErrDamaged, the caller should try again. The offset must come
// from the store itself; use LookupUntrusted for an offset from a client.
func (s *Store) Lookup(phys int64, f func(record []byte) error) error {
	return s.lookup(phys, s.ConfirmOffset(), true, f)
}

// LookupUnconfirmed is Lookup for the master's own use: it also finds records past the confirm offset, which
// consumers do not see.
func (s *Store) LookupUnconfirmed(phys int64, f func(record []byte) error) error {
	return s.lookup(phys, s.log.writeOffset.Load(), true, f)
}

// LookupUntrusted is Lookup for an offset that a client supplied. A message body can be laid out as a record, with valid
// checksums, so the bytes at the offset prove nothing. LookupUntrusted therefore returns ErrNotFound unless a record was appended
// there. It finds half messages before they are confirmed, because their producers may already commit or roll back the
// transaction, and consumers never see half messages.
func (s *Store) LookupUntrusted(phys int64, f func(record []byte) error) error {
	return s.lookup(phys, s.log.writeOffset.Load(), false, func(record []byte) error {
		var m protocol.Message
		if _, err := protocol.DecodeMessage(record, &m); err != nil {
			return err
		}
		if m.Topic != protocol.TopicHalf && phys+int64(len(record)) > s.ConfirmOffset() {
			return ErrNotFound
		}

		verify := s.verifyQueued
		if phys >= s.dispatcher.offset.Load() {
			verify = s.verifyUndispatched
		}
		if err := verify(&m); err != nil {
			return err
		}

		return f(record)
	})
}

// verifyQueued returns ErrNotFound unless the consume queue that m names points at m.
func (s *Store) verifyQueued(m *protocol.Message) error {
	pointsAt := func(phys int64, size int32) bool { return phys == m.PhysicalOffset && size == m.StoreSize }
	if phys, size, _, ok := s.ConsumeQueueUnit(m.Topic, m.QueueID, m.QueueOffset); ok && pointsAt(phys, size) {
		return nil
	}

	// The unit may be at a different queue offset than the record says; see queue.checkMisplaced.
	q := s.queues.find(m.Topic, m.QueueID)
	if q == nil {
		return ErrNotFound
	}

	n, found, err := q.search(func(u unit) bool { return u.valid() && u.phys >= m.PhysicalOffset })
	if err != nil || !found {
		return cmp.Or(err, ErrNotFound)
	}

	u, err := q.unit(n)
	if err != nil || !pointsAt(u.phys, u.size) {
		return cmp.Or(err, ErrNotFound)
	}
	return nil
}

// verifyUndispatched is verifyQueued for a record that may have no unit yet. It follows the record sizes from
// the nearest known record boundary: the dispatch offset or the start of the segment.
func (s *Store) verifyUndispatched(m *protocol.Message) error {
	at := s.dispatcher.offset.Load()
	phys := m.PhysicalOffset
	if at > phys {
		return s.verifyQueued(m)
	}

	seg := s.log.findSegment(phys)
	if seg == nil {
		return ErrNotFound
	}
	defer seg.release()

	at = max(at, seg.base)
	if err := seg.touch(at, phys+4); err != nil {
		return err
	}

	for at < phys {
		size := int64(binary.BigEndian.Uint32(seg.data[at-seg.base:]))
		if size == 0 { // the log was truncated meanwhile
			break
		}
		at += size
	}

	if at != phys {
		return ErrNotFound
	}
	return nil
}

// lookup implements the Lookup methods. If no valid record is at a trusted offset, lookup walks the segment to check for damage.
// It skips the walk for untrusted offsets, because a client must not be able to cause that much work.
func (s *Store) lookup(phys, end int64, trusted bool, found func(record []byte) error) error {
	seg := s.log.findSegment(phys)
	if seg == nil {
		return ErrNotFound
	}
	defer seg.release()

	if phys >= end {
		return ErrNotFound
	}

	s.prefetch(seg, phys, phys+readAhead/4)
	err := seg.touchRecord(phys, end)
	if err != nil {
		s.damage.reportOffset(phys)
		return err
	}

	b := seg.slice(phys, end)
	size := s.log.verifyRecord(b, phys)
	if size == 0 && trusted {
		around, err := s.recordAround(seg, phys)
		if err != nil {
			return err
		}
		if around.from == phys && around.to <= end { // the record has just been repaired
			size = around.to - phys
		}
	}

	if size == 0 || isEndOfFile(b) || isFiller(b) {
		return ErrNotFound
	}
	return found(b[:size])
}

// QueryKeys calls f, in log order, for up to limit messages with a key or unique key that were stored from
// begin to end (ms). Unlike Java, it skips hash collisions. It returns the store time and physical offset of
// the last indexed message.
func (s *Store) QueryKeys(topic, key string, limit int, begin, end int64, f func(record []byte)) (lastTime, lastPhys int64) {
	if s.index == nil {
		return 0, 0
	}

	s.dispatcher.catchUp(s.dispatcher.deferredEnd.Load())
	limit = min(limit, s.settings().MaxMsgsNumBatch)
	found, lastTime, lastPhys, err := s.index.Query(topic, key, limit, begin, end)
	if err != nil {
		s.logger.Error("query by key", "topic", topic, "key", key, "err", err)
	}

	confirmed := s.ConfirmOffset()
	for _, phys := range found {
		err := s.Lookup(phys, func(record []byte) error {
			if hasTopicAndKey(record, topic, key) {
				f(record)
			}
			return nil
		})

		// The index also has the records that have expired, and those that are not confirmed yet.
		if err != nil && phys >= s.log.minOffset() && phys < confirmed {
			err = fmt.Errorf("%w; unless this part of the log was reported as damaged, %w", err, index.ErrDamaged)
			s.logger.Error("query by key", "topic", topic, "key", key, "record", phys, "err", err)
		}
	}

	return lastTime, lastPhys
}

func hasTopicAndKey(record []byte, topic, key string) bool {
	var m protocol.Message
	if _, err := protocol.DecodeMessage(record, &m); err != nil || m.Topic != topic {
		return false
	}
	var props dispatchProps
	props.parse(m.Properties)
	return props.uniqKey == key || slices.Contains(protocol.SplitKeys(props.keys), key)
}

// Stats returns a snapshot of the store's offsets and counters.
func (s *Store) Stats() Stats {
	s.dispatcher.catchUp(s.dispatcher.deferredEnd.Load()) // deferred records must not count as lag
	st := Stats{
		CommitLogMin:      s.log.minOffset(),
		CommitLogMax:      s.log.writeOffset.Load(),
		Flushed:           s.log.flushed.Load(),
		Confirmed:         s.ConfirmOffset(),
		Dispatched:        s.dispatcher.offset.Load(),
		Flushes:           s.flusher.count.Load(),
		EarliestStoreTime: -1,
		DamagedBytes:      s.damage.unrepairedBytes.Load(),
		RepairedBytes:     s.damage.repairedBytes.Load(),
		LostMessages:      s.damage.lostMessages.Load(),
	}

	st.DispatchBehind = max(st.Confirmed-st.Dispatched, 0)
	if since := s.log.writeStartedAt.Load(); since != 0 {
		st.PutLockMillis = max(nowMillis()-since, 0)
	}
	if t, ok := s.log.StoreTimeAt(st.CommitLogMin); ok {
		st.EarliestStoreTime = t
	}

	s.log.mu.Lock()
	c := s.log.counts
	s.log.mu.Unlock()

	st.PutMessages = c.messages
	st.PutBytes = c.bytes
	st.PutFailed = c.failed + s.rejected.Load()
	st.PutDistribution = c.distribution
	st.PutMaxMillis = c.maxMillis
	return st
}
