// Package timer delivers messages at a time (RocketMQ's TimerMessageStore), on
// Java's files.
//
// # Data flow
//
// A message with a time waits in the topic rmq_sys_wheel_timer. Enqueue follows
// its consume queue and notes each message in the timer log, chained to the
// others of its slot in the timer wheel. Dequeue goes through the slots as time
// passes, follows their chains, and stores each message once more under its own
// topic, oldest first. A message that is further away than timerRollWindowSlot,
// or than the commit log is sure to keep it, is put into a nearer slot; when that
// comes, it is put back into the timer topic. A message with TIMER_DEL_UNIQKEY
// takes another one of its slot away.
//
// # Promise
//
// Every message that the timer topic has is delivered, or passed over with an
// error in the log if it can never be: at least once, and no earlier than the
// first step of the precision at or after its time. Nothing but the store's own
// promise is lost by a kill or a crash of the machine, however long the broker
// was down: Java forgets what became due more than seven days before the start,
// and gives a message up after three failed attempts; here it stays.
//
// Once would need a transaction over two logs. What a kill makes double in Java,
// a second or more of deliveries, is found again here by UNIQ_KEY in the index
// and not delivered twice; what cannot be found (no UNIQ_KEY, no index, an index
// that lost its tail with the machine) is delivered again.
//
// # Order of writes
//
// A flush captures one state, under the lock, and makes it durable in the order
// commit log, timer log, wheel, checkpoint. So a wheel
// never points past the end of the timer log, and a checkpoint never counts as done
// what is not durable. Recovery reads the units after the checkpoint from the timer
// log, cuts it where it is damaged or has messages that the commit log lost, and
// repairs the slots.
//
// # Files of the package
//
//	unit.go, log.go       the timer log     wheel.go    the wheel
//	checkpoint.go         config/timercheck metrics.go  config/timermetrics
//	timer.go              open, start, stop recover.go  what was there
//	enqueue.go            topic to slots    dequeue.go  slots to topics
//	deliver.go            one message       follow.go   a slave's timer
//	config.go             settings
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

// Topic is where messages wait, in its queue 0.
const Topic = "rmq_sys_wheel_timer"

// Store is what the timer needs of a message store.
type Store interface {
	MinOffset(topic string, queue int32) int64
	MaxOffset(topic string, queue int32) int64
	ConsumeQueueUnit(topic string, queue int32, offset int64) (phys int64, size int32, tags int64, ok bool)
	Lookup(phys int64, f func(record []byte) error) error
	QueryKeys(topic, key string, limit int, begin, end int64, f func(record []byte)) (lastTime, lastPhys int64)
	// BeginAppend gives m its place in the log, and Settle, which has to follow, writes it
	// with whatever was staged meanwhile. Either may refuse it.
	BeginAppend(m *protocol.Message) store.PutResult
	FinishAppend(res *store.PutResult)
	AwaitFlush(end int64, w store.Waiter)
	// MaxPhysical is the end of the commit log.
	MaxPhysical() int64
	// LastStoreTime is the store time of its last message, ms.
	LastStoreTime() int64
	// Flush makes everything that was appended durable.
	Flush() error
}

// Options are what a timer gets from its surroundings.
type Options struct {
	FS          vfs.FS
	Log         *slog.Logger
	Root        string           // the store's folder
	Settings    func() *Settings // of now, checked
	Store       Store
	Now         func() time.Time                         // default time.Now
	OnDelivered func(topic string, res *store.PutResult) // after each delivery; nil allowed
	OnEnqueued  func(topic string, wait int64)           // after each message for a topic that the timer has noted, due wait ms after its birth; nil allowed
	OnDequeued  func(topic string)                       // after each message for a topic that has left the timer, maybe to come back; nil allowed
	Slave       bool                                     // begin as after Rest
	Retention   func() int64                             // how long the commit log keeps messages, ms; 0 or nil: unknown

	slots int64 // of the wheel, for tests; 0: Java's
}

