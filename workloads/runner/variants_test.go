package runner

import (
	"slices"
	"testing"
)

func TestSplitValues(t *testing.T) {
	t.Parallel()
	if got := splitValues(`a, {b: 1, c: [2,3]},"d,e"`); !slices.Equal(got, []string{"a", "{b: 1, c: [2,3]}", `"d,e"`}) {
		t.Errorf("%q", got)
	}
}
