package language

import (
	"strings"
	"testing"
)

// The environment has the secret key, so a workload must not be able to send it.
func TestEnvironmentIsNoBody(t *testing.T) {
	t.Parallel()
	const text = "producers: {p: {content: {kind: file, path: /proc/self/environ}}}\nphases: {a: {duration: 1s, arrivals: 1/s}}"
	if _, err := Parse("x.yaml", []byte(text), nil); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("got %v", err)
	}
}
