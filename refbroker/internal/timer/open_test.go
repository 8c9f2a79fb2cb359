package timer

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// goldenStop is a time at which the Java broker of testdata had stopped, before
// anything else was due.
func goldenStop(t *testing.T, dir string) int64 {
	f, err := openCheckpointFile(vfs.OS, filepath.Join(dir, "config", "timercheck"))
	if err != nil {
		t.Fatal(err)
	}
	return f.written.LastReadTimeMs + 1000
}

// openGolden opens Java's timer files with the clock *now.
func openGolden(t *testing.T, dir string, s Store, now *int64) *Timer {
	t.Helper()

	set := javaSettings()
	tm, err := Open(Options{Root: dir, Log: testLog(t), Store: s, Settings: func() *Settings { return &set },
		Now: func() time.Time { return time.UnixMilli(*now) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := tm.Close(); err != nil {
			t.Error(err)
		}
	})
	return tm
}

// TestWeOpenJavas delivers what a Java broker was given, from its own files and
// from what is left when some of them are lost.
func TestWeOpenJavas(t *testing.T) {
	t.Parallel()

	remove := func(names ...string) func(t *testing.T, dir string) {
		return func(t *testing.T, dir string) {
			for _, name := range names {
				if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	for _, tc := range []struct {
		name string
		late bool // some come after their time
		lose func(t *testing.T, dir string)
	}{
		{"whole", false, remove()},
		{"no wheel", false, remove("timerwheel")},
		{"wheel of noise", false, func(t *testing.T, dir string) {
			noise := make([]byte, 1<<16)
			for i := range noise {
				noise[i] = byte(i*131 + i>>8)
			}
			const size = wheelSlots * slotSize
			if err := os.WriteFile(filepath.Join(dir, "timerwheel"), bytes.Repeat(noise, size/len(noise)+1)[:size], 0o644); err != nil {
				t.Fatal(err)
			}
		}},
		{"no log", false, remove("timerlog")},
		{"no checkpoint", false, remove("config/timercheck")},
		{"nothing", false, remove("timerwheel", "timerlog", "config")},
		{"log cut", true, func(t *testing.T, dir string) {
			overwrite(t, filepath.Join(dir, "timerlog", fmt.Sprintf("%020d", 1040)), 150, 0)
		}},
		{"log with a wrong byte", true, func(t *testing.T, dir string) {
			overwrite(t, filepath.Join(dir, "timerlog", fmt.Sprintf("%020d", 1040)), 52*3+12, 0x55)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			dir := unpack(t, golden)
			stop := goldenStop(t, dir)
			tc.lose(t, dir)
			s := javaStore(t, dir)
			if err := s.Start(); err != nil {
				t.Fatal(err)
			}

			// The last two, which Java delivered, are in the store and must not be duplicated.
			tm := openGolden(t, dir, s, &stop)
			begin := s.MaxPhysical()

			for range 200 {
				if _, err := tm.enqueue(); err != nil {
					t.Fatal(err)
				}
				if _, err := tm.dequeue(); err != nil {
					t.Fatal(err)
				}
				stop += 1000
				waitDispatch(t, s)
			}

			checkGolden(t, s, begin, tc.late)
			if n := tm.State().Waiting; n != 0 {
				t.Errorf("%d messages still wait", n)
			}
		})
	}
}

// TestDamage opens a timer that was killed and has lost a part of its files, or whose clock
// was set back: what waited is delivered, and nothing comes twice.
func TestDamage(t *testing.T) {
	t.Parallel()

	const unkeyed = "" // its copy cannot be found
	write := func(w *world, path string, b []byte, at int64) {
		f, err := w.disk.Create("store/" + path)
		if err == nil {
			_, err = f.WriteAt(b, at)
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}

	noCheckpoint := func(w *world) { write(w, "config/timercheck", make([]byte, checkpointSize), 0) }
	for _, tc := range []struct {
		name   string
		slots  int // that were used before
		first  string
		late   int   // s from the last flush to the kill
		down   int64 // ms
		damage func(w *world)
	}{
		{"no checkpoint, one was put off", 1, "first", 22, 0, noCheckpoint},
		{"no checkpoint, all slots used", 2 * chunkSlots, "first", 1, 28 * 24 * 3600_000, noCheckpoint},
		{"part of a checkpoint's time", 1, "first", 1, 100_000, func(w *world) {
			write(w, "config/timercheck", be.AppendUint64(nil, uint64(w.now+50_000))[:7], 0)
		}},
		{"part of a slot, no metrics", 1, "first", 1, 0, func(w *world) {
			at := w.now + 4000 // of the message that comes soon
			chunk, offset := w.timer.wheel.index(at)
			write(w, "timerwheel", be.AppendUint64(nil, uint64(at/1000)), int64(chunk*chunkSize+offset))
			write(w, "config/timermetrics", []byte("?"), 0)
			write(w, "config/timermetrics.bak", []byte("?"), 0)
		}},
		{"clock set back", 5, unkeyed, 1, -3000, func(*world) {}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			w := newWorld(t, 1)
			for i := range tc.slots {
				id := fmt.Sprint("used", i)
				if i == 0 {
					id = tc.first
				}
				w.putAt(w.now+1000, id, "")
				w.pass(w.timer)
				w.now += 1000
			}

			for range 3 {
				w.pass(w.timer)
				w.now += 1000
			}

			if err := w.timer.flush(true); err != nil {
				t.Fatal(err)
			}

			w.putAt(w.now+5000, "soon", "")
			w.putAt(w.now+50_000, "far", "")

			for range tc.late {
				w.pass(w.timer)
				w.now += 1000
			}

			w.disk.Kill()
			tc.damage(w)
			w.now += tc.down
			w.open()
			w.drain()
			w.check()
			if n := w.timer.Metrics().Get("T"); n > 0 { // a kill may have lost the last ones
				t.Errorf("%d messages count as waiting", n)
			}
		})
	}
}

// TestPrecisionChanges reopens a timer with another precision. Each message is delivered once, and on time.
func TestPrecisionChanges(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct{ before, after, down int64 }{
		{100, 1000, 0}, {100, 200, 500}, {1000, 100, 0}, {200, 100, 27_000}, {1000, 500, 100_000},
	} {
		t.Run(fmt.Sprintf("%d to %d after %d ms", tc.before, tc.after, tc.down), func(t *testing.T) {
			t.Parallel()

			w := newWorld(t, 1)
			w.set.TimerRollWindowSlot = 200 // the wheel of 256 has less at a finer precision
			w.reopen(tc.before)
			var want []string
			send := func(precision int64) {
				for delay := int64(50_000); delay > 1000; delay -= 400 {
					want = append(want, fmt.Sprint(len(want)))
					w.putAt((w.now+delay)/precision*precision, want[len(want)-1], "")
				}
			}

			send(tc.before)

			for w.timer.State().QueueBehind > 0 {
				w.pass(w.timer)
			}

			w.now += tc.down
			w.reopen(tc.after)
			w.disk.Crash() // before anything of it is flushed
			w.open()
			send(tc.after)

			again := w.now
			for ; w.now < again+55_000; w.now += 100 {
				w.pass(w.timer)
				if err := w.timer.flush(false); err != nil { // no slot is used again before
					t.Fatal(err)
				}
			}

			got := w.bodies()
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("delivered %q\nwant %q", got, want)
			}

			for i := range w.store.records {
				m := &w.store.records[i].m
				out, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs)
				due, err := strconv.ParseInt(out, 10, 64)
				if at := m.StoreTimestamp; err != nil || (m.Topic != Topic && (at < due+100 || at > max(due, again)+tc.after+100)) {
					t.Errorf("%s, for %d, came at %d (%v)", m.Body, due-start, at-start, err)
				}
			}
		})
	}
}

// reopen ends the timer cleanly and begins with another precision.
func (w *world) reopen(precision int64) {
	if err := w.timer.Close(); err != nil {
		w.t.Fatal(err)
	}
	w.set.TimerPrecisionMs = precision
	w.open()
}

func waitDispatch(t *testing.T, s *store.Store) {
	t.Helper()
	eventually.True(t, "everything is dispatched", func() bool { return s.Stats().Dispatched >= s.MaxPhysical() })
}

// overwrite replaces a byte of a file, or, with zero, all from it on.
func overwrite(t *testing.T, path string, at int, with byte) {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	b[at] = with
	if with == 0 {
		clear(b[at:])
	}
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
}

// checkGolden checks that every message is delivered once, except those that
// others delete, and those after begin in the order of their times unless late.
func checkGolden(t *testing.T, s *store.Store, begin int64, late bool) {
	t.Helper()

	var want []string
	for i := range goldenMessages {
		if i != 2 && i%20 != 9 { // the others that are to be deleted have another slot
			want = append(want, fmt.Sprint("message ", i))
		}
	}

	var got []string
	var before int64
	for at, n := int64(0), 0; at < s.MaxPhysical(); at += int64(n) {
		var m protocol.Message
		err := s.Lookup(at, func(b []byte) (err error) {
			n, err = protocol.DecodeMessage(slices.Clone(b), &m)
			return err
		})
		if err != nil {
			n = int(65536 - at%65536) // the rest of a file
			continue
		}
		if !strings.HasPrefix(m.Topic, "T") || strings.Contains(m.Topic, "_") {
			continue
		}

		got = append(got, string(m.Body))
		value, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs)
		out, err := strconv.ParseInt(value, 10, 64)
		if err != nil || (at >= begin && out < before && !late) {
			t.Errorf("%s is for %d (%v), the one before it for %d", m.Body, out, err, before)
		}
		if at >= begin {
			before = out
		}
	}

	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("delivered %q\nwant %q", got, want)
	}
}

