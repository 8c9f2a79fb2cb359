package load

import (
	"context"
	"errors"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
)

// ending stops a run, and records why. It is safe for concurrent use.
type ending struct {
	clock *clock.Run
	mu    sync.Mutex
	why   history.Abort
}

// stop ends the load. why is zero if the run is complete. Only the first call has an effect.
func (e *ending) stop(why history.Abort) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.clock.IsStopped() {
		e.why = why
		e.clock.Stop()
	}
}

// abort stops the run for a cause other than a threshold.
func (e *ending) abort(why i18n.Message) { e.stop(history.Abort{Reason: why}) }

// fail is like abort, for lost observations. Unlike abort, it makes the run incomplete even if the
// drain has already ended.
func (e *ending) fail(why i18n.Message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clock.Stop()
	if e.why.Reason.IsZero() {
		e.why.Reason = why
	}
}

func (e *ending) cause() history.Abort {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.why
}

func (e *ending) isAborted() bool { return !e.cause().Reason.IsZero() }

func exitCause(exit profiles.Exit) i18n.Message {
	if exit.Err == nil {
		return i18n.Coded("node.exited", "its process ended")
	}
	return i18n.MessageOf(exit.Err)
}

// describeInterruption says why a run ends whose context has ended.
func describeInterruption(ctx context.Context, at time.Duration) i18n.Message {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return describeStop(at, i18n.MessageOf(cause))
	}
	return i18n.Coded("run.interrupted", "the run was interrupted after %s; the results up to then are kept", i18n.Tenths(at))
}

func describeStop(at time.Duration, cause i18n.Message) i18n.Message {
	return i18n.Coded("run.stopped", "the run was stopped after %s: %v; the results up to then are kept", i18n.Tenths(at), cause)
}
