package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

type queueKey struct {
	topic string
	id    int32
}

// queueTable holds all queues (Java: ConsumeQueueStore). A queue's files are created with its first message; see getForAppend.
type queueTable struct {
	fs            vfs.FS
	cfg           *Config
	log           *commitLog
	progress      *progress
	isBatchTopic  func(topic string) bool // nil if no topic has batch queues
	opened        *openFiles
	onSyncError   func(error)
	rebuild       bool           // Options.Rebuild
	restoresFiles bool           // see Store.restoreFiles
	mismatched    []kindMismatch // found by load
	memory        budget.Table
	creating      chan struct{} // has an element for each appender in createFirstFile
	lastCreation  atomic.Int64  // when createFirstFile last created a file, Unix ns

	mu      sync.RWMutex
	queues  map[queueKey]*queue
	deleted map[string]int64 // end of the log when each topic was deleted
	count   atomic.Int64     // len(queues), for readers without mu
}

func newQueueTable(cfg *Config, fsys vfs.FS, batch func(topic string) bool) *queueTable {
	return &queueTable{
		fs:           fsys,
		cfg:          cfg,
		isBatchTopic: batch,
		opened:       newOpenFiles(),
		onSyncError:  func(error) {},
		queues:       map[queueKey]*queue{},
		deleted:      map[string]int64{},
		creating:     make(chan struct{}, maxFileCreators),
	}
}

// kindOf returns the kind that a topic's queues must have.
func (t *queueTable) kindOf(topic string) *queueKind {
	if t.isBatchTopic != nil && t.isBatchTopic(topic) {
		return batchQueue
	}
	return simpleQueue
}

func (t *queueTable) dir(k *queueKind) string {
	return filepath.Join(t.cfg.StorePathRootDir, k.dirName)
}

func (t *queueTable) extDir() string {
	return filepath.Join(t.cfg.StorePathRootDir, "consumequeue_ext")
}

// dirs returns all directories with per-queue data, in deletion order. Compacted data comes first: a queue
// whose deletion is interrupted by a crash must not come back with only compacted messages.
func (t *queueTable) dirs() []string {
	root := t.cfg.StorePathRootDir
	return []string{filepath.Join(root, compactionLogDir), filepath.Join(root, compactionQueueDir),
		t.dir(simpleQueue), t.dir(batchQueue), t.extDir()}
}

func (t *queueTable) find(topic string, id int32) *queue {
	t.mu.RLock()
	q := t.queues[queueKey{topic, id}]
	t.mu.RUnlock()
	return q
}

// get returns a queue, creating it if needed. topic may alias a buffer.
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

// maxFileCreators limits the appenders that create a file at the same time, because each occupies a thread.
const maxFileCreators = 2

// getForAppend is get for a queue that is about to get a record. It creates the first file of a new queue, which takes far
// longer than dispatching a record. If dispatch created the file, a client that starts many queues would delay the messages of
// all other clients. This way, such a client delays only its own messages.
func (t *queueTable) getForAppend(topic string, id int32) *queue {
	q := t.get(topic, id)
	if !q.prepared.Load() {
		t.createFirstFile(q)
		q.prepared.Store(true)
	}
	return q
}

func (t *queueTable) createFirstFile(q *queue) {
	if q.end.Load() > 0 {
		return
	}

	t.creating <- struct{}{}
	defer func() { <-t.creating }()

	if _, end := q.bounds(); end == 0 {
		_ = q.openOrCreate(0, true) // dispatch tries again, and handles the error
		t.lastCreation.Store(time.Now().UnixNano())
	}
}

// CreatedQueueSince reports whether an append has created the first file of a queue after a time.
func (s *Store) CreatedQueueSince(t time.Time) bool {
	return s.queues.lastCreation.Load() > t.UnixNano()
}

