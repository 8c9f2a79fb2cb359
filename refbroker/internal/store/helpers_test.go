package store

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/vfs"
)

// unsynced is the file system without the time that syncs take. Tests that kill
// a process lose nothing by it: the page cache outlives processes.
var unsynced vfs.FS = unsyncedFS{vfs.OS}

type unsyncedFS struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error        { return nil }
func (unsyncedFS) SyncDir(string) error { return nil }
func (u unsyncedFS) Create(path string) (vfs.File, error) {
	f, err := u.FS.Create(path)
	return unsyncedFile{f}, err
}
func (u unsyncedFS) Open(path string) (vfs.File, error) {
	f, err := u.FS.Open(path)
	return unsyncedFile{f}, err
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if d := cmp.Diff(want, got); d != "" {
		t.Fatalf("-want +got:\n%s", d)
	}
}

func errorsIs(err, target error) bool { return errors.Is(err, target) }

// The layout of an index file, in bytes.
const (
	indexHeaderSize = 40
	indexEntrySize  = 20
)

// firstIndexEntry returns the file offset of entry 1; entry 0 is never used.
func firstIndexEntry(cfg Config) int64 {
	return indexHeaderSize + 4*int64(cfg.MaxHashSlotNum) + indexEntrySize
}
