// Package vfs is the file system interface of the message store, and its implementation on the operating
// system. Package vfstest has implementations that fail on purpose. All are safe for concurrent use.
//
// # Positioned writes and read-only mappings
//
// The store writes with pwrite into files that have their full size from the start, and reads through read-only
// shared mappings of the same files. Java's MappedFile writes through its mappings, which has two costs: on a
// full disk, a page fault in a sparse file becomes SIGBUS and kills the process, and a fault that waits for the
// disk blocks a whole thread. With pwrite a full disk is an ordinary error. Writes and mappings agree because
// they share the page cache. Written data also survives kill -9 there; only a machine failure requires Sync.
//
// A mapping shows writes at once and cannot modify the file, so File.Sync alone decides durability. That lets
// vfstest.Disk model the real file system: every visible change has passed through WriteAt, Truncate or
// PunchHole, where it can be failed, torn or lost.
//
// # Failed reads
//
// A read through a mapping cannot return an error. If the disk cannot read the page, or another process has
// truncated the file, the kernel sends SIGBUS, which ends a Go program. Readers therefore call Touch first, or
// read under Guard; both turn the fault into ErrFault. Bytes that are passed to the kernel, as in a socket
// write, need neither, because the call fails with EFAULT.
//
// # Failed syncs
//
// After a failed Sync, the kernel may have marked the unwritten pages clean, so a second Sync can succeed
// although the data is lost. Callers must not trust a later Sync of that file. Another process may also find
// the data in the cache and assume that it is durable; DropCache prevents that.
//
// # Portability
//
// On macOS, Sync uses F_FULLFSYNC, PunchHole frees no blocks, and Mapping.Resident is unsupported. The build
// tag portable selects those implementations on Linux.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
)

// ErrLocked is returned by File.Lock when another process, or another open
// file of this process, holds the lock.
var ErrLocked = errors.New("file is locked")

// SectorSize is the smallest unit that a disk writes atomically, in bytes.
const SectorSize = 512

// FS is a file system. Paths are the operating system's. Errors carry the path
// and wrap the fs.Err… values where those apply.
type FS interface {
	// Create opens path for reading and writing, creating it if it is missing.
	Create(path string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(path string) (File, error)
	// MkdirAll creates a directory and its parents.
	MkdirAll(path string) error
	// ReadDir lists a directory, sorted by name.
	ReadDir(path string) ([]fs.DirEntry, error)
	// Stat describes a file.
	Stat(path string) (fs.FileInfo, error)
	// Rename moves a file over another one, atomically.
	Rename(from, to string) error
	// Remove deletes a file or an empty directory.
	Remove(path string) error
	// SyncDir makes the entries of a directory durable.
	SyncDir(path string) error
	// Usage reports the space of the partition that holds path.
	Usage(path string) (Usage, error)
}

// Usage is the space of a partition, in bytes. Available is what an ordinary
// user may still write.
type Usage struct{ Total, Used, Available int64 }

// File is an open file. Its methods may be called from several goroutines.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Size returns the length in bytes.
	Size() (int64, error)
	// Truncate sets the length; a longer file ends in a hole that reads as zeros.
	Truncate(size int64) error
	// PunchHole makes a range read as zeros, and frees its blocks if possible. The length is unchanged.
	PunchHole(off, n int64) error
	// Sync makes data and length durable (fdatasync). See the package comment
	// about a Sync that failed.
	Sync() error
	// DropCache evicts the file's clean, unmapped pages, so that the next read comes from the disk. After a
	// failed Sync, cache and disk may differ.
	DropCache() error
	// Map maps the first n bytes for reading. Writes to the file show in it.
	Map(n int64) (Mapping, error)
	// Lock takes the exclusive record lock on byte 0 that Java's
	// FileChannel.tryLock(0, 1, false) takes, or returns ErrLocked. The lock
	// ends with the file.
	Lock() error
}

// Mapping is a read-only view of a file. Its bytes must not be touched after Unmap.
type Mapping interface {
	Bytes() []byte
	// Load reads n bytes at off into the page cache, and waits for them where the system supports that. It
	// ignores errors; Touch reports them.
	Load(off, n int64)
	// Resident reports whether the page at off is in the page cache, without reading it. Linux reports true for
	// all pages of a file that the process cannot write. Other systems return errors.ErrUnsupported.
	Resident(off int64) (bool, error)
	Unmap() error
}

