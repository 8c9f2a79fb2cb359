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
	live   func() *Config // see Store
	log    *commitLog
	times  *checkpoint
	wakeup task.Signal
	broken func() bool
	failed func(error) // tells the waiters, too
	done   func()      // something became durable
	count  atomic.Int64
	hurry  chan struct{} // somebody wants everything flushed now

	waiters Waiters
}

// once makes everything appended so far durable, and tells those that wait for it.
func (f *flusher) once() {
	f.count.Add(1)
	end, err := f.syncLog()
	if err != nil {
		f.failed(err)
		return
	}
	f.waiters.Complete(PutOK, func(w *WaitEntry) bool { return w.End <= end })
	f.done()
}

// syncLog makes the log durable and returns its end.
func (f *flusher) syncLog() (int64, error) {
	f.log.syncing.Lock()
	defer f.log.syncing.Unlock()
	end, storeTime := f.log.position()
	if err := f.log.sync(end); err != nil {
		return 0, err
	}
	f.times.update(func(t *checkpointTimes) { t.physic, t.log = storeTime, end })
	return end, nil
}

func (f *flusher) dirty() bool { return f.log.wrote.Load() > f.log.flushed.Load() && !f.broken() }

// runSync is the loop of SYNC_FLUSH.
func (f *flusher) runSync(ctx context.Context) {
	for f.wakeup.Wait(f.dirty, ctx.Done(), nil) {
		for f.dirty() && ctx.Err() == nil {
			f.once()
		}
	}
}

// runAsync is the loop of ASYNC_FLUSH.
func (f *flusher) runAsync(ctx context.Context) {
	interval := time.NewTicker(ms(f.live().FlushIntervalCommitLog))
	defer interval.Stop()
	thorough, hurried := time.Now(), false
	for {
		cfg := f.live()
		woken := f.wakeup.Arm(!cfg.FlushCommitLogTimed && (cfg.WakeFlushWhenPutMessage || f.log.pool != nil))
		select {
		case <-ctx.Done():
			return
		case <-interval.C:
			interval.Reset(ms(cfg.FlushIntervalCommitLog))
		case <-woken:
		case <-f.hurry:
			hurried = true
		}
		least := cfg.FlushCommitLogLeastPages
		if hurried {
			least, hurried = 0, false
		}
		if time.Since(thorough) >= ms(cfg.FlushCommitLogThoroughInterval) {
			least, thorough = 0, time.Now()
		}
		pages := f.log.wrote.Load()>>12 - f.log.flushed.Load()>>12
		if f.dirty() && pages >= int64(least) {
			f.once()
		}
	}
}

// await has w told when the log is durable up to end, or when its time is up.
func (f *flusher) await(end int64, w Waiter) {
	f.waiters.Add(end, 0, ms(f.live().SyncFlushTimeout), w, func() (Status, bool) {
		if f.log.flushed.Load() >= end {
			return PutOK, true
		}
		return FlushDiskTimeout, f.broken()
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
	end := s.log.wrote.Load()
	if s.log.flushed.Load() >= end {
		return nil
	}
	task.Notify(s.flush.hurry)
	done := make(flushWait, 1)
	s.flush.await(end, done)
	if status := <-done; status != PutOK {
		return fmt.Errorf("flush the commit log: %s", status)
	}
	return nil
}

// flushWait is a Waiter for one goroutine.
type flushWait chan Status

func (c flushWait) Stored(s Status) { c <- s }
