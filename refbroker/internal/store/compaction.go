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
	s      *Store
	topics func() []string // nil: nothing is compacted
	older  func(topic string, queue int32, offset int64) ([]byte, int64, error)

	mu   sync.Mutex
	done map[string]int64 // TOPIC_QUEUE to the last queue offset that was compacted
}

// The folders of compaction in the store's, as Java names them.
const (
	compactionFolder  = "compaction"
	compactionRecords = compactionFolder + "/compactionLog"
	compactionUnits   = compactionFolder + "/compactionCq"
)

func newCompaction(s *Store, opt *Options) *compaction {
	c := &compaction{s: s, older: opt.FetchCompacted, done: map[string]int64{}}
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
	return c.s.queues.some(func(q *queue) bool {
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
	return c.s.path(filepath.Join(compactionFolder, "position-checkpoint"))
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
		maps.Copy(c.done, file.QueueOffsetMap)
		return nil
	})
	if err != nil { // it only saves work
		c.s.logger.Warn("the next compaction looks at all messages", "err", err)
	}
	for _, topic := range c.topics() {
		if err := c.adopt(topic); err != nil {
			return err
		}
	}
	for _, q := range c.queues() {
		if _, err := c.open(q); err != nil {
			return err
		}
	}
	return nil
}

// adopt makes the queues of a topic that have compacted messages only: somebody has deleted
// the consume queues, and the log, from which they are made again, has nothing of these.
func (c *compaction) adopt(topic string) error {
	dirs, err := c.s.fs.ReadDir(filepath.Join(c.s.cfg.StorePathRootDir, compactionRecords, topic))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, dir := range dirs {
		id, err := strconv.ParseInt(dir.Name(), 10, 32)
		if err != nil || c.s.queues.find(topic, int32(id)) != nil || c.s.queues.kindOf(topic).batch {
			continue
		}
		if err := c.resume(c.s.queues.get(topic, int32(id))); err != nil {
			return err
		}
	}
	return nil
}

// resume has a new queue go on after its compacted messages. That is made durable at once:
// open cuts off what a queue does not have.
func (c *compaction) resume(q *queue) error {
	kept, err := c.read(q)
	if err == nil {
		err = q.startAt(kept.Next())
	}
	if err != nil {
		return err
	}
	q.next = q.max.Load()
	var dirs dirSet
	return errors.Join(q.sync(0, &dirs), dirs.sync(c.s.fs))
}

// read opens the files of a queue.
func (c *compaction) read(q *queue) (*compact.Log, error) {
	folders := compact.Dirs{FS: c.s.fs, Records: c.dir(compactionRecords, q), Units: c.dir(compactionUnits, q)}
	folders.RecordsSize, folders.UnitsSize = compact.Sizes(c.s.cfg.CompactionMappedFileSize, c.s.cfg.CompactionCqMappedFileSize)
	kept, err := compact.Open(folders, c.s.logger)
	if errors.Is(err, compact.ErrFiles) {
		err = vfs.Repairablef("%w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open compacted queue %d of %s: %w", q.id, q.topic, err)
	}
	return kept, nil
}

// open returns the compacted messages of a queue, nil if the queue was deleted meanwhile.
// Those that the queue does not have are cut off. A replica that stopped may have taken some
// that were not confirmed, one that died may not have finished Truncate, and DeleteTopic may
// still be deleting those of a namesake.
func (c *compaction) open(q *queue) (*compact.Log, error) {
	q.keeping.Lock()
	defer q.keeping.Unlock()
	if c.s.queues.find(q.topic, q.id) != q {
		return nil, nil
	}
	if kept := q.kept.Load(); kept != nil {
		return kept, nil
	}
	kept, err := c.read(q)
	if err != nil {
		return nil, err
	}
	if err := kept.Truncate(q.max.Load()); err != nil {
		return nil, fmt.Errorf("cut compacted queue %d of %s: %w", q.id, q.topic, err)
	}
	if kept.First() < 0 {
		c.forget(q) // somebody may have moved the files away
	}
	q.kept.Store(kept)
	return kept, nil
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
			c.takeAll(ctx)
		}
	})
	c.s.running.Go(func() {
		interval := ms(c.s.cfg.CompactionScheduleInternal)
		for task.Sleep(ctx.Done(), interval+time.Second+rand.N(interval)) { // as Java spreads them
			c.compactAll(ctx)
		}
	})
}

// takeAll takes what is new in all queues.
func (c *compaction) takeAll(ctx context.Context) {
	for _, q := range c.queues() {
		for more := true; more && ctx.Err() == nil; {
			var err error
			if more, err = c.take(q); err != nil {
				c.s.logger.Error("messages of a compacted topic cannot be taken, and stay in the commit log as long as there is space; will try again", "topic", q.topic, "queue", q.id, "err", err)
				break
			}
		}
	}
}

// take takes some messages of a queue, and reports whether there may be more.
func (c *compaction) take(q *queue) (more bool, err error) {
	kept, err := c.open(q)
	if err != nil || kept == nil {
		return false, err
	}
	from := kept.Next()
	older, next, err := c.fetch(q, from)
	if err != nil {
		return false, fmt.Errorf("fetch older ones from the master: %w", err)
	}
	q.keeping.Lock()
	defer q.keeping.Unlock()
	switch {
	case c.s.queues.find(q.topic, q.id) != q:
		return false, nil
	case next > 0 && kept.Next() != from: // the queue was cut meanwhile
		return true, nil
	case next > 0:
		return true, addOlder(kept, older, next)
	}
	n, err := c.firstUntaken(q)
	if err != nil || n >= q.end.Load() {
		return false, err
	}
	return c.follow(q, kept, n)
}

