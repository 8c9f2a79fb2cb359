package main

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/internal/i18n"
	"rmqbench/report"
	"rmqbench/report/live"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// TestUntrustedTextIsEscaped gives commands runs, a workload and arguments whose names would
// set the window title, hide text and overwrite a line.
func TestUntrustedTextIsEscaped(t *testing.T) {
	t.Parallel()
	const hostile = "x\x1b]0;title\a\x1b[8m\u009b2J\r\u202ey"
	root := writeTwoSeries(t, func(_ string, _ int, r *results.Run) {
		r.Workload.Name = hostile
		r.Driver = hostile
		r.Phases[0].Name = hostile
		r.Thresholds = []results.Threshold{{Expression: hostile, Actual: i18n.Plain(hostile)}}
	})
	series := filepath.Join(root, "go-single-wire")
	dir := t.TempDir()
	run := filepath.Join(series, "1")
	workload := filepath.Join(dir, "w.yaml")
	if err := os.WriteFile(workload, []byte("phases: 1 # "+hostile+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"export", run}, {"export", run, "--format", "openmetrics"}, {"export", series, "--pool"},
		{"report", run}, {"report", run, "--json"}, {"compare", root, "--csv", "--out", filepath.Join(dir, "compare.html")},
		{"trend", root, "--json"},
		{"gate", series, "--annotate"}, {"validate", workload}, {"report", hostile},
	} {
		stdout, stderr, _ := execute(t, args...)
		if all := stdout + stderr; all == "" || strings.ContainsAny(all, "\x1b\a\u009b\r\u202e") {
			t.Errorf("%q prints %.300q", args, all)
		}
	}

	stdout, _, _ := execute(t, "report", run, "--json")
	var decoded results.Run
	if err := json.Unmarshal([]byte(stdout), &decoded); err != nil || decoded.Workload.Name != hostile {
		t.Errorf("JSON has the name %q: %v", decoded.Workload.Name, err)
	}
	stdout, _, _ = execute(t, "export", run, "--format", "openmetrics")
	if strings.Contains(stdout, `\u`) {
		t.Error(`OpenMetrics has no escape \u`)
	}
	archive, _, _ := execute(t, "export", run, "--format", "archive", "--out", "/dev/stdout")
	if !strings.HasPrefix(archive, "\x28\xb5\x2f\xfd") {
		t.Errorf("the archive begins with %.8q, want the magic number of zstd", archive)
	}
}

// The live view and reports keep their own colors through the escaping.
func TestOwnColoursPassTheEscaping(t *testing.T) {
	t.Parallel()

	rec, err := results.Open(goldenRun)
	if err != nil {
		t.Fatal(err)
	}

	show := func(w io.Writer, tag string) {
		live := live.New(w,
			live.Options{Mode: live.Terminal, Title: "title", Color: true, ControlTag: tag, Width: func() int { return 30 }})
		s := results.Snapshot{Outcomes: map[string]int64{"a kind of error that is too long for its line": 1}}
		s.Total.Errors = 1
		_, err := io.WriteString(w, report.Text(rec, tty.Options{Width: 60, Color: true, ControlTag: tag}))
		if err := errors.Join(err, live.Show(s), live.Show(s), live.Note(i18n.Plain("note"))); err != nil {
			t.Fatal(err)
		}
	}

	var want, got strings.Builder
	show(&want, "")
	show(terminal.NewWriter(&got), terminal.ControlTag)
	if got.String() != want.String() || !strings.Contains(got.String(), "\x1b[1m") {
		t.Errorf("got  %q\nwant %q", got.String(), want.String())
	}
}
