//go:build linux && !portable

package vfs

import (
	"errors"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLoad reads an evicted part of a file back into the page cache.
func TestLoad(t *testing.T) {
	t.Parallel()

	const far = 900_000 // the system reads ahead
	f := create(t, OS, filepath.Join(t.TempDir(), "f"))
	if _, err := f.WriteAt(make([]byte, 1<<20), 0); err != nil {
		t.Fatal(err)
	}

	m, err := f.Map(1 << 20)
	if err = errors.Join(err, f.Sync(), f.DropCache()); err != nil {
		t.Fatal(err)
	}
	defer m.Unmap()

	if unix.Madvise(m.Bytes()[:1], unix.MADV_POPULATE_READ) != nil {
		return // before Linux 5.14
	}

	m.Load(far, 5000)

	for _, off := range []int64{far, far + 4999} {
		if in, err := m.Resident(off); !in || err != nil {
			t.Errorf("byte %d is not in memory: %v", off, err)
		}
	}
}

// TestDirectoryThatCannotBeSynced: that is not a disk failure.
func TestDirectoryThatCannotBeSynced(t *testing.T) {
	t.Parallel()
	if err := OS.SyncDir("/proc"); err != nil { // EINVAL, as on some network file systems
		t.Error(err)
	}
}
