//go:build e2e

package dev_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A program in another module runs a workload with the defaults of package runner and a driver of its own.
func TestLibraryExample(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	program := filepath.Join(dir, "library")
	build := exec.Command("go", "build", "-C", "../../docs/examples/library", "-o", program, ".")
	build.Env = append(os.Environ(), "GOPROXY=off") // it needs only the modules that this test was built from
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	run := func(workload string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, workload)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	out, err := run("smoke")
	want := regexp.MustCompile(`(?s)Starting go-single.*The driver counting sent [1-9]\d* messages and received [1-9].* and 0 lost`)
	if err != nil || !want.MatchString(out) {
		t.Errorf("%v\n%s", err, out)
	}

	if out, err := run("request"); err == nil || !strings.Contains(out, "it would not count the replies") {
		t.Errorf("a feature that the driver lacks: %v\n%s", err, out)
	}
}
