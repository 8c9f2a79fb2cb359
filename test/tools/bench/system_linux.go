//go:build linux && !portable

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const onLinux = true

// processCPUTime returns the user and system time of all threads that a process has or had. The times in /proc count in
// steps of 10 ms.
func processCPUTime(pid int) (time.Duration, error) {
	const schedClock = 2 // CPUCLOCK_SCHED, as in clock_getcpuclockid(3)
	var ts unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|schedClock), &ts)
	return time.Duration(ts.Nano()), err
}

// emptyOldLogFiles frees the blocks of the commit log below a directory, except for its last two files: Java's broker
// creates one in advance.
func emptyOldLogFiles(dir string) error {
	return forLogFiles(dir, "emptying", 2, func(f *os.File) error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, math.MaxInt32)
	})
}

// dropCache evicts the commit log from the page cache, except for pages that a process has mapped. It needs no
// privileges.
func dropCache(dir string) error {
	return forLogFiles(dir, "dropping the cached pages of", 0, func(f *os.File) error {
		return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	})
}

// forLogFiles calls apply for the commit log files below a directory, except for the last skipLast. action names it in errors.
func forLogFiles(dir, action string, skipLast int, apply func(*os.File) error) error {
	var paths []string // in lexical order, which is that of the log
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.Contains(path, "/commitlog/") {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		return err
	}

	for _, path := range paths[:max(0, len(paths)-skipLast)] {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(apply(f), f.Close()); err != nil {
			return fmt.Errorf("%s %s: %w", action, path, err)
		}
	}

	return nil
}

// sleepPrecisely blocks the thread, because Go's timers fire up to a millisecond late.
func sleepPrecisely(d time.Duration) {
	if ts := unix.NsecToTimespec(int64(d)); d > 0 {
		_ = unix.Nanosleep(&ts, nil) // a signal only makes one message early
	}
}
