package store

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Truncate removes a slave's records after end, with their units and index entries, and saves the bytes in the
// directory cut. It returns ErrDiverged unless end is a record boundary. A failure halfway is fatal for the
// store. While dispatch waits for disk space, Truncate fails at once and may be retried, because the cleaner
// needs the same locks.
func (s *Store) Truncate(end int64) error {
	// A truncation changes every part of the store, so it takes all their locks, in the order of the package comment.
	s.cleaner.mu.Lock()
	defer s.cleaner.mu.Unlock()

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

	return s.truncateLocked(end)
}

// truncateLocked is Truncate for a caller that holds the locks.
func (s *Store) truncateLocked(end int64) error {
	// The writer releases the append lock during its write, so holding the lock does not exclude it.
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
		return fmt.Errorf("%w: %d is outside the log, which spans %d to %d", ErrDiverged, end, l.minOffset(), wrote)
	}

	if err := s.checkBoundary(end); err != nil {
		return err
	}

	s.truncations++ // a repair that is under way must not write its records any more
	if err := s.dropSpareNow(); err != nil {
		return err
	}

	// The checkpoint is lowered before any record is removed. After a crash in between, recovery would otherwise take the missing
	// records for damage to durable data.
	if err := s.rollBackCheckpoint(end); err != nil {
		return err
	}

	// Nothing has been removed yet, so the caller may retry if there is no room to save the tail.
	tail := &truncatedTail{store: s, end: end, reason: "The new master did not have the later records, so its own replace them."}
	if err := tail.saveDiverged(); err != nil {
		return err
	}

	if err := s.truncateAll(tail); err != nil {
		// Only recovery can finish a partial truncation.
		s.fail(fmt.Errorf("truncate the records that the master does not have: %w", err))
		s.truncateFailed.Store(true)
		return err
	}

	s.refreshManifest()
	return nil
}

// checkBoundary returns ErrDiverged if a physical offset is inside an intact record. Damage may hide a boundary.
func (s *Store) checkBoundary(offset int64) error {
	seg := s.log.findSegment(offset)
	defer seg.release()

	if _, whole := seg.storeTimeAt(offset); whole {
		return nil
	}
	if around, err := s.recordAround(seg, offset); err == nil && around.from != offset {
		return fmt.Errorf("%w: %d", ErrDiverged, offset)
	}
	return nil
}

// truncateAll makes t.end the end of the log, the queues and the index.
func (s *Store) truncateAll(t *truncatedTail) error {
	l := s.log
	end := t.end

	// The log comes first. After a crash, recovery removes the units and index entries that point past its end.
	if err := l.truncate(end, t.removeSegment); err != nil {
		return err
	}

	// The records that will replace the tail are not confirmed, durable or dispatched yet, so no offset may stay beyond end.
	if confirmed := s.confirmOffset.Load(); confirmed != NoLimit {
		s.confirmOffset.Store(min(confirmed, end))
	}
	l.partial = nil
	l.stagedOffset = end
	s.promotedEnd.Store(0)
	l.flushed.Store(min(l.flushed.Load(), end))
	s.dispatcher.rewind(end)

	return s.truncateQueues(end)
}

// rollBackCheckpoint lowers the checkpoint to end. The checkpoint's times go back to the start of that segment, because the
// next records carry another master's clock and may be older than the records before them.
func (s *Store) rollBackCheckpoint(end int64) error {
	base := end / s.log.fileSize * s.log.fileSize
	stored, _ := s.log.StoreTimeAt(base)
	s.checkpoint.update(func(cp *checkpointData) {
		cp.logTime = min(cp.logTime, stored)
		cp.queueTime = min(cp.queueTime, stored)
		cp.clampOffsets(end, end)
	})

	s.log.writeTime.Store(min(s.log.writeTime.Load(), stored))
	s.dispatcher.setTime(min(s.dispatcher.storeTime.Load(), stored))
	return s.checkpoint.write()
}

// dropSpareNow durably deletes the spare segment, which would otherwise follow a gap.
func (s *Store) dropSpareNow() error {
	l := s.log
	if spare := l.takeSpare(); spare != nil {
		spare.release()
	}
	if err := l.removeUnused(l.FileEnd()); err != nil {
		return fmt.Errorf("truncate commit log: %w", err)
	}
	return nil
}

// truncateQueues removes the records at or after end from the queues and the index.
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

