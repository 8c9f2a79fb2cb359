package store

import (
	"context"
	"fmt"
	"math"
	"time"

	"rmqbench/refbroker/internal/task"
)

// With transientStorePoolEnable a message counts as stored when it is in
// memory, and a loop of its own copies what has come together to the files:
// Java's TransientStorePool and CommitRealTimeService. Readers, consume queues
// and index see only what was copied. It is the one mode in which a killed
// process loses messages that were acknowledged: those of the last
// commitIntervalCommitLog, as with Java.
//
// Java has transientStorePoolSize buffers of the size of a file, one for the
// file that is written and one for each that is made ahead, and gives them back
// when their file is full and copied. Memory is taken here as messages come; the
// count of buffers is that of Java for the same files.

// transientPool is the memory that stands between senders and files.
type transientPool struct {
	size         int  // buffers
	fastFail     bool // no new file without a buffer
	maxBytes     int64
	wakeOnAppend bool // every append wakes the loop
	wakeup       task.Signal
	err          error // of the last copy, guarded by the lock of appends
}

// maxFreePooledBatches is how many groups are kept for use again in this mode.
const maxFreePooledBatches = 128

// usePool is called before the store is started, unless it belongs to a slave.
func (l *commitLog) usePool(cfg *Config) {
	l.pool = &transientPool{
		size: cfg.TransientStorePoolSize, fastFail: cfg.FastFailIfNoBufferInStorePool,
		maxBytes:     int64(cfg.TransientStorePoolSize) * cfg.MappedFileSizeCommitLog,
		wakeOnAppend: cfg.WakeCommitWhenPutMessage, wakeup: task.NewSignal(),
	}
	l.maxFree = maxFreePooledBatches
}

// countAppend accounts for an append.
func (p *transientPool) countAppend(l *commitLog, began time.Time, res *PutResult) {
	l.counts.add(1, int64(res.Count), int64(res.Size), began)
	if p.wakeOnAppend {
		p.wakeup.Notify()
	}
}

// buffersUsed counts the files from the first that is not fully copied to the last,
// and the one made ahead.
func (l *commitLog) buffersUsed() int {
	files := *l.files.Load()
	used := 1
	for i := len(files) - 1; i >= 0 && files[i].end() > l.writeOffset.Load(); i-- {
		used++
	}
	return used
}

// FreeBuffers returns how many buffers of the transient store pool are free; with 0
// senders are faster than the disk. Without transientStorePoolEnable it is
// math.MaxInt32, as in Java.
func (s *Store) FreeBuffers() int {
	p := s.log.pool
	if p == nil {
		return math.MaxInt32
	}
	return max(p.size-s.log.buffersUsed(), 0)
}

// UncommittedBytes returns how many bytes are in memory and not in the files yet; pooled
// with transientStorePoolEnable only.
func (s *Store) UncommittedBytes() (n int64, pooled bool) {
	l := s.log
	if l.pool == nil {
		return 0, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stagedOffset - l.writeOffset.Load(), true
}

// commitAll copies what is staged to the files.
func (l *commitLog) commitAll() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.stagedOffset
	for l.writeOffset.Load() < end {
		l.writeOrWait()
		if l.pool.err != nil {
			return l.pool.err
		}
	}
	return nil
}

// commitLoop copies at Java's intervals until ctx is done.
func (s *Store) commitLoop(ctx context.Context) {
	interval := time.NewTicker(ms(s.settings().CommitIntervalCommitLog))
	defer interval.Stop()
	var last time.Time
	l := s.log
	for {
		cfg := s.settings()
		minPages := int64(cfg.CommitCommitLogLeastPages)
		if now := time.Now(); now.Sub(last) >= ms(cfg.CommitCommitLogThoroughInterval) {
			minPages, last = 0, now
		}
		if s.commitDue(minPages) {
			if err := l.commitAll(); err != nil {
				s.logAppendError(fmt.Errorf("copy messages from memory to the commit log, will try again: %w", err))
			} else {
				last = time.Now()
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-interval.C:
			interval.Reset(ms(cfg.CommitIntervalCommitLog))
		case <-l.pool.wakeup.Arm(true):
		}
	}
}

// commitDue reports whether enough pages are to be copied, or the end of a file.
func (s *Store) commitDue(minPages int64) bool {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	from, to := l.writeOffset.Load(), l.stagedOffset
	return to > from && (minPages <= 0 || to>>12-from>>12 >= minPages || from/l.fileSize != to/l.fileSize)
}