func (t *queueTable) create(kind *queueKind, topic string, id int32) *queue {
	q := &queue{topic: topic, id: id, kind: kind, log: t.log, createdAtPhys: t.deleted[topic]}
	q.hash = protocol.JavaHash(topic + "#")
	q.watched.Store(1)

	fileSize := t.cfg.MappedFileSizeConsumeQueue
	if kind.batch {
		fileSize = t.cfg.MapperFileSizeBatchConsumeQueue
		q.min.Store(emptyBatchMin)
	} else if t.cfg.EnableConsumeQueueExt {
		q.ext = &extension{}
		t.initFiles(&q.ext.unitFiles, t.extDir(), q, 1, t.cfg.MappedFileSizeConsumeQueueExt)
	}

	t.initFiles(&q.unitFiles, t.dir(kind), q, kind.size, fileSize)
	if t.queues[queueKey{topic, id}] == nil {
		t.memory.Add(QueueSize(topic))
	}

	t.queues[queueKey{topic, id}] = q
	t.count.Store(int64(len(t.queues)))
	return q
}

// dirIn returns the queue's directory below one of queueTable.dirs.
func (q *queue) dirIn(root string) string {
	return filepath.Join(root, q.topic, strconv.Itoa(int(q.id)))
}

func (t *queueTable) initFiles(u *unitFiles, dir string, q *queue, unitSize, fileSize int64) {
	u.fs = t.fs
	u.opened = t.opened
	u.onSyncError = t.onSyncError
	u.dir = q.dirIn(dir)
	u.unitSize = unitSize
	u.fileSize = fileSize
}

// load loads the queues that have a directory. As in Java, it ignores other names.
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
			return nil // reported once, below
		}
		return q.load(clean, t.restoresFiles)
	}
	if err := forEachParallel(workers, queues, load); err != nil {
		return fmt.Errorf("load consume queues: %w", err)
	}

	return t.progress.checkStopped()
}

