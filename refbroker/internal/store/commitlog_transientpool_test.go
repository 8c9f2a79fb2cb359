package store

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/store/storetest"
)

func poolConfig(t *testing.T) Config {
	cfg := smallConfig(storetest.TempDir(t))
	cfg.TransientStorePoolEnable = true
	return cfg
}

// quietPool never commits in the background.
func quietPool(t *testing.T) Config {
	cfg := poolConfig(t)
	cfg.CommitIntervalCommitLog = 3_600_000
	cfg.WakeCommitWhenPutMessage = false
	return cfg
}

// openPool opens a store and waits for the first pass of its commit loop.
func openPool(t *testing.T, cfg Config, opt Options) *testStore {
	t.Helper()
	s := open(t, cfg, opt)
	for !s.log.pool.wakeup.Armed() {
		runtime.Gosched()
	}
	return s
}

// inMemory appends messages that are acknowledged at once, and returns their bodies.
func (s *testStore) inMemory(n, size int) []string {
	s.t.Helper()
	var want []string
	for i := range n {
		body := fmt.Sprint("message ", i, strings.Repeat(".", size))
		res := s.Append(message("T", 0, body))
		equal(s.t, []any{res.Status, res.Pending, res.QueueOffset}, []any{PutOK, false, int64(i)})
		want = append(want, body)
	}

	return want
}

// TestPoolShowsOnlyCommitted: uncommitted messages are acknowledged but not readable.
func TestPoolShowsOnlyCommitted(t *testing.T) {
	t.Parallel()
	s := openPool(t, quietPool(t), Options{})
	want := s.inMemory(50, 1000) // several files
	equal(t, []int64{s.Stats().CommitLogMax, s.MaxOffset("T", 0), s.Stats().PutMessages}, []int64{0, 0, 50})
	if err := s.log.commitAll(); err != nil {
		t.Fatal(err)
	}
	equal(t, s.awaitDispatch().bodies("T", 0, 0), want)
}

// TestPoolIsCommittedByClose: a clean shutdown loses nothing; a kill loses the uncommitted messages.
func TestPoolIsCommittedByClose(t *testing.T) {
	t.Parallel()

	for _, kill := range []bool{false, true} {
		cfg := quietPool(t)
		s := openPool(t, cfg, Options{})
		want := s.inMemory(20, 1000)
		if err := s.log.commitAll(); err != nil {
			t.Fatal(err)
		}

		lost := s.Append(message("T", 0, "in memory"))
		equal(t, lost.Status, PutOK)

		if kill {
			s.kill()
		} else if err := s.Close(); err != nil {
			t.Fatal(err)
		} else {
			want = append(want, "in memory")
		}

		again := open(t, cfg, Options{})
		equal(t, again.bodies("T", 0, 0), want)
		equal(t, again.Append(message("T", 0, "next")).QueueOffset, int64(len(want)))
	}
}

// TestPoolIsCommittedByFlush: Flush commits the pool, because callers such as the timer rely on it.
func TestPoolIsCommittedByFlush(t *testing.T) {
	t.Parallel()
	cfg := quietPool(t)
	s := openPool(t, cfg, Options{})
	want := s.inMemory(3, 10)
	must(t, s.Flush())
	s.kill()
	equal(t, open(t, cfg, Options{}).bodies("T", 0, 0), want)
}

// TestPoolIntervals: less than commitCommitLogLeastPages waits for commitCommitLogThoroughInterval. More is
// committed when an append wakes the loop, or else every commitIntervalCommitLog.
func TestPoolIntervals(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name     string
		messages int // of about 1 KiB
		wake     bool
		thorough int64
		not, yes time.Duration // after the append: not yet committed, committed
		least    int64         // minimum committed by then
	}{
		{"few pages wait for the interval", 1, true, 200, 140 * time.Millisecond, 210 * time.Millisecond, 1},
		{"few pages wait for the thorough interval", 1, true, 500, 440 * time.Millisecond, 610 * time.Millisecond, 1},
		{"many pages are woken for", 6, true, 10_000, -1, 0, 4},
		{"many pages wait for the interval", 6, false, 10_000, 140 * time.Millisecond, 210 * time.Millisecond, 6},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				cfg := poolConfig(t)
				cfg.CommitCommitLogThoroughInterval = row.thorough
				cfg.WakeCommitWhenPutMessage = row.wake
				cfg.CommitCommitLogLeastPages = 1
				s := open(t, cfg, Options{})
				time.Sleep(50 * time.Millisecond) // the first thorough commit was at the start
				began := time.Now()
				s.inMemory(row.messages, 1000)

				if row.not >= 0 {
					time.Sleep(row.not)
					synctest.Wait()
					equal(t, s.Stats().CommitLogMax, 0)
				}

				time.Sleep(row.yes - time.Since(began))
				synctest.Wait()
				if n := s.MaxOffset("T", 0); n < row.least {
					t.Errorf("%d messages are copied, want %d", n, row.least)
				}

				s.Close()
			})
		})
	}
}

