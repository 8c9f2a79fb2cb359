package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// trial is one random history of a store: several runs on one disk, each ended by a shutdown, a kill or a power
// loss and followed by a comparison with the model. It replaces the store's loops with one goroutine and uses
// synctest's clock, so that its seed determines everything.
type trial struct {
	r     *rand.Rand
	disk  *vfstest.Disk
	model *model
	cfg   Config

	s      *Store
	fault  *fault
	ctx    context.Context
	cancel context.CancelFunc
	power  bool     // power was lost since the last comparison
	did    []string // for the failure message
	counts trialCounts

	java  bool          // the checkpoint is always as after a Java broker
	turns *rand.Rand    // of the clock, nil for none
	skew  time.Duration // of the clock
	other *rand.Rand    // varies the settings between runs; may be nil
}

// trialCounts sums the events of many trials.
type trialCounts struct {
	lives, stops, kills, cuts, recoveryCrashes, faults, messages, lost int
}

func (c *trialCounts) add(o trialCounts) {
	c.lives += o.lives
	c.stops += o.stops
	c.kills += o.kills
	c.cuts += o.cuts
	c.recoveryCrashes += o.recoveryCrashes
	c.faults += o.faults
	c.messages += o.messages
	c.lost += o.lost
}

func (c trialCounts) String() string {
	return fmt.Sprintf("%d lives ended by %d stops, %d kills and %d power cuts, %d of these in a recovery; %d faults; %d "+
		"messages, %d lost without a promise",
		c.lives, c.stops, c.kills, c.cuts, c.recoveryCrashes, c.faults, c.messages, c.lost)
}

// fault makes the n-th operation of a kind fail, and all after it with forever.
type fault struct {
	op      vfstest.Op
	n       int
	forever bool
	err     error
	hit     bool
	synced  bool // it was a sync
	healed  atomic.Bool
}

func newTrial(seed uint64) *trial {
	r := rand.New(rand.NewPCG(seed, 1))
	c := &trial{r: r, model: newModel(), disk: vfstest.NewDisk(seed, []float64{0, 0.05, 0.5}[r.IntN(3)])}
	c.cfg = crashConfig(r)
	c.java = seed%8 == 4
	if seed%2 == 1 {
		c.turns = rand.New(rand.NewPCG(seed, 2))
	}
	if seed%3 == 1 {
		c.other = rand.New(rand.NewPCG(seed, 3))
	}

	return c
}

// changeSettings changes what an operator may change between two runs.
func (c *trial) changeSettings() {
	if c.other == nil {
		return
	}
	c.cfg.FlushDiskType = []string{AsyncFlush, SyncFlush}[c.other.IntN(2)]
	c.cfg.EnabledAppendPropCRC, c.cfg.ForceVerifyPropCRC = c.other.IntN(2) == 0, c.other.IntN(2) == 0
	c.logf("%s, checksums of properties %v, counting %v", c.cfg.FlushDiskType, c.cfg.EnabledAppendPropCRC, c.cfg.ForceVerifyPropCRC)
}

// crashConfig has small files of many sizes, so that everything rolls often.
func crashConfig(r *rand.Rand) Config {
	cfg := smallConfig("/store")
	cfg.MappedFileSizeCommitLog = 20<<10 + r.Int64N(30<<10)
	cfg.MappedFileSizeConsumeQueue = (3 + r.Int64N(40)) * cqUnitSize
	if r.IntN(3) == 0 {
		cfg.MappedFileSizeConsumeQueue = (200 + r.Int64N(800)) * cqUnitSize
	}

	cfg.MaxHashSlotNum = 5 + r.IntN(200)
	cfg.MaxIndexNum = 5 + r.IntN(400)
	if r.IntN(2) == 0 {
		cfg.FlushDiskType = SyncFlush
	}

	cfg.MapperFileSizeBatchConsumeQueue = (3 + r.Int64N(40)) * bcqUnitSize

	if r.IntN(3) == 0 {
		cfg.EnableConsumeQueueExt = true
		cfg.EnableCalcFilterBitMap = true
		cfg.MappedFileSizeConsumeQueueExt = 100 + r.Int64N(5000)
	}

	return cfg
}

func (c *trial) logf(format string, args ...any) {
	c.did = append(c.did, fmt.Sprintf(format, args...))
}

// run executes the whole history.
func (c *trial) run() error {
	for range 2 + c.r.IntN(4) {
		if err := c.begin(); err != nil {
			return err
		}
		c.load()
		if err := c.end(); err != nil {
			return err
		}
		c.counts.lives++
	}

	if err := c.begin(); err != nil {
		return err
	}

	c.counts.messages = len(c.model.sent)

	for _, s := range c.model.sent {
		if s.fate == gone {
			c.counts.lost++
		}
	}

	return nil
}

