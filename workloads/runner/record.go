package runner

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/internal/diagnosis"
	"rmqbench/workloads/internal/judge"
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
func (r *run) conclude(problem error) {
	switch {
	case r.measurement != nil:
		if problem != nil {
			r.measurement.Failures = append(r.measurement.Failures, i18n.MessageOf(problem))
		}
		r.measurement.Conclude()
	case problem != nil:
		judge.Unfinished(r.record, i18n.MessageOf(problem))
	}
}

// finish saves the result and reads it back. A result that cannot be saved is still returned.
func (r *run) finish(problem error) (*results.Record, error) {
	r.record.Diagnosis = diagnosis.Of(&results.Record{Dir: r.dir, Run: *r.record})
	unsaved := errors.Join(r.writer.Save(r.record), r.writer.Close())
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
		r.conclude(unsaved)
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

// withLog calls measure while r.log is open.
func (r *run) withLog(ctx context.Context, measure func(context.Context) error) error {
	file, err := os.Create(filepath.Join(r.dir, results.LogFile))
	if err != nil {
		return usage.Errorf("creating the log of the run: %w", err)
	}
	defer file.Close()

	// Clients log their errors, and must not wait for the disk.
	lines := spool.New(maxLogLines)
	defer lines.Flush()

	direct := slog.New(slog.NewTextHandler(file, nil))
	reportSkip := func(n int) { direct.Warn("lines of the log were dropped", "count", n) }
	writer := spool.Writer{Queue: lines, To: file, ReportSkip: reportSkip}
	r.log = &runLog{Logger: slog.New(slog.NewTextHandler(writer, nil)), writer: writer}

	return measure(ctx)
}
