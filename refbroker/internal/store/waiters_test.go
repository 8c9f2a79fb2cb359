package store

import (
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// TestWaiters: Complete examines each waiter once, in order.
func TestWaiters(t *testing.T) {
	t.Parallel()

	l := Waiters{TimeoutStatus: FlushDiskTimeout}
	defer l.Stop()

	const n = 1000
	var completed []int
	for i := range n {
		l.Add(int64(i), 0, time.Hour, waitFunc(func(Status) { completed = append(completed, i) }), func() (Status, bool) {
			return PutOK, i%4 == 3
		})
	}

	equal(t, len(completed), n/4)
	completed = completed[:0]

	for _, end := range []int64{n / 2, n} {
		left := int(l.count.Load())
		always := 0
		l.Complete(PutOK, func(w *WaitEntry) bool {
			always++
			return w.End < end
		})
		equal(t, always, left)
	}

	equal(t, len(completed), n*3/4)

	for i, k := range completed {
		equal(t, k, i/3*4+i%3)
	}
}

// TestFatalErrorFailsWaiters: waiters fail at once when any flush fails, not only the log's. The log is not
// flushed afterwards.
func TestFatalErrorFailsWaiters(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		cfg := smallConfig("/store")
		cfg.FlushDiskType = SyncFlush
		s := openWithoutLoops(t, vfstest.NewDisk(1, 0), cfg)
		completed := make(waitFor, 1)
		s.AwaitFlush(s.Append(message("T", 0, "x")).End, completed)
		s.fail(errBroken)
		synctest.Wait()

		select {
		case status := <-completed:
			equal(t, status, FlushDiskTimeout)
		default:
			t.Error("it waits for syncFlushTimeout")
		}
	})
}

type waitFunc func(Status)

func (f waitFunc) Stored(s Status) { f(s) }
