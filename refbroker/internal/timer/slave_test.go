package timer

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// truncate truncates the timer and then the commit log, as a slave does.
func (w *world) truncate(end int64) {
	if err := w.timer.Truncate(end); err != nil {
		w.t.Fatal(err)
	}
	w.store.lose(end)
}

// follow gives the timer a master's checkpoint.
func (w *world) follow(master Checkpoint) {
	w.t.Helper()
	if err := w.timer.SyncCheckpoint(master); err != nil {
		w.t.Fatal(err)
	}
}

// promoteAndCheck makes the timer the master, lets it deliver everything, and checks the deliveries.
func (w *world) promoteAndCheck() {
	w.t.Helper()
	if err := w.timer.BecomeMaster(); err != nil {
		w.t.Fatal(err)
	}
	w.drain()
	w.check()
}

// TestRollOnSlave has a slave take over from a master whose message is further
// away than the window: it is delivered once, whenever the slave read it.
func TestRollOnSlave(t *testing.T) {
	t.Parallel()

	const out, rolled = 30_000, 20_000 // ms after the start
	for _, tc := range []struct {
		name        string
		joins, dies int64 // ms after the start: the slave begins to follow, and leads
	}{
		{"reads it at once", 0, rolled - 1000},
		{"reads it late", 5000, rolled - 1000},
		{"reads it late, master rolled it", 5000, rolled + 4000},
		{"joins after it was rolled", rolled + 3000, rolled + 4000},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			w := newWorld(t, 1)
			w.putAt(start+out, "m", "")
			master := w.timer
			w.disk = vfstest.NewDisk(2, 0)
			w.open()
			slave := w.timer
			slave.Pause()

			for ; w.now < start+tc.dies; w.now += 1000 {
				w.pass(master)
				if w.now < start+tc.joins {
					continue
				}
				if err := slave.SyncCheckpoint(master.Progress()); err != nil {
					t.Fatal(err)
				}
				w.pass(slave)
			}

			if err := slave.BecomeMaster(); err != nil {
				t.Fatal(err)
			}

			w.drain()
			w.check()
		})
	}
}

// TestTruncated: a former master whose last messages were replaced by its successor's knows exactly the new
// ones when it is master again.
func TestTruncated(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"b", "longer "} { // b1 stands where a1 did
		w := newWorld(t, 1)
		w.putAt(start+18_000, "a0", "")
		common := w.store.end

		for i := range 5 {
			w.putAt(start+10_000, fmt.Sprint("a", i+1), "")
		}

		w.pass(w.timer)
		if err := w.timer.flush(false); err != nil {
			t.Fatal(err)
		}

		w.truncate(common)

		for i := range 8 {
			w.putAt(start+15_000, fmt.Sprint(name, i+1), "")
		}

		w.follow(Checkpoint{LastReadTimeMs: start, MasterTimerQueueOffset: 9})
		w.pass(w.timer)
		w.promoteAndCheck()
	}
}

// TestBecomeMasterDuringEnqueue: a slave becomes master between reading an overdue message and placing it. It must
// deliver that message, because its master has not.
func TestBecomeMasterDuringEnqueue(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.timer.Pause()
	w.putAt(start+3000, "m", "")
	w.follow(Checkpoint{LastReadTimeMs: start, MasterTimerQueueOffset: 1})
	w.now = start + 10_000

	w.store.looked = func() {
		if err := w.timer.BecomeMaster(); err != nil {
			t.Error(err)
		}
	}

	w.drain()
	w.check()
}

// TestHandOver: a master follows a successor that starts slightly behind it, and becomes master again, without
// scanning the timer log. What the successor left undelivered is delivered, even after a truncation.
func TestHandOver(t *testing.T) {
	t.Parallel()

	for _, cut := range []bool{false, true} {
		w := newWorld(t, 1)
		for i := range 30 { // in several files
			w.putAt(start+int64(i%10)*1000, fmt.Sprint("m", i), "")
		}

		for range 5 {
			w.pass(w.timer)
			w.now += 1000
		}

		before := w.store.end
		successor := w.timer.Progress()

		for range 3 {
			w.pass(w.timer)
			w.now += 1000
		}

		if err := w.timer.flush(false); err != nil {
			t.Fatal(err)
		}
		if cut {
			w.truncate(before)
		}

		w.timer.Pause()
		changes := w.disk.Operations()
		w.follow(successor)
		if err := w.timer.BecomeMaster(); err != nil {
			t.Fatal(err)
		}
		if n := w.disk.Operations() - changes; n > 0 { // as for a truncation
			t.Errorf("the disk had %d changes", n)
		}

		w.drain()
		w.check()
	}
}

