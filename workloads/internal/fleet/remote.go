package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/internal/usage"
)

// Remote is the user's end of the connection to a coordinator in another process; see runner.Remote.
type Remote struct {
	generators int
	image      string
	secrets    []string

	conn        *rpc.Conn
	explainLoss ExplainFunc
	lost        error // why the coordinator or one of its generators was lost
}

// ExplainFunc returns the reason why the generator with an index was lost, or nil if the reason is unknown. The index -1
// means the coordinator.
type ExplainFunc = func(ctx context.Context, generator int) error

// theCoordinator stands for the coordinator where an index would name a generator.
const theCoordinator = -1

// NewRemote returns a Remote with n generators, whose runs record the image of their pods. It connects to nothing.
func NewRemote(n int, image string) *Remote { return &Remote{generators: n, image: image} }

// CheckTarget returns a usage error if pods cannot reach the target of a profile.
func (r *Remote) CheckTarget(p *profiles.Profile) error {
	return refuseLocalNodes(p, usage.Errorf("profile %s starts its nodes on this machine, where pods cannot reach them: "+
		"name a running cluster with %s or %s, or use %s local", p.Name, option.Namesrv, option.Endpoint, option.On))
}

// AddJob returns a usage error if the generators cannot run a job, and otherwise adds its secret keys to Secrets.
func (r *Remote) AddJob(job Job) error {
	if err := checkJob(job, r.generators); err != nil {
		return err
	}

	for _, key := range secretKeys(job.Profile) {
		if !slices.Contains(r.secrets, *key) {
			r.secrets = append(r.secrets, *key)
		}
	}
	return nil
}

// Describe adds what is known about the generators before a run to its record.
func (r *Remote) Describe(record *results.Run) {
	record.Image = r.image
	for i := range r.generators {
		record.Generators = append(record.Generators, results.GeneratorShare{Index: i})
	}
}

// Err returns an error once the coordinator or a generator has been lost, after which no run can succeed.
func (r *Remote) Err() error { return r.lost }

// secretKeys returns pointers to the secret keys that are set in p. In a job that is sent to the coordinator, each
// key is replaced by the name of its environment variable.
func secretKeys(p *profiles.Profile) []*string {
	return slices.DeleteFunc([]*string{&p.Access.SecretKey, &p.AdminAccess.SecretKey}, func(key *string) bool { return *key == "" })
}

func secretVariable(i int) string { return fmt.Sprintf("%s_%d", access.SecretKeyEnv, i) }

// Secrets returns the environment variables that the coordinator needs for the jobs that were added so far.
func (r *Remote) Secrets() map[string]string {
	all := map[string]string{}
	for i, key := range r.secrets {
		all[secretVariable(i)] = key
	}
	return all
}

// Attach connects through the coordinator's standard input and output, and checks that the coordinator is the same
// build of rmqbench. Close closes the stream, and must be called even after an error. explainLoss may be nil.
func (r *Remote) Attach(ctx context.Context, stream io.ReadWriteCloser, explainLoss ExplainFunc) error {
	r.explainLoss = explainLoss
	r.conn = rpc.New(stream)
	other, err := versionMethod.Call(ctx, r.conn, rpc.None{})
	switch own := build.Identify(); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return r.explain(ctx, theCoordinator,
			i18n.Errorf("the coordinator did not respond (%w): check that the image has rmqbench %s", err, build.Describe(own)))
	case !build.Same(other, own):
		return usage.Errorf(
			"the image has rmqbench %s, but this is %s: build both from one commit, without modified or untracked files",
			build.Describe(other), build.Describe(own))
	}

	return nil
}

// Await returns when all generators have connected to the coordinator. If ctx ends first, Await returns its cause.
func (r *Remote) Await(ctx context.Context) error {
	end, err := awaitMethod.Call(ctx, r.conn, rpc.None{})
	if err != nil {
		return r.explainBroken(ctx, err)
	}
	return end.err()
}

// Close ends the connection. The coordinator then stops its run, deletes the run's topics, and exits.
func (r *Remote) Close() {
	if r.conn != nil {
		r.conn.Close()
	}
}

// explain returns the reason why a process was lost, or err if the reason is unknown.
func (r *Remote) explain(ctx context.Context, generator int, err error) error {
	if r.explainLoss == nil {
		return err
	}
	return cmp.Or(r.explainLoss(ctx, generator), err)
}

// explainBroken explains the error of a call if the connection was lost while ctx was still active. It returns other
// errors unchanged.
func (r *Remote) explainBroken(ctx context.Context, err error) error {
	if !errors.Is(err, rpc.ErrClosed) || ctx.Err() != nil {
		return err
	}
	return r.explain(ctx, theCoordinator,
		i18n.CodedErrorf("coordinator.lost", "the connection to the coordinator was lost: %w", err))
}