// saveDiverged saves and logs the tail that the new master does not have.
func (t *truncatedTail) saveDiverged() error {
	began := time.Now()
	progress := t.store.progress
	progress.began = began // logs progress if this takes long
	progress.lastLogged.Store(0)
	if err := t.findParts(); err != nil || len(t.parts) == 0 {
		return err
	}

	dir := t.store.newTruncatedDir(t.end)
	if err := t.copyTo(dir); err != nil {
		return fmt.Errorf("%d messages after offset %d, which the master does not have, cannot be saved in %s: %w; "+
			"free some disk space", t.records, t.end, dir, err)
	}

	t.store.logger.Warn("truncated records that the master does not have", "offset", t.end, "bytes", t.bytes, "messages", t.records,
		"from", formatMillis(t.firstTime), "to", formatMillis(t.lastTime), "kept", dir, "took", time.Since(began))
	return nil
}

// truncatedDir holds whatever recovery, Truncate or Repair removes from the log, in one directory for each removal:
//
//	cut/<UTC time>-<new end of the log>/
//	    README.txt               what was removed, and why
//	    commitlog/<offset>       log bytes from that offset; a wholly removed segment is moved here
//	    consumequeue, index, …   directories whose commit log was missing
//
// No broker reads this directory. Java leaves such bytes in place to be overwritten.
const truncatedDir, truncatedTimeLayout = "cut", "20060102T150405.000Z"

// Limits on the saved tails. The newest tail is exempt from these limits, but all tails expire after fileReservedTime.
const (
	maxTruncatedDirs  = 16
	maxTruncatedBytes = 4 << 30
)

// truncatedTail is the part of the log after a new end. It is saved in truncatedDir before commitLog.truncate
// removes it.
type truncatedTail struct {
	store  *Store
	end    int64  // new end of the log
	reason string // for README.txt

	parts               []truncatedPart
	bytes               int64
	records             int64 // readable records
	firstTime, lastTime int64 // their earliest and latest store time, ms
}

// truncatedPart is the part of a truncatedTail that lies in one segment.
type truncatedPart struct {
	segment  *segment
	begin    int64  // offset in the file
	from, to int64  // range of the nonzero bytes
	movedTo  string // destination, if the whole segment is removed
}

// findParts finds the nonzero bytes after the end of the log, and counts the records in them.
func (t *truncatedTail) findParts() error {
	progress := t.store.progress
	progress.begin("scanning past the end of the log", "byte", max(t.store.log.FileEnd()-t.end, 0))

	for _, seg := range *t.store.log.segments.Load() {
		if seg.end() <= t.end {
			continue
		}

		progress.set(max(seg.base-t.end, 0))
		part := truncatedPart{segment: seg, begin: max(t.end-seg.base, 0)}
		var err error
		if part.from, part.to, err = usedRange(seg, part.begin); err != nil {
			return err
		}

		if part.from < part.to {
			t.parts = append(t.parts, part)
			t.bytes += part.to - part.from
			t.countRecords(part)
		}
	}

	return nil
}

// usedRange returns the range of a segment's nonzero bytes, starting at file offset at.
func usedRange(seg *segment, at int64) (from, to int64, _ error) {
	const (
		step  = 4 << 10 // bytes that are compared with zeros at a time
		ahead = 1 << 20 // bytes that are touched at a time
	)

	touched := at
	for at = vfs.NextData(seg.file, at, seg.size); at < seg.size; {
		if at >= touched {
			touched = min(at+ahead, seg.size)
			if err := seg.touch(seg.base+at, seg.base+touched); err != nil {
				return 0, 0, err
			}
		}

		chunk := seg.data[at:min(at+step, touched)]
		if bytes.Equal(chunk, zeros[:len(chunk)]) {
			at = vfs.NextData(seg.file, at+int64(len(chunk)), seg.size)
			continue
		}

		used := bytes.TrimRight(chunk, "\x00")
		if to == 0 {
			from = at + int64(len(chunk)-len(bytes.TrimLeft(chunk, "\x00")))
		}

		to = at + int64(len(used))
		at += int64(len(chunk))
	}

	return from, to, nil
}

// magicPrefix is the common prefix of the records' magic codes.
var magicPrefix = []byte{0xDA, 0xA3, 0x20}

// countRecords searches for records at every byte position. A record's own physical offset confirms a match.
func (t *truncatedTail) countRecords(part truncatedPart) {
	b := part.segment.data[:part.to]
	for at := max(part.begin, part.from-protocol.OffMagic); ; { // the length before the magic code may begin with zeros
		i := bytes.Index(b[at:], magicPrefix)
		if i < 0 {
			return
		}

		start := at + int64(i) - protocol.OffMagic
		at += int64(i) + 1
		if start < part.begin {
			continue
		}

		record := recordAt(part.segment.data[start:], part.segment.base+start)
		if record == nil {
			continue
		}

		var m protocol.Message
		if _, err := protocol.DecodeMessage(record, &m); err != nil || !m.VerifyBody() {
			continue
		}

		if t.records == 0 {
			t.firstTime = m.StoreTimestamp
		}
		t.records++
		t.firstTime = min(t.firstTime, m.StoreTimestamp)
		t.lastTime = max(t.lastTime, m.StoreTimestamp)

		// The search resumes after the record, whose body may imitate further records.
		at = min(start+int64(len(record)), part.to)
	}
}

