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
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
)

// cleaner enforces retention (Java: CleanCommitLogService and CleanConsumeQueueService). It deletes the oldest
// segments by age or when space is low, then the queue and index files that refer only to them, and it rejects
// appends while the disk is full. diskRules decides what to do.
//
// A segment is deleted in three steps: it is unlinked durably, so that a crash can only remove a prefix of the log; readers
// stop finding it; and its last reader closes it. Unlike Java, the cleaner never unmaps a file that is being read. If a
// deleted segment is still referenced after destroyMapedFileIntervalForcibly, the cleaner warns every
// redeleteHangedFileInterval that the space is not yet free.
type cleaner struct {
	s              *Store
	onExpired      func(int64)
	now            func() time.Time
	firstDelay     time.Duration // from Start to the first run
	manualRunsLeft atomic.Int32  // remaining runs that ignore deleteWhen

	mu            task.Mutex // held during a run
	lastLogMin    int64      // start of the log when queues and index were last cleaned
	held          []heldFile
	lastHeldCheck time.Time
}

// heldFile is a deleted segment that still has readers.
type heldFile struct {
	file  *segment
	since time.Time
}

// manualRuns is the number of runs that DeleteExpired affects, as in Java.
const manualRuns = 20

// defaultCleanAfter is Java's initial delay.
const defaultCleanAfter = time.Minute

func newCleaner(s *Store, opt Options) *cleaner {
	return &cleaner{s: s, onExpired: opt.OnExpired, now: time.Now, firstDelay: cmp.Or(opt.FirstCleanDelay, defaultCleanAfter)}
}

func (c *cleaner) run(ctx context.Context) {
	for delay := c.firstDelay; task.Sleep(ctx.Done(), delay); delay = ms(max(c.s.settings().CleanResourceInterval, 1)) {
		c.runOnce(ctx)
	}
}

func (c *cleaner) runOnce(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := c.s.settings()
	c.cleanLog(ctx, cfg)
	c.cleanQueuesAndIndex(ctx, cfg)
	c.warnHeldFiles(cfg)
}

func (c *cleaner) cleanLog(ctx context.Context, cfg *Config) {
	rules := cfg.diskRules()
	state := c.readDiskState()
	p := rules.plan(&state)
	c.s.log.paths.full.Store(&p.fullPaths)
	c.s.setDiskFull(p.full, p.reason)
	if state.manual {
		c.manualRunsLeft.Add(-1)
	}

	deleted := 0
	for ; deleted < p.expire; deleted++ {
		if deleted > 0 && !task.Sleep(ctx.Done(), ms(cfg.DeleteCommitLogFilesInterval)) {
			return
		}
		if err := c.removeOldestSegment(p.reason); err != nil {
			c.s.logger.Error("cannot delete an expired commit log file", "err", err)
			break
		}
	}

	c.s.deleteOldTails(truncatedRetention(cfg, &p))
	if deleted == 0 && p.lowSpace {
		c.s.logger.Warn("disk space is low and no commit log file may be deleted", "because", p.reason)
	}
	if deleted > 0 && c.onExpired != nil {
		c.onExpired(c.s.log.minOffset())
	}
}

// truncatedRetention returns how long truncated tails are kept: as long as segments, or not at all while
// segments are deleted regardless of age.
func truncatedRetention(cfg *Config, p *diskPlan) time.Duration {
	if p.ignoreAge {
		return 1
	}
	return max(cfg.reserved(), 1)
}

func (c *cleaner) readDiskState() diskState {
	s := c.s
	state := diskState{
		now:    c.now(),
		log:    s.logUsage(),
		queues: s.usedRatioOf(s.queues.dir(simpleQueue)),
		manual: c.manualRunsLeft.Load() > 0,
		full:   s.diskFull.Load() != nil,
	}
	if cfg := c.s.settings(); cfg.ReplicasPerDiskPartition > 1 {
		state.stored, state.partition = s.storedBytes(), s.partitionSize(state.log)
	}

	safe := min(s.dispatcher.offset.Load(), s.log.flushed.Load())
	needed := s.compaction.minNeededOffset()
	segments := *s.log.segments.Load()
	for i := 0; i+1 < len(segments) && segments[i].end() <= safe; i++ {
		age := time.Duration(math.MaxInt64)
		info, err := s.fs.Stat(segments[i].path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // deleted manually
		case err != nil:
			s.logger.Warn("cannot read the age of a commit log file", "err", err)
			return state
		default:
			age = state.now.Sub(info.ModTime())
		}

		if segments[i].end() > needed {
			if i == 0 && age > maxCompactionHold {
				state.ages = append(state.ages, -1) // deleted only if age is ignored
			}
			return state
		}

		state.ages = append(state.ages, age)
	}

	return state
}

