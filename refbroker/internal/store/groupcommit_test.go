package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// logWrites counts the writes to the log, and fails those for which fail returns an error.
func logWrites(n *atomic.Int64, fail func() error) vfs.FS {
	return vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op != vfstest.OpWrite || !onLog(path) {
			return nil
		}
		n.Add(1)
		return fail()
	})
}

func never() error { return nil }

// stageAll begins appends and returns their results for FinishAppend.
func (s *testStore) stageAll(ms ...*protocol.Message) []PutResult {
	s.t.Helper()
	var all []PutResult
	for _, m := range ms {
		res := s.BeginAppend(m)
		if res.Status != PutOK || !res.Pending {
			s.t.Fatalf("stage: %v, pending %v", res.Status, res.Pending)
		}
		all = append(all, res)
	}

	return all
}

// TestStagedTogetherIsOneWrite also checks that nothing is visible before the write.
func TestStagedTogetherIsOneWrite(t *testing.T) {
	t.Parallel()

	var writes atomic.Int64
	s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: logWrites(&writes, never)})

	var ms []*protocol.Message
	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint("message ", i))
		ms = append(ms, message("T", 0, want[i]))
	}

	all := s.stageAll(ms...)
	equal(t, writes.Load(), 0)
	equal(t, s.Stats().CommitLogMax, 0)
	equal(t, s.Stats().PutMessages, 0)

	for i := range all {
		s.FinishAppend(&all[i])
		equal(t, []any{all[i].Status, all[i].Pending, all[i].QueueOffset}, []any{PutOK, false, int64(i)})
		equal(t, writes.Load(), 1)
	}

	equal(t, s.Stats().CommitLogMax, all[19].End)
	equal(t, s.Stats().PutMessages, 20)
	equal(t, s.awaitDispatch().bodies("T", 0, 0), want)
}

// TestFollowersShareALeadersWrite: appends that arrive during a write share the next one.
func TestFollowersShareALeadersWrite(t *testing.T) {
	t.Parallel()

	var writes atomic.Int64
	entered := make(chan struct{}, 1)
	hold := make(chan struct{})
	s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: logWrites(&writes, func() error {
		if writes.Load() == 1 {
			entered <- struct{}{}
			<-hold
		}
		return nil
	})})

	var wait sync.WaitGroup
	wait.Go(func() { s.append(message("T", 0, "leader")) })
	<-entered

	all := s.stageAll(message("T", 0, "a"), message("T", 0, "b"))
	for i := range all {
		wait.Go(func() { s.FinishAppend(&all[i]) })
	}

	close(hold)
	wait.Wait()
	equal(t, writes.Load(), 2)
	equal(t, s.awaitDispatch().bodies("T", 0, 0), []string{"leader", "a", "b"})
}

// TestFailedWriteBatch: a failed write fails all staged records, also in the next segment, and the next message
// takes their offset.
func TestFailedWriteBatch(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name   string
		staged int
		size   int
	}{
		{"one group", 5, 100},
		{"over the end of a file", 3, 7000},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			var writes atomic.Int64
			var full atomic.Bool
			s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: logWrites(&writes, func() error {
				if full.Load() {
					return syscall.ENOSPC
				}
				return nil
			})})

			s.put(message("T", 0, "before"))
			end := s.Stats().CommitLogMax

			var ms []*protocol.Message
			for i := range row.staged {
				ms = append(ms, message("T", int32(i%2), strings.Repeat("x", row.size)))
			}

			all := s.stageAll(ms...)
			s.log.spare <- <-s.log.spare // when the file after the last one is there
			full.Store(true)

			for i := range all {
				s.FinishAppend(&all[i])
				equal(t, []any{all[i].Status, all[i].Pending}, []any{ServiceNotAvailable, false})
			}

			equal(t, s.Stats().CommitLogMax, end)
			equal(t, s.names("commitlog"), []string{fileName(0), fileName(s.cfg.MappedFileSizeCommitLog)}) // no gap between them
			equal(t, s.Stats().PutFailed, int64(row.staged))
			s.isZeroPastEnd()
			full.Store(false)
			again := s.Append(message("T", 0, "after"))
			equal(t, []int64{again.PhysicalOffset, again.QueueOffset}, []int64{end, 1})
			equal(t, s.Append(message("T", 1, "other")).QueueOffset, 0)

			for range 10 {
				s.put(message("T", 0, strings.Repeat("y", 7000)))
			}

			equal(t, s.awaitDispatch().bodies("T", 0, 0)[:2], []string{"before", "after"})
			equal(t, s.MaxOffset("T", 0), 12)
		})
	}
}

