package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Output never replaces a pipe or a link. Otherwise root would lose /dev/null to --out /dev/null.
func TestPipesAndLinksAreNotReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe, page, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "page.md"), filepath.Join(dir, "link.md")
	if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(page, nil, 0o600), os.Symlink(page, link)); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0) // to write as well, or it would wait for a writer
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	for name, write := range map[string]func() error{
		"gate": func() error { return replaceGenerated(pipe, []byte("all")) },
		"export": func() error {
			return new(state).writeNewFile(pipe, func(w io.Writer) error { _, err := io.WriteString(w, "all"); return err })
		},
	} {
		if err := write(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if info, err := os.Lstat(pipe); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
			t.Fatalf("%s: in the place of the pipe is %v, %v", name, info, err)
		}
		got := make([]byte, 10)
		if n, err := reader.Read(got); string(got[:n]) != "all" {
			t.Errorf("%s: read %q, %v", name, got[:n], err)
		}
	}
	var out strings.Builder
	err = (&state{stdout: &out}).writeNewFile("/dev/stdout", func(w io.Writer) error { _, err := io.WriteString(w, "all"); return err })
	if err != nil || out.String() != "all" {
		t.Errorf("standard output has %q, %v", out.String(), err)
	}
	if err := replaceGenerated(link, []byte("all")); err != nil {
		t.Fatal(err)
	}
	if to, err := os.Readlink(link); to != page {
		t.Errorf("the link is gone: %v", err)
	}
	if got, err := os.ReadFile(page); string(got) != "all" {
		t.Errorf("the page has %q, %v", got, err)
	}
}
