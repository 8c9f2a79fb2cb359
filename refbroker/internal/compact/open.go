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
	"rmqbench/refbroker/protocol"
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

// recoverSegment finds out what a pair of files holds, after any kind of stop.
//
// The units say it, up to the first one that does not follow on the one before. If there are
// others after it, it is damaged, and is made again from its record. Units at the end that
// have no whole record are left out: a Java broker may have died before it wrote them. If the
// commit log still has those messages, they come again.
func (f *Dirs) recoverSegment(base int64) (segment, error) {
	s := segment{base: base}
	for repaired := true; repaired; {
		err := f.scanUnits(&s)
		if err == nil {
			repaired, err = f.repairUnits(&s)
		}
		if err != nil {
			return s, err
		}
	}
	for s.count > 0 {
		if whole, err := f.hasLastRecord(&s); whole || err != nil {
			return s, err
		}
		if err := f.shorten(&s, s.count-1); err != nil {
			return s, err
		}
	}
	return s, nil
}

// unitsPerRead is how many units are read at once.
const unitsPerRead = 1024

// scanUnits takes in the next units of a segment, up to one that does not follow.
func (f *Dirs) scanUnits(s *segment) error {
	for {
		units, err := f.readUnits(s.base, s.count, unitsPerRead)
		if err != nil || len(units) == 0 {
			return err
		}
		for i := range units {
			u := &units[i]
			if u.at != s.base+s.end || !f.canFollow(s, u) {
				return nil
			}
			s.addUnit(u)
		}
	}
}

// canFollow reports whether a unit may come at some place after the last one of a segment.
func (f *Dirs) canFollow(s *segment, u *unit) bool {
	return u.size > 0 && u.at >= s.base+s.end && u.end() > u.at && u.end()+blankSize <= s.base+f.RecordsSize && (s.count == 0 || u.offset > s.last)
}

// repairUnits makes damaged units again, and reports whether there were any. They may begin with the
// last one that was taken in.
func (f *Dirs) repairUnits(s *segment) (bool, error) {
	for _, back := range []int64{0, 1} {
		from := *s
		if back > s.count {
			break
		}
		if err := f.shorten(&from, s.count-back); err != nil {
			return false, err
		}
		units, err := f.readUnits(s.base, from.count, unitsPerRead)
		if err != nil {
			return false, err
		}
		for i := 1; i < len(units); i++ {
			if !f.canFollow(&from, &units[i]) {
				continue
			}
			to, index, err := f.rebuildUnits(from, &units[i])
			if err != nil {
				return false, err
			}
			if to.count == from.count+int64(i) {
				*s = to
				return true, f.write(f.Units, s.base, from.count*unitSize, index)
			}
		}
	}
	return false, nil
}

// rebuildUnits makes the units of the records between a segment and a later unit, if those fill
// the place exactly.
func (f *Dirs) rebuildUnits(s segment, next *unit) (to segment, index []byte, _ error) {
	to = s
	for to.base+to.end < next.at {
		r, ok, err := f.recordAfter(&to)
		if err != nil || !ok {
			return s, nil, err
		}
		u := unitOf(&r.Message, to.base+to.end, len(r.Bytes))
		if !f.canFollow(&to, &u) || u.offset >= next.offset {
			return s, nil, nil
		}
		index = appendUnit(index, u)
		to.addUnit(&u)
	}
	if to.base+to.end != next.at {
		return s, nil, nil
	}
	return to, index, nil
}

// recordAfter reads what comes after the last record of a segment. ok says that it is one. It
// has no Bytes if its length is impossible, as after the last record of a file.
func (f *Dirs) recordAfter(s *segment) (r Record, ok bool, _ error) {
	var size [4]byte
	if err := f.read(f.Records, s.base, s.end, size[:]); err != nil {
		return r, false, err
	}
	n := int64(be.Uint32(size[:]))
	if n == 0 || s.end+n+blankSize > f.RecordsSize {
		return r, false, nil
	}
	r.Bytes = make([]byte, n)
	if err := f.read(f.Records, s.base, s.end, r.Bytes); err != nil {
		return r, false, err
	}
	got, err := protocol.DecodeMessage(r.Bytes, &r.Message)
	return r, err == nil && int64(got) == n && r.PhysicalOffset == s.base+s.end && r.VerifyBody(), nil
}

// hasLastRecord reports whether the last unit of a segment has its record.
func (f *Dirs) hasLastRecord(s *segment) (bool, error) {
	units, err := f.readUnits(s.base, s.count-1, 1)
	if err != nil {
		return false, err
	}
	u := &units[0]
	b := make([]byte, u.size)
	if err := f.read(f.Records, s.base, u.at-s.base, b); err != nil {
		return false, err
	}
	_, ok := u.record(b)
	return ok, nil
}

// shorten leaves the first count units in a segment.
func (f *Dirs) shorten(s *segment, count int64) error {
	if count == s.count {
		return nil
	}
	if count == 0 {
		*s = segment{base: s.base}
		return nil
	}
	units, err := f.readUnits(s.base, count-1, 1)
	if err != nil {
		return err
	}
	s.count, s.end, s.last = count, units[0].end()-s.base, units[0].offset
	return nil
}
