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

// ErrFiles means that a queue's directories contain an invalid file. The error names the file and the remedy.
var ErrFiles = errors.New("compacted queue")

// fileError returns an ErrFiles. It adds the remedy for operators who can do without the old messages.
func (f *Dirs) fileError(file, format string, args ...any) error {
	return fmt.Errorf("%w: %s %s; or move the directories %s and %s away, "+
		"which keeps only the messages that are still in the commit log",
		ErrFiles, file, fmt.Sprintf(format, args...), f.Records, f.Units)
}

// errMismatched means that the record files and the unit files do not match.
var errMismatched = errors.New("record files and unit files do not match")

// Open loads a queue that a Go or Java broker wrote, after any kind of shutdown. Missing directories are
// created with the first message.
func Open(f Dirs, log *slog.Logger) (*Log, error) {
	segments, err := f.loadSegments()
	if errors.Is(err, errMismatched) {
		log.Warn("the files of a compacted queue do not match, as after a Java broker's compaction: rebuilding them",
			"dir", f.Records)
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

// loadSegments recovers all segments, or returns errMismatched.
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

// listPairs returns the base offsets that both directories have. A crash while creating a segment can leave a
// single file; its messages are still in the commit log, so it is removed.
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

// list returns the base offsets of the files in dir. key names the setting of their size.
func (f *Dirs) list(dir string, size int64, key string) ([]int64, error) {
	entries, err := vfs.ListDir(f.FS, dir)
	if err != nil {
		return nil, err
	}

	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.IsDir() || strings.HasSuffix(e.Name(), javaOldSuffix)
	})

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
			return nil, f.fileError(file, "does not belong here: files in this directory are named by their 20-digit offset; "+
				"move it away")
		case info.Size() == 0 && i == len(entries)-1:
			return bases, f.FS.Remove(file)
		case info.Size() != size:
			return nil, f.fileError(file, "has %d bytes, but %s requires %d: "+
				"set it to the value that the files were created with", info.Size(), key, size)
		}

		bases = append(bases, base)
	}

	return bases, nil
}

// remove durably deletes whichever files of a segment exist.
func (f *Dirs) remove(base int64) error {
	for _, dir := range []string{f.Units, f.Records} {
		if err := vfs.RemoveAll(f.FS, filePath(dir, base)); err != nil {
			return err
		}
		if err := vfs.IgnoreNotExist(f.FS.SyncDir(dir)); err != nil {
			return err
		}
	}

	return nil
}

// truncate removes the messages at or after a queue offset from the files, and returns the remaining segments.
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

// zeroTail durably zeroes everything after the last message of s, so that it cannot reappear behind new
// messages.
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

// recoverSegment determines the content of a segment after any kind of shutdown.
//
// The units are valid up to the first that does not follow its predecessor. If valid units come after that one,
// it is damaged and is rebuilt from its record. Trailing units without a complete record are dropped, since a
// Java broker may have died before writing it. Those messages are added again if the commit log still has them.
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

const unitsPerRead = 1024

// scanUnits adds the next units to s, up to the first that does not directly follow.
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

// canFollow reports whether u can come anywhere after the last unit of s.
func (f *Dirs) canFollow(s *segment, u *unit) bool {
	fitsFreeSpace := u.size > 0 && u.at >= s.base+s.end && u.end() > u.at && u.end()+blankSize <= s.base+f.RecordsSize
	hasLaterOffset := s.count == 0 || u.offset > s.last
	return fitsFreeSpace && hasLaterOffset
}

// repairUnits rebuilds a run of damaged units, which may start with the last one in s, and reports whether
// there was one.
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

// rebuildUnits creates units for the records between the end of s and a later unit, if they fill the gap
// exactly.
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

// recordAfter reads the bytes after the last record of s; ok reports whether they are a valid record. r.Bytes
// is empty if the length is impossible, as at the end of a file.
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

// hasLastRecord reports whether the last unit of s points to its record.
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

// shorten reduces s to its first count units, in memory only.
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

	s.count = count
	s.end = units[0].end() - s.base
	s.last = units[0].offset
	return nil
}
