// Package inspect reads the store directory of a Go or Java broker without modifying it. It verifies all files
// and the references between them, dumps records and units, and computes statistics. Java has no counterpart.
//
// It uses positioned reads and no mappings, so a bad sector yields an error with a path and an offset. It scans
// the commit log once, with the consume queues and the index in step, so its memory depends on the number of
// queues and not of messages. Its types are not safe for concurrent use.
//
// The formats are those of package store (see docs/internals/format.md). They are deliberately decoded a second time
// here, as an independent check.
package inspect

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Settings are the broker's configuration keys that cannot be inferred from its files.
type Settings struct {
	StorePathRootDir            string `conf:"storePathRootDir"`
	StorePathCommitLog          string `conf:"storePathCommitLog"`          // default <root>/commitlog; several separated by ","
	ReadOnlyCommitLogStorePaths string `conf:"readOnlyCommitLogStorePaths"` // additional log directories
	MaxHashSlotNum              int    `conf:"maxHashSlotNum"`
	MaxIndexNum                 int    `conf:"maxIndexNum"`
	EnableLmq                   bool   `conf:"enableLmq"` // read group offsets from lmqConsumerOffset.json, if it exists
}

// DefaultSettings returns Java's defaults, except that EnableLmq is on: its file exists only if the broker had
// it set.
func DefaultSettings() Settings {
	return Settings{MaxHashSlotNum: 5_000_000, MaxIndexNum: 20_000_000, EnableLmq: true}
}

// MoveTo changes the root directory. Log directories below the old root move along, so that a copy of a store
// is read instead of the original.
func (s *Settings) MoveTo(root string) {
	for _, list := range []*string{&s.StorePathCommitLog, &s.ReadOnlyCommitLogStorePaths} {
		dirs := splitDirs(*list)
		for i, dir := range dirs {
			if rel, err := filepath.Rel(s.StorePathRootDir, dir); err == nil && filepath.IsLocal(rel) {
				dirs[i] = filepath.Join(root, rel)
			}
		}
		*list = strings.Join(dirs, ",")
	}

	s.StorePathRootDir = root
}

var be = binary.BigEndian

// ErrNoStore means that a directory holds no message store.
var ErrNoStore = errors.New("no message store")

// Directory is a store directory, opened for reading.
type Directory struct {
	Root    string
	cfg     Settings
	logDirs []string
	log     sequence
	Running bool     // a broker holds the lock
	Crashed bool     // the broker is running or was not shut down cleanly
	offsets *Offsets // of the checkpoint, or nil
}

// Open lists the store in cfg.StorePathRootDir. Errors wrap ErrNoStore or come from the file system.
func Open(cfg Settings) (*Directory, error) {
	f := &Directory{Root: cfg.StorePathRootDir, cfg: cfg}
	info, err := os.Stat(f.Root)
	if err != nil {
		return nil, fmt.Errorf("%w at %s: %w", ErrNoStore, f.Root, err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("%w: %s is a file, want the directory that storePathRootDir names", ErrNoStore, f.Root)
	}

	dirs := splitDirs(cfg.StorePathCommitLog, cfg.ReadOnlyCommitLogStorePaths)
	if cfg.StorePathCommitLog == "" {
		dirs = append([]string{f.path("commitlog")}, dirs...)
	}
	if _, err := os.Stat(dirs[0]); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w in %s: it has no %s; pass the directory that storePathRootDir names, "+
			"or the broker's config file with -c", ErrNoStore, f.Root, dirs[0])
	}

	c, _ := f.Checkpoint() // Verify reports the error
	f.logDirs = dirs
	f.offsets = c.Offsets
	if f.log, err = openSequence(dirs...); err != nil {
		return nil, err
	}

	f.Running = locked(f.path("lock"))
	_, err = os.Stat(f.path("abort"))
	f.Crashed = err == nil || (f.offsets != nil && f.offsets.Running)
	return f, nil
}

