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

// unpacked are the temporary folders of the archives that were given as runs.
// They are read until the process ends, which removes them; those of a process
// that was killed go with the next run, as the data of nodes does. Beside them are
// the exports that are not whole yet.
//
// An interrupt keeps the lock, so that no new folder is made, and no error about a
// missing one is printed.
var unpacked struct {
	sync.Mutex
	sync.Once
	dirs  []string
	locks []io.Closer
}

// removeInterrupted has an interrupt remove them too. Commands that read runs
// listen to no other.
func removeInterrupted() {
	c := make(chan os.Signal, 1)
	signal.Notify(c, endings()...)
	go func() {
		<-c
		unpacked.Lock()
		removeAll()
		os.Exit(exitFailed)
	}()
}

// openArchive reads the run in an archive.
func openArchive(file string) (*results.Record, error) {
	unpacked.Do(removeInterrupted)
	into, err := unpackedFolder(file)
	if err != nil {
		return nil, err
	}
	rec, err := runner.OpenArchive(file, into)
	unpacked.Lock()
	defer unpacked.Unlock()
	return rec, err
}

// unpackedFolder makes an empty folder that the end of the process removes.
func unpackedFolder(file string) (string, error) {
	unpacked.Lock()
	defer unpacked.Unlock()
	dir, err := os.MkdirTemp("", "rmqbench-archive-")
	if err != nil {
		return "", fmt.Errorf("making a folder for what is in %s: %w; set TMPDIR to one that can be written", file, err)
	}
	lock, err := dirlock.Claim(dir)
	unpacked.dirs, unpacked.locks = append(unpacked.dirs, dir), append(unpacked.locks, lock)
	if err != nil {
		return "", err
	}
	into := filepath.Join(dir, "run")
	return into, os.Mkdir(into, 0o755)
}

// unfinished makes a hidden file beside path for what path is to have. The end of the
// process removes it, unless finish has given it its name.
func unfinished(path string) (*os.File, error) {
	unpacked.Do(removeInterrupted)
	unpacked.Lock()
	defer unpacked.Unlock()
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: errors.Unwrap(err)}
	}
	unpacked.dirs, unpacked.locks = append(unpacked.dirs, f.Name()), append(unpacked.locks, f)
	return f, nil
}

// finish gives an unfinished file its name, which no other file may have.
func finish(half, path string) error {
	unpacked.Lock() // an interrupt comes before it or after it
	defer unpacked.Unlock()
	own, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(own.Close(), os.Rename(half, path))
}

// removeUnpacked is for the end of the process.
func removeUnpacked() {
	unpacked.Lock()
	defer unpacked.Unlock()
	removeAll()
}

// removeAll needs the lock.
func removeAll() {
	for i, dir := range unpacked.dirs {
		_ = os.RemoveAll(dir) // there is nobody to tell
		_ = unpacked.locks[i].Close()
	}
	unpacked.dirs, unpacked.locks = nil, nil
}
