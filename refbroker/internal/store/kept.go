package store

import (
	"encoding/binary"

	"rmqbench/refbroker/internal/compact"
	"rmqbench/refbroker/protocol"
)

// getKept is Get for the messages that compaction has taken. It returns false if the
// offset is after them.
func (s *Store) getKept(q *GetQuery, cq *queue, res *GetResult) bool {
	kept := cq.kept.Load()
	if kept == nil {
		return false
	}
	end := min(kept.Next(), cq.max.Load())
	if q.Offset >= end {
		return false
	}
	bytes := s.live().MaxTransferBytesOnMessageInMemory
	if q.MaxBytes > 0 {
		bytes = min(bytes, int64(max(q.MaxBytes, 100)))
	}
	res.Min, res.Max, res.Next, res.Status = cq.first(), cq.max.Load(), q.Offset, NoMatchedMessage
	records, next, err := kept.Read(q.Offset, min(q.MaxMessages, s.live().MaxTransferCountOnMessageInMemory), bytes)
	if err != nil {
		s.logger.Error("messages of a compacted topic cannot be read, and their consumers have to wait", "topic", q.Topic, "queue", q.Queue, "offset", q.Offset, "err", err)
		res.Status = OffsetFoundNull
		return true
	}
	res.Next = min(next, end)
	for i := range records {
		if r := &records[i]; r.QueueOffset < end && (q.Filter == nil || q.Filter.MatchUnit(r.Tags, nil) && q.Filter.MatchRecord(r.Bytes)) {
			s.placeInLog(r)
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

// placeInLog gives a compacted record its offset in the log back, or -1 if it has expired
// there. Consumers send messages back by this offset: with that of the compacted files, the
// group would get another message again.
func (s *Store) placeInLog(r *compact.Record) {
	phys, _, _, ok := s.ConsumeQueueUnit(r.Topic, r.QueueID, r.QueueOffset)
	if !ok {
		phys = -1
	}
	binary.BigEndian.PutUint64(r.Bytes[protocol.OffPhysicalOffset:], uint64(phys))
}

// first returns the offset of the first message that readers can get.
func (q *queue) first() int64 {
	least := q.min.Load()
	if kept := q.kept.Load(); kept != nil && kept.First() >= 0 {
		least = min(least, kept.First())
	}
	return least
}

// keptTimeAt returns the store time in ms of the first compacted message from an offset on, -1
// if there is none.
func (s *Store) keptTimeAt(topic string, queue int32, offset int64) int64 {
	q := s.queues.find(topic, queue)
	if q == nil || q.kept.Load() == nil || offset < 0 {
		return -1
	}
	records, _, err := q.kept.Load().Read(offset, 1, 1)
	if err != nil || len(records) == 0 {
		return -1
	}
	return records[0].StoreTimestamp
}
