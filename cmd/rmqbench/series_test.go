package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// series writes runs into folders 1, 2, … of a folder of its own.
func series(t *testing.T, base results.Run, edits ...func(*results.Run)) string {
	t.Helper()
	root := t.TempDir()
	for i, edit := range edits {
		run := base
		run.Started = shardNow
		run.Finished = shardNow.Add(time.Second)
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

func TestResume(t *testing.T) {
	t.Parallel()
	own := results.Run{Driver: "wire", Profile: results.Profile{Name: "p", Kind: "go"}, Workload: results.Workload{SHA256: strings.Repeat("ab", 32), Seed: 1, Set: []string{"a=1", "b=2"}}}
	late := func(r *results.Run) { r.Verdict = results.Verdict{Status: results.Invalid, Reasons: []string{"late"}} }
	cut := func(r *results.Run) {
		r.Verdict = results.Verdict{Status: results.Incomplete, Reasons: []string{"cut"}}
	}
	killed := func(r *results.Run) { r.Finished = time.Time{} }
	elsewhere := func(r *results.Run) { r.Environment = results.Environment{Cores: 2, CPU: "x"} }
	tests := []struct {
		name   string
		edits  []func(*results.Run)
		kept   string // numbers
		folder string // what is there afterwards
	}{
		{"nothing yet", nil, "", ""},
		{"two of four", []func(*results.Run){nil, late}, "01", "1 2"},
		{"the last was cut", []func(*results.Run){nil, cut}, "0", "1 2-incomplete"},
		{"the last was killed", []func(*results.Run){nil, nil, killed}, "01", "1 2 3-incomplete"},
		{"sets in another order", []func(*results.Run){func(r *results.Run) { r.Workload.Set = []string{"b=2", "a=1"} }}, "0", "1"},
		{"all there, of another machine", []func(*results.Run){elsewhere, nil, nil, nil}, "0123", "1 2 3 4"},
		{"more than asked for", []func(*results.Run){nil, nil, nil, nil, nil}, "0123", "1 2 3 4 5"},
	}
	for _, tt := range tests {
		root := series(t, own, tt.edits...)
		f := &runFlags{out: root, repeat: 4, resume: true}
		kept, err := f.kept(&own)
		got := ""
		for i := range 4 {
			if kept[i] {
				got += string(rune('0' + i))
			}
		}
		if err != nil || got != tt.kept || names(t, root) != tt.folder {
			t.Errorf("%s: kept %q, folder has %q, %v", tt.name, got, names(t, root), err)
		}
	}
}

func names(t *testing.T, dir string) string {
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

// A generator may be killed before it wrote anything, and more than once.
func TestResumeTwiceKilled(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	f := &runFlags{out: root, repeat: 2, resume: true}
	for i, want := range []string{"1-incomplete", "1-incomplete 1-incomplete-2", "1-incomplete 1-incomplete-2 1-incomplete-3"} {
		if err := os.Mkdir(filepath.Join(root, "1"), 0o755); err != nil {
			t.Fatal(err)
		}
		if kept, err := f.kept(&results.Run{}); err != nil || len(kept) != 0 || names(t, root) != want {
			t.Errorf("%d: %v, %q", i, err, names(t, root))
		}
	}
}

func TestResumeRefuses(t *testing.T) {
	t.Parallel()
	own := results.Run{Driver: "wire", Profile: results.Profile{Name: "p"}, Workload: results.Workload{SHA256: strings.Repeat("ab", 32)}}
	cut := func(r *results.Run) { r.Finished = time.Time{} }
	for want, edit := range map[string]func(*results.Run){
		"differs in its workload":                           func(r *results.Run) { r.Workload.SHA256 = strings.Repeat("cd", 32) },
		"differs in its warm-up":                            func(r *results.Run) { r.Workload.LongWarmUp = true },
		"differs in its driver (client-go, asked for wire)": func(r *results.Run) { r.Driver = "client-go" },
		"differs in its target (q, asked for p)":            func(r *results.Run) { r.Profile.Name = "q" },
		"differs in its settings (x=1, asked for none)":     func(r *results.Run) { r.Workload.Set = []string{"x=1"} },
		"was made on another machine (x, 2 cores":           func(r *results.Run) { r.Environment = results.Environment{Cores: 2, CPU: "x"} },
	} {
		root := series(t, own, cut, edit)
		_, err := (&runFlags{out: root, repeat: 3, resume: true}).kept(&own)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--out") {
			t.Errorf("%s: %v", want, err)
		}
		if names(t, root) != "1 2" {
			t.Errorf("something was moved before the series was refused: %s", names(t, root))
		}
	}
	if _, err := (&runFlags{out: series(t, own, nil, nil), repeat: 2}).kept(&own); err == nil || !strings.Contains(err.Error(), "--resume") {
		t.Errorf("a series that is there, without --resume: %v", err)
	}
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "1"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "1", results.RunFile), []byte(`{"schema":"x"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (&runFlags{out: root, repeat: 2, resume: true}).kept(&own); err == nil || !strings.Contains(err.Error(), "run 1 of the series") {
		t.Errorf("a run of another making: %v", err)
	}
}

// firstRound writes the first run of each side of a comparison, complete and valid.
func firstRound(t *testing.T, workload, drivers, out string) {
	t.Helper()
	all, err := (&state{getenv: func(string) string { return "" }}).newTurns(workload, &runFlags{profile: "go-single", driver: drivers, repeat: 2}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, one := range all.sides {
		run := one.job.record()
		run.Started, run.Verdict.Status = shardNow.Add(time.Duration(i)*time.Minute), results.Valid
		run.Finished = run.Started.Add(time.Second)
		run.Phases = []results.Phase{{Name: "rush", EndMillis: 1000, Operations: []results.Operation{{Name: results.OpSend, Planned: 9, Count: 9, Rate: 9}}}}
		w, err := results.Create(filepath.Join(out, one.flags.out, "1"), run)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestWorstRunOfASeries: a series ends like its worst run, whichever that was.
func TestWorstRunOfASeries(t *testing.T) {
	t.Parallel()
	out := filepath.Join(t.TempDir(), "series")
	firstRound(t, "smoke.yaml", "wire,client-go", out)
	late := func(r *results.Run) { r.Verdict = results.Verdict{Status: results.Invalid, Reasons: []string{"late"}} }
	lost := func(r *results.Run) { r.Thresholds = []results.Threshold{{Expression: "lost == 0", Actual: "1"}} }
	for folder, edits := range map[string][]func(*results.Run){"go-single-wire": {late, late}, "go-single-client-go": {lost, late}} {
		first := filepath.Join(out, folder, "1")
		if err := os.CopyFS(filepath.Join(out, folder, "2"), os.DirFS(first)); err != nil {
			t.Fatal(err)
		}
		for i, edit := range edits {
			rec, err := results.Open(filepath.Join(out, folder, string(rune('1'+i))))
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
	args := []string{"run", "smoke.yaml", "--repeat", "2", "--resume", "--driver"} // which has nothing left to make
	for _, one := range []struct {
		driver, out string
		code        int
	}{
		{"wire,client-go", out, exitThreshold},
		{"client-go", filepath.Join(out, "go-single-client-go"), exitThreshold},
		{"wire", filepath.Join(out, "go-single-wire"), exitInvalid},
	} {
		stdout, stderr, code := execute(t, append(args[:len(args):len(args)], one.driver, "--out", one.out)...)
		if code != one.code || strings.Contains(stdout, "made again: 1.") != (one.out == out) {
			t.Errorf("%s: exit code %d, want %d: %s%s", one.driver, code, one.code, stdout, stderr)
		}
	}
}

// TestInterruptedTurns: who interrupts a comparison is told how to go on with it,
// whose folder they may not have named. It is not complete, whatever the run was
// that the interruption came upon.
func TestInterruptedTurns(t *testing.T) {
	t.Parallel()
	for _, begun := range []bool{false, true} {
		out := filepath.Join(t.TempDir(), "series")
		args := []string{"compare", "smoke.yaml", "--driver", "wire,client-go", "--repeat", "2", "--cool-down", "0s", "--out", out}
		if begun {
			firstRound(t, "smoke.yaml", "wire,client-go", out)
			args = append(args, "--resume")
		}
		var said bytes.Buffer
		s := &state{args: args, getenv: func(string) string { return "" },
			stdout: &said, stderr: &said, signals: func() (<-chan os.Signal, func()) { return nil, func() {} }}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if code := s.main(ctx); code != exitFailed || !strings.Contains(said.String(), "--resume --out "+out) {
			t.Errorf("with a complete run %t: exit code %d: %s", begun, code, said.String())
		}
		if begun && !strings.Contains(said.String(), "Interrupted in round 1 of 2: ") {
			t.Errorf("the round passes for whole: %s", said.String())
		}
	}
}

// TestTurnsTellWhatIsToNote: runs that take turns have no live view, and say all the
// same that Ctrl-C was heard, what is waited for, and what was left out.
func TestTurnsTellWhatIsToNote(t *testing.T) {
	t.Parallel()
	for quiet, want := range map[bool]string{false: "Stopping\n", true: ""} {
		var said bytes.Buffer
		s := &state{getenv: func(string) string { return "" }, stdout: &said, stderr: &said}
		all, err := s.newTurns("smoke.yaml", &runFlags{profile: "go-single", driver: "wire,client-go", repeat: 1, quiet: quiet}, nil)
		if err != nil {
			t.Fatal(err)
		}
		v := s.newView("t", all.sides[0].flags)
		v.note("Stopping")
		v.show(results.Snapshot{Phase: "rush"})
		if said.String() != want {
			t.Errorf("quiet %t: %q", quiet, said.String())
		}
	}
}

// TestNoSideRunsInVain: what a target needs is looked for before any side runs.
func TestNoSideRunsInVain(t *testing.T) {
	t.Setenv("JAVA_HOME", t.TempDir())
	out := filepath.Join(t.TempDir(), "series")
	_, stderr, code := execute(t, "compare", "smoke.yaml", "--profiles", "go-single,java-single", "--driver", "wire", "--repeat", "1", "--cool-down", "0s", "--out", out)
	if code != exitFailed || !strings.Contains(stderr, "java-single cannot be started") || isFolder(filepath.Join(out, "go-single-wire")) {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

// TestMistypedMetric: nothing is begun for a figure that no run can have, and no
// second round for one that no run has.
func TestMistypedMetric(t *testing.T) {
	t.Parallel()
	out := filepath.Join(t.TempDir(), "series")
	firstRound(t, "smoke.yaml", "wire,client-go", out)
	_, stderr, code := execute(t, "compare", "smoke.yaml", "--driver", "wire,client-go", "--repeat", "2", "--cool-down", "0s", "--out", out, "--resume", "--metric", "rush.send.p99.99")
	if code != exitUsage || !strings.Contains(stderr, "there are rush.send.rate") || !strings.Contains(stderr, "--resume --out "+out) || isFolder(filepath.Join(out, "go-single-wire", "2")) {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	for metric, near := range map[string]string{"rsh.send.p99": "rush.send.p99", "kill.server": "there are", "drain.send.p99": "there are", "rush.fulfilment.receive.p99": "", "lost": "", "rush.catchUp": ""} {
		_, stderr, code := execute(t, "compare", "smoke.yaml", "--driver", "wire,client-go", "--dry-run", "--metric", metric)
		if refused := code == exitUsage && strings.Contains(stderr, near); refused != (near != "") || code != exitFine && near == "" {
			t.Errorf("--metric %s: exit code %d: %s", metric, code, stderr)
		}
	}
}

// TestResumedSeriesMakesTheRest goes through a whole command: one run is there,
// the second was killed, and the third was never begun.
func TestResumedSeriesMakesTheRest(t *testing.T) {
	if testing.Short() {
		t.Skip("starts clusters")
	}
	t.Parallel()
	root := filepath.Join(t.TempDir(), "series")
	args := []string{"run", "smoke.yaml", "--driver", "wire", "--quiet", "--out", root, "--repeat", "3", "--set", "scale=0.2"}
	if _, stderr, code := execute(t, append(args, "--dry-run")...); code != 0 {
		t.Fatalf("%d: %s", code, stderr)
	}
	one := append(args[:len(args):len(args)], "--resume")
	stdout, stderr, code := execute(t, one...)
	if code == exitUsage || code == exitFailed || strings.Count(stdout, "\n") != 3 || names(t, root) != "1 2 3" {
		t.Fatalf("exit code %d, %s: %s%s", code, names(t, root), stdout, stderr)
	}
	before, err := os.ReadFile(filepath.Join(root, "1", results.RunFile))
	if err != nil {
		t.Fatal(err)
	}
	// As a kill leaves them: the second without an end, the third without a word.
	rec, err := results.Open(filepath.Join(root, "2"))
	if err != nil {
		t.Fatal(err)
	}
	rec.Run.Finished = time.Time{}
	if err := rec.Save(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(root, "3", results.RunFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(root, "1", results.ReportFile)); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code = execute(t, one...)
	if code == exitUsage || code == exitFailed || strings.Count(stdout, "\n") != 3 || names(t, root) != "1 2 2-incomplete 3 3-incomplete" {
		t.Errorf("exit code %d, %s: %s%s", code, names(t, root), stdout, stderr)
	}
	after, err := os.ReadFile(filepath.Join(root, "1", results.RunFile))
	if err != nil || string(after) != string(before) {
		t.Errorf("the run that was complete has changed: %v", err)
	}
	if _, err := os.Stat(filepath.Join(root, "1", results.ReportFile)); err != nil {
		t.Errorf("the report that a kill had prevented: %v", err)
	}
}

// TestUnsavedResult: what was measured is reported when it cannot be kept.
func TestUnsavedResult(t *testing.T) {
	t.Parallel()
	run := &results.Run{Started: shardNow}
	dir := filepath.Join(t.TempDir(), "run")
	w, err := results.Create(dir, run)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, results.RunFile)
	if err := errors.Join(os.Remove(file), os.MkdirAll(filepath.Join(file, "in-the-way"), 0o700)); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	s := &state{getenv: func(string) string { return "" }, stdout: &said, stderr: &said}
	measured := *run
	measured.Finished, measured.Verdict.Status = shardNow.Add(time.Second), results.Valid
	measured.Phases = []results.Phase{{Name: "rush", EndMillis: 1000, Operations: []results.Operation{{Name: results.OpSend, Planned: 4321, Count: 4321, Rate: 4321}}}}
	err = (&attempt{s: s, job: &job{flags: &runFlags{}}, dir: dir, run: &measured, writer: w}).finish(nil)
	if err == nil || !strings.Contains(err.Error(), "keeping the result in "+dir) || !strings.Contains(said.String(), "4,321") {
		t.Errorf("%v; the report: %s", err, said.String())
	}
}

// Runs that start in the same second differ in their ID and in the names they use on the target.
func TestRunIDsAreUnique(t *testing.T) {
	t.Parallel()
	j, err := secretJob("", "go-single", "wire")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { // the clock does not advance
		first, second := &attempt{job: j, out: t.TempDir()}, &attempt{job: j, out: t.TempDir()}
		if err := errors.Join(first.prepare(), second.prepare(), first.writer.Close(), second.writer.Close()); err != nil {
			t.Fatal(err)
		}
		if first.run.ID == second.run.ID || first.runID() == second.runID() {
			t.Errorf("IDs %s and %s, on the target %s and %s", first.run.ID, second.run.ID, first.runID(), second.runID())
		}
	})
}

// TestBegun: a run whose generator is killed has what was planned of its phases.
func TestBegun(t *testing.T) {
	t.Parallel()
	plan, err := workloads.Load("smoke", workloads.Options{Set: []string{"phases.warm-up.warmup=true"}})
	if err != nil {
		t.Fatal(err)
	}
	a := attempt{job: &job{plan: plan}, run: &results.Run{ID: "x"}}
	if run := a.begun(); run.ID != "x" || len(run.Phases) != 4 || !run.Phases[0].Warmup || run.Phases[1].Warmup || len(a.run.Phases) > 0 {
		t.Errorf("%+v, and of the run itself %+v", run, a.run.Phases)
	}
}