// maxCompactionHold is how long compaction may hold back a segment when the disk is nearly full. One topic
// whose compaction is stuck must not block all others.
const maxCompactionHold = 10 * time.Minute

// storedBytes returns the total size of the log, queue and index files.
func (s *Store) storedBytes() int64 {
	n := int64(len(*s.log.segments.Load())) * s.log.fileSize
	for _, q := range s.queues.all() {
		n += q.bytes()
	}
	if s.index != nil {
		n += s.index.Size()
	}
	return n
}

// partitionSize returns the size of the partition of the least used path.
func (s *Store) partitionSize(log []pathUsage) int64 {
	u, err := s.fs.Usage(leastUsed(log).path)
	if err != nil {
		return 0
	}
	return u.Used + u.Available
}

func (c *cleaner) removeOldestSegment(reason string) error {
	log := c.s.log
	f := (*log.segments.Load())[0]

	// A full disk must not prevent the removal.
	if c.s.checkpoint.current().queueOffset < f.end() {
		c.s.logRetryable(c.s.queues.writeTails()) // recovery cannot rebuild these units without the segment
	}

	c.s.logRetryable(c.s.checkpoint.setLogStart(f.end()))
	if err := vfs.IgnoreNotExist(log.fs.Remove(f.path)); err != nil {
		return err
	}

	// A crash may persist unsynced removals in any order, so sync each before the next.
	err := log.fs.SyncDir(filepath.Dir(f.path))

	log.mu.Lock()
	segments := (*log.segments.Load())[1:]
	log.segments.Store(&segments)
	log.mu.Unlock()

	f.release()
	if f.refs.Load() > 0 {
		c.held = append(c.held, heldFile{f, c.now()})
	}

	c.s.logger.Info("commit log file expired", "file", f.path, "because", reason)
	return err
}

// cleanQueuesAndIndex deletes the queue and index files that refer only to expired segments.
func (c *cleaner) cleanQueuesAndIndex(ctx context.Context, cfg *Config) {
	s := c.s
	start := c.s.log.minOffset()
	if start <= c.lastLogMin {
		return
	}

	c.lastLogMin = start
	for _, q := range s.queues.all() {
		n, err := s.expireQueue(q, start)
		if errors.Is(err, errDispatchBlocked) { // dispatch deletes the files itself while it waits for space
			c.lastLogMin = 0
			return
		}

		if err != nil {
			s.logRetryable(fmt.Errorf("delete expired consume queue files: %w", err))
			c.lastLogMin = 0 // retry in the next run
			continue
		}

		if n > 0 && !task.Sleep(ctx.Done(), ms(cfg.DeleteConsumeQueueFilesInterval)) {
			return
		}
	}

	if s.index != nil {
		if err := s.expireIndex(start); err != nil {
			s.logRetryable(fmt.Errorf("delete expired index files: %w", err))
			c.lastLogMin = 0
		}
	}
}

// warnHeldFiles logs segments that were deleted long ago and still have readers.
func (c *cleaner) warnHeldFiles(cfg *Config) {
	now := c.now()
	if now.Sub(c.lastHeldCheck) < ms(cfg.RedeleteHangedFileInterval) {
		return
	}

	c.lastHeldCheck = now
	c.held = slices.DeleteFunc(c.held, func(h heldFile) bool { return h.file.refs.Load() <= 0 })
	for _, h := range c.held {
		if age := now.Sub(h.since); age >= ms(cfg.DestroyMapedFileIntervalForcibly) {
			c.s.logger.Warn("a deleted commit log file still has readers, so its space is not free",
				"file", h.file.path, "for", age.Round(time.Second), "readers", h.file.refs.Load())
		}
	}
}

// setDiskFull starts or stops rejecting appends.
func (s *Store) setDiskFull(full bool, reason string) {
	was := s.diskFull.Load() != nil
	switch {
	case full && !was:
		err := errors.New("the disk is full: " + reason)
		s.diskFull.Store(&err)
		s.logger.Error("rejecting messages until there is disk space again", "because", reason)
	case !full && was:
		s.diskFull.Store(nil)
		s.logger.Info("there is disk space again: accepting messages")
	}
}

// DeleteExpired makes the cleaner's next runs delete expired segments regardless of deleteWhen.
func (s *Store) DeleteExpired() { s.cleaner.manualRunsLeft.Store(manualRuns) }

