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
	s              *Store
	onExpired      func(int64)
	now            func() time.Time
	firstDelay     time.Duration // from Start to the first run
	manualRunsLeft atomic.Int32  // how many more runs delete expired files at any hour

	mu            sync.Mutex // one run
	lastLogMin    int64      // where the log began at the last look at queues and index
	held          []heldFile
	lastHeldCheck time.Time // when held was looked at
}

// heldFile is a file that was removed while somebody read it.
type heldFile struct {
	file  *segment
	since time.Time
}

// manualRuns is how many runs a request to delete covers, as in Java.
const manualRuns = 20

// defaultCleanAfter is when Java's cleaner starts.
const defaultCleanAfter = time.Minute

func newCleaner(s *Store, opt Options) *cleaner {
	return &cleaner{s: s, onExpired: opt.OnExpired, now: time.Now, firstDelay: cmp.Or(opt.FirstCleanDelay, defaultCleanAfter)}
}

// run cleans until ctx is done.
func (c *cleaner) run(ctx context.Context) {
	for delay := c.firstDelay; task.Sleep(ctx.Done(), delay); delay = ms(max(c.s.settings().CleanResourceInterval, 1)) {
		c.runOnce(ctx)
	}
}

// runOnce is one run.
func (c *cleaner) runOnce(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := c.s.settings()
	c.cleanLog(ctx, cfg)
	c.cleanQueuesAndIndex(ctx, cfg)
	c.warnHeldFiles(cfg)
}

func (c *cleaner) cleanLog(ctx context.Context, cfg *Config) {
	rules, state := cfg.diskRules(), c.readDiskState()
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
			c.s.logger.Error("a commit log file that expired cannot be deleted", "err", err)
			break
		}
	}
	c.s.deleteOldTails(truncatedRetention(cfg, &p))
	if deleted == 0 && p.lowSpace {
		c.s.logger.Warn("disk space is short and no commit log file may be deleted", "because", p.reason)
	}
	if deleted > 0 && c.onExpired != nil {
		c.onExpired(c.s.log.minOffset())
	}
}

// truncatedRetention is how long bytes that were cut off the log are kept: as long as log files,
// and not at all where those are deleted at any age.
func truncatedRetention(cfg *Config, p *diskPlan) time.Duration {
	if p.ignoreAge {
		return 1
	}
	return max(cfg.reserved(), 1)
}

// readDiskState gathers what the plan depends on.
func (c *cleaner) readDiskState() diskState {
	s := c.s
	state := diskState{
		now: c.now(), log: s.logUsage(), queues: s.usedRatioOf(s.queues.dir(simpleQueue)),
		manual: c.manualRunsLeft.Load() > 0, full: s.diskFull.Load() != nil,
	}
	if cfg := c.s.settings(); cfg.ReplicasPerDiskPartition > 1 {
		state.stored, state.partition = s.storedBytes(), s.partitionSize(state.log)
	}
	safe, needed := min(s.dispatcher.offset.Load(), s.log.flushed.Load()), s.compaction.minNeededOffset()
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
			if i == 0 && age > maxCompactionHold {
				state.ages = append(state.ages, -1) // it goes only where age does not matter
			}
			return state
		}
		state.ages = append(state.ages, age)
	}
	return state
}

// maxCompactionHold is how long a file of the log stays for compaction even if the disk is
// nearly full. If compaction is stuck for longer, one topic must not stop all others.
const maxCompactionHold = 10 * time.Minute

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

// partitionSize is the size of the partition of the least used path.
func (s *Store) partitionSize(log []pathUsage) int64 {
	u, err := s.fs.Usage(leastUsed(log).path)
	if err != nil {
		return 0
	}
	return u.Used + u.Available
}

