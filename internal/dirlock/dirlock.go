// Package dirlock marks directories as in use with file locks.
//
// The kernel releases a lock when its process dies. A temporary directory whose lock file is free was
// therefore left by a process that was killed, and can be removed.
package dirlock

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ownerFile is the lock file of a claimed directory.
const ownerFile = "rmqbench.lock"

// ErrLocked is returned by Open if the file is locked already.
var ErrLocked error = unix.EWOULDBLOCK

// Lock is an exclusive lock on a file, held until Close.
type Lock struct{ file *os.File }

// Open locks the file at path, and creates it if necessary. It does not wait for another holder.
func Open(path string) (*Lock, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	return lock(file)
}

// lock takes ownership of file, and closes it if it cannot be locked.
func lock(file *os.File) (*Lock, error) {
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		file.Close()
		return nil, os.NewSyscallError("flock", err)
	}
	return &Lock{file}, nil
}

// Dir returns the directory of the locked file.
func (l *Lock) Dir() string { return filepath.Dir(l.file.Name()) }

// Close releases the lock. It does nothing for a nil Lock.
func (l *Lock) Close() error {
	if l == nil {
		return nil
	}
	// Closing alone is not enough: a child process shares the lock between fork and exec.
	_ = unix.Flock(int(l.file.Fd()), unix.LOCK_UN) // fails only if the file is closed already
	return l.file.Close()
}

// Claim marks dir as in use until the lock is closed.
func Claim(dir string) (*Lock, error) {
	// The file is locked before it gets its name, so that no other process finds it free.
	file, err := os.CreateTemp(dir, "."+ownerFile)
	if err != nil {
		return nil, err
	}

	l, err := lock(file)
	if err != nil {
		return nil, err
	}
	if err := os.Rename(file.Name(), filepath.Join(dir, ownerFile)); err != nil {
		_ = l.Close()
		return nil, err
	}

	return l, nil
}

// IsAbandoned reports whether a process of this user claimed dir and no longer holds it.
func IsAbandoned(dir string) bool {
	file, err := os.OpenFile(filepath.Join(dir, ownerFile), os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false
	}

	var stat unix.Stat_t
	if unix.Fstat(int(file.Fd()), &stat) != nil || int(stat.Uid) != os.Getuid() {
		file.Close()
		return false
	}

	l, err := lock(file)
	_ = l.Close()
	return err == nil
}

// RemoveAbandoned removes the abandoned directories named rmqbench-* in parent, and returns their paths.
func RemoveAbandoned(parent string) (removed []string) {
	entries, _ := os.ReadDir(parent) // an unreadable directory is left alone
	for _, e := range entries {
		dir := filepath.Join(parent, e.Name())
		if e.IsDir() && strings.HasPrefix(e.Name(), "rmqbench-") && IsAbandoned(dir) && os.RemoveAll(dir) == nil {
			removed = append(removed, dir)
		}
	}
	return removed
}
