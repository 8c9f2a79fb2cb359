package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// blankSize is what a file of the log keeps free after its last record: the length of
// the rest and protocol.MagicBlank.
const blankSize = 8

// commitLog is the file sequence of all records (Java's CommitLog).
//
// One writer at a time, see group.go; readers take no lock. That is safe because
//   - bytes before wrote never change, and wrote moves only after they are written;
//   - files is replaced, never changed in place;
//   - a file's mapping lives as long as somebody holds a reference.
type commitLog struct {
	fs          vfs.FS
	logger      *slog.Logger
	paths       *logPaths
	fileSize    int64
	onSyncError func(error) // a sync failed: nothing may be believed any more

	files          atomic.Pointer[[]*segment] // by offset, without gaps
	writeOffset    atomic.Int64               // end of the last record that was written
	writeTime      atomic.Int64               // its store time; moves after wrote
	flushed        atomic.Int64               // the log is durable up to here
	writeStartedAt atomic.Int64               // since when a write is under way, ms since 1970, 0 when none is
	onWrite        func()                     // wrote has moved
	clock          func() time.Time
	mode           atomic.Int32 // leading, draining or copying, see replica.go; changes with mu held

	syncMu          sync.Mutex // held while the log is flushed or shortened
	mu              sync.Mutex
	writeDone       sync.Cond // a write is over
	closed          bool
	framing         recordFraming // of the master's bytes, while copying
	stagedOffset    int64         // end of the last record that has its place, see group.go
	storeTime       int64         // of that record
	pending         []*writeBatch
	writing         bool
	drains          int // how many wait until nothing is staged
	free            []*writeBatch
	maxFree         int
	preallocEnabled bool           // blocks are written ahead of the records, see ahead.go
	pool            *transientPool // of transientStorePoolEnable, or nil
	tornBytes       int64          // bytes after wrote that a failed write may have left; only the leader uses it
	counts          putCounts
	spare           chan *segment // the next file, made ahead; nil before start
	spareRequests   chan int64    // asks for the file at an offset
	sparePending    bool          // an answer will come on spare
	stopped         <-chan struct{}
}

// isEndOfFile reports whether b starts with the blank record that ends a file of the log.
func isEndOfFile(b []byte) bool {
	return len(b) >= blankSize && binary.BigEndian.Uint32(b[protocol.OffMagic:]) == protocol.MagicBlank
}

func newCommitLog(cfg *Config, fsys vfs.FS, logger *slog.Logger) *commitLog {
	l := &commitLog{
		fs: fsys, logger: logger, paths: newLogPaths(cfg), fileSize: cfg.MappedFileSizeCommitLog, onWrite: func() {}, clock: time.Now,
		maxFree: maxFreeBatches,
	}
	l.writeDone.L = &l.mu
	l.files.Store(&[]*segment{})
	return l
}

// load maps the files that are there. A last file of length 0 is what a crash
// between creating and sizing it leaves; any other wrong length is an error.
func (l *commitLog) load() error {
	for _, dir := range l.paths.write {
		if err := vfs.MakeDirs(l.fs, dir); err != nil {
			return fmt.Errorf("make commit log folder: %w", err)
		}
	}
	found, err := findFiles(l.fs, l.fileSize, "mappedFileSizeCommitLog", l.paths.all()...)
	if err != nil {
		return fmt.Errorf("load commit log: %w", err)
	}
	var files []*segment
	defer func() { l.files.Store(&files) }() // also after an error, so that close releases them
	for i, file := range found {
		var f *segment
		switch {
		case file.empty:
			err = file.sizeError(0, l.fileSize, "mappedFileSizeCommitLog")
		case i > 0 && file.base != found[i-1].base+l.fileSize:
			err = gapError(found[i-1], file, l.fileSize)
		default:
			f, err = openSegment(l.fs, filepath.Dir(file.path), file.base, l.fileSize)
		}
		if err != nil {
			return fmt.Errorf("load commit log: %w", err)
		}
		files = append(files, f)
	}
	return nil
}

