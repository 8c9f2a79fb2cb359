package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmqbench/refbroker/internal/compact"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// compaction retains the newest message per key for topics with cleanup.policy=COMPACTION (Java:
// CompactionStore). Package compact owns the files of each queue.
//
// Once a second, compaction ingests (copies into its files) the messages that have become durable and confirmed, so it never
// holds anything that the log could still lose. Ingested messages are read from the compacted files, and later messages from
// the commit log. The cleaner keeps a segment until its messages have been ingested. A new replica fetches from the master
// what its own log no longer has.
type compaction struct {
	s               *Store
	topics          func() []string // nil if compaction is disabled
	fetchFromMaster func(topic string, queue int32, offset int64) ([]byte, int64, error)

	mu          sync.Mutex
	compactedTo map[string]int64 // last compacted queue offset, by positionKey
}

// The compaction directories below the store root, named as in Java.
const (
	compactionDir      = "compaction"
	compactionLogDir   = compactionDir + "/compactionLog"
	compactionQueueDir = compactionDir + "/compactionCq"
)

func newCompaction(s *Store, opt *Options) *compaction {
	c := &compaction{s: s, fetchFromMaster: opt.FetchCompacted, compactedTo: map[string]int64{}}
	if s.cfg.EnableCompaction {
		c.topics = opt.CompactedTopics
	}
	return c
}

// queues returns the queues of compacted topics.
func (c *compaction) queues() []*queue {
	if c.topics == nil {
		return nil
	}

	topics := c.topics()
	if len(topics) == 0 {
		return nil
	}

	return c.s.queues.filter(func(q *queue) bool {
		_, found := slices.BinarySearch(topics, q.topic)
		return found
	})
}

// compactionPositions is the content of the file position-checkpoint.
type compactionPositions struct {
	Empty          bool             `json:"empty"`
	QueueOffsetMap map[string]int64 `json:"queueOffsetMap"`
}

func (c *compaction) positionsPath() string { return c.s.path(compactionDir, "position-checkpoint") }

func (c *compaction) load() error {
	if c.topics == nil {
		return nil
	}

	err := jsonfile.Load(c.s.fs, c.s.logger, c.positionsPath(), func(file *compactionPositions) {
		maps.Copy(c.compactedTo, file.QueueOffsetMap)
	})
	if err != nil { // the file is only an optimization
		c.s.logger.Warn("cannot read the compaction positions: the next compaction reads all messages", "err", err)
	}

	for _, topic := range c.topics() {
		if err := c.restoreQueues(topic); err != nil {
			return err
		}
	}

	for _, q := range c.queues() {
		if _, err := c.logOf(q); err != nil {
			return err
		}
	}

	return nil
}

// restoreQueues recreates the queues of a topic that have only compacted messages left. This happens when the
// consume queues were deleted and the log has no record to rebuild them from.
func (c *compaction) restoreQueues(topic string) error {
	dirs, err := vfs.ListDir(c.s.fs, c.s.path(compactionLogDir, topic))
	if err != nil {
		return err
	}

	for _, dir := range dirs {
		id, err := strconv.ParseInt(dir.Name(), 10, 32)
		if err != nil || c.s.queues.find(topic, int32(id)) != nil || c.s.queues.kindOf(topic).batch {
			continue
		}
		if err := c.resumeQueue(c.s.queues.get(topic, int32(id))); err != nil {
			return err
		}
	}

	return nil
}

// resumeQueue makes a new queue continue after its compacted messages. It syncs at once, because logOf
// truncates compacted messages that the queue does not cover.
func (c *compaction) resumeQueue(q *queue) error {
	compacted, err := c.openFiles(q)
	if err == nil {
		err = q.startAt(compacted.Next())
	}
	if err != nil {
		return err
	}

	q.next = q.max.Load()
	var dirs dirSet
	return errors.Join(q.sync(0, &dirs), dirs.sync(c.s.fs))
}

func (c *compaction) openFiles(q *queue) (*compact.Log, error) {
	dirs := compact.Dirs{FS: c.s.fs}
	dirs.Records, dirs.Units = q.dirIn(c.s.path(compactionLogDir)), q.dirIn(c.s.path(compactionQueueDir))
	dirs.RecordsSize, dirs.UnitsSize = compact.Sizes(c.s.cfg.CompactionMappedFileSize, c.s.cfg.CompactionCqMappedFileSize)
	compacted, err := compact.Open(dirs, c.s.logger)
	if errors.Is(err, compact.ErrFiles) {
		err = vfs.Repairablef("%w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open compacted queue %d of %s: %w", q.id, q.topic, err)
	}

	return compacted, nil
}

