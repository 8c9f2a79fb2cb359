package test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// bypassesChild matches the ways to start a process, or to give it the whole environment again.
	bypassesChild = regexp.MustCompile(`\bexec\.Command|[^*]\bexec\.Cmd\b|[\w.] "os/exec"|` +
		`\b(os|syscall|unix)\.(Environ|StartProcess|ForkExec|Exec)\b|\.Env = nil`)
	// mayBypassChild matches package child itself, and the files that are not released.
	mayBypassChild = regexp.MustCompile(`^(internal/child|test|refbroker/internal/sim)/|_test\.go$`)
)

// A process that is not created by internal/child would inherit all secrets.
func TestChildrenAreCreatedInOnePlace(t *testing.T) {
	t.Parallel()

	for _, file := range tracked(t) {
		if !strings.HasSuffix(file, ".go") || mayBypassChild.MatchString(file) {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root(t), file))
		if err != nil && !os.IsNotExist(err) { // it may be deleted, and not yet committed
			t.Fatal(err)
		}

		for line := range strings.Lines(string(source)) {
			// The expression alone would take seconds for the whole repository.
			isCandidate := strings.Contains(line, "xec") || strings.Contains(line, ".Env") ||
				strings.Contains(line, "StartProcess")
			if isCandidate && bypassesChild.MatchString(strings.TrimPrefix(line, "import ")) {
				t.Errorf("%s: use internal/child instead of %s", file, strings.TrimSpace(line))
			}
		}
	}
}