// TestClockIsSetBack: after the clock was set back, messages are not delivered before their
// time, and those that were delivered already do not come once more, after a restart either.
func TestClockIsSetBack(t *testing.T) {
	t.Parallel()

	for i, downtime := range []int64{0, 0, 40_000, 40_000} {
		w := newWorld(t, 1)
		flushed := i%2 == 1

		seconds := func(n int) {
			for range n {
				w.pass(w.timer)
				w.now += 1000
			}
		}

		flush := func() {
			if err := w.timer.flush(false); err != nil {
				t.Fatal(err)
			}
		}

		w.putAt(w.now+5000, "a", "")
		seconds(10)
		flush()
		w.now -= 60_000
		seconds(1)
		w.putAt(w.now+30_000, "b", "")
		w.putAt(w.now+80_000, "c", "")
		seconds(1)
		if flushed {
			flush()
		}

		w.disk.Kill()
		w.now += downtime
		w.open()
		seconds(100)
		if got := strings.Join(w.bodies(), " "); got != "a b c" {
			t.Errorf("delivered %s", got)
		}

		w.check()
	}
}

// TestClockIsSetBackBeforeEnqueue: a message arrives for a closed slot before the dequeue loop has seen the step.
func TestClockIsSetBackBeforeEnqueue(t *testing.T) {
	t.Parallel()

	for _, step := range []int64{1000, 60_000} {
		w := newWorld(t, 1)
		w.now += step
		w.pass(w.timer)
		w.now = start
		w.putAt(start, "m", "")
		w.drain()
		w.check()
	}
}
