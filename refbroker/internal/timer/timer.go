// Package timer delivers messages at a given time, using Java's files (Java: TimerMessageStore). A Timer is
// safe for concurrent use.
//
// # Data flow
//
// A timer message waits in the topic rmq_sys_wheel_timer. The enqueue loop tails that topic and appends a unit
// for each message to the timer log, chained to the others of its slot in the timer wheel. The dequeue loop
// visits the slots as they become due, follows their chains, and stores each message again under its real
// topic, oldest first. A message that is due beyond timerRollWindowSlot, or beyond the commit log's retention,
// is placed in a nearer slot and rolled back into the timer topic from there. A message with TIMER_DEL_UNIQKEY
// cancels another one in its slot.
//
// # Guarantees
//
// Every message in the timer topic is delivered at least once, and not before the first multiple of the
// precision at or after its time. A message that can never be delivered is skipped and logged as an error. A
// kill or power loss loses nothing that the store keeps, however long the downtime. Java, in contrast, forgets
// messages that were due more than seven days before the start, and drops a message after three failed
// attempts.
//
// Exactly-once delivery would need a transaction across two logs. After a kill Java repeats a second or more of
// deliveries; here they are detected by UNIQ_KEY in the index and skipped. A message that cannot be found that
// way (no UNIQ_KEY, no index, or an index that lost its tail) is delivered again.
//
// # Write order
//
// A flush captures the state under the lock and makes it durable in this order: commit log, timer log, wheel,
// checkpoint. The wheel therefore never points past the end of the timer log, and the checkpoint covers only
// durable work. Recovery rereads the units after the checkpoint, truncates the timer log where it is damaged or
// refers to lost messages, and repairs the slots.
//
// # Damage
//
// Units, slots and the checkpoint carry checksums in bytes that Java leaves unused. Recovery rebuilds a damaged
// wheel from the timer log, and a damaged timer log or checkpoint from the timer topic.
package timer

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Topic is the topic in whose queue 0 timer messages wait.
const Topic = protocol.TopicTimer

// Store is the part of a message store that the timer uses; see store.Store for the methods.
type Store interface {
	MinOffset(topic string, queue int32) int64
	MaxOffset(topic string, queue int32) int64
	ConsumeQueueUnit(topic string, queue int32, offset int64) (phys int64, size int32, tags int64, ok bool)
	EachUnit(topic string, queue int32, offset int64, f func(*store.Unit) bool) error
	Lookup(phys int64, f func(record []byte) error) error
	QueryKeys(topic, key string, limit int, begin, end int64, f func(record []byte)) (lastTime, lastPhys int64)
	BeginAppend(m *protocol.Message) store.PutResult
	FinishAppend(res *store.PutResult)
	AwaitFlush(end int64, w store.Waiter)
	MaxPhysical() int64
	LastStoreTime() int64
	Flush() error
	FlushConfirmed() error
}

// Options are the dependencies and callbacks of a Timer. Root, Settings and Store are required.
type Options struct {
	FS          vfs.FS
	Log         *slog.Logger
	Root        string           // the store directory
	Settings    func() *Settings // returns the current, checked settings
	Store       Store
	Now         func() time.Time                         // default time.Now
	OnDelivered func(topic string, res *store.PutResult) // called after each delivery
	OnEnqueued  func(topic string, wait int64)           // called after each enqueue; wait is ms from born time to delivery
	OnDequeued  func(topic string)                       // called when a message leaves its slot, also for a roll
	Slave       bool                                     // start paused
	Retention   func() int64                             // of the commit log, ms; 0 if unknown

	slots int64 // size of the wheel, for tests; 0 for Java's
}

