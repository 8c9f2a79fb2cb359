package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// usedFS is a file system with settable usage.
type usedFS struct {
	vfs.FS
	percent atomic.Int64
}

func (u *usedFS) Usage(path string) (vfs.Usage, error) {
	if _, err := u.Stat(path); err != nil {
		return vfs.Usage{}, err
	}
	n := u.percent.Load()
	return vfs.Usage{Total: 100, Used: n, Available: 100 - n}, nil
}

// cleanedStore has several files of everything, and nothing cleans it but the test.
func cleanedStore(t *testing.T, opt Options, set func(*Config)) (*testStore, *usedFS) {
	if opt.FS == nil {
		opt.FS = unsynced
	}

	fsys := &usedFS{FS: opt.FS}
	fsys.percent.Store(20)
	opt.FS = fsys
	opt.FirstCleanDelay = time.Hour
	cfg := tailConfig(storetest.TempDir(t))
	cfg.DeleteCommitLogFilesInterval = 0
	cfg.DeleteConsumeQueueFilesInterval = 0
	cfg.MaxIndexNum = 60
	cfg.DeleteWhen = ""
	if set != nil {
		set(&cfg)
	}

	s := open(t, cfg, opt)
	for i := range cleanedMessages {
		s.put(tailMessage(i))
	}

	return s.awaitDispatch().flushedAll(), fsys
}

const cleanedMessages = 260

// flushedAll waits until everything is flushed, because unflushed segments are never deleted.
func (s *testStore) flushedAll() *testStore {
	s.t.Helper()
	s.flusher.flushOnce()
	equal(s.t, s.Stats().Flushed, s.Stats().CommitLogMax)
	return s
}

// age makes the first n files of the log old.
func (s *testStore) age(n int) {
	s.t.Helper()
	past := time.Now().Add(-73 * time.Hour)
	for _, f := range (*s.log.segments.Load())[:n] {
		if err := os.Chtimes(f.path, past, past); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *testStore) names(dir string) []string {
	s.t.Helper()
	entries, err := os.ReadDir(filepath.Join(s.cfg.StorePathRootDir, dir))
	if err != nil {
		s.t.Fatal(err)
	}

	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}

	return names
}

// TestExpiry deletes old segments and the files that refer only to them, and nothing else, also as seen after a
// restart.
func TestExpiry(t *testing.T) {
	t.Parallel()
	var completed []int64
	s, _ := cleanedStore(t, Options{OnExpired: func(start int64) { completed = append(completed, start) }}, nil)
	logs := s.names("commitlog")
	logs = logs[:len(logs)-1] // the spare
	s.cleaner.runOnce(t.Context())
	equal(t, len(completed), 0)

	s.age(4)
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	start := 4 * s.cfg.MappedFileSizeCommitLog
	equal(t, completed, []int64{start})
	equal(t, s.Stats().CommitLogMin, start)
	equal(t, s.names("commitlog")[:len(logs)-4], logs[4:])
	for q := range int32(2) {
		s.beginsAt(q, start)
	}
	index := s.names("index")
	if first := s.index.Files()[0]; first.EndPhys < start || len(index) != len(s.index.Files()) {
		t.Errorf("index files %v, the first ends at %d, the log begins at %d", index, first.EndPhys, start)
	}
	s.put(tailMessage(cleanedMessages))
	s.awaitDispatch()
	want := s.describeQueues()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	again := open(t, s.cfg, Options{})
	equal(t, again.describeQueues(), want)
}

// describeQueues lists everything that consumers see.
func (s *testStore) describeQueues() []string {
	var lines []string
	for q := range int32(2) {
		lines = append(lines, fmt.Sprint(s.MinOffset("T", q), s.MaxOffset("T", q)))
		lines = append(lines, s.bodies("T", q, s.MinOffset("T", q))...)
	}

	for i := range cleanedMessages {
		lines = append(lines, s.byKey("T", fmt.Sprint("key", i))...)
	}

	return lines
}

