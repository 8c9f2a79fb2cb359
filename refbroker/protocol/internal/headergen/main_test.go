package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestOutputIsCurrent(t *testing.T) {
	t.Parallel()
	want, err := generate("../..")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join("../..", output)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (%v): run go generate ./refbroker/protocol", output, err)
	}
}

func TestBadTagsAreRejected(t *testing.T) {
	t.Parallel()

	for _, decl := range []string{
		"A float64 `field:\"a\"`", "A, B string `field:\"a\"`", "A string `field:\"a,requird\"`", "A string `json:\"a\"`",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "header.go"), []byte("package p\ntype H struct{"+decl+"}"), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := generate(dir); err == nil {
			t.Errorf("%s is accepted", decl)
		}
	}
}