// logOf returns the compacted log of a queue, opening it if needed, or nil if the queue was deleted. When logOf opens the
// log, it truncates the messages past the end of the queue. Such messages can come from a stopped replica that ingested
// unconfirmed messages, from a crash during Truncate, or from a deleted topic of the same name.
func (c *compaction) logOf(q *queue) (*compact.Log, error) {
	q.compactMu.Lock()
	defer q.compactMu.Unlock()

	if c.s.queues.find(q.topic, q.id) != q {
		return nil, nil
	}
	if compacted := q.compacted.Load(); compacted != nil {
		return compacted, nil
	}

	compacted, err := c.openFiles(q)
	if err != nil {
		return nil, err
	}
	if err := compacted.Truncate(q.max.Load()); err != nil {
		return nil, fmt.Errorf("truncate compacted queue %d of %s: %w", q.id, q.topic, err)
	}
	if compacted.First() < 0 {
		c.resetPositions(q) // the files may have been moved away
	}

	q.compacted.Store(compacted)
	return compacted, nil
}

// start runs ingestion and periodic compaction until ctx is done.
func (c *compaction) start(ctx context.Context) {
	if c.topics == nil {
		return
	}

	c.s.running.Go(func() {
		for task.Sleep(ctx.Done(), time.Second) {
			c.ingestAll(ctx)
		}
	})

	c.s.running.Go(func() {
		interval := ms(c.s.cfg.CompactionScheduleInternal)
		for task.Sleep(ctx.Done(), interval+time.Second+rand.N(interval)) { // Java's jitter
			c.compactAll(ctx)
		}
	})
}

// ingestAll copies the new messages of all compacted queues.
func (c *compaction) ingestAll(ctx context.Context) {
	for _, q := range c.queues() {
		for more := true; more && ctx.Err() == nil; {
			var err error
			if more, err = c.ingest(q); err != nil {
				c.s.logger.Error("cannot copy messages of a compacted topic, will retry; "+
					"they stay in the commit log while there is space", "topic", q.topic, "queue", q.id, "err", err)
				break
			}
		}
	}
}

// ingest copies some messages of a queue, and reports whether there may be more.
func (c *compaction) ingest(q *queue) (more bool, err error) {
	compacted, err := c.logOf(q)
	if err != nil || compacted == nil {
		return false, err
	}

	from := compacted.Next()
	older, next, err := c.fetchOlder(q, from)
	if err != nil {
		return false, fmt.Errorf("fetch older messages from the master: %w", err)
	}

	q.compactMu.Lock()
	defer q.compactMu.Unlock()

	switch {
	case c.s.queues.find(q.topic, q.id) != q:
		return false, nil
	case next > 0 && compacted.Next() != from: // truncated meanwhile
		return true, nil
	case next > 0:
		return true, addOlder(compacted, older, next)
	}

	n, err := c.firstNotIngested(q)
	if err != nil || n >= q.end.Load() {
		return false, err
	}
	return c.ingestFromLog(q, compacted, n)
}

// ingestFromLog copies messages from the commit log, starting at unit n.
func (c *compaction) ingestFromLog(q *queue, compacted *compact.Log, n int64) (more bool, err error) {
	limit := min(c.s.ConfirmOffset(), c.s.log.flushed.Load())
	var bytes int64
	for ; n < q.end.Load() && bytes < roundBytes; n++ {
		u, err := q.unit(n)
		if err != nil {
			return false, err
		}
		if u.end() > limit && u.end() <= c.s.log.writeOffset.Load() { // a damaged unit may point anywhere
			return false, compacted.Flush()
		}

		bytes += int64(u.size)

		switch {
		case q.isLost(&u) || q.hasExpired(&u, n):
		case !q.leadsToRecord(&u, n):
			c.s.damage.reportUnit(q, n)
			return false, compacted.Flush()
		default:
			if err := c.s.Lookup(u.phys, compacted.Add); err != nil {
				return false, err
			}
		}

		compacted.Skip(u.nextOffset()) // a record may hold several messages
	}

	return true, compacted.Flush()
}

// fetchOlder fetches from the master the messages, starting at queue offset from, that precede this replica's
// log. next is the offset after them, or 0 if there are none.
func (c *compaction) fetchOlder(q *queue, from int64) (records []byte, next int64, err error) {
	to := q.min.Load()
	if c.fetchFromMaster == nil || from >= to {
		return nil, 0, nil
	}

	records, next, err = c.fetchFromMaster(q.topic, q.id, from)
	if err == nil && next <= from {
		err = fmt.Errorf("the response for offset %d continues at %d", from, next)
	}
	return records, min(next, to), err
}

// addOlder adds the fetched records whose queue offset is below next.
func addOlder(compacted *compact.Log, records []byte, next int64) error {
	for len(records) > 0 {
		n, err := protocol.RecordSize(records)
		if err != nil {
			return err
		}

		if int64(binary.BigEndian.Uint64(records[protocol.OffQueueOffset:])) < next {
			if err := compacted.Add(records[:n]); err != nil {
				return err
			}
		}

		records = records[n:]
	}

	compacted.Skip(next)
	return compacted.Flush()
}

// firstNotIngested returns the first unit of a queue that is not in its compacted log yet.
func (c *compaction) firstNotIngested(q *queue) (int64, error) {
	var next int64
	if compacted := q.compacted.Load(); compacted != nil {
		next = compacted.Next()
	}

	next = max(next, q.min.Load())
	if next >= q.max.Load() {
		return q.end.Load(), nil
	}
	return q.locate(next)
}

