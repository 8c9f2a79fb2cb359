package main

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
)

// interrupts turns signals into the cancellation of contexts, once listen has been called. Until then
// signals have their default effect.
type interrupts struct {
	s           *state
	ctx         context.Context // canceled by the first signal: stop cleanly
	abort       context.Context // canceled by the second Ctrl-C: stop immediately
	cancel      context.CancelCauseFunc
	cancelAbort context.CancelFunc
	loadEnded   context.Context // canceled by a signal that endsLoad takes, which then does not count as the first
	endLoad     context.CancelFunc
	drilling    atomic.Bool // the load of a drill is running
	observing   atomic.Bool // a run that only observes has begun
	released    chan struct{}
	unlisten    func()

	mu      sync.Mutex
	note    func(i18n.Message) // acknowledges signals to the user
	cleanup func()             // see BeforeExit; may be nil
}

// abortTimeout is how long an abort may take before the process exits anyway. The nodes die with it.
const abortTimeout = 3 * time.Second

func (s *state) newInterrupts(parent context.Context) *interrupts {
	i := &interrupts{s: s, note: s.note, released: make(chan struct{}), unlisten: func() {}}
	i.ctx, i.cancel = context.WithCancelCause(parent)
	i.abort, i.cancelAbort = context.WithCancel(context.WithoutCancel(parent))
	i.loadEnded, i.endLoad = context.WithCancel(context.WithoutCancel(parent))
	return i
}

// release stops listening and cancels both contexts. It must be called once.
func (i *interrupts) release() {
	i.unlisten()
	close(i.released)
	i.cancel(nil)
	i.cancelAbort()
}

// listen handles signals until release is called. It returns the context that the first one cancels.
func (i *interrupts) listen() context.Context {
	signals, unlisten := i.s.signals()
	i.unlisten = unlisten

	go func() {
		if !i.awaitStop(signals) || !awaitSecondInterrupt(signals, i.released) {
			return
		}

		i.cancelAbort()
		i.runCleanup(signals)

		select {
		case <-i.released:
		case <-time.After(abortTimeout):
			i.s.exit(exitFailed)
		}
	}()
	return i.ctx
}

// awaitStop handles signals until one cancels i.ctx. It returns false if release is called first.
func (i *interrupts) awaitStop(signals <-chan os.Signal) bool {
	for {
		select {
		case sig := <-signals:
			if i.endsLoad(sig) {
				continue
			}
			i.cancel(i18n.CodedErrorf("signal", "interrupted by %s", signalName(sig)))
			i.acknowledge(i18n.Sprintf("Stopping: what was measured is kept. Ctrl-C again stops at once."))
			return true
		case <-i.released:
			return false
		}
	}
}

// endsLoad ends a drill's load or an observation if a signal asks for that, and reports whether it does.
func (i *interrupts) endsLoad(sig os.Signal) bool {
	isObserving := i.observing.Load()
	asksToEnd := sig == os.Interrupt || sig == syscall.SIGTERM

	switch {
	case !asksToEnd, !isObserving && !i.drilling.Load():
		return false
	case i.loadEnded.Err() != nil:
		return sig == syscall.SIGTERM // timeout(1) sends it twice
	case isObserving:
		i.endLoad()
		i.acknowledge(i18n.Sprintf("The observation ends. Ctrl-C now stops the run without a verdict."))
	case sig == os.Interrupt:
		i.endLoad()
		i.acknowledge(i18n.Sprintf("The load ends, and the consumers drain. Ctrl-C again stops the run without a verdict."))
	default:
		i.endLoad()
		i.acknowledge(i18n.Sprintf("The load ends, and the consumers drain. Ctrl-C now stops the run without a verdict."))
	}
	return true
}

// awaitSecondInterrupt waits for a second Ctrl-C, and returns false if done is closed first. Other signals do
// not count, because they arrive twice by themselves: SIGHUP from both the shell and the kernel, and SIGTERM
// from timeout(1).
func awaitSecondInterrupt(signals <-chan os.Signal, done <-chan struct{}) bool {
	for {
		select {
		case sig := <-signals:
			if sig == os.Interrupt {
				return true
			}
		case <-done:
			return false
		}
	}
}

// LoadEnded implements runner.Interrupts.
func (i *interrupts) LoadEnded() <-chan struct{} { return i.loadEnded.Done() }

// AbortContext implements runner.Interrupts.
func (i *interrupts) AbortContext() context.Context { return i.abort }

// BeforeExit registers a cleanup that an abort waits for. It may take long, and must be idempotent. A third
// Ctrl-C ends the wait.
func (i *interrupts) BeforeExit(last func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.cleanup = last
}

// runCleanup runs the registered cleanup, and returns when it is done or at the next Ctrl-C.
func (i *interrupts) runCleanup(signals <-chan os.Signal) {
	i.mu.Lock()
	last := i.cleanup
	i.mu.Unlock()

	if last == nil {
		return
	}

	over := make(chan struct{})
	go func() {
		last()
		close(over)
	}()

	select {
	case <-over:
		return
	case <-time.After(abortTimeout):
		i.acknowledge(i18n.Sprintf(
			"The faults of your nodes are being undone, which may take minutes. Ctrl-C again leaves the nodes as they are."))
	}

	awaitSecondInterrupt(signals, over)
}

// setNote sets where signals are acknowledged.
func (i *interrupts) setNote(note func(i18n.Message)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.note = note
}

func (i *interrupts) acknowledge(text i18n.Message) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.note(text)
}

func signalName(sig os.Signal) i18n.Message {
	switch sig {
	case os.Interrupt:
		return i18n.Plain("Ctrl-C")
	case syscall.SIGTERM:
		return i18n.Plain("SIGTERM")
	case syscall.SIGHUP:
		return i18n.Sprintf("SIGHUP: the terminal was closed")
	}

	return i18n.Plain(sig.String())
}
