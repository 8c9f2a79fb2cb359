package workloads

import (
	"os"
	"strings"
	"testing"
)

func TestPlaceholdersAreDocumented(t *testing.T) {
	t.Parallel()

	manual, err := os.ReadFile("../docs/reference/workloads.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, placeholder := range placeholders {
		if !strings.Contains(string(manual), placeholder) {
			t.Errorf("docs/reference/workloads.md says nothing about %q", placeholder)
		}
	}
}