// follow takes messages from the log, from a unit of their queue on.
func (c *compaction) follow(q *queue, kept *compact.Log, n int64) (more bool, err error) {
	limit, bytes := min(c.s.ConfirmOffset(), c.s.log.flushed.Load()), int64(0)
	for ; n < q.end.Load() && bytes < roundBytes; n++ {
		u, err := q.unit(n)
		if err != nil {
			return false, err
		}
		if u.end() > limit && u.end() <= c.s.log.wrote.Load() { // a damaged unit may point anywhere
			return false, kept.Flush()
		}
		bytes += int64(u.size)
		err = c.s.lookup(u.phys, limit, func(record []byte) error {
			if !isRecord(record, u) || queueID(record) != q.id || !sane(record, q.topic) {
				return ErrNotFound
			}
			return kept.Add(record)
		})
		if errors.Is(err, ErrNotFound) {
			c.s.logger.Error("A MESSAGE OF A COMPACTED TOPIC IS LOST: its unit or its record is damaged", "topic", q.topic, "queue", q.id, "offset", u.base, "record", u.phys)
		} else if err != nil {
			return false, err
		}
		kept.Skip(u.after()) // a record may hold several messages
	}
	return true, kept.Flush()
}

// fetch gets messages from a queue offset on that the log of a new replica begins after. next
// is the offset after them; 0 says that there are none.
func (c *compaction) fetch(q *queue, from int64) (records []byte, next int64, err error) {
	to := q.min.Load()
	if c.older == nil || from >= to {
		return nil, 0, nil
	}
	records, next, err = c.older(q.topic, q.id, from)
	if err == nil && next <= from {
		err = fmt.Errorf("from offset %d it goes on at %d", from, next)
	}
	return records, min(next, to), err
}

// addOlder adds the master's records before a queue offset.
func addOlder(kept *compact.Log, records []byte, next int64) error {
	for len(records) > 0 {
		n, err := protocol.RecordSize(records)
		if err != nil {
			return err
		}
		if int64(binary.BigEndian.Uint64(records[protocol.OffQueueOffset:])) < next {
			if err := kept.Add(records[:n]); err != nil {
				return err
			}
		}
		records = records[n:]
	}
	kept.Skip(next)
	return kept.Flush()
}

// firstUntaken returns the first unit of a queue whose message is not taken yet.
func (c *compaction) firstUntaken(q *queue) (int64, error) {
	next := int64(0)
	if kept := q.kept.Load(); kept != nil {
		next = kept.Next()
	}
	if next = max(next, q.min.Load()); next >= q.max.Load() {
		return q.end.Load(), nil
	}
	return q.locate(next)
}

// needs returns the offset in the log of the first message that is not taken yet.
func (c *compaction) needs() int64 {
	first := int64(math.MaxInt64)
	for _, q := range c.queues() {
		n, err := c.firstUntaken(q)
		if err == nil && n >= q.end.Load() {
			continue
		}
		var u unit
		if err == nil {
			u, err = q.unit(n)
		}
		if err != nil {
			c.s.warn(fmt.Errorf("the commit log keeps its files for compaction: %w", err))
			return 0
		}
		first = min(first, u.phys)
	}
	return first
}

// compactAll compacts all queues, several at a time.
func (c *compaction) compactAll(ctx context.Context) {
	queues := slices.DeleteFunc(c.queues(), func(q *queue) bool { return q.kept.Load() == nil })
	workers := min(max(c.s.cfg.CompactionThreadNum, 1), runtime.NumCPU())
	_ = forAll(workers, queues, func(q *queue) error { // one that fails does not stop the others
		if err := c.compact(ctx, q); err != nil && ctx.Err() == nil && !errors.Is(err, compact.ErrClosed) {
			c.s.logger.Warn("a queue is not compacted; will try again", "topic", q.topic, "queue", q.id, "err", err)
		}
		return nil
	})
}

// nameOf is how position-checkpoint names a queue.
func nameOf(q *queue) string { return q.topic + "_" + strconv.Itoa(int(q.id)) }

func (c *compaction) compact(ctx context.Context, q *queue) error {
	name := nameOf(q)
	c.mu.Lock()
	done, ok := c.done[name]
	c.mu.Unlock()
	kept := q.kept.Load()
	if !ok || done >= kept.Next() { // of a queue that had the same name
		done = -1
	}
	now, err := kept.Compact(ctx, done)
	if err != nil || now == done {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.s.queues.find(q.topic, q.id) != q {
		return nil
	}
	c.done[name] = now
	return c.save()
}

// save writes position-checkpoint. If it is lost, the next compaction reads more keys.
func (c *compaction) save() error {
	return jsonfile.SaveBytes(c.s.fs, c.positionsPath(), protocol.Marshal(&compactionPositions{Empty: len(c.done) == 0, QueueOffsetMap: c.done}))
}

// drop lets go of the files of queues that are not in the table any more.
func (c *compaction) drop(gone []*queue) {
	for _, q := range gone {
		q.keeping.Lock()
		if kept := q.kept.Load(); kept != nil {
			kept.Close()
		}
		q.keeping.Unlock()
	}
	c.forget(gone...)
}

// forget has the next compaction of queues look at all their messages.
func (c *compaction) forget(queues ...*queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := len(c.done)
	for _, q := range queues {
		delete(c.done, nameOf(q))
	}
	if len(c.done) < known {
		c.s.warn(c.save())
	}
}
