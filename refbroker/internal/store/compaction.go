package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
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

// compaction keeps the newest message with each key of topics with
// cleanup.policy=COMPACTION. Package compact has the files of each queue.
//
// It follows the consume queues. Once a second it takes the messages that are durable and
// confirmed since the last time, so it never has what the log may lose again. Readers get
// those messages from it, and newer ones from the log, like those of any topic. The log
// keeps a file until the messages in it are taken. What a new replica's log does not have any
// more comes from the master.
type compaction struct {
	s               *Store
	topics          func() []string // nil: nothing is compacted
	fetchFromMaster func(topic string, queue int32, offset int64) ([]byte, int64, error)

	mu          sync.Mutex
	compactedTo map[string]int64 // TOPIC_QUEUE to the last queue offset that was compacted
}

// The folders of compaction in the store's, as Java names them.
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

// queues returns the queues that are to be compacted.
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

// compactionPositions is the file position-checkpoint.
type compactionPositions struct {
	Empty          bool             `json:"empty"`
	QueueOffsetMap map[string]int64 `json:"queueOffsetMap"`
}

func (c *compaction) positionsPath() string {
	return c.s.path(filepath.Join(compactionDir, "position-checkpoint"))
}

func (c *compaction) load() error {
	if c.topics == nil {
		return nil
	}
	err := jsonfile.LoadBytes(c.s.fs, c.positionsPath(), func(text []byte) error {
		var file compactionPositions
		if err := protocol.Unmarshal(text, &file); err != nil {
			return err
		}
		maps.Copy(c.compactedTo, file.QueueOffsetMap)
		return nil
	})
	if err != nil { // it only saves work
		c.s.logger.Warn("the next compaction looks at all messages", "err", err)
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

// restoreQueues makes the queues of a topic that have compacted messages only: somebody has deleted
// the consume queues, and the log, from which they are made again, has nothing of these.
func (c *compaction) restoreQueues(topic string) error {
	dirs, err := c.s.fs.ReadDir(filepath.Join(c.s.cfg.StorePathRootDir, compactionLogDir, topic))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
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

// resumeQueue has a new queue go on after its compacted messages. That is made durable at once:
// open cuts off what a queue does not have.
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

// openFiles opens the files of a queue.
func (c *compaction) openFiles(q *queue) (*compact.Log, error) {
	dirs := compact.Dirs{FS: c.s.fs, Records: c.dir(compactionLogDir, q), Units: c.dir(compactionQueueDir, q)}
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

// logOf returns the compacted messages of a queue, nil if the queue was deleted meanwhile.
// Those that the queue does not have are cut off. A replica that stopped may have taken some
// that were not confirmed, one that died may not have finished Truncate, and DeleteTopic may
// still be deleting those of a namesake.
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
		return nil, fmt.Errorf("cut compacted queue %d of %s: %w", q.id, q.topic, err)
	}
	if compacted.First() < 0 {
		c.resetPositions(q) // somebody may have moved the files away
	}
	q.compacted.Store(compacted)
	return compacted, nil
}

func (c *compaction) dir(folder string, q *queue) string {
	return filepath.Join(c.s.cfg.StorePathRootDir, folder, q.topic, strconv.Itoa(int(q.id)))
}

// start begins to follow the queues, and to compact from time to time.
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
		for task.Sleep(ctx.Done(), interval+time.Second+rand.N(interval)) { // as Java spreads them
			c.compactAll(ctx)
		}
	})
}

// ingestAll takes what is new in all queues.
func (c *compaction) ingestAll(ctx context.Context) {
	for _, q := range c.queues() {
		for more := true; more && ctx.Err() == nil; {
			var err error
			if more, err = c.ingest(q); err != nil {
				c.s.logger.Error("messages of a compacted topic cannot be taken, and stay in the commit log as long as there is space; will try again", "topic", q.topic, "queue", q.id, "err", err)
				break
			}
		}
	}
}

