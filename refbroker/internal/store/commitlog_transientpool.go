package store

import (
	"context"
	"fmt"
	"math"
	"time"

	"rmqbench/refbroker/internal/task"
)

// transientPool implements transientStorePoolEnable (Java: TransientStorePool and CommitRealTimeService). A
// message is acknowledged once it is staged in memory, and commitLoop writes it to the log later. Readers see
// only what has been written. As in Java, this is the only mode in which killing the process loses acknowledged
// messages: the messages that were staged during the last commitIntervalCommitLog.
//
// Java has transientStorePoolSize buffers of one segment each, one for every segment that is being written or
// was created in advance. Here memory is allocated on demand, but buffers are counted as Java would.
type transientPool struct {
	size         int  // buffers
	fastFail     bool // fail a roll if no buffer is free
	maxBytes     int64
	wakeOnAppend bool
	wakeup       task.Signal
	err          error // of the last commit; guarded by the append lock
}

const maxFreePooledBatches = 128

// usePool enables the pool. It must be called before Start.
func (l *commitLog) usePool(cfg *Config) {
	l.pool = &transientPool{
		size:         cfg.TransientStorePoolSize,
		fastFail:     cfg.FastFailIfNoBufferInStorePool,
		maxBytes:     int64(cfg.TransientStorePoolSize) * cfg.MappedFileSizeCommitLog,
		wakeOnAppend: cfg.WakeCommitWhenPutMessage,
		wakeup:       task.NewSignal(),
	}
	l.maxFree = maxFreePooledBatches
}

func (p *transientPool) countAppend(l *commitLog, began time.Time, res *PutResult) {
	l.counts.add(1, int64(res.Count), int64(res.Size), began)
	if p.wakeOnAppend {
		p.wakeup.Notify()
	}
}

// buffersUsed counts the segments that are not fully committed, and the spare.
func (l *commitLog) buffersUsed() int {
	segments := *l.segments.Load()
	used := 1
	for i := len(segments) - 1; i >= 0 && segments[i].end() > l.writeOffset.Load(); i-- {
		used++
	}
	return used
}

// FreeBuffers returns the number of free buffers in the transient store pool; 0 means that producers outrun the
// disk. Without transientStorePoolEnable it returns math.MaxInt32, as in Java.
func (s *Store) FreeBuffers() int {
	p := s.log.pool
	if p == nil {
		return math.MaxInt32
	}
	return max(p.size-s.log.buffersUsed(), 0)
}

// UncommittedBytes returns the bytes in the transient store pool that are not yet written to the log, and
// whether the pool is enabled.
func (s *Store) UncommittedBytes() (n int64, pooled bool) {
	l := s.log
	if l.pool == nil {
		return 0, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stagedOffset - l.writeOffset.Load(), true
}

// MaxAppended is MaxPhysical, but includes the records in the transient store pool.
func (s *Store) MaxAppended() int64 {
	l := s.log
	if l.pool == nil {
		return s.MaxPhysical()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stagedOffset
}

// commitAll writes all staged records to the log.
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

// commitLoop commits at Java's intervals until ctx is done.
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
				s.logAppendError(fmt.Errorf("commit the transient store pool, will retry: %w", err))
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

// commitDue reports whether enough pages are staged, or the end of a segment.
func (s *Store) commitDue(minPages int64) bool {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()

	from := l.writeOffset.Load()
	to := l.stagedOffset
	hasEnoughPages := minPages <= 0 || to>>12-from>>12 >= minPages
	endsSegment := from/l.fileSize != to/l.fileSize
	return to > from && (hasEnoughPages || endsSegment)
}
