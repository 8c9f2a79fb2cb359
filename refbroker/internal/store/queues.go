package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

type queueKey struct {
	topic string
	id    int32
}

// queueTable holds all queues. Files of a queue come with its first message.
type queueTable struct {
	fs           vfs.FS
	cfg          *Config
	log          *commitLog
	progress     *progress
	isBatchTopic func(topic string) bool // nil: no topic has batch queues
	opened       *openFiles
	onSyncError  func(error)    // a sync failed
	rebuild      bool           // queues of the wrong kind are made again
	mismatched   []kindMismatch // that load found

	mu      sync.RWMutex
	queues  map[queueKey]*queue
	deleted map[string]int64 // end of the log when a topic was deleted
	count   atomic.Int64     // len(queues), for readers without mu
}

func newQueueTable(cfg *Config, fsys vfs.FS, batch func(topic string) bool) *queueTable {
	return &queueTable{
		fs: fsys, cfg: cfg, isBatchTopic: batch, opened: newOpenFiles(), onSyncError: func(error) {},
		queues: map[queueKey]*queue{}, deleted: map[string]int64{},
	}
}

// kindOf is the kind that the queues of a topic have to be of.
func (t *queueTable) kindOf(topic string) *queueKind {
	if t.isBatchTopic != nil && t.isBatchTopic(topic) {
		return batchQueue
	}
	return simpleQueue
}

// dir returns the folder of the queues of a kind.
func (t *queueTable) dir(k *queueKind) string {
	return filepath.Join(t.cfg.StorePathRootDir, k.dirName)
}

// extDir returns the folder of the extensions of queues.
func (t *queueTable) extDir() string {
	return filepath.Join(t.cfg.StorePathRootDir, "consumequeue_ext")
}

// dirs returns all folders that belong to queues. A queue whose deletion a crash interrupts
// must not come back with nothing but compacted messages, so these go first.
func (t *queueTable) dirs() []string {
	root := t.cfg.StorePathRootDir
	return []string{filepath.Join(root, compactionLogDir), filepath.Join(root, compactionQueueDir), t.dir(simpleQueue), t.dir(batchQueue), t.extDir()}
}

// find returns a queue or nil.
func (t *queueTable) find(topic string, id int32) *queue {
	t.mu.RLock()
	q := t.queues[queueKey{topic, id}]
	t.mu.RUnlock()
	return q
}

// get returns a queue, a new one if there is none. topic may alias a buffer.
func (t *queueTable) get(topic string, id int32) *queue {
	if q := t.find(topic, id); q != nil {
		return q
	}
	kind := t.kindOf(topic)
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.queues[queueKey{topic, id}]; q != nil {
		return q
	}
	return t.create(kind, strings.Clone(topic), id)
}

func (t *queueTable) create(kind *queueKind, topic string, id int32) *queue {
	q := &queue{topic: topic, id: id, kind: kind, log: t.log, hash: protocol.JavaHash(topic + "#"), createdAtPhys: t.deleted[topic]}
	fileSize := t.cfg.MappedFileSizeConsumeQueue
	if kind.batch {
		fileSize = t.cfg.MapperFileSizeBatchConsumeQueue
		q.min.Store(emptyBatchMin)
	} else if t.cfg.EnableConsumeQueueExt {
		q.ext = &extension{}
		t.initFiles(&q.ext.unitFiles, t.extDir(), q, 1, t.cfg.MappedFileSizeConsumeQueueExt)
	}
	t.initFiles(&q.unitFiles, t.dir(kind), q, kind.size, fileSize)
	t.queues[queueKey{topic, id}] = q
	t.count.Store(int64(len(t.queues)))
	return q
}

func (t *queueTable) initFiles(u *unitFiles, dir string, q *queue, unitSize, fileSize int64) {
	u.fs, u.opened, u.onSyncError = t.fs, t.opened, t.onSyncError
	u.dir = filepath.Join(dir, q.topic, strconv.Itoa(int(q.id)))
	u.unitSize, u.fileSize = unitSize, fileSize
}

// load loads the queues that have a folder. Other names are left alone, as in Java.
func (t *queueTable) load(clean bool) error {
	var queues []*queue
	for _, kind := range []*queueKind{simpleQueue, batchQueue} {
		found, err := t.list(kind)
		if err != nil {
			return fmt.Errorf("load consume queues: %w", err)
		}
		queues = append(queues, found...)
	}
	workers := 0
	if t.cfg.RecoverConcurrently {
		workers = max(t.cfg.RecoverThreadPoolNums, 1)
	}
	t.progress.begin("loading consume queues", "queues", int64(len(queues)))
	load := func(q *queue) error {
		defer t.progress.add(1)
		if t.progress.checkStopped() != nil {
			return nil // once is enough to say it
		}
		return q.load(clean)
	}
	if err := forEachParallel(workers, queues, load); err != nil {
		return fmt.Errorf("load consume queues: %w", err)
	}
	return t.progress.checkStopped()
}

