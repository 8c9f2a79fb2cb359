package store

import (
	"context"
	"time"
)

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
