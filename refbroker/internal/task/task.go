// Package task has the small concurrency tools that the nodes' background loops share: tickers
// and sleeps that end with a stop channel, wakeups, and a worker list for parked requests.
//
// A stop channel is only ever closed, never sent to. A nil stop channel never stops. The closest
// Java counterpart is ServiceThread, with its waitForRunning and wakeup.
package task

import (
	"context"
	"time"
)

// Every calls f once per interval and returns when stop is closed. The first call comes after
// one interval. Calls do not overlap; ticks that pass while f runs are coalesced.
func Every(stop <-chan struct{}, interval time.Duration, f func()) {
	t := time.NewTicker(interval)
	defer t.Stop()

	for {
		select {
		case <-stop:
			return
		case <-t.C:
			f()
		}
	}
}

// Sleep waits for d and reports true, or reports false as soon as stop is closed.
func Sleep(stop <-chan struct{}, d time.Duration) bool {
	if d <= 0 {
		return !Stopped(stop)
	}

	select {
	case <-stop:
		return false
	case <-time.After(d):
		return true
	}
}

// Stopped reports whether stop is closed. It does not block.
func Stopped(stop <-chan struct{}) bool {
	select {
	case <-stop:
		return true
	default:
		return false
	}
}

// Until returns a context that is canceled when stop is closed. The caller must call the cancel
// function, which releases a goroutine.
func Until(stop <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Notify sends to wakeup, a channel of capacity 1, unless a notification is already pending.
// It never blocks.
func Notify(wakeup chan<- struct{}) {
	select {
	case wakeup <- struct{}{}:
	default:
	}
}
