package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// OS is the operating system's file system.
var OS FS = osFS{}

type osFS struct{}

func (osFS) Create(path string) (File, error) { return openOS(path, os.O_RDWR|os.O_CREATE) }
func (osFS) Open(path string) (File, error)   { return openOS(path, os.O_RDWR) }

// Private is OS for files with secrets that are replaced as a whole. Only their owner may read the files that it
// creates, and Open needs no permission to write.
var Private FS = privateFS{}

type privateFS struct{ osFS }

func (privateFS) Open(path string) (File, error) { return openOS(path, os.O_RDONLY) }

func (privateFS) Create(path string) (File, error) {
	if err := IgnoreNotExist(os.Remove(path)); err != nil { // a left-over file may have another mode
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	return &osFile{File: f}, nil
}

func openOS(path string, flag int) (File, error) {
	f, err := os.OpenFile(path, flag, 0o644)
	if err != nil {
		return nil, err
	}
	return &osFile{File: f}, nil
}

func (osFS) MkdirAll(path string) error                 { return os.MkdirAll(path, 0o755) }
func (osFS) ReadDir(path string) ([]fs.DirEntry, error) { return os.ReadDir(path) }
func (osFS) Stat(path string) (fs.FileInfo, error)      { return os.Stat(path) }
func (osFS) Rename(from, to string) error               { return os.Rename(from, to) }
func (osFS) Remove(path string) error                   { return os.Remove(path) }

// SyncDir ignores file systems that cannot sync directories, such as some network and VM-shared ones.
func (osFS) SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()

	if err = d.Sync(); errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	return err
}

func (osFS) Usage(path string) (Usage, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Usage{}, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}

	size := int64(st.Bsize) //nolint:unconvert // uint32 on macOS
	return Usage{
		Total:     int64(st.Blocks) * size,
		Used:      int64(st.Blocks-st.Bfree) * size,
		Available: int64(st.Bavail) * size,
	}, nil
}

type osFile struct {
	*os.File
	locked bool
}

func (f *osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// fail wraps a non-nil err with the operation and the path.
func (f *osFile) fail(op string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: f.Name(), Err: err}
}

// writeZeros skips ranges that are already zero. Store files are mostly holes, and would otherwise be allocated
// in full.
func (f *osFile) writeZeros(off, n int64) error {
	size, err := f.Size()
	n = min(n, size-off)
	if err != nil || n <= 0 { // the length must not change
		return err
	}

	zeros := make([]byte, min(n, 1<<20))
	b := make([]byte, min(n, 1<<20))
	for n > 0 {
		k := min(n, int64(len(zeros)))
		if _, err := f.ReadAt(b[:k], off); err != nil || !bytes.Equal(b[:k], zeros[:k]) {
			if _, err := f.WriteAt(zeros[:k], off); err != nil {
				return err
			}
		}
		off, n = off+k, n-k
	}

	return nil
}

// Lock uses an open file description lock: it excludes Java's record lock on
// the same byte as well as a second Lock in this process, which a plain POSIX
// lock would let through. Old systems, such as Linux 3.10, may have only the latter.
func (f *osFile) Lock() error {
	err := f.setLock(setOFDLock, unix.F_WRLCK)
	if errors.Is(err, unix.EINVAL) {
		err = f.setLock(unix.F_SETLK, unix.F_WRLCK)
	}

	f.locked = err == nil
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return fmt.Errorf("%s: %w", f.Name(), ErrLocked)
	}
	return f.fail("lock", err)
}

func (f *osFile) setLock(cmd int, kind int16) error {
	return unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: kind, Start: 0, Len: 1})
}

// Close releases the lock explicitly. It would otherwise last as long as any duplicate of the descriptor, and a
// forked child holds duplicates until it calls exec.
func (f *osFile) Close() error {
	if f.locked {
		_ = f.setLock(setOFDLock, unix.F_UNLCK) // a POSIX lock is released by closing
	}
	return f.File.Close()
}

func (f *osFile) Map(n int64) (Mapping, error) {
	if n <= 0 || int64(int(n)) != n {
		return nil, f.fail("mmap", unix.EINVAL)
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(n), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, f.fail("mmap", err)
	}
	return osMapping(b), nil
}

type osMapping []byte

func (m osMapping) Bytes() []byte { return m }
func (m osMapping) Unmap() error  { return unix.Munmap(m) }

// NextData is lseek with SEEK_DATA, which returns ENXIO if only a hole follows. Nothing else uses the file
// position.
func (f *osFile) NextData(off int64) (int64, error) {
	return unix.Seek(int(f.Fd()), off, unix.SEEK_DATA)
}