// Timer schedules and delivers the timer messages of one store.
type Timer struct {
	opt            Options
	log            *slog.Logger
	precision      int64 // ms
	window         int64 // roll window, ms
	checkpointFile *checkpointFile
	counts         *Counts

	mu                   sync.Mutex // guards this group of fields
	wheel                *wheel
	units                *unitLog
	checkDuplicatesUntil int64   // messages due up to this time may have been delivered already
	rereadBefore         int64   // messages before this physical offset may have been processed already
	enqueuedAhead        []entry // the messages from next on that are already in the timer log, by physical offset
	readTime             int64   // the next slot to deliver
	loadedFrom           int64   // slots from this time on are in memory, delivered or not
	writeTime            int64   // earlier slots accept no messages
	next                 int64   // offset in the timer topic
	generation           int     // incremented whenever next is reset
	delivered            bool    // since the last flush
	incomplete           bool    // the slots could not be loaded, and must not be used until a flush has rebuilt them
	checkpoint           Checkpoint
	slave                bool
	masterOffset         int64 // the master's offset in the timer topic

	slot            *slotWork // used by the dequeue loop only
	lastRebuiltSlot int64

	flushMu       task.Mutex
	flushed       int64 // the timer log is durable up to here
	dirsSynced    bool  // the directories and the loaded wheel are durable
	evictedBefore int64 // the last flush evicted earlier slots
	fatalErr      atomic.Pointer[error]

	lastEnqueued  atomic.Int64 // store time of the last enqueued message
	lastEnqueueAt atomic.Int64
	enqueued      rateMeter
	dequeued      rateMeter

	wakeup chan struct{}
	stop   chan struct{}
	loops  sync.WaitGroup
	closed bool // guarded by mu
	once   sync.Once
}

// Open loads and recovers the timer of an open store.
func Open(opt Options) (*Timer, error) {
	opt.FS = cmp.Or(opt.FS, vfs.OS)
	opt.Log = cmp.Or(opt.Log, slog.Default())
	if opt.Now == nil {
		opt.Now = time.Now
	}

	set := opt.Settings()
	t := &Timer{
		opt:       opt,
		log:       opt.Log,
		precision: set.TimerPrecisionMs,
		window:    set.TimerRollWindowSlot * set.TimerPrecisionMs,
		wakeup:    make(chan struct{}, 1),
		stop:      make(chan struct{}),
		slave:     opt.Slave,
	}
	if err := t.open(set); err != nil {
		t.release()
		return nil, fmt.Errorf("open the timer of %s: %w", opt.Root, err)
	}

	return t, nil
}

func (t *Timer) open(set *Settings) (err error) {
	config := filepath.Join(t.opt.Root, "config")
	if err = t.opt.FS.MkdirAll(config); err != nil {
		return err
	}
	if t.checkpointFile, err = openCheckpointFile(t.opt.FS, filepath.Join(config, "timercheck")); err != nil {
		return err
	}

	t.checkpoint = t.checkpointFile.written
	var uncounted error
	t.counts, uncounted = OpenCounts(t.opt.FS, t.opt.Log, filepath.Join(config, "timermetrics"), "timingCount")
	var fresh bool
	slots := cmp.Or(t.opt.slots, wheelSlots)
	if t.wheel, fresh, err = openWheel(t.opt.FS, filepath.Join(t.opt.Root, "timerwheel"), t.precision, slots); err != nil {
		return err
	}
	if t.units, err = openLog(t.opt.FS, filepath.Join(t.opt.Root, "timerlog"), set.MappedFileSizeTimerLog); err != nil {
		return err
	}
	if err = t.recover(fresh); err == nil && fresh {
		err = t.completeWheel()
	}
	if err != nil || uncounted == nil {
		return err
	}

	t.log.Warn("cannot read the timer metrics: recounting them", "err", uncounted)
	return t.recount()
}

// completeWheel makes a rebuilt wheel durable before its file gets the full size, so that the next start repeats an
// interrupted rebuild.
func (t *Timer) completeWheel() error {
	if t.units.writePos > 0 {
		t.log.Warn("the timer wheel was missing or had a wrong size, and was rebuilt from the timer log")
		if _, err := t.flushFiles(t.opt.Store.Flush, false); err != nil {
			return err
		}
	}
	return t.wheel.setSize()
}

func (t *Timer) release() {
	if t.units != nil {
		t.units.close()
	}
	if t.wheel != nil {
		t.wheel.file.Close()
	}
	if t.checkpointFile != nil {
		t.checkpointFile.file.Close()
	}
}

// Start starts the enqueue, dequeue and flush loops.
func (t *Timer) Start() {
	t.loops.Go(t.runEnqueue)
	t.loops.Go(t.runDequeue)
	t.loops.Go(t.runFlush)
}

// Close stops the loops, then flushes and closes the files. The store must still be open.
func (t *Timer) Close() (err error) {
	t.once.Do(func() {
		close(t.stop)
		t.loops.Wait()
		err = t.flushConfirmed(true)
		defer t.lockAll()() // the store may still call DeleteExpired
		t.closed = true
		t.release()
	})
	return err
}