func (l *commitLog) minOffset() int64 {
	if files := *l.files.Load(); len(files) > 0 {
		return files[0].base
	}
	return 0
}

// find returns the file that holds an offset, with a reference for the caller, or nil.
func (l *commitLog) find(offset int64) *segment {
	files := *l.files.Load()
	if len(files) == 0 || offset < files[0].base {
		return nil
	}
	i := (offset - files[0].base) / l.fileSize
	if i >= int64(len(files)) || !files[i].acquire() {
		return nil
	}
	return files[i]
}

// encodedRecords are records ready for the log except for their offsets and store time.
type encodedRecords struct {
	bytes      []byte
	starts     []int        // where each record but the first begins; nil for a single one
	hasPropCRC bool         // some records end with a checksum
	props      *offsetProps // still to be added to a single record; nil for none
}

// write puts b at an offset of the log. What a failed write may have left is
// remembered, and zeroed before anything else is written: half a record after a whole
// one must not come back as a message.
func (l *commitLog) write(f *segment, b []byte, at int64) error {
	if l.tornBytes > 0 {
		if err := l.clearTornWrite(f, at); err != nil {
			return err
		}
	}
	if _, err := f.file.WriteAt(b, at-f.base); err != nil {
		l.tornBytes = max(l.tornBytes, int64(len(b)))
		_ = l.clearTornWrite(f, at) // or before the next write
		return fmt.Errorf("write commit log: %w", err)
	}
	return nil
}

// clearTornWrite zeroes what a failed write may have left at an offset, durably: a loss of
// power must not mix it with the next record there.
func (l *commitLog) clearTornWrite(f *segment, at int64) error {
	if err := zeroRange(f.file, at-f.base, min(l.tornBytes, f.end()-at)); err != nil {
		return fmt.Errorf("clear what a failed write left in the commit log: %w", err)
	}
	if err := f.file.Sync(); err != nil {
		err = fmt.Errorf("flush commit log after a failed write: %w", err)
		l.onSyncError(err)
		return err
	}
	l.tornBytes = 0
	return nil
}

// zeroRange makes a range read as zeros, if need be by writing them: a message
// that was refused must not come back with the next start.
func zeroRange(f vfs.File, off, n int64) error {
	err := f.PunchHole(off, n)
	if err == nil {
		return nil
	}
	for n > 0 {
		k := min(n, int64(len(zeros)))
		if _, e := f.WriteAt(zeros[:k], off); e != nil {
			return errors.Join(err, e)
		}
		off, n = off+k, n-k
	}
	return nil
}

func (l *commitLog) addSegment(f *segment) {
	files := *l.files.Load()
	grown := append(files[:len(files):len(files)], f)
	l.files.Store(&grown)
	if l.spareRequests != nil && !l.sparePending {
		l.sparePending = true
		l.spareRequests <- f.end()
	}
}

// createFileError marks that the next file of the log could not be made.
type createFileError struct{ error }

func (e createFileError) Unwrap() error { return e.error }

// nextFile returns the file at base: the one made ahead, or made now.
func (l *commitLog) nextFile(base int64) (*segment, error) {
	if spare := l.takeSpare(); spare != nil {
		if spare.base == base {
			return spare, nil
		}
		l.discard(spare)
	}
	f, err := openSegment(l.fs, l.paths.dir(base, l.fileSize), base, l.fileSize)
	if err != nil {
		return nil, createFileError{fmt.Errorf("make commit log file: %w", err)}
	}
	// A crash must not lose this file and keep the one after it.
	if err := l.syncDirEntry(f); err != nil {
		f.release()
		return nil, err
	}
	return f, nil
}

// takeSpare returns the file made ahead, nil if there is none. It waits for one that
// was asked for, unless the store stops.
func (l *commitLog) takeSpare() *segment {
	if !l.sparePending {
		return nil
	}
	l.sparePending = false
	select {
	case f := <-l.spare:
		return f
	default:
	}
	select {
	case f := <-l.spare:
		return f
	case <-l.stopped:
		return nil
	}
}

