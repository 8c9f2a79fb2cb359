package index

import (
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestIndexFileNamesAscend: a file that a wrong clock named must not keep the
// next one from being made.
func TestIndexFileNamesAscend(t *testing.T) {
	t.Parallel()

	for last, want := range map[string]string{
		"29991231235959998": "29991231235959999",
		"99991231235959999": "99991231235960000",
		"99999999999999999": "999999999999999990",
	} {
		x := &Index{opt: Options{Dir: "index"}, files: []*indexFile{{path: filepath.Join("index", last)}}}
		if got := filepath.Base(x.nextName()); got != want {
			t.Errorf("after %s comes %s, want %s", last, got, want)
		}
	}
}

func TestKeyHash(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		key  string
		hash int32
	}{{"K", 81884}, {"", protocol.JavaHash("T#")}} {
		equal(t, KeyHash(protocol.JavaHash("T#"), row.key), row.hash)
	}

	// The hash of the whole is Integer.MIN_VALUE, which has no positive counterpart.
	equal(t, KeyHash(protocol.JavaHash("poly"), "genelubricants"), 0)

	for _, key := range []string{"键", "a键b", "😀", "x😀y键z", strings.Repeat("k", 100)} {
		whole := protocol.JavaHash("topic#" + key)
		equal(t, KeyHash(protocol.JavaHash("topic#"), key), max(whole, -whole))
	}
}

func equal(t *testing.T, got, want int32) {
	t.Helper()
	if got != want {
		t.Errorf("got %d, want %d", got, want)
	}
}
