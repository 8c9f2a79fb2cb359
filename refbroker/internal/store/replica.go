package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"rmqbench/refbroker/protocol"
)

// A store may be a replica: its log is a copy, byte for byte, of a master's log.
// It takes no messages then, only what Replicate brings, in pieces that end
// anywhere. Dispatch takes only whole records, so queues and index of the copy are
// like the master's. The next offset of each queue, which only a master hands out, is
// set again when the store leads.

// Errors of replicas.
var (
	// ErrSlave says that the store follows a master, and takes no messages.
	ErrSlave = errors.New("the store follows a master")
	// ErrOffsetMismatch says that replicated bytes do not begin where the log ends.
	ErrOffsetMismatch = errors.New("not the next bytes of the log")
	// ErrNotRecords says that replicated bytes are no records.
	ErrNotRecords = errors.New("no records of a commit log")
	// ErrDiverged says that the log cannot be cut off at an offset.
	ErrDiverged = errors.New("no record begins there")
)

// The modes of a log say what it takes.
const (
	modeMaster   int32 = iota // messages
	modeDraining              // nothing, until the messages that it took are written
	modeSlave                 // the bytes of a master's log
)

// NoLimit is the confirmed offset that lets consumers see all there is.
const NoLimit = math.MaxInt64

// OnGrowth has f called whenever the log has grown, whoever wrote to it. f must be
// quick. nil ends the calls.
func (s *Store) OnGrowth(f func()) {
	if f == nil {
		s.onGrowth.Store(nil)
		return
	}
	s.onGrowth.Store(&f)
}

// SetConfirmOffset lets dispatch, and with it consumers, see the log up to end. What was
// dispatched already stays visible. Unless Options.Confirmed is set the store begins
// with Everything.
func (s *Store) SetConfirmOffset(end int64) {
	if s.confirmOffset.Swap(end) < end {
		s.dispatcher.wakeup.Notify()
	}
}

// LogFileSize is mappedFileSizeCommitLog, which all replicas have to share.
func (s *Store) LogFileSize() int64 { return s.log.fileSize }

// StoppedCleanly reports whether the store was opened after a clean stop and with the whole log
// that its checkpoint recorded, so that it lacks nothing that it once had.
func (s *Store) StoppedCleanly() bool { return s.stoppedCleanly }

// KeepAbortFile has Close keep the abort file, because nobody has verified since Open that the
// log lacks nothing. Call it before Close.
func (s *Store) KeepAbortFile() { s.keepAbortFile = true }

// Root is storePathRootDir.
func (s *Store) Root() string { return s.cfg.StorePathRootDir }

// View is a piece of the log; its bytes may be read until Release.
type View struct {
	Bytes []byte
	file  *segment
}

// Release gives the bytes back.
func (v *View) Release() {
	if v.file != nil {
		v.file.release()
	}
	*v = View{}
}

// View returns up to most bytes of the log from an offset on, all from one file. The
// view is empty if the log ends there or begins later.
func (s *Store) View(offset int64, limit int) View {
	end := min(s.log.writeOffset.Load(), offset+int64(limit))
	if offset < 0 || offset >= end {
		return View{}
	}
	f := s.log.find(offset)
	if f == nil {
		return View{}
	}
	end = min(end, f.end())
	return View{f.data[offset-f.base : end-f.base : end-f.base], f}
}

// BecomeSlave makes the store a replica. What was appended before is in the log when
// it returns.
func (s *Store) BecomeSlave() error {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mode.Load() == modeSlave {
		return nil
	}
	l.mode.Store(modeDraining)
	if err := l.drain(); err != nil {
		return fmt.Errorf("stop taking messages: %w", err) // the next Follow goes on here
	}
	l.framing = recordFraming{next: l.writeOffset.Load()}
	l.mode.Store(modeSlave)
	return nil
}

