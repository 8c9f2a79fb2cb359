package store

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// logBytes returns the whole log as a master sends it.
func (s *testStore) logBytes() (all []byte) {
	for at := s.MinPhysical(); at < s.MaxPhysical(); {
		v := s.View(at, 1<<20)
		all = append(all, v.Bytes...)
		at += int64(len(v.Bytes))
		v.Release()
	}
	return all
}

// copyLog replicates the rest of a log in chunks of random size.
func (s *Store) copyLog(r *rand.Rand, log []byte) error {
	for at := s.MaxPhysical(); at < int64(len(log)); {
		n := min(1+r.Int64N(3000), int64(len(log))-at)
		if r.IntN(4) == 0 {
			n = min(n, 1+r.Int64N(9))
		}
		if err := s.Replicate(at, log[at:at+n]); err != nil {
			return err
		}
		at += n
	}

	return nil
}

func noopBegin(int64) error { return nil }

func (s *testStore) putMany(name string, n int) {
	for i := range n {
		s.put(message("T", int32(i%3), fmt.Sprint(name, " ", i), protocol.PropKeys, fmt.Sprint(name, i)))
	}
}

// fork returns the logs of an old and a new master, which are equal up to an offset.
func fork(t *testing.T) (old, now []byte, same int64, want [3][]string) {
	a := open(t, smallConfig(storetest.TempDir(t)), Options{})
	a.putMany("both", 250)
	shared := a.logBytes()
	b := open(t, smallConfig(storetest.TempDir(t)), Options{})
	r := rand.New(rand.NewPCG(1, 1))
	must(t, b.BecomeSlave())
	must(t, b.copyLog(r, shared))
	must(t, b.BecomeMaster(context.Background(), noopBegin))
	a.putMany("old", 300)
	b.putMany("new", 200)
	b.awaitDispatch()

	for q := range int32(3) {
		want[q] = b.bodies("T", q, 0)
	}

	return a.logBytes(), b.logBytes(), int64(len(shared)), want
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkReplica compares a replica with what its master has.
func (s *testStore) checkReplica(log []byte, want [3][]string) {
	s.t.Helper()
	s.awaitDispatch()
	if !bytes.Equal(s.logBytes(), log) {
		s.t.Fatal("the log differs from its master's")
	}

	for q := range int32(3) {
		equal(s.t, s.bodies("T", q, 0), want[q])
	}

	found := 0
	s.QueryKeys("T", "new7", 10, 0, 1<<62, func([]byte) { found++ })
	s.QueryKeys("T", "old7", 10, 0, 1<<62, func([]byte) { found += 100 })
	equal(s.t, found, 1)

	for i := range 250 {
		equal(s.t, s.byKey("T", fmt.Sprint("both", i)), []string{fmt.Sprint("both ", i)})
	}
}

func TestReplica(t *testing.T) {
	t.Parallel()

	old, now, same, want := fork(t)
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 2))
		cfg := smallConfig(storetest.TempDir(t))
		if seed%2 == 0 {
			cfg.FlushDiskType = SyncFlush
		}

		s := open(t, cfg, Options{})
		must(t, s.BecomeSlave())
		if seed%3 == 0 {
			s.SetConfirmOffset(same / 2) // dispatch is behind the truncation point
		}

		equal(t, s.Append(message("T", 0, "x")).Status, ServiceNotAvailable)
		must(t, s.copyLog(r, old[:same+r.Int64N(int64(len(old))-same)]))

		if s.MaxPhysical() > same+10 {
			if err := s.Truncate(same + 10); !errorsIs(err, ErrDiverged) {
				t.Fatalf("truncate within a record: %v", err)
			}
		}

		must(t, s.Truncate(same))
		saved, _ := vfs.OS.ReadDir(filepath.Join(cfg.StorePathRootDir, truncatedDir))
		if len(saved) != 1 {
			t.Errorf("%d cuts were kept", len(saved))
		}

		s.SetConfirmOffset(NoLimit)
		must(t, s.copyLog(r, now))
		s.checkReplica(now, want)
		must(t, s.Close())
		again := open(t, cfg, Options{})
		again.checkReplica(now, want)
		again.put(message("T", 0, "more")) // a store opens as a master
		equal(t, again.awaitDispatch().bodies("T", 0, int64(len(want[0]))), []string{"more"})
	}
}