// begin opens the store, through crashes during recovery, and compares it.
func (c *trial) begin() error {
	c.changeSettings()

	if c.java {
		if err := c.forgetOffsets(); err != nil {
			return err
		}
	}

	for attempts := 0; ; attempts++ {
		if attempts < 3 && c.r.IntN(3) == 0 {
			c.disk.DieAfter(c.r.Int64N(40))
		}

		c.fault = nil
		err := c.open()
		if err == nil {
			break
		}
		if !errors.Is(err, vfstest.ErrDown) {
			return fmt.Errorf("open: %w", err)
		}

		c.counts.recoveryCrashes++
		c.die()
	}

	c.disk.DieAfter(-1)
	if err := c.model.recovered(c.s, c.power); err != nil {
		return err
	}

	c.logf("recovered %d messages, log %d…%d", len(c.model.log), c.s.log.minOffset(), c.s.log.writeOffset.Load())
	c.power = false
	c.model.cache = true
	c.model.recordFlushed(c.s.log.flushed.Load())
	if c.r.IntN(2) == 0 {
		return nil
	}

	return c.openAgain()
}

// forgetOffsets removes the fields that Java does not write from the checkpoint.
func (c *trial) forgetOffsets() error {
	f, err := c.disk.Open("/store/checkpoint")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		_, err = f.WriteAt(make([]byte, offsetsSize), offsetsAt)
		err = errors.Join(err, f.Sync(), f.Close())
	}

	return err
}

func crashOptions(fsys vfs.FS) Options {
	return Options{
		FS: fsys, Host: testHost, Log: slog.New(slog.DiscardHandler), IsBatchTopic: batchTopic, BitMap: crashBits,
	}
}

func (c *trial) open() (err error) {
	c.ctx, c.cancel = context.WithCancel(context.Background())
	fsys := vfstest.Inject(c.disk, c.injectFault)
	if c.s, err = Open(c.cfg, crashOptions(fsys)); err == nil {
		c.s.log.clock = func() time.Time { return time.Now().Add(c.skew) }
	}
	return err
}

// injectFault is the fault injection hook. It also stops retry loops once the disk is down.
func (c *trial) injectFault(op vfstest.Op, path string) error {
	if c.disk.Down() {
		c.cancel()
		return nil
	}

	f := c.fault
	if f == nil || f.op != op || f.healed.Load() {
		return nil
	}

	f.n--
	if f.n == 0 || (f.n < 0 && f.forever) {
		f.hit = true
		f.synced = f.synced || op == vfstest.OpSync || op == vfstest.OpSyncDir
		c.logf("%v of %s fails", op, strings.TrimPrefix(path, "/store"))
		return f.err
	}

	return nil
}

// openAgain opens a copy of a just-opened store, which must change nothing. The index is compared by content
// only, because its newest entries are in memory.
func (c *trial) openAgain() error {
	before := c.disk.Files()
	disk := c.disk.Clone()
	s, err := Open(c.cfg, crashOptions(disk))
	if err != nil {
		return fmt.Errorf("open again: %w", err)
	}

	after := disk.Files()
	err = c.model.recovered(s, false)
	if err := errors.Join(err, s.release()); err != nil {
		return fmt.Errorf("second open: %w", err)
	}

	for path, b := range after {
		if strings.HasPrefix(path, "/store/index/") {
			continue
		}
		if old, ok := before[path]; !ok || string(old) != string(b) {
			return fmt.Errorf("a second open changes %s (%d to %d bytes, was there %v)", path, len(old), len(b), ok)
		}
	}

	for path := range before {
		if _, ok := after[path]; !ok && !strings.HasPrefix(path, "/store/index/") {
			return fmt.Errorf("a second open deletes %s", path)
		}
	}

	return nil
}

// load starts the store and does random things until something ends it.
func (c *trial) load() {
	defer c.disk.SetSpace(1 << 40)

	if c.r.IntN(2) == 0 {
		c.disk.DieAfter(c.r.Int64N(250))
	}
	if c.r.IntN(4) == 0 {
		c.fault = c.newFault()
	}
	if err := c.s.startQuiet(); err != nil {
		c.logf("start: %v", err)
		return
	}

	for range 5 + c.r.IntN(120) {
		if c.disk.Down() {
			return
		}
		c.skewClock()
		c.step()
	}
}

func (c *trial) newFault() *fault {
	c.counts.faults++
	ops := vfstest.Ops()
	f := &fault{op: ops[c.r.IntN(len(ops))], n: 1 + c.r.IntN(30), forever: c.r.IntN(4) == 0, err: syscall.EIO}
	if f.op == vfstest.OpWrite {
		f.n = 1 + c.r.IntN(100)
		f.err = vfstest.Torn{N: c.r.IntN(2000), Err: syscall.ENOSPC}
	}
	return f
}

