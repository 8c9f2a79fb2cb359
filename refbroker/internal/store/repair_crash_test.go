package store

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// TestRepairBeforeRecoveryStart: after a crash, the segment before the one in which recovery starts has lost its end. The
// messages there must not count as lost, because a replica has them.
func TestRepairBeforeRecoveryStart(t *testing.T) {
	t.Parallel()
	cfg := checksumConfig(storetest.TempDir(t))
	replica := open(t, cfg, Options{})
	size := cfg.MappedFileSizeCommitLog
	for i := 0; replica.Stats().CommitLogMax < 2*size+size/2; i++ {
		replica.put(message("T", 0, fmt.Sprintf("%0200d", i), protocol.PropKeys, "k")) // an empty index would need the whole log
	}
	want := replica.awaitDispatch().bodies("T", 0, 0)
	equal(t, replica.Flush(), nil)
	replica.flushQueues(true)
	equal(t, replica.checkpoint.write(), nil)

	cfg.StorePathRootDir = killImage(t, cfg)
	equal(t, os.Truncate(filepath.Join(cfg.StorePathRootDir, "commitlog", fileName(size)), size-2000), nil)
	s := open(t, cfg, Options{Replicated: true})
	equal(t, s.Repair(t.Context(), func(context.Context) ([]Replica, error) {
		return []Replica{func(_ context.Context, from, to int64) (Records, error) { return replica.ReadIntact(from, to) }}, nil
	}), nil)
	equal(t, s.damage.lostMessages.Load(), 0)
	equal(t, s.awaitDispatch().bodies("T", 0, 0), want)
}