// Timer is the timer of one store.
type Timer struct {
	opt            Options
	log            *slog.Logger
	precision      int64 // ms
	window         int64 // the furthest slot, ms
	checkpointFile *checkpointFile
	counts         *Counts

	mu                   sync.Mutex // of what follows
	wheel                *wheel
	units                *unitLog
	checkDuplicatesUntil int64   // messages with a time before it may have been delivered before the start
	rereadBefore         int64   // messages of the log before it may have been seen before
	enqueuedAhead        []int64 // physical offsets from next on that are in the timer log already, sorted
	readTime             int64   // the slot to be delivered next
	loadedFrom           int64   // slots from it on are in memory, delivered or not
	writeTime            int64   // slots before it take no messages
	next                 int64   // offset in the timer topic
	generation           int     // how often next was looked for anew
	delivered            bool    // anything since the last flush
	checkpoint           Checkpoint
	slave                bool  // the broker is a slave, see follow.go
	truncated            bool  // and the commit log has lost messages since it was master
	masterOffset         int64 // how far the master is in the timer topic

	slot            *slotWork // of the loop that delivers
	lastRebuiltSlot int64     // the slot for whose broken chain the wheel was made anew last

	flushMu       sync.Mutex
	flushed       int64 // position of the timer log, durable
	dirsSynced    bool  // so are names, and what was found in the wheel
	evictedBefore int64 // slots before it were forgotten by the last flush
	fatalErr      atomic.Pointer[error]

	lastEnqueued  atomic.Int64 // store time of the last message that was noted
	lastEnqueueAt atomic.Int64 // when
	enqueued      rateMeter
	dequeued      rateMeter

	wakeup chan struct{} // a message has come
	stop   chan struct{}
	loops  sync.WaitGroup
	closed bool // guarded by mu
	once   sync.Once
}

