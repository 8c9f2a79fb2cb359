package ha

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// TestEpochFilesHeal damages either file in every way. The epochs are loaded, and both files are restored.
func TestEpochFilesHeal(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	want := []Epoch{{Epoch: 7, Start: 7000}, {Epoch: 8, Start: 8000}}
	e := &epochCache{fs: disk, path: "/epochs"}
	if err := e.set(want); err != nil {
		t.Fatal(err)
	}

	good := formatEpochs(want)
	for _, path := range []string{e.path, e.path + ".bak"} {
		for _, damaged := range vfstest.Damaged(good) {
			if err := vfstest.Replace(disk, path, damaged); err != nil {
				t.Fatal(err)
			}
			got, err := openEpochs(disk, e.path)
			if err != nil || !slices.Equal(got.all, want) || !bytes.Equal(disk.Files()[path], good) {
				t.Fatalf("%s as %q: %+v, %v", path, damaged, got, err)
			}
		}
	}

	if err := e.set(nil); err != nil || len(disk.Files()) > 0 {
		t.Errorf("without epochs: %q, %v", disk.Files(), err)
	}
}

// TestFirstEpochWithDamagedBackup: the broker was killed before the first epoch's file had its name.
func TestFirstEpochWithDamagedBackup(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	want := []Epoch{{Epoch: 1}}
	e := &epochCache{fs: disk, path: "/epochs"}
	if err := errors.Join(e.set(want), disk.Rename(e.path, e.path+".tmp"),
		vfstest.Replace(disk, e.path+".bak", []byte("1"))); err != nil {
		t.Fatal(err)
	}
	if got, err := openEpochs(disk, e.path); err != nil || !slices.Equal(got.all, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}
