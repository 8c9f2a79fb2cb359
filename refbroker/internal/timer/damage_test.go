package timer

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// stoppedWorld returns a closed or killed timer with several log files and messages in every state.
func stoppedWorld(t *testing.T, seed uint64) *world {
	w := newWorld(t, seed)
	for i := range 50 {
		w.put()
		w.pass(w.timer)
		w.now += 200
		if i == 40 {
			if err := w.timer.flush(false); err != nil {
				t.Fatal(err)
			}
		}
	}

	if seed%2 == 0 {
		w.disk.Kill()
	} else if err := w.timer.Close(); err != nil {
		t.Fatal(err)
	}

	return w
}

// TestOneDamagedFile flips a bit in a used part of one file, truncates it or deletes it. Every message is still
// delivered, and not early, even if the first start after the damage is killed at once.
func TestOneDamagedFile(t *testing.T) {
	t.Parallel()

	for seed := range 4 * crashSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()

			w := stoppedWorld(t, seed)
			files := w.disk.Files()
			paths := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(p string) bool { return strings.Contains(p, "metrics") })
			path := paths[w.r.IntN(len(paths))]
			content := bytes.Clone(files[path])
			at := w.r.IntN(len(content))
			for content[at] == 0 && content[at^7] == 0 && w.r.IntN(1000) > 0 {
				at = w.r.IntN(len(content))
			}

			switch w.r.IntN(4) {
			case 0:
				content = nil
			case 1:
				content = content[:at]
			default:
				content[at] ^= 1 << w.r.IntN(8)
			}

			t.Logf("%s is damaged at %d, and has %d bytes", path, at, len(content))
			if err := vfstest.Replace(w.disk, path, content); err != nil {
				t.Fatal(err)
			}

			w.open()
			if w.r.IntN(2) == 0 {
				w.disk.Kill()
				w.open()
			}

			w.drain()
			w.check()
		})
	}
}

// TestDamagedCheckpoint: no flipped bit changes the checkpoint, and Java's progress is not taken for damage.
func TestDamagedCheckpoint(t *testing.T) {
	t.Parallel()

	want := Checkpoint{LastReadTimeMs: start, LastTimerLogFlushPos: 520, LastTimerQueueOffset: 10, MasterTimerQueueOffset: 10}
	b := encodeCheckpointFile(want)
	for _, damaged := range vfstest.Damaged(b) {
		if len(damaged) < len(b) {
			continue
		}
		if got, err := decodeCheckpointFile(damaged); got != want || err != nil {
			t.Fatalf("% x: %+v, %v", damaged, got, err)
		}
	}

	want.LastReadTimeMs += 1000
	want.DataVersion.Next(0, start)
	want.Append(b[:0])
	if got, err := decodeCheckpointFile(b); got != want || err != nil {
		t.Errorf("after Java: %+v, %v", got, err)
	}
}

// TestRecordsUnderRepair: the timer starts while the store cannot read its records, and skips none of them.
func TestRecordsUnderRepair(t *testing.T) {
	t.Parallel()

	for seed := range uint64(2) {
		w := stoppedWorld(t, seed)
		w.put()
		w.store.unreadable = fmt.Errorf("under repair: %w", protocol.ErrBadRecord)
		w.open()
		w.now += 30_000
		if _, err := w.timer.enqueue(); err == nil {
			t.Error("enqueue did not fail")
		}
		if _, err := w.timer.dequeue(); err == nil {
			t.Error("dequeue did not fail")
		}

		w.store.unreadable = nil
		w.drain()
		w.check()
	}
}
