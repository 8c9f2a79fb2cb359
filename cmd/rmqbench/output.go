package main

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"sync"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/report"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// writeNewFile writes to a new file, a pipe or standard output. A file gets its name only when it is complete,
// because a truncated table looks like a whole one. The output is not escaped; write must do that for text.
func (s *state) writeNewFile(path string, write func(io.Writer) error) error {
	if path == "" || path == "/dev/stdout" { // it may be redirected to an existing file
		w := bufio.NewWriter(terminal.Unwrap(s.stdout))
		if err := write(w); err != nil {
			return err
		}
		return w.Flush()
	}

	if isStream(path) {
		return writeStream(path, write)
	}

	exists := usagef("%s already exists: remove it, or name another file with --out", path)
	if _, err := os.Lstat(path); err == nil {
		return exists
	}

	f, err := createTemp(path)
	if err != nil {
		return usagef("writing the export: %w; name a writable file with --out", err)
	}

	w := bufio.NewWriter(f)
	err = cmp.Or(write(w), w.Flush(), f.Chmod(0o644), f.Sync(), f.Close()) // later errors follow from the first
	if err == nil {
		err = publishTemp(f.Name(), path)
	}

	switch {
	case errors.Is(err, fs.ErrExist): // another process created it meanwhile
		return errors.Join(exists, os.Remove(f.Name()))
	case err != nil:
		return failureError(errors.Join(i18n.Errorf("writing %s: %w", path, err), os.Remove(f.Name())))
	}

	return nil
}

// replaceGenerated writes a file, and overwrites only a generated file of the same kind. Merely mentioning
// rmqbench, as a README or a baseline does, is not enough.
func replaceGenerated(path string, write func(io.Writer) error) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // otherwise the file would replace the link
	}
	if isStream(path) {
		return writeStream(path, func(w io.Writer) error { return write(terminal.NewWriter(w)) })
	}

	var body bytes.Buffer
	if err := write(&body); err != nil {
		return err
	}
	if err := checkReplaceable(path, func(old []byte) bool { return report.SameKind(old, body.Bytes()) }); err != nil {
		return err
	}
	if err := results.ReplaceFile(path, body.Bytes()); err != nil {
		return i18n.Errorf("%w; name a writable file", err)
	}

	return nil
}

// isStream reports whether path is a pipe or a device, such as /dev/null. A stream must not be replaced by a
// file, and reading it may block forever.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir() && !info.Mode().IsRegular()
}

func writeStream(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return i18n.Errorf("%w; name a writable file", err)
	}
	w := bufio.NewWriter(f)
	return cmp.Or(write(w), w.Flush(), f.Close()) // later errors follow from the first
}

func appendTo(file, text string) error {
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text + "\n")
	return errors.Join(err, f.Close())
}

// checkReplaceable returns an error if path holds a file that generated does not accept.
func checkReplaceable(path string, generated func([]byte) bool) error {
	if isStream(path) { // for example /dev/null, to get no file
		return nil
	}

	old, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return i18n.Errorf("%w; name a writable file", err)
	case len(old) > 0 && !generated(old):
		return i18n.Errorf("%s exists and was not made by rmqbench: move it away, or name another file", path)
	}

	return nil
}

// tempFiles tracks unpacked archives and unfinished exports, which are removed when the process exits. Archives
// that a killed process leaves are removed by the next run, like abandoned node data.
//
// The signal handler never unlocks it, so that no new file is created and no error about a removed one is
// printed.
var tempFiles struct {
	sync.Mutex
	handleSignals sync.Once
	paths         []string
	locks         []io.Closer // of each path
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
	tempFiles.handleSignals.Do(removeTempOnSignal)
	into, err := newArchiveDir(file)
	if err != nil {
		return nil, err
	}

	rec, err := runner.OpenArchive(file, into)

	// If a signal has removed the directory meanwhile, this waits for the exit, and the error is not printed.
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
		return "", i18n.Errorf("creating a directory to unpack %s: %w; set TMPDIR to a writable one", file, err)
	}

	lock, err := dirlock.Claim(dir)
	tempFiles.paths = append(tempFiles.paths, dir)
	tempFiles.locks = append(tempFiles.locks, lock)
	if err != nil {
		return "", err
	}

	into := filepath.Join(dir, "run")
	return into, os.Mkdir(into, 0o755)
}

// createTemp creates a hidden temporary file beside path; see publishTemp.
func createTemp(path string) (*os.File, error) {
	tempFiles.handleSignals.Do(removeTempOnSignal)

	tempFiles.Lock()
	defer tempFiles.Unlock()

	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: errors.Unwrap(err)}
	}

	tempFiles.paths = append(tempFiles.paths, f.Name())
	tempFiles.locks = append(tempFiles.locks, f)
	return f, nil
}

// publishTemp renames temp to path, and fails with fs.ErrExist if that exists.
func publishTemp(temp, path string) error {
	tempFiles.Lock() // makes both steps atomic with respect to a signal
	defer tempFiles.Unlock()
	if err := createFile(path, "", 0o644); err != nil {
		return err
	}
	return os.Rename(temp, path)
}

func removeTempFiles() {
	tempFiles.Lock()
	defer tempFiles.Unlock()
	removeTempLocked()
}

// removeTempLocked requires the lock of tempFiles.
func removeTempLocked() {
	for i, path := range tempFiles.paths {
		_ = os.RemoveAll(path) // the process is exiting
		_ = tempFiles.locks[i].Close()
	}
	tempFiles.paths = nil
	tempFiles.locks = nil
}
