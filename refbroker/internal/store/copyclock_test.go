package store

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// clocked is a store without loops, whose clock stands.
func clocked(t *testing.T, disk *vfstest.Disk, index bool, at time.Time) *testStore {
	cfg := smallConfig("/store")
	cfg.MessageIndexEnable = index
	cfg.MappedFileSizeConsumeQueue, cfg.MaxIndexNum = 2000*cqUnitSize, 5000
	s, err := Open(cfg, Options{FS: disk, Host: testHost, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	s.log.clock = func() time.Time { return at }
	must(t, s.startQuiet())
	return &testStore{s, t}
}

// masterLog has twice n messages, the second half from an hour before the first,
// and their ends.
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

// TestCrashOfACopy: what a checkpoint says of a replica's log does not depend on
// clocks. The master's was set back, and was behind that of the log that was lost here.
func TestCrashOfACopy(t *testing.T) {
	t.Parallel()
	now := time.Now().Truncate(time.Second)
	log, ends := masterLog(t, now.Add(-48*time.Hour), 200)
	for seed := uint64(0); seed < 40; seed += stride {
		r := rand.New(rand.NewPCG(seed, 1))
		disk, index := vfstest.NewDisk(seed, 0), seed%2 == 0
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
		end, want := s.MaxPhysical(), int64(0)
		for _, e := range ends {
			if e <= end {
				want++
			}
		}
		if got := s.MaxOffset("T", 0) + s.MaxOffset("T", 1) + s.MaxOffset("T", 2); got != want || !bytes.Equal(s.logBytes(), log[:end]) {
			t.Errorf("seed %d: %d of %d messages are in queues, of a log up to %d", seed, got, want, end)
		}
	}
}