// DeleteExpiredQueues removes the queues whose records have all expired, except compacted queues and those of
// topics for which keep returns true. A removed queue restarts at offset 0, as in Java. gone is called before
// the queue can receive a new message, and must not block.
func (s *Store) DeleteExpiredQueues(keep func(topic string) bool, gone func(topic string, queue int32)) error {
	start := s.log.minOffset()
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
	if !s.dispatcher.mu.lock() {
		return errDispatchBlocked
	}
	defer s.dispatcher.mu.Unlock()

	if q.maxPhys == 0 || q.maxPhys >= start || q.compacted.Load() != nil || !s.dropQueue(q) {
		return nil
	}

	gone(q.topic, q.id)
	q.close()
	s.logger.Info("expired queue deleted", "topic", q.topic, "queue", q.id, "logBegins", start)

	for _, dir := range s.queues.dirs() {
		if err := vfs.RemoveAll(s.fs, q.dirIn(dir)); err != nil {
			return err
		}
	}

	return nil
}

// dropQueue removes a queue from the table, unless it has undispatched messages.
func (s *Store) dropQueue(q *queue) bool {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()

	if q.deleted || q.next > q.max.Load() {
		return false
	}

	s.queues.mu.Lock()
	defer s.queues.mu.Unlock()

	s.queues.remove(q)
	return true
}

// errDispatchBlocked means that dispatch cannot write, and holds the dispatch lock until the write succeeds.
var errDispatchBlocked = errors.New("dispatch is waiting for disk space")

// expireQueue advances a queue's minimum to its first record at or after start, and deletes the files before
// it.
func (s *Store) expireQueue(q *queue, start int64) (int, error) {
	if !s.dispatcher.mu.lockUnlessBlocked() {
		return 0, errDispatchBlocked
	}
	defer s.dispatcher.mu.Unlock()

	n, err := q.expire(start)
	if errors.Is(err, errQueueGone) {
		return 0, nil
	}
	return n, err
}

func (s *Store) expireIndex(start int64) error {
	if !s.dispatcher.mu.lockUnlessBlocked() {
		return errDispatchBlocked
	}
	defer s.dispatcher.mu.Unlock()
	return s.index.DeleteExpired(start)
}

// diskRules are the disk protection settings, clamped as in Java. Ratios are the used fraction of a partition,
// from 0 to 1.
type diskRules struct {
	reserved                time.Duration
	hours                   []int // of the day, local time
	batch                   int
	used, warning, forcibly float64
	force                   bool // cleanFileForciblyEnable
	replicas                int64
	logical                 float64 // logicalDiskSpaceCleanForciblyThreshold
}

func (c *Config) diskRules() diskRules {
	hours, _ := parseHours(c.DeleteWhen) // checked at start; a later invalid value matches no hour
	return diskRules{
		reserved: c.reserved(),
		hours:    hours,
		batch:    max(c.DeleteFileBatchMax, 1),
		used:     clamp(c.DiskMaxUsedSpaceRatio, 10, 95),
		warning:  clamp(c.DiskSpaceWarningLevelRatio, 35, 90),
		forcibly: clamp(c.DiskSpaceCleanForciblyRatio, 30, 85),
		force:    c.CleanFileForciblyEnable,
		replicas: int64(c.ReplicasPerDiskPartition),
		logical:  c.LogicalDiskSpaceCleanForciblyThreshold,
	}
}

// maxReservedHours is the longest time.Duration, about 290 years.
const maxReservedHours = int(math.MaxInt64 / time.Hour)

// reserved returns fileReservedTime. Operators who want to keep everything set huge values, which must not
// overflow.
func (c *Config) reserved() time.Duration {
	return time.Duration(min(c.FileReservedTime, maxReservedHours)) * time.Hour
}

func clamp(percent, low, high int) float64 { return float64(min(max(percent, low), high)) / 100 }

// parseHours reads deleteWhen: hours of the day, separated by semicolons.
func parseHours(when string) ([]int, error) {
	var hours []int
	for word := range strings.SplitSeq(when, ";") {
		word = strings.TrimSpace(word)
		if word == "" {
			continue
		}

		hour, err := strconv.Atoi(word)
		if err != nil || hour < 0 || hour > 23 {
			return hours, fmt.Errorf("deleteWhen has %q, want hours from 00 to 23 separated by semicolons", word)
		}

		hours = append(hours, hour)
	}

	return hours, nil
}

// diskState is the input of one cleaner run.
type diskState struct {
	now       time.Time
	log       []pathUsage     // the writable log directories
	queues    float64         // used fraction of the consume queues' partition, or -1
	stored    int64           // total size of the log, queue and index files
	partition int64           // size of the least used log partition
	ages      []time.Duration // time since the last write of each deletable segment, oldest first
	manual    bool            // DeleteExpired was called
	full      bool            // appends are already being rejected
}

// pathUsage is a directory and the used fraction of its partition, or -1 if that is unknown.
type pathUsage struct {
	path  string
	ratio float64
}

func leastUsed(paths []pathUsage) pathUsage {
	return slices.MinFunc(paths, func(a, b pathUsage) int { return cmp.Compare(a.ratio, b.ratio) })
}

