package clock

import (
	"sync"
	"testing"
	"testing/synctest"
)

// With a timer for each of these sleeps, the race detector can crash.
func TestSleepWithoutDuration(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		closed := make(chan struct{})
		close(closed)

		var sleepers sync.WaitGroup
		for range 8 {
			sleepers.Go(func() {
				for range 20_000 {
					if !Sleep(0, nil) {
						t.Error("a sleep was canceled without a cause")
						return
					}
				}

				if Sleep(0, closed) {
					t.Error("a sleep was not canceled")
				}
			})
		}
		sleepers.Wait()
	})
}
