package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// TestDeletedQueues: deleting the consume queue directory rebuilds all queues, whatever the checkpoint says.
func TestDeletedQueues(t *testing.T) {
	t.Parallel()

	for _, dirs := range [][]string{{"consumequeue"}, {"consumequeue/T"}, {"consumequeue", "batchconsumequeue"}} {
		for _, abort := range []bool{true, false} {
			t.Run(fmt.Sprint(dirs, abort), func(t *testing.T) {
				t.Parallel()

				batches := len(dirs) == 2 || dirs[0] == "consumequeue"
				opt := Options{IsBatchTopic: batchTopic}

				cfg := tailConfig(storetest.TempDir(t))
				s := open(t, cfg, opt)
				for i := range tailMessages {
					s.put(tailMessage(i))
				}

				if batches {
					s.put(message("Batches", 0, "a"), message("Batches", 0, "b"))
				}

				s.awaitDispatch()
				if !abort {
					must(t, s.Close())
				}

				d := &tail{t: t, cfg: tailConfig(killImage(t, cfg)), size: cfg.MappedFileSizeCommitLog}
				d.edit("checkpoint", 0, func(b []byte) {
					soon := uint64(time.Now().Add(time.Minute).UnixMilli())
					binary.BigEndian.PutUint64(b, soon)
					binary.BigEndian.PutUint64(b[8:], soon)
				})

				for _, dirName := range dirs {
					d.remove(dirName)
				}

				again := open(t, d.cfg, opt)
				again.checkMessages(tailMessages)
				if batches {
					equal(t, again.MaxOffset("Batches", 0), 2)
				}
			})
		}
	}
}

// TestRebuildFromJavaLog: a zero in a Java record's properties does not end the log when queues or index are
// rebuilt, nor after a kill soon afterwards. Once they are durable, a crash no longer causes a full scan.
func TestRebuildFromJavaLog(t *testing.T) {
	t.Parallel()

	for _, gone := range []string{"consumequeue", "index", "checkpoint", "nothing"} {
		t.Run(gone, func(t *testing.T) {
			t.Parallel()

			cfg := tailConfig(storetest.TempDir(t))
			s := open(t, cfg, Options{})
			s.put(message("T", 0, "a", "k", strings.Repeat("v", 2*vfs.SectorSize)), message("T", 0, "b", protocol.PropKeys, "b"))
			must(t, s.awaitDispatch().Close())
			d := &tail{t: t, cfg: cfg, size: cfg.MappedFileSizeCommitLog}
			d.log(vfs.SectorSize, func(b []byte) { b[0] = 0 }) // Java gives it no checksum
			soon := time.Now().Add(time.Minute).UnixMilli()
			d.edit("checkpoint", 0, func(b []byte) { binary.BigEndian.PutUint64(b, uint64(soon)) })

			if gone != "nothing" {
				d.remove(gone)
			} else { // damage whose repair needs no record
				d.edit("consumequeue/T/0/"+fileName(0), 40*cqUnitSize, func(b []byte) { b[3] = 7 })
			}

			s = open(t, cfg, Options{})
			equal(t, s.bodies("T", 0, 0), []string{"a", "b"})
			if gone == "checkpoint" {
				return
			}

			killed := tailConfig(killImage(t, cfg))
			equal(t, open(t, killed, Options{}).bodies("T", 0, 0), []string{"a", "b"})
			s.flushQueues(true)
			if s.checkpoint.current().replayStartTime() == 0 {
				t.Error("a crash still has the whole log gone through")
			}
		})
	}
}

// TestCrashDuringRebuild deletes the queues or index of a closed store, and crashes the rebuild at its k-th
// disk operation or soon after it.
func TestCrashDuringRebuild(t *testing.T) {
	t.Parallel()

	for _, dirName := range []string{"consumequeue", "index"} {
		for _, power := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/power=%v", dirName, power), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { crashRebuilding(t, dirName, power) })
			})
		}
	}
}

func crashRebuilding(t *testing.T, dirName string, power bool) {
	c := newTrial(1)
	c.cfg.FlushDiskType = SyncFlush
	c.cfg.MaxIndexNum = 1000
	c.cfg.MaxHashSlotNum = 10
	must(t, errors.Join(c.open(), c.runToShutdown()))
	must(t, errors.Join(vfs.RemoveAll(c.disk, "/store/"+dirName), c.disk.SyncDir("/store")))

	stopped := c.disk
	for k := int64(0); ; k += stride {
		c.disk = stopped.Clone()
		c.disk.DieAfter(k)
		err := c.open()
		ended := !c.disk.Down()
		if ended {
			c.disk.DieAfter(-1)
			must(t, errors.Join(err, c.s.startQuiet()))
		}

		c.cancel()

		if power {
			c.disk.Crash()
		} else {
			c.disk.Kill()
		}

		c.disk.DieAfter(-1)
		must(t, c.open())
		if err := c.model.recovered(c.s, false); err != nil {
			t.Fatalf("operation %d: %v", k, err)
		}
		if ended {
			t.Logf("%d operations", k)
			return
		}
	}
}

