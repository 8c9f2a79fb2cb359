package defect

import (
	"go/parser"
	"go/token"
	"os"
	"testing"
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
		if names[d.Name] {
			t.Errorf("%s needs a name of its own", d.Name)
		}
		names[d.Name] = true
	}
}