// TestLogOfManySendersOnABadDisk fails every tenth write. The log holds exactly the acknowledged messages, at
// the reported offsets.
func TestLogOfManySendersOnABadDisk(t *testing.T) {
	t.Parallel()

	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 1))
	mu := sync.Mutex{}
	var writes atomic.Int64
	cfg := smallConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{FS: logWrites(&writes, func() error {
		mu.Lock()
		defer mu.Unlock()
		if random.IntN(10) == 0 {
			return errBroken
		}
		return nil
	})})

	type place struct {
		topic string
		queue int32
		at    int64
	}

	completed := map[place]string{}
	var wait sync.WaitGroup
	for g := range 6 {
		sizes := rand.New(rand.NewPCG(seed, uint64(g)))
		wait.Go(func() {
			for i := range 60 {
				var ms []*protocol.Message
				for j := range 1 + sizes.IntN(4) {
					ms = append(ms, message("T", int32(g%3), fmt.Sprint(g, "/", i, "/", j, strings.Repeat(".", sizes.IntN(3000)))))
				}

				for k, res := range s.stageSome(ms) {
					s.FinishAppend(&res)
					if res.Status != PutOK {
						continue
					}
					mu.Lock()
					completed[place{"T", ms[k].QueueID, res.QueueOffset}] = string(ms[k].Body)
					mu.Unlock()
				}
			}
		})
	}

	wait.Wait()
	s.awaitDispatch()

	seen := 0
	for q := range int32(3) {
		for i, body := range s.bodies("T", q, 0) {
			equal(t, body, completed[place{"T", q, int64(i)}])
			seen++
		}
	}

	equal(t, seen, len(completed))
	if failed := s.Stats().PutFailed; failed == 0 || seen == 0 {
		t.Errorf("%d appends failed, %d did not", failed, seen)
	}
}

// stageSome begins appends, some of which may be rejected.
func (s *testStore) stageSome(ms []*protocol.Message) []PutResult {
	var all []PutResult
	for _, m := range ms {
		all = append(all, s.BeginAppend(m))
	}
	return all
}

// TestDeleteTopicWhileStaged: staged messages belong to the deleted topic.
func TestDeleteTopicWhileStaged(t *testing.T) {
	t.Parallel()

	s := open(t, smallConfig(storetest.TempDir(t)), Options{})
	all := s.stageAll(message("T", 0, "old"))
	if err := s.DeleteTopic("T"); err != nil {
		t.Fatal(err)
	}

	s.FinishAppend(&all[0])
	equal(t, all[0].Status, PutOK)
	s.put(message("T", 0, "new"))
	equal(t, s.awaitDispatch().bodies("T", 0, 0), []string{"new"})
}

// TestCloseWritesWhatIsStaged: a FinishAppend after Close gets the true result.
func TestCloseWritesWhatIsStaged(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{})
	all := s.stageAll(message("T", 0, "staged"))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	s.FinishAppend(&all[0])
	equal(t, all[0].Status, PutOK)
	equal(t, open(t, cfg, Options{}).bodies("T", 0, 0), []string{"staged"})
}

func TestLargeRecordsInBetween(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	cfg.MappedFileSizeCommitLog = 1 << 20

	s := open(t, cfg, Options{})
	var want []string
	for i := range 30 {
		body := strings.Repeat(fmt.Sprint(i%10), 10+i%3*100_000)
		want = append(want, body)
		res := s.stageAll(message("T", 0, body))
		if i%4 == 0 {
			s.FinishAppend(&res[0])
			equal(t, res[0].Status, PutOK)
		}
	}

	s.put(message("T", 0, "last"))
	equal(t, s.awaitDispatch().bodies("T", 0, 0), append(want, "last"))
}

// TestRollFailure: an append is rejected if its segment cannot be created, but one that fits the last
// segment succeeds.
func TestRollFailure(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	var broken atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if broken.Load() && op == vfstest.OpCreate && onLog(path) {
			return errors.Join(errBroken, syscall.EMFILE)
		}
		return nil
	})

	s := open(t, cfg, Options{FS: fsys})
	s.put(message("T", 0, strings.Repeat("a", 10_000)))
	broken.Store(true)

	var last Status
	for last == PutOK { // there is one spare
		last = s.append(message("T", 0, strings.Repeat("b", 10_000))).Status
	}

	equal(t, last, CreateMappedFileFailed)
	small := s.Append(message("T", 0, "still fits"))
	equal(t, small.Status, PutOK)
	broken.Store(false)
	s.put(message("T", 0, strings.Repeat("c", 10_000)))
	got := s.awaitDispatch().bodies("T", 0, 0)
	equal(t, got[len(got)-2], "still fits")
}