// beginsAt checks that a queue begins with its first message at or after start,
// and has no file that holds earlier ones only.
func (s *testStore) beginsAt(id int32, start int64) {
	s.t.Helper()
	first := s.MinOffset("T", id)
	q := s.queues.find("T", id)
	u, err := q.unit(first)
	if err != nil || u.phys < start {
		s.t.Fatalf("queue %d begins with %+v, %v; the log with %d", id, u, err, start)
	}

	bodies := s.bodies("T", id, first)
	equal(s.t, bodies[0], string(tailMessage(int(2*first)+int(id)).Body))
	var res GetResult
	s.Get(GetQuery{Topic: "T", Queue: id, Offset: first - 1, MaxMessages: 1}, &res)
	equal(s.t, res.Status, OffsetTooSmall)
	equal(s.t, res.Next, first)
	equal(s.t, s.names(fmt.Sprint("consumequeue/T/", id))[0], fileName(first/q.unitsPerFile()*q.fileSize))
}

// TestLastFileStays: the active segment is never deleted, and no run deletes more than deleteFileBatchMax.
func TestLastFileStays(t *testing.T) {
	t.Parallel()

	s, fsys := cleanedStore(t, Options{}, func(c *Config) { c.DeleteFileBatchMax = 3 })
	fsys.percent.Store(95)

	have := len(*s.log.segments.Load())
	for have > 1 {
		s.cleaner.runOnce(t.Context())
		now := len(*s.log.segments.Load())
		equal(t, now, max(have-3, 1))
		have = now
	}

	s.cleaner.runOnce(t.Context())
	equal(t, len(*s.log.segments.Load()), 1)

	for q := range int32(2) {
		equal(t, len(s.names(fmt.Sprint("consumequeue/T/", q))), 1)
		if n := len(s.bodies("T", q, s.MinOffset("T", q))); n == 0 {
			t.Errorf("queue %d is empty", q)
		}
	}

	if first := s.index.Files()[0]; first.EndPhys < s.log.minOffset() {
		t.Errorf("the first index file ends at %d, the log begins at %d", first.EndPhys, s.log.minOffset())
	}
}

// TestFullDiskRejectsAppends: above the warning level appends are rejected, and accepted again automatically once
// there is space.
func TestFullDiskRejectsAppends(t *testing.T) {
	t.Parallel()

	s, fsys := cleanedStore(t, Options{}, nil)
	for _, step := range []struct {
		percent int64
		status  Status
	}{{90, PutOK}, {91, ServiceNotAvailable}, {86, ServiceNotAvailable}, {85, PutOK}, {99, ServiceNotAvailable}, {10, PutOK}} {
		fsys.percent.Store(step.percent)
		s.cleaner.runOnce(t.Context())
		equal(t, s.append(message("T", 0, "x")).Status, step.status)
		if err := s.CheckWritable(); err != nil &&
			!strings.Contains(err.Error(), fmt.Sprint(step.percent, "% of the partition of the commit log")) && step.percent > 90 {
			t.Errorf("%d%%: %v", step.percent, err)
		}
	}

	u := s.DiskUsage()
	equal(t, []float64{u.CommitLog, u.ConsumeQueue, u.Index}, []float64{0.1, 0.1, 0.1})
	if err := os.RemoveAll(s.path("index")); err != nil {
		t.Fatal(err)
	}

	equal(t, s.DiskUsage().Index, -1)
}

// TestExpiredWhileRead: a segment that is being sent to a consumer stays readable, with a warning if that takes
// too long.
func TestExpiredWhileRead(t *testing.T) {
	t.Parallel()

	s, _ := cleanedStore(t, Options{}, nil)
	var res GetResult
	s.Get(GetQuery{Topic: "T", Queue: 0, MaxMessages: 5}, &res)
	equal(t, res.Status, Found)
	before := slices.Clone(res.Segments[0])
	s.age(1)
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	equal(t, exists(t, s.path("commitlog/"+fileName(0))), false)
	equal(t, res.Segments[0], before)
	equal(t, len(s.cleaner.held), 1)
	res.Release()
	s.cleaner.now = func() time.Time { return time.Now().Add(time.Hour) }
	s.cleaner.runOnce(t.Context())
	equal(t, len(s.cleaner.held), 0)
}

