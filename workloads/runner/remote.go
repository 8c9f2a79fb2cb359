package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/rpc"
)

// Remote is a coordinator in another process, which can reach a target that this process cannot reach; see
// ServeCoordinator. A Remote executes one run at a time. The run's directory, observer and callbacks stay in this
// process, and so do the commands that inject faults.
//
// Prepare all jobs first, start the coordinator with Secrets in its environment, and then call Attach and Await.
type Remote struct {
	// Explain returns the reason why the generator with the given index was lost, or nil if the reason is unknown.
	// The index -1 means the coordinator. Explain may be nil.
	Explain func(ctx context.Context, generator int) error

	image   string
	fleet   *Fleet // a placeholder of the size of the coordinator's fleet, to check and describe jobs; never connected
	secrets []string
	conn    *rpc.Conn
}

// theCoordinator stands for the coordinator where an index would name a generator.
const theCoordinator = -1

// NewRemote returns a Remote with n generators, whose runs record the image of their pods. It connects to nothing.
func NewRemote(n int, image string) *Remote { return &Remote{fleet: NewFleet(n), image: image} }

// describe returns the image, or "" if c is nil.
func (c *Remote) describe() string {
	if c == nil {
		return ""
	}
	return c.image
}

// addSecrets remembers the secret keys of p. c may be nil.
func (c *Remote) addSecrets(p *profiles.Profile) {
	for _, key := range secretKeys(p) {
		if c != nil && !slices.Contains(c.secrets, *key) {
			c.secrets = append(c.secrets, *key)
		}
	}
}

// secretKeys returns pointers to the secret keys that are set in p. In a job that is sent to the coordinator, each
// key is replaced by the name of its environment variable.
func secretKeys(p *profiles.Profile) []*string {
	return slices.DeleteFunc([]*string{&p.Access.SecretKey, &p.AdminAccess.SecretKey}, func(key *string) bool { return *key == "" })
}

func secretVariable(i int) string { return fmt.Sprintf("%s_%d", SecretKeyEnv, i) }

// Secrets returns the environment variables that the coordinator needs for the jobs that were prepared so far.
func (c *Remote) Secrets() map[string]string {
	all := map[string]string{}
	for i, key := range c.secrets {
		all[secretVariable(i)] = key
	}
	return all
}

// Attach connects through the coordinator's standard input and output, and checks that the coordinator is the same
// build of rmqbench. Close closes the stream, and must be called even after an error.
func (c *Remote) Attach(ctx context.Context, stream io.ReadWriteCloser) error {
	c.conn = rpc.New(stream)
	other, err := versionMethod.Call(ctx, c.conn, rpc.None{})
	switch own := identifyTool(); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return c.explain(ctx, theCoordinator,
			i18n.Errorf("the coordinator did not respond (%w): check that the image has rmqbench %s", err, describeBuild(own)))
	case !sameBuild(other, own):
		return usagef("the image has rmqbench %s, but this is %s: build both from one commit, without modified or untracked files",
			describeBuild(other), describeBuild(own))
	}

	return nil
}

// Await returns when all generators have connected to the coordinator. If ctx ends first, Await returns its cause.
func (c *Remote) Await(ctx context.Context) error {
	end, err := awaitMethod.Call(ctx, c.conn, rpc.None{})
	if err != nil {
		return c.explainBroken(ctx, err)
	}
	return end.err()
}

// Close ends the connection. The coordinator then stops its run, deletes the run's topics, and exits.
func (c *Remote) Close() {
	if c.conn != nil {
		c.conn.Close()
	}
}

// explain returns the reason why a process was lost, or err if the reason is unknown.
func (c *Remote) explain(ctx context.Context, generator int, err error) error {
	if c.Explain == nil {
		return err
	}
	return cmp.Or(c.Explain(ctx, generator), err)
}

// explainBroken explains the error of a call if the connection was lost while ctx was still active. It returns other
// errors unchanged.
func (c *Remote) explainBroken(ctx context.Context, err error) error {
	if !errors.Is(err, rpc.ErrClosed) || ctx.Err() != nil {
		return err
	}
	return c.explain(ctx, theCoordinator,
		i18n.CodedErrorf("coordinator.lost", "the connection to the coordinator was lost: %w", err))
}

