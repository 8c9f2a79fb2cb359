package diagnosis

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"rmqbench/results"
)

var masters = []string{"broker-a", "broker-b"}

func otherMaster(master string) string { return masters[1-slices.Index(masters, master)] }

// size is how hard a cause strikes. At the size overload, the run's own rate is more than the afflicted broker can take.
type size string

const (
	mild     size = "mild"
	moderate size = "moderate"
	severe   size = "severe"
	overload size = "overload"
)

// trueCauses has the names that the vocabulary of findings has for a cause. If a name has words, the text of the finding
// must contain one of them, because the name alone does not tell the user what to change.
type trueCauses map[results.Cause][]string

// The sets of trials, which are scored separately.
const (
	developmentSet = "development"
	asideSet       = "set aside"
	healthySet     = "healthy"
)

// truth is the file truth.json, which is all that scoring needs besides the record of the run.
type truth struct {
	Set      string            `json:"set"`
	Name     string            `json:"name"` // of the cause
	Size     size              `json:"size,omitempty"`
	Injected string            `json:"injected"` // for the reader
	Where    string            `json:"where,omitempty"`
	Symptoms []results.Symptom `json:"symptoms,omitempty"`
	Causes   trueCauses        `json:"causes,omitempty"`
}

const truthFile = "truth.json"

func readTruth(t *testing.T, dir string) (want truth) {
	t.Helper()

	text, err := os.ReadFile(filepath.Join(dir, truthFile))
	if err == nil {
		err = json.Unmarshal(text, &want)
	}
	if err != nil {
		t.Fatal(err)
	}
	return want
}
