// Package compact keeps, of the messages of one queue, the newest one with each key. That
// is what stays of a topic with cleanup.policy=COMPACTION when the commit log expires.
//
// The files are those of a Java broker (its CompactionLog and SparseConsumeQueue). They come
// in pairs, which have the same name in two folders:
//
//	compactionLog/TOPIC/QUEUE/00000000000000000000  records, as in the commit log
//	compactionCq/TOPIC/QUEUE/00000000000000000000   a unit for each record: where it is
//
// New messages go to the last pair. Compact goes through the others. It reads the keys of
// the messages that are new since the last time, and writes what is still wanted into new
// files, which then take the place of the old ones. Messages keep their queue offsets.
//
// # A crash at any moment
//
//   - A record is durable before its unit is written, so a unit never points to nothing.
//   - New files are written in subfolders named new. Once they are durable, a file named switch says
//     which files they replace. Open does the rest of a switch that a crash interrupted, and
//     removes new files without it.
//   - While there is a file switch, no Java broker reads the queue: it would find old and
//     new files mixed.
//
// # Files of the package
//
//	log.go      a log: adding messages, and reading them
//	compact.go  keeping the newest
//	switch.go   replacing files; java.go: the rest of what a Java broker was replacing
//	writer.go   how records get into files; segment.go: a pair of files, and its format
//	open.go     what does not belong in a folder; measure.go: what is in its files
package compact

import (
	"errors"
	"log/slog"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/protocol"
)

// ErrClosed says that a log was closed.
var ErrClosed = errors.New("compacted queue is closed")

// Log holds the compacted messages of one queue. It keeps no file open.
//
// One goroutine adds messages while others read, and one compacts. The locks are taken in
// the order in which they stand here.
type Log struct {
	files Dirs
	log   *slog.Logger

	compactMu    sync.Mutex   // held while the files before the last pair are rewritten
	interrupters atomic.Int32 // how many want that lock at once, so that Compact gives up
	closed       atomic.Bool

	addMu   sync.Mutex // guards the three below
	tail    writer
	added   int64 // the queue offset after the last message that Add took
	keyless int   // messages without KEYS since the last Flush

	filesMu sync.RWMutex // held shared while files are read, and alone while they are replaced, which may take long

	mu       sync.RWMutex // guards the three below
	segments []segment    // replaced, never changed in place
	next     int64        // the queue offset after the last message that Flush made durable
	fatalErr error        // a switch that failed halfway: the next Open does the rest
}

// Next returns the queue offset after the last message that the log has taken for good.
func (l *Log) Next() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.next
}

// First returns the queue offset of the first message, -1 if there is none.
func (l *Log) First() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segments) == 0 {
		return -1
	}
	return l.segments[0].first
}

// Add takes the next record of the queue. A reader finds it after Flush. Add leaves out a
// record that it had before, and as in Java one without KEYS. After an error the record may
// be added again.
func (l *Log) Add(record []byte) error {
	var m protocol.Message
	if _, err := protocol.DecodeMessage(record, &m); err != nil {
		return err
	}
	l.addMu.Lock()
	defer l.addMu.Unlock()
	if l.closed.Load() {
		return ErrClosed
	}
	if m.QueueOffset < l.added {
		return nil
	}
	switch {
	case keysOf(&m) == "":
		l.keyless++
	case !l.files.fitsInFile(len(record)):
		l.log.Error("A MESSAGE WILL EXPIRE: it is too long for the files of its compacted topic, see compactionMappedFileSize",
			"topic", m.Topic, "queue", m.QueueID, "offset", m.QueueOffset, "bytes", len(record))
	default:
		if err := l.tail.add(&m, record); err != nil {
			return err
		}
	}
	l.added = m.QueueOffset + 1
	return nil
}

// Skip passes over the messages before a queue offset: there are no records for them.
func (l *Log) Skip(next int64) {
	l.addMu.Lock()
	defer l.addMu.Unlock()
	l.added = max(l.added, next)
}

// keysOf returns the KEYS of a message, empty if they are blank.
func keysOf(m *protocol.Message) string {
	keys, _ := protocol.Property(m.Properties, protocol.PropKeys)
	if protocol.IsBlank(keys) {
		return ""
	}
	return keys
}

// Flush makes durable what was added, and shows it to readers. It may be repeated after an
// error.
func (l *Log) Flush() error {
	l.addMu.Lock()
	defer l.addMu.Unlock()
	if l.closed.Load() {
		return ErrClosed
	}
	if err := l.tail.flush(); err != nil {
		return err
	}
	if l.keyless > 0 {
		l.log.Warn("messages of a compacted topic have no key, and are not kept", "folder", l.files.Records, "messages", l.keyless, "before", l.added)
		l.keyless = 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = l.added
	written := l.tail.segments
	if len(written) == 0 {
		return nil
	}
	kept := slices.IndexFunc(l.segments, func(s segment) bool { return s.base >= written[0].base })
	if kept < 0 {
		kept = len(l.segments)
	}
	l.segments = slices.Concat(l.segments[:kept], written)
	l.tail.segments = slices.Clone(written[len(written)-1:])
	return nil
}

// Read returns messages from a queue offset on: at most that many, and at most so many
// bytes, but always one if there is any. next is where to go on. Messages that are damaged
// are left out.
func (l *Log) Read(offset int64, limit int, bytes int64) (records []Record, next int64, err error) {
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()
	l.mu.RLock()
	segments, end, broken := l.segments, l.next, l.fatalErr
	l.mu.RUnlock()
	if broken != nil {
		return nil, offset, broken
	}
	i := sort.Search(len(segments), func(i int) bool { return segments[i].last >= offset })
	if i == len(segments) {
		return nil, max(end, offset), nil
	}
	return l.load(&segments[i], offset, limit, bytes)
}

// load is Folders.load, and tells of damaged messages.
func (l *Log) load(s *segment, offset int64, limit int, bytes int64) ([]Record, int64, error) {
	records, damaged, next, err := l.files.load(s, offset, limit, bytes)
	if damaged > 0 {
		l.log.Error("MESSAGES OF A COMPACTED TOPIC CANNOT BE READ: their records are damaged, and consumers skip them",
			"file", filePath(l.files.Records, s.base), "from", offset, "to", next-1, "messages", damaged)
	}
	return records, next, err
}

// Truncate takes the messages from a queue offset on out of the log, because the queue has lost
// them and will have others there.
func (l *Log) Truncate(offset int64) error {
	l.interrupt()
	defer l.compactMu.Unlock()
	l.addMu.Lock()
	defer l.addMu.Unlock()
	if l.added <= offset {
		return nil
	}
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	kept, err := l.files.truncate(l.segments, offset) // which nobody else changes now
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments, l.next = kept, min(l.next, offset)
	l.added = l.next
	l.tail = writer{Dirs: &l.files, segments: slices.Clone(kept[max(len(kept)-1, 0):])}
	return nil
}

// interrupt takes the lock compacting. A compaction gives it up soon.
func (l *Log) interrupt() {
	l.interrupters.Add(1)
	l.compactMu.Lock()
	l.interrupters.Add(-1)
}

// Close ends what is going on, so that the files may be deleted. Everything fails after it.
func (l *Log) Close() {
	l.closed.Store(true)
	l.interrupt()
	defer l.compactMu.Unlock()
	l.addMu.Lock()
	defer l.addMu.Unlock()
}
