package store

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

var errBroken = errors.New("the disk broke")

// failAt reports whether there was a k-th operation.
func failAt(t *testing.T, mode string, forever bool, k int64) bool {
	cfg := tailConfig(storetest.TempDir(t))
	cfg.FlushDiskType = mode
	cfg.SyncFlushTimeout = 1000
	var n atomic.Int64
	var what atomic.Value
	defer func() {
		if t.Failed() {
			t.Logf("operation %d was made to fail: %v", k, what.Load())
		}
	}()

	var gone atomic.Bool // the process is over: later operations are the test's
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if i := n.Add(1); !gone.Load() && (i == k || (forever && i > k)) {
			what.CompareAndSwap(nil, fmt.Sprint(op, " ", path))
			return fmt.Errorf("%w at operation %d", errBroken, i)
		}
		return nil
	})

	var a acked
	var log preallocLog
	s, err := tryOpen(t, cfg, Options{FS: fsys, Log: slog.New(&log)})
	reported := err != nil
	if s != nil {
		s.dispatcher.retryDelay = 100 * time.Microsecond
		if err == nil {
			reported = s.fill(&a) || s.CheckWritable() != nil
		}

		if forever {
			// A store that cannot be closed cleanly is killed.
			s.kill()
			reported = reported || s.fatalErr.Load() != nil
		} else {
			reported = s.Close() != nil || reported
		}
	}

	gone.Store(true)
	failed := n.Load() >= k
	reported = reported || log.failed.Load() // a failed preallocation
	if w, _ := what.Load().(string); !reported && onLog(w) && (strings.HasPrefix(w, "write") || strings.HasPrefix(w, "sync ")) {
		t.Errorf("operation %d failed, and nobody was told: %s", k, w)
	}

	again := open(t, cfg, Options{})
	again.checkAcked(a.snapshot())
	again.put(message("T", 0, "works again"))
	again.awaitDispatch()
	if err := again.Close(); err != nil {
		t.Fatalf("failure %d: next close: %v", k, err)
	}

	return failed
}

// fill appends messages to two queues and reports whether any was rejected.
func (s *testStore) fill(a *acked) (anyRejected bool) {
	for i := range 45 {
		body := fmt.Sprint("message ", i, strings.Repeat(".", 100))
		m := message("T", int32(i%2), body, protocol.PropKeys, fmt.Sprint("key", i))
		if s.append(m).Status != PutOK {
			anyRejected = true
			continue
		}
		a.add(queueKey{"T", m.QueueID}, body)
	}

	return anyRejected
}

// kill stops the loops and releases the lock, without any other cleanup.
func (s *testStore) kill() {
	s.closed.Store(true)

	s.log.mu.Lock()
	s.log.closed = true
	s.log.mu.Unlock()

	if s.stop != nil {
		s.stop()
		s.running.Wait()
	}

	s.release()
}

const firstLogFile = "00000000000000000000"

// onLog reports whether a path belongs to the commit log.
func onLog(path string) bool { return strings.Contains(path, "commitlog") }

// TestFailedFlushIsFinal: waiters fail, appends are rejected, unflushed data stays unreadable, and the sync is
// not retried.
func TestFailedFlushIsFinal(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	cfg.FlushDiskType = SyncFlush
	var broken atomic.Bool
	var syncs atomic.Int64
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op != vfstest.OpSync || filepath.Base(path) != fileName(0) || !onLog(path) || !broken.Load() {
			return nil
		}
		syncs.Add(1)
		return syscall.EIO
	})

	s := open(t, cfg, Options{FS: fsys})
	s.put(message("T", 0, "on disk"))
	s.log.spare <- <-s.log.spare // waits for the spare, after which the first segment gets no directory sync
	broken.Store(true)
	equal(t, s.append(message("T", 0, "lost")).Status, FlushDiskTimeout)
	equal(t, s.append(message("T", 0, "refused")).Status, ServiceNotAvailable)
	if err := s.CheckWritable(); !errors.Is(err, syscall.EIO) {
		t.Errorf("Writable says %v", err)
	}

	s.AwaitFlush(1<<40, waitFor(make(chan Status, 1)))
	if err := s.Close(); !errors.Is(err, syscall.EIO) {
		t.Errorf("Close says %v", err)
	}

	equal(t, syncs.Load(), 1)
	equal(t, exists(t, filepath.Join(cfg.StorePathRootDir, "abort")), true)
}