// list creates the queues of one kind that have a directory.
func (t *queueTable) list(kind *queueKind) ([]*queue, error) {
	topics, err := vfs.ListDir(t.fs, t.dir(kind))
	if err != nil {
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

// More than parallelThreshold items are processed in parallel to keep the disk busy, and fewer in order.
const (
	parallelWorkers   = 16
	parallelThreshold = 64
)

// forEachParallel calls f for all items on the given number of goroutines, each of which stops at its first
// error. With 0 workers, it chooses by the number of items.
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

// sync flushes each queue that has at least leastPages dirty pages of 4 KiB.
func (t *queueTable) sync(leastPages int) error {
	due := t.filter(func(q *queue) bool { return q.needsSync(leastPages) })
	var dirs dirSet
	if err := forEachParallel(0, due, func(q *queue) error { return q.sync(leastPages, &dirs) }); err != nil {
		return err
	}
	return dirs.sync(t.fs)
}

// all returns every queue, sorted so that work on them is deterministic.
func (t *queueTable) all() []*queue { return t.filter(func(*queue) bool { return true }) }

// filter returns the queues that wanted accepts, sorted by topic and ID.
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

// each calls f for every queue until it fails.
func (t *queueTable) each(f func(*queue) error) error {
	for _, q := range t.all() {
		if err := f(q); err != nil {
			return err
		}
	}
	return nil
}

// maxPhys returns the end of the last record that has a unit in any queue.
func (t *queueTable) maxPhys() int64 {
	var end int64
	for _, q := range t.all() {
		end = max(end, q.maxPhys)
	}
	return end
}

// removeTopic removes and returns a topic's queues. Records before end, even undispatched ones, will not be
// added to a later topic of the same name.
func (t *queueTable) removeTopic(topic string, end int64) []*queue {
	t.mu.Lock()
	defer t.mu.Unlock()

	var gone []*queue
	for key, q := range t.queues {
		if key.topic == topic {
			t.remove(q)
			gone = append(gone, q)
		}
	}

	t.deleted[strings.Clone(topic)] = end
	return gone
}

// remove takes q out of the table. The caller holds the append lock and mu.
func (t *queueTable) remove(q *queue) {
	q.deleted = true
	delete(t.queues, queueKey{q.topic, q.id})
	t.memory.Add(-QueueSize(q.topic))
	t.count.Store(int64(len(t.queues)))
}

func (t *queueTable) close() {
	for _, q := range t.all() {
		q.close()
	}
}

// QueueCount returns the number of queues that the store holds in memory. It takes no lock.
func (s *Store) QueueCount() int { return int(s.queues.count.Load()) }

// QueueSize estimates the memory of one queue of a topic, with its entry in the manifest.
func QueueSize(topic string) int { return 1024 + 4*len(topic) }

// QueueMemory returns the memory of the queues that QueueCount counts. The store does not reject new queues; its
// callers do.
func (s *Store) QueueMemory() *budget.Table { return &s.queues.memory }

// HasQueue reports whether the store holds a queue in memory, so that QueueCount includes it.
func (s *Store) HasQueue(topic string, id int32) bool { return s.queues.find(topic, id) != nil }

// ReserveQueue adds a queue to QueueCount and QueueMemory before its first message arrives. It creates no file.
func (s *Store) ReserveQueue(topic string, id int32) { s.queues.get(topic, id) }

// Topics returns the topics that have a queue with messages, sorted.
func (s *Store) Topics() []string {
	topics := []string{}
	for _, q := range s.queues.filter(func(q *queue) bool { return q.max.Load() > 0 }) {
		topics = append(topics, q.topic)
	}
	return slices.Compact(topics)
}

// Queues returns the IDs of a topic's queues that have had messages, sorted.
func (s *Store) Queues(topic string) []int32 {
	var ids []int32
	for _, q := range s.queues.filter(func(q *queue) bool { return q.topic == topic && q.max.Load() > 0 }) {
		ids = append(ids, q.id)
	}
	return ids
}

// lockQueues takes flushMu and the dispatch lock. It returns false if the broker stops while dispatch is blocked.
//
// While dispatch is blocked, lockQueues waits without holding flushMu. Otherwise Truncate could wait for flushMu while it
// holds the cleaner's lock, and the cleaner could not free the disk space that dispatch needs.
func (s *Store) lockQueues() bool {
	for {
		s.flushMu.Lock()
		if s.dispatcher.mu.lockUnlessBlocked() {
			return true
		}
		s.flushMu.Unlock()

		if !s.dispatcher.mu.lock() {
			return false
		}
		s.dispatcher.mu.Unlock()
	}
}

func (s *Store) unlockQueues() {
	s.dispatcher.mu.Unlock()
	s.flushMu.Unlock()
}

// DeleteTopic removes a topic's consume queues and compacted messages. Its records stay in the log, reachable
// only by physical offset.
func (s *Store) DeleteTopic(topic string) error {
	if !s.lockQueues() {
		return errDispatchBlocked
	}
	defer s.unlockQueues()

	if err := s.invalidateManifest(topic); err != nil {
		return fmt.Errorf("delete topic %s: %w", topic, err)
	}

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

// IsValidDirName reports whether a topic can name the directory of its queues. Append rejects other topics. The log may still
// contain such topics, because a Java broker checks less, and because a topic that no checksum covers may be damaged. Such
// messages are in no queue.
func IsValidDirName(topic string) bool {
	if topic == "" || topic == "." || topic == ".." || len(topic) > maxRetryTopic {
		return false
	}

	for i := range len(topic) {
		if c := topic[i]; c == '/' || c < ' ' || c == 0x7F {
			return false
		}
	}

	return utf8.ValidString(topic)
}

// kindMismatch is a directory whose queues are not of their topic's kind. A slave may receive records before it
// knows the topic's attributes, so Options.IsBatchTopic has to guess. Such queues are rebuilt from the log, by
// RebuildQueues or, with Options.Rebuild, by Open.
type kindMismatch struct{ dir, topic, has, wants string }

func (w *kindMismatch) err() error {
	return fmt.Errorf("%s holds queues of kind %s, but topic %s has queue.type=%s: correct the topic in topics.json, or %s",
		w.dir, w.has, w.topic, w.wants, rebuildAdvice(filepath.Dir(w.dir)))
}

// rebuildAdvice tells the operator how to have the queues in dir rebuilt. Recovery replays the whole log if the
// simple queues' directory is missing.
func rebuildAdvice(dir string) string {
	simple := filepath.Join(filepath.Dir(dir), simpleQueue.dirName)
	if dir == simple {
		return "delete the directory " + dir + " to rebuild it from the commit log"
	}
	return "delete the directories " + simple + " and " + dir + " to rebuild them from the commit log"
}

// dropMismatchedQueues deletes queues of the wrong kind, and returns the offset from which the log must be
// dispatched again.
func (r *recovery) dropMismatchedQueues() (int64, error) {
	wrong := r.store.queues.mismatched
	if len(wrong) == 0 {
		return math.MaxInt64, nil
	}
	if err := r.replayFrom(0); err != nil {
		return 0, err
	}

	for _, w := range wrong {
		r.store.logger.Warn("rebuilding queues of the wrong kind from the commit log",
			"dir", w.dir, "topic", w.topic, "queue.type", w.wants)
		if err := vfs.RemoveAll(r.store.fs, w.dir); err != nil {
			return 0, fmt.Errorf("delete queues of the wrong kind: %w", err)
		}
	}

	return 0, nil
}

// RebuildQueues rebuilds a topic's queues from the log if they are not of the kind that Options.IsBatchTopic
// now reports. An error is fatal for the store.
func (s *Store) RebuildQueues(topic string) error {
	kind := s.queues.kindOf(topic)
	if !s.lockQueues() {
		return errDispatchBlocked
	}
	defer s.unlockQueues()

	wrong := s.queues.filter(func(q *queue) bool { return q.topic == topic && q.kind != kind })
	if len(wrong) == 0 {
		return nil
	}

	s.logger.Warn("rebuilding queues of the wrong kind from the commit log",
		"topic", topic, "queue.type", kind.name, "queues", len(wrong))

	if err := s.rebuildQueues(kind, wrong); err != nil {
		err = fmt.Errorf("rebuild the queues of %s: %w", topic, err)
		s.fail(err) // some queues may be incomplete, and only recovery can finish them
		return err
	}

	return nil
}

// rebuildQueues is called with flushMu and the dispatch lock held.
func (s *Store) rebuildQueues(kind *queueKind, wrong []*queue) error {
	// After a crash before the new queues are durable, recovery must replay the whole log.
	s.checkpoint.update(func(cp *checkpointData) {
		cp.queueTime = 0
		cp.queueOffset = 0
	})

	if err := s.checkpoint.write(); err != nil {
		return err
	}

	for _, q := range wrong {
		records, err := q.recordOffsets()
		if err != nil {
			return err
		}

		next := s.replaceQueue(q, kind)
		if err := vfs.RemoveAll(s.fs, q.dir); err != nil {
			return err
		}

		if q.ext != nil {
			if err := vfs.RemoveAll(s.fs, q.ext.dir); err != nil {
				return err
			}
		}

		if err := s.refillQueue(next, records); err != nil {
			return err
		}
	}

	if err := vfs.RemoveAll(s.fs, filepath.Dir(wrong[0].dir)); err != nil {
		return err
	}

	s.log.mu.Lock()
	defer s.log.mu.Unlock()

	for _, old := range wrong {
		q := s.queues.find(old.topic, old.id)
		q.next = max(q.next, q.max.Load())
	}

	return nil
}

// recordOffsets returns the physical offsets of all records in a queue.
func (q *queue) recordOffsets() (all []int64, _ error) {
	for n := q.firstUnit(); n < q.end.Load(); n++ {
		u, err := q.unit(n)
		if err != nil {
			return nil, err
		}
		if !u.blank() {
			all = append(all, u.phys)
		}
	}

	return all, nil
}

// replaceQueue replaces q with an empty queue of the given kind.
func (s *Store) replaceQueue(q *queue, kind *queueKind) *queue {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()

	s.queues.mu.Lock()
	defer s.queues.mu.Unlock()

	q.deleted = true
	q.close()
	next := s.queues.create(kind, q.topic, q.id)
	next.createdAtPhys = q.createdAtPhys
	next.compacted.Store(q.compacted.Load())
	return next
}

// refillQueue adds the units of those records that have not expired. It reports no arrivals, because the
// messages are not new.
func (s *Store) refillQueue(q *queue, records []int64) error {
	var m protocol.Message
	var props dispatchProps
	for _, phys := range records {
		seg := s.log.findSegment(phys)
		if seg == nil {
			continue
		}

		err := seg.touchRecord(phys, seg.end())
		if err == nil {
			_, err = protocol.DecodeMessage(seg.data[phys-seg.base:], &m)
		}

		if err == nil {
			m.PhysicalOffset = phys
			props.parse(m.Properties)
			if u, ext, ok := s.dispatcher.makeUnit(&m, q, &props); ok {
				_, err = q.add(u, &ext)
			}
		}

		seg.release()
		if err == nil && len(q.pending) > roundMessages*bcqUnitSize {
			err = q.flushUnits(s.queues.tailShare())
		}
		if err != nil {
			return err
		}
	}

	return q.flushUnits(s.queues.tailShare())
}