// diskPlan is the decision of one cleaner run.
type diskPlan struct {
	full       bool     // reject appends
	fullPaths  []string // directories to avoid for new segments
	expire     int      // number of oldest segments to delete
	deleteHour bool     // the current hour is in deleteWhen
	lowSpace   bool
	ignoreAge  bool   // space is so low that unexpired segments are deleted
	reason     string // explains full or lowSpace
}

// plan applies the rules of Java's CleanCommitLogService. Appends are rejected above the warning level, and
// accepted again only when usage has dropped to the forced-cleaning level.
func (r *diskRules) plan(s *diskState) diskPlan {
	p := diskPlan{full: s.full}
	p.lowSpace = r.checkLowSpace(s, &p)
	p.deleteHour = slices.Contains(r.hours, s.now.Hour())
	if !p.lowSpace && !p.deleteHour && !s.manual {
		return p
	}

	p.ignoreAge = p.ignoreAge && r.force
	for p.expire < min(len(s.ages), r.batch) && (p.ignoreAge || s.ages[p.expire] >= r.reserved) {
		p.expire++
	}

	return p
}

// checkLowSpace reports whether space is low, and records the consequences in p.
func (r *diskRules) checkLowSpace(s *diskState, p *diskPlan) bool {
	leastUse := leastUsed(s.log)

	for _, use := range s.log {
		if use.ratio > r.forcibly {
			p.fullPaths = append(p.fullPaths, use.path)
		}
	}

	return r.checkUpperLevels(p, "commit log, "+leastUse.path, leastUse.ratio) ||
		r.checkUpperLevels(p, "consume queues", s.queues) ||
		r.checkMaxUsed(s, p, leastUse)
}

// checkUpperLevels compares a partition's usage with the warning and forced-cleaning levels.
func (r *diskRules) checkUpperLevels(p *diskPlan, what string, ratio float64) bool {
	p.reason = fmt.Sprintf("%.0f%% of the partition of the %s is used", ratio*100, what)
	switch {
	case ratio > r.warning:
		p.full = true
		p.ignoreAge = true
	case ratio > r.forcibly:
		p.ignoreAge = true
	default:
		p.full = false
		p.reason = ""
		return false
	}

	return true
}

// checkMaxUsed applies diskMaxUsedSpaceRatio to the partitions or, if several brokers share a partition, to this broker's
// share.
func (r *diskRules) checkMaxUsed(s *diskState, p *diskPlan, leastUse pathUsage) bool {
	if r.replicas <= 1 {
		for _, ratio := range []float64{leastUse.ratio, s.queues} {
			if ratio < 0 {
				p.reason = "the usage of a partition is unknown, because a directory of the store cannot be read"
				return true
			}
			if ratio > r.used {
				p.reason = fmt.Sprintf("%.0f%% of a partition is used", ratio*100)
				return true
			}
		}

		return false
	}

	share := float64(s.stored) / float64(max(s.partition/r.replicas, 1))
	if share > r.logical {
		p.ignoreAge = true
	}
	if share > r.logical || share > r.used {
		p.reason = fmt.Sprintf("%.0f%% of this broker's share of the partition is used", share*100)
		return true
	}

	return false
}

// DiskUsage is the used fraction of the store's partitions, from 0 to 1 and rounded up to a whole percent, or
// -1 if the directory does not exist. For a log with several paths, CommitLog is the lowest value.
type DiskUsage struct {
	CommitLog, ConsumeQueue, Index float64
	Paths                          map[string]float64 // of the commit log, by path
}

// DiskUsage queries the current usage of the store's partitions.
func (s *Store) DiskUsage() DiskUsage {
	u := DiskUsage{CommitLog: 100, Paths: map[string]float64{}}
	for _, use := range s.logUsage() {
		u.Paths[use.path] = use.ratio
		u.CommitLog = min(u.CommitLog, use.ratio)
	}
	u.ConsumeQueue, u.Index = s.usedRatioOf(s.queues.dir(simpleQueue)), s.usedRatioOf(s.path("index"))
	return u
}

func (s *Store) logUsage() []pathUsage {
	var uses []pathUsage
	for _, path := range s.log.paths.write {
		uses = append(uses, pathUsage{path, s.usedRatioOf(path)})
	}
	return uses
}

// usedRatioOf returns the used fraction of the partition of path, rounded up to a whole percent as in Java, or
// -1 if path is missing.
func (s *Store) usedRatioOf(path string) float64 {
	u, err := s.fs.Usage(path)
	if err != nil || u.Used+u.Available == 0 {
		return -1
	}
	return usedRatio(u)
}

func usedRatio(u vfs.Usage) float64 {
	total := u.Used + u.Available
	return float64((u.Used*100+total-1)/total) / 100
}
