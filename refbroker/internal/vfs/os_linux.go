//go:build linux && !portable

package vfs

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// setOFDLock is the fcntl command for an open file description lock.
const setOFDLock = unix.F_OFD_SETLK

func (f *osFile) Sync() error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err != unix.EINTR {
			return f.fail("fdatasync", err)
		}
	}
}

func (f *osFile) PunchHole(off, n int64) error {
	const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	err := unix.Fallocate(int(f.Fd()), mode, off, n)
	if err == unix.EOPNOTSUPP {
		return f.writeZeros(off, n)
	}
	return f.fail("fallocate", err)
}

func (f *osFile) DropCache() error {
	return f.fail("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

func (m osMapping) Load(off, n int64) {
	_ = unix.Madvise(m[off-off%int64(pageBytes):off+n], unix.MADV_POPULATE_READ) // needs Linux 5.14
}

func (m osMapping) Resident(off int64) (bool, error) {
	var page [1]byte // only the lowest bit is defined
	start := &m[off-off%int64(pageBytes)]
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(start)), 1, uintptr(unsafe.Pointer(&page[0])))
	if errno != 0 {
		return false, fmt.Errorf("mincore: %w", errno)
	}
	return page[0]&1 != 0, nil
}
