package runner

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/results"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/fleet"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
)

// Remote is a coordinator in another process, which can reach a target that this process cannot reach; see
// ServeCoordinator. A Remote executes one run at a time, and the target must be external. The run's directory, observer and
// console stay in this process, and so do the commands that inject faults.
//
// Prepare all jobs first, start the coordinator with Secrets in its environment, and then call Attach and Await.
type Remote struct{ remote *fleet.Remote }

// NewRemote returns a Remote with n generators, whose runs record the image of their pods. It connects to nothing.
func NewRemote(n int, image string) *Remote { return &Remote{fleet.NewRemote(n, image)} }

// Secrets returns the environment variables that the coordinator needs for the jobs that were prepared so far.
func (r *Remote) Secrets() map[string]string { return r.remote.Secrets() }

// Attach connects through the coordinator's standard input and output, and checks that the coordinator is the same build.
// Close closes the stream, and must be called even after an error.
//
// explainLoss returns the reason why the generator with an index was lost, or nil if the reason is unknown. The index -1
// means the coordinator. explainLoss may be nil.
func (r *Remote) Attach(
	ctx context.Context, stream io.ReadWriteCloser, explainLoss func(ctx context.Context, generator int) error,
) error {
	return r.remote.Attach(ctx, stream, explainLoss)
}

// Await returns when all generators have connected to the coordinator. If ctx ends first, Await returns its cause.
func (r *Remote) Await(ctx context.Context) error { return r.remote.Await(ctx) }

// Err implements Generators.
func (r *Remote) Err() error { return r.remote.Err() }

// Close ends the connection. The coordinator then stops its run, deletes the run's topics, and exits.
func (r *Remote) Close() { r.remote.Close() }

func (r *Remote) checkTarget(p *profiles.Profile) error { return r.remote.CheckTarget(p) }
func (r *Remote) addJob(job fleet.Job) error            { return r.remote.AddJob(job) }
func (r *Remote) describe(record *results.Run)          { r.remote.Describe(record) }

// isRemote reports whether the runs are made on other machines than this one.
func (o *Options) isRemote() bool {
	_, isRemote := o.Generators.(*Remote)
	return isRemote
}

// measureRemotely replaces measure for a job with a Remote, whose coordinator calls measure instead.
func (r *run) measureRemotely(ctx context.Context) (err error) {
	j, o := r.job, &r.job.Options

	// The coordinator can undo its faults only while it is connected.
	restore := sync.OnceValue(j.operator.(*profiles.LocalOperator).Restore)
	defer func() { err = errors.Join(err, restore()) }()
	o.Console.Interrupts.BeforeExit(func() { _ = restore() })

	request := fleet.Request{
		Job:           j.fleetJob(j.Plan),
		ID:            r.record.ID,
		Command:       r.record.Command,
		Workload:      j.workload,
		Warnings:      j.Warnings,
		Requested:     j.requested,
		Verbose:       o.Console.Verbose,
		Pprof:         o.Pprof,
		StartCaughtUp: o.StartCaughtUp,
		WantsBrokers:  r.observer.wantsBrokers,
	}
	caller := fleet.Caller{
		Dir:        r.dir,
		Observer:   r.observer,
		Interrupts: o.Console.Interrupts,
		Operator:   j.operator,
		Confirm:    r.confirm,
	}

	mirrored, err := o.Generators.(*Remote).remote.Execute(ctx, request, caller)
	r.record = cmp.Or(mirrored, r.record)
	return err
}

// ServeCoordinator executes the runs that a Remote requests through stream, with n generators that connect to listener
// and know the token. It returns once the stream has ended and the last run has deleted its topics. Canceling ctx stops
// the runs, but keeps the stream open for their results.
func ServeCoordinator(ctx context.Context, stream io.ReadWriteCloser, listener net.Listener, token string, n int) error {
	history := new(History)
	execute := func(ctx context.Context, request fleet.Request, caller fleet.Caller, generators *fleet.Fleet) error {
		job, err := receiveJob(request, Options{
			Command:       request.Command,
			Out:           caller.Dir,
			Pprof:         request.Pprof,
			Generators:    &Fleet{generators},
			History:       history,
			StartCaughtUp: request.StartCaughtUp,
			Console:       Console{Confirm: caller.Confirm, Interrupts: caller.Interrupts, Verbose: request.Verbose},
		})
		if err != nil {
			return err
		}

		job.operator = caller.Operator
		r := newRun(job, caller.Observer)
		err = r.executeForRemote(ctx, request)
		return errors.Join(err, r.observer.calls.Err())
	}

	return fleet.ServeCoordinator(ctx, stream, fleet.CoordinatorConfig{
		Listener:   listener,
		Token:      token,
		Generators: n,
		Run:        execute,
	})
}

// receiveJob returns the job that the user's process has prepared.
func receiveJob(request fleet.Request, o Options) (j *Job, err error) {
	o.Driver = request.Job.Driver
	j = &Job{
		Options:  o,
		Plan:     request.Job.Plan,
		Profile:  request.Job.Profile,
		Warnings: request.Warnings,
		workload: request.Workload,
	}
	if j.driver, err = drivers.Find(o.Driver); err != nil {
		return nil, err
	}

	j.access, err = access.New(j.Profile)
	return j, err
}

// executeForRemote does the steps of execute except for the last step, finish, which the Remote does.
func (r *run) executeForRemote(ctx context.Context, request fleet.Request) error {
	defer r.observer.flush() // the end of the run must be its last event
	r.observer.wantsBrokers = request.WantsBrokers

	if err := r.correctGuess(request.Requested); err != nil {
		return err
	}
	if err := r.job.installClient(r.abortContext()); err != nil {
		return explainImage(err, r.job.driver.Name)
	}
	if err := r.createRecord(request.ID); err != nil {
		return err
	}

	problem := r.withLog(ctx, r.measure)
	if len(r.record.Phases) == 0 && session.IsSetupProblem(problem) {
		problem = usage.Wrap(problem)
	}

	judgeErr := r.conclude(nil) // the Remote adds the problem to the verdict, once it has explained it
	return errors.Join(problem, judgeErr, r.writer.Save(r.record), r.writer.Close())
}

// explainImage rewords an error of installClient for a pod, in which the user can install nothing.
func explainImage(err error, driver string) error {
	_, lacksFiles := errors.AsType[*fs.PathError](err)

	switch {
	case errors.Is(err, javadist.ErrNoJDK):
		return usage.Errorf("the image has no JDK, which the driver %s needs: "+
			"build the image with `docker build -f deploy/Dockerfile --target java`, and name it with --image", driver)
	case lacksFiles, errors.Is(err, javadist.ErrNoJava):
		return usage.Errorf("the image lacks the client; docs/guides/kubernetes.md shows how to add its jars. The pod says: %w", err)
	}
	return err
}

// correctGuess replaces the driver and the protocol that the Remote has guessed with those that the endpoint needs.
func (r *run) correctGuess(requested fleet.Choice) (err error) {
	j := r.job
	guessed := j.Profile.Protocol

	j.Profile.Protocol = requested.Protocol
	if j.driver, err = drivers.Find(requested.Driver); err != nil {
		return err
	}

	j.chooseDriver(r.abortContext())
	if j.Profile.Protocol == guessed {
		return nil
	}

	r.observer.Note(i18n.Sprintf("The endpoint serves %s, so the run uses that, with the driver %s.",
		j.Profile.Protocol, j.driver.Name))
	return j.checkDriver()
}
