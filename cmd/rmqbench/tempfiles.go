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

// tempFiles are the temporary folders of the archives that were given as runs.
// They are read until the process ends, which removes them; those of a process
// that was killed go with the next run, as the data of nodes does. Beside them are
// the exports that are not whole yet.
//
// An interrupt keeps the lock, so that no new folder is made, and no error about a
// missing one is printed.
var tempFiles struct {
	sync.Mutex
	sync.Once
	dirs  []string
	locks []io.Closer
}

// removeTempOnSignal has an interrupt remove them too. Commands that read runs
// listen to no other.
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

// openArchive reads the run in an archive.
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

// newArchiveDir makes an empty folder that the end of the process removes.
func newArchiveDir(file string) (string, error) {
	tempFiles.Lock()
	defer tempFiles.Unlock()
	dir, err := os.MkdirTemp("", "rmqbench-archive-")
	if err != nil {
		return "", fmt.Errorf("making a folder for what is in %s: %w; set TMPDIR to one that can be written", file, err)
	}
	lock, err := dirlock.Claim(dir)
	tempFiles.dirs, tempFiles.locks = append(tempFiles.dirs, dir), append(tempFiles.locks, lock)
	if err != nil {
		return "", err
	}
	into := filepath.Join(dir, "run")
	return into, os.Mkdir(into, 0o755)
}

// createTemp makes a hidden file beside path for what path is to have. The end of the
// process removes it, unless finish has given it its name.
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

// publishTemp gives an unfinished file its name, which no other file may have.
func publishTemp(temp, path string) error {
	tempFiles.Lock() // an interrupt comes before it or after it
	defer tempFiles.Unlock()
	own, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(own.Close(), os.Rename(temp, path))
}

// removeTempFiles is for the end of the process.
func removeTempFiles() {
	tempFiles.Lock()
	defer tempFiles.Unlock()
	removeTempLocked()
}

// removeTempLocked needs the lock.
func removeTempLocked() {
	for i, dir := range tempFiles.dirs {
		_ = os.RemoveAll(dir) // there is nobody to tell
		_ = tempFiles.locks[i].Close()
	}
	tempFiles.dirs, tempFiles.locks = nil, nil
}