// TestTruncateFails fails the k-th disk operation of a truncation. The slave may continue only if queues and
// index hold nothing of the old log; otherwise it must be reopened.
func TestTruncateFails(t *testing.T) {
	t.Parallel()

	old, now, same, want := fork(t)
	random := rand.New(rand.NewPCG(1, 1))
	for k := int64(1); ; k += stride {
		disk := vfstest.NewDisk(uint64(k), 0)
		var left atomic.Int64
		fsys := vfstest.Inject(disk, func(vfstest.Op, string) error {
			if left.Load() > 0 && left.Add(-1) == 0 {
				return syscall.EMFILE
			}
			return nil
		})

		s := open(t, smallConfig("/store"), Options{FS: fsys})
		must(t, s.BecomeSlave())
		must(t, s.copyLog(random, old))
		s.awaitDispatch()
		left.Store(k)
		err := s.Truncate(same)
		ended := left.Swap(0) > 0
		if s.MaxPhysical() > same {
			err = s.Truncate(same)
		}
		if err == nil {
			err = s.copyLog(random, now)
		}
		if err != nil {
			if s.truncateFailed.Load() && s.BecomeMaster(context.Background(), noopBegin) == nil {
				t.Fatalf("operation %d: %v, and then the replica leads", k, err)
			}

			s.Close()
			s = open(t, smallConfig("/store"), Options{FS: disk})
			must(t, s.BecomeSlave())
			if s.MaxPhysical() > same {
				must(t, s.Truncate(same))
			}

			must(t, s.copyLog(random, now))
		}

		s.checkReplica(now, want)
		must(t, s.Close())
		if ended {
			t.Logf("%d operations", k)
			return
		}
	}
}

// TestTruncateOnAFullDisk: Truncate does not wait for space with the locks that the cleaner
// needs to make some.
func TestTruncateOnAFullDisk(t *testing.T) {
	t.Parallel()

	old, now, same, want := fork(t)
	var full atomic.Bool
	insists := make(chan struct{}, 1)
	s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op != vfstest.OpWrite || !full.Load() || !strings.Contains(path, "consumequeue") {
			return nil
		}
		select {
		case insists <- struct{}{}:
		default:
		}
		return syscall.ENOSPC
	})})

	must(t, s.BecomeSlave())
	full.Store(true)
	random := rand.New(rand.NewPCG(1, 3))
	must(t, s.copyLog(random, old))
	<-insists
	if err := s.Truncate(same); !errorsIs(err, errDispatchBlocked) {
		t.Errorf("truncate while dispatch cannot write: %v", err)
	}

	full.Store(false)
	eventually.True(s.t, "the log can be truncated", func() bool { return s.Truncate(same) == nil })
	must(t, s.copyLog(random, now))
	s.checkReplica(now, want)
}

// TestReplicaConfirms: unconfirmed messages are in no queue, wherever the confirm offset lies.
func TestReplicaConfirms(t *testing.T) {
	t.Parallel()

	_, now, _, want := fork(t)
	s := open(t, smallConfig(storetest.TempDir(t)), Options{})
	must(t, s.BecomeSlave())
	s.SetConfirmOffset(0)
	must(t, s.copyLog(rand.New(rand.NewPCG(1, 1)), now))

	for end := int64(0); end < int64(len(now)); end += 777 {
		s.SetConfirmOffset(end)
		deadline := time.Now().Add(time.Minute)
		for s.dispatcher.isBehind() {
			if time.Now().After(deadline) {
				t.Fatalf("dispatch stands at %d of %d", s.dispatcher.offset.Load(), end)
			}
		}

		if at := s.dispatcher.offset.Load(); at > end || (end-at > 300 && end%s.LogFileSize() > 300) {
			t.Fatalf("confirmed to %d, dispatched to %d", end, at)
		}
	}

	must(t, s.BecomeMaster(context.Background(), noopBegin))
	equal(t, s.MaxOffset("T", 0), int64(len(want[0])))
	equal(t, s.bodies("T", 0, 0), want[0][:len(want[0])-2]) // the promotion confirms nothing
	s.SetConfirmOffset(NoLimit)
	s.checkReplica(now, want)
}

