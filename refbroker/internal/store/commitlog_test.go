package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// TestBounds checks the log's offsets and last store time, before and after a restart.
func TestBounds(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{})
	s.put(message("T", 0, "one"))
	m := message("T", 0, "two")
	s.put(m)
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	end := m.PhysicalOffset + int64(m.StoreSize)
	if s.MinPhysical() != 0 || s.MaxPhysical() != end || s.LastStoreTime() != m.StoreTimestamp || s.Stats().Flushed != end {
		t.Errorf("log from %d to %d, flushed to %d, last message of %d; want 0, %d, %d", s.MinPhysical(), s.MaxPhysical(),
			s.Stats().Flushed, s.LastStoreTime(), end, m.StoreTimestamp)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if again := open(t, cfg, Options{}); again.MaxPhysical() != end || again.LastStoreTime() != m.StoreTimestamp {
		t.Errorf("after a restart the log ends at %d with a message of %d, want %d of %d", again.MaxPhysical(),
			again.LastStoreTime(), end, m.StoreTimestamp)
	}
}

// TestClockIsSetBack: store times follow the clock, on which delays depend, unless
// it is only a little behind; also after a restart, and on top of a master's log.
func TestClockIsSetBack(t *testing.T) {
	t.Parallel()
	began := time.Now()
	ahead := 8 * time.Hour
	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	store := func(ahead time.Duration) *testStore {
		s, err := Open(cfg, Options{FS: disk, Host: testHost, Log: slog.New(slog.DiscardHandler)})
		must(t, err)
		s.log.clock = func() time.Time { return began.Add(ahead) }
		must(t, s.Start())
		return &testStore{s, t}
	}
	s := store(ahead)
	stored := func(want time.Duration) {
		t.Helper()

		m := message(protocol.TopicSchedule, 2, "x", protocol.PropDelay, "3", protocol.PropKeys, "k")
		s.put(m)
		s.awaitDispatch()
		_, _, due, _ := s.ConsumeQueueUnit(protocol.TopicSchedule, 2, m.QueueOffset)
		equal(t, []int64{m.StoreTimestamp, due}, []int64{began.Add(want).UnixMilli(), began.Add(want + 10*time.Second).UnixMilli()})
		found := int64(-1)
		s.QueryKeys(protocol.TopicSchedule, "k", 1, m.StoreTimestamp-2000, m.StoreTimestamp+2000, func(b []byte) {
			found = physicalOffset(b)
		})

		equal(t, found, m.PhysicalOffset)
	}
	stored(ahead)
	s.log.clock = func() time.Time { return began.Add(ahead - ClockSlack) }
	stored(ahead)
	s.log.clock = func() time.Time { return began }
	stored(0)
	s.flushedAll() // Flush may return before the checkpoint is updated
	s.flushQueues(true)
	equal(t, s.checkpoint.current().logTime, began.UnixMilli())
	log := s.logBytes()
	must(t, s.Close())
	s = store(-time.Hour)
	stored(-time.Hour)
	must(t, s.Close())

	disk = vfstest.NewDisk(2, 0)
	s = store(-time.Minute)
	must(t, s.BecomeSlave())
	must(t, s.copyLog(rand.New(rand.NewPCG(1, 1)), log))
	s.awaitDispatch()
	// A slave updates the write time after the dispatch offset.
	eventually.True(s.t, "the write time is updated", func() bool { return s.log.writeTime.Load() == began.UnixMilli() })
	equal(t, s.flushedAll().checkpoint.current().logTime, began.UnixMilli())
	must(t, s.BecomeMaster(context.Background(), noopBegin))
	stored(-time.Minute)
	must(t, s.Close())
	b := disk.Files()["/store/checkpoint"]
	if at := int64(binary.BigEndian.Uint64(b)); at > began.UnixMilli() {
		t.Errorf("the checkpoint covers what is stored until %s", formatMillis(at))
	}
}

// TestKeysAfterTheClockWasWrong: a query by time also searches index files older than one that starts before
// that time.
func TestKeysAfterTheClockWasWrong(t *testing.T) {
	t.Parallel()

	now := time.Now()
	s := clocked(t, vfstest.NewDisk(1, 0), true, now)
	for i, ahead := range []time.Duration{-10 * time.Minute, -5 * time.Hour, 0} {
		s.log.clock = func() time.Time { return now.Add(ahead) }
		s.put(message("T", 0, "x", protocol.PropKeys, fmt.Sprint("k", i)))
	}

	s.dispatcher.drain(context.Background())
	found := 0
	s.QueryKeys("T", "k0", 10, now.Add(-11*time.Minute).UnixMilli(), now.UnixMilli(), func([]byte) { found++ })
	equal(t, found, 1)
}

