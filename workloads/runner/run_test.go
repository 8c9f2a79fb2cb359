package runner

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/language"
)

// A result that cannot be saved is still returned.
func TestUnsavedResult(t *testing.T) {
	t.Parallel()

	begun := &results.Run{Started: testNow}
	dir := filepath.Join(t.TempDir(), "run")
	w, err := results.Create(dir, begun)
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(dir, results.RunFile)
	if err := errors.Join(os.Remove(file), os.MkdirAll(filepath.Join(file, "in-the-way"), 0o700)); err != nil {
		t.Fatal(err)
	}

	measured := *begun
	measured.Finished = testNow.Add(time.Second)
	measured.Verdict.Status = results.Valid
	measured.Phases = []results.Phase{
		{Name: "rush", EndMillis: 1000,
			Operations: []results.Operation{{Name: results.OpSend, Planned: 4321, Count: 4321, Rate: 4321}}},
	}
	rec, err := (&run{dir: dir, result: &measured, writer: w}).finish(nil)
	if err == nil || !strings.Contains(err.Error(), "saving the result in "+dir) || rec == nil ||
		rec.Run.Phases[0].Operations[0].Count != 4321 {
		t.Errorf("%v; the record: %+v", err, rec)
	}
}

// Runs that start in the same second differ in their ID and in the names they use on the target.
func TestRunIDsAreUnique(t *testing.T) {
	t.Parallel()

	j, err := prepareSmoke("", "go-single", "wire")
	if err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) { // the clock does not advance
		first := j.WithOut(t.TempDir()).newRun(nil, nil)
		second := j.WithOut(t.TempDir()).newRun(nil, nil)
		if err := errors.Join(first.createRecord(), second.createRecord(), first.writer.Close(), second.writer.Close()); err != nil {
			t.Fatal(err)
		}
		if first.result.ID == second.result.ID || first.targetRunID() == second.targetRunID() {
			t.Errorf("IDs %s and %s, on the target %s and %s", first.result.ID, second.result.ID, first.targetRunID(),
				second.targetRunID())
		}
	})
}

// The record of a killed generator has the planned phases.
func TestPlannedRecord(t *testing.T) {
	t.Parallel()

	plan, err := language.Load("smoke", language.Options{Set: settingtest.Flags("phases.warm-up.warmup=true")})
	if err != nil {
		t.Fatal(err)
	}

	a := run{Job: &Job{Plan: plan}, result: &results.Run{ID: "x"}}
	if run := a.plannedRecord(); run.ID != "x" || len(run.Phases) != 4 || !run.Phases[0].Warmup || run.Phases[1].Warmup ||
		len(a.result.Phases) > 0 {
		t.Errorf("%+v, and of the run itself %+v", run, a.result.Phases)
	}
}

// The nodes' data is claimed before they start, in case the run is killed meanwhile. With Options.Data it
// is a new directory too, and is removed afterwards.
func TestClaimedBeforeStart(t *testing.T) {
	t.Parallel()

	p, err := profiles.Load("go-single")
	if err != nil {
		t.Fatal(err)
	}

	data := t.TempDir()
	j := &Job{Plan: &workloads.Plan{}, Profile: p, Options: Options{Data: data, NodeCommand: []string{"false"}}}
	r := j.newRun(nil, nil)
	r.dir = t.TempDir()
	if err := r.measure(t.Context()); err == nil || r.owner == nil {
		t.Fatalf("the start ended with %v, its data was locked by %v", err, r.owner)
	}
	defer r.owner.Close()

	if warnings := listDir(t, data); warnings != "" || filepath.Dir(r.owner.Dir()) != data {
		t.Errorf("the data was in %s, and left is %q", r.owner.Dir(), warnings)
	}
}
