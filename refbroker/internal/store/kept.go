package store

import (
	"encoding/binary"

	"rmqbench/refbroker/internal/compact"
	"rmqbench/refbroker/protocol"
)

// getCompacted is Get for the messages that compaction has taken. It returns false if the
// offset is after them.
func (s *Store) getCompacted(q *GetQuery, cq *queue, res *GetResult) bool {
	compacted := cq.compacted.Load()
	if compacted == nil {
		return false
	}
	end := min(compacted.Next(), cq.max.Load())
	if q.Offset >= end {
		return false
	}
	bytes := s.settings().MaxTransferBytesOnMessageInMemory
	if q.MaxBytes > 0 {
		bytes = min(bytes, int64(max(q.MaxBytes, 100)))
	}
	res.Min, res.Max, res.Next, res.Status = cq.firstReadable(), cq.max.Load(), q.Offset, NoMatchedMessage
	records, next, err := compacted.Read(q.Offset, min(q.MaxMessages, s.settings().MaxTransferCountOnMessageInMemory), bytes)
	if err != nil {
		s.logger.Error("messages of a compacted topic cannot be read, and their consumers have to wait", "topic", q.Topic, "queue", q.Queue, "offset", q.Offset, "err", err)
		res.Status = OffsetFoundNull
		return true
	}
	res.Next = min(next, end)
	for i := range records {
		if r := &records[i]; r.QueueOffset < end && (q.Filter == nil || q.Filter.MatchUnit(r.Tags, nil) && q.Filter.MatchRecord(r.Bytes)) {
			s.restorePhysicalOffset(r)
			res.Status = Found
			res.Messages++
			res.Bytes += len(r.Bytes)
			res.Copied += len(r.Bytes)
			res.Offsets = append(res.Offsets, r.QueueOffset)
			res.Segments = append(res.Segments, r.Bytes)
		}
	}
	return true
}

// restorePhysicalOffset gives a compacted record its offset in the log back, or -1 if it has expired
// there. Consumers send messages back by this offset: with that of the compacted files, the
// group would get another message again.
func (s *Store) restorePhysicalOffset(r *compact.Record) {
	phys, _, _, ok := s.ConsumeQueueUnit(r.Topic, r.QueueID, r.QueueOffset)
	if !ok {
		phys = -1
	}
	binary.BigEndian.PutUint64(r.Bytes[protocol.OffPhysicalOffset:], uint64(phys))
}

// firstReadable returns the offset of the first message that readers can get.
func (q *queue) firstReadable() int64 {
	first := q.min.Load()
	if compacted := q.compacted.Load(); compacted != nil && compacted.First() >= 0 {
		first = min(first, compacted.First())
	}
	return first
}

// compactedTimeAt returns the store time in ms of the first compacted message from an offset on, -1
// if there is none.
func (s *Store) compactedTimeAt(topic string, queue int32, offset int64) int64 {
	q := s.queues.find(topic, queue)
	if q == nil || q.compacted.Load() == nil || offset < 0 {
		return -1
	}
	records, _, err := q.compacted.Load().Read(offset, 1, 1)
	if err != nil || len(records) == 0 {
		return -1
	}
	return records[0].StoreTimestamp
}
