//go:build soak

package filter

import (
	"math/rand/v2"
	"testing"
)

// TestSoakExpressions compares many more random expressions with Java's results.
func TestSoakExpressions(t *testing.T) {
	for range 5 {
		runQueries(t, randomExpressions(200_000, rand.Uint64()))
	}
}