func TestUnflushedIsUnread(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	cfg.FlushDiskType = SyncFlush
	cfg.SyncFlushTimeout = 20
	hold := make(chan struct{})
	var holding atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op == vfstest.OpSync && onLog(path) && holding.Load() {
			<-hold
		}
		return nil
	})

	s := open(t, cfg, Options{FS: fsys})
	s.put(message("T", 0, "first", protocol.PropWait, "false")) // the short timeout is meant for the later messages
	s.awaitDispatch()
	holding.Store(true)
	equal(t, s.append(message("T", 0, "second")).Status, FlushDiskTimeout)
	equal(t, s.append(message("T", 0, "third")).Status, FlushDiskTimeout)
	equal(t, s.MaxOffset("T", 0), 1)
	equal(t, s.Append(message("T", 0, "does not wait", protocol.PropWait, "false")).Pending, false)
	close(hold)
	s.awaitDispatch()
	equal(t, s.bodies("T", 0, 0), []string{"first", "second", "third", "does not wait"})
}

// TestGroupCommit: what arrives during a flush shares the next one.
func TestGroupCommit(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	cfg.FlushDiskType = SyncFlush
	inSync := make(chan struct{}, 100)
	hold := make(chan struct{})
	var holding atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op == vfstest.OpSync && strings.HasSuffix(path, firstLogFile) && holding.Load() { // the spare is synced too
			inSync <- struct{}{}
			<-hold
		}
		return nil
	})

	s := open(t, cfg, Options{FS: fsys})
	s.put(message("T", 0, "first"))
	before := s.Stats().Flushes
	holding.Store(true)
	var wait sync.WaitGroup

	send := func() {
		if status := s.append(message("T", 0, "x")).Status; status != PutOK {
			t.Error(status)
		}
	}

	wait.Go(send)
	<-inSync // this flush has one message

	for range 20 {
		wait.Go(send)
	}

	s.awaitMessages(22)
	holding.Store(false)
	close(hold)
	wait.Wait()
	equal(t, s.Stats().Flushes-before, 2)
	equal(t, s.Stats().Flushed, s.Stats().CommitLogMax)
}

// TestFullDisk: an append that does not fit is rejected and leaves no trace. Appends resume once there is
// space.
func TestFullDisk(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	var full atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if full.Load() && (op == vfstest.OpWrite || op == vfstest.OpCreate) {
			return syscall.ENOSPC
		}
		return nil
	})

	s := open(t, cfg, Options{FS: fsys})
	s.put(message("T", 0, "before"))
	s.awaitDispatch()
	full.Store(true)
	end := s.Stats().CommitLogMax

	for range 3 {
		equal(t, s.append(message("T", 0, strings.Repeat("does not fit", 100))).Status, ServiceNotAvailable)
	}

	equal(t, s.Stats().CommitLogMax, end)
	equal(t, s.Stats().PutFailed, 3)
	s.isZeroPastEnd()
	full.Store(false)
	s.put(message("T", 0, "after"))
	equal(t, s.awaitDispatch().bodies("T", 0, 0), []string{"before", "after"})
}

// TestDispatchRetries: an unwritable consume queue stalls consumers, then producers, and loses nothing.
func TestDispatchRetries(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	var broken atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if broken.Load() && op == vfstest.OpWrite && strings.Contains(path, "consumequeue") {
			return syscall.ENOSPC
		}
		return nil
	})

	s := open(t, cfg, Options{FS: fsys})
	broken.Store(true)
	s.put(message("T", 0, "first"))

	deadline := time.Now().Add(time.Minute)
	for s.CheckWritable() == nil && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}

	if err := s.CheckWritable(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Writable says %v", err)
	}

	equal(t, s.append(message("T", 0, "refused")).Status, ServiceNotAvailable)
	equal(t, s.MaxOffset("T", 0), 0)
	broken.Store(false)
	equal(t, s.awaitDispatch().bodies("T", 0, 0), []string{"first"})

	for s.CheckWritable() != nil && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}

	s.put(message("T", 0, "second"))
}
