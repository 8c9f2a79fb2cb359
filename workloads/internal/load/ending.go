package load

import (
	"context"
	"errors"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load/internal/clock"
)

// ending stops a run, and records why. It is safe for concurrent use.
type ending struct {
	clock *clock.Run
	mu    sync.Mutex
	why   judge.Abort
}

// stop ends the load. why is zero if the run is complete. Only the first call has an effect.
func (n *ending) stop(why judge.Abort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.clock.IsStopped() {
		n.why = why
		n.clock.Stop()
	}
}

// abort stops the run for a cause other than a threshold.
func (n *ending) abort(why i18n.Message) { n.stop(judge.Abort{Reason: why}) }

// fail is like abort, for lost observations. Unlike abort, it makes the run incomplete even if the
// drain has already ended.
func (n *ending) fail(why i18n.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clock.Stop()
	if n.why.Reason.IsZero() {
		n.why.Reason = why
	}
}

func (n *ending) cause() judge.Abort {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.why
}

func (n *ending) isAborted() bool { return !n.cause().Reason.IsZero() }

func (co *coordinator) abortOnNodeExit(exit profiles.Exit) {
	at := exit.At.Sub(co.clock.Start)
	co.live.markDown(exit.Node.Name)

	co.nodeDeath = &results.Fault{
		Action:   results.Died,
		Target:   exit.Node.Name,
		AtMillis: max(0, at.Milliseconds()),
		Gap:      map[string]int64{},
	}

	co.end.abort(i18n.Coded("node.died",
		"%s died %s into the run (%s): its log is %s; the results up to then are kept",
		exit.Node.Name, i18n.Tenths(at), exitCause(exit), exit.Node.Log))
}

func exitCause(exit profiles.Exit) i18n.Message {
	if exit.Err == nil {
		return i18n.Coded("node.exited", "its process ended")
	}
	return i18n.MessageOf(exit.Err)
}

func interrupted(ctx context.Context, at time.Duration) i18n.Message {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return i18n.Coded("run.stopped", "the run was stopped after %s: %v; the results up to then are kept", i18n.Tenths(at), cause)
	}
	return i18n.Coded("run.interrupted", "the run was interrupted after %s; the results up to then are kept", i18n.Tenths(at))
}