// list makes the queues that have a folder.
func (t *queueTable) list(kind *queueKind) ([]*queue, error) {
	topics, err := t.fs.ReadDir(t.dir(kind))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var queues []*queue
	for _, topic := range topics {
		if !topic.IsDir() {
			continue
		}
		dirs, err := t.fs.ReadDir(filepath.Join(t.dir(kind), topic.Name()))
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			id, err := strconv.ParseInt(dir.Name(), 10, 32)
			if !dir.IsDir() || err != nil {
				continue
			}
			if want := t.kindOf(topic.Name()); want != kind {
				w := kindMismatch{filepath.Join(t.dir(kind), topic.Name()), topic.Name(), kind.name, want.name}
				if !t.rebuild {
					return nil, w.err()
				}
				t.mismatched = append(t.mismatched, w)
				break
			}
			queues = append(queues, t.create(kind, topic.Name(), int32(id)))
		}
	}
	return queues, nil
}

// Many queues are dealt with side by side, so that the disk has more to do at a
// time; few one after the other, in order.
const (
	parallelWorkers   = 16
	parallelThreshold = 64
)

// forEachParallel calls f for all, until it fails, on that many goroutines; 0: on as many
// as suit the number.
func forEachParallel[T any](workers int, all []T, f func(T) error) error {
	switch {
	case workers > 0:
	case len(all) > parallelThreshold:
		workers = parallelWorkers
	default:
		workers = 1
	}
	errs := make([]error, workers)
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := w; i < len(all) && errs[w] == nil; i += workers {
				errs[w] = f(all[i])
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// sync makes the units of each queue durable that has at least leastPages pages of 4
// KiB to flush.
func (t *queueTable) sync(leastPages int) error {
	due := t.filter(func(q *queue) bool { return q.needsSync(leastPages) })
	var dirs dirSet
	if err := forEachParallel(0, due, func(q *queue) error { return q.sync(leastPages, &dirs) }); err != nil {
		return err
	}
	return dirs.sync(t.fs)
}

// all returns every queue, sorted, so that work on them has an order that can be
// repeated.
func (t *queueTable) all() []*queue { return t.filter(func(*queue) bool { return true }) }

// filter returns the queues that wanted accepts, sorted.
func (t *queueTable) filter(wanted func(*queue) bool) []*queue {
	var queues []*queue
	t.mu.RLock()
	for _, q := range t.queues {
		if wanted(q) {
			queues = append(queues, q)
		}
	}
	t.mu.RUnlock()
	slices.SortFunc(queues, func(a, b *queue) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.id, b.id))
	})
	return queues
}

// each calls f for every queue until an error.
func (t *queueTable) each(f func(*queue) error) error {
	for _, q := range t.all() {
		if err := f(q); err != nil {
			return err
		}
	}
	return nil
}

// maxPhys returns the end of the last record that any queue knows.
func (t *queueTable) maxPhys() int64 {
	end := int64(0)
	for _, q := range t.all() {
		end = max(end, q.maxPhys)
	}
	return end
}

// removeTopic removes a topic. Its records before end do not belong to a later topic of the
// same name, though dispatch may still have to see them.
func (t *queueTable) removeTopic(topic string, end int64) []*queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	var gone []*queue
	for key, q := range t.queues {
		if key.topic == topic {
			q.deleted = true
			gone = append(gone, q)
			delete(t.queues, key)
		}
	}
	t.count.Store(int64(len(t.queues)))
	t.deleted[strings.Clone(topic)] = end
	return gone
}

func (t *queueTable) close() {
	for _, q := range t.all() {
		q.close()
	}
}

// QueueCount returns the number of queues that the store holds in memory. It takes no lock.
func (s *Store) QueueCount() int { return int(s.queues.count.Load()) }

// HasQueue reports whether a queue is one of those that QueueCount counts.
func (s *Store) HasQueue(topic string, id int32) bool { return s.queues.find(topic, id) != nil }

// ReserveQueue makes a queue count before its first message arrives. It creates no file.
func (s *Store) ReserveQueue(topic string, id int32) { s.queues.get(topic, id) }

// Topics returns the topics that have a queue with messages, sorted.
func (s *Store) Topics() []string {
	topics := []string{}
	for _, q := range s.queues.filter(func(q *queue) bool { return q.max.Load() > 0 }) {
		topics = append(topics, q.topic)
	}
	return slices.Compact(topics)
}

// Queues returns the queues of a topic that have had messages, sorted.
func (s *Store) Queues(topic string) []int32 {
	var ids []int32
	for _, q := range s.queues.filter(func(q *queue) bool { return q.topic == topic && q.max.Load() > 0 }) {
		ids = append(ids, q.id)
	}
	return ids
}

// DeleteTopic removes the consume queues of a topic, and what compaction has kept; its
// records stay in the log, and can be reached only by their offset.
func (s *Store) DeleteTopic(topic string) error {
	s.dispatcher.mu.Lock()
	defer s.dispatcher.mu.Unlock()
	s.log.mu.Lock()
	if err := s.log.drain(); err != nil {
		s.log.mu.Unlock()
		return fmt.Errorf("delete topic %s: %w", topic, err)
	}
	gone := s.queues.removeTopic(topic, s.log.writeOffset.Load())
	s.log.mu.Unlock()
	for _, q := range gone {
		q.close()
	}
	s.compaction.closeQueues(gone)
	for _, dir := range s.queues.dirs() {
		if err := vfs.RemoveAll(s.fs, filepath.Join(dir, topic)); err != nil {
			return fmt.Errorf("delete topic %s: %w", topic, err)
		}
	}
	return nil
}
