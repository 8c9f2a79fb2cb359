//go:build !linux || portable

package vfs

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// setOFDLock is the fcntl command for an open file description lock. Package unix has no
// constant for macOS's F_OFD_SETLK.
var setOFDLock = func() int {
	switch runtime.GOOS {
	case "darwin":
		return 90
	case "linux":
		return 37
	}
	return unix.F_SETLK
}()

// Sync uses os.File.Sync, which on macOS is fcntl(F_FULLFSYNC). A plain fsync would leave the
// data in the drive's cache there.
func (f *osFile) Sync() error { return f.File.Sync() }

// PunchHole zeroes the range, but does not free its blocks.
func (f *osFile) PunchHole(off, n int64) error { return f.writeZeros(off, n) }

// DropCache invalidates a mapping of the whole file, which on macOS evicts its pages.
func (f *osFile) DropCache() error {
	size, err := f.Size()
	if err != nil || size == 0 {
		return err
	}

	m, err := f.Map(size)
	if err != nil {
		return err
	}
	return errors.Join(f.fail("msync", unix.Msync(m.Bytes(), unix.MS_INVALIDATE)), m.Unmap())
}

// Load starts a read-ahead and does not wait for it.
func (m osMapping) Load(off, n int64) {
	_ = unix.Madvise(m[off-off%int64(pageBytes):off+n], unix.MADV_WILLNEED)
}

func (osMapping) Resident(int64) (bool, error) {
	return false, fmt.Errorf("querying the page cache needs Linux: %w", errors.ErrUnsupported)
}
