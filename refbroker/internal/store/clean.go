package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
)

// cleaner keeps the store from filling the disk (Java's CleanCommitLogService
// and CleanConsumeQueueService): it deletes the oldest files of the log by age
// or for want of space, then what only refers to them, and has messages refused
// while the disk is full. disk.go has the rules.
//
// A file goes in three steps: its name is removed and that made durable, so that
// after a crash the log has lost a beginning and never a middle; readers stop
// finding it; and the last one that still reads it closes it. Unlike in Java, no
// mapping is ever taken from under a reader. If a file is still read after
// destroyMapedFileIntervalForcibly, a warning is logged every
// redeleteHangedFileInterval, because its space is not free yet.
type cleaner struct {
	s       *Store
	expired func(int64)
	now     func() time.Time
	after   time.Duration // from Start to the first run
	manual  atomic.Int32  // how many more runs delete expired files at any hour

	mu     sync.Mutex // one run
	before int64      // where the log began at the last look at queues and index
	held   []heldFile
	asked  time.Time // when held was looked at
}

// heldFile is a file that was removed while somebody read it.
type heldFile struct {
	file  *logFile
	since time.Time
}

// manualRuns is how many runs a request to delete covers, as in Java.
const manualRuns = 20

// defaultCleanAfter is when Java's cleaner starts.
const defaultCleanAfter = time.Minute

func newCleaner(s *Store, opt Options) *cleaner {
	return &cleaner{s: s, expired: opt.OnExpired, now: time.Now, after: cmp.Or(opt.FirstCleanDelay, defaultCleanAfter)}
}

// run cleans until ctx is done.
func (c *cleaner) run(ctx context.Context) {
	for delay := c.after; task.Sleep(ctx.Done(), delay); delay = ms(max(c.s.live().CleanResourceInterval, 1)) {
		c.clean(ctx)
	}
}

// clean is one run.
func (c *cleaner) clean(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := c.s.live()
	c.cleanLog(ctx, cfg)
	c.cleanDerived(ctx, cfg)
	c.complain(cfg)
}

func (c *cleaner) cleanLog(ctx context.Context, cfg *Config) {
	rules, state := cfg.diskRules(), c.look()
	p := rules.plan(&state)
	c.s.log.paths.full.Store(&p.fullPaths)
	c.s.setDiskFull(p.full, p.reason)
	if state.manual {
		c.manual.Add(-1)
	}
	deleted := 0
	for ; deleted < p.expire; deleted++ {
		if deleted > 0 && !task.Sleep(ctx.Done(), ms(cfg.DeleteCommitLogFilesInterval)) {
			return
		}
		if err := c.removeFirst(p.reason); err != nil {
			c.s.logger.Error("a commit log file that expired cannot be deleted", "err", err)
			break
		}
	}
	c.s.dropOldCuts(cutAge(cfg, &p))
	if deleted == 0 && p.space {
		c.s.logger.Warn("disk space is short and no commit log file may be deleted", "because", p.reason)
	}
	if deleted > 0 && c.expired != nil {
		c.expired(c.s.log.min())
	}
}

// cutAge is how long bytes that were cut off the log are kept: as long as log files,
// and not at all where those are deleted at any age.
func cutAge(cfg *Config, p *diskPlan) time.Duration {
	if p.atOnce {
		return 1
	}
	return max(cfg.reserved(), 1)
}

// look gathers what the plan depends on.
func (c *cleaner) look() diskState {
	s := c.s
	state := diskState{
		now: c.now(), log: s.logUse(), queues: s.ratio(s.queues.dir(simpleQueue)),
		manual: c.manual.Load() > 0, full: s.diskFull.Load() != nil,
	}
	if cfg := c.s.live(); cfg.ReplicasPerDiskPartition > 1 {
		state.stored, state.partition = s.storedBytes(), s.partition(state.log)
	}
	safe, needed := min(s.dispatch.at.Load(), s.log.flushed.Load()), s.compacts.needs()
	files := *s.log.files.Load()
	for i := 0; i+1 < len(files) && files[i].end() <= safe; i++ {
		age := time.Duration(math.MaxInt64)
		info, err := s.fs.Stat(files[i].path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // somebody deleted it by hand
		case err != nil:
			s.logger.Warn("age of a commit log file", "err", err)
			return state
		default:
			age = state.now.Sub(info.ModTime())
		}
		if files[i].end() > needed {
			if i == 0 && age > compactionPatience {
				state.ages = append(state.ages, -1) // it goes only where age does not matter
			}
			return state
		}
		state.ages = append(state.ages, age)
	}
	return state
}

