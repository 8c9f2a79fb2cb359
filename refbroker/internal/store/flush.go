package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
)

// flusher makes the log durable.
//
// SYNC_FLUSH is a group commit: one fdatasync at a time, and everything that
// was appended while it ran shares the next one. Waiting senders are told between
// two syncs. The disk is idle for that moment, some hundredths of the time, but what
// they send next joins the next sync and not the one after it, so that more messages
// get through in all. ASYNC_FLUSH checks every flushIntervalCommitLog whether enough
// is dirty.
//
// A failed sync is final. The kernel may have dropped what it could not write,
// so the store takes no more messages, and waiting senders get FLUSH_DISK_TIMEOUT.
type flusher struct {
	settings    func() *Config // see Store
	log         *commitLog
	checkpoint  *checkpoint
	wakeup      task.Signal
	hasFailed   func() bool
	onSyncError func(error) // tells the waiters, too
	onFlushed   func()      // something became durable
	count       atomic.Int64
	flushNow    chan struct{} // somebody wants everything flushed now

	waiters Waiters
}

// flushOnce makes everything appended so far durable, and tells those that wait for it.
func (f *flusher) flushOnce() {
	f.count.Add(1)
	end, err := f.syncLog()
	if err != nil {
		f.onSyncError(err)
		return
	}
	f.waiters.Complete(PutOK, func(w *WaitEntry) bool { return w.End <= end })
	f.onFlushed()
}

// syncLog makes the log durable and returns its end.
func (f *flusher) syncLog() (int64, error) {
	f.log.syncMu.Lock()
	defer f.log.syncMu.Unlock()
	end, storeTime := f.log.position()
	if err := f.log.sync(end); err != nil {
		return 0, err
	}
	f.checkpoint.update(func(t *checkpointData) { t.logTime, t.logOffset = storeTime, end })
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
	thorough, hurried := time.Now(), false
	for {
		cfg := f.settings()
		woken := f.wakeup.Arm(!cfg.FlushCommitLogTimed && (cfg.WakeFlushWhenPutMessage || f.log.pool != nil))
		select {
		case <-ctx.Done():
			return
		case <-interval.C:
			interval.Reset(ms(cfg.FlushIntervalCommitLog))
		case <-woken:
		case <-f.flushNow:
			hurried = true
		}
		minPages := cfg.FlushCommitLogLeastPages
		if hurried {
			minPages, hurried = 0, false
		}
		if time.Since(thorough) >= ms(cfg.FlushCommitLogThoroughInterval) {
			minPages, thorough = 0, time.Now()
		}
		pages := f.log.writeOffset.Load()>>12 - f.log.flushed.Load()>>12
		if f.isDirty() && pages >= int64(minPages) {
			f.flushOnce()
		}
	}
}

// await has w told when the log is durable up to end, or when its time is up.
func (f *flusher) await(end int64, w Waiter) {
	f.waiters.Add(end, 0, ms(f.settings().SyncFlushTimeout), w, func() (Status, bool) {
		if f.log.flushed.Load() >= end {
			return PutOK, true
		}
		return FlushDiskTimeout, f.hasFailed()
	})
}

// Flush makes everything appended so far durable, with ASYNC_FLUSH and from the memory of
// transientStorePoolEnable too. It returns an error if that fails, or takes longer than
// syncFlushTimeout.
func (s *Store) Flush() error {
	if s.log.pool != nil {
		if err := s.log.commitAll(); err != nil {
			return fmt.Errorf("copy messages from memory to the commit log: %w", err)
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

// WaitChan is a Waiter for one goroutine.
type WaitChan chan Status

func (c WaitChan) Stored(s Status) { c <- s }

// runHousekeeping flushes consume queues and index, and writes the checkpoint.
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

// logRetryable logs what housekeeping will try again.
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

// flushQueues makes consume queues durable: those with enough new pages, or,
// with full, all of them and the index. Only the latter moves the checkpoint,
// whose times must not be ahead of the disk.
func (s *Store) flushQueues(full bool) {
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	if s.fatalErr.Load() != nil {
		return
	}
	minPages := s.settings().FlushConsumeQueueLeastPages
	if full {
		minPages = 0
	}
	storeTime, dispatched := s.dispatcher.storeTime.Load(), s.dispatcher.offset.Load()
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
	if s.fatalErr.Load() != nil {
		return // a sync beside this one has failed, after which those here succeed
	}
	s.checkpoint.update(func(t *checkpointData) {
		t.queueTime, t.queueOffset = storeTime, dispatched
		if s.index != nil {
			t.indexTime = max(t.indexTime, s.index.LastFullTime())
		}
	})
}

// A flush that failed must not be believed later, and not by the next process
// either: the page cache still shows what the disk does not have, as clean pages,
// and the next flush would succeed. So a store whose flush fails writes the reason into
// the abort file, in a second line after the process id, and the next process that finds
// it there reads everything from the disk again. Java only asks whether there is an
// abort file.

// recordFlushFailure leaves the reason for the next process. The pages of the file may
// be as lost as the others, but then the machine is down and the cache with it.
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
		s.logger.Error("the next start cannot be told of the failed flush; restart the machine before the broker", "err", err)
	}
}

// rereadAfterFailedFlush has everything read from the disk again if the last process left
// a reason.
func (s *Store) rereadAfterFailedFlush() error {
	b, err := vfs.ReadFile(s.fs, s.path("abort"))
	if err != nil {
		return fmt.Errorf("read abort file: %w", err)
	}
	_, reason, found := bytes.Cut(b, []byte("\n"))
	if !found || len(reason) == 0 {
		return nil
	}
	s.logger.Error("A FLUSH OF THIS STORE FAILED: what was written after the last good one may be lost; "+
		"everything is read from the disk again; check the disk", "reason", string(bytes.TrimSpace(reason)))
	for _, dir := range append(s.log.paths.all(), s.cfg.StorePathRootDir) {
		if err := dropCaches(s.fs, dir); err != nil {
			return fmt.Errorf("read the store from the disk again after a failed flush: %w", err)
		}
	}
	return nil
}

// dropCaches drops the page cache of all files below a folder.
func dropCaches(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			err = errors.Join(err, dropCaches(fsys, path))
			continue
		}
		err = errors.Join(err, dropCache(fsys, path))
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

// fail is called when a sync has failed: nothing that is not durable yet can be
// made so any more, and the store takes no messages from then on. Those that wait for
// the disk are told.
func (s *Store) fail(err error) {
	err = fmt.Errorf("store takes no more messages after a failed flush: %w", err)
	if s.fatalErr.CompareAndSwap(nil, &err) {
		s.logger.Error("flush failed", "err", err)
		s.recordFlushFailure(err)
		go s.flusher.waiters.Complete(FlushDiskTimeout, AllWaiters) // what they do then may need a lock that is held here
	}
}

// FatalError tells why the store takes nothing more until it is opened again, or nil.
func (s *Store) FatalError() error {
	if err := s.fatalErr.Load(); err != nil {
		return *err
	}
	return nil
}

// CheckWritable tells why the store takes no messages, or nil.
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
