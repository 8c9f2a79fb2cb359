package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// writeSeries writes runs into the subdirectories 1, 2, … of a new directory.
func writeSeries(t *testing.T, base results.Run, edits ...func(*results.Run)) string {
	t.Helper()

	root := t.TempDir()
	for i, edit := range edits {
		run := base
		run.Started = testNow
		run.Finished = testNow.Add(time.Second)
		run.Verdict.Status = results.Valid
		if edit != nil {
			edit(&run)
		}

		w, err := results.Create(filepath.Join(root, string(rune('1'+i))), &run)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}

	return root
}

func listDir(t *testing.T, dir string) string {
	t.Helper()

	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	var all []string
	for _, e := range entries {
		all = append(all, e.Name())
	}

	return strings.Join(all, " ")
}

// writeFirstRound writes a complete and valid first run for each variant of a comparison.
func writeFirstRound(t *testing.T, workload, drivers, out string) {
	t.Helper()

	jobs, err := runner.Matrix{Profiles: []string{"go-single"}, Drivers: commaList(drivers)}.Prepare(t.Context(), runner.Options{
		Workload: workload,
	})
	if err != nil {
		t.Fatal(err)
	}

	for i, one := range jobs {
		run := one.Describe()
		run.Started = testNow.Add(time.Duration(i) * time.Minute)
		run.Verdict.Status = results.Valid
		run.Finished = run.Started.Add(time.Second)
		run.Phases = []results.Phase{
			{Name: "rush", EndMillis: 1000, Operations: []results.Operation{{Name: results.OpSend, Planned: 9, Count: 9, Rate: 9}}},
		}
		w, err := results.Create(filepath.Join(out, one.Options.Out, "1"), run)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// The exit code of a series is that of its worst run.
func TestWorstRunOfASeries(t *testing.T) {
	t.Parallel()

	out := filepath.Join(t.TempDir(), "series")
	writeFirstRound(t, "smoke.yaml", "wire,client-go", out)

	late := func(r *results.Run) {
		r.Verdict = results.Verdict{Status: results.Invalid, Reasons: []i18n.Message{{Text: "late"}}}
	}
	lost := func(r *results.Run) {
		r.Thresholds = []results.Threshold{{Expression: "lost == 0", Actual: i18n.Plain("1")}}
	}
	for dir, edits := range map[string][]func(*results.Run){"go-single-wire": {late, late}, "go-single-client-go": {lost, late}} {
		first := filepath.Join(out, dir, "1")
		if err := os.CopyFS(filepath.Join(out, dir, "2"), os.DirFS(first)); err != nil {
			t.Fatal(err)
		}

		for i, edit := range edits {
			rec, err := results.Open(filepath.Join(out, dir, string(rune('1'+i))))
			if err != nil {
				t.Fatal(err)
			}

			edit(&rec.Run)
			rec.Run.Started = rec.Run.Started.Add(time.Duration(i) * time.Hour)
			rec.Run.Finished = rec.Run.Started.Add(time.Second)
			if err := rec.Save(); err != nil {
				t.Fatal(err)
			}
		}
	}

	if err := os.Mkdir(filepath.Join(out, "go-single-wire", "1-incomplete"), 0o755); err != nil {
		t.Fatal(err)
	}

	args := []string{"smoke.yaml", "--repeat", "2", "--resume", "--driver"} // all runs exist already
	for _, one := range []struct {
		command, driver, out string
		code                 int
	}{
		{"compare", "wire,client-go", out, exitThreshold},
		{"run", "client-go", filepath.Join(out, "go-single-client-go"), exitThreshold},
		{"run", "wire", filepath.Join(out, "go-single-wire"), exitInvalid},
	} {
		stdout, stderr, code := execute(t, slices.Concat([]string{one.command}, args, []string{one.driver, "--out", one.out})...)
		if code != one.code || strings.Contains(stdout, "and so are excluded: 1.") != (one.out == out) {
			t.Errorf("%s: exit code %d, want %d: %s%s", one.driver, code, one.code, stdout, stderr)
		}
	}
}

// An interrupted comparison prints how to resume it, including its directory. It counts as incomplete even if
// the interrupted run was.
func TestInterruptedComparison(t *testing.T) {
	t.Parallel()

	for _, begun := range []bool{false, true} {
		out := filepath.Join(t.TempDir(), "series")
		args := []string{"compare", "smoke.yaml", "--driver", "wire,client-go", "--repeat", "2", "--cool-down", "0s", "--out", out}
		if begun {
			writeFirstRound(t, "smoke.yaml", "wire,client-go", out)
			args = append(args, "--resume")
		}

		var output bytes.Buffer
		s := &state{args: args, getenv: func(string) string { return "" },
			stdout: &output, stderr: &output, signals: func() (<-chan os.Signal, func()) { return nil, func() {} }}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if code := s.main(ctx); code != exitFailed || !strings.Contains(output.String(), "--resume --out "+out) {
			t.Errorf("with a complete run %t: exit code %d: %s", begun, code, output.String())
		}
		if begun && !strings.Contains(output.String(), "Interrupted in round 1 of 2: ") {
			t.Errorf("the round is shown as complete: %s", output.String())
		}
	}
}

// Interleaved runs have no live view, but still show notes, such as that Ctrl-C was received.
func TestInterleavedRunsShowNotes(t *testing.T) {
	t.Parallel()

	for quiet, want := range map[bool]string{false: "Stopping\n", true: ""} {
		var output bytes.Buffer
		s := &state{getenv: func(string) string { return "" }, stdout: &output, stderr: &output}
		v := (&runPrinter{s: s, flags: &runFlags{quiet: quiet}, brief: true}).newView("t")
		v.Note(i18n.Plain("Stopping"))
		v.Progress(results.Snapshot{Phase: "rush"})
		if output.String() != want {
			t.Errorf("quiet %t: %q", quiet, output.String())
		}
	}
}

// The prerequisites of all targets are checked before any variant runs.
func TestAllTargetsAreCheckedFirst(t *testing.T) {
	t.Setenv("JAVA_HOME", t.TempDir())
	out := filepath.Join(t.TempDir(), "series")
	_, stderr, code := execute(t, "compare", "smoke.yaml", "--profiles", "go-single,java-single", "--driver", "wire",
		"--repeat", "1", "--cool-down", "0s", "--out", out)
	if code != exitFailed || !strings.Contains(stderr, "java-single cannot be started") ||
		isDir(filepath.Join(out, "go-single-wire")) {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

// Nothing starts for a metric that no run can have, and no second round for one that the first round lacks.
func TestMistypedMetric(t *testing.T) {
	t.Parallel()

	out := filepath.Join(t.TempDir(), "series")
	writeFirstRound(t, "smoke.yaml", "wire,client-go", out)
	_, stderr, code := execute(t, "compare", "smoke.yaml", "--driver", "wire,client-go", "--repeat", "2", "--cool-down",
		"0s", "--out", out, "--resume", "--metric", "rush.send.p99.99")
	if code != exitUsage || !strings.Contains(stderr, "rush.send.rate") ||
		!strings.Contains(stderr, "--resume --out "+out) || isDir(filepath.Join(out, "go-single-wire", "2")) {
		t.Errorf("exit code %d: %s", code, stderr)
	}

	for metric, near := range map[string]string{
		"rsh.send.p99": "rush.send.p99", "kill.server": "similar names are", "drain.send.p99": "similar names are",
		"rush.fulfilment.receive.p99": "", "lost": "", "rush.catchUp": "",
	} {
		_, stderr, code := execute(t, "compare", "smoke.yaml", "--driver", "wire,client-go", "--dry-run", "--metric", metric)
		if rejected := code == exitUsage && strings.Contains(stderr, near); rejected != (near != "") || (code != exitOK && near == "") {
			t.Errorf("--metric %s: exit code %d: %s", metric, code, stderr)
		}
	}
}

// A result that could not be saved is still printed.
func TestUnsavedResultIsPrinted(t *testing.T) {
	t.Parallel()

	var out bytes.Buffer
	p := &runPrinter{s: &state{getenv: func(string) string { return "" }, stdout: &out, stderr: &out}, flags: &runFlags{}}
	p.view = p.newView("t")

	rec := &results.Record{Dir: filepath.Join(t.TempDir(), "gone"), Run: results.Run{
		Started: testNow, Finished: testNow.Add(time.Second), Verdict: results.Verdict{Status: results.Valid},
		Phases: []results.Phase{
			{Name: "rush", EndMillis: 1000,
				Operations: []results.Operation{{Name: results.OpSend, Planned: 4321, Count: 4321, Rate: 4321}}},
		},
	}}

	p.RunEnded(runner.Result{Record: rec, Err: errors.New("disk full")})
	p.summarize()
	if exitCode(p.worst) != exitFailed || !strings.Contains(p.s.summary, "4,321") {
		t.Errorf("%v; the summary: %s", p.worst, p.s.summary)
	}
}

var testNow = time.Date(2030, 1, 2, 3, 0, 0, 0, time.UTC)
