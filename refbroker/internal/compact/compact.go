package compact

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"strconv"

	"rmqbench/refbroker/internal/vfs"
)

// errInterrupted says that a compaction had to make room for something else.
var errInterrupted = errors.New("compaction was interrupted")

// errUnreadable says that no message of the files to compact can be read.
var errUnreadable = errors.New("no message can be read")

// Compact leaves out of all files but the last pair the messages that have a newer one with
// the same KEYS, and those without a body, which delete their key. It does so if there are
// messages after the queue offset done, what an earlier call returned, or -1. It returns
// the offset for the next call.
//
// It needs memory for each key among the messages after done, and room on the disk for what
// stays of the old files.
func (l *Log) Compact(ctx context.Context, done int64) (int64, error) {
	l.compactMu.Lock()
	defer l.compactMu.Unlock()
	if l.closed.Load() {
		return done, ErrClosed
	}
	l.mu.RLock()
	segments, broken := l.segments, l.fatalErr
	l.mu.RUnlock()
	if broken != nil || len(segments) < 2 {
		return done, broken
	}
	old, boundary := segments[:len(segments)-1], segments[len(segments)-1].base
	last := old[len(old)-1].last
	if last <= done {
		return done, nil
	}
	newest, err := l.newestOffsets(ctx, old, done)
	if err != nil {
		return done, fmt.Errorf("read keys to compact: %w", err)
	}
	kept, err := l.rewrite(ctx, old, done, newest)
	if err != nil { // the new files may be what has filled the disk
		return done, errors.Join(fmt.Errorf("compact: %w", err), l.files.removeStaged())
	}
	if err := l.replaceSegments(kept, boundary); err != nil {
		return done, fmt.Errorf("replace compacted files: %w", err)
	}
	return last, nil
}

// key stands for the KEYS of a message. Java uses the same hash.
type key [md5.Size]byte

func (r *Record) key() key { return md5.Sum([]byte(keysOf(&r.Message))) }

// newestOffsets returns the queue offset of the newest message with each key, of those after done.
func (l *Log) newestOffsets(ctx context.Context, old []segment, done int64) (map[key]int64, error) {
	newest := map[key]int64{}
	err := l.each(ctx, old, done+1, func(r *Record) error {
		newest[r.key()] = r.QueueOffset
		return nil
	})
	return newest, err
}

// rewrite writes what is still wanted of old segments into new ones, in subfolders. If all
// keys were deleted it keeps the last message: the first file must not be empty.
//
// A message without a body goes only if it is after done, like all that it deletes then. Such
// a message before done means that done is of files that were cut or moved away since: what
// the message deletes may still be there.
func (l *Log) rewrite(ctx context.Context, old []segment, done int64, newest map[key]int64) ([]segment, error) {
	if err := l.files.removeStaged(); err != nil {
		return nil, err
	}
	to := l.files.staging()
	w := writer{Dirs: &to}
	var last Record
	err := l.each(ctx, old, 0, func(r *Record) error {
		last = *r
		if r.QueueOffset < newest[r.key()] || len(r.Body) == 0 && r.QueueOffset > done {
			return nil
		}
		return w.add(&r.Message, r.Bytes)
	})
	if err != nil {
		return nil, err
	}
	if last.Bytes == nil {
		return nil, errUnreadable
	}
	if len(w.segments) == 0 {
		if err := w.add(&last.Message, last.Bytes); err != nil {
			return nil, err
		}
	}
	return w.segments, w.seal()
}

// At most so many messages and bytes are read at once.
const (
	batchMessages = 16 << 10
	batchBytes    = 4 << 20
)

// each calls f for each message of some segments from a queue offset on.
func (l *Log) each(ctx context.Context, segments []segment, from int64, f func(r *Record) error) error {
	i := sort.Search(len(segments), func(i int) bool { return segments[i].last >= from })
	for ; i < len(segments); i++ {
		for s := &segments[i]; from <= s.last; {
			if l.interrupters.Load() > 0 || ctx.Err() != nil {
				return errInterrupted
			}
			records, next, err := l.load(s, from, batchMessages, batchBytes)
			if err != nil {
				return err
			}
			for j := range records {
				if err := f(&records[j]); err != nil {
					return err
				}
			}
			from = next
		}
	}
	return nil
}

const (
	stagingDir = "new"    // below both folders. Java's "compacting" is not for us: it would write over what we leave there
	switchFile = "switch" // in the folder of the records
)

// staging returns the folders for new files.
func (f *Dirs) staging() Dirs {
	to := *f
	to.Records, to.Units = filepath.Join(f.Records, stagingDir), filepath.Join(f.Units, stagingDir)
	return to
}

// removeStaged removes new files that were never put to use.
func (f *Dirs) removeStaged() error {
	to := f.staging()
	return errors.Join(vfs.RemoveAll(f.FS, to.Records), vfs.RemoveAll(f.FS, to.Units))
}

// replaceSegments puts new segments, whose files are durable, in the place of all before boundary.
func (l *Log) replaceSegments(kept []segment, boundary int64) error {
	end := kept[len(kept)-1].base + l.files.RecordsSize
	if end > boundary {
		return fmt.Errorf("the new files end at %d, after the old ones at %d", end, boundary)
	}
	if err := l.files.markSwitch(end, boundary); err != nil {
		return err
	}
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	err := l.files.finishSwitch()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.fatalErr = fmt.Errorf("files of a compacted queue are half replaced, the next start of the broker does the rest: %w", err)
		return l.fatalErr
	}
	i := slices.IndexFunc(l.segments, func(s segment) bool { return s.base == boundary })
	l.segments = slices.Concat(kept, l.segments[i:])
	return nil
}

// markSwitch writes the file switch. The new files, whose names end before end, are to take the
// place of those whose names are before boundary.
func (f *Dirs) markSwitch(end, boundary int64) error {
	return vfs.WriteFile(f.FS, filepath.Join(f.Records, switchFile), fmt.Appendf(nil, "%d %d\n", end, boundary), true)
}

// finishSwitch does what the file switch says, or the rest of it, and removes the file.
// Without it, new files are leftovers.
func (f *Dirs) finishSwitch() error {
	marker := filepath.Join(f.Records, switchFile)
	text, err := vfs.ReadFile(f.FS, marker)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.Join(f.removeStaged(), vfs.RemoveAll(f.FS, marker+".tmp"))
	}
	var end, boundary int64
	if err == nil {
		_, err = fmt.Sscan(string(text), &end, &boundary)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", marker, err)
	}
	if err := f.FS.SyncDir(f.Records); err != nil { // the file has to outlive what it replaces
		return err
	}
	for _, dir := range []string{f.Units, f.Records} {
		if err := f.installStaged(dir, end, boundary); err != nil {
			return err
		}
	}
	if err := f.FS.Remove(marker); err != nil {
		return err
	}
	return f.FS.SyncDir(f.Records)
}

// installStaged removes the files from end to boundary, and moves the new ones up.
func (f *Dirs) installStaged(dir string, end, boundary int64) error {
	entries, err := f.FS.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if base, err := strconv.ParseInt(e.Name(), 10, 64); err != nil || base < end || base >= boundary {
			continue
		}
		if err := f.FS.Remove(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	from := filepath.Join(dir, stagingDir)
	entries, err = f.FS.ReadDir(from)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if err := f.FS.Rename(filepath.Join(from, e.Name()), filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	if err := f.FS.SyncDir(dir); err != nil {
		return err
	}
	return vfs.RemoveAll(f.FS, from)
}
