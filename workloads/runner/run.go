package runner

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"

	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/fleet"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/profiling"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
)

// Run starts the target, drives the load, saves the result and stops the target. observer may be nil. Canceling ctx
// ends the load early and marks the run incomplete.
//
// The record is nil if nothing was measured. Otherwise the record is returned even with an error, for example if the
// result could not be saved or the target could not be stopped. A panic in the analysis or in
// the observer is such an error too, and has the stack trace in its text.
func (j *Job) Run(ctx context.Context, observer Observer) (*results.Record, error) {
	return j.runOn(ctx, nil, observer)
}

// SharedNodes keeps the nodes that a run starts running for the next run, if that needs the same settings and faults. All runs
// must have the same profile. The zero value is ready to use, and must be closed. It is not safe for concurrent use.
type SharedNodes struct{ shared session.Shared }

// Run is Job.Run on the shared nodes.
func (n *SharedNodes) Run(ctx context.Context, j *Job, observer Observer) (*results.Record, error) {
	return j.runOn(ctx, &n.shared, observer)
}

// Close stops the nodes, and kills them if abort has ended.
func (n *SharedNodes) Close(abort context.Context) { n.shared.Close(abort) }

// runOn is Run on nodes that outlive the run, if shared is not nil.
func (j *Job) runOn(ctx context.Context, shared *session.Shared, observer Observer) (*results.Record, error) {
	r := newRun(j, observer)
	r.shared = shared
	record, err := r.execute(ctx)
	if panicked := r.observer.calls.Err(); panicked != nil {
		err = errors.Join(err, panicked)
	}
	return record, j.Options.Console.addOptions(err)
}

// run is one execution of a Job.
type run struct {
	job      *Job
	observer *spooledObserver
	shared   *session.Shared // keeps the nodes up for other workloads; nil if they end with the run
	suffix   string          // random; distinguishes runs that start in the same second

	// engine is load.Measure, unless a test plants a defect.
	engine func(context.Context, load.Config) (*analysis.Measurement, error)

	dir         string
	record      *results.Run // begun by Job.Describe, and completed by the session, the engine and the judge
	writer      *results.Writer
	log         *runLog
	measurement *analysis.Measurement // of record; nil unless this process has coordinated the load
	evidence    *history.Evidence     // of measurement; it is saved even if the analysis panics
	violations  results.ViolationList
}

func newRun(j *Job, observer Observer) *run {
	return &run{
		job:      j,
		observer: newSpooledObserver(observer),
		suffix:   fmt.Sprintf("%06x", rand.N(1<<24)),
		engine:   load.Measure,
	}
}

// execute makes the run, from its directory to its verdict.
func (r *run) execute(ctx context.Context) (*results.Record, error) {
	defer r.observer.flush()

	if err := r.createRecord(""); err != nil {
		return nil, usage.Wrap(err)
	}

	measure := r.measure
	if r.job.Options.isRemote() {
		measure = r.measureRemotely
	}
	problem := r.withLog(ctx, measure)

	if r.job.Options.Pprof && len(r.record.Phases) > 0 {
		r.observer.Note(profiling.Describe(r.dir))
	}
	return r.finish(r.conclude(problem))
}

// measure opens the target, drives the load and closes the target. It fills in r.record as far as it gets.
func (r *run) measure(ctx context.Context) (err error) {
	r.announce()
	if err := r.installOnGenerators(ctx); err != nil {
		return err
	}

	target, err := session.Open(ctx, r.abortContext(), r.sessionConfig())
	if err != nil {
		return err
	}
	defer func() { err = target.Close(err) }()
	r.recordCalibration(target.DataDir())

	clients, err := target.Connect()
	if err != nil {
		return err
	}
	defer clients.Close()

	ctx, stopWatching := target.Watch(ctx)
	defer stopWatching()

	if err := target.Inspect(ctx); err != nil {
		return err
	}
	if err := r.writer.Save(r.plannedRecord()); err != nil {
		return err
	}

	generateUnrecorded := func(ctx context.Context, l session.Load) error {
		_, err := r.generate(ctx, target, l)
		return err
	}
	if err := target.WarmUp(ctx, generateUnrecorded); err != nil {
		return err
	}

	return r.measureLoad(ctx, target, clients)
}

// installOnGenerators does for the machines of a Fleet what Prepare has done for this one.
func (r *run) installOnGenerators(ctx context.Context) error {
	j := r.job
	generators, hasFleet := j.Options.Generators.(*Fleet)
	if !hasFleet || j.driver.Install == nil {
		return nil
	}
	return generators.fleet.Install(ctx, j.fleetJob(j.Plan), j.client, r.observer.Note)
}

// measureLoad drives the run's own load, and keeps the measurement for the verdict.
func (r *run) measureLoad(ctx context.Context, target *session.Session, clients *session.Clients) (err error) {
	l := session.Load{Clients: clients, Scope: target.Scope(), Reporting: r.reporting()}
	if l.Plan, err = target.PlacePlan(ctx); err != nil {
		return err
	}
	if l.Target, err = target.LoadTarget(clients); err != nil {
		return err
	}

	release := target.Claim(ctx, clients)
	defer release()

	r.observer.LoadStarting(r.record)
	r.reportBrokers(ctx, target)

	planned := r.plannedRecord()
	r.measurement, err = r.generate(ctx, target, l)
	if errors.Is(err, bug.Err) {
		// The summary may be half written. Without one, readers recover the results from the
		// timeline and the ledger's file, as they do for a killed run.
		*r.record = *planned
		return err
	}
	if err != nil {
		return target.ExplainLoadError(err)
	}

	r.measurement.Notes = slices.Concat(r.measurement.Notes, r.job.Warnings, target.Conclude(clients))
	r.reportBrokers(ctx, target)
	return nil
}

