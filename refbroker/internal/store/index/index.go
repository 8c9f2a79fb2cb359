// Package index is the store's key index: a sequence of on-disk hash tables that map a topic and a message key
// to physical offsets (Java: IndexService and IndexFile, in the same format).
//
// The index is derived from the commit log, and can be rebuilt from it. Only the newest file is written; earlier files are
// complete and durable. The index stores only hashes, so callers must check the records that a query returns.
//
// Query, Size, Files, LastFullTime and Sync are safe for concurrent use. The other methods modify the index and
// must not overlap; the store calls them under its dispatch lock.
package index

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Log is the view of the commit log that index repair needs. Offsets are physical offsets, and
// times are milliseconds since the epoch.
type Log interface {
	// FileEnd returns the end of the log's last file.
	FileEnd() int64
	// StoreTimeAt returns the store time of the record at phys; ok is false if there is none.
	StoreTimeAt(phys int64) (t int64, ok bool)
	// StoredAt reports whether the record at phys has store time t, or has expired.
	StoredAt(phys, t int64) bool
	// HasKey reports whether the record at phys has a key with this KeyHash, or has expired.
	HasKey(phys int64, hash int32) bool
}

// Options are the settings and dependencies of an Index. All are required.
type Options struct {
	FS          vfs.FS
	Logger      *slog.Logger
	Dir         string
	Slots       int                 // maxHashSlotNum
	Entries     int                 // maxIndexNum
	ClockSlack  time.Duration       // a store time that goes back by more than this starts a new file
	OnSyncError func(error)         // called when a full file cannot be synced
	Progress    func(entries int64) // called while crash recovery rebuilds a file
}

// Index finds messages by key in a sequence of index files.
type Index struct {
	opt Options
	log Log

	// Used by the writer only:
	nextPhys int64 // records before this offset are already indexed
	keysDone int   // keys of the current record that are already indexed

	lastFullTime atomic.Int64 // ms
	syncFailed   atomic.Bool  // the index is frozen until the next recovery

	mu    sync.RWMutex
	files []*indexFile // oldest first; the last one is being filled if it has a table
}

// New returns an index of log. Call Load, Recover and FinishRecovery before using it.
func New(log Log, opt Options) *Index { return &Index{opt: opt, log: log} }

// Load opens the existing files. As in Java, it skips names that are not numbers.
func (x *Index) Load() error {
	entries, err := vfs.ListDir(x.opt.FS, x.opt.Dir)
	if err != nil {
		return fmt.Errorf("load index: %w", err)
	}

	for _, e := range entries {
		if _, err := strconv.ParseInt(e.Name(), 10, 64); err != nil || e.IsDir() {
			x.opt.Logger.Warn("ignoring a file that is not an index file", "name", e.Name())
			continue
		}

		f, err := openIndexFile(x.opt.FS, filepath.Join(x.opt.Dir, e.Name()), x.opt.Slots, x.opt.Entries)
		if err != nil {
			return fmt.Errorf("load index: %w", err)
		}

		x.files = append(x.files, f)
	}

	return nil
}

func (x *Index) last() *indexFile {
	if len(x.files) == 0 {
		return nil
	}
	return x.files[len(x.files)-1]
}

// writableFile returns the file for the next entry, a new one if the last is full or read-only.
func (x *Index) writableFile() (*indexFile, error) {
	if last := x.last(); last != nil && last.table != nil && !last.full() {
		return last, nil
	}
	return x.rollFile()
}

// rollFile seals the last file and returns a new one.
func (x *Index) rollFile() (*indexFile, error) {
	last := x.last()
	if last != nil && last.table != nil {
		if err := x.sealFile(last); err != nil {
			return nil, err
		}
	}

	if err := vfs.MakeDirs(x.opt.FS, x.opt.Dir); err != nil {
		return nil, fmt.Errorf("create index directory: %w", err)
	}

	f, err := openIndexFile(x.opt.FS, x.nextName(), x.opt.Slots, x.opt.Entries)
	if err != nil {
		return nil, err
	}
	if err := f.file.Truncate(f.entryOffset(f.limit)); err != nil {
		f.file.Close()
		return nil, fmt.Errorf("create index file: %w", err)
	}

	f.short = false

	if last != nil {
		f.tail = entry{phys: last.header.EndPhys + 1}.appendTo(nil)
		f.written = 0
		f.header.BeginTime = last.header.EndTime
		f.header.EndTime = last.header.EndTime
		f.header.BeginPhys = last.header.EndPhys
		f.header.EndPhys = last.header.EndPhys
	}

	f.newTable()

	x.mu.Lock()
	x.files = append(x.files, f)
	x.mu.Unlock()
	return f, nil
}

