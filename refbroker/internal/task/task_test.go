package task

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPendingNotificationDoesNotBlockTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(*testing.T) { // fails on a deadlock
		s := NewSignal()
		for range 2 {
			s.Arm(true) // by a loop that its ticker wakes
			s.Notify()
		}
	})
}

func TestStopEndsEverySleepAndUntil(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		stop, calls := make(chan struct{}), 0
		ctx, cancel := Until(stop)
		defer cancel()

		if !Sleep(stop, time.Second) || Stopped(stop) || ctx.Err() != nil {
			t.Error("stopped before stop was closed")
		}

		time.AfterFunc(3500*time.Millisecond, func() { close(stop) })
		Every(stop, time.Second, func() { calls++ })
		<-ctx.Done()
		if calls != 3 || Sleep(stop, time.Hour) || !Stopped(stop) {
			t.Errorf("%d calls, want 3; Sleep and Stopped must see the stop", calls)
		}
	})
}

type blockedWaker struct {
	started *atomic.Int32
	release chan struct{}
}

func (w blockedWaker) Wake() {
	w.started.Add(1)
	<-w.release
}

func TestWakeListLimitsItsWorkers(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var l WakeList[blockedWaker]
		w := blockedWaker{new(atomic.Int32), make(chan struct{})}
		for range 20 {
			l.Add(w)
		}

		synctest.Wait()
		if n := w.started.Load(); n != maxWakeWorkers {
			t.Errorf("%d requests run at once", n)
		}

		close(w.release)
		l.Wait()
		if n := w.started.Load(); n != 20 {
			t.Errorf("%d of 20 requests ran", n)
		}
	})
}
