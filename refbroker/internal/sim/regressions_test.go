//go:build simgo

package sim

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// Each file in testdata once showed the defect that its name describes.
func TestRegressions(t *testing.T) {
	files, err := filepath.Glob("testdata/*.json")
	if err != nil {
		t.Fatal(err)
	}

	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			var s Scenario
			text, err := os.ReadFile(file)
			if err == nil {
				err = json.Unmarshal(text, &s)
			}
			if err = cmp.Or(err, s.Validate()); err != nil {
				t.Fatal(err)
			}

			mustPass(t, s)
		})
	}
}