// saveDamaged saves and logs the tail that recovery truncates. After a clean shutdown no append can have been
// torn, so any tail is logged as an error.
func (t *truncatedTail) saveDamaged(clean bool) error {
	if err := t.findParts(); err != nil || len(t.parts) == 0 {
		return err
	}

	s := t.store
	dir := s.newTruncatedDir(t.end)

	// Whole messages must not be destroyed without a copy. A torn record alone is not worth failing the start.
	if err := t.copyTo(dir); err != nil {
		if t.records > 0 {
			return fmt.Errorf("the log is damaged at offset %d (%s), and the %d readable messages after it "+
				"cannot be saved in %s: %w; free some disk space or repair the directory, and restart",
				t.end, t.endFile(), t.records, dir, err)
		}
		s.logger.Error("cannot save the truncated bytes", "dir", dir, "err", err)
	}

	log := s.logger.Warn
	if clean || t.records > 0 {
		log = s.logger.Error
	}

	msg := "truncated an incomplete record at the end of the log"
	if t.records > 0 {
		msg = "MESSAGES WERE TRUNCATED: the log is damaged, and the readable records after the damage were removed"
	}

	log(msg, "file", t.endFile(), "offset", t.end, "bytes", t.bytes, "readable", t.records,
		"from", formatMillis(t.firstTime), "to", formatMillis(t.lastTime), "kept", dir)
	return nil
}

// newTruncatedDir returns the path for saving a tail that starts at end.
func (s *Store) newTruncatedDir(end int64) string {
	return s.path(truncatedDir, time.Now().UTC().Format(truncatedTimeLayout)+"-"+fileName(end))
}

// endFile returns the path of the segment in which the log ends.
func (t *truncatedTail) endFile() string {
	for _, seg := range *t.store.log.segments.Load() {
		if seg.base <= t.end && t.end < seg.end() {
			return seg.path
		}
	}
	return "the end of the log"
}

func formatMillis(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).Format("2006-01-02T15:04:05.000Z07:00")
}

// copyTo saves the tail in dir, durably.
func (t *truncatedTail) copyTo(dir string) error {
	fsys := t.store.fs
	log := filepath.Join(dir, "commitlog")
	if err := fsys.MkdirAll(log); err != nil {
		return err
	}
	if err := writeSparseFile(fsys, filepath.Join(dir, "README.txt"), []byte(t.readme())); err != nil {
		return err
	}

	for i := range t.parts {
		part := &t.parts[i]
		if part.segment.base > t.end {
			part.movedTo = filepath.Join(log, fileName(part.segment.base)) // removeSegment moves the file
			continue
		}

		to := filepath.Join(log, fileName(part.segment.base+part.from))
		if err := writeSparseFile(fsys, to, part.segment.data[part.from:part.to]); err != nil {
			return err
		}
	}

	// Each directory up to the store's root may be new. The copy is durable only when all their entries are.
	for _, d := range []string{log, dir, filepath.Dir(dir), filepath.Dir(filepath.Dir(dir))} {
		if err := fsys.SyncDir(d); err != nil {
			return err
		}
	}

	t.store.deleteOldTails(0)
	return nil
}

func (t *truncatedTail) readme() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Truncated from the end of the commit log on %s.\n\n", time.Now().Format(time.RFC3339))
	fmt.Fprintf(&b, "At offset %d (%s): %s\n", t.end, t.endFile(), t.reason)
	fmt.Fprintf(&b, "It was followed by %d nonzero bytes, with %d readable records", t.bytes, t.records)
	if t.records > 0 {
		fmt.Fprintf(&b, ", stored from %s to %s", formatMillis(t.firstTime), formatMillis(t.lastTime))
	}

	b.WriteString(".\n\nThe files in commitlog are named by the offset of their first byte. Consumers do not receive these\n" +
		"messages. If you need them, read them from here and send them again; then delete this directory.\n")
	return b.String()
}

