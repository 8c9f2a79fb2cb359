//go:build linux && !portable

package main

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// The clock of a process, read by its ID, lies between two readings of getrusage.
func TestProcessCPUTime(t *testing.T) {
	t.Parallel()

	own := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}

	before := own()
	got, err := processCPUTime(os.Getpid())
	if after := own() + time.Millisecond; err != nil || got < before || got > after {
		t.Errorf("got %s, %v; want %s to %s", got, err, before, after)
	}
}

func TestEmptyOldLogFiles(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	files := map[string]string{"commitlog/0": "\x00", "commitlog/1": "x", "commitlog/2": "x", "consumequeue/0": "x"}
	for name := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("x"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	if err := emptyOldLogFiles(dir); err != nil {
		t.Fatal(err)
	}

	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}
