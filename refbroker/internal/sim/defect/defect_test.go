package defect

import (
	"go/parser"
	"go/token"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestDefectsFitTheCode(t *testing.T) {
	t.Parallel()

	files, err := Plant(os.DirFS("../../../.."))
	if err != nil {
		t.Fatal(err)
	}

	for name, source := range files {
		if _, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution); err != nil {
			t.Error(err)
		}
	}

	names := map[string]bool{}
	for _, d := range All {
		if names[d.Name] || !strings.Contains(d.New, "ACTIVE") {
			t.Errorf("%s needs a name of its own and a condition", d.Name)
		}
		names[d.Name] = true
	}
}

func TestAmbiguousTextIsRefused(t *testing.T) {
	t.Parallel()
	d := All[0]
	_, err := Plant(fstest.MapFS{d.File: {Data: []byte(d.Old + d.Old)}})
	if err == nil || !strings.Contains(err.Error(), "2 times") {
		t.Errorf("got %v", err)
	}
}
