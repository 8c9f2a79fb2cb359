package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"unsafe"
)

// ErrFault means that a page of a mapped file could not be read, because of a disk error or because the file
// was truncated.
var ErrFault = errors.New("a mapped page cannot be read: the disk is failing, or another process has truncated the file")

// fault is what Guard returns.
type fault struct{ addr uintptr }

func (f *fault) Error() string { return ErrFault.Error() }
func (f *fault) Unwrap() error { return ErrFault }

// Guard runs f, which reads mappings, and turns the SIGBUS of an unreadable page into an error that wraps
// ErrFault. f is aborted at that point, so it must not hold locks or leave state half updated while it reads.
func Guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch r := recover().(type) {
		case nil:
		case interface {
			runtime.Error
			Addr() uintptr
		}:
			err = &fault{r.Addr()}
		default:
			panic(r)
		}
	}()

	return f()
}

// Touch reads one byte of every page of b, the mapped part of a file that starts at offset off. For an
// unreadable page it returns an error that names the file and offset and wraps ErrFault.
//
// Touched pages can then be read without Guard, under any lock. That fails only if, within microseconds, the
// file is truncated, or the page is evicted and the disk fails.
func Touch(path string, b []byte, off int64) error {
	if len(b) == 0 {
		return nil
	}

	err := Guard(func() error {
		touch(b)
		return nil
	})
	if err == nil {
		return nil
	}

	start := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	at := off + int64(err.(*fault).addr-start)
	return fmt.Errorf("byte %d: %w", at, &fs.PathError{Op: "read", Path: path, Err: err})
}

var pageBytes = os.Getpagesize()

// touch is not inlined, so that the compiler does not leave the reads out.
//
//go:noinline
func touch(b []byte) (sum byte) {
	start := int(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) % pageBytes
	sum = b[0]
	for at := pageBytes - start; at < len(b); at += pageBytes {
		sum += b[at]
	}
	return sum + b[len(b)-1]
}