// NotifyArrival signals that the timer topic has a new message. It does not block.
func (t *Timer) NotifyArrival() { task.Notify(t.wakeup) }

// DeleteExpired removes the timer log files whose messages all lie before minPhys, the start of the commit log.
func (t *Timer) DeleteExpired(minPhys int64) {
	defer t.lockAll()()

	if t.closed {
		return
	}

	n, err := t.units.expire(minPhys)
	if err != nil {
		t.log.Error("cannot remove expired files of the timer log", "err", err)
	}
	if n > 0 {
		t.log.Info("files of the timer log removed: their messages expired with the commit log",
			"files", n, "from", t.units.minPos())
	}
}

// SlotBefore returns the slot for a delivery time: the last slot before ms.
func (t *Timer) SlotBefore(ms int64) int64 { return t.floor(ms - 1) }

// IsCongested reports whether a new message for the slot at ms should be rejected: never up to
// timerCongestNumEachSlot messages, always from twice that, and randomly in between.
func (t *Timer) IsCongested(ms int64) bool {
	limit := t.opt.Settings().TimerCongestNumEachSlot
	if limit >= math.MaxInt32 {
		return false
	}

	t.mu.Lock()
	s, _ := t.wheel.get(ms)
	t.mu.Unlock()

	n := int64(s.num)
	switch {
	case n <= limit:
		return false
	case n >= 2*limit:
		return true
	}

	return float64(rand.IntN(1000)) > float64(1000*(n-limit))/(float64(limit)+0.1)
}

// FatalError returns the error that has stopped the timer, or nil.
func (t *Timer) FatalError() error {
	if err := t.fatalErr.Load(); err != nil {
		return *err
	}
	return nil
}

// fail stops the timer after a failed flush. What was lost is unknown, so the next start must recover it from
// the commit log.
func (t *Timer) fail(err error) error {
	err = fmt.Errorf("the timer has stopped after a failed flush: %w", err)
	if t.fatalErr.CompareAndSwap(nil, &err) {
		t.log.Error("timer messages are no longer delivered; fix the disk and restart the broker", "err", err)
	}
	return err
}

// lockAll takes flushMu and mu, in their lock order.
func (t *Timer) lockAll() (unlock func()) {
	t.flushMu.Lock()
	t.mu.Lock()
	return func() {
		t.mu.Unlock()
		t.flushMu.Unlock()
	}
}

func (t *Timer) now() int64 { return t.opt.Now().UnixMilli() }

func (t *Timer) floor(ms int64) int64 { return ms / t.precision * t.precision }

func (t *Timer) runFlush() {
	for task.Sleep(t.stop, time.Duration(max(t.opt.Settings().TimerFlushIntervalMs, 1))*time.Millisecond) {
		if err := t.flushConfirmed(false); err != nil {
			t.log.Warn("cannot flush the timer, will retry", "err", err)
		}
	}
}

// lookBack is how long delivered slots stay in memory, in ms. A new master starts slightly behind the old one,
// which must be able to follow it as a slave.
const lookBack = 600_000

// flush makes the work so far durable. A checkpoint in which only the time has advanced is not synced, unless
// final is set.
func (t *Timer) flush(final bool) error { return t.flushAfter(t.opt.Store.Flush, final) }

// flushConfirmed is flush for a timer that has advanced. While the replicas lack the delivered messages, the files keep the older
// state, because damage may remove the only copy of those messages.
func (t *Timer) flushConfirmed(final bool) error {
	if err := t.flushAfter(t.opt.Store.FlushConfirmed, final); !errors.Is(err, store.ErrUnconfirmed) {
		return err
	}
	return nil
}

// flushAfter is flush, with the function that makes the commit log safe.
func (t *Timer) flushAfter(flushLog func() error, final bool) error {
	t.flushMu.Lock()
	defer t.flushMu.Unlock()

	if err := t.FatalError(); err != nil {
		return err
	}
	if err := t.retryRebuild(); err != nil {
		return err
	}

	c, moved := t.capture()
	worked, err := t.flushFiles(flushLog, moved)
	if err != nil {
		t.mu.Lock()
		t.delivered = true
		t.mu.Unlock()
		return err
	}

	c.LastTimerLogFlushPos = t.flushed
	if err := t.checkpointFile.write(c, moved || worked || final); err != nil {
		return err
	}

	t.mu.Lock()
	t.checkpoint = c
	past := min(c.LastReadTimeMs, t.readTime) - lookBack // the clock may have been set back meanwhile
	t.wheel.evict(t.evictedBefore, past)
	t.loadedFrom = max(t.loadedFrom, past)
	t.mu.Unlock()

	t.evictedBefore = past
	return t.counts.Save()
}