// TestNotDispatchedStays: an undispatched segment is kept, however full the disk.
func TestNotDispatchedStays(t *testing.T) {
	t.Parallel()
	s, fsys := cleanedStore(t, Options{}, nil)
	fsys.percent.Store(95)
	s.SetConfirmOffset(0) // or dispatch, if it is still awake, would catch up
	s.dispatcher.offset.Store(s.cfg.MappedFileSizeCommitLog + 1)
	s.cleaner.runOnce(t.Context())
	equal(t, s.Stats().CommitLogMin, s.cfg.MappedFileSizeCommitLog)
}

// TestManualRuns: DeleteExpired affects twenty runs.
func TestManualRuns(t *testing.T) {
	t.Parallel()

	s, _ := cleanedStore(t, Options{}, nil)
	s.DeleteExpired()

	for range manualRuns {
		s.cleaner.runOnce(t.Context())
	}

	s.age(1)
	s.cleaner.runOnce(t.Context())
	equal(t, s.Stats().CommitLogMin, 0)
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	equal(t, s.Stats().CommitLogMin, s.cfg.MappedFileSizeCommitLog)
}

// TestUndeletable: a file that cannot be deleted stays part of the log.
func TestUndeletable(t *testing.T) {
	t.Parallel()

	var failing atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if failing.Load() && op == vfstest.OpRemove {
			return errors.New("no")
		}
		return nil
	})

	s := open(t, tailConfig(storetest.TempDir(t)), Options{FS: fsys, FirstCleanDelay: time.Hour})
	for i := range tailMessages {
		s.put(tailMessage(i))
	}

	s.awaitDispatch().flushedAll().age(2)
	failing.Store(true)
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	s.checkMessages(tailMessages)
	failing.Store(false)
	s.cleaner.runOnce(t.Context())
	equal(t, s.Stats().CommitLogMin, 2*s.cfg.MappedFileSizeCommitLog)
}

// TestSettingsAtRunTime: the cleaner uses the current settings.
func TestSettingsAtRunTime(t *testing.T) {
	t.Parallel()

	var live Config
	s, _ := cleanedStore(t, Options{Settings: func() *Config { return &live }}, func(c *Config) { live = *c })
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	equal(t, s.Stats().CommitLogMin, 0)
	live.FileReservedTime = 0
	s.cleaner.runOnce(t.Context())
	if s.Stats().CommitLogMin == 0 {
		t.Error("fileReservedTime=0 deletes nothing")
	}
}

// TestLimitsAtRunTime: message and transfer limits follow the current settings.
func TestLimitsAtRunTime(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	var live atomic.Pointer[Config]
	live.Store(&cfg)
	s := open(t, cfg, Options{Settings: live.Load})
	s.put(message("T", 0, "one"), message("T", 0, "two"), message("T", 0, "three"))
	s.awaitDispatch()
	next := cfg
	next.MaxMessageSize = 3
	next.MaxTransferCountOnMessageInMemory = 2
	live.Store(&next)
	equal(t, s.append(message("T", 0, "four")).Status, MessageIllegal)
	var res GetResult
	s.Get(GetQuery{Topic: "T", MaxMessages: 32}, &res)
	defer res.Release()

	equal(t, res.Messages, 2)
}

// TestBodyIsCheckedOnce: a message from the log can be stored again, even after maxMessageSize was lowered, or
// without a body.
func TestBodyIsCheckedOnce(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	cfg.MappedFileSizeCommitLog = 256 << 10
	var live atomic.Pointer[Config]
	live.Store(&cfg)
	s := open(t, cfg, Options{Settings: live.Load})
	long := message("T", 0, strings.Repeat("x", 100<<10))
	batch := []protocol.Message{*message("T", 0, "")}
	s.put(long)
	equal(t, s.appendBatch(batch).Status, PutOK)
	s.awaitDispatch()
	next := cfg
	next.MaxMessageSize = 3
	live.Store(&next)

	for _, at := range []int64{long.PhysicalOffset, batch[0].PhysicalOffset} {
		var m protocol.Message
		err := s.Lookup(at, func(record []byte) error {
			_, err := protocol.DecodeMessage(slices.Clone(record), &m)
			return err
		})
		equal(t, err, nil)
		equal(t, s.append(&m).Status, PutOK)
	}

	equal(t, len(s.awaitDispatch().bodies("T", 0, 0)), 4)
}