// returnSpare takes back a file that was not needed after all. A spare after it is
// deleted first: the files have no gap at any time.
func (l *commitLog) returnSpare(f *segment) {
	if l.spare == nil {
		l.discard(f)
		return
	}
	if next := l.takeSpare(); next != nil {
		l.discard(next)
	}
	select {
	case <-l.stopped: // the one after it may still come
		f.release()
	default:
		l.sparePending = true
		l.spare <- f
	}
}

// discard deletes a file that nothing was written to: if it is needed later, it may
// belong in another of several folders.
func (l *commitLog) discard(f *segment) {
	f.release()
	if err := l.fs.Remove(f.path); err != nil {
		l.logger.Warn("commit log file made ahead stays", "err", err)
	}
}

// startSpares has the next file made ahead of need until stop is closed.
func (l *commitLog) startSpares(stop <-chan struct{}, done *sync.WaitGroup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stagedOffset = l.writeOffset.Load()
	l.writeTime.Store(l.storeTime)
	l.spare, l.spareRequests, l.stopped = make(chan *segment, 1), make(chan int64, 1), stop
	l.sparePending = true
	base := l.writeOffset.Load()
	if files := *l.files.Load(); len(files) > 0 {
		base = files[len(files)-1].end()
	}
	l.spareRequests <- base
	done.Go(func() { l.serveSpares(stop) })
}

func (l *commitLog) serveSpares(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case base := <-l.spareRequests:
			f, err := openSegment(l.fs, l.paths.dir(base, l.fileSize), base, l.fileSize)
			if err != nil {
				l.logger.Warn("cannot make the next commit log file ahead", "err", err)
			}
			ahead := err == nil && f.acquire()
			l.spare <- f
			if ahead {
				_ = l.syncDirEntry(f) // an error stops the store
				f.release()
			}
		}
	}
}

// syncDirEntry makes the directory entry of a new file durable before a flush needs it.
func (l *commitLog) syncDirEntry(f *segment) error {
	err := f.sync(l.fs)
	if err != nil {
		err = fmt.Errorf("flush new commit log file: %w", err)
		l.onSyncError(err)
	}
	return err
}

// dropSpare deletes the file made ahead, at a clean stop.
func (l *commitLog) dropSpare() {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case f := <-l.spare:
		l.sparePending = false
		if f != nil {
			l.discard(f)
		}
	default:
	}
}

// sync makes the log durable up to end.
func (l *commitLog) sync(end int64) error {
	from := l.flushed.Load()
	for _, f := range *l.files.Load() {
		if f.end() <= from || f.base >= end || !f.acquire() {
			continue
		}
		err := f.sync(l.fs)
		f.release()
		if err != nil {
			return fmt.Errorf("flush commit log: %w", err)
		}
	}
	l.flushed.Store(end)
	return nil
}

func (f *segment) sync(fsys vfs.FS) error {
	if err := f.file.Sync(); err != nil {
		return err
	}
	if f.dirSynced.Load() {
		return nil
	}
	if err := fsys.SyncDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	f.dirSynced.Store(true)
	return nil
}

// position returns the end of the log, and the store time of its last record or
// of one before it.
func (l *commitLog) position() (end, storeTime int64) {
	storeTime = l.writeTime.Load()
	return l.writeOffset.Load(), storeTime
}

// view calls f with the bytes from an offset to limit or to the end of the
// file, and reports whether there are any.
func (l *commitLog) view(offset, limit int64, f func(b []byte)) bool {
	if offset < 0 || offset >= limit {
		return false
	}
	file := l.find(offset)
	if file == nil {
		return false
	}
	defer file.release()
	f(file.data[offset-file.base : min(limit, file.end())-file.base])
	return true
}

func (l *commitLog) close() {
	for _, f := range *l.files.Swap(&[]*segment{}) {
		f.release()
	}
}