// compactionPatience is how long a file of the log stays for compaction even if the disk is
// nearly full. If compaction is stuck for longer, one topic must not stop all others.
const compactionPatience = 10 * time.Minute

// storedBytes is the size of all files of log, consume queues and index.
func (s *Store) storedBytes() int64 {
	n := int64(len(*s.log.files.Load())) * s.log.fileSize
	for _, q := range s.queues.all() {
		n += q.bytes()
	}
	if s.index != nil {
		n += s.index.Size()
	}
	return n
}

// partition is the size of the partition of the least used path.
func (s *Store) partition(log []pathUse) int64 {
	u, err := s.fs.Usage(leastUsed(log).path)
	if err != nil {
		return 0
	}
	return u.Used + u.Available
}

// removeFirst deletes the oldest file of the log.
func (c *cleaner) removeFirst(reason string) error {
	log := c.s.log
	f := (*log.files.Load())[0]
	if err := log.fs.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Of several removals a crash may keep any: each is made durable before the next.
	err := log.fs.SyncDir(filepath.Dir(f.path))
	log.mu.Lock()
	files := (*log.files.Load())[1:]
	log.files.Store(&files)
	log.mu.Unlock()
	f.release()
	if f.refs.Load() > 0 {
		c.held = append(c.held, heldFile{f, c.now()})
	}
	c.s.logger.Info("commit log file expired", "file", f.path, "because", reason)
	return err
}

// cleanDerived deletes the files of consume queues and index that refer only to
// expired parts of the log.
func (c *cleaner) cleanDerived(ctx context.Context, cfg *Config) {
	s, start := c.s, c.s.log.min()
	if start <= c.before {
		return
	}
	c.before = start
	for _, q := range s.queues.all() {
		n, err := s.expireQueue(q, start)
		if errors.Is(err, errInsists) { // it deletes them itself, and waits for more of the log to be deleted
			c.before = 0
			return
		}
		if err != nil {
			s.warn(fmt.Errorf("delete expired consume queue files: %w", err))
			c.before = 0 // again at the next run
			continue
		}
		if n > 0 && !task.Sleep(ctx.Done(), ms(cfg.DeleteConsumeQueueFilesInterval)) {
			return
		}
	}
	if s.index != nil {
		if err := s.expireIndex(start); err != nil {
			s.warn(fmt.Errorf("delete expired index files: %w", err))
			c.before = 0
		}
	}
}

// complain tells of files that were removed long ago and are still read.
func (c *cleaner) complain(cfg *Config) {
	now := c.now()
	if now.Sub(c.asked) < ms(cfg.RedeleteHangedFileInterval) {
		return
	}
	c.asked = now
	c.held = slices.DeleteFunc(c.held, func(h heldFile) bool { return h.file.refs.Load() <= 0 })
	for _, h := range c.held {
		if age := now.Sub(h.since); age >= ms(cfg.DestroyMapedFileIntervalForcibly) {
			c.s.logger.Warn("a deleted commit log file is still read, its space is not free",
				"file", h.file.path, "for", age.Round(time.Second), "readers", h.file.refs.Load())
		}
	}
}

// setDiskFull has messages refused, or taken again.
func (s *Store) setDiskFull(full bool, reason string) {
	was := s.diskFull.Load() != nil
	switch {
	case full && !was:
		err := errors.New("the disk is full: " + reason)
		s.diskFull.Store(&err)
		s.logger.Error("messages are refused until there is disk space again", "because", reason)
	case !full && was:
		s.diskFull.Store(nil)
		s.logger.Info("there is disk space again, messages are taken")
	}
}