// TestFreeBuffers: when the buffers run out, appends are rejected as in Java; without fastFail, appenders
// commit themselves.
func TestFreeBuffers(t *testing.T) {
	t.Parallel()

	for _, fast := range []bool{false, true} {
		t.Run(fmt.Sprint("fastFail ", fast), func(t *testing.T) {
			t.Parallel()

			cfg := quietPool(t)
			cfg.TransientStorePoolSize = 3
			cfg.FastFailIfNoBufferInStorePool = fast
			s := openPool(t, cfg, Options{})
			equal(t, s.FreeBuffers() > 0, true)
			want := s.inMemory(20, 1000) // more than one file of 16 KiB
			equal(t, s.FreeBuffers(), 0)

			status := PutOK
			for len(want) < 100 && status == PutOK {
				body := fmt.Sprint("more ", len(want), strings.Repeat(".", 1000))
				status = s.Append(message("T", 0, body)).Status
				if status == PutOK {
					want = append(want, body)
				}
			}

			if fast {
				equal(t, status, CreateMappedFileFailed)
			} else {
				equal(t, status, PutOK)
			}

			if err := s.log.commitAll(); err != nil {
				t.Fatal(err)
			}

			equal(t, s.FreeBuffers() > 0, true)
			s.put(message("T", 0, "after"))
			if err := s.log.commitAll(); err != nil {
				t.Fatal(err)
			}

			equal(t, s.awaitDispatch().bodies("T", 0, 0), append(want, "after"))
		})
	}
}

// fullPool returns a store whose disk is full until the flag is cleared.
func fullPool(t *testing.T) (*testStore, *atomic.Bool) {
	t.Helper()

	var writes atomic.Int64
	var full atomic.Bool
	s := openPool(t, quietPool(t), Options{FS: logWrites(&writes, func() error {
		if full.Load() {
			return syscall.ENOSPC
		}
		return nil
	})})

	full.Store(true)
	return s, &full
}

// TestPoolOnAFullDisk: acknowledged messages stay in memory until they can be committed, and new ones are
// rejected meanwhile.
func TestPoolOnAFullDisk(t *testing.T) {
	t.Parallel()

	s, full := fullPool(t)
	want := s.inMemory(20, 1000)

	for range 2 {
		if err := s.log.commitAll(); err == nil {
			t.Fatal("copied to a full disk")
		}
		equal(t, s.Append(message("T", 0, "refused")).Status, ServiceNotAvailable)
	}

	if err := s.DeleteTopic("U"); err == nil {
		t.Error("a topic is deleted while messages are not copied")
	}

	full.Store(false)
	if err := s.log.commitAll(); err != nil {
		t.Fatal(err)
	}

	equal(t, s.Append(message("T", 0, "after")).Status, PutOK)
	if err := s.log.commitAll(); err != nil {
		t.Fatal(err)
	}

	equal(t, s.awaitDispatch().bodies("T", 0, 0), append(want, "after"))
}

// TestPoolWithSyncFlush: waiting for the flush includes waiting for the commit.
func TestPoolWithSyncFlush(t *testing.T) {
	t.Parallel()

	cfg := quietPool(t)
	cfg.FlushDiskType = SyncFlush
	s := openPool(t, cfg, Options{})
	res := s.Append(message("T", 0, "x"))
	equal(t, []any{res.Status, res.Pending}, []any{PutOK, true})
	done := make(waitFor, 1)
	s.AwaitFlush(res.End, done)

	select {
	case status := <-done:
		t.Fatalf("%v before it was copied", status)
	default:
	}

	if err := s.log.commitAll(); err != nil {
		t.Fatal(err)
	}

	equal(t, <-done, PutOK)
	equal(t, s.awaitDispatch().bodies("T", 0, 0), []string{"x"})
}

// TestPoolOfASlave: a slave has none.
func TestPoolOfASlave(t *testing.T) {
	t.Parallel()
	s := open(t, quietPool(t), Options{Slave: true})
	s.put(message("T", 0, "x"))
	equal(t, s.awaitDispatch().bodies("T", 0, 0), []string{"x"})
	equal(t, s.FreeBuffers() > 0, true)
}

func TestPoolTooSmall(t *testing.T) {
	t.Parallel()
	cfg := poolConfig(t)
	cfg.TransientStorePoolSize = 2
	if _, err := Open(cfg, Options{}); err == nil || !strings.Contains(err.Error(), "transientStorePoolSize is 2") {
		t.Errorf("opened: %v", err)
	}
}

// TestPoolOfAMasterThatFollows: a master becomes a slave only once its messages are committed, or becomes
// master again with all of them.
func TestPoolOfAMasterThatFollows(t *testing.T) {
	t.Parallel()

	s, full := fullPool(t)
	want := s.inMemory(20, 1000)

	for range 2 {
		if err := s.BecomeSlave(); err == nil {
			t.Fatal("it follows, and its messages are not copied")
		}
	}

	full.Store(false)
	must(t, s.BecomeMaster(t.Context(), noopBegin))
	equal(t, s.awaitDispatch().bodies("T", 0, 0), want)
}

// TestPoolOfAMasterThatStopsInstead: a master that cannot commit, and so cannot become a slave, keeps its log
// on shutdown.
func TestPoolOfAMasterThatStopsInstead(t *testing.T) {
	t.Parallel()

	s, full := fullPool(t)
	full.Store(false)
	want := s.inMemory(20, 1000)
	must(t, s.log.commitAll())
	full.Store(true)
	equal(t, s.Append(message("T", 0, "not copied")).Status, PutOK)
	if err := s.BecomeSlave(); err == nil {
		t.Fatal("it follows, and its messages are not copied")
	}
	if err := s.Close(); err == nil {
		t.Error("a clean stop, and its messages are not copied")
	}

	equal(t, open(t, s.cfg, Options{}).bodies("T", 0, 0), want)
}
