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

// errInterrupted means that a compaction gave way to Truncate, Close or its context.
var errInterrupted = errors.New("compaction was interrupted")

var errUnreadable = errors.New("no message can be read")

// Compact rewrites all segments but the last, dropping messages that have a newer one with the same KEYS, and
// tombstones (messages without a body). It does nothing unless there are messages after done, which is the
// result of the previous call, or -1.
//
// It needs memory for every key after done, and disk space for the surviving messages.
func (l *Log) Compact(ctx context.Context, done int64) (int64, error) {
	l.compactMu.Lock()
	defer l.compactMu.Unlock()

	if l.closed.Load() {
		return done, ErrClosed
	}

	l.mu.RLock()
	segments := l.segments
	broken := l.fatalErr
	l.mu.RUnlock()

	if broken != nil || len(segments) < 2 {
		return done, broken
	}

	old := segments[:len(segments)-1]
	boundary := segments[len(segments)-1].base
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

// key identifies a message's KEYS, with the same hash as in Java.
type key [md5.Size]byte

func (r *Record) key() key { return md5.Sum([]byte(keysOf(&r.Message))) }

// newestOffsets returns the queue offset of each key's newest message after done.
func (l *Log) newestOffsets(ctx context.Context, old []segment, done int64) (map[key]int64, error) {
	newest := map[key]int64{}
	err := l.each(ctx, old, done+1, func(r *Record) error {
		newest[r.key()] = r.QueueOffset
		return nil
	})
	return newest, err
}

// rewrite copies the surviving messages of old into new segments in the staging directories. If all keys were
// deleted, it keeps the last message, because the first file must not be empty.
//
// A tombstone is dropped only if it is after done, together with what it deletes. A tombstone before done means
// that the files were truncated or moved since done was recorded, so its targets may still exist.
func (l *Log) rewrite(ctx context.Context, old []segment, done int64, newest map[key]int64) ([]segment, error) {
	if err := l.files.removeStaged(); err != nil {
		return nil, err
	}

	to := l.files.staging()
	w := writer{Dirs: &to}
	var last Record
	err := l.each(ctx, old, 0, func(r *Record) error {
		last = *r
		if r.QueueOffset < newest[r.key()] || (len(r.Body) == 0 && r.QueueOffset > done) {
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

// Limits of one read.
const (
	batchMessages = 16 << 10
	batchBytes    = 4 << 20
)

// each calls f for each message in segments at or after the queue offset from.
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
	stagingDir = "new"    // not Java's "compacting": Java would overwrite what is left there
	switchFile = "switch" // in the records' directory
)

func (f *Dirs) staging() Dirs {
	to := *f
	to.Records = filepath.Join(f.Records, stagingDir)
	to.Units = filepath.Join(f.Units, stagingDir)
	return to
}

// removeStaged removes staged files that were never installed.
func (f *Dirs) removeStaged() error {
	to := f.staging()
	return errors.Join(vfs.RemoveAll(f.FS, to.Records), vfs.RemoveAll(f.FS, to.Units))
}

// replaceSegments installs durable staged segments in place of all before boundary.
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
		l.fatalErr = fmt.Errorf("files of a compacted queue are partly replaced; the next start will finish that: %w", err)
		return l.fatalErr
	}

	i := slices.IndexFunc(l.segments, func(s segment) bool { return s.base == boundary })
	l.segments = slices.Concat(kept, l.segments[i:])
	return nil
}

// markSwitch writes the marker: the staged files, with bases below end, replace the files with bases below
// boundary.
func (f *Dirs) markSwitch(end, boundary int64) error {
	return vfs.WriteFile(f.FS, filepath.Join(f.Records, switchFile), fmt.Appendf(nil, "%d %d\n", end, boundary), true)
}

// finishSwitch carries out or resumes the switch in the marker, and removes the marker. Without a marker it
// removes any staged files.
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
	if err := f.FS.SyncDir(f.Records); err != nil { // the marker must be durable before old files are deleted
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

// installStaged removes the files from end to boundary, and moves the staged ones up.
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
	if entries, err = vfs.ListDir(f.FS, from); err != nil {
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