// TestReplicaCrashes crashes a slave at its k-th disk operation while it follows one master and then another.
// What remains is a prefix of one of their logs, and replication can resume.
func TestReplicaCrashes(t *testing.T) {
	t.Parallel()

	old, now, same, want := fork(t)
	for _, power := range []bool{false, true} {
		t.Run(fmt.Sprintf("power=%v", power), func(t *testing.T) {
			t.Parallel()

			for k := int64(0); ; k += 3 * stride {
				ended := false
				synctest.Test(t, func(t *testing.T) { ended = replicaCrash(t, power, k, old, now, same, want) })
				if ended {
					t.Logf("%d operations", k)
					return
				}
			}
		})
	}
}

func replicaCrash(t *testing.T, power bool, k int64, old, now []byte, same int64, want [3][]string) (ended bool) {
	disk := vfstest.NewDisk(uint64(k), 0.05)
	disk.DieAfter(k)
	cfg := smallConfig("/store")
	r := rand.New(rand.NewPCG(uint64(k), 2))
	var life atomic.Pointer[testStore]

	// Stop the retry loops once the disk is down.
	fsys := vfstest.Inject(disk, func(vfstest.Op, string) error {
		if s := life.Load(); s != nil && disk.Down() {
			s.stop()
		}
		return nil
	})
	if s, err := tryOpen(t, cfg, Options{FS: fsys}); err == nil {
		life.Store(s)
		_ = replicaLife(s.Store, r, old, now, same)
		ended = !disk.Down()
		down := vfstest.ErrDown
		s.fatalErr.CompareAndSwap(nil, &down)
		s.stop()
		s.running.Wait()
	}

	if power {
		disk.Crash()
	} else {
		disk.Kill()
	}

	disk.DieAfter(-1)
	s, err := tryOpen(t, cfg, Options{FS: disk})
	if err != nil {
		t.Fatalf("operation %d: %v", k, err)
	}
	defer s.Close()

	must(t, s.BecomeSlave())
	end := s.MaxPhysical()
	log := s.logBytes()
	switch {
	case bytes.Equal(log, now[:min(end, int64(len(now)))]):
	case bytes.Equal(log, old[:min(end, int64(len(old)))]):
		must(t, s.Truncate(same))
	default:
		t.Fatalf("operation %d: the log, of %d bytes, is neither master's", k, end)
	}

	must(t, s.copyLog(r, now))
	s.checkReplica(now, want)
	return ended
}

// replicaLife follows a master, then another.
func replicaLife(s *Store, r *rand.Rand, old, now []byte, same int64) error {
	if err := s.BecomeSlave(); err != nil {
		return err
	}
	if err := s.copyLog(r, old[:same+r.Int64N(int64(len(old))-same)]); err != nil {
		return err
	}

	time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond) // fake time, for flushes and checkpoints
	if err := s.Truncate(same); err != nil {
		return err
	}
	if err := s.copyLog(r, now[:same+r.Int64N(int64(len(now))-same)]); err != nil {
		return err
	}

	time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
	return nil
}

