package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// compactedStore opens a store in which topic C is compacted, with files that some ten
// messages fill.
func compactedStore(t *testing.T, dir string) *testStore {
	return open(t, compactedConfig(dir), Options{CompactedTopics: onlyTopicC})
}

func compactedConfig(dir string) Config {
	cfg := smallConfig(dir)
	cfg.CompactionMappedFileSize = 1
	cfg.CompactionCqMappedFileSize = 12 * bcqUnitSize
	return cfg
}

func onlyTopicC() []string { return []string{"C"} }

// putKeyUpdates appends n messages to C, cycling through seven keys.
func (s *testStore) putKeyUpdates(n int) {
	s.t.Helper()
	from := int(s.next("C"))
	for i := from; i < from+n; i++ {
		s.put(message("C", 0, fmt.Sprint("value ", i), protocol.PropKeys, fmt.Sprint("k", i%7)))
	}

	s.awaitDispatch()
	if err := s.Flush(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *testStore) next(topic string) int64 { return s.MaxOffset(topic, 0) }

// newest reads C from the beginning, as a consumer does that wants the value of each key. It
// returns how many messages it got.
func (s *testStore) newest() (values map[string]string, count int) {
	s.t.Helper()
	values = map[string]string{}
	var res GetResult
	defer res.Release()

	for at := int64(0); at < s.next("C"); at = res.Next {
		s.Get(GetQuery{Topic: "C", Offset: at, MaxMessages: 5}, &res)
		if (res.Status != Found && res.Status != NoMatchedMessage) || res.Next <= at {
			s.t.Fatalf("at %d: %v, go on at %d", at, res.Status, res.Next)
		}

		n := 0
		for _, segment := range res.Segments {
			if err := protocol.DecodeMessages(segment, func(m *protocol.Message) error {
				if n >= len(res.Offsets) || m.QueueOffset != res.Offsets[n] || string(m.Body) != fmt.Sprint("value ", m.QueueOffset) {
					return fmt.Errorf("%q at %d", m.Body, m.QueueOffset)
				}
				n++
				key, _ := protocol.Property(m.Properties, protocol.PropKeys)
				values[strings.Clone(key)] = string(m.Body) // the segment may be a view of the log
				return s.checkPhysicalOffset(m)
			}); err != nil {
				s.t.Fatal(err)
			}
		}

		count += n
	}

	return values, count
}

// checkPhysicalOffset checks that a message of C has its physical offset in the commit log, or -1 if it has expired there.
func (s *testStore) checkPhysicalOffset(m *protocol.Message) error {
	if _, _, _, there := s.ConsumeQueueUnit("C", 0, m.QueueOffset); !there && m.PhysicalOffset == -1 {
		return nil
	}

	return s.Lookup(m.PhysicalOffset, func(record []byte) error {
		if at := int64(binary.BigEndian.Uint64(record[protocol.OffQueueOffset:])); at != m.QueueOffset {
			return fmt.Errorf("message %d says that it is where message %d is", m.QueueOffset, at)
		}
		return nil
	})
}

// expire deletes all files of the log but the last one.
func (s *testStore) expire() {
	s.t.Helper()
	for len(*s.log.segments.Load()) > 1 {
		must(s.t, s.cleaner.removeOldestSegment("the test says so"))
	}
	s.cleaner.cleanQueuesAndIndex(context.Background(), &s.cfg)
}

// checkNewestValues checks that every key has its newest value.
func (s *testStore) checkNewestValues() (count int) {
	s.t.Helper()
	want := map[string]string{}
	for i := range s.next("C") {
		want[fmt.Sprint("k", i%7)] = fmt.Sprint("value ", i)
	}
	got, count := s.newest()
	equal(s.t, got, want)
	return count
}

// TestCompaction: a compacted topic has the newest value of each key, at its own offset,
// even after the log has expired and the store was opened again.
func TestCompaction(t *testing.T) {
	t.Parallel()

	dir := storetest.TempDir(t)
	ctx := context.Background()
	s := compactedStore(t, dir)
	s.put(message("other", 0, "first"))
	s.putKeyUpdates(1)
	q := s.queues.find("C", 0)

	q.compactMu.Lock() // blocks ingestion
	s.putKeyUpdates(199)
	var taken int64
	if compacted := q.compacted.Load(); compacted != nil {
		taken = compacted.Next()
	}

	first, _, _, _ := s.ConsumeQueueUnit("C", 0, taken)
	needed := s.compaction.minNeededOffset()
	mayExpire := len(s.cleaner.readDiskState().ages)
	q.compactMu.Unlock()

	equal(t, needed, first)
	equal(t, mayExpire, 0)
	equal(t, s.checkNewestValues(), 200)
	s.compaction.ingestAll(ctx)
	equal(t, s.compaction.minNeededOffset(), math.MaxInt64)
	equal(t, len(s.cleaner.readDiskState().ages), len(*s.log.segments.Load())-1)
	equal(t, s.checkNewestValues(), 200)
	s.compaction.compactAll(ctx)
	if n := s.checkNewestValues(); n > 30 {
		t.Errorf("after compaction there are %d messages for 7 keys", n)
	}

	s.expire()
	s.checkNewestValues()
	s.putKeyUpdates(3)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(dir, compactionLogDir, "C/0", fileName(0))
	must(t, os.Rename(file, file+".old"))
	if _, err := tryOpen(t, compactedConfig(dir), Options{CompactedTopics: onlyTopicC}); !errors.Is(err, vfs.ErrRepairable) {
		t.Errorf("opened with a file that does not belong there: %v", err)
	}

	must(t, os.Rename(file+".old", file))

	for _, end := range []string{"", ".bak"} { // damaged by a loss of power
		must(t, os.WriteFile(s.compaction.positionsPath()+end, []byte(`{"queueOffsetMap":`), 0o644))
	}

	s = compactedStore(t, dir)
	equal(t, s.compaction.minNeededOffset(), math.MaxInt64) // Close has ingested the last ones
	s.checkNewestValues()
	s.putKeyUpdates(50)
	s.compaction.ingestAll(ctx)
	s.compaction.compactAll(ctx)
	s.checkNewestValues()
}

// checkIngested checks how far compaction has ingested.
func (s *testStore) checkIngested(next int64) {
	s.t.Helper()
	equal(s.t, s.queues.find("C", 0).compacted.Load().Next(), next)
}

// newReplica returns a store with a copy of the log. It fetches older messages from s, calling meanwhile each
// time.
func (s *testStore) newReplica(t *testing.T, meanwhile func(r *testStore, offset int64)) *testStore {
	t.Helper()

	var r *testStore
	r = open(t, compactedConfig(storetest.TempDir(t)),
		Options{CompactedTopics: onlyTopicC, FetchCompacted: func(topic string, queue int32, offset int64) ([]byte, int64, error) {
			var res GetResult
			defer res.Release()
			s.Get(GetQuery{Topic: topic, Queue: queue, Offset: offset, MaxMessages: 3}, &res)
			meanwhile(r, offset)
			return slices.Concat(res.Segments...), res.Next, nil
		}})

	must(t, r.BecomeSlave())
	must(t, r.Replicate(s.MinPhysical(), s.logBytes()))
	r.awaitDispatch()
	must(t, r.Flush())
	r.compaction.ingestAll(t.Context())
	return r
}

// TestCompactionFollowsQueue: messages of a truncated queue or a deleted topic do not come back.
func TestCompactionFollowsQueue(t *testing.T) {
	t.Parallel()

	s := compactedStore(t, storetest.TempDir(t))
	ctx := context.Background()
	s.putKeyUpdates(60)
	s.compaction.ingestAll(ctx)
	q := s.queues.find("C", 0)
	compacted := q.compacted.Load()
	s.dispatcher.mu.lock()
	err := q.truncate(40)
	s.dispatcher.mu.Unlock()
	if err != nil || compacted.Next() != 40 {
		t.Fatalf("the queue ends at 40, what was taken at %d: %v", compacted.Next(), err)
	}

	s.compaction.compactAll(ctx)
	if err := s.DeleteTopic("C"); err != nil {
		t.Fatal(err)
	}

	for _, dir := range []string{compactionLogDir, compactionQueueDir} {
		if exists(t, filepath.Join(s.cfg.StorePathRootDir, dir, "C")) {
			t.Errorf("%s still has the topic", dir)
		}
	}

	s.compaction.ingestAll(ctx)
	s.putKeyUpdates(20)
	s.compaction.ingestAll(ctx)
	equal(t, s.checkNewestValues(), 20)
}

// TestCompactedBatches: all messages of an inner batch count as ingested.
func TestCompactedBatches(t *testing.T) {
	t.Parallel()

	s := open(t, compactedConfig(storetest.TempDir(t)),
		Options{CompactedTopics: onlyTopicC, IsBatchTopic: func(string) bool { return true }})
	m := message("C", 0, "three", protocol.PropKeys, "k")
	markInnerBatch(m, 3)
	s.put(m)
	s.awaitDispatch()
	must(t, s.Flush())
	s.compaction.ingestAll(t.Context())
	s.checkIngested(3)
}

// TestOnlyCompacted: the log has no message of the topic left. Reads from the start get the compacted ones, and
// deleting expired queues, or all queue files, does not remove them.
func TestOnlyCompacted(t *testing.T) {
	t.Parallel()

	dir := storetest.TempDir(t)
	s := compactedStore(t, dir)
	s.putKeyUpdates(60)
	s.compaction.ingestAll(t.Context())
	s.compaction.compactAll(t.Context())

	for range 2 { // each needs a file of its own
		s.put(message("other", 0, strings.Repeat("x", 15_000)))
	}

	must(t, s.awaitDispatch().Flush())
	s.expire()
	must(t, s.DeleteExpiredQueues(func(string) bool { return false }, func(string, int32) {}))
	first := s.queues.find("C", 0).compacted.Load().First()
	equal(t, []int64{s.MinOffset("C", 0), s.OffsetByTime("C", 0, 1, false)}, []int64{first, first})
	if s.EarliestTime("C", 0) <= 0 {
		t.Error("the first message has no time")
	}

	must(t, s.Close())
	must(t, os.RemoveAll(filepath.Join(dir, "consumequeue")))
	s = compactedStore(t, dir)
	equal(t, s.next("C"), 60)
	s.checkNewestValues()
	s.putKeyUpdates(3)
	s.compaction.ingestAll(t.Context())
	s.checkNewestValues()
	s.newReplica(t, func(*testStore, int64) {}).checkNewestValues()

	s.newReplica(t, func(r *testStore, offset int64) {
		if offset > 0 { // the topic was deleted and recreated meanwhile
			r.dispatcher.mu.lock()
			defer r.dispatcher.mu.Unlock()
			must(t, r.queues.find("C", 0).truncate(0))
		}
	}).checkIngested(0)
}

// TestCompactedUnconfirmed: a replica stops with messages that were never confirmed, and the
// next master has others in their place.
func TestCompactedUnconfirmed(t *testing.T) {
	t.Parallel()

	master := compactedStore(t, storetest.TempDir(t))
	master.putKeyUpdates(40)
	confirmed := master.MaxPhysical()

	for range 20 {
		master.put(message("C", 0, "never confirmed", protocol.PropKeys, "k"))
	}

	cfg := compactedConfig(storetest.TempDir(t))
	opt := Options{CompactedTopics: onlyTopicC, RequireConfirm: true}
	s := open(t, cfg, opt)
	must(t, s.BecomeSlave())
	s.SetConfirmOffset(confirmed)
	must(t, s.Replicate(0, master.awaitDispatch().logBytes()))
	must(t, s.Close())
	s = open(t, cfg, opt)
	must(t, s.BecomeSlave())
	must(t, s.Truncate(confirmed))
	must(t, s.BecomeMaster(t.Context(), noopBegin))
	s.SetConfirmOffset(NoLimit)
	s.putKeyUpdates(30)
	s.compaction.ingestAll(t.Context())
	s.checkIngested(70)
	s.checkNewestValues()
}

// TestCompactedAgain: a topic gets messages while an earlier one of the same name is being deleted.
func TestCompactedAgain(t *testing.T) {
	t.Parallel()

	var s *testStore
	var deleting atomic.Bool
	s = open(t, compactedConfig(storetest.TempDir(t)),
		Options{CompactedTopics: onlyTopicC, FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
			if op == vfstest.OpRemove && strings.Contains(path, compactionLogDir) && deleting.Swap(false) {
				s.put(message("C", 0, "value 0", protocol.PropKeys, "k0"))
				s.compaction.ingestAll(context.Background())
			}
			return nil
		})})

	s.putKeyUpdates(60)
	s.compaction.ingestAll(t.Context())
	deleting.Store(true)
	must(t, s.DeleteTopic("C"))
	must(t, s.awaitDispatch().Flush())
	s.compaction.ingestAll(t.Context())
	s.checkIngested(1)
	equal(t, s.checkNewestValues(), 1)
}

