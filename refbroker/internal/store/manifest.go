package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// manifestFile lists the consume queue files, so that recovery notices deleted and damaged files. Without the manifest, such
// files would look like a shorter or an expired queue, or like messages with other tags: consumers would skip messages, and a
// master would assign offsets again. Java has no counterpart.
//
// The manifest is written before the checkpoint's queueOffset advances. A listed file must therefore exist as long as its
// first record is in the log and before that offset: truncation lowers the offset first, and expiry removes the record first.
// Only DeleteTopic has to invalidate the manifest. The manifest is also rewritten after units have been removed. A crash
// before the rewrite only makes recovery rebuild the affected file needlessly.
const manifestFile = "consumeQueueManifest"

// manifestEntry is one file of a queue.
type manifestEntry struct {
	Topic       string `json:"topic"`
	Queue       int32  `json:"queueId"`
	Base        int64  `json:"file"`        // byte offset that names the file
	FirstRecord int64  `json:"firstRecord"` // physical offset of the file's first unexpired record
	Units       int64  `json:"units"`       // how many of the file's units the checkpoint covers
	CRC         uint32 `json:"crc"`         // CRC-32 of the covered units
}

type manifest struct {
	Files []manifestEntry `json:"files"`
}

// writeManifest lists the units of the records before a physical offset, which must be durable. The caller holds flushMu.
func (s *Store) writeManifest(before int64) error {
	var entries []manifestEntry
	for _, q := range s.queues.all() {
		q.mu.RLock()
		files := slices.Clone(q.files)
		q.mu.RUnlock()

		end, err := q.countBefore(before)
		if err != nil {
			return fmt.Errorf("write %s: %w", manifestFile, err)
		}

		for _, f := range files {
			e, err := q.summarize(f, end)
			if err != nil {
				return fmt.Errorf("write %s: %w", manifestFile, err)
			}
			if e.FirstRecord < before {
				entries = append(entries, e)
			}
		}
	}

	if slices.Equal(entries, s.manifest) {
		return nil
	}
	if err := jsonfile.SaveBytes(s.fs, s.path(manifestFile), protocol.Marshal(&manifest{entries})); err != nil {
		return err
	}

	s.manifest = entries
	return nil
}

// refreshManifest rewrites the manifest after recovery or a truncation has lowered the checkpoint's queueOffset, so that the
// manifest lists only what the checkpoint covers.
func (s *Store) refreshManifest() {
	if len(s.manifest) > 0 {
		s.logRetryable(s.writeManifest(s.checkpoint.current().queueOffset))
	}
}

// countBefore returns the number of the first unit whose record is not before a physical offset.
func (q *queue) countBefore(phys int64) (int64, error) {
	end := q.end.Load()
	if last, err := q.unit(end - 1); end == q.firstUnit() || (err == nil && last.phys < phys) {
		return end, nil
	}
	n, _, err := q.search(func(u unit) bool { return !u.blank() && u.phys >= phys })
	return n, err
}

// summarize returns the manifest's entry for the units of f before end. It reads only the units that the file's cached
// summary does not cover.
func (q *queue) summarize(f *cqFile, end int64) (e manifestEntry, err error) {
	first := f.base / q.unitSize
	units := min(max(end-first, 0), q.unitsPerFile())
	e = manifestEntry{Topic: q.topic, Queue: q.id, Base: f.base, FirstRecord: math.MaxInt64}
	if known := f.summary.Load(); known != nil && known.Units <= units {
		e = *known
	}

	if e.FirstRecord == math.MaxInt64 || e.FirstRecord < q.log.minOffset() {
		if e.FirstRecord, err = q.firstRecordIn(f); err != nil {
			return e, err
		}
	}

	if e.CRC, err = q.checksum(e.CRC, first+e.Units, first+units); err != nil {
		return e, err
	}

	e.Units = units
	f.summary.Store(&e)
	return e, nil
}