// TestSuccessorBehindInTopic: a successor has passed the slot of a message, but has not enqueued the message yet.
func TestSuccessorBehindInTopic(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.putAt(start+1000, "m", "")
	w.pass(w.timer)
	w.timer.Pause()
	w.now = start + 5000
	if err := errors.Join(w.timer.SyncCheckpoint(Checkpoint{LastReadTimeMs: w.now}), w.timer.BecomeMaster()); err != nil {
		t.Fatal(err)
	}

	w.drain()
	w.check()
}

// TestRewind: a delivery is truncated, and the broker is elected again before it has synced with its successor.
func TestRewind(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.putAt(start+1000, "m", "")
	w.pass(w.timer)
	before := w.store.end
	successor := w.timer.Progress()
	w.now = start + 5000
	w.pass(w.timer)
	w.timer.Pause()
	if err := w.timer.Rewind(successor); err != nil {
		t.Fatal(err)
	}

	w.truncate(before)
	w.promoteAndCheck()
}

// TestRewindBehindInTopic: a delivery is truncated, and the successor has passed its slot without the message.
func TestRewindBehindInTopic(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.putAt(start+1000, "m", "")
	w.pass(w.timer)
	before := w.store.end
	w.now = start + 5000
	w.pass(w.timer)
	w.timer.Pause()
	if err := w.timer.Rewind(Checkpoint{LastReadTimeMs: w.now}); err != nil {
		t.Fatal(err)
	}

	w.truncate(before)
	w.promoteAndCheck()
}

// TestLateSlave: a slave reads a message after the master has delivered it, and then follows one that has not.
func TestLateSlave(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.timer.Pause()
	w.putAt(start+1000, "m", "")

	w.now = start + 5000
	for _, read := range []int64{w.now, start} {
		w.follow(Checkpoint{LastReadTimeMs: read, MasterTimerQueueOffset: 1})
		w.pass(w.timer)
	}

	w.promoteAndCheck()
}

// TestFailedRebuild: a slave cannot rebuild its slots for a master that is behind, and is then elected.
func TestFailedRebuild(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.putAt(start+10_000, "m", "")
	w.pass(w.timer)
	if err := w.timer.Close(); err != nil {
		t.Fatal(err)
	}

	w.open()
	w.timer.Pause()
	w.diskErr = syscall.EIO
	if err := w.timer.SyncCheckpoint(Checkpoint{LastReadTimeMs: start - 1000, MasterTimerQueueOffset: 1}); !errors.Is(err,
		syscall.EIO) {
		t.Fatal(err)
	}

	w.diskErr = nil
	if err := errors.Join(w.timer.BecomeMaster(), w.timer.flush(false)); err != nil {
		t.Fatal(err)
	}

	w.drain()
	w.check()
}

// TestSlotOfFormerTerm: a master is deposed in the middle of a slot, and resumes from an earlier slot before
// its dequeue loop notices. It must deliver what its successor did not.
func TestSlotOfFormerTerm(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1)
	w.putAt(start+1000, "early", "")
	w.putAt(start+3000, "late", "")
	w.pass(w.timer)
	before := w.store.end
	successor := w.timer.Progress()
	w.now = start + 2000
	w.pass(w.timer)
	w.now = start + 4000
	w.store.late = 1
	w.store.deposed = w.timer.Pause
	if _, err := w.timer.dequeue(); !errors.Is(err, errNotReplicated) {
		t.Fatal(err)
	}

	w.truncate(before)
	w.follow(successor)
	w.promoteAndCheck()
}

// TestRestartBeforeDispatch: under controllers, a restarted store puts the unconfirmed end of its log
// into the queues only later. The timer must not add those messages to their slots a second time.
func TestRestartBeforeDispatch(t *testing.T) {
	t.Parallel()

	for _, undispatched := range []int{2, 3} {
		w := newWorld(t, 1)
		for i := range 3 {
			w.putAt(start+10_000, fmt.Sprint("m", i), "")
		}

		w.pass(w.timer)
		if err := w.timer.flush(true); err != nil {
			t.Fatal(err)
		}

		w.disk.Kill()
		w.store.undispatched = undispatched
		w.open()
		w.store.undispatched = 0
		w.drain()
		w.check()
	}
}
