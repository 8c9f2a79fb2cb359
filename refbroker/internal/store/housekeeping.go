package store

import (
	"context"
	"time"
)

// housekeeping flushes consume queues and index, and writes the checkpoint.
func (s *Store) housekeeping(ctx context.Context) {
	queues := time.NewTicker(ms(s.live().FlushIntervalConsumeQueue))
	defer queues.Stop()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	thorough := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-second.C:
			s.noteConfirmed(s.onlyConfirmed)
			s.warn(s.times.write())
			s.warn(s.writeIndex(false))
		case <-queues.C:
			cfg := s.live()
			queues.Reset(ms(cfg.FlushIntervalConsumeQueue))
			full := time.Since(thorough) >= ms(cfg.FlushConsumeQueueThoroughInterval)
			if full {
				thorough = time.Now()
			}
			s.flushQueues(full)
		}
	}
}

// warn logs what housekeeping will try again.
func (s *Store) warn(err error) {
	if err != nil {
		s.logger.Warn("housekeeping", "err", err)
	}
}

func (s *Store) writeIndex(slots bool) error {
	if s.index == nil {
		return nil
	}
	if !s.dispatch.mu.enter() {
		return errInsists
	}
	defer s.dispatch.mu.Unlock()
	return s.index.Write(slots)
}

// flushQueues makes consume queues durable: those with enough new pages, or,
// with full, all of them and the index. Only the latter moves the checkpoint,
// whose times must not be ahead of the disk.
func (s *Store) flushQueues(full bool) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if s.broken.Load() != nil {
		return
	}
	least := s.live().FlushConsumeQueueLeastPages
	if full {
		least = 0
	}
	storeTime, dispatched := s.dispatch.time.Load(), s.dispatch.at.Load()
	if err := s.queues.sync(least); err != nil {
		s.fail(err)
		return
	}
	if !full {
		return
	}
	if s.index != nil {
		if err := s.writeIndex(false); err != nil {
			s.warn(err)
			return
		}
		if err := s.index.Sync(); err != nil {
			s.fail(err)
			return
		}
	}
	if s.broken.Load() != nil {
		return // a sync beside this one has failed, after which those here succeed
	}
	s.times.update(func(t *checkpointTimes) {
		t.logics, t.units = storeTime, dispatched
		if s.index != nil {
			t.index = max(t.index, s.index.LastFullTime())
		}
	})
}