// BecomeMaster ends Follow: it cuts off half a record at the end of the log, brings
// everything before it into the queues, and lets the store take messages. The log
// that a master begins with counts as confirmed. begin is told where it ends, before
// any message is added; if begin fails, the store still follows.
func (s *Store) BecomeMaster(ctx context.Context, begin func(end int64) error) error {
	if s.log.mode.Load() == modeMaster {
		return begin(s.log.writeOffset.Load())
	}
	if s.truncateFailed.Load() {
		return *s.fatalErr.Load()
	}
	if err := s.BecomeSlave(); err != nil { // it may have failed the first time
		return err
	}
	if err := s.truncatePartialRecord(); err != nil {
		return fmt.Errorf("cut off half a record: %w", err)
	}
	s.SetConfirmOffset(NoLimit)
	if err := s.dispatchAll(ctx); err != nil {
		return fmt.Errorf("bring the log into the queues: %w", err)
	}
	if err := begin(s.log.writeOffset.Load()); err != nil {
		return err
	}
	s.dispatcher.mu.Lock()
	defer s.dispatcher.mu.Unlock()
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range s.queues.all() {
		q.next = q.max.Load()
	}
	l.storeTime = s.dispatcher.storeTime.Load()
	l.stagedOffset = l.writeOffset.Load()
	l.writeTime.Store(l.storeTime)
	l.mode.Store(modeMaster)
	return nil
}

// dispatchAll brings all of the log into queues and index.
func (s *Store) dispatchAll(ctx context.Context) error {
	for s.syncMode && s.log.flushed.Load() < s.log.writeOffset.Load() { // what is not durable is not dispatched
		if err := s.Flush(); err != nil && (s.fatalErr.Load() != nil || ctx.Err() != nil) {
			return err
		}
	}
	s.dispatcher.drain(ctx)
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if at, end := s.dispatcher.offset.Load(), s.log.writeOffset.Load(); at < end {
		return fmt.Errorf("it stopped at %d, and the log ends at %d", at, end)
	}
	return nil
}

// mayEndInRecord reports whether the log, or what is confirmed of it, may end within a record.
func (s *Store) mayEndInRecord() bool {
	return s.log.mode.Load() != modeMaster || s.confirmOffset.Load() != NoLimit
}

// setDispatchedTime tells the store time of a dispatched record. A replica knows no later one.
func (l *commitLog) setDispatchedTime(storeTime int64) {
	if l.mode.Load() == modeSlave {
		l.writeTime.Store(storeTime)
	}
}

// truncatePartialRecord takes half a record off the end of the log.
func (s *Store) truncatePartialRecord() error {
	s.dispatcher.mu.Lock()
	defer s.dispatcher.mu.Unlock()
	l := s.log
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.writing {
		l.writeDone.Wait()
	}
	wrote := l.writeOffset.Load()
	end := l.framing.lastCompleteEnd(wrote)
	if end >= wrote {
		return nil
	}
	f := l.find(end)
	if f == nil {
		return fmt.Errorf("commit log has no offset %d", end)
	}
	defer f.release()
	if err := zeroRange(f.file, end-f.base, wrote-end); err != nil {
		return err
	}
	if err := f.file.Sync(); err != nil {
		s.fail(err)
		return err
	}
	s.checkpoint.update(func(t *checkpointData) { t.clampOffsets(end, end) })
	if err := s.checkpoint.write(); err != nil {
		return err
	}
	l.framing = recordFraming{next: end}
	l.writeOffset.Store(end)
	l.stagedOffset = end
	l.flushed.Store(min(l.flushed.Load(), end))
	s.dispatcher.rewind(end)
	return nil
}

// Replicate writes bytes of a master's log that begin at an offset: the end of the
// log, or, while the log has never had a record, the beginning of any file of the
// master's. The error is ErrOffsetMismatch or ErrNotRecords, with nothing written, or says why
// the bytes could not be written. One goroutine at a time may call it.
func (s *Store) Replicate(at int64, b []byte) error {
	if err := s.fatalErr.Load(); err != nil {
		return *err
	}
	if s.log.writeOffset.Load() == 0 && at > 0 {
		if err := s.beginAt(at); err != nil {
			return err
		}
	}
	for len(b) > 0 {
		n, err := s.log.replicate(at, b)
		if err != nil {
			return err
		}
		at, b = at+n, b[n:]
	}
	return nil
}

