package runner

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"rmqbench/internal/bug"
	"rmqbench/results"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/load"
)

type panickingObserver struct{ nopObserver }

func (panickingObserver) Progress(results.Snapshot) { panic("planted") }

func prepareShortRun(t *testing.T) *Job {
	t.Helper()

	dir := t.TempDir()
	workload := writeFile(t, dir, "short.yaml", "phases: {load: {duration: 200ms, arrivals: 50/s}}")
	return must(Prepare(t.Context(), Options{
		Workload: workload,
		Driver:   "wire",
		Out:      filepath.Join(dir, "run"),
		Nodes:    NodeOptions{Data: t.TempDir()},
	}))
}

func TestUnjudgedRunKeepsItsResults(t *testing.T) {
	t.Parallel()

	for name, plant := range map[string]func(*analysis.Measurement) (*analysis.Measurement, error){
		"summary": func(m *analysis.Measurement) (*analysis.Measurement, error) {
			m.Run.Phases = nil
			return nil, bug.Catch(func() error { panic("planted") })
		},
		"judge": func(m *analysis.Measurement) (*analysis.Measurement, error) {
			m.Plan = nil
			return m, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := newRun(prepareShortRun(t), nil)
			r.engine = func(ctx context.Context, cfg load.Config) (*analysis.Measurement, error) {
				return plant(must(load.Measure(ctx, cfg)))
			}
			if rec, err := r.execute(t.Context()); rec == nil || !errors.Is(err, bug.Err) {
				t.Fatalf("got %v", err)
			}

			saved := must(Open(r.dir)).Run
			if saved.Result() != results.ResultIncomplete || saved.Verdict.Cause().Code != "run.bug" {
				t.Errorf("verdict: %+v", saved.Verdict)
			}
			if len(saved.Phases) == 0 || saved.Ledger.Sent != 10 {
				t.Errorf("%d phases and %d messages are kept", len(saved.Phases), saved.Ledger.Sent)
			}
			if log := must(os.ReadFile(filepath.Join(r.dir, results.LogFile))); !bytes.Contains(log, []byte("panic: ")) {
				t.Errorf("the log has no stack trace:\n%s", log)
			}
			if left := must(os.ReadDir(r.job.Options.Nodes.Data)); len(left) > 0 {
				t.Errorf("the nodes have left %v", left)
			}
		})
	}
}

func TestRunOutlivesPanicOfObserver(t *testing.T) {
	t.Parallel()

	rec, err := prepareShortRun(t).Run(t.Context(), panickingObserver{})
	if !errors.Is(err, bug.Err) || rec == nil || rec.Run.Verdict.Status == results.Incomplete {
		t.Errorf("got %v and %+v", err, rec)
	}
}

func TestRunIsReadableAfterPanicOfDiagnosis(t *testing.T) {
	original := diagnose
	defer func() { diagnose = original }()
	diagnose = func(*results.Record) results.Diagnosis { panic("planted") }

	// The run is unfinished, so that it is diagnosed again when it is read back.
	r := &run{dir: t.TempDir(), record: &results.Run{Started: testNow}}
	r.writer = must(results.Create(r.dir, r.record))
	r.record.Phases = []results.Phase{{Name: "rush", EndMillis: 1000}}

	rec, err := r.finish(nil)
	isBug := func(problem Message) bool { return errors.Is(problem.Err(), bug.Err) }
	if !errors.Is(err, bug.Err) || rec == nil || len(rec.Run.Phases) != 1 || !slices.ContainsFunc(rec.Problems, isBug) {
		t.Errorf("got %v and %+v", err, rec)
	}
}
