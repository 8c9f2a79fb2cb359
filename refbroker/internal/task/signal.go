package task

import (
	"sync/atomic"
	"time"
)

// Signal wakes the single goroutine that waits on it. While that goroutine is awake, Notify
// costs one atomic load, so a busy append path never enters the kernel for it.
//
// No notification is lost: the waiter marks itself asleep before its last check for work, and the
// notifier publishes its work before it checks for a waiter.
type Signal struct {
	asleep atomic.Bool
	wakeup chan struct{}
}

// NewSignal returns a Signal with no waiter. The zero value is not usable.
func NewSignal() Signal { return Signal{wakeup: make(chan struct{}, 1)} }

// Notify wakes the waiter, if there is one. It never blocks.
func (s *Signal) Notify() {
	if s.asleep.Load() && s.asleep.CompareAndSwap(true, false) {
		Notify(s.wakeup) // may be full: something else woke the waiter before it took the last one
	}
}

// Wait blocks until Notify is called or timeout receives; it returns at once if hasWork reports
// true. It returns false once stop is closed. Either channel may be nil.
func (s *Signal) Wait(hasWork func() bool, stop <-chan struct{}, timeout <-chan time.Time) bool {
	if Stopped(stop) {
		return false
	}

	s.asleep.Store(true)

	if !hasWork() {
		select {
		case <-s.wakeup:
			return true
		case <-stop:
			return false
		case <-timeout:
		}
	}

	if !s.asleep.CompareAndSwap(true, false) {
		<-s.wakeup
	}
	return true
}

// Arm is the alternative to Wait for a loop with a select of its own. It returns the channel on
// which the next Notify arrives; if enabled is false, Notify has no effect until the next Arm.
// A notification before Arm is lost, so the loop needs a ticker as well.
func (s *Signal) Arm(enabled bool) <-chan struct{} {
	s.asleep.Store(enabled)
	return s.wakeup
}

// Armed reports whether Notify would wake a waiter.
func (s *Signal) Armed() bool { return s.asleep.Load() }