// beginAt has a log without records begin at another file than the first one.
func (s *Store) beginAt(at int64) error {
	if at%s.log.fileSize != 0 {
		return fmt.Errorf("%w: a log begins at the beginning of a file of %d bytes, not at %d; set mappedFileSizeCommitLog to the master's", ErrOffsetMismatch, s.log.fileSize, at)
	}
	s.dispatcher.mu.Lock()
	defer s.dispatcher.mu.Unlock()
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mode.Load() != modeSlave || l.closed {
		return l.notSlaveError()
	}
	files := *l.files.Load()
	l.files.Store(&[]*segment{})
	for _, f := range files {
		l.discard(f)
	}
	if err := s.dropSpareNow(); err != nil {
		return err
	}
	s.dispatcher.offset.Store(at)
	l.framing = recordFraming{next: at}
	l.flushed.Store(at)
	l.stagedOffset = at
	l.writeOffset.Store(at)
	return nil
}

// notSlaveError says why a log takes no replicated bytes.
func (l *commitLog) notSlaveError() error {
	if l.closed {
		return ErrClosed
	}
	return errors.New("the store does not follow a master")
}

// replicate writes those of the bytes that lie in one file, and returns how many.
func (l *commitLog) replicate(at int64, b []byte) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.writing {
		l.writeDone.Wait()
	}
	if l.mode.Load() != modeSlave || l.closed {
		return 0, l.notSlaveError()
	}
	if wrote := l.writeOffset.Load(); at != wrote {
		return 0, fmt.Errorf("%w: they begin at %d, and the log ends at %d", ErrOffsetMismatch, at, wrote)
	}
	f, err := l.fileFor(at)
	if err != nil {
		return 0, err
	}
	b = b[:min(int64(len(b)), f.end()-at)]
	records := l.framing
	if err := records.advance(at, b, f.end()); err != nil {
		return 0, err
	}
	l.writing = true
	l.mu.Unlock()
	if err = l.write(f, b, at); err == nil {
		l.writeOffset.Store(at + int64(len(b)))
		l.onWrite()
		l.preallocate(f, at+int64(len(b)))
	}
	l.mu.Lock()
	l.writing = false
	l.writeDone.Broadcast()
	if err != nil {
		return 0, err
	}
	l.framing, l.stagedOffset = records, at+int64(len(b))
	return int64(len(b)), nil
}

// fileFor returns the file that takes the byte at the end of the log.
func (l *commitLog) fileFor(at int64) (*segment, error) {
	files := *l.files.Load()
	if n := len(files); n > 0 && at < files[n-1].end() {
		return files[n-1], nil
	}
	f, err := l.nextFile(at)
	if err == nil {
		l.addSegment(f)
	}
	return f, err
}

// recordFraming follows the records in bytes that come in pieces: of each it looks at
// length and magic code.
type recordFraming struct {
	start int64 // of the record that next is the end of
	next  int64 // where a record begins
	head  [blankSize]byte
	have  int // bytes of head that have come
}

// lastCompleteEnd returns the end of the last record that has come as a whole.
func (r *recordFraming) lastCompleteEnd(wrote int64) int64 {
	if r.next > wrote {
		return r.start
	}
	return r.next
}

// advance goes through b, which lies at an offset in a file that ends at fileEnd.
func (r *recordFraming) advance(at int64, b []byte, fileEnd int64) error {
	end := at + int64(len(b))
	for r.next+int64(r.have) < end {
		r.have += copy(r.head[r.have:], b[r.next+int64(r.have)-at:])
		if r.have < len(r.head) {
			return nil
		}
		size := int64(binary.BigEndian.Uint32(r.head[:]))
		magic := binary.BigEndian.Uint32(r.head[protocol.OffMagic:])
		if !isValidLength(magic, size, fileEnd-r.next) {
			return fmt.Errorf("%w: at %d there are length %d and magic code %#x, with %d bytes to the end of the file; "+
				"if mappedFileSizeCommitLog is not the master's, set it so and delete this store", ErrNotRecords, r.next, size, magic, fileEnd-r.next)
		}
		r.start, r.next, r.have = r.next, r.next+size, 0
	}
	return nil
}

// isValidLength reports whether a record or a blank may have a length where a file has so
// many bytes left.
func isValidLength(magic uint32, size, left int64) bool {
	switch magic {
	case protocol.MagicBlank:
		return size == left
	case protocol.MagicV1, protocol.MagicV2:
		return size >= protocol.OffBornHost && size <= left
	}
	return false
}