// Open loads and recovers the timer of a store that is open.
func Open(opt Options) (*Timer, error) {
	opt.FS, opt.Log = cmp.Or(opt.FS, vfs.OS), cmp.Or(opt.Log, slog.Default())
	if opt.Now == nil {
		opt.Now = time.Now
	}
	set := opt.Settings()
	t := &Timer{
		opt: opt, log: opt.Log, precision: set.TimerPrecisionMs, window: set.TimerRollWindowSlot * set.TimerPrecisionMs,
		wakeup: make(chan struct{}, 1), stop: make(chan struct{}), slave: opt.Slave,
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
	if t.checkpointFile, t.checkpoint, err = openCheckpointFile(t.opt.FS, filepath.Join(config, "timercheck")); err != nil {
		return err
	}
	var uncounted error
	t.counts, uncounted = OpenCounts(t.opt.FS, filepath.Join(config, "timermetrics"), "timingCount")
	var fresh bool
	if t.wheel, fresh, err = openWheel(t.opt.FS, filepath.Join(t.opt.Root, "timerwheel"), t.precision, cmp.Or(t.opt.slots, wheelSlots)); err != nil {
		return err
	}
	if t.units, err = openLog(t.opt.FS, filepath.Join(t.opt.Root, "timerlog"), set.MappedFileSizeTimerLog); err != nil {
		return err
	}
	if err = t.recover(fresh); err != nil || uncounted == nil {
		return err
	}
	t.log.Warn("timer metrics cannot be read and are counted again", "err", uncounted)
	return t.recount()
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

// Start delivers from now on.
func (t *Timer) Start() {
	t.loops.Go(t.runEnqueue)
	t.loops.Go(t.runDequeue)
	t.loops.Go(t.runFlush)
}

// Close ends the loops, flushes and closes the files. The store must be open still.
func (t *Timer) Close() (err error) {
	t.once.Do(func() {
		close(t.stop)
		t.loops.Wait()
		err = t.flush(true)
		t.flushMu.Lock() // the store, which is open still, may call Expired
		defer t.flushMu.Unlock()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.closed = true
		t.release()
	})
	return err
}

// NotifyArrival tells that the timer topic has a new message.
func (t *Timer) NotifyArrival() { task.Notify(t.wakeup) }

// DeleteExpired removes the files of the timer log whose messages are before the
// start of the commit log.
func (t *Timer) DeleteExpired(minPhys int64) {
	t.flushMu.Lock()
	defer t.flushMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	n, err := t.units.expire(minPhys)
	if err != nil {
		t.log.Error("files of the timer log are not removed", "err", err)
	}
	if n > 0 {
		t.log.Info("files of the timer log removed: their messages expired with the commit log", "files", n, "from", t.units.minPos())
	}
}

// SlotBefore returns the time of the last slot before ms, after which a message
// for ms is delivered.
func (t *Timer) SlotBefore(ms int64) int64 { return t.floor(ms - 1) }

// IsCongested reports whether a slot has so many messages that one more, to be
// delivered at ms, is refused: never up to timerCongestNumEachSlot, always from
// twice that on, by chance between.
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

// FatalError tells why the timer has stopped, or nil.
func (t *Timer) FatalError() error {
	if err := t.fatalErr.Load(); err != nil {
		return *err
	}
	return nil
}

// fail stops the timer: what a failed flush lost is not known, and is recovered
// from the commit log by the next start.
func (t *Timer) fail(err error) error {
	err = fmt.Errorf("the timer has stopped after a failed flush: %w", err)
	if t.fatalErr.CompareAndSwap(nil, &err) {
		t.log.Error("timer messages are not delivered any more; restart the broker when the disk is well", "err", err)
	}
	return err
}

func (t *Timer) now() int64 { return t.opt.Now().UnixMilli() }

func (t *Timer) floor(ms int64) int64 { return ms / t.precision * t.precision }

func (t *Timer) runFlush() {
	for task.Sleep(t.stop, time.Duration(max(t.opt.Settings().TimerFlushIntervalMs, 1))*time.Millisecond) {
		if err := t.flush(false); err != nil {
			t.log.Warn("the timer is not flushed yet", "err", err)
		}
	}
}

// lookBack is how long slots that are delivered stay in memory, ms: a successor begins a
// little behind its master, which has to follow it.
const lookBack = 600_000

// flush makes what was done up to now durable. A checkpoint that only says that
// time has passed is not synced, unless final.
func (t *Timer) flush(final bool) error {
	t.flushMu.Lock()
	defer t.flushMu.Unlock()
	if err := t.FatalError(); err != nil {
		return err
	}
	c, moved := t.capture()
	worked, err := t.flushFiles(moved)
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

// capture returns the checkpoint of now, and whether messages were taken or
// delivered since the last one: the commit log has to be durable before it then,
// as messages that it loses have their places taken by others.
func (t *Timer) capture() (Checkpoint, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checkpoint
	moved := t.delivered || c.MasterTimerQueueOffset != t.next || t.units.writePos > t.flushed
	t.delivered = false
	if !t.slave && (c.LastReadTimeMs != t.readTime || c.MasterTimerQueueOffset != t.next) {
		c.DataVersion.Next(0, max(t.now(), t.checkDuplicatesUntil)) // which the next start, or master, has to know
	}
	c.LastReadTimeMs, c.LastTimerQueueOffset, c.MasterTimerQueueOffset = t.readTime, t.next, t.next
	return c, moved
}

// flushFiles makes timer log and wheel durable, of which some of what came
// after the checkpoint was captured may be part: recovery knows how to take it.
func (t *Timer) flushFiles(commitLog bool) (worked bool, err error) {
	if commitLog {
		if err := t.opt.Store.Flush(); err != nil {
			return false, fmt.Errorf("flush the commit log for the timer: %w", err)
		}
	}
	t.mu.Lock()
	wrote, slots := t.units.writePos, t.wheel.takeDirty()
	sync := t.units.syncFrom(t.flushed)
	t.mu.Unlock()
	if wrote > t.flushed {
		if err := sync(); err != nil {
			return false, t.fail(err)
		}
		t.flushed, worked = wrote, true
	}
	if err := t.wheel.write(slots, &t.mu); err != nil {
		return false, err // a disk that is full has room again later
	}
	if len(slots) > 0 || !t.dirsSynced {
		if err := t.wheel.file.Sync(); err != nil {
			return false, t.fail(fmt.Errorf("flush the timer wheel: %w", err))
		}
	}
	if !t.dirsSynced {
		if err := t.syncDirs(); err != nil {
			return false, t.fail(err)
		}
		t.dirsSynced, worked = true, true
	}
	return worked || len(slots) > 0, nil
}

// syncDirs makes the names of the files durable.
func (t *Timer) syncDirs() error {
	for _, dir := range []string{t.opt.Root, filepath.Join(t.opt.Root, "config")} {
		if err := t.opt.FS.SyncDir(dir); err != nil {
			return fmt.Errorf("flush the timer's folders: %w", err)
		}
	}
	return nil
}

// State is what a broker shows of its timer.
type State struct {
	ReadBehind    time.Duration // age of the slot that is delivered next
	EnqueueBehind time.Duration // age of the message that was noted last, while messages come
	QueueBehind   int64         // messages of the timer topic that are not noted yet
	Waiting       int64         // messages in the wheel
	EnqueueTPS    float64
	DequeueTPS    float64
}

// State returns the state of now.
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

// Checkpoint returns how far the timer is.
func (t *Timer) Checkpoint() Checkpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkpoint
}

// Progress returns how far the timer is at this moment, durable or not.
func (t *Timer) Progress() Checkpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checkpoint
	c.LastReadTimeMs, c.LastTimerQueueOffset, c.MasterTimerQueueOffset = t.readTime, t.next, t.next
	return c
}

// Metrics returns how many messages of each topic wait.
func (t *Timer) Metrics() *Counts { return t.counts }

// rateMeter counts events of the last whole seconds.
type rateMeter struct {
	mu          sync.Mutex
	from, count int64 // the second that is counted
	last        float64
}

func (r *rateMeter) add(now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate(now)
	r.count++
}

// rotate ends the count of a second.
func (r *rateMeter) rotate(now int64) {
	if passed := now - r.from; passed >= 1000 {
		r.last = 0
		if passed < 10_000 {
			r.last = float64(r.count) * 1000 / float64(passed)
		}
		r.from, r.count = now, 0
	}
}

func (r *rateMeter) perSecond(now int64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate(now)
	return r.last
}

var errStopped = errors.New("stopped")

// Settings are the keys of Java's MessageStoreConfig about timer messages,
// under their Java names. Of these timerWheelEnable, timerPrecisionMs,
// timerRollWindowSlot and mappedFileSizeTimerLog count at start only.
type Settings struct {
	TimerWheelEnable             bool  `conf:"timerWheelEnable"`
	TimerPrecisionMs             int64 `conf:"timerPrecisionMs"` // 100, 200, 500 or 1000; others go down to one of these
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
		TimerWheelEnable: true, TimerPrecisionMs: 1000, TimerRollWindowSlot: 2 * 24 * 3600, TimerMaxDelaySec: 3 * 24 * 3600,
		TimerFlushIntervalMs: 1000, TimerCongestNumEachSlot: math.MaxInt32, MappedFileSizeTimerLog: 100 << 20,
	}
}

// Check reports the first setting that cannot be worked with, and brings the
// others into the form that is used.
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

// minPrecisionMs is the least timerPrecisionMs; the others are multiples of it.
const minPrecisionMs = 100

// Slots of the wheel, of any precision. A message is never put further ahead
// than half of the wheel, less a margin.
const (
	daysSlots  = 7 * 24 * 3600
	wheelSlots = 2 * daysSlots
	blankSlots = 60
)