// TestCleanerRunsByItself: the loop runs after FirstCleanDelay and then at every interval.
func TestCleanerRunsByItself(t *testing.T) {
	t.Parallel()

	fsys := &usedFS{FS: unsynced}
	fsys.percent.Store(95)
	cfg := smallConfig(storetest.TempDir(t))
	cfg.CleanResourceInterval = 1
	s := open(t, cfg, Options{FS: fsys, FirstCleanDelay: time.Millisecond})
	eventually.True(s.t, "the store rejects writes", func() bool { return s.CheckWritable() != nil })
	fsys.percent.Store(50)
	eventually.True(s.t, "the store accepts writes", func() bool { return s.CheckWritable() == nil })
}

// TestDeleteExpiredQueues: queues without a record in the log are removed and restart at 0, except those of
// kept topics.
func TestDeleteExpiredQueues(t *testing.T) {
	t.Parallel()

	fsys := &usedFS{FS: unsynced}
	cfg := tailConfig(storetest.TempDir(t))
	cfg.DeleteWhen = ""
	s := open(t, cfg, Options{FS: fsys, FirstCleanDelay: time.Hour})
	s.put(message("Old", 0, "x"), message("System", 3, "x"))

	for i := range tailMessages {
		s.put(tailMessage(i))
	}

	s.awaitDispatch().flushedAll().age(1)
	keep := func(topic string) bool { return topic == "System" }
	var gone []string
	note := func(topic string, queue int32) { gone = append(gone, fmt.Sprint(topic, queue)) }
	equal(t, s.DeleteExpiredQueues(keep, note), nil)
	equal(t, s.Topics(), []string{"Old", "System", "T"})
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	equal(t, s.DeleteExpiredQueues(keep, note), nil)
	equal(t, s.Topics(), []string{"System", "T"})
	equal(t, gone, []string{"Old0"})
	equal(t, s.QueueCount(), len(s.queues.all()))
	equal(t, s.names("consumequeue/Old"), nil)
	m := message("Old", 0, "new", protocol.PropKeys, "k")
	s.put(m)
	equal(t, m.QueueOffset, 0)
	equal(t, s.awaitDispatch().bodies("Old", 0, 0), []string{"new"})
}

// TestDeletedByHand: a manually deleted segment blocks nothing.
func TestDeletedByHand(t *testing.T) {
	t.Parallel()
	s, _ := cleanedStore(t, Options{}, nil)
	if err := os.Remove((*s.log.segments.Load())[0].path); err != nil {
		t.Fatal(err)
	}
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	equal(t, s.Stats().CommitLogMin, s.cfg.MappedFileSizeCommitLog)
}

// TestFullQueueDisk: when the queues' disk is full, dispatch retries and deletes their expired files itself.
func TestFullQueueDisk(t *testing.T) {
	t.Parallel()

	var full atomic.Bool
	insists := make(chan struct{}, 1)
	s, _ := cleanedStore(t, Options{FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if !strings.Contains(path, "consumequeue") {
			return nil
		}
		if op == vfstest.OpRemove {
			full.Store(false)
		}

		if op == vfstest.OpWrite && full.Load() {
			select {
			case insists <- struct{}{}:
			default:
			}
			return syscall.ENOSPC
		}

		return nil
	})}, func(c *Config) { c.DeleteFileBatchMax = 1 })

	full.Store(true)
	s.put(message("T", 2, "the first unit of a queue is written at once"))
	<-insists
	s.age(8)

	for range 8 { // the first files of the log free none of a queue
		s.DeleteExpired()
		s.cleaner.runOnce(t.Context())
	}

	s.awaitDispatch()
	equal(t, full.Load(), false)
}

// TestRoundLock: lockUnlessBlocked does not wait for a round that cannot write.
func TestRoundLock(t *testing.T) {
	t.Parallel()

	l := newRoundLock()
	l.lock()
	ctx, cancel := context.WithCancel(t.Context())
	held := make(chan bool)
	go func() { held <- l.rejectFor(ctx, time.Hour) }()
	if l.lockUnlessBlocked() {
		t.Error("two have the lock")
	}

	close(l.stopping)
	if l.lock() {
		t.Error("two have the lock while the broker stops")
	}

	cancel()
	if <-held {
		t.Error("the pause is over before its time")
	}
	l.Unlock()

	if !l.lockUnlessBlocked() {
		t.Error("nobody has the lock, but it cannot be had")
	}
}
