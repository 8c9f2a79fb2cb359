//go:build java

package filter

import (
	"testing"
)

// TestJava compares everything with the results of the installed Java.
func TestJava(t *testing.T) {
	t.Parallel()
	all := []queries{hugeQueries(), bloomQueries(t), randomQueries()}
	for _, path := range tables {
		all = append(all, readTable(t, path).queries())
	}
	runQueries(t, all...)
}
