package store

import (
	"fmt"
	"time"
)

// Truncate removes everything after end from a replica: records, and their units and
// index entries. The bytes are kept aside, in the folder cut. A record has to begin
// or end at end, or the error is ErrDiverged. If Truncate fails half-way, the store
// takes nothing more until it is opened again. While dispatch waits for space on the
// disk it fails at once, and may be called again: the cleaner, which makes the space,
// needs the locks.
func (s *Store) Truncate(end int64) error {
	c := s.cleaner
	c.mu.Lock()
	defer c.mu.Unlock()
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	if !s.dispatcher.mu.lockUnlessBlocked() {
		return errDispatchBlocked
	}
	defer s.dispatcher.mu.Unlock()
	s.log.syncMu.Lock()
	defer s.log.syncMu.Unlock()
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.truncate(end)
}

func (s *Store) truncate(end int64) error {
	l := s.log
	for l.writing {
		l.writeDone.Wait()
	}
	switch wrote := l.writeOffset.Load(); {
	case s.truncateFailed.Load():
		return *s.fatalErr.Load()
	case l.mode.Load() != modeSlave || l.closed:
		return l.notSlaveError()
	case end == wrote:
		return nil
	case end > wrote || end < l.minOffset():
		return fmt.Errorf("%w: %d, the log has %d to %d", ErrDiverged, end, l.minOffset(), wrote)
	}
	if _, whole := l.StoreTimeAt(end); !whole && end%l.fileSize != 0 && end != l.framing.lastCompleteEnd(l.writeOffset.Load()) && !l.isEndOfFileAt(end) {
		return fmt.Errorf("%w: %d", ErrDiverged, end)
	}
	if err := s.dropSpareNow(); err != nil {
		return err
	}
	if err := s.rollBackCheckpoint(end); err != nil {
		return err
	}
	c := &truncatedTail{s: s, end: end, reason: "A new master did not have what follows, so the log ends there and goes on with what the master has."}
	if err := c.saveDiverged(); err != nil {
		return err
	}
	if err := s.truncateAll(c); err != nil {
		// Half of it is done, and only recovery can do the rest.
		s.fail(fmt.Errorf("cut off what the master does not have: %w", err))
		s.truncateFailed.Store(true)
		return err
	}
	return nil
}

// truncateAll makes c.end the end of log, queues and index.
func (s *Store) truncateAll(c *truncatedTail) error {
	l, end := s.log, c.end
	if err := l.truncate(end, c.removeSegment); err != nil {
		return err
	}
	if gate := s.confirmOffset.Load(); gate != NoLimit {
		s.confirmOffset.Store(min(gate, end)) // what comes instead is not confirmed yet
	}
	l.framing, l.stagedOffset = recordFraming{next: end}, end
	l.flushed.Store(min(l.flushed.Load(), end))
	s.dispatcher.rewind(end)
	return s.truncateQueues(end)
}

// isEndOfFileAt reports whether a file of the log ends in a blank from an offset on.
func (l *commitLog) isEndOfFileAt(at int64) (blank bool) {
	l.view(at, l.writeOffset.Load(), func(b []byte) {
		blank = isEndOfFile(b)
	})
	return blank
}

// rollBackCheckpoint takes back what the checkpoint vouches for past end. Its times go back to
// the beginning of that file: by another master's clock, the records that come next may
// have been stored earlier than those before them.
func (s *Store) rollBackCheckpoint(end int64) error {
	base := end / s.log.fileSize * s.log.fileSize
	stored, _ := s.log.StoreTimeAt(base)
	s.checkpoint.update(func(t *checkpointData) {
		t.logTime, t.queueTime = min(t.logTime, stored), min(t.queueTime, stored)
		t.clampOffsets(end, end)
	})
	s.log.writeTime.Store(min(s.log.writeTime.Load(), stored))
	s.dispatcher.setTime(min(s.dispatcher.storeTime.Load(), stored))
	return s.checkpoint.write()
}

// dropSpareNow deletes the file made ahead, which would be after a gap, and makes
// that durable.
func (s *Store) dropSpareNow() error {
	l := s.log
	if spare := l.takeSpare(); spare != nil {
		l.discard(spare)
	}
	for _, dir := range l.paths.write {
		if err := s.fs.SyncDir(dir); err != nil {
			return fmt.Errorf("truncate commit log: %w", err)
		}
	}
	return nil
}

// truncateQueues takes the records from end on out of queues and index.
func (s *Store) truncateQueues(end int64) error {
	err := s.queues.each(func(q *queue) error {
		if q.maxPhys <= end {
			return nil
		}
		return q.truncateFromPhys(end)
	})
	if err != nil {
		return fmt.Errorf("truncate consume queues: %w", err)
	}
	if s.index != nil {
		if err := s.index.Truncate(end, s.dispatcher.offset.Load()); err != nil {
			return fmt.Errorf("truncate index: %w", err)
		}
	}
	return nil
}

// saveDiverged keeps what another master does not have, and says so.
func (c *truncatedTail) saveDiverged() error {
	began, progress := time.Now(), c.s.progress
	progress.began = began // it says something if this takes long
	progress.lastLogged.Store(0)
	if err := c.scan(); err != nil || len(c.parts) == 0 {
		return err
	}
	dir := c.s.newTruncatedDir(c.end)
	if err := c.copyTo(dir); err != nil {
		return fmt.Errorf("%d messages after offset %d, which the master does not have, cannot be kept aside in %s: %w; make room", c.records, c.end, dir, err)
	}
	c.s.logger.Warn("records that the master does not have were cut off the log", "offset", c.end, "bytes", c.bytes, "messages", c.records,
		"from", formatMillis(c.first), "to", formatMillis(c.last), "kept", dir, "took", time.Since(began))
	return nil
}

// truncate makes end the end of the log: later files are removed, newest first,
// and the rest of its file is made zero.
func (l *commitLog) truncate(end int64, remove func(*segment) error) error {
	files := *l.files.Load()
	n := len(files)
	for ; n > 1 && files[n-1].base > end; n-- {
		if err := remove(files[n-1]); err != nil {
			return fmt.Errorf("truncate commit log: %w", err)
		}
		files[n-1].release()
	}
	kept := files[:n:n]
	l.files.Store(&kept)
	l.writeOffset.Store(end)
	last := kept[n-1]
	last.preallocatedTo = 0 // those written ahead go with the rest
	if end < last.end() {
		if err := last.file.PunchHole(end-last.base, last.end()-end); err != nil {
			return fmt.Errorf("truncate commit log: %w", err)
		}
	}
	// What was cut must not come back after records that are yet to come.
	if err := last.file.Sync(); err != nil {
		return fmt.Errorf("flush truncated commit log: %w", err)
	}
	return nil
}