// TestDamagedUnitOfCompacted: compaction skips a unit that points beyond the log.
func TestDamagedUnitOfCompacted(t *testing.T) {
	t.Parallel()

	s := compactedStore(t, storetest.TempDir(t))
	s.putKeyUpdates(1)
	q := s.queues.find("C", 0)

	q.compactMu.Lock() // blocks ingestion
	s.putKeyUpdates(9)
	err := q.write(q.kind.encode(nil, unit{phys: 1 << 40, size: 100, base: 5, count: 1}), 5)
	q.compactMu.Unlock()

	must(t, err)
	s.compaction.ingestAll(t.Context())
	s.checkIngested(10)
}

// TestStuckCompaction: the log retains what compaction cannot ingest, but not until the disk is full.
func TestStuckCompaction(t *testing.T) {
	t.Parallel()

	s, disk := cleanedStore(t,
		Options{CompactedTopics: func() []string { return []string{"T"} },
			FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
				if op == vfstest.OpMkdir && strings.Contains(path, compactionDir) {
					return syscall.EIO
				}
				return nil
			})}, nil)

	files := len(*s.log.segments.Load())
	s.age(files - 1)

	for _, row := range [][2]int{{80, files}, {87, files - 1}} {
		disk.percent.Store(int64(row[0]))
		s.cleaner.runOnce(t.Context())
		equal(t, len(*s.log.segments.Load()), row[1])
	}
}