// checksum adds the units from n up to end to a CRC-32.
func (q *queue) checksum(crc uint32, n, end int64) (uint32, error) {
	buf := make([]byte, min(end-n, 4096)*q.unitSize)
	for n < end {
		b, err := q.readUnits(buf[:min(int64(len(buf)), (end-n)*q.unitSize)], n)
		if err != nil {
			return 0, err
		}
		crc = crc32.Update(crc, crc32.IEEETable, b)
		n += int64(len(b)) / q.unitSize
	}

	return crc, nil
}

// firstRecordIn returns the physical offset of the first unexpired record that has its unit in f, or math.MaxInt64.
func (q *queue) firstRecordIn(f *cqFile) (int64, error) {
	n := f.base / q.unitSize
	end := min(n+q.unitsPerFile(), q.end.Load())
	if !q.kind.batch {
		n = max(n, q.min.Load())
	}
	if n >= end {
		return math.MaxInt64, nil
	}

	u, err := q.unit(n)
	return u.phys, err
}

// invalidateManifest deletes the manifest if the manifest lists a topic. Unlike rewriting, deleting also works on a full
// disk. The next full flush writes a new manifest. The caller holds flushMu.
func (s *Store) invalidateManifest(topic string) error {
	if !slices.ContainsFunc(s.manifest, func(e manifestEntry) bool { return e.Topic == topic }) {
		return nil
	}

	for _, name := range []string{manifestFile + ".bak", manifestFile} {
		if err := vfs.IgnoreNotExist(s.fs.Remove(s.path(name))); err != nil {
			return err
		}
	}

	s.manifest = nil
	return s.fs.SyncDir(s.cfg.StorePathRootDir)
}

// checkManifest returns the physical offset from which the log must be dispatched again to restore the deleted files of the
// manifest, or math.MaxInt64. It empties the queues that have lost their first file, and marks the queues whose files do not
// match their checksums as damaged.
func (r *recovery) checkManifest() (int64, error) {
	s, from := r.store, int64(math.MaxInt64)
	err := jsonfile.Load(s.fs, s.logger, s.path(manifestFile), func(m *manifest) { s.manifest = m.Files })
	if errors.Is(err, vfs.ErrRepairable) {
		s.logger.Warn("file ignored", "file", s.path(manifestFile), "err", err)
	} else if err != nil {
		return 0, err
	}

	var headless []*queue
	for _, e := range s.manifest {
		q := s.queues.find(e.Topic, e.Queue)
		if q != nil && q.fileIndex(e.Base) >= 0 {
			if err := q.verifyFile(e); err != nil {
				return 0, err
			}
			continue
		}

		if e.FirstRecord < s.log.minOffset() || e.FirstRecord >= r.checkpoint.durableOffset() {
			continue
		}

		s.logger.Warn("a consume queue file is missing: rebuilding it from the commit log",
			"topic", e.Topic, "queue", e.Queue, "file", fileName(e.Base))
		from = min(from, e.FirstRecord)
		if q != nil && e.Base < q.firstUnit()*q.unitSize {
			headless = append(headless, q)
			from = s.log.minOffset()
		}
	}

	if from == math.MaxInt64 {
		return from, nil
	}
	if err := r.replayFrom(from); err != nil {
		return 0, err
	}

	for _, q := range headless {
		q.maxPhys = 0
		q.damage = nil
		if err := q.truncate(0); err != nil {
			return 0, err
		}
	}

	return from, nil
}

// verifyFile compares a file with the checksum in its manifest entry. If they differ, it marks the queue as damaged from the
// start of that file on.
func (q *queue) verifyFile(e manifestEntry) error {
	first := e.Base / q.unitSize
	crc, err := q.checksum(0, first, first+min(e.Units, q.unitsPerFile()))
	if err != nil || (q.damage != nil && q.damage.at <= first) {
		return err
	}
	if crc == e.CRC {
		q.files[q.fileIndex(e.Base)].summary.Store(&e)
		return nil
	}

	oldEnd := max(q.end.Load(), first+e.Units)
	if q.damage != nil {
		oldEnd = max(oldEnd, q.damage.oldEnd)
	}

	end, err := q.trimDangling(min(first, q.end.Load()))
	if err != nil {
		return err
	}

	q.damage = &queueDamage{end, oldEnd}
	return q.setEnd(end)
}
