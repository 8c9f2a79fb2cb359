// Package clock provides the time of a run, and waits for times and phases within the run.
package clock

import (
	"context"
	"time"
)

// Clock is a run's source of time.
type Clock interface {
	Now() time.Time
	Since(t time.Time) time.Duration // takes half as long as Now
	// SleepUntil returns at t or just after it, or soon after done is closed.
	SleepUntil(t time.Time, done <-chan struct{})
}

// kernelSleep is the last part of a sleep, which is left to the kernel: Go's own timers fire up to a millisecond late.
const kernelSleep = 3 * time.Millisecond

// Precise is the real clock. On a quiet Linux machine its sleeps end within tens of microseconds of their
// deadline.
type Precise struct{}

// Now implements Clock.
func (Precise) Now() time.Time { return time.Now() }

// Since implements Clock.
func (Precise) Since(t time.Time) time.Duration { return time.Since(t) }

// SleepUntil implements Clock.
func (Precise) SleepUntil(t time.Time, done <-chan struct{}) {
	if d := time.Until(t) - kernelSleep; d > 0 && !Sleep(d, done) {
		return
	}
	if d := time.Until(t); d > 0 {
		nanosleep(d)
	}
}

// Sleep waits for d on an ordinary timer. It returns false if done is closed first.
func Sleep(d time.Duration, done <-chan struct{}) bool {
	// A timer that is already due fires in the calling goroutine. Go 1.26's race detector can crash if several goroutines of
	// a synctest bubble do that at once, because they share one race context.
	if d <= 0 {
		return !IsClosed(done)
	}

	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-done:
		return false
	}
}

// AwaitOffset waits on an ordinary timer until offset has passed since began. It returns the cause if ctx has ended.
func AwaitOffset(ctx context.Context, began time.Time, offset time.Duration) error {
	if remaining := offset - time.Since(began); remaining > 0 {
		Sleep(remaining, ctx.Done())
	}
	return context.Cause(ctx)
}

// Repeat calls f at once and then at each interval, until ctx ends.
func Repeat(ctx context.Context, interval time.Duration, f func(context.Context)) {
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for ctx.Err() == nil {
		f(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// IsClosed reports whether c is closed, without waiting.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
