package runner

import (
	"rmqbench/internal/bug"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/analysis/diagnosis"
	"rmqbench/workloads/internal/ledger"
)

// Open reads the run in dir. If its generator was killed, the summary and the ledger are recovered
// from what was written until then. The error wraps fs.ErrNotExist if dir holds no run.
func Open(dir string) (*results.Record, error) { return withLedger(results.Open(dir)) }

// OpenArchive unpacks an archive into the empty directory into, and reads its run like Open.
func OpenArchive(file, into string) (*results.Record, error) {
	return withLedger(results.OpenArchive(file, into))
}

// RecoverLedger completes the record of a killed run with the ledger that the run had saved. Open does that itself.
func RecoverLedger(rec *results.Record) { ledger.Recover(rec) }

// Diagnose returns what the current rules find in a finished run, regardless of the diagnosis that was saved with it.
func Diagnose(rec *results.Record) results.Diagnosis { return diagnosis.Of(rec) }

func withLedger(rec *results.Record, err error) (*results.Record, error) {
	if err != nil || !rec.Recovered {
		return rec, err
	}

	ledger.Recover(rec)

	// Without a readable history, the run keeps the outages that its timeline has announced.
	if m, err := analysis.Replay(rec, func(*workloads.Plan) error { return nil }); err == nil {
		rec.Run.Outages = m.Stream.Outages.All()
	}
	if rec.Run.Diagnosis, err = tryDiagnose(rec); err != nil { // the run must stay readable
		rec.AddProblem("diagnosis.failed", "The diagnosis is missing: %v", err)
	}
	return rec, nil
}

// diagnose is a variable so that a test can plant a defect.
var diagnose = diagnosis.Of

// tryDiagnose is Diagnose, but returns a panic as an error.
func tryDiagnose(rec *results.Record) (found results.Diagnosis, err error) {
	var bugs bug.Recorder
	bugs.Catch(func() { found = diagnose(rec) })
	return found, bugs.Err()
}