// nextName returns a path named after the local time, as in Java. The name always sorts after the last file's name, even if the
// clock was far ahead when that file was created.
func (x *Index) nextName() string {
	t := time.Now()
	path := filepath.Join(x.opt.Dir, fmt.Sprintf("%s%03d", t.Format("20060102150405"), t.Nanosecond()/1e6))
	last := x.last()
	if last == nil || path > last.path {
		return path
	}

	n, _ := strconv.ParseInt(filepath.Base(last.path), 10, 64) // Load accepts only numbers
	path = filepath.Join(x.opt.Dir, fmt.Sprintf("%017d", n+1))
	if path > last.path {
		return path
	}

	return last.path + "0"
}

// sealFile writes and syncs a file, which is read-only afterwards.
func (x *Index) sealFile(f *indexFile) error {
	if err := f.write(); err != nil {
		return err
	}

	// A crash must not lose this file and keep the next one.
	if err := x.Sync(); err != nil {
		x.opt.OnSyncError(err)
		return err
	}

	x.lastFullTime.Store(f.header.EndTime)

	f.mu.Lock()
	f.table = nil
	f.dirty = nil
	f.tail = nil
	f.mu.Unlock()
	return nil
}

// tailLimit is how many bytes of entries are buffered before they are written.
const tailLimit = 64 << 10

// Add indexes m under its unique key and its space-separated keys. prefix is the Java hash of "topic#". After
// an error it may be called again, and resumes with the key that failed.
func (x *Index) Add(m *protocol.Message, prefix int32, uniqKey, keys string) error {
	if x.syncFailed.Load() || m.PhysicalOffset < x.nextPhys || m.SysFlag&protocol.SysFlagTransaction == protocol.SysFlagRollback {
		return nil
	}

	n := 0
	if uniqKey != "" {
		if err := x.addKey(&n, prefix, uniqKey, m); err != nil {
			return err
		}
	}

	for keys != "" {
		var key string
		key, keys, _ = strings.Cut(keys, " ")
		if key == "" {
			continue
		}
		if err := x.addKey(&n, prefix, key, m); err != nil {
			return err
		}
	}

	x.keysDone = 0
	return nil
}

// addKey adds a record's next key, unless an earlier attempt did. *n counts the keys.
func (x *Index) addKey(n *int, prefix int32, key string, m *protocol.Message) error {
	*n++
	if *n <= x.keysDone {
		return nil
	}

	err := x.put(KeyHash(prefix, key), m)
	if err == nil {
		x.keysDone = *n
	}
	return err
}

func (x *Index) put(hash int32, m *protocol.Message) error {
	f, err := x.writableFile()
	if err == nil && f.header.Count > 1 && f.header.EndTime-m.StoreTimestamp > x.opt.ClockSlack.Milliseconds() {
		f, err = x.rollFile() // queries rely on ascending times within a file
	}
	if err != nil {
		return err
	}

	if len(f.tail) >= tailLimit {
		if err := f.writeEntries(); err != nil {
			return err
		}
	}

	f.mu.Lock()
	f.put(hash, m.PhysicalOffset, m.StoreTimestamp)
	f.mu.Unlock()
	return nil
}

// KeyHash returns the absolute value of the Java hash of "topic#key". prefix is the hash of "topic#".
func KeyHash(prefix int32, key string) int32 {
	h := prefix
	for i := 0; i < len(key); i++ {
		if key[i] >= utf8.RuneSelf {
			h = continueHash(prefix, key)
			break
		}
		h = 31*h + int32(key[i])
	}

	if h < 0 {
		h = -h
	}
	return max(h, 0) // math.MinInt32 has no positive counterpart
}