// DeleteExpired has the next runs of the cleaner delete expired log files at any hour.
func (s *Store) DeleteExpired() { s.clean.manual.Store(manualRuns) }

// DeleteExpiredQueues removes the queues whose records have all expired, except those
// of topics for which keep returns true, and compacted ones. A removed queue starts at
// offset 0 again, as in Java. It has no message before gone was told, which must be quick.
func (s *Store) DeleteExpiredQueues(keep func(topic string) bool, gone func(topic string, queue int32)) error {
	start := s.log.min()
	for _, q := range s.queues.all() {
		if keep(q.topic) {
			continue
		}
		if err := s.deleteExpiredQueue(q, start, gone); err != nil {
			return fmt.Errorf("delete expired queue %d of %s: %w", q.id, q.topic, err)
		}
	}
	return nil
}

func (s *Store) deleteExpiredQueue(q *queue, start int64, gone func(string, int32)) error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if q.maxPhys == 0 || q.maxPhys >= start || q.kept.Load() != nil || !s.dropQueue(q) {
		return nil
	}
	gone(q.topic, q.id)
	q.close()
	s.logger.Info("expired queue deleted", "topic", q.topic, "queue", q.id, "logBegins", start)
	for _, dir := range s.queues.dirs() {
		if err := vfs.RemoveAll(s.fs, filepath.Join(dir, q.topic, strconv.Itoa(int(q.id)))); err != nil {
			return err
		}
	}
	return nil
}

// dropQueue takes a queue out of the table, unless it has messages that are still to
// be dispatched.
func (s *Store) dropQueue(q *queue) bool {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	if q.deleted || q.next > q.max.Load() {
		return false
	}
	s.queues.mu.Lock()
	defer s.queues.mu.Unlock()
	q.deleted = true
	delete(s.queues.queues, queueKey{q.topic, q.id})
	return true
}

// errInsists means that dispatch cannot write, and keeps its lock until it can.
var errInsists = errors.New("dispatch waits for space")

// expireQueue moves the start of a queue to its first record that the log
// still has, and deletes the files before it.
func (s *Store) expireQueue(q *queue, start int64) (int, error) {
	if !s.dispatch.mu.enter() {
		return 0, errInsists
	}
	defer s.dispatch.mu.Unlock()
	n, err := q.expire(start)
	if errors.Is(err, errQueueGone) {
		return 0, nil
	}
	return n, err
}

// expire is expireQueue for a caller that holds the lock.
func (q *queue) expire(start int64) (int, error) {
	if err := q.setMin(start); err != nil {
		return 0, err
	}
	return q.removeBefore(start)
}

// removeBefore deletes the files, except the last one, whose last unit points to a
// record before start, and the files of the extension that go with them.
func (q *queue) removeBefore(start int64) (int, error) {
	n := 0
	for ; ; n++ {
		first, end := q.bounds()
		if end-first < 2*q.unitsPerFile() {
			break
		}
		last, err := q.unit(first + q.unitsPerFile() - 1)
		if err != nil {
			return n, err
		}
		if last.phys >= start {
			break
		}
		if err := q.removeFirst(); err != nil {
			return n, err
		}
	}
	if q.ext == nil {
		return n, nil
	}
	first, found, err := q.search(func(u unit) bool { return !u.blank() && u.phys >= start })
	if err != nil || !found {
		return n, err
	}
	u, err := q.unit(first)
	if err != nil {
		return n, err
	}
	return n, q.ext.expire(u.tags)
}

func (q *queue) bytes() int64 {
	n := q.unitFiles.bytes()
	if q.ext != nil {
		n += q.ext.bytes()
	}
	return n
}

func (s *Store) expireIndex(start int64) error {
	if !s.dispatch.mu.enter() {
		return errInsists
	}
	defer s.dispatch.mu.Unlock()
	return s.index.DeleteExpired(start)
}