// MakeDirs creates a directory and its parents, and makes their entries durable, because losing a directory
// loses its files. It also syncs the entry of an existing directory, whose creator may have been killed before
// doing so.
func MakeDirs(fsys FS, path string) error {
	up := filepath.Dir(path)
	_, err := fsys.Stat(path)
	switch {
	case err == nil:
		if err := fsys.SyncDir(up); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		return nil // an unreadable parent is not ours to sync
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case up != path:
		if err := MakeDirs(fsys, up); err != nil {
			return err
		}
	}

	if err := fsys.MkdirAll(path); err != nil {
		return err
	}
	if err := fsys.SyncDir(up); err != nil {
		return errors.Join(err, fsys.Remove(path)) // a later caller would assume that it is durable
	}
	return nil
}

// ListDir is FS.ReadDir, except that a missing directory counts as empty.
func ListDir(fsys FS, path string) ([]fs.DirEntry, error) {
	entries, err := fsys.ReadDir(path)
	return entries, IgnoreNotExist(err)
}

// IgnoreNotExist returns err, or nil if it says that a file does not exist.
func IgnoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// ReadFile reads a whole small file.
func ReadFile(fsys FS, path string) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	n, err := f.Size()
	if err != nil {
		return nil, err
	}

	b := make([]byte, n)
	return b, ReadFull(f, b, 0)
}

// ReadFull fills b from offset off. It returns io.EOF only if the file ends before b is full.
func ReadFull(r io.ReaderAt, b []byte, off int64) error {
	if k, err := r.ReadAt(b, off); err != nil && !(errors.Is(err, io.EOF) && k == len(b)) {
		return err
	}
	return nil
}

// WriteFile replaces a file atomically. If sync is set, the content is durable before it becomes visible.
func WriteFile(fsys FS, path string, b []byte, sync bool) error {
	tmp := path + ".tmp"
	if err := writeNew(fsys, tmp, b, sync); err != nil {
		return err
	}
	return fsys.Rename(tmp, path)
}

// WriteWithBackup atomically and durably replaces path+".bak" and then path with b.
//
// No crash leaves only one of the two files, because damage to that file could not be told from the loss of both. While path does
// not exist yet, its temporary file takes its place; see FinishFirstWrite.
func WriteWithBackup(fsys FS, path string, b []byte) error {
	tmp := path + ".tmp"
	dir := filepath.Dir(path)
	_, err := fsys.Stat(path)
	isFirst := errors.Is(err, fs.ErrNotExist)
	if err = writeNew(fsys, tmp, b, true); err == nil && isFirst {
		err = fsys.SyncDir(dir)
	}
	if err == nil {
		err = WriteFile(fsys, path+".bak", b, true)
	}
	if err == nil && isFirst {
		err = fsys.SyncDir(dir)
	}
	if err == nil {
		err = fsys.Rename(tmp, path)
	}
	if err != nil {
		return err
	}

	return fsys.SyncDir(dir)
}

// FinishFirstWrite creates path from the temporary file of an interrupted WriteWithBackup, and reports whether it has
// done so. Call it only if path+".bak" is damaged, because the temporary file may be older than a backup that another
// program has written.
func FinishFirstWrite(fsys FS, path string) bool {
	_, err := fsys.Stat(path)
	return errors.Is(err, fs.ErrNotExist) && fsys.Rename(path+".tmp", path) == nil
}

func writeNew(fsys FS, path string, b []byte, sync bool) error {
	f, err := fsys.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()

	if err := f.Truncate(0); err != nil {
		return err
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		return err
	}
	if sync {
		return f.Sync()
	}

	return nil
}

// RemoveAll deletes a directory tree. A missing path is not an error.
func RemoveAll(fsys FS, path string) error {
	info, err := fsys.Stat(path)
	if err != nil {
		return IgnoreNotExist(err)
	}

	if info.IsDir() {
		entries, err := fsys.ReadDir(path)
		if err != nil {
			return err
		}

		for _, e := range entries {
			if err := RemoveAll(fsys, path+"/"+e.Name()); err != nil {
				return err
			}
		}
	}

	return IgnoreNotExist(fsys.Remove(path))
}

// NextData returns the offset of the first data at or after off, or size if only a hole follows. If f cannot
// report holes, it returns off.
func NextData(f File, off, size int64) int64 {
	if s, ok := f.(interface {
		NextData(off int64) (int64, error)
	}); ok {
		switch at, err := s.NextData(off); {
		case errors.Is(err, syscall.ENXIO):
			return size
		case err == nil:
			return min(at, size)
		}
	}

	return off
}

// ErrRepairable marks a problem in a store directory that the operator can fix, such as a damaged
// config file or a file of the wrong size. Errors that match it name the file and the remedy.
var ErrRepairable = errors.New("store directory")

// Repairablef is fmt.Errorf for an error that also matches ErrRepairable.
func Repairablef(format string, args ...any) error {
	return repairableError{fmt.Errorf(format, args...)}
}

type repairableError struct{ error }

func (e repairableError) Is(target error) bool { return target == ErrRepairable }
func (e repairableError) Unwrap() error        { return e.error }