// generate has the engine run a load, with the job's generators and profiles if it has any.
func (r *run) generate(ctx context.Context, target *session.Session, l session.Load) (*analysis.Measurement, error) {
	cfg := load.Config{
		Plan:       l.Plan,
		Driver:     l.Clients.Driver,
		Admin:      l.Clients.Admin,
		DriverName: r.job.driver.Name,
		Scope:      l.Scope,
		Target:     l.Target,
		Reporting:  l.Reporting,
		EndLoad:    r.job.Options.Console.Interrupts.LoadEnded(),
		CompileSQL: drivers.CompileSQL,
		Log:        r.log.Logger,
	}

	if generators, ok := r.job.Options.Generators.(*Fleet); ok {
		defer r.endGenerators(generators.fleet)
		assignment := fleet.Assignment{Job: r.job.fleetJob(l.Plan), Addresses: target.Addresses(), Scope: l.Scope, Cold: l.IsWarmUp}
		if err := generators.fleet.Begin(ctx, assignment, r.log.writer); err != nil {
			return nil, err
		}
		cfg.Generators = generators.fleet.Generators()
	}

	if r.job.Options.Pprof {
		profiler := profiling.New(target.Cluster(), filepath.Join(r.dir, results.PprofDir), r.noteAndLog)
		defer profiler.Wait()
		cfg.Measuring = func(measuring context.Context) {
			profiler.StartNodes(measuring, r.abortContext())
			profiler.StartGenerators(measuring, r.abortContext(), cfg.Generators)
			profiler.NoteOmitted(target.UnprofiledNodes())
		}
	}

	return r.engine(ctx, cfg)
}

func (r *run) endGenerators(generators *fleet.Fleet) {
	if err := generators.End(r.abortContext()); err != nil {
		r.log.Warn("ending the run on the generators", "error", err)
	}
}

// sessionConfig describes the run's target, and enters the run in the job's History.
func (r *run) sessionConfig() session.Config {
	j, o := r.job, &r.job.Options
	_, hasFleet := o.Generators.(*Fleet)

	policy := j.policy()
	policy.RunID = session.NewRunID(r.record.Started, r.suffix)
	if r.shared != nil {
		policy = onSharedNodes(policy)
	}

	return session.Config{
		Plan:     j.Plan,
		Profile:  j.Profile,
		Driver:   j.driver,
		Access:   j.access,
		Record:   r.record,
		Policy:   policy,
		Dir:      r.dir,
		HasFleet: hasFleet,
		Note:     r.observer.Note,
		Log:      r.log.Logger,
		Started: session.StartedConfig{
			Broker:  j.brokers.With(j.Plan),
			Data:    o.Nodes.Data,
			Command: o.Nodes.Command,
			Pprof:   o.Pprof,
			Shared:  r.shared,
		},
		External: session.ExternalConfig{
			Declared:      j.brokers.Declared,
			EarlierRuns:   o.History.add(policy.RunID),
			StartCaughtUp: o.StartCaughtUp,
			Operator:      j.operator,
			Confirm:       r.confirm,
			BeforeExit:    o.Console.Interrupts.BeforeExit,
		},
	}
}

// reporting says where the results of the run's own load go.
func (r *run) reporting() collect.Reporting {
	reporting := collect.Reporting{
		Record:   r.record,
		Ledger:   filepath.Join(r.dir, results.LedgerFile),
		Out:      r.writer,
		History:  r.writer.History(),
		Progress: r.observer.Progress,
		Notice:   r.remark,
	}
	if r.job.Options.Console.Verbose {
		reporting.ShowErrors = r.observer.Note
	}
	return reporting
}

func (r *run) abortContext() context.Context { return r.job.Options.Console.Interrupts.AbortContext() }

// announce tells the user what Prepare has found.
func (r *run) announce() {
	for _, note := range r.job.Plan.Notes {
		r.remark(note)
	}

	_, isLocal := r.job.Options.Generators.(thisProcess)
	if demand := describeDemand(r.job.Plan, r.job.driver.Name, runtime.NumCPU()); !demand.IsZero() && isLocal {
		r.remark(demand)
	}

	for _, warning := range slices.Concat(r.job.Plan.DescribeFiles(), r.job.Warnings) {
		r.observer.Note(warning)
	}
}

func (r *run) remark(text Message) { r.observer.Note(i18n.Sprintf("Note: %s", text)) }

func (r *run) noteAndLog(text Message) {
	r.log.Warn(text.Text)
	r.observer.Note(text)
}

func (r *run) confirm(ctx context.Context, consequences Message) error {
	r.observer.flush() // the question must come after the notes so far
	return r.job.Options.Console.confirm(ctx, consequences)
}

// reportBrokers queries the brokers only for an observer that wants their state.
func (r *run) reportBrokers(ctx context.Context, target *session.Session) {
	if r.observer.wantsBrokers {
		r.observer.BrokersQueried(target.QueryBrokers(ctx))
	}
}
