package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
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
