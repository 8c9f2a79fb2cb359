package vfstest

import (
	"errors"
	"io/fs"
	"math"

	"rmqbench/refbroker/internal/vfs"
)

// Op is a kind of operation that Inject can make fail.
type Op uint8

// The operations. Those that modify or sync come first.
const (
	OpCreate Op = iota
	OpWrite
	OpTruncate
	OpSync
	OpSyncDir
	OpRename
	OpRemove
	OpMkdir
	OpOpen
	OpRead
	OpReadDir
	OpStat
	OpMap
	OpLock
)

var opNames = [...]string{
	"create", "write", "truncate", "sync", "syncdir", "rename", "remove", "mkdir",
	"open", "read", "readdir", "stat", "map", "lock",
}

// Modifies reports whether the operation modifies or syncs.
func (o Op) Modifies() bool { return o < OpOpen }

func (o Op) String() string { return opNames[o] }

// Ops returns all operations.
func Ops() []Op {
	ops := make([]Op, len(opNames))
	for i := range ops {
		ops[i] = Op(i)
	}
	return ops
}

// Torn is an error for a write that fails after its first N bytes.
type Torn struct {
	N   int
	Err error
}

func (t Torn) Error() string { return t.Err.Error() }

// Unwrap returns the error that the write fails with.
func (t Torn) Unwrap() error { return t.Err }

// Inject wraps fsys so that fail is called before each operation. If it returns an error, the operation fails
// with it, wrapped in an fs.PathError. A failed write has written the first half of its bytes, or as many as a
// Torn error specifies. On a Disk, a failed Sync drops dirty pages.
func Inject(fsys vfs.FS, fail func(op Op, path string) error) vfs.FS {
	return &faultyFS{fsys, fail}
}

type faultyFS struct {
	vfs.FS
	fail func(Op, string) error
}

func (f *faultyFS) check(op Op, path string) error {
	if err := f.fail(op, path); err != nil {
		return &fs.PathError{Op: op.String(), Path: path, Err: err}
	}
	return nil
}

// run calls do unless the operation is to fail.
func (f *faultyFS) run(op Op, path string, do func() error) error {
	if err := f.check(op, path); err != nil {
		return err
	}
	return do()
}

func (f *faultyFS) Create(path string) (vfs.File, error) {
	op := OpOpen
	if _, err := f.FS.Stat(path); errors.Is(err, fs.ErrNotExist) {
		op = OpCreate
	}
	return f.open(op, path, f.FS.Create)
}

func (f *faultyFS) Open(path string) (vfs.File, error) { return f.open(OpOpen, path, f.FS.Open) }

func (f *faultyFS) open(op Op, path string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if err := f.check(op, path); err != nil {
		return nil, err
	}
	file, err := open(path)
	if err != nil {
		return nil, err
	}
	return &faultyFile{file, f, path}, nil
}

func (f *faultyFS) MkdirAll(path string) error {
	return f.run(OpMkdir, path, func() error { return f.FS.MkdirAll(path) })
}

func (f *faultyFS) ReadDir(path string) ([]fs.DirEntry, error) {
	if err := f.check(OpReadDir, path); err != nil {
		return nil, err
	}
	return f.FS.ReadDir(path)
}

func (f *faultyFS) Stat(path string) (fs.FileInfo, error) {
	if err := f.check(OpStat, path); err != nil {
		return nil, err
	}
	return f.FS.Stat(path)
}

func (f *faultyFS) Rename(from, to string) error {
	return f.run(OpRename, to, func() error { return f.FS.Rename(from, to) })
}

func (f *faultyFS) Remove(path string) error {
	return f.run(OpRemove, path, func() error { return f.FS.Remove(path) })
}

func (f *faultyFS) SyncDir(path string) error {
	return f.run(OpSyncDir, path, func() error { return f.FS.SyncDir(path) })
}

type faultyFile struct {
	vfs.File
	fs   *faultyFS
	path string
}

func (f *faultyFile) ReadAt(b []byte, off int64) (int, error) {
	if err := f.fs.check(OpRead, f.path); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, off)
}

func (f *faultyFile) WriteAt(b []byte, off int64) (int, error) {
	err := f.fs.check(OpWrite, f.path)
	if err == nil {
		return f.File.WriteAt(b, off)
	}

	n := len(b) / 2
	if torn, ok := errors.AsType[Torn](err); ok {
		n = min(torn.N, len(b))
	}

	n, _ = f.File.WriteAt(b[:n], off)
	return n, err
}

func (f *faultyFile) Truncate(size int64) error {
	return f.fs.run(OpTruncate, f.path, func() error { return f.File.Truncate(size) })
}

func (f *faultyFile) PunchHole(off, n int64) error {
	return f.fs.run(OpTruncate, f.path, func() error { return f.File.PunchHole(off, n) })
}

func (f *faultyFile) Size() (int64, error) {
	if err := f.fs.check(OpStat, f.path); err != nil {
		return 0, err
	}
	return f.File.Size()
}

func (f *faultyFile) Sync() error {
	if err := f.fs.check(OpSync, f.path); err != nil {
		if disk, ok := f.File.(*diskFile); ok {
			disk.failSync()
		}
		return err
	}
	return f.File.Sync()
}

func (f *faultyFile) NextData(off int64) (int64, error) {
	return vfs.NextData(f.File, off, math.MaxInt64), nil
}

func (f *faultyFile) Map(n int64) (vfs.Mapping, error) {
	if err := f.fs.check(OpMap, f.path); err != nil {
		return nil, err
	}
	return f.File.Map(n)
}

func (f *faultyFile) Lock() error { return f.fs.run(OpLock, f.path, f.File.Lock) }