// TestCheckpointCoversOnlyWrittenUnits: the checkpoint does not cover records whose units could not be written
// yet.
func TestCheckpointCoversOnlyWrittenUnits(t *testing.T) {
	t.Parallel()

	var full atomic.Bool
	fsys := vfstest.Inject(vfstest.NewDisk(1, 0), func(op vfstest.Op, path string) error {
		if full.Load() && op == vfstest.OpWrite && strings.Contains(path, "/consumequeue/") {
			return syscall.ENOSPC
		}
		return nil
	})

	s, err := Open(smallConfig("/store"), Options{FS: fsys, Host: testHost, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	must(t, s.startQuiet())
	stopped, cancel := context.WithCancel(context.Background())
	cancel()

	covered := func() int64 {
		(&testStore{s, t}).put(message("T", 0, "x"))
		s.dispatcher.runRound(stopped)
		s.flushQueues(true)
		return s.checkpoint.current().queueTime
	}
	if covered() == 0 {
		t.Error("the checkpoint does not go on")
	}

	before := s.checkpoint.current().queueTime
	s.log.clock = func() time.Time { return time.Now().Add(time.Minute) }
	full.Store(true)
	equal(t, covered(), before)
	full.Store(false)
	if covered() <= before {
		t.Error("the checkpoint has stalled")
	}

	must(t, s.Close())
}

// skewClock occasionally moves the clock forward or back, by seconds or hours.
func (c *trial) skewClock() {
	if c.turns == nil || c.turns.IntN(20) > 0 {
		return
	}
	c.skew = time.Duration(c.turns.Int64N(10_000)) * []time.Duration{time.Millisecond, time.Second}[c.turns.IntN(2)]
	c.logf("the clock is %v ahead", c.skew)
}

// clocked returns a store with no background loops and a fixed clock.
func clocked(t *testing.T, disk *vfstest.Disk, index bool, at time.Time) *testStore {
	cfg := smallConfig("/store")
	cfg.MessageIndexEnable = index
	cfg.MappedFileSizeConsumeQueue = 2000 * cqUnitSize
	cfg.MaxIndexNum = 5000
	s, err := Open(cfg, Options{FS: disk, Host: testHost, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	s.log.clock = func() time.Time { return at }
	must(t, s.startQuiet())
	return &testStore{s, t}
}

// masterLog returns a log of 2n messages, the second half an hour older than the first, and their end offsets.
func masterLog(t *testing.T, at time.Time, n int) (log []byte, ends []int64) {
	m := clocked(t, vfstest.NewDisk(1, 0), true, at)
	for i := range 2 * n {
		if i == n {
			m.log.clock = func() time.Time { return at.Add(-time.Hour) }
		}
		x := message("T", int32(i%3), fmt.Sprint("m", i), protocol.PropKeys, fmt.Sprint("k", i))
		m.put(x)
		ends = append(ends, x.PhysicalOffset+int64(x.StoreSize))
	}

	return m.logBytes(), ends
}

// TestSlaveCrashWithClockSkew: a slave's checkpoint does not depend on clocks, even if the master's clock was set back and
// was behind that of the truncated log.
func TestSlaveCrashWithClockSkew(t *testing.T) {
	t.Parallel()

	now := time.Now().Truncate(time.Second)
	log, ends := masterLog(t, now.Add(-48*time.Hour), 200)
	for seed := uint64(0); seed < 40; seed += stride {
		r := rand.New(rand.NewPCG(seed, 1))
		disk := vfstest.NewDisk(seed, 0)
		index := seed%2 == 0
		s := clocked(t, disk, index, now)
		s.put(message("T", 0, "lost"))
		s.dispatcher.drain(context.Background())
		must(t, s.Close())
		files, err := disk.ReadDir(s.cfg.StorePathCommitLog)
		must(t, err)

		for _, f := range files {
			must(t, disk.Remove(filepath.Join(s.cfg.StorePathCommitLog, f.Name())))
		}

		s = clocked(t, disk, index, now)
		must(t, s.BecomeSlave())

		for _, part := range []int64{ends[100], ends[199], ends[200+r.IntN(200)]} {
			must(t, s.copyLog(r, log[:part]))
			if r.IntN(2) == 0 {
				s.dispatcher.drain(context.Background())
			}
			if r.IntN(2) == 0 {
				s.flusher.flushOnce()
				s.flushQueues(r.IntN(2) == 0)
			}

			must(t, s.checkpoint.write())
		}

		if r.IntN(2) == 0 {
			disk.Crash()
		} else {
			disk.Kill()
		}

		s = clocked(t, disk, index, now)
		end := s.MaxPhysical()
		var want int64
		for _, e := range ends {
			if e <= end {
				want++
			}
		}

		if got := s.MaxOffset("T", 0) + s.MaxOffset("T", 1) + s.MaxOffset("T", 2); got != want ||
			!bytes.Equal(s.logBytes(), log[:end]) {
			t.Errorf("seed %d: %d of %d messages are in queues, of a log up to %d", seed, got, want, end)
		}
	}
}