// ingest takes some messages of a queue, and reports whether there may be more.
func (c *compaction) ingest(q *queue) (more bool, err error) {
	compacted, err := c.logOf(q)
	if err != nil || compacted == nil {
		return false, err
	}
	from := compacted.Next()
	older, next, err := c.fetchOlder(q, from)
	if err != nil {
		return false, fmt.Errorf("fetch older ones from the master: %w", err)
	}
	q.compactMu.Lock()
	defer q.compactMu.Unlock()
	switch {
	case c.s.queues.find(q.topic, q.id) != q:
		return false, nil
	case next > 0 && compacted.Next() != from: // the queue was cut meanwhile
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

// ingestFromLog takes messages from the log, from a unit of their queue on.
func (c *compaction) ingestFromLog(q *queue, compacted *compact.Log, n int64) (more bool, err error) {
	limit, bytes := min(c.s.ConfirmOffset(), c.s.log.flushed.Load()), int64(0)
	for ; n < q.end.Load() && bytes < roundBytes; n++ {
		u, err := q.unit(n)
		if err != nil {
			return false, err
		}
		if u.end() > limit && u.end() <= c.s.log.writeOffset.Load() { // a damaged unit may point anywhere
			return false, compacted.Flush()
		}
		bytes += int64(u.size)
		err = c.s.lookup(u.phys, limit, func(record []byte) error {
			if !isRecord(record, u) || queueID(record) != q.id || !isIntactRecordOf(record, q.topic) {
				return ErrNotFound
			}
			return compacted.Add(record)
		})
		if errors.Is(err, ErrNotFound) {
			c.s.logger.Error("A MESSAGE OF A COMPACTED TOPIC IS LOST: its unit or its record is damaged", "topic", q.topic, "queue", q.id, "offset", u.base, "record", u.phys)
		} else if err != nil {
			return false, err
		}
		compacted.Skip(u.nextOffset()) // a record may hold several messages
	}
	return true, compacted.Flush()
}

// fetchOlder gets messages from a queue offset on that the log of a new replica begins after. next
// is the offset after them; 0 says that there are none.
func (c *compaction) fetchOlder(q *queue, from int64) (records []byte, next int64, err error) {
	to := q.min.Load()
	if c.fetchFromMaster == nil || from >= to {
		return nil, 0, nil
	}
	records, next, err = c.fetchFromMaster(q.topic, q.id, from)
	if err == nil && next <= from {
		err = fmt.Errorf("from offset %d it goes on at %d", from, next)
	}
	return records, min(next, to), err
}

// addOlder adds the master's records before a queue offset.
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

// firstNotIngested returns the first unit of a queue whose message is not taken yet.
func (c *compaction) firstNotIngested(q *queue) (int64, error) {
	next := int64(0)
	if compacted := q.compacted.Load(); compacted != nil {
		next = compacted.Next()
	}
	if next = max(next, q.min.Load()); next >= q.max.Load() {
		return q.end.Load(), nil
	}
	return q.locate(next)
}

// minNeededOffset returns the offset in the log of the first message that is not taken yet.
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
			c.s.logRetryable(fmt.Errorf("the commit log keeps its files for compaction: %w", err))
			return 0
		}
		first = min(first, u.phys)
	}
	return first
}

// compactAll compacts all queues, several at a time.
func (c *compaction) compactAll(ctx context.Context) {
	queues := slices.DeleteFunc(c.queues(), func(q *queue) bool { return q.compacted.Load() == nil })
	workers := min(max(c.s.cfg.CompactionThreadNum, 1), runtime.NumCPU())
	_ = forEachParallel(workers, queues, func(q *queue) error { // one that fails does not stop the others
		if err := c.compactQueue(ctx, q); err != nil && ctx.Err() == nil && !errors.Is(err, compact.ErrClosed) {
			c.s.logger.Warn("a queue is not compacted; will try again", "topic", q.topic, "queue", q.id, "err", err)
		}
		return nil
	})
}

// positionKey is how position-checkpoint names a queue.
func positionKey(q *queue) string { return q.topic + "_" + strconv.Itoa(int(q.id)) }

func (c *compaction) compactQueue(ctx context.Context, q *queue) error {
	name := positionKey(q)
	c.mu.Lock()
	done, ok := c.compactedTo[name]
	c.mu.Unlock()
	compacted := q.compacted.Load()
	if !ok || done >= compacted.Next() { // of a queue that had the same name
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

// savePositions writes position-checkpoint. If it is lost, the next compaction reads more keys.
func (c *compaction) savePositions() error {
	return jsonfile.SaveBytes(c.s.fs, c.positionsPath(), protocol.Marshal(&compactionPositions{Empty: len(c.compactedTo) == 0, QueueOffsetMap: c.compactedTo}))
}

// closeQueues lets go of the files of queues that are not in the table any more.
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

// resetPositions has the next compaction of queues look at all their messages.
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
