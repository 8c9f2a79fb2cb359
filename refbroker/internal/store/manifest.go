package store

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"rmqbench/refbroker/internal/vfs"
)

// manifestFile lists the consume queue files, so that recovery notices deleted ones. Their absence alone would look
// like a shorter or an expired queue: consumers would skip messages, and a master would assign offsets again. Java
// has no counterpart.
//
// The manifest is written before the checkpoint's queueOffset advances. A listed file must therefore exist as long as
// its first record is in the log and before that offset: truncation lowers the offset first, and expiry removes the
// record first. Only DeleteTopic has to invalidate the manifest.
const manifestFile = "consumeQueueManifest"

// manifestEntry is one file of a queue.
type manifestEntry struct {
	Topic       string `json:"topic"`
	Queue       int32  `json:"queueId"`
	Base        int64  `json:"file"`        // its name
	FirstRecord int64  `json:"firstRecord"` // physical offset
}

// writeManifest lists the files that have units of records before a physical offset. The caller holds flushMu.
func (s *Store) writeManifest(before int64) error {
	var entries []manifestEntry
	for _, q := range s.queues.all() {
		q.mu.RLock()
		files := slices.Clone(q.files)
		q.mu.RUnlock()
		for _, f := range files {
			phys, err := q.firstRecordIn(f)
			if err != nil {
				return fmt.Errorf("write %s: %w", manifestFile, err)
			}
			if phys < before {
				entries = append(entries, manifestEntry{q.topic, q.id, f.base, phys})
			}
		}
	}
	if slices.Equal(entries, s.manifest) {
		return nil
	}
	text, err := json.Marshal(entries)
	if err == nil {
		err = vfs.WriteFile(s.fs, s.path(manifestFile), text, true)
	}
	if err == nil {
		err = s.fs.SyncDir(s.cfg.StorePathRootDir)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", manifestFile, err)
	}
	s.manifest = entries
	return nil
}

// firstRecordIn returns the physical offset of the first unexpired record that has its unit in f, or math.MaxInt64.
func (q *queue) firstRecordIn(f *cqFile) (int64, error) {
	if known := f.firstRecord.Load(); known != nil && *known >= q.log.minOffset() {
		return *known, nil
	}
	n := f.base / q.unitSize
	end := min(n+q.unitsPerFile(), q.end.Load())
	if !q.kind.batch {
		n = max(n, q.min.Load())
	}
	if n >= end {
		return math.MaxInt64, nil
	}
	u, err := q.unit(n)
	if err == nil {
		f.firstRecord.Store(&u.phys)
	}
	return u.phys, err
}

// invalidateManifest deletes the manifest if it lists a topic, which works on a full disk too. The next full flush
// writes a new one. The caller holds flushMu.
func (s *Store) invalidateManifest(topic string) error {
	if !slices.ContainsFunc(s.manifest, func(e manifestEntry) bool { return e.Topic == topic }) {
		return nil
	}
	if err := vfs.IgnoreNotExist(s.fs.Remove(s.path(manifestFile))); err != nil {
		return err
	}
	s.manifest = nil
	return s.fs.SyncDir(s.cfg.StorePathRootDir)
}

// findDeletedFiles returns the physical offset from which the log must be dispatched again to restore the deleted
// files of the manifest, or math.MaxInt64. It empties the queues that have lost their first file.
func (r *recovery) findDeletedFiles() (int64, error) {
	s, from := r.s, int64(math.MaxInt64)
	text, err := vfs.ReadFile(s.fs, s.path(manifestFile))
	if err != nil {
		return from, vfs.IgnoreNotExist(err)
	}
	if err := json.Unmarshal(text, &s.manifest); err != nil {
		s.logger.Warn("file ignored", "file", s.path(manifestFile), "err", err)
		s.manifest = nil
	}
	var headless []*queue
	for _, e := range s.manifest {
		q := s.queues.find(e.Topic, e.Queue)
		if e.FirstRecord < s.log.minOffset() || e.FirstRecord >= r.checkpoint.durableOffset() || q != nil && q.fileIndex(e.Base) >= 0 {
			continue
		}
		s.logger.Warn("a consume queue file is missing: rebuilding it from the commit log",
			"topic", e.Topic, "queue", e.Queue, "file", fileName(e.Base))
		from = min(from, e.FirstRecord)
		if q != nil && e.Base < q.firstUnit()*q.unitSize {
			headless, from = append(headless, q), s.log.minOffset()
		}
	}
	if from == math.MaxInt64 {
		return from, nil
	}
	if err := r.replayFrom(from); err != nil {
		return 0, err
	}
	for _, q := range headless {
		q.maxPhys, q.damage = 0, nil
		if err := q.truncate(0); err != nil {
			return 0, err
		}
	}
	return from, nil
}
