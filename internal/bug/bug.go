// Package bug turns panics into errors, so that a defect in the analysis or in a report costs the
// user neither the clean-up nor the measurement.
//
// The stack trace is part of the error's text, so it also reaches the user from another process.
package bug

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"rmqbench/internal/i18n"
)

// Err is wrapped by every error that stands for a panic.
var Err = i18n.Errorf("this is a bug in rmqbench")

// forwarded is the value of a panic that Group has moved to another goroutine.
type forwarded struct{ error }

// Catch returns the error of f. If f panics, Catch returns an error that wraps Err, after the
// deferred calls of f have run.
func Catch(f func() error) (err error) {
	defer func() {
		switch value := recover().(type) {
		case nil:
		case forwarded:
			err = value.error
		default:
			trace := fmt.Sprintf("panic: %v\n\n%s", value, bytes.TrimSpace(debug.Stack()))
			err = i18n.Errorf("%w; please report it with this stack trace:\n%s", Err, trace)
		}
	}()

	return f()
}

// Recorder keeps the first bug of code that cannot return an error. Later ones usually follow from
// it. The zero value is ready, and is safe for concurrent use.
type Recorder struct {
	mu    sync.Mutex
	first error
}

// Catch calls f, and records its panic.
func (r *Recorder) Catch(f func()) {
	r.Record(Catch(func() error {
		f()
		return nil
	}))
}

// Record records err if it wraps Err. Any other error is left to the caller.
func (r *Recorder) Record(err error) {
	if errors.Is(err, Err) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.first = cmp.Or(r.first, err)
	}
}

// Err returns the first bug, or nil.
func (r *Recorder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.first
}

// Group is a sync.WaitGroup that moves a panic to the goroutine that waits, where it can be caught.
// Its goroutines must not wait for each other.
type Group struct {
	running sync.WaitGroup
	bugs    Recorder
}

// Go calls f in a new goroutine.
func (g *Group) Go(f func()) { g.running.Go(func() { g.bugs.Catch(f) }) }

// Wait waits for all goroutines. If one has panicked, Wait panics with the stack trace of that one.
func (g *Group) Wait() {
	g.running.Wait()
	if err := g.bugs.Err(); err != nil {
		panic(forwarded{err})
	}
}
