package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// Regression tests for bugs that TestCrashSeeds found. The seeds themselves are useless, because any change in
// the store's disk operations changes their course.

// TestStartThatFailed: what a killed process left in the page cache is durable once the
// store was opened and closed, even if it could not be started in between.
func TestStartThatFailed(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	s := openWithoutLoops(t, disk, cfg)
	for range 30 { // the log has several files
		s.put(message("T", 0, strings.Repeat("x", 1000)))
	}

	disk.Kill()
	opened, err := Open(cfg, crashOptions(disk))
	must(t, err)
	must(t, opened.Close())
	disk.CrashHard()
	equal(t, openWithoutLoops(t, disk, cfg).MaxOffset("T", 0), 30)
}

// TestTornFirstEntryOfAnIndexFile: the entry is checked against the previous file, and rebuilt.
func TestTornFirstEntryOfAnIndexFile(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	cfg.MaxIndexNum = 50

	s := openWithoutLoops(t, disk, cfg)
	for i := range 60 {
		s.put(message("T", 0, fmt.Sprint("m", i), protocol.PropKeys, fmt.Sprint("k", i)))
	}

	s.allDurable()
	second := s.index.Files()[1]
	disk.Kill()
	f, err := disk.Open(second.Path)
	must(t, err)
	_, err = f.WriteAt(make([]byte, 8), firstIndexEntry(cfg)+4) // where its record is
	must(t, errors.Join(err, f.Close()))

	s = openWithoutLoops(t, disk, cfg)
	for i := range 60 {
		equal(t, s.byKey("T", fmt.Sprint("k", i)), []string{fmt.Sprint("m", i)})
	}
}

// TestClockIsSetBackWhereAFileBegins: the first record of the file is older than what is
// durable, but that does not make all records before it durable.
func TestClockIsSetBackWhereAFileBegins(t *testing.T) {
	t.Parallel()

	now := time.Now()
	disk := vfstest.NewDisk(1, 0)
	s := clocked(t, disk, false, now)
	m := message("T", 0, "x")
	s.put(m)
	s.allDurable()

	for s.MaxPhysical()+int64(m.StoreSize)+blankSize <= s.LogFileSize() {
		s.put(message("T", 0, "x"))
	}

	s.log.clock = func() time.Time { return now.Add(-time.Hour) }
	s.put(message("T", 0, "x"), message("T", 0, "x"))
	s.dispatcher.drain(context.Background())
	must(t, s.log.sync(s.MaxPhysical())) // as a background write-back may
	want := s.MaxOffset("T", 0)
	disk.CrashHard()
	equal(t, clocked(t, disk, false, now).MaxOffset("T", 0), want)
}

// TestCheckpointInThePageCache: a checkpoint that a killed process lowered but did not sync is written again.
func TestCheckpointInThePageCache(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	open := func() *checkpoint {
		c, err := openCheckpoint(disk, "/checkpoint")
		must(t, err)
		return c
	}

	c := open()
	c.data.logOffset = 200
	c.data.queueOffset = 200
	must(t, errors.Join(c.write(), disk.SyncDir("/")))
	c.data.queueOffset = 100
	_, err := c.files[1].WriteAt(c.data.encode(), 0)
	must(t, err)
	disk.Kill()
	must(t, open().write())
	disk.CrashHard()
	equal(t, open().data.queueOffset, 100)
}

// TestQueueFileAfterAFailedSync: a power loss may keep the file and lose the previous one, or its length. The
// store still opens, and rebuilds the units.
func TestQueueFileAfterAFailedSync(t *testing.T) {
	t.Parallel()

	for _, unasked := range []bool{true, false} { // the system made the file durable, but not its name
		empty := 0
		for seed := uint64(0); seed < 120; seed += stride {
			disk := vfstest.NewDisk(seed, 0)
			cfg := smallConfig("/store")
			cfg.EnableConsumeQueueExt = seed%2 == 0
			cfg.MappedFileSizeConsumeQueueExt = 1000
			second := "/store/consumequeue/T/0/" + fileName(cfg.MappedFileSizeConsumeQueue)
			failed := false
			s := openWithoutLoops(t, vfstest.Inject(disk, func(op vfstest.Op, path string) error {
				if op != vfstest.OpSync || path != second {
					return nil
				}
				failed = true
				return syscall.EIO
			}), cfg)

			put := func(n int) {
				for range n {
					s.put(message("T", 0, "x"))
				}
				s.flusher.flushOnce()
				s.dispatcher.drain(context.Background())
			}

			put(1)
			s.allDurable()
			put(59) // a file takes 50

			if unasked {
				f, err := disk.Open(second)
				must(t, err)
				must(t, errors.Join(f.Sync(), f.Close()))
			}

			put(60)
			disk.Crash()
			if b, ok := disk.Files()[second]; ok && len(b) == 0 {
				empty++
			}
			if n := len(openWithoutLoops(t, disk, cfg).bodies("T", 0, 0)); n != 120 || !failed {
				t.Errorf("seed %d: failed %v, %d of 120 messages are in their queue", seed, failed, n)
			}
		}

		if !unasked && empty == 0 {
			t.Error("no file has lost its length")
		}
	}
}

