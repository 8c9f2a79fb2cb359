package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"regexp"
)

func TestDraw(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	o := options{
		out: filepath.Join(dir, "live"), whole: filepath.Join(dir, "whole"), freeze: filepath.Join(dir, "freeze"),
		at: regexp.MustCompile("phase [12]"), columns: 40, rows: 2,
	}
	if err := os.WriteFile(o.freeze, []byte("#!/bin/sh\ncat >\"${2#--output=}\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}

	const output = `a\nb\nphase 1\n\033[1A\rphase \033[31m2\033[0m\033[K\n\033[1A\rphase 3\nmore\n\033[2A\r\033[Jover\n`
	if err := o.draw([]string{"printf", output}); errors.Is(err, os.ErrNotExist) {
		t.Skipf("no pseudo terminal here: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}

	for file, want := range map[string]string{o.out: "b\nphase \x1b[31m2\x1b[0m", o.whole: "$ printf " + output + "\na\nb\nover"} {
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("freeze got %q, %v; want %q", got, err, want)
		}
	}
}