// startQuiet is Start without the loops.
func (s *Store) startQuiet() error {
	if err := s.writeAbortFile(false); err != nil {
		return err
	}
	s.log.stagedOffset = s.log.writeOffset.Load()
	s.stop = func() {}
	s.started = true
	return nil
}

// step does one thing.
func (c *trial) step() {
	s := c.s
	switch n := c.r.IntN(100); {
	case n < 45:
		c.append()
	case n < 55:
		c.appendBatch()
	case n < 68:
		c.flush()
	case n < 82:
		c.dispatch()
	case n < 86:
		s.flushQueues(false)
		c.logf("flushed queues with many pages")
	case n < 89:
		s.flushQueues(true)
		c.logf("flushed queues")
	case n < 92:
		s.logRetryable(s.checkpoint.write())
		c.logf("wrote checkpoint")
	case n < 94:
		s.logRetryable(s.writeIndex(false))
	case n < 98:
		time.Sleep(time.Duration(c.r.Int64N(3000)) * time.Millisecond)
	case n < 99:
		room := c.r.Int64N(40 << 10)
		c.disk.SetSpace(c.disk.Used() + room)
		c.logf("space for %d bytes", room)
	default:
		c.disk.SetSpace(1 << 40)
	}
}

func (c *trial) append() {
	m := c.model.newMessage(c.r)
	if batchTopic(m.Topic) && c.r.IntN(2) == 0 {
		m.count = 1 + c.r.IntN(20)
		markInnerBatch(&m.Message, m.count)
	}

	before := c.s.CheckWritable()
	res := c.s.Append(&m.Message)
	c.recordResult(m, &res, before)
	c.await(&res)
}

// recordResult records an append's result in the model.
func (c *trial) recordResult(m *sent, res *PutResult, before error) {
	switch {
	case res.Status == PutOK:
		if before != nil {
			c.logf("%s was taken although %v", m.name(), before)
			m.fate = rejected // which the comparison will find
			return
		}
		c.model.recordAppend(m, stored)
		c.logf("%s at %d…%d", m.name(), m.PhysicalOffset, m.end())
	case c.disk.Down():
		c.logf("%s is under way", m.name())
	default:
		c.model.recordAppend(m, rejected)
		c.logf("%s: %v", m.name(), res.Status)
	}
}

// flushWaiter is a SYNC_FLUSH producer that waits for its flush.
type flushWaiter struct {
	c   *trial
	end int64
}

func (p flushWaiter) Stored(status Status) {
	if status == PutOK {
		p.c.model.recordFlushed(p.end)
	}
}

func (c *trial) await(res *PutResult) {
	if res.Status == PutOK && res.Pending {
		c.s.AwaitFlush(res.End, flushWaiter{c, res.End})
	}
}

func (c *trial) appendBatch() {
	first := c.model.newMessage(c.r)
	first.SysFlag = 0 // there are no batches in transactions
	batch := []*sent{first}
	for range c.r.IntN(5) {
		m := c.model.newMessage(c.r)
		if m.Topic != first.Topic && (m.Topic == protocol.TopicSchedule || first.Topic == protocol.TopicSchedule) {
			delete(c.model.sent, m.name())
			break
		}

		m.Topic = first.Topic
		m.QueueID = first.QueueID
		m.SysFlag = first.SysFlag
		batch = append(batch, m)
	}

	messages := make([]protocol.Message, len(batch))
	for i, m := range batch {
		messages[i] = m.Message
	}

	before := c.s.CheckWritable()
	res := c.s.appendBatch(messages)
	for i, m := range batch {
		m.Message = messages[i]
		c.recordResult(m, &res, before)
	}

	c.await(&res)
}

func (c *trial) flush() {
	if c.s.flusher.isDirty() {
		c.s.flusher.flushOnce()
		c.logf("flushed to %d", c.s.log.flushed.Load())
	}
	c.model.recordFlushed(c.s.log.flushed.Load())
}

func (c *trial) dispatch() {
	defer c.heal().Stop()
	if d := c.s.dispatcher; d.offset.Load() < d.limit() {
		d.runRound(c.ctx)
		c.logf("dispatched to %d", d.offset.Load())
	}
}

// heal clears a permanent fault and a full disk while the store is retrying.
func (c *trial) heal() *time.Timer {
	fault := c.fault
	return time.AfterFunc(39500*time.Millisecond, func() { // between two attempts
		c.disk.SetSpace(1 << 40)
		if fault != nil {
			fault.healed.Store(true)
		}
	})
}

