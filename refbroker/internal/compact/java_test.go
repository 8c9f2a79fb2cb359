package compact

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
)

// checkAndAppend checks a log of 100 messages, and appends more.
func checkAndAppend(t *testing.T, disk *vfstest.Disk) {
	t.Helper()

	l := open(t, disk)
	if l.Next() != 100 {
		t.Errorf("the log goes on at %d", l.Next())
	}

	holds(t, l)

	for name := range disk.Files() {
		if strings.HasSuffix(name, javaOldSuffix) {
			t.Errorf("%s is left", name)
		}
	}

	if err := fill(l, 130); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Compact(context.Background(), -1); err != nil {
		t.Fatal(err)
	}

	holds(t, open(t, disk))
}

// stoppedJava returns a disk with 100 messages, of which a Java broker has compacted some. It
// stopped after some steps of replacing the files; done says that those were all.
func stoppedJava(t *testing.T, steps int, reader bool) (disk *vfstest.Disk, done bool) {
	t.Helper()

	disk = vfstest.NewDisk(uint64(steps), 0)
	l := open(t, disk)
	if err := fill(l, 100); err != nil {
		t.Fatal(err)
	}

	old := l.segments[:len(l.segments)-1]
	newest, err := l.newestOffsets(context.Background(), old, -1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.rewrite(context.Background(), old, -1, newest); err != nil {
		t.Fatal(err)
	}
	if done, err = replaceLikeJava(disk, old, steps, reader); err != nil {
		t.Fatal(err)
	}

	return disk, done
}

// replaceLikeJava takes the first steps of what CompactionLog.replaceFiles does, durably. A
// reader may have the second of the old files open. It reports whether those were all.
func replaceLikeJava(disk *vfstest.Disk, old []segment, steps int, reader bool) (done bool, _ error) {
	f := small(disk)
	var all []func() error
	for _, dir := range []string{f.Records, f.Units} { // "compacting" is called "new" here until now
		below := filepath.Join(dir, javaTempDir)
		var entries []fs.DirEntry
		err := disk.Rename(filepath.Join(dir, stagingDir), below)
		if err == nil {
			entries, err = disk.ReadDir(below)
		}
		if err != nil {
			return false, err
		}

		for _, s := range old {
			all = append(all, func() error { return disk.Rename(filePath(dir, s.base), filePath(dir, s.base)+javaOldSuffix) })
		}

		for _, e := range entries {
			all = append(all, func() error { return disk.Rename(filepath.Join(below, e.Name()), filepath.Join(dir, e.Name())) })
		}

		for i, s := range old {
			if i != 1 || !reader {
				all = append(all, func() error { return disk.Remove(filePath(dir, s.base) + javaOldSuffix) })
			}
		}
	}

	for _, step := range all[:min(steps, len(all))] {
		if err := step(); err != nil {
			return false, err
		}
	}

	for _, dir := range []string{f.Records, f.Units} {
		if err := errors.Join(disk.SyncDir(dir), disk.SyncDir(filepath.Join(dir, javaTempDir))); err != nil {
			return false, err
		}
	}

	return steps >= len(all), nil
}

// TestOldUnitsStay: Java leaves units without their records if messages began a new file while
// it replaced others.
func TestOldUnitsStay(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	l := open(t, disk)
	if err := fill(l, 100); err != nil {
		t.Fatal(err)
	}

	old := l.segments[len(l.segments)-2].base
	stale := disk.Files()[filePath(l.files.Units, old)]
	if _, err := l.Compact(context.Background(), -1); err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteFile(disk, filePath(l.files.Units, old), stale, true); err != nil {
		t.Fatal(err)
	}

	checkAndAppend(t, disk)
}

// TestJavaLeavesNothing: files without a message do not replace others.
func TestJavaLeavesNothing(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	file := filePath(small(disk).Records, 0)
	if err := errors.Join(fill(open(t, disk), 5), disk.Rename(file, file+javaOldSuffix)); err != nil {
		t.Fatal(err)
	}

	_, err := Open(small(disk), slog.New(slog.DiscardHandler))
	if _, stays := disk.Files()[file+javaOldSuffix]; !errors.Is(err, ErrFiles) || !stays {
		t.Errorf("%v; the file stays: %t", err, stays)
	}
}
