package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"sync"

	"rmqbench/profiles/dirlock"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// tempFiles tracks unpacked archives and unfinished exports, which are removed when the process exits. Archives
// that a killed process leaves are removed by the next run, like abandoned node data.
//
// The signal handler never unlocks it, so that no new file is created and no error about a removed one is
// printed.
var tempFiles struct {
	sync.Mutex
	sync.Once
	dirs  []string
	locks []io.Closer
}

// removeTempOnSignal makes a termination signal remove the temporary files and exit. Commands that read runs
// have no other signal handler.
func removeTempOnSignal() {
	c := make(chan os.Signal, 1)
	signal.Notify(c, terminationSignals()...)
	go func() {
		<-c
		tempFiles.Lock()
		removeTempLocked()
		os.Exit(exitFailed)
	}()
}

func openArchive(file string) (*results.Record, error) {
	tempFiles.Do(removeTempOnSignal)
	into, err := newArchiveDir(file)
	if err != nil {
		return nil, err
	}
	rec, err := runner.OpenArchive(file, into)
	tempFiles.Lock()
	defer tempFiles.Unlock()
	return rec, err
}

// newArchiveDir creates an empty temporary directory to unpack file into.
func newArchiveDir(file string) (string, error) {
	tempFiles.Lock()
	defer tempFiles.Unlock()
	dir, err := os.MkdirTemp("", "rmqbench-archive-")
	if err != nil {
		return "", fmt.Errorf("creating a directory to unpack %s: %w; set TMPDIR to a writable one", file, err)
	}
	lock, err := dirlock.Claim(dir)
	tempFiles.dirs, tempFiles.locks = append(tempFiles.dirs, dir), append(tempFiles.locks, lock)
	if err != nil {
		return "", err
	}
	into := filepath.Join(dir, "run")
	return into, os.Mkdir(into, 0o755)
}

// createTemp creates a hidden temporary file beside path; see publishTemp.
func createTemp(path string) (*os.File, error) {
	tempFiles.Do(removeTempOnSignal)
	tempFiles.Lock()
	defer tempFiles.Unlock()
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: errors.Unwrap(err)}
	}
	tempFiles.dirs, tempFiles.locks = append(tempFiles.dirs, f.Name()), append(tempFiles.locks, f)
	return f, nil
}

// publishTemp renames temp to path, and fails with fs.ErrExist if that exists.
func publishTemp(temp, path string) error {
	tempFiles.Lock() // makes both steps atomic with respect to a signal
	defer tempFiles.Unlock()
	own, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(own.Close(), os.Rename(temp, path))
}

func removeTempFiles() {
	tempFiles.Lock()
	defer tempFiles.Unlock()
	removeTempLocked()
}

// removeTempLocked requires the lock of tempFiles.
func removeTempLocked() {
	for i, dir := range tempFiles.dirs {
		_ = os.RemoveAll(dir) // the process is exiting
		_ = tempFiles.locks[i].Close()
	}
	tempFiles.dirs, tempFiles.locks = nil, nil
}
