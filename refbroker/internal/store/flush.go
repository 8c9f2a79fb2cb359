package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
)

// flusher makes the commit log durable (Java: GroupCommitService and FlushRealTimeService).
//
// SYNC_FLUSH is a group commit: one fdatasync runs at a time, and everything appended meanwhile shares the next one. Waiters are
// completed between two syncs. Completing them there idles the disk for a few percent of the time, but lets the producers' next
// messages join the next sync, which raises throughput. ASYNC_FLUSH checks every flushIntervalCommitLog whether enough pages are
// dirty.
//
// A failed sync is final, because the kernel may have dropped the dirty pages. The store rejects further
// appends, and waiters get FLUSH_DISK_TIMEOUT.
type flusher struct {
	settings   func() *Config
	log        *commitLog
	checkpoint *checkpoint
	wakeup     task.Signal
	hasFailed  func() bool
	onFlushed  func()
	count      atomic.Int64
	flushNow   chan struct{} // makes ASYNC_FLUSH flush everything at once

	waiters Waiters
}

// flushOnce makes everything written so far durable and completes its waiters.
func (f *flusher) flushOnce() {
	f.count.Add(1)
	end, err := f.syncLog()
	if err != nil {
		return // the store has failed, which completes the waiters
	}
	f.waiters.Complete(PutOK, func(w *WaitEntry) bool { return w.End <= end })
	f.onFlushed()
}

// syncLog makes the log durable and returns its end.
func (f *flusher) syncLog() (int64, error) {
	f.log.syncMu.Lock()
	defer f.log.syncMu.Unlock()

	// The end is read before the sync, because the sync may miss the records that are written while it runs.
	end, storeTime := f.log.position()
	if err := f.log.sync(end); err != nil {
		return 0, err
	}

	f.checkpoint.update(func(cp *checkpointData) {
		cp.logTime = storeTime
		cp.logOffset = end
	})
	return end, nil
}

func (f *flusher) isDirty() bool {
	return f.log.writeOffset.Load() > f.log.flushed.Load() && !f.hasFailed()
}

// runSync is the loop of SYNC_FLUSH.
func (f *flusher) runSync(ctx context.Context) {
	for f.wakeup.Wait(f.isDirty, ctx.Done(), nil) {
		for f.isDirty() && ctx.Err() == nil {
			f.flushOnce()
		}
	}
}

// runAsync is the loop of ASYNC_FLUSH.
func (f *flusher) runAsync(ctx context.Context) {
	interval := time.NewTicker(ms(f.settings().FlushIntervalCommitLog))
	defer interval.Stop()

	thorough := time.Now()
	for {
		cfg := f.settings()
		minPages := cfg.FlushCommitLogLeastPages
		woken := f.wakeup.Arm(!cfg.FlushCommitLogTimed && (cfg.WakeFlushWhenPutMessage || f.log.pool != nil))
		select {
		case <-ctx.Done():
			return
		case <-interval.C:
			interval.Reset(ms(cfg.FlushIntervalCommitLog))
		case <-woken:
		case <-f.flushNow:
			minPages = 0
		}

		if time.Since(thorough) >= ms(cfg.FlushCommitLogThoroughInterval) {
			minPages = 0
			thorough = time.Now()
		}

		pages := f.log.writeOffset.Load()>>12 - f.log.flushed.Load()>>12
		if f.isDirty() && pages >= int64(minPages) {
			f.flushOnce()
		}
	}
}

// await completes w when the log is durable up to end, or after syncFlushTimeout.
func (f *flusher) await(end int64, w Waiter) {
	f.waiters.Add(end, 0, ms(f.settings().SyncFlushTimeout), w, func() (Status, bool) {
		if f.log.flushed.Load() >= end {
			return PutOK, true
		}
		return FlushDiskTimeout, f.hasFailed()
	})
}

// Flush makes all appended messages durable, whatever the flush mode, including those in the transient store
// pool. It returns an error if that fails or takes longer than syncFlushTimeout.
func (s *Store) Flush() error {
	if s.log.pool != nil {
		if err := s.log.commitAll(); err != nil {
			return fmt.Errorf("commit the transient store pool: %w", err)
		}
	}

	end := s.log.writeOffset.Load()
	if s.log.flushed.Load() >= end {
		return nil
	}

	task.Notify(s.flusher.flushNow)
	done := make(WaitChan, 1)
	s.flusher.await(end, done)
	if status := <-done; status != PutOK {
		return fmt.Errorf("flush the commit log: %s", status)
	}

	return nil
}

// WaitChan is a Waiter that sends the status to itself. It needs a capacity of 1.
type WaitChan chan Status

// Stored implements Waiter.
func (c WaitChan) Stored(s Status) { c <- s }

// runHousekeeping periodically flushes the consume queues and the index, and writes the checkpoint.
func (s *Store) runHousekeeping(ctx context.Context) {
	queues := time.NewTicker(ms(s.settings().FlushIntervalConsumeQueue))
	defer queues.Stop()

	second := time.NewTicker(time.Second)
	defer second.Stop()

	thorough := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-second.C:
			s.checkpointConfirmOffset(s.requireConfirm)
			s.logRetryable(s.checkpoint.write())
			s.logRetryable(s.writeIndex(false))
			s.checkLastSegment()
		case <-queues.C:
			cfg := s.settings()
			queues.Reset(ms(cfg.FlushIntervalConsumeQueue))
			full := time.Since(thorough) >= ms(cfg.FlushConsumeQueueThoroughInterval)
			if full {
				thorough = time.Now()
			}
			s.flushQueues(full)
		}
	}
}