// TestQueuesOfTheWrongKind: a slave that guessed the wrong queue kind rebuilds the queues once it knows the
// topic, and on Open.
func TestQueuesOfTheWrongKind(t *testing.T) {
	t.Parallel()

	for _, batch := range []bool{true, false} {
		t.Run(fmt.Sprint("batch=", batch), func(t *testing.T) {
			t.Parallel()

			kind := func(string) bool { return batch }
			master := open(t, batchConfig(storetest.TempDir(t)), Options{IsBatchTopic: kind})
			for i := range 300 {
				master.put(message("T", int32(i%2), fmt.Sprint("message ", i)))
			}

			if batch {
				master.put(&protocol.Message{
					Topic: "T", Body: []byte("inner"), SysFlag: protocol.SysFlagInnerBatch, Properties: "INNER_NUM\x015\x02",
					BornHost: testHost,
				})
			}

			master.awaitDispatch()
			check := func(s *testStore, more int64) {
				t.Helper()

				for q := range int32(2) {
					equal(t, s.MaxOffset("T", q)-more, master.MaxOffset("T", q))
					for at := int64(0); at < 100; at += 33 {
						phys, size, _, ok := s.ConsumeQueueUnit("T", q, at)
						wantPhys, wantSize, _, _ := master.ConsumeQueueUnit("T", q, at)
						equal(t, []any{phys, size, ok}, []any{wantPhys, wantSize, true})
					}
				}
			}

			for _, opened := range []bool{false, true} {
				cfg := batchConfig(storetest.TempDir(t))
				var knows atomic.Bool
				isBatch := func(string) bool { return batch == knows.Load() }
				s := open(t, cfg, Options{IsBatchTopic: isBatch, Rebuild: true})
				must(t, s.BecomeSlave())
				must(t, s.copyLog(rand.New(rand.NewPCG(1, 1)), master.logBytes()))
				s.awaitDispatch()
				knows.Store(true)

				if opened {
					must(t, s.Close())
					s = open(t, cfg, Options{IsBatchTopic: isBatch, Rebuild: true})
					must(t, s.BecomeSlave())
				} else {
					must(t, s.RebuildQueues("T"))
				}

				check(s, 0)
				must(t, s.BecomeMaster(t.Context(), noopBegin))
				s.put(message("T", 0, "more"), message("T", 1, "more"))
				check(s.awaitDispatch(), 1)
				must(t, s.Close())
				check(open(t, cfg, Options{IsBatchTopic: isBatch}), 1)
			}
		})
	}
}

// TestRebuildFails: a slave whose disk fills up during a rebuild stops instead of serving incomplete queues. The
// next start has all messages.
func TestRebuildFails(t *testing.T) {
	t.Parallel()

	var knows, full atomic.Bool
	fsys := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if full.Load() && op == vfstest.OpWrite && strings.Contains(path, "/batchconsumequeue/") {
			return syscall.ENOSPC
		}
		return nil
	})

	opt := Options{FS: fsys, Rebuild: true, IsBatchTopic: func(topic string) bool { return topic == "T" && knows.Load() }}
	cfg := batchConfig(storetest.TempDir(t))
	s := open(t, cfg, opt)
	for range 20 {
		s.put(message("T", 0, "x"), message("U", 0, "x"))
	}

	s.awaitDispatch()
	knows.Store(true)
	full.Store(true)
	if err := s.RebuildQueues("T"); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("it says %v", err)
	}

	full.Store(false)
	if s.CheckWritable() == nil {
		t.Error("it goes on")
	}

	s.Close()
	equal(t, open(t, cfg, opt).MaxOffset("T", 0), 20)
}

// TestIndexRebuildFails: Open fails, and does not log that it will retry.
func TestIndexRebuildFails(t *testing.T) {
	t.Parallel()

	cfg := tailConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{})
	s.put(message("T", 0, "x", protocol.PropKeys, "k"))
	must(t, s.awaitDispatch().Close())
	must(t, vfs.RemoveAll(vfs.OS, cfg.StorePathRootDir+"/index"))

	broken := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op == vfstest.OpCreate && strings.Contains(path, "/index/") {
			return syscall.EMFILE
		}
		return nil
	})

	log, text := logged()
	if _, err := tryOpen(t, cfg, Options{FS: broken, Log: log}); !errors.Is(err, syscall.EMFILE) ||
		strings.Contains(text.String(), "will retry") {
		t.Errorf("open says %v, and the log %s", err, text)
	}
}
