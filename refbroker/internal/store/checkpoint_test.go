package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

func openWithoutLoops(t *testing.T, fsys vfs.FS, cfg Config) *testStore {
	s, err := Open(cfg, Options{FS: fsys, Host: testHost, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	must(t, s.startQuiet())
	return &testStore{s, t}
}

// allDurable dispatches, flushes and checkpoints everything.
func (s *testStore) allDurable() {
	s.dispatcher.drain(context.Background())
	s.flusher.flushOnce()
	s.flushQueues(true)
	must(s.t, s.checkpoint.write())
}

// corruptMagic corrupts the magic code of a record.
func corruptMagic(t *testing.T, disk *vfstest.Disk, size, phys int64) {
	f, err := disk.Open("/store/commitlog/" + fileName(phys/size*size))
	must(t, err)
	_, err = f.WriteAt([]byte{0}, phys%size+5)
	must(t, err)
	must(t, f.Sync())
	must(t, f.Close())
}

// TestDamagedLastRecordOfAnIdleQueue: it does not end the log.
func TestDamagedLastRecordOfAnIdleQueue(t *testing.T) {
	t.Parallel()

	for _, stop := range []bool{true, false} {
		disk := vfstest.NewDisk(1, 0)
		cfg := smallConfig("/store")
		s := openWithoutLoops(t, disk, cfg)
		idle := message("T", 0, "b", protocol.PropKeys, "k")
		s.put(message("T", 0, "a", protocol.PropKeys, "k"), idle)

		for i := range 600 {
			s.put(message("T", 1, fmt.Sprint("m", i), protocol.PropKeys, "k"))
		}

		s.allDurable()
		end := s.MaxPhysical()
		if stop {
			must(t, s.Close())
		}

		disk.Kill()
		corruptMagic(t, disk, s.LogFileSize(), idle.PhysicalOffset)
		s = openWithoutLoops(t, disk, cfg)
		if s.MaxPhysical() != end || s.MaxOffset("T", 1) != 600 {
			t.Errorf("stop %v: log ended at %d, now at %d; queue 1 has %d of 600", stop, end, s.MaxPhysical(), s.MaxOffset("T", 1))
		}
	}
}

// TestDamagedRecordBeforeWhatIsReplayed: the messages after it keep their offsets.
func TestDamagedRecordBeforeWhatIsReplayed(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	s := openWithoutLoops(t, disk, cfg)
	size := s.LogFileSize()
	var n int64
	var last *protocol.Message
	for ; s.MaxPhysical() < 2*size+3000; n++ {
		m := message("T", 0, fmt.Sprint("m", n), protocol.PropKeys, "k")
		s.put(m)
		if m.PhysicalOffset < 2*size {
			last = m
		}
	}

	s.allDurable()
	disk.Kill()
	corruptMagic(t, disk, size, last.PhysicalOffset)
	s = openWithoutLoops(t, disk, cfg)
	u, err := s.queues.find("T", 0).unit(last.QueueOffset + 1)
	must(t, err)
	var m protocol.Message
	s.log.view(u.phys, 1<<60, func(b []byte) { _, err = protocol.DecodeMessage(b, &m) })
	must(t, err)
	equal(t, []int64{m.QueueOffset, s.MaxOffset("T", 0)}, []int64{last.QueueOffset + 1, n})
}

// TestPartialRecordDoesNotReappear: a slave with a partial record on disk becomes master and loses power. No byte
// of that record appears in the messages that replaced it.
func TestPartialRecordDoesNotReappear(t *testing.T) {
	t.Parallel()

	cfg := smallConfig("/store")
	cfg.MappedFileSizeCommitLog = 64 << 10
	m := openWithoutLoops(t, vfstest.NewDisk(1, 0), cfg)
	m.put(message("T", 0, "first"))
	end := m.MaxPhysical()
	m.put(message("T", 0, strings.Repeat("x", 30<<10)))

	log := m.logBytes()
	for seed := uint64(0); seed < 300; seed += stride {
		r := rand.New(rand.NewPCG(seed, 1))
		disk := vfstest.NewDisk(seed, 0)
		s := openWithoutLoops(t, disk, cfg)
		must(t, s.BecomeSlave())
		must(t, s.copyLog(r, log[:end+25<<10]))
		s.allDurable()
		must(t, s.BecomeMaster(context.Background(), noopBegin))

		want := map[string]string{}
		for i := range 10 {
			x := message("T", 0, fmt.Sprint("new", i), "p", strings.Repeat("y", 1000+r.IntN(1000)))
			s.put(x)
			want[string(x.Body)] = x.Properties
		}

		disk.Crash()
		s = openWithoutLoops(t, disk, cfg)
		for at := end; at < s.MaxPhysical(); {
			var x protocol.Message
			n := 0
			s.log.view(at, 1<<60, func(b []byte) { n, _ = protocol.DecodeMessage(b, &x) })
			if n == 0 || want[string(x.Body)] != x.Properties {
				t.Fatalf("seed %d: %q at %d has other properties than it was sent with", seed, x.Body, at)
			}
			at += int64(n)
		}
	}
}

// TestConcurrentSyncFailure: dispatch fails to sync a full queue file while a concurrent flush of all queues
// succeeds. The checkpoint must not advance.
func TestConcurrentSyncFailure(t *testing.T) {
	t.Parallel()

	for seed := range uint64(8) {
		disk := vfstest.NewDisk(seed, 0)
		cfg := smallConfig("/store")
		cfg.MessageIndexEnable = false
		var s *testStore
		var begun, beside, failed bool
		fsys := vfstest.Inject(disk, func(op vfstest.Op, path string) error {
			b := strings.Contains(path, "/consumequeue/B/")
			switch {
			case begun && op == vfstest.OpSync && strings.Contains(path, "/consumequeue/A/"):
				begun, beside = false, true
				ctx, stop := context.WithCancel(context.Background())
				stop()
				s.dispatcher.runRound(ctx) // as another goroutine does
				beside = false
			case beside && b && op == vfstest.OpSync && !failed:
				failed = true
				return syscall.EIO
			case beside && b && failed && op == vfstest.OpWrite:
				return syscall.ENOSPC
			}

			return nil
		})

		s = openWithoutLoops(t, fsys, cfg)
		for i := range 50 { // a full file
			s.put(message("B", 0, fmt.Sprint("b", i)))
		}

		for s.MaxPhysical() < 3*s.LogFileSize()+100 {
			s.put(message("A", 0, "a"))
		}

		s.dispatcher.drain(context.Background())
		s.flusher.flushOnce()
		s.put(message("B", 0, "b50"))
		begun = true
		s.flushQueues(true)
		must(t, s.checkpoint.write())
		disk.Crash()
		s = openWithoutLoops(t, disk, cfg)
		if !failed || s.MaxOffset("B", 0) < 50 {
			t.Errorf("seed %d: failed %v, %d of 50 messages are in their queue", seed, failed, s.MaxOffset("B", 0))
		}
	}
}

// TestCrashWhereAFileBegins: the last store time is recovered.
func TestCrashWhereAFileBegins(t *testing.T) {
	t.Parallel()

	cfg := smallConfig("/store")
	cfg.MessageIndexEnable = false

	m := openWithoutLoops(t, vfstest.NewDisk(1, 0), cfg)
	for m.MaxPhysical() < 2*m.LogFileSize() {
		m.put(message("T", 0, "a"))
	}

	disk := vfstest.NewDisk(1, 0)
	s := openWithoutLoops(t, disk, cfg)
	must(t, s.BecomeSlave())
	must(t, s.copyLog(rand.New(rand.NewPCG(1, 1)), m.logBytes()))
	must(t, s.Truncate(2*s.LogFileSize()))
	s.allDurable()
	disk.Kill()
	if at := openWithoutLoops(t, disk, cfg).LastStoreTime(); time.Since(time.UnixMilli(at)) > time.Minute {
		t.Errorf("the last message was stored at %s", formatMillis(at))
	}
}

// TestSecondCrash: a kill soon after a recovery does not cause a scan of the whole log.
func TestSecondCrash(t *testing.T) {
	t.Parallel()

	cfg := smallConfig("/store")
	cfg.MappedFileSizeConsumeQueue = 2000 * cqUnitSize
	cfg.MaxIndexNum = 5000

	whole := 0
	for seed := uint64(0); seed < 50; seed += stride {
		disk := vfstest.NewDisk(seed, 0)
		s := openWithoutLoops(t, disk, cfg)
		for i := range 1200 {
			s.put(message("T", 0, "a", protocol.PropKeys, "k"))
			if i == 600 {
				s.allDurable()
			}
		}

		s.dispatcher.drain(context.Background())
		s.flusher.flushOnce()
		disk.Crash()
		if openWithoutLoops(t, disk, cfg).checkpoint.current().queueOffset == 0 {
			whole++
		}
	}

	if whole > 0 {
		t.Errorf("it does after %d losses of power", whole)
	}
}

// TestTornIndexEntry: a power loss kept only the second of the two sectors that the first entry spans. Its
// key is still found.
func TestTornIndexEntry(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	cfg.MaxHashSlotNum = 111
	s := openWithoutLoops(t, disk, cfg)
	s.put(message("T", 0, "no key")) // else the rest of the entry is zero too

	for i := range 5 {
		s.put(message("T", 0, fmt.Sprint("m", i), protocol.PropKeys, fmt.Sprint("k", i)))
	}

	s.allDurable()
	first := s.index.Files()[0]
	disk.Kill()
	f, err := disk.Open(first.Path)
	must(t, err)
	_, err = f.WriteAt(make([]byte, vfs.SectorSize-firstIndexEntry(cfg)), firstIndexEntry(cfg))
	must(t, errors.Join(err, f.Close()))
	s = openWithoutLoops(t, disk, cfg)
	equal(t, s.byKey("T", "k0"), []string{"m0"})
}

// TestDamagedHeaderOfAnOlderIndexFile: its keys are still found.
func TestDamagedHeaderOfAnOlderIndexFile(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	cfg.MaxIndexNum = 50

	s := openWithoutLoops(t, disk, cfg)
	for i := range 120 {
		s.put(message("T", 0, fmt.Sprint("m", i), protocol.PropKeys, fmt.Sprint("k", i)))
	}

	s.allDurable()
	path := s.index.Files()[0].Path
	must(t, s.Close())
	f, err := disk.Open(path)
	must(t, err)
	_, err = f.WriteAt([]byte{0x7F}, 0) // it begins in the far future
	must(t, errors.Join(err, f.Close()))
	s = openWithoutLoops(t, disk, cfg)
	equal(t, s.byKey("T", "k7"), []string{"m7"})
}