// continueHash extends a Java hash over s: hash(a+b) = hash(a)·31^len(b) + hash(b), with the length in UTF-16
// units.
func continueHash(h int32, s string) int32 {
	for _, r := range s {
		h *= 31
		if r > 0xFFFF {
			h *= 31
		}
	}
	return h + protocol.JavaHash(s)
}

// Query returns, in log order, the physical offsets of up to limit records whose topic and key have this hash
// and that were stored from begin to end (ms). It also returns the end time and end offset of the newest file.
// found may be partial if there is an error.
func (x *Index) Query(topic, key string, limit int, begin, end int64) (found []int64, time, phys int64, err error) {
	x.mu.RLock()
	files := x.files
	x.mu.RUnlock()

	hash := KeyHash(protocol.JavaHash(topic+"#"), key)
	for i := len(files) - 1; i >= 0 && len(found) < limit; i-- {
		f := files[i]
		if i == len(files)-1 {
			f.mu.RLock()
			time = f.header.EndTime
			phys = f.header.EndPhys
			f.mu.RUnlock()
		}

		var failed error
		found, failed = f.find(found, hash, limit, begin, end)
		err = errors.Join(err, failed) // continue with the other files
	}

	slices.Sort(found)
	return slices.Compact(found), time, phys, err
}

// Write writes the newest file's buffered entries and, if slots is set, its slots. It does not sync.
func (x *Index) Write(slots bool) error {
	f := x.last()
	switch {
	case f == nil || f.table == nil:
		return nil
	case slots:
		return f.write()
	}
	return f.writeEntries()
}

// Sync makes durable what Write has written. After an error, Add does nothing.
func (x *Index) Sync() error {
	x.mu.RLock()
	f := x.last()
	x.mu.RUnlock()

	if f != nil {
		err := f.file.Sync()
		if err == nil {
			err = x.opt.FS.SyncDir(x.opt.Dir)
		}
		if err != nil {
			x.syncFailed.Store(true)
			return fmt.Errorf("flush index: %w", err)
		}
	}

	return nil
}

// Close closes the files without writing them.
func (x *Index) Close() {
	for _, f := range x.files {
		f.file.Close()
	}
}

// Size returns the total size of the index files, in bytes.
func (x *Index) Size() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	var n int64
	for _, f := range x.files {
		n += f.entryOffset(f.limit)
	}
	return n
}

// DeleteExpired deletes the files that end before the physical offset start, except the last one.
func (x *Index) DeleteExpired(start int64) error {
	for {
		x.mu.Lock()
		if len(x.files) < 2 || x.files[0].header.EndPhys >= start {
			x.mu.Unlock()
			return nil
		}

		f := x.files[0]
		err := x.opt.FS.Remove(f.path)
		if err == nil {
			x.files = slices.Clone(x.files[1:])
		}
		x.mu.Unlock()

		if err != nil {
			return err
		}

		f.mu.Lock() // waits for running queries
		f.deleted = true
		f.file.Close()
		f.mu.Unlock()

		x.opt.Logger.Info("index file expired", "file", f.path)
		if err := x.opt.FS.SyncDir(x.opt.Dir); err != nil {
			return err
		}
	}
}

// Truncate removes the entries of records at or after the physical offset end, blocking queries meanwhile. at
// is the offset of the next record to be added.
func (x *Index) Truncate(end, at int64) error {
	if x.syncFailed.Load() {
		return nil
	}

	if last := x.last(); last != nil && last.table != nil {
		if err := last.writeEntries(); err != nil {
			return err
		}
	}

	x.mu.Lock()
	defer x.mu.Unlock()

	for _, f := range x.files {
		f.mu.Lock()
		defer f.mu.Unlock()
	}

	x.keysDone = 0
	err := x.truncateFrom(end)
	x.nextPhys = at
	return err
}

// LastFullTime returns the end time of the last file that became full, in ms, for the checkpoint.
func (x *Index) LastFullTime() int64 { return x.lastFullTime.Load() }

// FileInfo describes an index file.
type FileInfo struct {
	Path    string
	EndPhys int64 // physical offset of the last record in it
}

// Files lists the index files, oldest first.
func (x *Index) Files() (files []FileInfo) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, f := range x.files {
		f.mu.RLock()
		files = append(files, FileInfo{f.path, f.header.EndPhys})
		f.mu.RUnlock()
	}
	return files
}
