//go:build java

package filter

import (
	"testing"
)

// TestJava compares everything with the answers of Java as it is here.
func TestJava(t *testing.T) {
	t.Parallel()
	all := []questions{hugeQuestions(), bloomQuestions(t), randomQuestions()}
	for _, path := range tables {
		all = append(all, readTable(t, path).questions())
	}
	ask(t, all...)
}
