package store

import (
	"sync/atomic"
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
		cfg.FlushDiskType, cfg.MappedFileSizeCommitLog = mode, 1<<20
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
