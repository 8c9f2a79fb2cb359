package main

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/report"
	"rmqbench/report/compare"
	"rmqbench/results"
)

// writeNewFile writes a file that is not there yet, a pipe, or standard output. The file gets its
// name once it is whole: nobody could tell the half of a table from all of it. The bytes are
// written as they are, so write has to escape text.
func (s *state) writeNewFile(path string, write func(io.Writer) error) error {
	if path == "" || path == "/dev/stdout" { // which may be a file that is there
		w := bufio.NewWriter(terminal.Unwrap(s.stdout))
		err := write(w)
		if err == nil {
			err = w.Flush()
		}
		return err
	}
	if isStream(path) {
		return writeStream(path, write)
	}
	exists := usageError(fmt.Errorf("%s is there already: remove it, or name another file with --out", path))
	if _, err := os.Lstat(path); err == nil {
		return exists
	}
	f, err := createTemp(path)
	if err != nil {
		return usageError(fmt.Errorf("writing the export: %w; name a file that can be written with --out", err))
	}
	w := bufio.NewWriter(f)
	err = cmp.Or(write(w), w.Flush(), f.Chmod(0o644), f.Sync(), f.Close()) // the others follow from the first
	if err == nil {
		err = publishTemp(f.Name(), path)
	}
	switch {
	case errors.Is(err, fs.ErrExist): // of another process, which was faster
		return errors.Join(exists, os.Remove(f.Name()))
	case err != nil:
		return failure(errors.Join(fmt.Errorf("writing %s: %w", path, err), os.Remove(f.Name())))
	}
	return nil
}

// replaceGenerated writes a file, over an older one of the same kind but over nothing
// else: a README or a baseline speaks of rmqbench too.
func replaceGenerated(path string, body []byte) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // or the new file would take the place of the link
	}
	if isStream(path) {
		return writeStream(path, func(w io.Writer) error { _, err := terminal.NewWriter(w).Write(body); return err })
	}
	old, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("%w; name a file that can be written", err)
	case len(old) > 0 && !report.SameKind(old, body):
		return fmt.Errorf("%s is there and was not made by rmqbench: move it away, or name another file", path)
	}
	if err := results.ReplaceFile(path, body); err != nil {
		return fmt.Errorf("%w; name a file that can be written", err)
	}
	return nil
}

// isStream reports whether a path is that of a pipe or a device, such as /dev/stdout and
// /dev/null. A file must not take its place, and there may be nothing to read for ever.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir() && !info.Mode().IsRegular()
}

// writeStream writes to a pipe or a device.
func writeStream(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("%w; name a file that can be written", err)
	}
	w := bufio.NewWriter(f)
	return cmp.Or(write(w), w.Flush(), f.Close()) // the others follow from the first
}

func appendTo(file, text string) error {
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text + "\n")
	return errors.Join(err, f.Close())
}

// checkPage refuses to write over a file that is no page of ours.
func checkPage(path string) error {
	if isStream(path) { // /dev/null, of who wants no page
		return nil
	}
	body, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("looking at what is in the place of the page: %w; name another one with --out", err)
	case len(body) > 0 && !report.IsGeneratedPage(body):
		return fmt.Errorf("%s is there and was not made by rmqbench: move it away, or name another place with --out", path)
	}
	return nil
}

// savePage writes the page of a comparison, over an older one but over nothing else.
func savePage(path string, c *compare.Comparison) error {
	var page bytes.Buffer
	if err := c.HTML(&page); err != nil {
		return fmt.Errorf("comparing: %w", err)
	}
	if err := replaceGenerated(path, page.Bytes()); err != nil {
		return fmt.Errorf("writing the comparison: %w", err)
	}
	return nil
}
