package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// withUnwatchedQueue runs f in a synctest bubble, on a store whose queue 0 of T has one message and has not been read.
func withUnwatchedQueue(t *testing.T, mode string, opt Options, f func(*testing.T, *testStore)) {
	synctest.Test(t, func(t *testing.T) {
		cfg := smallConfig("/store")
		cfg.FlushDiskType = mode
		cfg.MappedFileSizeCommitLog = 1 << 20
		opt.FS = vfstest.NewDisk(1, 0)
		s := open(t, cfg, opt)
		equal(t, s.putIsDeferred("first"), false)
		f(t, s)
	})
}

// putIsDeferred appends a message whose key is k, and reports whether dispatch goes to sleep without it.
func (s *testStore) putIsDeferred(body string) bool {
	s.put(message("T", 0, body, protocol.PropKeys, "k"))
	synctest.Wait()
	return s.dispatcher.isBehind()
}

func TestDeferralEnds(t *testing.T) {
	t.Parallel()

	for _, mode := range []string{AsyncFlush, SyncFlush} {
		withUnwatchedQueue(t, mode, Options{}, func(t *testing.T, s *testStore) {
			for range 2 {
				equal(t, s.putIsDeferred("x"), true)
				time.Sleep(maxDeferral)
				synctest.Wait()
				equal(t, s.dispatcher.isBehind(), false)
			}
		})
	}
}

func TestReadsSeeDeferredMessages(t *testing.T) {
	t.Parallel()

	for name, sees := range map[string]func(s *testStore) bool{
		"Get":          func(s *testStore) bool { return len(s.bodies("T", 0, 1)) == 1 },
		"MaxOffset":    func(s *testStore) bool { return s.MaxOffset("T", 0) == 2 },
		"StoreTimeAt":  func(s *testStore) bool { return s.StoreTimeAt("T", 0, 1) > 0 },
		"OffsetByTime": func(s *testStore) bool { return s.OffsetByTime("T", 0, 1<<62, false) == 2 },
		"Stats":        func(s *testStore) bool { return s.Stats().DispatchBehind == 0 },
		"QueryKeys": func(s *testStore) bool {
			n := 0
			s.QueryKeys("T", "k", 10, 0, 1<<62, func([]byte) { n++ })
			return n == 2
		},
	} {
		withUnwatchedQueue(t, AsyncFlush, Options{}, func(t *testing.T, s *testStore) {
			equal(t, s.putIsDeferred("x"), true)
			began := time.Now()
			if saw := sees(s); !saw || time.Since(began) > 0 {
				t.Errorf("%s: saw the message: %v, after %v", name, saw, time.Since(began))
			}
		})
	}
}

func TestQueueIsWatchedWhileAwaited(t *testing.T) {
	t.Parallel()

	var awaited atomic.Bool
	opt := Options{IsAwaited: func(string, int32) bool { return awaited.Load() }}
	withUnwatchedQueue(t, AsyncFlush, opt, func(t *testing.T, s *testStore) {
		awaited.Store(true)
		s.MaxOffset("T", 0)
		for i := range 2 * watchRounds {
			equal(t, s.putIsDeferred("x"), false)
			awaited.Store(i < watchRounds)
		}
		equal(t, s.putIsDeferred("x"), true)
	})
}

func TestStalledDispatchDelaysReadersOnce(t *testing.T) {
	t.Parallel()

	withUnwatchedQueue(t, AsyncFlush, Options{}, func(t *testing.T, s *testStore) {
		s.dispatcher.mu.lock()
		equal(t, s.putIsDeferred("x"), true)
		began := time.Now()

		for range 3 {
			equal(t, s.MaxOffset("T", 0), 1)
		}

		equal(t, time.Since(began), maxCatchUpWait)
		s.dispatcher.mu.Unlock()

		synctest.Wait()
		equal(t, s.dispatcher.keepsUp.Load(), true)
	})
}