// Execute has the coordinator make a run, and mirrors the run's files in caller.Dir. It returns the last record that was
// mirrored, or nil if that cannot be read. If the connection ends before the run does, the mirror is like the directory of a
// killed run.
func (r *Remote) Execute(ctx context.Context, request Request, caller Caller) (*results.Run, error) {
	abort := caller.Interrupts.AbortContext()

	end, err := r.follow(ctx, request, caller)
	if err != nil {
		if abort.Err() != nil {
			err = cmp.Or(context.Cause(ctx), err)
		}
		err = r.giveUp(abort, err, request.Job.Profile)
	} else {
		err = end.err()
	}

	record, unreadable := r.readMirror(caller.Dir)
	if unreadable != nil {
		return nil, errors.Join(err, unreadable)
	}

	// A lost process shows in the error if nothing was measured, and otherwise in the verdict.
	switch {
	case end.Lost == nil:
	case err != nil && len(record.Phases) == 0:
		r.lost = r.explain(abort, *end.Lost, err)
		return record, r.lost
	case record.Verdict.Status == results.Incomplete:
		r.lost = r.explain(abort, *end.Lost, record.Verdict.Cause().Err())
		judge.Unfinished(record, i18n.MessageOf(r.lost))
	}
	return record, err
}

// giveUp closes the connection after the error err, because the load must not go on unobserved. It returns the reason.
func (r *Remote) giveUp(abort context.Context, err error, p *profiles.Profile) error {
	r.Close()

	r.lost = r.explainBroken(abort, err)
	if errors.Is(err, rpc.ErrClosed) && !p.ClientOnly() {
		r.lost = i18n.CodedErrorf("coordinator.leftovers",
			"%w; if the coordinator was killed, the run's topics and groups stay: `rmqbench cleanup` deletes them", r.lost)
	}
	return r.lost
}

func (r *Remote) readMirror(dir string) (*results.Run, error) {
	record, err := results.ReadRun(os.DirFS(dir), dir)
	if err != nil {
		return nil, err
	}

	record.Image = r.image
	if record.Finished.IsZero() {
		record.Verdict = results.Verdict{} // drop the reason "unfinished"; the run's error is the real reason
		if timeline, err := os.Stat(filepath.Join(dir, results.TimelineFile)); err != nil || timeline.Size() == 0 {
			record.Phases = nil // these phases were planned, but never measured
		}
	}
	return &record, nil
}

// follow starts the run, and then copies its files and relays its events until it ends.
func (r *Remote) follow(ctx context.Context, request Request, caller Caller) (runEnd, error) {
	if err := r.start(ctx, request, caller); err != nil {
		return runEnd{}, err
	}
	defer r.forwardInterrupts(ctx, caller.Interrupts)()

	for {
		news, err := pollMethod.Call(caller.Interrupts.AbortContext(), r.conn, rpc.None{})
		if err == nil {
			err = applyChanges(caller.Dir, news.Files)
		}
		if err != nil {
			return runEnd{}, err
		}

		for _, e := range news.Events {
			if e.End != nil {
				return *e.End, nil
			}
			e.relayTo(caller.Observer)
		}
	}
}

// start serves the coordinator's calls of the caller, and sends the request without its secret keys.
func (r *Remote) start(ctx context.Context, request Request, caller Caller) error {
	serveOperator(r.conn, caller.Operator)
	confirmMethod.Handle(r.conn, func(_ context.Context, consequences i18n.Message) (rpc.None, error) {
		return rpc.None{}, caller.Confirm(ctx, consequences)
	})

	job, err := request.Job.pack()
	if err != nil {
		return err
	}
	for _, key := range secretKeys(&job.Profile) {
		*key = secretVariable(slices.Index(r.secrets, *key))
	}

	_, err = startMethod.Call(caller.Interrupts.AbortContext(), r.conn, startRequest{Request: request, Packed: job})
	return err
}

// forwardInterrupts tells the coordinator when ctx ends or the user ends the load, until stop is called. It ignores the
// errors of these calls, because the next poll then fails too.
func (r *Remote) forwardInterrupts(ctx context.Context, interrupts Interrupts) (stop func()) {
	abort := interrupts.AbortContext()
	cancelStop := context.AfterFunc(ctx, func() { _, _ = stopMethod.Call(abort, r.conn, i18n.MessageOf(context.Cause(ctx))) })

	stopped := make(chan struct{})
	go func() {
		select {
		case <-interrupts.LoadEnded():
			_, _ = endLoadMethod.Call(abort, r.conn, rpc.None{})
		case <-stopped:
		}
	}()

	return func() {
		cancelStop()
		close(stopped)
	}
}

func (e event) relayTo(observer RemoteObserver) {
	switch {
	case e.Progress != nil:
		observer.Progress(e.Progress.unpack())
	case e.Brokers != nil:
		observer.BrokersQueried(*e.Brokers)
	case e.LoadStarting != nil:
		observer.LoadStarting(e.LoadStarting)
	default:
		observer.Note(e.Note)
	}
}