// minNeededOffset returns the physical offset of the first message that is not ingested yet.
func (c *compaction) minNeededOffset() int64 {
	first := int64(math.MaxInt64)
	for _, q := range c.queues() {
		n, err := c.firstNotIngested(q)
		if err == nil && n >= q.end.Load() {
			continue
		}

		var u unit
		if err == nil {
			u, err = q.unit(n)
		}
		if err != nil {
			c.s.logRetryable(fmt.Errorf("no commit log file expires while the compaction position is unknown: %w", err))
			return 0
		}

		first = min(first, u.phys)
	}

	return first
}

func (c *compaction) compactAll(ctx context.Context) {
	queues := slices.DeleteFunc(c.queues(), func(q *queue) bool { return q.compacted.Load() == nil })
	workers := min(max(c.s.cfg.CompactionThreadNum, 1), runtime.NumCPU())
	_ = forEachParallel(workers, queues, func(q *queue) error { // a failure does not stop the others
		if err := c.compactQueue(ctx, q); err != nil && ctx.Err() == nil && !errors.Is(err, compact.ErrClosed) {
			c.s.logger.Warn("cannot compact a queue, will retry", "topic", q.topic, "queue", q.id, "err", err)
		}
		return nil
	})
}

// positionKey returns a queue's key in position-checkpoint.
func positionKey(q *queue) string { return q.topic + "_" + strconv.Itoa(int(q.id)) }

func (c *compaction) compactQueue(ctx context.Context, q *queue) error {
	name := positionKey(q)

	c.mu.Lock()
	done, ok := c.compactedTo[name]
	c.mu.Unlock()

	compacted := q.compacted.Load()
	if !ok || done >= compacted.Next() { // the position belongs to a deleted queue of the same name
		done = -1
	}

	now, err := compacted.Compact(ctx, done)
	if err != nil || now == done {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.s.queues.find(q.topic, q.id) != q {
		return nil
	}

	c.compactedTo[name] = now
	return c.savePositions()
}

// savePositions writes position-checkpoint. Losing it only makes the next compaction read more keys.
func (c *compaction) savePositions() error {
	file := compactionPositions{Empty: len(c.compactedTo) == 0, QueueOffsetMap: c.compactedTo}
	return jsonfile.SaveBytes(c.s.fs, c.positionsPath(), protocol.Marshal(&file))
}

// closeQueues closes the compacted logs of deleted queues.
func (c *compaction) closeQueues(gone []*queue) {
	for _, q := range gone {
		q.compactMu.Lock()
		if compacted := q.compacted.Load(); compacted != nil {
			compacted.Close()
		}
		q.compactMu.Unlock()
	}
	c.resetPositions(gone...)
}

// resetPositions makes the next compaction of these queues read all their messages.
func (c *compaction) resetPositions(queues ...*queue) {
	c.mu.Lock()
	defer c.mu.Unlock()

	known := len(c.compactedTo)

	for _, q := range queues {
		delete(c.compactedTo, positionKey(q))
	}

	if len(c.compactedTo) < known {
		c.s.logRetryable(c.savePositions())
	}
}

// getCompacted serves a Get from the compacted log. It returns false if the offset is past that log's end.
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

	res.Min = cq.firstReadable()
	res.Max = cq.max.Load()
	res.Next = q.Offset

	res.Status = NoMatchedMessage
	records, next, err := compacted.Read(q.Offset, min(q.MaxMessages, s.settings().MaxTransferCountOnMessageInMemory), bytes)
	if err != nil {
		s.logger.Error("messages of a compacted topic cannot be read, so their consumers are stalled",
			"topic", q.Topic, "queue", q.Queue, "offset", q.Offset, "err", err)
		res.Status = OffsetFoundNull
		return true
	}

	res.Next = min(next, end)

	for i := range records {
		r := &records[i]
		if r.QueueOffset >= end {
			continue
		}

		if q.Filter == nil || (q.Filter.MatchUnit(r.Tags, nil) && q.Filter.MatchRecord(r.Bytes)) {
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

// restorePhysicalOffset replaces a compacted record's physical offset with the message's offset in the commit log, or with
// -1 if the message has expired there. Consumers send messages back by physical offset, and an offset within the compacted
// files would select a different message.
func (s *Store) restorePhysicalOffset(r *compact.Record) {
	phys, _, _, ok := s.ConsumeQueueUnit(r.Topic, r.QueueID, r.QueueOffset)
	if !ok {
		phys = -1
	}
	binary.BigEndian.PutUint64(r.Bytes[protocol.OffPhysicalOffset:], uint64(phys))
}

// firstReadable returns the queue's lowest readable offset, including compacted messages.
func (q *queue) firstReadable() int64 {
	first := q.min.Load()
	if compacted := q.compacted.Load(); compacted != nil && compacted.First() >= 0 {
		first = min(first, compacted.First())
	}
	return first
}

// compactedTimeAt returns the store time (ms) of the first compacted message at or after offset, or -1.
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
