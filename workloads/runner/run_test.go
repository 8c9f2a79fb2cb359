package runner

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/session"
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
	rec, err := (&run{dir: dir, record: &measured, writer: w}).finish(nil)
	if err == nil || !strings.Contains(err.Error(), "saving the result in "+dir) || rec == nil ||
		rec.Run.Phases[0].Operations[0].Count != 4321 {
		t.Errorf("%v; the record: %+v", err, rec)
	}
}

// Runs that start in the same second differ in their ID and in the names they use on the target.
func TestRunIDsAreUnique(t *testing.T) {
	t.Parallel()

	j, err := prepareSmoke(t, "", "go-single", "wire")
	if err != nil {
		t.Fatal(err)
	}

	onTarget := func(r *run) string { return session.NewRunID(r.record.Started, r.suffix) }
	synctest.Test(t, func(t *testing.T) { // the clock does not advance
		first := newRun(j.WithOut(t.TempDir()), nil)
		second := newRun(j.WithOut(t.TempDir()), nil)
		if err := errors.Join(first.createRecord(""), second.createRecord(""), first.writer.Close(),
			second.writer.Close()); err != nil {
			t.Fatal(err)
		}
		if first.record.ID == second.record.ID || onTarget(first) == onTarget(second) {
			t.Errorf("IDs %s and %s, on the target %s and %s", first.record.ID, second.record.ID, onTarget(first),
				onTarget(second))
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

	a := run{job: &Job{Plan: plan}, record: &results.Run{ID: "x"}}
	if run := a.plannedRecord(); run.ID != "x" || len(run.Phases) != 4 || !run.Phases[0].Warmup || run.Phases[1].Warmup ||
		len(a.record.Phases) > 0 {
		t.Errorf("%+v, and of the run itself %+v", run, a.record.Phases)
	}
}

// With nothing but a workload, a run starts Go nodes from the calling program. The job's warnings reach the verdict.
func TestRunWithDefaults(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	workload := writeFile(t, dir, "short.yaml", "consumers: {c: {churn: {every: 1h, for: 1s}}}\n"+
		"phases: {load: {duration: 200ms, arrivals: 50/s}}")
	job := must(Prepare(t.Context(), Options{Workload: workload, Driver: wire.Name, Out: filepath.Join(dir, "run")}))

	r := newRun(job, nil)
	record, err := r.execute(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	isBroker := func(n results.Node) bool { return n.Role == profiles.RoleBroker && n.Settings["flushDiskType"] != "" }
	if record.Run.Ledger.Acked == 0 || !slices.ContainsFunc(record.Run.Nodes, isBroker) {
		t.Errorf("the ledger is %+v, and the nodes are %+v", record.Run.Ledger, record.Run.Nodes)
	}
	if notes := results.Texts(r.measurement.Notes); len(job.Warnings) == 0 || !slices.Contains(notes, job.Warnings[0].Text) {
		t.Errorf("the job warns of %q, and the judge is told %q", job.Warnings, notes)
	}
}

// A program has no flags, so its errors name options and settings.
func TestErrorsNameOptions(t *testing.T) {
	t.Parallel()

	own := wire.Spec
	own.Name = "mine"
	for want, o := range map[string]Options{
		"Options.Set[namesrv]":           {Profile: "external"},
		"--set stands for Options.Set":   {Set: ParseSettings("tlsCA=ca.pem"), Driver: wire.Name},
		"Options.Driver":                 {Profile: "kafka-single", Driver: wire.Name},
		"Options.Profile":                {Set: ParseSettings("protocol=grpc")},
		"Options.Nodes.Data":             {Nodes: NodeOptions{Data: "run_test.go"}},
		"Options.Generators":             {Generators: NewRemote(1, "image")},
		"scal":                           {Set: ParseSettings("scal=2")},
		"flushDiskType":                  {Set: ParseSettings("broker.flushDiskType=maybe")},
		"only the built-in drivers, not": {OwnDrivers: []driver.Spec{own}, Generators: NewFleet(1, false)},
	} {
		o.Workload = "smoke"
		_, err := Prepare(t.Context(), o)
		if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}

		rest := err.Error()
		if withOptions, ok := errors.AsType[*OptionError](err); ok {
			for _, name := range withOptions.Options {
				rest = strings.ReplaceAll(rest, name.Flag, "")
			}
		}
		if strings.Contains(rest, "--") {
			t.Errorf("%q names a flag that it does not carry as an option", err)
		}
	}
}