// TestConfirmedIsRemembered: a reopened slave shows only the confirmed messages until the rest is confirmed.
func TestConfirmedIsRemembered(t *testing.T) {
	t.Parallel()

	_, now, _, want := fork(t)
	for _, crash := range []bool{false, true} {
		cfg := smallConfig(storetest.TempDir(t))
		s := open(t, cfg, Options{})
		must(t, s.BecomeSlave())
		s.SetConfirmOffset(20_000)
		must(t, s.copyLog(rand.New(rand.NewPCG(1, 1)), now))

		for s.dispatcher.isBehind() {
			time.Sleep(time.Millisecond)
		}

		seen := s.dispatcher.offset.Load()

		if crash {
			s.checkpointConfirmOffset(true)
			must(t, s.checkpoint.write())
			cfg.StorePathRootDir = killImage(t, cfg)
		} else {
			must(t, s.Close())
			other := cfg
			other.StorePathRootDir = killImage(t, cfg)
			equal(t, open(t, other, Options{}).bodies("T", 0, 0), want[0]) // without RequireConfirm everything is visible
		}

		again := open(t, cfg, Options{RequireConfirm: true})
		must(t, again.BecomeSlave())
		if at := again.dispatcher.offset.Load(); at != seen || again.MaxPhysical() != int64(len(now)) {
			t.Errorf("crash %v: dispatched %d of %d, before it was %d", crash, at, again.MaxPhysical(), seen)
		}

		equal(t, again.bodies("T", 0, 0), want[0][:again.MaxOffset("T", 0)])
		again.SetConfirmOffset(NoLimit)
		again.checkReplica(now, want)
		must(t, again.Close())
	}
}

// TestLimitThatMoves: a limit inside a record is not mistaken for damage.
func TestLimitThatMoves(t *testing.T) {
	t.Parallel()

	s, err := Open(smallConfig(storetest.TempDir(t)), Options{Host: testHost, FS: unsynced})
	must(t, err)
	defer s.Close()

	var whole atomic.Bool
	limit := s.dispatcher.limit
	s.dispatcher.limit = func() int64 {
		if whole.Load() {
			return limit()
		}
		return max(limit()-10, 0)
	}

	must(t, s.Start())
	ts := &testStore{s, t}
	ts.put(message("T", 0, "first"))
	s.dispatcher.runRound(t.Context())
	whole.Store(true)
	s.dispatcher.wakeIfDue()
	equal(t, ts.awaitDispatch().bodies("T", 0, 0), []string{"first"})
	equal(t, len(s.DamageFound()), 0)
}

// TestLimitThatFalls: when a lagging replica joins and the confirm offset drops, consumers wait for those
// messages instead of skipping them.
func TestLimitThatFalls(t *testing.T) {
	t.Parallel()

	s := open(t, smallConfig(storetest.TempDir(t)), Options{})
	first := s.append(message("T", 0, "first"))
	s.put(message("T", 0, "second"))
	s.awaitDispatch()
	s.dispatcher.mu.lock()
	defer s.dispatcher.mu.Unlock()

	s.confirmOffset.Store(first.End)
	s.dispatcher.offset.Store(first.End) // as just before a round publishes its offset
	var res GetResult
	defer res.Release()

	s.Get(GetQuery{Topic: "T", MaxMessages: 10}, &res)
	equal(t, []int64{int64(res.Messages), res.Next}, []int64{1, 1})
}

// TestSlowCheckpoint: nothing waits for the checkpoint's sync.
func TestSlowCheckpoint(t *testing.T) {
	t.Parallel()

	var slow atomic.Bool
	hold := make(chan struct{})
	held := make(chan struct{}, 1)
	cfg := smallConfig(storetest.TempDir(t))
	cfg.FlushDiskType = SyncFlush

	s := open(t, cfg, Options{FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if slow.Load() && op == vfstest.OpSync && filepath.Base(path) == "checkpoint" {
			select {
			case held <- struct{}{}:
			default:
			}
			<-hold
		}
		return nil
	})})
	defer close(hold)

	s.put(message("T", 0, "first"))
	slow.Store(true)
	s.checkpoint.update(func(c *checkpointData) { c.queueTime++ })
	go s.checkpoint.write()
	<-held
	s.put(message("T", 0, "second"))
}