// capture returns the current checkpoint, and whether messages were enqueued or delivered since the last one.
// If so, the commit log must be flushed first, because other messages would reuse the offsets of lost ones.
func (t *Timer) capture() (Checkpoint, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	c := t.checkpoint
	moved := t.delivered || c.MasterTimerQueueOffset != t.next || t.units.writePos > t.flushed
	t.delivered = false
	if !t.slave && (c.LastReadTimeMs != t.readTime || c.MasterTimerQueueOffset != t.next) {
		// The time tells the next start or master how far to check for duplicates.
		c.DataVersion.Next(0, max(t.now(), t.checkDuplicatesUntil))
	}

	c.LastReadTimeMs = t.readTime
	c.LastTimerQueueOffset = t.next
	c.MasterTimerQueueOffset = t.next
	return c, moved
}

// flushFiles makes the commit log (if requested), the timer log and the wheel durable. They may include changes
// made after capture, which recovery tolerates.
func (t *Timer) flushFiles(flushLog func() error, needsLog bool) (worked bool, err error) {
	if needsLog {
		if err := flushLog(); err != nil {
			return false, fmt.Errorf("flush the commit log for the timer: %w", err)
		}
	}

	t.mu.Lock()
	wrote := t.units.writePos
	slots := t.wheel.takeDirty()
	sync := t.units.syncFrom(t.flushed)
	t.mu.Unlock()

	if wrote > t.flushed {
		if err := sync(); err != nil {
			return false, t.fail(err)
		}
		t.flushed = wrote
		worked = true
	}

	if err := t.wheel.write(slots, &t.mu); err != nil {
		return false, err // not fatal: a full disk may have space later
	}

	if len(slots) > 0 || !t.dirsSynced {
		if err := syncFile(t.wheel.file); err != nil {
			return false, t.fail(fmt.Errorf("flush the timer wheel: %w", err))
		}
	}

	if !t.dirsSynced {
		if err := t.syncDirs(); err != nil {
			return false, t.fail(err)
		}
		t.dirsSynced = true
		worked = true
	}

	return worked || len(slots) > 0, nil
}

// syncFile makes a file durable. After an error it drops the cached pages, which recovery would consider durable.
func syncFile(f vfs.File) error {
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.DropCache())
	}
	return nil
}

// syncDirs makes the files' directory entries durable.
func (t *Timer) syncDirs() error {
	for _, dir := range []string{t.opt.Root, filepath.Join(t.opt.Root, "config")} {
		if err := t.opt.FS.SyncDir(dir); err != nil {
			return fmt.Errorf("sync the timer's directories: %w", err)
		}
	}
	return nil
}

// State is the timer's part of the broker's runtime info.
type State struct {
	ReadBehind    time.Duration // age of the next slot to deliver
	EnqueueBehind time.Duration // age of the last enqueued message, or 0 when idle
	QueueBehind   int64         // messages of the timer topic that are not enqueued yet
	Waiting       int64         // messages in the wheel
	EnqueueTPS    float64
	DequeueTPS    float64
}

// State returns the current lag and rates.
func (t *Timer) State() State {
	now := t.now()

	t.mu.Lock()
	defer t.mu.Unlock()

	s := State{
		ReadBehind:  time.Duration(now-t.readTime) * time.Millisecond,
		QueueBehind: t.opt.Store.MaxOffset(Topic, 0) - t.next,
		Waiting:     t.wheel.count(t.readTime),
		EnqueueTPS:  t.enqueued.perSecond(now),
		DequeueTPS:  t.dequeued.perSecond(now),
	}
	if now-t.lastEnqueueAt.Load() < 2000 {
		s.EnqueueBehind = time.Duration(now-t.lastEnqueued.Load()) * time.Millisecond
	}
	return s
}

// Checkpoint returns the progress as of the last flush.
func (t *Timer) Checkpoint() Checkpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkpoint
}