// removeOldestSegment deletes the oldest file of the log.
func (c *cleaner) removeOldestSegment(reason string) error {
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

// cleanQueuesAndIndex deletes the files of consume queues and index that refer only to
// expired parts of the log.
func (c *cleaner) cleanQueuesAndIndex(ctx context.Context, cfg *Config) {
	s, start := c.s, c.s.log.minOffset()
	if start <= c.lastLogMin {
		return
	}
	c.lastLogMin = start
	for _, q := range s.queues.all() {
		n, err := s.expireQueue(q, start)
		if errors.Is(err, errDispatchBlocked) { // it deletes them itself, and waits for more of the log to be deleted
			c.lastLogMin = 0
			return
		}
		if err != nil {
			s.logRetryable(fmt.Errorf("delete expired consume queue files: %w", err))
			c.lastLogMin = 0 // again at the next run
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

// warnHeldFiles tells of files that were removed long ago and are still read.
func (c *cleaner) warnHeldFiles(cfg *Config) {
	now := c.now()
	if now.Sub(c.lastHeldCheck) < ms(cfg.RedeleteHangedFileInterval) {
		return
	}
	c.lastHeldCheck = now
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
func (s *Store) DeleteExpired() { s.cleaner.manualRunsLeft.Store(manualRuns) }

// DeleteExpiredQueues removes the queues whose records have all expired, except those
// of topics for which keep returns true, and compacted ones. A removed queue starts at
// offset 0 again, as in Java. It has no message before gone was told, which must be quick.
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
	s.dispatcher.mu.Lock()
	defer s.dispatcher.mu.Unlock()
	if q.maxPhys == 0 || q.maxPhys >= start || q.compacted.Load() != nil || !s.dropQueue(q) {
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

// errDispatchBlocked means that dispatch cannot write, and keeps its lock until it can.
var errDispatchBlocked = errors.New("dispatch waits for space")

// expireQueue moves the start of a queue to its first record that the log
// still has, and deletes the files before it.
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

// diskRules are the settings of disk protection, clamped as Java clamps them.
// Ratios are used shares of a partition, 0…1.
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
	hours, _ := parseHours(c.DeleteWhen) // checked at start; later nonsense names no hour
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

// maxReservedHours is some 290 years, the longest time that a Duration can hold.
const maxReservedHours = int(math.MaxInt64 / time.Hour)

// reserved is fileReservedTime. Who wants to keep everything sets it as high as it gets.
func (c *Config) reserved() time.Duration {
	return time.Duration(min(c.FileReservedTime, maxReservedHours)) * time.Hour
}

func clamp(percent, low, high int) float64 { return float64(min(max(percent, low), high)) / 100 }

// parseHours reads deleteWhen: hours of the day, separated by semicolons.
func parseHours(when string) ([]int, error) {
	var hours []int
	for word := range strings.SplitSeq(when, ";") {
		if word = strings.TrimSpace(word); word == "" {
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

// diskState is what a run of the cleaner sees.
type diskState struct {
	now       time.Time
	log       []pathUsage     // the folders that log files may be made in
	queues    float64         // used share of the consume queues' partition, -1 if unknown
	stored    int64           // bytes of all files of log, consume queues and index
	partition int64           // bytes of the partition of the least used path of the log
	ages      []time.Duration // of the log files that may go, oldest first: time since they were written
	manual    bool            // somebody asked for it
	full      bool            // messages are refused already
}

// pathUsage is a folder and the used share of its partition, -1 if unknown.
type pathUsage struct {
	path  string
	ratio float64
}

func leastUsed(paths []pathUsage) pathUsage {
	return slices.MinFunc(paths, func(a, b pathUsage) int { return cmp.Compare(a.ratio, b.ratio) })
}

// diskPlan is what a run of the cleaner has to do.
type diskPlan struct {
	full       bool     // messages are to be refused
	fullPaths  []string // get no new log files as long as there is another one
	expire     int      // so many of the oldest log files have to go
	deleteHour bool     // it is an hour of deleteWhen
	lowSpace   bool     // space is short
	ignoreAge  bool     // so short that age does not matter
	reason     string   // what is short, of full or space
}

// plan decides by the rules of Java's CleanCommitLogService.
//
// Above the warning level messages are refused, and they are taken again only
// once use is down to the level of forced cleaning.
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

// checkLowSpace reports whether space is short, and notes in p what else follows.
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

// checkUpperLevels compares the use of a partition with the two upper levels.
func (r *diskRules) checkUpperLevels(p *diskPlan, what string, ratio float64) bool {
	p.reason = fmt.Sprintf("%.0f%% of the partition of the %s is used", ratio*100, what)
	switch {
	case ratio > r.warning:
		p.full, p.ignoreAge = true, true
	case ratio > r.forcibly:
		p.ignoreAge = true
	default:
		p.full, p.reason = false, ""
		return false
	}
	return true
}

// checkMaxUsed compares with diskMaxUsedSpaceRatio: the use of the partitions, or, where
// several brokers share one, what this one has stored with its share of it.
func (r *diskRules) checkMaxUsed(s *diskState, p *diskPlan, leastUse pathUsage) bool {
	if r.replicas <= 1 {
		for _, ratio := range []float64{leastUse.ratio, s.queues} {
			if ratio < 0 || ratio > r.used {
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

// DiskUsage is the used share of the partitions that the store lies on, 0…1 in
// whole percent rounded up, -1 where a folder does not exist. For a log with
// several paths it is the least used one's.
type DiskUsage struct {
	CommitLog, ConsumeQueue, Index float64
	Paths                          map[string]float64 // of the commit log, by path
}

// DiskUsage looks at the partitions.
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

// usedRatioOf returns the used share of the partition that holds path, as Java
// computes it: rounded up to the next percent. -1 if path is missing.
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
