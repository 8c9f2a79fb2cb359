package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
)

// createRecord creates the run's directory and run.json, so that an unwritable directory is found before anything is
// started. id is empty unless a Remote has chosen the run's ID.
func (r *run) createRecord(id string) (err error) {
	r.record = r.job.Describe()
	r.record.Started = time.Now().UTC()
	name := results.ID(r.record.Started, r.job.Plan.Name, r.job.Profile.Name)

	// With Out, nothing makes the ID unique, so add a suffix. Baselines and exports identify runs by their IDs.
	r.dir = r.job.Options.Out
	if r.dir != "" {
		r.record.ID = cmp.Or(id, name+"-"+r.suffix)
	} else if r.dir, err = results.NewDir(name); err != nil {
		return err
	}

	if r.writer, err = results.Create(r.dir, r.record); err != nil {
		return err
	}
	r.observer.DirCreated(r.dir)
	return nil
}

// recordCalibration adds the limits of this machine to the record, if they were measured for the disk of dataDir.
func (r *run) recordCalibration(dataDir string) {
	file := r.job.Options.Calibration
	if file == "" {
		return
	}

	calibration, whyNot := calibrate.Load(file, dataDir, time.Now())
	if calibration == nil {
		r.log.Info("this machine is not calibrated", "reason", whyNot)
	}
	r.record.Calibration = calibration
}

// plannedRecord returns the record with the planned phases, which recovery needs if the generator is killed.
func (r *run) plannedRecord() *results.Run {
	planned := *r.record
	planned.Phases = load.Planned(r.job.Plan)
	return &planned
}

// conclude has the judge give the verdict. problem is what has gone wrong around the measurement, or nil.
// It returns problem, together with the bug if the judge has panicked.
func (r *run) conclude(problem error) error {
	if r.measurement == nil {
		if problem != nil {
			judge.Unfinished(r.record, reasonOf(problem))
		}
		return problem
	}

	if problem != nil {
		r.measurement.Failures = append(r.measurement.Failures, reasonOf(problem))
	}

	r.evidence = &r.measurement.Evidence
	r.violations = r.measurement.Violations

	var bugs bug.Recorder
	bugs.Catch(r.measurement.Conclude)
	if bugs.Err() == nil {
		return problem
	}

	// The judge begins with a valid run and no thresholds, so half of its work could read as PASS.
	r.measurement = nil
	r.record.Thresholds = nil
	r.record.Verdict = results.Verdict{}
	return r.conclude(errors.Join(problem, bugs.Err()))
}

// reasonOf returns a problem as a reason in the verdict, which has no room for a stack trace.
func reasonOf(problem error) Message {
	if errors.Is(problem, bug.Err) {
		return i18n.Coded("run.bug", "a bug in rmqbench kept the run from being judged; "+
			"the results up to then are kept, and %s has the stack trace", results.LogFile)
	}
	return i18n.MessageOf(problem)
}

// logBug appends a problem with its stack trace to the run's log, which has been closed.
func (r *run) logBug(problem error) error {
	file, err := os.OpenFile(filepath.Join(r.dir, results.LogFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, problem)
	return errors.Join(err, file.Close())
}

// saveEvidence ends the history.
func (r *run) saveEvidence() error {
	if r.evidence == nil {
		return nil
	}

	r.evidence.HistogramBytes = analysis.HistogramBytes(os.DirFS(r.dir))
	return history.Write(r.writer.History(), history.Entry{Evidence: r.evidence})
}

// finish saves the result and reads it back. A result that cannot be saved is still returned.
func (r *run) finish(problem error) (*results.Record, error) {
	var err error
	if r.record.Diagnosis, err = tryDiagnose(&results.Record{Dir: r.dir, Run: *r.record}); err != nil {
		problem = errors.Join(problem, err)
	}
	if errors.Is(problem, bug.Err) {
		problem = errors.Join(problem, r.logBug(problem))
	}

	unsaved := errors.Join(r.violations.Save(r.dir), r.saveEvidence(), r.writer.Save(r.record), r.writer.Close())
	if unsaved != nil {
		problem = errors.Join(problem,
			i18n.Errorf("saving the result in %s: %w; what was written earlier is still there", r.dir, unsaved))
	}

	if problem != nil && len(r.record.Phases) == 0 {
		problem = i18n.Errorf("%w\nNothing was measured; logs are in %s", problem, r.dir)
		if session.IsSetupProblem(problem) {
			problem = usage.Wrap(problem)
		}
		return nil, problem
	}

	saved, err := Open(r.dir)
	switch {
	case unsaved != nil: // the directory has only what was known when the load began
		if err != nil {
			saved = &results.Record{Dir: r.dir}
		}
		if err := r.conclude(unsaved); errors.Is(err, bug.Err) {
			problem = errors.Join(problem, err)
		}
		saved.Run = results.WithoutSecrets(*r.record)
		saved.Recovered = false
	case err != nil:
		return nil, errors.Join(problem, i18n.Errorf("reading the result back: %w", err))
	}

	return saved, problem
}

// maxLogLines is how many lines may wait for the disk.
const maxLogLines = 10_000

// runLog is the log file of a run.
type runLog struct {
	*slog.Logger
	writer io.Writer // behind Logger; generators append their lines to it
}

// withLog calls measure while r.log is open. It returns a panic of measure as an error.
func (r *run) withLog(ctx context.Context, measure func(context.Context) error) error {
	file, err := os.Create(filepath.Join(r.dir, results.LogFile))
	if err != nil {
		return usage.Errorf("creating the log of the run: %w", err)
	}
	defer file.Close()

	// Clients log their errors, and must not wait for the disk.
	lines := spool.New(maxLogLines)

	direct := slog.New(slog.NewTextHandler(file, nil))
	reportSkip := func(n int) { direct.Warn("lines of the log were dropped", "count", n) }
	writer := spool.Writer{Queue: lines, To: file, ReportSkip: reportSkip}
	r.log = &runLog{Logger: slog.New(slog.NewTextHandler(writer, nil)), writer: writer}

	problem := bug.Catch(func() error { return measure(ctx) })
	lines.Flush()
	if err := lines.Err(); err != nil {
		return errors.Join(problem, err)
	}
	return problem
}
