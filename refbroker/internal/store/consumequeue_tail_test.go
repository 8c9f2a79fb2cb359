package store

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// putEach appends n messages to queue 0 of T, and dispatches each in its own round. It returns their bodies.
func (s *testStore) putEach(n int) (bodies []string) {
	for range n {
		body := fmt.Sprint("m", s.MaxOffset("T", 0))
		s.put(message("T", 0, body))
		s.dispatcher.drain(context.Background())
		bodies = append(bodies, body)
	}
	return bodies
}

func isQueueWrite(op vfstest.Op, path string) bool {
	return op == vfstest.OpWrite && strings.Contains(path, "/consumequeue/")
}

// TestTailSavesWrites: units are written when they reach a new page or exceed the queue's share of memory. They can
// be read meanwhile, and survive a kill.
func TestTailSavesWrites(t *testing.T) {
	t.Parallel()

	for queues, want := range map[int64]int{1: 3, 100_000: 75, 1_000_000: 300} {
		disk := vfstest.NewDisk(1, 0)
		cfg := smallConfig("/store")
		writes := 0
		cfg.MappedFileSizeConsumeQueue = 1000 * cqUnitSize

		s := openWithoutLoops(t, vfstest.Inject(disk, func(op vfstest.Op, path string) error {
			if isQueueWrite(op, path) {
				writes++
			}
			return nil
		}), cfg)

		s.ReserveQueue("T", 0)
		s.queues.count.Store(queues)
		bodies := s.putEach(300)
		if q := s.queues.find("T", 0); writes > want+1 || int64(cap(q.tail.units))*queues > tailBudget {
			t.Errorf("%d queues: %d writes, want %d; the tail has %d bytes", queues, writes, want, cap(q.tail.units))
		}

		equal(t, s.bodies("T", 0, 0), bodies)
		disk.Kill()
		equal(t, openWithoutLoops(t, disk, cfg).bodies("T", 0, 0), bodies)
	}
}

// TestCheckpointWaitsForTail: a tail that cannot be written holds the checkpoint back, and is not fatal.
func TestCheckpointWaitsForTail(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	broken := false
	s := openWithoutLoops(t, vfstest.Inject(disk, func(op vfstest.Op, path string) error {
		if broken && isQueueWrite(op, path) {
			return syscall.EIO
		}
		return nil
	}), cfg)

	bodies := s.putEach(10)
	s.flushQueues(false) // must not count the tail as synced

	for range 300 {
		s.put(message("other", 0, "so that recovery starts in a later segment"))
	}

	s.dispatcher.drain(context.Background())
	broken = true
	s.allDurable()
	equal(t, s.checkpoint.current().queueOffset, 0)
	must(t, s.CheckWritable())
	broken = false
	s.allDurable()
	equal(t, s.checkpoint.current().queueOffset, s.MaxPhysical())
	disk.CrashHard()
	equal(t, openWithoutLoops(t, disk, cfg).bodies("T", 0, 0), bodies)
}

// TestTailIsWrittenBeforeExpiry: a kill must not make a queue reuse the offsets of expired messages.
func TestTailIsWrittenBeforeExpiry(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	s := openWithoutLoops(t, disk, cfg)
	s.putEach(10)

	for s.MaxPhysical() < s.LogFileSize() {
		s.put(message("other", 0, "filler"))
	}

	s.dispatcher.drain(context.Background())
	must(t, s.cleaner.removeOldestSegment("test"))
	disk.Kill()
	equal(t, openWithoutLoops(t, disk, cfg).MaxOffset("T", 0), 10)
}

// TestTruncateInTail: truncated units are neither read nor written later.
func TestTruncateInTail(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	s := openWithoutLoops(t, disk, cfg)
	bodies := s.putEach(5)
	end := s.MaxPhysical()
	s.putEach(5)
	must(t, s.BecomeSlave())
	must(t, s.Truncate(end))
	must(t, s.BecomeMaster(t.Context(), func(int64) error { return nil }))
	s.put(message("other", 0, "moves the next records"))
	bodies = append(bodies, s.putEach(2)...)
	equal(t, s.bodies("T", 0, 0), bodies)
	must(t, s.Close())
	equal(t, openWithoutLoops(t, disk, cfg).bodies("T", 0, 0), bodies)
}
