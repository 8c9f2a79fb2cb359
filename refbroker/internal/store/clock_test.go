package store

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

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
		s.settled()
		_, _, due, _ := s.ConsumeQueueUnit(protocol.TopicSchedule, 2, m.QueueOffset)
		equal(t, []int64{m.StoreTimestamp, due}, []int64{began.Add(want).UnixMilli(), began.Add(want + 10*time.Second).UnixMilli()})
		found := int64(-1)
		s.QueryKeys(protocol.TopicSchedule, "k", 1, m.StoreTimestamp-2000, m.StoreTimestamp+2000, func(b []byte) { found = physicalOffset(b) })
		equal(t, found, m.PhysicalOffset)
	}
	stored(ahead)
	s.log.clock = func() time.Time { return began.Add(ahead - ClockSlack) }
	stored(ahead)
	s.log.clock = func() time.Time { return began }
	stored(0)
	s.flushedAll() // Flush may return before the flusher has told the checkpoint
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
	s.settled()
	s.becomes(func() bool { return s.log.writeTime.Load() == began.UnixMilli() }) // a copy learns it after dispatch has moved
	equal(t, s.flushedAll().checkpoint.current().logTime, began.UnixMilli())
	must(t, s.BecomeMaster(context.Background(), justLead))
	stored(-time.Minute)
	must(t, s.Close())
	b := disk.Files()["/store/checkpoint"]
	if at := int64(binary.BigEndian.Uint64(b)); at > began.UnixMilli() {
		t.Errorf("the checkpoint vouches for what is stored until %s", formatMillis(at))
	}
}

// TestKeysAfterTheClockWasWrong: a query by time finds what is in an older index
// file than one that begins before that time.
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

// TestUnitsAreVouchedForWhenWritten: the checkpoint does not go by records whose
// units could not be written yet.
func TestUnitsAreVouchedForWhenWritten(t *testing.T) {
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
	vouched := func() int64 {
		(&testStore{s, t}).put(message("T", 0, "x"))
		s.dispatcher.runRound(stopped)
		s.flushQueues(true)
		return s.checkpoint.current().queueTime
	}
	if vouched() == 0 {
		t.Error("the checkpoint does not go on")
	}
	before := s.checkpoint.current().queueTime
	s.log.clock = func() time.Time { return time.Now().Add(time.Minute) }
	full.Store(true)
	equal(t, vouched(), before)
	full.Store(false)
	if vouched() <= before {
		t.Error("the checkpoint stands still")
	}
	must(t, s.Close())
}

// turnClock sets the clock on or back at times, by seconds or by hours.
func (c *trial) turnClock() {
	if c.turns == nil || c.turns.IntN(20) > 0 {
		return
	}
	c.skew = time.Duration(c.turns.Int64N(10_000)) * []time.Duration{time.Millisecond, time.Second}[c.turns.IntN(2)]
	c.say("the clock is %v ahead", c.skew)
}