// hasRecord reports whether a unit points to a record. If the record has expired it says
// yes.
func (l *commitLog) hasRecord(u unit) bool {
	if u.blank() || u.phys < l.minOffset() {
		return true
	}
	if !u.valid() {
		return false
	}
	f := l.find(u.phys)
	if f == nil {
		return false
	}
	defer f.release()
	if u.end() > f.end() || f.touch(u.phys, u.end()) != nil {
		return false
	}
	return isRecord(f.data[u.phys-f.base:u.end()-f.base], u) ||
		f.touchRecord(u.end(), f.end()) == nil && startsRecord(f.data[u.end()-f.base:], u.end()) // it is the record that is damaged
}

// FileEnd is the end of the last file of the log.
func (l *commitLog) FileEnd() int64 {
	files := *l.files.Load()
	if len(files) == 0 {
		return 0
	}
	return files[len(files)-1].end()
}

// isEndOfFileAt reports whether a file of the log ends in a blank from an offset on.
func (l *commitLog) isEndOfFileAt(at int64) (blank bool) {
	l.view(at, l.writeOffset.Load(), func(b []byte) {
		blank = isEndOfFile(b)
	})
	return blank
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

// MinPhysical returns where the commit log begins.
func (s *Store) MinPhysical() int64 { return s.log.minOffset() }

// MaxPhysical returns where the commit log ends.
func (s *Store) MaxPhysical() int64 { return s.log.writeOffset.Load() }

// LastStoreTime returns the store time of the last message that was appended or
// recovered, ms.
func (s *Store) LastStoreTime() int64 {
	_, t := s.log.position()
	return t
}

// Store times are those of the clock: delays count from them, consumers and
// queries search by them. They follow the clock when it is set back, as Java's do.
// Within ClockSlack they stand still instead, which keeps them in order when
// another master leads whose clock is a little behind.

// ClockSlack is how far store times may be ahead of the clock.
const ClockSlack = time.Second

// nextStoreTime returns the store time of the next record, ms. mu is held.
func (l *commitLog) nextStoreTime(now time.Time) int64 {
	t := now.UnixMilli()
	if l.storeTime-t > ClockSlack.Milliseconds() {
		l.logger.Warn("the clock was set back, and store times with it", "offset", l.stagedOffset, "from", formatMillis(l.storeTime), "to", formatMillis(t))
		return t
	}
	return max(l.storeTime, t)
}

// SYNC_FLUSH flushes after every few records, and an fdatasync is two to four
// times as fast where it finds the file's blocks allocated and written before:
// it has no change of the file's own structure to make durable as well. So the
// writer of the log writes zeros a little ahead of the records. It is the only
// writer, which is why nothing can come between; and zeros are what a file of
// the log holds after its end anyway, so that neither readers nor recovery see
// a difference. Java has warmMapedFileEnable, which writes whole files ahead.
const (
	preallocPage     = 4096
	preallocChunk    = 1 << 20   // bytes written ahead at a time
	preallocLowWater = 256 << 10 // when fewer than these are left, the next chunk is written
	// preallocMaxDirty is the most bytes waiting for a flush with which writing ahead pays:
	// with more, the bytes cost more time than the blocks.
	preallocMaxDirty = 192 << 10
)

var zeros [preallocChunk]byte

const preallocFailed = "cannot write ahead in the commit log: flushes will take longer"

// preallocate makes sure that the blocks of f after end, the end of the log, have been
// written. Only the log's writer may call it. A failure harms no record; it is not
// tried again on this file.
func (l *commitLog) preallocate(f *segment, end int64) {
	if !l.preallocEnabled || end+preallocLowWater <= f.preallocatedTo || end-l.flushed.Load() > preallocMaxDirty {
		return
	}
	from := max(f.preallocatedTo, (end+preallocPage-1)/preallocPage*preallocPage)
	to := min(from+preallocChunk, f.end())
	if from >= to {
		return
	}
	f.preallocatedTo = to
	if _, err := f.file.WriteAt(zeros[:to-from], from-f.base); err != nil {
		f.preallocatedTo = f.end()
		l.logger.Warn(preallocFailed, "err", err)
	}
}
