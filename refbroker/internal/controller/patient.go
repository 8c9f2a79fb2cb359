package controller

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/task"
)

// patient is a raft.StableStore that waits while the disk is full or failing. Without it Raft
// ends the process when it cannot store its term.
type patient struct {
	raft.StableStore
	log  *slog.Logger
	stop <-chan struct{}
}

const diskPause = 100 * time.Millisecond

// SetUint64 writes a number, and tries again until that succeeds or the controller stops. Then
// it returns nil, which is safe: votes are written by Set, which still fails.
func (p *patient) SetUint64(key []byte, n uint64) error {
	for tries := 0; ; tries++ {
		err := p.StableStore.SetUint64(key, n)
		if err == nil {
			return nil
		}
		if tries == 0 {
			p.log.Error("controller waits for its disk", "err", err)
		}
		if !task.Sleep(p.stop, diskPause) {
			return nil
		}
	}
}