// writeSparseFile writes and syncs a new file, leaving holes for runs of zeros.
func writeSparseFile(fsys vfs.FS, path string, b []byte) error {
	f, err := fsys.Create(path)
	if err != nil {
		return err
	}

	err = f.Truncate(int64(len(b)))
	const step = len(zeros)
	for at := 0; err == nil && at < len(b); at += step {
		chunk := b[at:min(at+step, len(b))]
		if !bytes.Equal(chunk, zeros[:len(chunk)]) {
			_, err = f.WriteAt(chunk, int64(at))
		}
	}

	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// moveOrphanedDirs moves the queues and the index of a missing commit log into truncatedDir. Java deletes them.
func (s *Store) moveOrphanedDirs() error {
	var orphans []string
	for _, dir := range append(s.queues.dirs(), s.path("index")) {
		if treeSize(s.fs, dir) > 0 {
			orphans = append(orphans, dir)
		}
	}

	if len(orphans) == 0 {
		return nil
	}

	cut := s.newTruncatedDir(0)
	if err := s.fs.MkdirAll(cut); err != nil {
		return err
	}

	for _, dir := range orphans {
		if err := s.fs.Rename(dir, filepath.Join(cut, filepath.Base(dir))); err != nil {
			return err
		}
	}

	s.logger.Error("THE COMMIT LOG IS GONE: its directory is empty, so the consume queues and the index were moved away; "+
		"if the log is elsewhere, stop the broker and set storePathCommitLog", "log", s.cfg.StorePathCommitLog, "kept", cut)
	return errors.Join(s.fs.SyncDir(filepath.Dir(cut)), s.fs.SyncDir(s.cfg.StorePathRootDir))
}

// savedTail is a directory in truncatedDir.
type savedTail struct {
	dir     string
	created time.Time
	bytes   int64
}

// savedTails lists the saved tails, newest first.
func (s *Store) savedTails() []savedTail {
	entries, err := s.fs.ReadDir(s.path(truncatedDir))
	if err != nil {
		return nil // there are none
	}

	var all []savedTail
	for _, e := range entries {
		dir := s.path(truncatedDir, e.Name())
		at, _, _ := strings.Cut(e.Name(), "-")
		made, err := time.Parse(truncatedTimeLayout, at)
		if err == nil && e.IsDir() {
			all = append(all, savedTail{dir, made, treeSize(s.fs, dir)})
		}
	}

	slices.Reverse(all)
	return all
}

// deleteOldTails enforces the limits on saved tails and, unless age is 0, deletes the tails that are older than age.
func (s *Store) deleteOldTails(age time.Duration) {
	var total int64
	for i, tail := range s.savedTails() {
		total += tail.bytes
		hasExpired := age > 0 && time.Since(tail.created) >= age
		exceedsLimits := i > 0 && (i >= maxTruncatedDirs || total > maxTruncatedBytes)
		if !hasExpired && !exceedsLimits {
			continue
		}

		if err := vfs.RemoveAll(s.fs, tail.dir); err != nil {
			s.logger.Warn("cannot delete a saved tail of the log", "dir", tail.dir, "err", err)
			continue
		}
		s.logger.Info("deleted a saved tail of the log", "dir", tail.dir, "bytes", tail.bytes)
	}
}

// treeSize returns the total length of the files below path.
func treeSize(fsys vfs.FS, path string) int64 {
	info, err := fsys.Stat(path)
	if err != nil {
		return 0
	}
	if !info.IsDir() {
		return info.Size()
	}

	entries, _ := fsys.ReadDir(path) // an unreadable directory counts as empty
	var n int64
	for _, e := range entries {
		n += treeSize(fsys, filepath.Join(path, e.Name()))
	}

	return n
}

// removeSegment durably deletes a segment, or moves it into the saved tail.
func (t *truncatedTail) removeSegment(seg *segment) error {
	fsys := t.store.fs
	i := slices.IndexFunc(t.parts, func(p truncatedPart) bool { return p.segment == seg && p.movedTo != "" })
	if i >= 0 {
		to := t.parts[i].movedTo
		err := fsys.Rename(seg.path, to)
		if err == nil {
			return errors.Join(fsys.SyncDir(filepath.Dir(to)), fsys.SyncDir(filepath.Dir(seg.path)))
		}
		if !errors.Is(err, syscall.EXDEV) {
			return err
		}

		// storePathCommitLog is on another file system than the store's root, so the segment has to be copied.
		if err := writeSparseFile(fsys, to, seg.data); err != nil {
			return err
		}
	}

	if err := fsys.Remove(seg.path); err != nil {
		return err
	}

	// A crash may persist unsynced removals in any order, which could leave a gap in the log.
	return fsys.SyncDir(filepath.Dir(seg.path))
}
