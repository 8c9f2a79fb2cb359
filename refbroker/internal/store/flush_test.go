package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// TestReopenAfterFailedFlush: after a failed sync the page cache shows data that is not on disk, and the
// next process must not trust it.
func TestReopenAfterFailedFlush(t *testing.T) {
	t.Parallel()

	lost := 0
	for seed := range uint64(20) {
		cfg := smallConfig("/store")
		cfg.FlushDiskType = SyncFlush
		disk := vfstest.NewDisk(seed, 0)
		var failing atomic.Bool
		s := open(t, cfg, Options{FS: vfstest.Inject(disk, func(op vfstest.Op, path string) error {
			if op == vfstest.OpSync && strings.HasSuffix(path, "commitlog/"+fileName(0)) && failing.Load() {
				return syscall.EIO
			}
			return nil
		})})
		s.put(message("T", 0, "on disk"))
		s.log.spare <- <-s.log.spare // waits for the spare, after which the first segment gets no directory sync
		failing.Store(true)
		equal(t, s.append(message("T", 0, strings.Repeat("only in the cache", 500))).Status, FlushDiskTimeout)
		s.kill()
		disk.Kill()

		log, text := logged()
		s, err := tryOpen(t, cfg, Options{FS: disk, Log: log})
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), syscall.EIO.Error()) {
			t.Errorf("nothing is said of the failure:\n%s", text)
		}
		s.put(message("T", 0, "after it"))
		s.kill()
		disk.CrashHard()

		s, err = tryOpen(t, cfg, Options{FS: disk})
		if err != nil {
			t.Fatal(err)
		}
		got := s.awaitDispatch().bodies("T", 0, 0)
		if len(got) < 2 || got[0] != "on disk" || got[len(got)-1] != "after it" {
			t.Fatalf("seed %d: %.200q", seed, got)
		}
		if len(got) == 2 {
			lost++
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := disk.Stat("/store/abort"); err == nil || errors.Is(err, vfstest.ErrDown) {
			t.Errorf("after a stop: %v", err)
		}
	}

	if lost == 0 {
		t.Error("the disk kept everything, this proves nothing")
	}
}
