// Package compact keeps the newest message for each key of one queue. That is what remains of a topic with
// cleanup.policy=COMPACTION after the commit log has expired.
//
// The files are in Java's format (CompactionLog and SparseConsumeQueue). A segment is a pair of files with the
// same name in two directories:
//
//	compactionLog/TOPIC/QUEUE/00000000000000000000  records, as in the commit log
//	compactionCq/TOPIC/QUEUE/00000000000000000000   one unit for each record
//
// New messages go to the last segment. Compact reads the keys that were added since its last run, copies the
// surviving messages of all other segments into new files, and swaps those in. Messages keep their queue
// offsets.
//
// # Crash safety
//
//   - A record is durable before its unit is written, so no unit dangles.
//   - New files are staged in subdirectories named new. Once they are durable, a marker file named switch
//     records which files they replace. Open finishes an interrupted switch, and removes staged files that have
//     no marker.
//   - While the marker exists, a Java broker cannot read the queue, so it never sees old and new files mixed.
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

// ErrClosed means that the Log has been closed.
var ErrClosed = errors.New("compacted queue is closed")

// Log holds the compacted messages of one queue. It keeps no file open. One goroutine may add messages and one
// may compact while others read. The locks are taken in the order of their fields.
type Log struct {
	files Dirs
	log   *slog.Logger

	compactMu    sync.Mutex   // held during Compact
	interrupters atomic.Int32 // goroutines that need compactMu now; Compact aborts for them
	closed       atomic.Bool

	addMu   sync.Mutex // guards the three below
	tail    writer
	added   int64 // queue offset after the last added message
	keyless int   // messages without KEYS since the last Flush

	filesMu sync.RWMutex // shared while files are read, exclusive while they are replaced

	mu       sync.RWMutex // guards the three below
	segments []segment    // replaced, never modified in place
	next     int64        // queue offset after the last flushed message
	fatalErr error        // a switch failed halfway; the next Open finishes it
}

// Next returns the queue offset after the last flushed message.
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

// Add appends the queue's next record, which becomes readable after Flush. It skips a record that was added
// before and, like Java, one without KEYS. After an error it may be retried.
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
		l.log.Error("A MESSAGE WILL EXPIRE: it is too large for the files of its compacted topic; see compactionMappedFileSize",
			"topic", m.Topic, "queue", m.QueueID, "offset", m.QueueOffset, "bytes", len(record))
	default:
		if err := l.tail.add(&m, record); err != nil {
			return err
		}
	}

	l.added = m.QueueOffset + 1
	return nil
}

// Skip advances to the queue offset next, for messages that have no record to add.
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

// Flush makes the added messages durable and readable. It may be retried after an error.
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
		l.log.Warn("messages of a compacted topic have no key and are not retained",
			"dir", l.files.Records, "messages", l.keyless, "before", l.added)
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

// Read returns messages at or after a queue offset, up to limit messages and the given bytes, but at least one
// if there is any. next is the offset for the following call. Damaged messages are skipped.
func (l *Log) Read(offset int64, limit int, bytes int64) (records []Record, next int64, err error) {
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()

	l.mu.RLock()
	segments := l.segments
	end := l.next
	broken := l.fatalErr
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

// load is Dirs.load, and logs damaged messages.
func (l *Log) load(s *segment, offset int64, limit int, bytes int64) ([]Record, int64, error) {
	records, damaged, next, err := l.files.load(s, offset, limit, bytes)
	if damaged > 0 {
		l.log.Error("MESSAGES OF A COMPACTED TOPIC CANNOT BE READ: their records are damaged, and consumers skip them",
			"file", filePath(l.files.Records, s.base), "from", offset, "to", next-1, "messages", damaged)
	}
	return records, next, err
}

// Truncate removes the messages at or after a queue offset, after the queue itself was truncated.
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

	kept, err := l.files.truncate(l.segments, offset) // nothing else can change l.segments now
	if err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.segments = kept
	l.next = min(l.next, offset)
	l.added = l.next
	l.tail = writer{Dirs: &l.files, segments: slices.Clone(kept[max(len(kept)-1, 0):])}
	return nil
}

// interrupt aborts a running compaction and locks compactMu.
func (l *Log) interrupt() {
	l.interrupters.Add(1)
	l.compactMu.Lock()
	l.interrupters.Add(-1)
}

// Close waits for running writes and aborts a compaction, so that the files can be deleted. Later writes fail
// with ErrClosed.
func (l *Log) Close() {
	l.closed.Store(true)
	l.interrupt()
	defer l.compactMu.Unlock()
	l.addMu.Lock()
	defer l.addMu.Unlock()
}
