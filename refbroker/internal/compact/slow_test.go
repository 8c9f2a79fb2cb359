//go:build e2e

package compact

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// TestJavaStopsWhileItReplacesFiles: wherever a Java broker stopped, the log has each key's newest value and
// accepts more, even after a power loss during Open.
func TestJavaStopsWhileItReplacesFiles(t *testing.T) {
	t.Parallel()

	for _, reader := range []bool{false, true} {
		for steps, done := 0, false; !done; steps++ {
			var disk *vfstest.Disk
			disk, done = stoppedJava(t, steps, reader)
			for k := int64(0); ; k += 7 * int64(stride()) {
				crashed := disk.Clone()
				crashed.DieAfter(k)
				_, _ = Open(small(crashed), slog.New(slog.DiscardHandler))
				opened := !crashed.Down()
				crashed.Crash()
				checkAndAppend(t, crashed)
				if opened {
					break
				}
			}

			checkAndAppend(t, disk)
			if t.Failed() {
				t.Fatalf("after %d steps, with a reader: %t", steps, reader)
			}
		}
	}
}

// TestDamageAnywhere changes some bytes of any file. The log opens or says why not, and serves
// nothing but its messages, without the two or three that are damaged.
func TestDamageAnywhere(t *testing.T) {
	t.Parallel()

	whole := vfstest.NewDisk(1, 0)
	if err := fill(open(t, whole), 60); err != nil {
		t.Fatal(err)
	}

	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)

	random := rand.New(rand.NewPCG(seed, 0))
	for range 2000 / stride() {
		disk := whole.Clone()
		files := disk.Files()
		name := slices.Sorted(maps.Keys(files))[random.IntN(len(files))]
		file, err := disk.Open(name)
		if err != nil {
			t.Fatal(err)
		}

		junk := make([]byte, 1+random.IntN(60))
		for i := range junk {
			junk[i] = []byte{0, 0xFF, byte(random.Uint32())}[random.IntN(3)]
		}

		if _, err := file.WriteAt(junk, random.Int64N(int64(len(files[name])-len(junk)))); err != nil {
			t.Fatal(err)
		}

		l, err := Open(small(disk), slog.New(slog.DiscardHandler))
		if errors.Is(err, ErrFiles) {
			continue
		}

		count := 0
		if err == nil {
			_, count, err = replay(l)
		}
		if err == nil && count < 57 {
			err = fmt.Errorf("%d messages are left of 60", count)
		}
		if err == nil {
			_, err = l.Compact(context.Background(), -1)
		}
		if err == nil {
			_, _, err = replay(l)
		}
		if err != nil {
			t.Fatalf("%s, %x: %v", name, junk, err)
		}
	}
}
