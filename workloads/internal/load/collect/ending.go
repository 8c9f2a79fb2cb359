package collect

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

// Ending stops a run, and records why. It is safe for concurrent use.
type Ending struct {
	clock *clock.Run
	mu    sync.Mutex
	why   history.Abort
}

// NewEnding returns the ending of a run that is still going on.
func NewEnding(clk *clock.Run) *Ending {
	return &Ending{clock: clk}
}

// Stop ends the load. why is zero if the run is complete. Only the first call has an effect.
func (e *Ending) Stop(why history.Abort) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.clock.IsStopped() {
		e.why = why
		e.clock.Stop()
	}
}

// Abort stops the run for a cause other than a threshold.
func (e *Ending) Abort(why i18n.Message) { e.Stop(history.Abort{Reason: why}) }

// Fail is like abort, for lost observations. Unlike abort, it makes the run incomplete even if the
// drain has already ended.
func (e *Ending) Fail(why i18n.Message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clock.Stop()
	if e.why.Reason.IsZero() {
		e.why.Reason = why
	}
}

// Cause returns why the run ends early, or the zero value.
func (e *Ending) Cause() history.Abort {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.why
}

// IsAborted reports whether the run ends early.
func (e *Ending) IsAborted() bool { return !e.Cause().Reason.IsZero() }

// ExitCause says how a node's process has ended.
func ExitCause(exit profiles.Exit) i18n.Message {
	if exit.Err == nil {
		return i18n.Coded("node.exited", "its process ended")
	}
	return i18n.MessageOf(exit.Err)
}

// DescribeInterruption says why a run ends whose context has ended.
func DescribeInterruption(ctx context.Context, at time.Duration) i18n.Message {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return DescribeStop(at, i18n.MessageOf(cause))
	}
	return i18n.Coded("run.interrupted", "the run was interrupted after %s; the results up to then are kept", i18n.Tenths(at))
}

// DescribeStop says when and why the run was stopped.
func DescribeStop(at time.Duration, cause i18n.Message) i18n.Message {
	return i18n.Coded("run.stopped", "the run was stopped after %s: %v; the results up to then are kept", i18n.Tenths(at), cause)
}