// Progress returns the current progress, which may not be durable yet.
func (t *Timer) Progress() Checkpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checkpoint
	c.LastReadTimeMs = t.readTime
	c.LastTimerQueueOffset = t.next
	c.MasterTimerQueueOffset = t.next
	return c
}

// Metrics returns the number of waiting messages by topic.
func (t *Timer) Metrics() *Counts { return t.counts }

// rateMeter measures events per second over the last completed interval.
type rateMeter struct {
	mu          sync.Mutex
	from, count int64 // start (ms) and events of the current interval
	last        float64
}

func (r *rateMeter) add(now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate(now)
	r.count++
}

// rotate ends the interval once it is a second old.
func (r *rateMeter) rotate(now int64) {
	if passed := now - r.from; passed >= 1000 {
		r.last = 0
		if passed < 10_000 {
			r.last = float64(r.count) * 1000 / float64(passed)
		}
		r.from = now
		r.count = 0
	}
}

func (r *rateMeter) perSecond(now int64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate(now)
	return r.last
}

var errStopped = errors.New("stopped")

// Settings are the timer keys of Java's MessageStoreConfig, under their Java names. timerWheelEnable,
// timerPrecisionMs, timerRollWindowSlot and mappedFileSizeTimerLog are read at start only.
type Settings struct {
	TimerWheelEnable             bool  `conf:"timerWheelEnable"`
	TimerPrecisionMs             int64 `conf:"timerPrecisionMs"` // rounded down to 100, 200, 500 or 1000
	TimerRollWindowSlot          int64 `conf:"timerRollWindowSlot"`
	TimerMaxDelaySec             int64 `conf:"timerMaxDelaySec"`
	TimerFlushIntervalMs         int64 `conf:"timerFlushIntervalMs"`
	TimerCongestNumEachSlot      int64 `conf:"timerCongestNumEachSlot"`
	TimerStopEnqueue             bool  `conf:"timerStopEnqueue"`
	TimerStopDequeue             bool  `conf:"timerStopDequeue"`
	TimerSkipUnknownError        bool  `conf:"timerSkipUnknownError"`
	TimerEnableRetryUntilSuccess bool  `conf:"timerEnableRetryUntilSuccess"`
	MappedFileSizeTimerLog       int64 `conf:"mappedFileSizeTimerLog"` // bytes
}

// DefaultSettings returns Java's defaults.
func DefaultSettings() Settings {
	return Settings{
		TimerWheelEnable:        true,
		TimerPrecisionMs:        1000,
		TimerRollWindowSlot:     2 * 24 * 3600,
		TimerMaxDelaySec:        3 * 24 * 3600,
		TimerFlushIntervalMs:    1000,
		TimerCongestNumEachSlot: math.MaxInt32,
		MappedFileSizeTimerLog:  100 << 20,
	}
}

// Check returns an error for the first invalid setting, and normalizes the precision and the roll window.
func (s *Settings) Check() error {
	switch {
	case s.MappedFileSizeTimerLog < unitSize+blankSize:
		return fmt.Errorf("mappedFileSizeTimerLog is %d, want at least %d", s.MappedFileSizeTimerLog, unitSize+blankSize)
	case s.TimerFlushIntervalMs < 1:
		return fmt.Errorf("timerFlushIntervalMs is %d, want at least 1", s.TimerFlushIntervalMs)
	case s.TimerCongestNumEachSlot < 0:
		return fmt.Errorf("timerCongestNumEachSlot is %d, want at least 0", s.TimerCongestNumEachSlot)
	}

	precision := int64(minPrecisionMs)
	for _, p := range []int64{200, 500, 1000} {
		if s.TimerPrecisionMs >= p {
			precision = p
		}
	}

	s.TimerPrecisionMs = precision
	if limit := int64(daysSlots - blankSlots); s.TimerRollWindowSlot < 2 || s.TimerRollWindowSlot > limit {
		s.TimerRollWindowSlot = limit
	}
	return nil
}

// minPrecisionMs is the smallest timerPrecisionMs; the others are multiples of it.
const minPrecisionMs = 100

// Slot counts, for any precision. A message is never placed further ahead than half the wheel minus blankSlots.
const (
	daysSlots  = 7 * 24 * 3600
	wheelSlots = 2 * daysSlots
	blankSlots = 60
)
