package store

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"rmqbench/refbroker/protocol"
)

// stoppedStore returns the config of a store whose topic T has three queue files, long before the end of the log.
func stoppedStore(t *testing.T) Config {
	cfg := smallConfig(t.TempDir())
	s := open(t, cfg, Options{})
	for i := range 120 {
		s.put(message("T", 0, fmt.Sprint(i)))
	}

	for range 400 {
		s.put(message("later", 0, "body"))
	}

	must(t, s.Close())
	return cfg
}

func TestDeletedQueueFilesAreRebuilt(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"", "0/" + fileName(0), "0/" + fileName(100*cqUnitSize)} {
		for _, crashed := range []bool{false, true} {
			cfg := stoppedStore(t)
			must(t, os.RemoveAll(filepath.Join(cfg.StorePathRootDir, "consumequeue/T", name)))
			if crashed {
				must(t, os.WriteFile(filepath.Join(cfg.StorePathRootDir, "abort"), nil, 0o600))
			}
			s := open(t, cfg, Options{})
			equal(t, len(s.bodies("T", 0, 0)), 120)
			equal(t, s.append(message("T", 0, "next")).QueueOffset, 120)
		}
	}
}

// A deleted first segment is damage only if a replica can have it. Otherwise an operator has made room.
func TestDeletedFirstSegment(t *testing.T) {
	t.Parallel()
	for _, replicated := range []bool{true, false} {
		cfg := stoppedStore(t)
		must(t, os.Remove(filepath.Join(cfg.StorePathRootDir, "commitlog", fileName(0))))
		s := open(t, cfg, Options{Replicated: replicated})
		equal(t, []bool{s.LostFiles(), s.MinPhysical() == 0, len(s.DamageFound()) > 0}, []bool{replicated, replicated, replicated})
	}
}

func TestLossOutlastsAnUnfinishedStart(t *testing.T) {
	t.Parallel()

	cfg := stoppedStore(t)
	must(t, os.RemoveAll(filepath.Join(cfg.StorePathRootDir, "commitlog")))

	for range 2 {
		s, err := Open(cfg, Options{FS: unsynced, Log: slog.New(slog.DiscardHandler)})
		must(t, err)
		equal(t, s.StoppedCleanly(), false)
		must(t, s.Close())
	}
}

func TestLeftoverSpareLeavesNoGap(t *testing.T) {
	t.Parallel()

	cfg := stoppedStore(t)
	s := open(t, cfg, Options{})
	leftover := fileName(s.log.FileEnd() + cfg.MappedFileSizeCommitLog) // after the spare
	must(t, os.WriteFile(filepath.Join(cfg.StorePathRootDir, "commitlog", leftover),
		make([]byte, cfg.MappedFileSizeCommitLog), 0o600))
	s.log.spare <- <-s.log.spare // waits until it exists
	must(t, s.Close())
	open(t, cfg, Options{})
}

// A kill between creating and sizing the first index file leaves it empty.
func TestEmptyIndexFileOfAnEmptyLog(t *testing.T) {
	t.Parallel()
	cfg := smallConfig(t.TempDir())
	must(t, os.Mkdir(filepath.Join(cfg.StorePathRootDir, "index"), 0o700))
	must(t, os.WriteFile(filepath.Join(cfg.StorePathRootDir, "index", "20000101000000000"), nil, 0o600))
	s := open(t, cfg, Options{})
	s.put(message("T", 0, "body", protocol.PropKeys, "key"))
	equal(t, len(s.awaitDispatch().bodies("T", 0, 0)), 1)
}

// A clean shutdown must record the end of the log also if nothing was written since a crash.
func TestLossAfterIdleRunIsNoticed(t *testing.T) {
	t.Parallel()
	cfg := smallConfig(t.TempDir())
	cfg.FlushDiskType = SyncFlush
	checkpoint := filepath.Join(cfg.StorePathRootDir, "checkpoint")
	s := open(t, cfg, Options{})
	s.put(message("T", 0, "first"))
	must(t, s.Close())
	outdated, err := os.ReadFile(checkpoint)
	must(t, err)
	s = open(t, cfg, Options{})
	last := s.append(message("T", 0, "last"))
	must(t, s.Close())
	must(t, os.WriteFile(checkpoint, outdated, 0o600))
	must(t, os.WriteFile(filepath.Join(cfg.StorePathRootDir, "abort"), nil, 0o600))
	must(t, open(t, cfg, Options{}).Close())

	log, err := os.OpenFile(filepath.Join(cfg.StorePathRootDir, "commitlog", fileName(0)), os.O_WRONLY, 0)
	must(t, err)
	_, err = log.WriteAt(make([]byte, 8), last.PhysicalOffset)
	must(t, errors.Join(err, log.Close()))
	s = open(t, cfg, Options{})
	equal(t, s.MaxPhysical(), last.End)
	equal(t, errors.Is(s.Repair(t.Context(), replicas(absentReplica)), errAbsent), true)
	equal(t, s.Stats().DamagedBytes, last.End-last.PhysicalOffset)
}
