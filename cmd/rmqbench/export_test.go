package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

const goldenRun = "../../results/testdata/smoke"

// `report results/runs/*` finds series, comparisons and searches beside runs, and reports every run in them.
func TestDirectoryOfRuns(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	dirs := []string{
		filepath.Join(root, "one"), filepath.Join(root, "turns", "go-single-wire", "1"), filepath.Join(root, "turns",
			"go-single-wire", "2"),
	}
	for _, dir := range dirs {
		if err := os.CopyFS(dir, os.DirFS(goldenRun)); err != nil {
			t.Fatal(err)
		}
	}

	table, stderr, code := execute(t, "export", dirs[0], filepath.Join(root, "turns"))
	if code != 0 || strings.Count(table, ",rush.send.p99,") != len(dirs) {
		t.Errorf("export ends with %d and has\n%s%s", code, table, stderr)
	}
	if _, stderr, code := execute(t, "report", dirs[0], filepath.Join(root, "turns")); code != 0 {
		t.Errorf("report ends with %d: %s", code, stderr)
	}

	gone := filepath.Join(root, "gone") // stands in for an unreadable directory
	if runs, _ := results.Find(gone); len(runs) != 1 || runs[0] != gone {
		t.Errorf("a directory that cannot be read is passed over: %v", runs)
	}

	for _, dir := range dirs {
		if !isFile(filepath.Join(dir, results.ReportFile)) {
			t.Errorf("%s has no report", dir)
		}
	}
}

// An export gets its name only when it is complete. Its temporary file is removed, and a file that was created
// meanwhile is kept.
func TestUnfinishedExport(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	path := filepath.Join(dir, "run.csv")
	err := new(state).writeNewFile(path, func(io.Writer) error {
		hidden := filepath.Join(dir, listDir(t, dir))
		tempFiles.Lock()
		defer tempFiles.Unlock()
		if isFile(path) || !slices.Contains(tempFiles.paths, hidden) {
			t.Errorf("half of an export is in %s, which no interrupt removes", hidden)
		}
		return errors.New("no room")
	})
	if err == nil || listDir(t, dir) != "" {
		t.Errorf("%v, and there is %s", err, listDir(t, dir))
	}

	err = new(state).writeNewFile(path, func(io.Writer) error { return os.WriteFile(path, []byte("mine"), 0o600) })
	var exit *exitError
	if mine, _ := os.ReadFile(path); !errors.As(err, &exit) || exit.code != exitUsage || string(mine) != "mine" ||
		listDir(t, dir) != "run.csv" {
		t.Errorf("%v; the file of another has %q, beside it is %s", err, mine, listDir(t, dir))
	}
}

// Runs without histograms are exported with a warning, but cannot be pooled.
func TestExportWithoutLogs(t *testing.T) {
	t.Parallel()

	runs := filepath.Join(writeTwoSeries(t, nil), "go-single-wire") // without logs
	_, stderr, code := execute(t, "export", filepath.Join(runs, "1"), filepath.Join(runs, "2"), "--format", "openmetrics")
	if code != 0 || !strings.Contains(stderr, filepath.Join(runs, "2")+": The log send.hlog is missing.") {
		t.Errorf("exit code %d: %s", code, stderr)
	}

	stdout, stderr, code := execute(t, "export", runs, "--pool")
	if code != exitUsage || stdout != "" || !strings.Contains(stderr, "the histograms of "+filepath.Join(runs, "1")+" are missing") {
		t.Errorf("pooled: exit code %d: %s%s", code, stdout, stderr)
	}
}

// TestExport writes each format, uses an archive as a RUN, and checks that invalid input gives a one-line
// error.
func TestExport(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	table, _, code := execute(t, "export", goldenRun)
	if code != 0 || !strings.Contains(table, ",rush.send.p99,PASS,\n") {
		t.Errorf("%d: %s", code, table)
	}

	archive := at("run" + results.ArchiveSuffix)
	if _, stderr, code := execute(t, "export", goldenRun, "--format", "archive", "--out", archive); code != 0 ||
		!strings.Contains(stderr, archive) {
		t.Fatalf("%d: %s", code, stderr)
	}
	if resume, stderr, code := execute(t, "export", archive); code != 0 || resume != table {
		t.Errorf("the archive says something else: %d %s\n%s", code, stderr, resume)
	}
	if text, stderr, code := execute(t, "report", archive); code != 0 ||
		!strings.Contains(text, "smoke against go-single") || strings.Contains(text, "Report:") {
		t.Errorf("%d: %s\n%s", code, stderr, text)
	}
	if text, stderr, code := execute(t, "compare", archive, archive, "--force", "--out", at("two.html")); code != 0 ||
		!strings.HasPrefix(text, "Not comparable") {
		t.Errorf("%d: %s\n%s", code, stderr, text)
	}

	whole, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}

	for name, text := range map[string]string{
		"torn.tar.zst": string(whole[:len(whole)/2]), "text": "hello", "there.csv": "mine",
		"newer/run.json": `{"schema":"rmqbench.run/v7"}`, "cut/run.json": `{"schema":"rmqbench.run/v3","id":`,
		"empty/run.json": `{"schema":"rmqbench.run/v3","id":"x"}`,
	} {
		if err := os.MkdirAll(filepath.Dir(at(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(at(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"export"}, "at least one RUN"},
		{[]string{"export", at("torn.tar.zst")}, "damaged or truncated"},
		{[]string{"export", at("text")}, "not compressed with Zstandard"},
		{[]string{"export", at("nothing")}, "not the directory of a run"},
		{[]string{"export", at("newer")}, `its schema is "rmqbench.run/v7"`},
		{[]string{"export", at("cut")}, "damaged or truncated"},
		{[]string{"export", at("empty")}, "nothing was measured"},
		{[]string{"export", goldenRun, "--out", at("there.csv")}, "there.csv already exists"},
		{[]string{"export", goldenRun, "--out", at("no/such/folder.csv")}, "name a writable file"},
		{[]string{"export", goldenRun, "--format", "archive", "--out", archive}, "already exists"},
		{[]string{"export", archive, "--format", "archive"}, "an archive already"},
		{[]string{"export", goldenRun, "--format", "xml"}, "want csv, openmetrics or archive"},
		{[]string{"export", goldenRun, goldenRun, "--format", "archive"}, "one RUN at a time"},
		{[]string{"export", goldenRun, "--format", "archive", "--pool"}, "omit --timeline and --pool"},
		{[]string{"export", goldenRun, "--timeline", "--pool"}, "no common timeline"},
		{[]string{"export", goldenRun, goldenRun, "--pool"}, "is given twice"},
	} {
		stdout, stderr, code := execute(t, c.args...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, c.want) || strings.Count(stderr, "\n") != 1 {
			t.Errorf("%v: exit code %d, want one line with %q: %s%s", c.args, code, c.want, stdout, stderr)
		}
	}

	if mine, err := os.ReadFile(at("there.csv")); string(mine) != "mine" {
		t.Errorf("a file was written over: %q %v", mine, err)
	}
}
