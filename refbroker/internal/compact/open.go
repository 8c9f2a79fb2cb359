package compact

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/vfs"
)

// ErrFiles says that the folders of a queue have something in them that does not belong to
// it. The error names the file and what to do.
var ErrFiles = errors.New("compacted queue")

// fileError is an error about a file. The remedy is for all who can do without the old messages.
func (f *Dirs) fileError(file, format string, args ...any) error {
	return fmt.Errorf("%w: %s %s; or move the folders %s and %s away, and the queue has only the messages that are still in the commit log",
		ErrFiles, file, fmt.Sprintf(format, args...), f.Records, f.Units)
}

// errMismatched says that records and units do not belong together.
var errMismatched = errors.New("records and units do not belong together")

// Open reads what the folders hold, of a Go or a Java broker and after any kind of stop.
// Folders that do not exist are made with the first message.
func Open(f Dirs, log *slog.Logger) (*Log, error) {
	segments, err := f.loadSegments()
	if errors.Is(err, errMismatched) {
		log.Warn("files of a compacted queue do not belong together, as after a Java broker that compacted: they are made anew", "folder", f.Records)
		if err = f.rebuild(log); err == nil {
			segments, err = f.loadSegments()
		}
	}
	if err != nil {
		return nil, err
	}
	l := &Log{files: f, log: log, segments: segments}
	l.tail.Dirs = &l.files
	if n := len(segments); n > 0 {
		l.tail.segments = slices.Clone(segments[n-1:])
		l.next = segments[n-1].last + 1
		l.added = l.next
	}
	return l, nil
}

// loadSegments returns what the pairs hold, or errMismatched.
func (f *Dirs) loadSegments() ([]segment, error) {
	if err := f.finishSwitch(); err != nil {
		return nil, fmt.Errorf("replace compacted files: %w", err)
	}
	bases, err := f.listPairs()
	if err != nil {
		return nil, err
	}
	var segments []segment
	for i, base := range bases {
		s, err := f.recoverSegment(base)
		switch {
		case err != nil:
		case s.count > 0:
			segments = append(segments, s)
		case i < len(bases)-1:
			err = errMismatched
		default: // a file without messages would confuse Java's readers
			err = f.remove(base)
		}
		if err != nil {
			return nil, err
		}
	}
	return segments, nil
}

// listPairs returns the names that both folders have. A crash while a pair is made leaves one
// file alone: it has no message that the commit log does not have, and is removed.
func (f *Dirs) listPairs() ([]int64, error) {
	if left, err := f.hasJavaLeftovers(); left || err != nil {
		return nil, cmp.Or(err, errMismatched)
	}
	records, err := f.list(f.Records, f.RecordsSize, "compactionMappedFileSize")
	if err != nil {
		return nil, err
	}
	units, err := f.list(f.Units, f.UnitsSize, "compactionCqMappedFileSize")
	if err != nil {
		return nil, err
	}
	n := min(len(records), len(units))
	alone := slices.Concat(records[n:], units[n:])
	if len(alone) > 1 || !slices.Equal(records[:n], units[:n]) {
		return nil, errMismatched
	}
	for _, base := range alone {
		if err := f.remove(base); err != nil {
			return nil, err
		}
	}
	return records[:n], nil
}

// list returns the names of the files in a folder. key is the setting behind their size.
func (f *Dirs) list(dir string, size int64, key string) ([]int64, error) {
	entries, err := f.FS.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() || strings.HasSuffix(e.Name(), javaOldSuffix) })
	var bases []int64
	for i, e := range entries {
		file := filepath.Join(dir, e.Name())
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		base, err := strconv.ParseInt(e.Name(), 10, 64)
		switch {
		case err != nil || base < 0:
			return nil, f.fileError(file, "does not belong here: files of this folder are named by their offset, of 20 digits; move it away")
		case info.Size() == 0 && i == len(entries)-1:
			return bases, f.FS.Remove(file)
		case info.Size() != size:
			return nil, f.fileError(file, "has %d bytes, and with %s they are %d: set it to what the files were made with", info.Size(), key, size)
		}
		bases = append(bases, base)
	}
	return bases, nil
}

// remove deletes a pair, or what there is of it.
func (f *Dirs) remove(base int64) error {
	for _, dir := range []string{f.Units, f.Records} {
		if err := vfs.RemoveAll(f.FS, filePath(dir, base)); err != nil {
			return err
		}
		if err := f.FS.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// truncate returns the segments without the messages from a queue offset on, and removes those
// from the files.
func (f *Dirs) truncate(segments []segment, offset int64) ([]segment, error) {
	n := len(segments)
	for ; n > 0 && segments[n-1].first >= offset; n-- {
		if err := f.remove(segments[n-1].base); err != nil {
			return segments, err
		}
	}
	kept := slices.Clone(segments[:n])
	if n == 0 || kept[n-1].last < offset {
		return kept, nil
	}
	s := &kept[n-1]
	count, err := f.find(s, offset)
	if err == nil {
		err = f.shorten(s, count)
	}
	if err != nil {
		return segments, err
	}
	return kept, f.zeroTail(s)
}

// zeroTail makes everything after the last message of a segment zero, durably: it must not come
// back after other messages.
func (f *Dirs) zeroTail(s *segment) error {
	for _, part := range []struct {
		dir      string
		at, size int64
	}{{f.Units, s.count * unitSize, f.UnitsSize}, {f.Records, s.end, f.RecordsSize}} {
		file, err := f.FS.Open(filePath(part.dir, s.base))
		if err != nil {
			return err
		}
		err = errors.Join(file.PunchHole(part.at, part.size-part.at), file.Sync())
		file.Close()
		if err != nil {
			return err
		}
	}
	return nil
}