// splitDirs returns the distinct directories in comma-separated lists.
func splitDirs(lists ...string) (dirs []string) {
	for dir := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		dir = protocol.Trim(dir)
		if dir != "" && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func (f *Directory) path(names ...string) string {
	return filepath.Join(append([]string{f.Root}, names...)...)
}

// rel returns path relative to the root, if it is below it.
func (f *Directory) rel(path string) string {
	if r, err := filepath.Rel(f.Root, path); err == nil && !strings.HasPrefix(r, "..") {
		return r
	}
	return path
}

// locked reports whether a process holds the store's lock, without taking it.
func locked(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: 0, Len: 1}
	return unix.FcntlFlock(file.Fd(), unix.F_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// sequence is a series of files of one size that are named by the offset of
// their first byte.
type sequence struct {
	size      int64 // of each file; 0 without files
	files     []seqFile
	anomalies []anomaly
}

type seqFile struct {
	base int64
	path string
}

// anomaly is a file that is misplaced or malformed.
type anomaly struct {
	level      Level
	path, what string
}

func (s *sequence) addAnomaly(level Level, path, format string, args ...any) {
	s.anomalies = append(s.anomalies, anomaly{level, path, fmt.Sprintf(format, args...)})
}

// openSequence lists the files of a sequence, which may span several directories. Missing directories count as
// empty.
func openSequence(dirs ...string) (sequence, error) {
	var s sequence
	sizes := map[string]int64{}
	for _, dir := range dirs {
		entries, err := vfs.ListDir(vfs.OS, dir)
		if err != nil {
			return s, err
		}

		for _, e := range entries {
			if e.IsDir() {
				continue
			}
			if err := s.addFile(filepath.Join(dir, e.Name()), e, sizes); err != nil {
				return s, err
			}
		}
	}

	slices.SortFunc(s.files, func(a, b seqFile) int { return cmp.Compare(a.base, b.base) })
	s.checkSizes(sizes)
	return s, nil
}

// maxBase exceeds any real offset, and leaves room so that sums cannot overflow.
const maxBase = 1 << 60

func (s *sequence) addFile(path string, e fs.DirEntry, sizes map[string]int64) error {
	base, err := strconv.ParseInt(e.Name(), 10, 64)
	if err != nil || base < 0 || base > maxBase {
		s.addAnomaly(Error, path, "its name is not an offset: it does not belong here; move it away")
		return nil //nolint:nilerr // reported, not returned
	}

	info, err := e.Info()
	if err != nil {
		return err
	}

	s.files = append(s.files, seqFile{base, path})
	sizes[path] = info.Size()
	s.size = max(s.size, info.Size())
	return nil
}

// checkSizes drops an empty last file, which brokers delete, and reports files
// of another size and gaps.
func (s *sequence) checkSizes(sizes map[string]int64) {
	if n := len(s.files); n > 0 && sizes[s.files[n-1].path] == 0 {
		s.addAnomaly(Warning, s.files[n-1].path, "it is empty: a broker deletes it when it starts")
		s.files = s.files[:n-1]
	}

	for i, p := range s.files {
		if sizes[p.path] != s.size {
			s.addAnomaly(Error, p.path, "it has %d bytes, but other files here have %d", sizes[p.path], s.size)
		}
		if i > 0 && p.base != s.files[i-1].base+s.size {
			s.addAnomaly(Error, p.path, "it does not follow %s: %d bytes are missing between them",
				filepath.Base(s.files[i-1].path), p.base-s.files[i-1].base-s.size)
		}
	}
}

// first and end return the byte range of the sequence.
func (s *sequence) first() int64 {
	if len(s.files) == 0 {
		return 0
	}
	return s.files[0].base
}

func (s *sequence) end() int64 {
	if len(s.files) == 0 {
		return 0
	}
	return s.files[len(s.files)-1].base + s.size
}

// next returns the file that contains an offset or, in a gap, the next file.
func (s *sequence) next(at int64) (seqFile, bool) {
	i := sort.Search(len(s.files), func(i int) bool { return at < s.files[i].base+s.size })
	if i == len(s.files) {
		return seqFile{}, false
	}
	return s.files[i], true
}

// find returns the file that holds an offset.
func (s *sequence) find(at int64) (seqFile, bool) {
	p, ok := s.next(at)
	return p, ok && p.base <= at
}

// read fills b from an offset, at most to the end of that file, and returns the number of bytes: 0 if no file
// contains the offset.
func (s *sequence) read(b []byte, at int64) (int, error) {
	p, ok := s.find(at)
	if !ok {
		return 0, nil
	}
	return p.readAt(b[:min(int64(len(b)), p.base+s.size-at)], at)
}

// readAt fills b from an offset of the sequence. A short read at the end of the file is not an error.
func (p seqFile) readAt(b []byte, at int64) (int, error) {
	file, err := os.Open(p.path)
	if err != nil {
		return 0, err
	}
	defer file.Close()

	k, err := file.ReadAt(b, at-p.base)
	if err != nil && !errors.Is(err, io.EOF) {
		return k, fmt.Errorf("read at byte %d: %w", at-p.base, err)
	}
	return k, nil
}
