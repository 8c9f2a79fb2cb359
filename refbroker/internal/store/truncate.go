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
	c := s.clean
	c.mu.Lock()
	defer c.mu.Unlock()
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if !s.dispatch.mu.enter() {
		return errInsists
	}
	defer s.dispatch.mu.Unlock()
	s.log.syncing.Lock()
	defer s.log.syncing.Unlock()
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.truncate(end)
}

func (s *Store) truncate(end int64) error {
	l := s.log
	for l.writing {
		l.turn.Wait()
	}
	switch wrote := l.wrote.Load(); {
	case s.halfCut.Load():
		return *s.broken.Load()
	case l.mode.Load() != copying || l.closed:
		return l.refuses()
	case end == wrote:
		return nil
	case end > wrote || end < l.min():
		return fmt.Errorf("%w: %d, the log has %d to %d", ErrDiverged, end, l.min(), wrote)
	}
	if _, whole := l.StoreTimeAt(end); !whole && end%l.fileSize != 0 && end != l.records.whole(l.wrote.Load()) && !l.blankAt(end) {
		return fmt.Errorf("%w: %d", ErrDiverged, end)
	}
	if err := s.dropSpareNow(); err != nil {
		return err
	}
	if err := s.vouchUpTo(end); err != nil {
		return err
	}
	c := &cutting{s: s, end: end, why: "A new master did not have what follows, so the log ends there and goes on with what the master has."}
	if err := c.keepDiverged(); err != nil {
		return err
	}
	if err := s.cutOff(c); err != nil {
		// Half of it is done, and only recovery can do the rest.
		s.fail(fmt.Errorf("cut off what the master does not have: %w", err))
		s.halfCut.Store(true)
		return err
	}
	return nil
}

// cutOff makes c.end the end of log, queues and index.
func (s *Store) cutOff(c *cutting) error {
	l, end := s.log, c.end
	if err := l.truncate(end, c.remove); err != nil {
		return err
	}
	if gate := s.gate.Load(); gate != NoLimit {
		s.gate.Store(min(gate, end)) // what comes instead is not confirmed yet
	}
	l.records, l.staged = boundary{next: end}, end
	l.flushed.Store(min(l.flushed.Load(), end))
	s.dispatch.goBack(end)
	return s.truncateQueues(end)
}

// blankAt reports whether a file of the log ends in a blank from an offset on.
func (l *commitLog) blankAt(at int64) (blank bool) {
	l.view(at, l.wrote.Load(), func(b []byte) {
		blank = isEndOfFile(b)
	})
	return blank
}

// vouchUpTo takes back what the checkpoint vouches for past end. Its times go back to
// the beginning of that file: by another master's clock, the records that come next may
// have been stored earlier than those before them.
func (s *Store) vouchUpTo(end int64) error {
	base := end / s.log.fileSize * s.log.fileSize
	stored, _ := s.log.StoreTimeAt(base)
	s.times.update(func(t *checkpointTimes) {
		t.physic, t.logics = min(t.physic, stored), min(t.logics, stored)
		t.cut(end, end)
	})
	s.log.wroteTime.Store(min(s.log.wroteTime.Load(), stored))
	s.dispatch.setTime(min(s.dispatch.time.Load(), stored))
	return s.times.write()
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
		return q.cut(end)
	})
	if err != nil {
		return fmt.Errorf("truncate consume queues: %w", err)
	}
	if s.index != nil {
		if err := s.index.Truncate(end, s.dispatch.at.Load()); err != nil {
			return fmt.Errorf("truncate index: %w", err)
		}
	}
	return nil
}

// keepDiverged keeps what another master does not have, and says so.
func (c *cutting) keepDiverged() error {
	began, progress := time.Now(), c.s.progress
	progress.began = began // it says something if this takes long
	progress.spoke.Store(0)
	if err := c.survey(); err != nil || len(c.parts) == 0 {
		return err
	}
	dir := c.s.cutDir(c.end)
	if err := c.copyTo(dir); err != nil {
		return fmt.Errorf("%d messages after offset %d, which the master does not have, cannot be kept aside in %s: %w; make room", c.records, c.end, dir, err)
	}
	c.s.logger.Warn("records that the master does not have were cut off the log", "offset", c.end, "bytes", c.bytes, "messages", c.records,
		"from", timeText(c.first), "to", timeText(c.last), "kept", dir, "took", time.Since(began))
	return nil
}

// truncate makes end the end of the log: later files are removed, newest first,
// and the rest of its file is made zero.
func (l *commitLog) truncate(end int64, remove func(*logFile) error) error {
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
	l.wrote.Store(end)
	last := kept[n-1]
	last.blocks = 0 // those written ahead go with the rest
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