// TestQueueFileWithoutADurableName: the next file waits for it, or a loss of power could
// leave a gap.
func TestQueueFileWithoutADurableName(t *testing.T) {
	t.Parallel()

	for seed := uint64(0); seed < 200; seed += stride {
		disk := vfstest.NewDisk(seed, 0)
		cfg := smallConfig("/store")
		fails := false
		s := openWithoutLoops(t, vfstest.Inject(disk, func(op vfstest.Op, path string) error {
			if op == vfstest.OpSyncDir && path == "/store/consumequeue/T/0" && fails {
				fails = false
				return syscall.EIO
			}
			return nil
		}), cfg)

		s.dispatcher.retryDelay = 0

		for i := range 120 { // a file takes 50
			s.put(message("T", 0, "x"))
			switch i {
			case 0:
				s.allDurable()
			case 60:
				s.dispatcher.drain(context.Background())
			}
		}

		s.flusher.flushOnce()
		fails = true
		s.dispatcher.drain(context.Background())
		disk.Crash()
		equal(t, len(openWithoutLoops(t, disk, cfg).bodies("T", 0, 0)), 120)
		equal(t, fails, false)
	}
}

// TestUnsyncedDirectoryEntry: the next attempt does not assume that it is durable.
func TestUnsyncedDirectoryEntry(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	cfg.EnableConsumeQueueExt = true
	cfg.MappedFileSizeConsumeQueueExt = 5000
	fails := false
	s := openWithoutLoops(t, vfstest.Inject(disk, func(op vfstest.Op, path string) error {
		if op == vfstest.OpSyncDir && path == "/store" && fails {
			fails = false
			return syscall.EIO
		}
		return nil
	}), cfg)

	s.dispatcher.retryDelay = 0

	for s.MaxPhysical() < 2*s.LogFileSize() {
		s.put(message("T", 0, strings.Repeat("x", 1000)))
	}

	fails = true
	s.allDurable()
	equal(t, fails, false)
	disk.CrashHard()

	must(t, openWithoutLoops(t, disk, cfg).EachUnit("T", 0, 0, func(u *Unit) bool {
		if u.ExtLost() {
			t.Errorf("the extension of message %d is lost", u.Offset)
		}
		return true
	}))
}

// TestKillWhileAFailedWriteIsCleared: the first record of the write may be erased while later ones are
// still intact. Recovery must take that for the end of the log, and not for damage.
func TestKillWhileAFailedWriteIsCleared(t *testing.T) {
	t.Parallel()

	for seed := range uint64(10) {
		disk := vfstest.NewDisk(seed, 0)
		cfg := smallConfig("/store")
		fails := false
		s := openWithoutLoops(t, vfstest.Inject(disk, func(op vfstest.Op, _ string) error {
			if op != vfstest.OpWrite || !fails {
				return nil
			}
			return vfstest.Torn{N: 1000, Err: syscall.ENOSPC}
		}), cfg)

		s.put(message("T", 0, "x"))
		s.allDurable()

		fails = true
		disk.DieAfter(1) // the write
		s.appendBatch(slices.Repeat([]protocol.Message{*message("T", 0, "y")}, 10))
		equal(t, disk.Down(), true)
		disk.Kill()

		s = openWithoutLoops(t, disk, cfg)
		_, err := readLog(s.Store)
		must(t, err)
		s.put(message("T", 0, "z"))
	}
}
