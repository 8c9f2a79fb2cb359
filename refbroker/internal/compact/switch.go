package compact

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"rmqbench/refbroker/internal/vfs"
)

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
