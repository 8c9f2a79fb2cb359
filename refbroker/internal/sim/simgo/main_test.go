package main

import (
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestEditsFitTheInstalledGo(t *testing.T) {
	t.Parallel()

	out, err := exec.Command("go", "env", "GOROOT", "GOVERSION").Output()
	if err != nil {
		t.Fatal(err)
	}

	goroot, installed, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	if !strings.HasPrefix(installed, goVersion) {
		t.Skipf("the edits are for %s, and this is %s", goVersion, installed)
	}

	files, err := patch(os.DirFS(filepath.Join(goroot, "src")), installed)
	if err != nil {
		t.Fatal(err)
	}

	for name, source := range files {
		if _, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution); err != nil {
			t.Error(err)
		}
	}
}

func TestOtherSourcesAreRefused(t *testing.T) {
	t.Parallel()

	first := edits[0]
	for _, tt := range []struct{ version, source, want string }{
		{"go1.99.0", first.anchor, "written for " + goVersion},
		{goVersion + ".1", "", "0 times"},
		{goVersion + ".1", first.anchor + first.anchor, "2 times"},
	} {
		_, err := patch(fstest.MapFS{first.file: {Data: []byte(tt.source)}}, tt.version)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s with %q: got %v, want %q", tt.version, tt.source, err, tt.want)
		}
	}
}