// end ends the store's run in a random way.
func (c *trial) end() error {
	defer c.cancel()

	c.model.recordFlushed(c.s.log.flushed.Load())
	if err := c.checkFault(); err != nil {
		return err
	}
	if err := c.checkCheckpoint(); err != nil {
		return err
	}

	if !c.disk.Down() && c.r.IntN(3) == 0 {
		timer := c.heal()
		err := c.s.Close()
		timer.Stop()
		c.logf("closed: %v", err)
		c.model.recordFlushed(c.s.log.flushed.Load())

		if err == nil {
			c.counts.stops++
			c.model.recordFlushed(c.s.log.writeOffset.Load())
		} else if (c.fault == nil || !c.fault.hit) && !c.disk.Down() {
			return fmt.Errorf("close: %w", err)
		}

		if err := c.checkCheckpoint(); err != nil {
			return err
		}
		if err == nil && c.r.IntN(2) == 0 {
			c.disk.Kill()
			return nil
		}
	}

	if c.fault != nil && c.fault.synced {
		c.model.cache = false // pages that a failed sync dropped may be evicted
		if c.disk.Down() {
			c.losePower() // possibly before the failure was recorded, which only a power loss makes safe
			return nil
		}
	}

	c.die()
	return nil
}

// checkFault: after a failed sync the store must reject appends, unless its next attempt rewrites the whole file.
func (c *trial) checkFault() error {
	if c.fault == nil || !c.fault.hit || c.fault.op != vfstest.OpSync || c.disk.Down() {
		return nil
	}

	last := c.did[len(c.did)-1]
	did := strings.Join(c.did, "\n")
	rewritten := strings.Contains(did, "sync of /checkpoint") || strings.Contains(did, "sync of /"+manifestFile)
	if c.s.CheckWritable() == nil && !rewritten {
		return fmt.Errorf("a sync failed and the store goes on; last: %s", last)
	}

	return nil
}

// die kills the process or cuts the power.
func (c *trial) die() {
	c.cancel()
	if c.r.IntN(2) == 0 {
		c.counts.kills++
		c.logf("killed")
		c.disk.Kill()
		return
	}
	c.losePower()
}

func (c *trial) losePower() {
	c.cancel()
	c.counts.cuts++
	c.logf("power cut")
	c.power = true
	c.disk.Crash()
}

// checkCheckpoint: everything that the durable checkpoint covers is itself durable.
func (c *trial) checkCheckpoint() error {
	hard := c.disk.Clone()
	hard.CrashHard()
	durable := hard.Files()
	seen := c.disk.Files()
	b := durable["/store/checkpoint"]
	if len(b) < checkpointSize {
		return nil
	}

	var times checkpointData
	times.decode(b)
	if err := c.checkCovered(&times, durable, seen); err != nil || c.turns != nil || times.durableOffset() == unknownOffset {
		return err
	}

	times.logOffset, times.queueOffset = unknownOffset, unknownOffset // what Java would make of it
	return c.checkCovered(&times, durable, seen)
}

func (c *trial) checkCovered(times *checkpointData, durable, seen map[string][]byte) error {
	size := c.cfg.MappedFileSizeCommitLog
	trusted := max(times.durableOffset(), 0)
	trusted -= trusted % size
	byTime := times.durableOffset() == unknownOffset
	for _, m := range c.model.log {
		if byTime && m.PhysicalOffset%size == 0 && m.StoreTimestamp <= times.replayStartTime() {
			trusted = m.PhysicalOffset
		}
	}

	units := map[queueKey]int64{}
	for _, m := range c.model.log {
		at := m.PhysicalOffset % size
		covered := m.end() <= times.logOffset || (byTime && m.StoreTimestamp < times.logTime) || m.PhysicalOffset < trusted
		if covered &&
			!sameRange(durable, seen, filepath.Join("/store/commitlog", fileName(m.PhysicalOffset-at)), at, int64(m.StoreSize)) {
			return fmt.Errorf("checkpoint says %+v, %s of %d at %d is not durable", *times, m.name(), m.StoreTimestamp, m.PhysicalOffset)
		}
		if !m.plain() || m.PhysicalOffset >= trusted {
			continue
		}

		kind := simpleQueue
		file := c.cfg.MappedFileSizeConsumeQueue
		if batchTopic(m.Topic) {
			kind = batchQueue
			file = c.cfg.MapperFileSizeBatchConsumeQueue
		}

		key := queueKey{m.Topic, m.QueueID}
		unit := units[key] * kind.size
		units[key]++
		path := filepath.Join("/store", kind.dirName, m.Topic, fmt.Sprint(m.QueueID), fileName(unit/file*file))
		if !sameRange(durable, seen, path, unit%file, kind.size) {
			return fmt.Errorf("checkpoint says %+v and recovery starts at %d, unit %d of %s at %d is not durable",
				*times, trusted, m.QueueOffset, m.name(), m.PhysicalOffset)
		}
	}

	return nil
}

func sameRange(a, b map[string][]byte, path string, at, n int64) bool {
	x, y := a[path], b[path]
	return int64(len(x)) >= at+n && int64(len(y)) >= at+n && slices.Equal(x[at:at+n], y[at:at+n])
}
