package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// A run whose report cannot be written is still printed, without a path to the missing page.
func TestReportInReadOnlyDirectory(t *testing.T) {
	t.Parallel()

	dir := filepath.Join(t.TempDir(), "run")
	w, err := results.Create(dir, &results.Run{Started: time.Now(), Workload: results.Workload{Name: "sale"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	// A directory with the page's name stops even root.
	if err := os.MkdirAll(filepath.Join(dir, results.ReportFile, "x"), 0o755); err != nil {
		t.Fatal(err)
	}

	stdout, stderr, code := execute(t, "report", dir)
	if code != exitFailed || !strings.Contains(stdout, "INCOMPLETE") || strings.Contains(stdout, "Report: ") ||
		!strings.Contains(stderr, results.ReportFile) {
		t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
	}
}

// A damaged or unwritable run does not stop the reports of the others.
func TestReportOfASeries(t *testing.T) {
	t.Parallel()

	root := writeSeries(t, results.Run{Workload: results.Workload{Name: "sale"}}, nil, nil, nil)
	if err := errors.Join(os.MkdirAll(filepath.Join(root, "1", results.ReportFile, "x"), 0o755),
		os.WriteFile(filepath.Join(root, "2", results.RunFile), []byte("{"), 0o600)); err != nil {
		t.Fatal(err)
	}

	stdout, stderr, code := execute(t, "report", root)
	if code != exitFailed || strings.Count(stdout, "sale against") != 2 ||
		!strings.Contains(stdout, "Report: "+filepath.Join(root, "3")) {
		t.Errorf("exit code %d\n%s", code, stdout)
	}

	for _, run := range []string{"1", "2"} {
		if !strings.Contains(stderr, filepath.Join(root, run)) {
			t.Errorf("nothing is said of run %s: %s", run, stderr)
		}
	}
}

// The exit code of a run is that of its verdict, even if its page cannot be written.
func TestUnwrittenPageKeepsTheVerdict(t *testing.T) {
	t.Parallel()

	for status, want := range map[results.Status]int{results.Valid: exitOK, results.Invalid: exitInvalid} {
		rec := &results.Record{Dir: t.TempDir(), Run: results.Run{Verdict: results.Verdict{Status: status}}}
		if err := os.MkdirAll(filepath.Join(rec.Dir, results.ReportFile, "x"), 0o755); err != nil {
			t.Fatal(err)
		}

		var stdout, stderr strings.Builder
		p := &runPrinter{s: &state{stdout: &stdout, stderr: &stderr}, flags: &runFlags{quiet: true}}
		p.RunEnded(runner.Result{Record: rec, Kept: true})
		if exitCode(p.worst) != want || !strings.Contains(stderr.String(), "not written") ||
			!strings.HasSuffix(stdout.String(), rec.Dir+"\n") {
			t.Errorf("%s: %v\n%s%s", status, p.worst, &stdout, &stderr)
		}
	}
}
