package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"rmqbench/refbroker/internal/sim/history"
)

func mustPass(t *testing.T, s Scenario) Result {
	t.Helper()
	result := Run(t, s, nil)
	for _, v := range result.Violations {
		t.Error(v)
	}
	return result
}

func TestSeeds(t *testing.T) {
	for seed := range uint64(5) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { mustPass(t, Draw(seed)) })
	}
}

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
			if err != nil {
				t.Fatal(err)
			}
			mustPass(t, s)
		})
	}
}

var _ = time.Second
var _ history.Time