// putInline appends a message to a watched queue as an appender that offers to dispatch it.
func (s *testStore) putInline(body string) (mustDispatch bool) {
	s.MaxOffset("T", 0)
	res := s.BeginAppendInline(message("T", 0, body))
	s.FinishAppend(&res)
	synctest.Wait()
	return res.MustDispatch
}

func TestInlineDispatch(t *testing.T) {
	t.Parallel()

	arrivals := make(chan bool, 10) // whether they were inline
	opt := Options{OnArrival: func(a Arrival) { arrivals <- a.Inline }}
	withUnwatchedQueue(t, AsyncFlush, opt, func(t *testing.T, s *testStore) {
		equal(t, <-arrivals, false)
		equal(t, s.putInline("x"), true)
		equal(t, len(arrivals), 0)
		s.Dispatch()
		equal(t, len(arrivals), 1)
		equal(t, <-arrivals, true)
		s.dispatcher.runRound(t.Context()) // finds nothing to do, which is no damage
		equal(t, s.dispatcher.partialLimit.Load(), 0)

		equal(t, s.putInline("of an appender that is held up"), true)
		time.Sleep(maxDeferral)
		synctest.Wait()
		equal(t, len(arrivals), 1)
		equal(t, <-arrivals, false)

		equal(t, s.putInline("while the dispatcher's lock is taken"), true)
		s.dispatcher.mu.lock()
		s.Dispatch()
		s.dispatcher.mu.Unlock()
		synctest.Wait()
		equal(t, len(arrivals), 1)
		equal(t, <-arrivals, false)

		first := s.BeginAppendInline(message("T", 0, "x"))
		second := s.BeginAppendInline(message("T", 0, "x"))
		s.FinishAppend(&first)
		s.FinishAppend(&second)
		synctest.Wait()
		equal(t, second.MustDispatch, false)
		equal(t, len(arrivals), 2)

		equal(t, s.putInline(strings.Repeat("x", maxInlineBytes)), false)
		equal(t, s.dispatcher.isBehind(), false)
	})

	withUnwatchedQueue(t, SyncFlush, Options{}, func(t *testing.T, s *testStore) { equal(t, s.putInline("x"), false) })
}

// An appender does not wait for a queue that cannot be written, and the message arrives once when it can.
func TestInlineDispatchOnFullDisk(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		var arrivals atomic.Int64

		fsys := vfstest.Inject(vfstest.NewDisk(1, 0), func(op vfstest.Op, path string) error {
			if full.Load() && op == vfstest.OpWrite && strings.Contains(path, "/consumequeue/") {
				return syscall.ENOSPC
			}
			return nil
		})

		s := open(t, smallConfig("/store"), Options{FS: fsys, OnArrival: func(Arrival) { arrivals.Add(1) }})
		synctest.Wait()
		full.Store(true)
		equal(t, s.putInline("x"), true)
		began := time.Now()
		s.Dispatch()
		equal(t, time.Since(began), 0)
		s.AbortWaits() // the dispatcher is now turned away from the lock, and time passes only if it does not spin
		time.Sleep(maxDispatchFailures * s.dispatcher.retryDelay)
		equal(t, arrivals.Load(), 0)
		equal(t, errors.Is(s.CheckWritable(), syscall.ENOSPC), true)
		full.Store(false)
		time.Sleep(2 * s.dispatcher.retryDelay)
		equal(t, arrivals.Load(), 1)
		equal(t, s.CheckWritable(), nil)
		equal(t, len(s.bodies("T", 0, 0)), 1)
	})
}

func TestIsAtTail(t *testing.T) {
	t.Parallel()

	cfg := smallConfig("/store")
	opt := Options{FS: vfstest.NewDisk(1, 0)}
	s := open(t, cfg, opt)
	s.put(message("T", 0, "a"), message("T", 0, "b"))
	s.awaitDispatch()

	for offset, want := range []bool{false, true, true} {
		equal(t, s.IsAtTail("T", 0, int64(offset)), want)
	}

	s.Close()
	s = open(t, cfg, opt)
	equal(t, s.IsAtTail("T", 0, 1), false) // it may be on the disk only
	equal(t, s.IsAtTail("T", 0, 2), true)
}