// measureRemotely replaces measure for a job with a Remote. If the connection ends before the run does, r.result is
// the last run.json that was mirrored, and Open recovers the rest as it does for a killed run.
func (r *run) measureRemotely(ctx context.Context) (err error) {
	// see Prepare
	remote := r.Options.Remote
	abort := r.Options.Abort
	operator := r.operator.(*profiles.LocalOperator)
	serveOperator(remote.conn, operator)

	confirmMethod.Handle(remote.conn, func(_ context.Context, consequences i18n.Message) (rpc.None, error) {
		return rpc.None{}, r.Options.confirm(ctx, consequences)
	})

	restore := sync.OnceValue(operator.Restore) // the coordinator can undo its faults only while it is connected
	defer func() { err = errors.Join(err, restore()) }()

	if r.Options.BeforeExit != nil {
		r.Options.BeforeExit(func() { _ = restore() })
	}

	end, err := r.followRemote(ctx)
	if err != nil {
		remote.Close() // the load must not go on unobserved
		if abort.Err() != nil {
			err = cmp.Or(context.Cause(ctx), err)
		}

		remote.fleet.lost = remote.explainBroken(abort, err)
		if errors.Is(err, rpc.ErrClosed) && !r.Profile.ClientOnly() {
			remote.fleet.lost = i18n.CodedErrorf("coordinator.leftovers",
				"%w; if the coordinator was killed, the run's topics and groups stay: `rmqbench cleanup` deletes them", remote.fleet.lost)
		}

		err = remote.fleet.lost
	} else {
		err = end.err()
	}

	mirrored, unread := results.ReadRun(os.DirFS(r.dir), r.dir)
	if unread != nil {
		return errors.Join(err, unread)
	}

	r.result = &mirrored
	mirrored.Image = remote.image

	if mirrored.Finished.IsZero() {
		mirrored.Verdict = results.Verdict{} // drop the reason "unfinished"; err is the real reason
		if timeline, err := os.Stat(filepath.Join(r.dir, results.TimelineFile)); err != nil || timeline.Size() == 0 {
			mirrored.Phases = nil // these phases were planned, but never measured
		}
	}

	switch v := &mirrored.Verdict; {
	case end.Lost == nil:
	case err != nil && len(mirrored.Phases) == 0:
		remote.fleet.lost = remote.explain(abort, *end.Lost, err)
		return remote.fleet.lost
	case v.Status == results.Incomplete:
		remote.fleet.lost = remote.explain(abort, *end.Lost, v.Cause().Err())
		judge.Unfinished(&mirrored, i18n.MessageOf(remote.fleet.lost))
	}

	return err
}

// followRemote starts the run, and then copies its files and relays its events until it ends.
func (r *run) followRemote(ctx context.Context) (outcome, error) {
	remote := r.Options.Remote
	abort := r.Options.Abort
	job, err := r.pack(r.Plan)
	if err != nil {
		return outcome{}, err
	}

	for _, key := range secretKeys(&job.Profile) {
		*key = secretVariable(slices.Index(remote.secrets, *key))
	}

	request := startRequest{Job: job, ID: r.result.ID, AutoDriver: r.guessedDriver, Inspect: r.Options.Inspect != nil}
	if _, err := startMethod.Call(abort, remote.conn, request); err != nil {
		return outcome{}, err
	}
	defer context.AfterFunc(ctx, func() {
		_, _ = stopMethod.Call(abort, remote.conn, i18n.MessageOf(context.Cause(ctx))) // if this call fails, the poll fails too
	})()
	defer context.AfterFunc(cmp.Or(r.Options.EndLoad, context.Background()), func() {
		_, _ = endLoadMethod.Call(abort, remote.conn, rpc.None{}) // if this call fails, the poll fails too
	})()

	for {
		u, err := pollMethod.Call(abort, remote.conn, rpc.None{})
		if err == nil {
			err = applyChanges(r.dir, u.Files)
		}
		if err != nil {
			return outcome{}, err
		}

		for _, e := range u.Events {
			if e.End != nil {
				return *e.End, nil
			}
			r.relay(e)
		}
	}
}

func (r *run) relay(e event) {
	switch {
	case e.Progress != nil:
		r.observer.Progress(e.Progress.unpack())
	case e.Brokers != nil:
		r.Options.Inspect(*e.Brokers)
	case e.LoadStarting == nil:
		r.observer.Note(e.Note)
	default:
		r.observer.LoadStarting(e.LoadStarting)
	}
}