// logRetryable logs the error, if any, of a background step that will be retried.
func (s *Store) logRetryable(err error) {
	if err != nil {
		s.logger.Warn("housekeeping", "err", err)
	}
}

func (s *Store) writeIndex(slots bool) error {
	if s.index == nil {
		return nil
	}
	if !s.dispatcher.mu.lockUnlessBlocked() {
		return errDispatchBlocked
	}
	defer s.dispatcher.mu.Unlock()
	return s.index.Write(slots)
}

// flushQueues syncs the consume queues that have enough dirty pages or, if full is set, all queues and the
// index. Only a full flush advances the checkpoint, which must never be ahead of the disk.
func (s *Store) flushQueues(full bool) {
	s.flushMu.Lock()
	defer s.flushMu.Unlock()

	if s.fatalErr.Load() != nil {
		return
	}

	minPages := s.settings().FlushConsumeQueueLeastPages

	// The dispatcher's position is read before the syncs, which may miss the units that are added while they run.
	storeTime := s.dispatcher.storeTime.Load()
	dispatched := s.dispatcher.offset.Load()

	if full {
		minPages = 0
		if err := s.queues.writeTails(); err != nil {
			s.logRetryable(err)
			return
		}
	}

	if err := s.queues.sync(minPages); err != nil {
		s.fail(err)
		return
	}
	if !full {
		return
	}

	if s.index != nil {
		if err := s.writeIndex(false); err != nil {
			s.logRetryable(err)
			return
		}
		if err := s.index.Sync(); err != nil {
			s.fail(err)
			return
		}
	}

	if err := s.writeManifest(dispatched); err != nil {
		s.logRetryable(err)
		return
	}
	if s.fatalErr.Load() != nil {
		return // a concurrent sync has failed, so the success of the syncs above proves nothing
	}

	s.checkpoint.update(func(cp *checkpointData) {
		cp.queueTime = storeTime
		cp.queueOffset = dispatched
		if s.index != nil {
			cp.indexTime = max(cp.indexTime, s.index.LastFullTime())
		}
	})
}

// After a failed fsync the page cache still shows the lost data as clean pages, and the next fsync succeeds, even in another
// process. The store therefore appends the error to the abort file, on a line after the process ID. The next Open finds that line
// and drops the store's cached pages. Java only checks whether the abort file exists.

// recordFlushFailure writes the reason to the abort file without syncing it. A sync is not needed: the page is lost only if the
// machine goes down, which also clears the stale page cache.
func (s *Store) recordFlushFailure(reason error) {
	f, err := s.fs.Create(s.path("abort"))
	if err == nil {
		var size int64
		if size, err = f.Size(); err == nil {
			_, err = f.WriteAt([]byte("\n"+reason.Error()+"\n"), size)
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		s.logger.Error("cannot record the failed flush in the abort file; if the broker is killed, reboot before restarting it",
			"err", err)
	}
}

// rereadAfterFailedFlush drops the store's cached pages if the previous process recorded a failed flush.
func (s *Store) rereadAfterFailedFlush() error {
	b, err := vfs.ReadFile(s.fs, s.path("abort"))
	if err != nil {
		return fmt.Errorf("read abort file: %w", err)
	}

	_, reason, found := bytes.Cut(b, []byte("\n"))
	if !found || len(reason) == 0 {
		return nil
	}

	s.logger.Error("A FLUSH OF THIS STORE FAILED: data written after the last successful flush may be lost; "+
		"dropping the store's cached pages; check the disk", "reason", string(bytes.TrimSpace(reason)))
	return s.dropAllCaches()
}

func (s *Store) dropAllCaches() error {
	for _, dir := range append(s.log.paths.all(), s.cfg.StorePathRootDir) {
		if err := dropCaches(s.fs, dir); err != nil {
			return fmt.Errorf("drop the store's cached pages after a failed flush: %w", err)
		}
	}
	return nil
}

// dropCaches drops the cached pages of all files below dir.
func dropCaches(fsys vfs.FS, dir string) error {
	entries, err := vfs.ListDir(fsys, dir)
	for _, e := range entries {
		drop := dropCache
		if e.IsDir() {
			drop = dropCaches
		}
		err = errors.Join(err, drop(fsys, filepath.Join(dir, e.Name())))
	}

	return err
}

func dropCache(fsys vfs.FS, path string) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.DropCache(), f.Close())
}

// ErrFailed is wrapped by FatalError.
var ErrFailed = errors.New("the store is read-only after a failed flush")

// fail handles a failed sync. Unflushed data can no longer be made durable, so the store rejects all further appends and fails
// the appends that wait for a flush.
func (s *Store) fail(err error) {
	err = fmt.Errorf("%w: %w", ErrFailed, err)
	if s.fatalErr.CompareAndSwap(nil, &err) {
		s.logger.Error("flush failed; repair the disk, and restart the broker", "err", err)
		s.recordFlushFailure(err)
		go s.flusher.waiters.Complete(FlushDiskTimeout, AllWaiters) // the callbacks may need a lock that the caller holds
	}
}

// FatalError returns the error that has made the store read-only until it is reopened, or nil.
func (s *Store) FatalError() error {
	if err := s.fatalErr.Load(); err != nil {
		return *err
	}
	return nil
}

// CheckWritable returns nil if the store accepts appends. Otherwise it returns ErrClosed, the fatal error, or a
// temporary cause such as a full disk.
func (s *Store) CheckWritable() error {
	if s.closed.Load() {
		return ErrClosed
	}
	if err := s.FatalError(); err != nil {
		return err
	}
	if err := s.dispatcher.stallErr.Load(); err != nil {
		return *err
	}
	if err := s.diskFull.Load(); err != nil {
		return *err
	}

	return nil
}
