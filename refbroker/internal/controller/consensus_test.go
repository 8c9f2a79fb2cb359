package controller

import (
	"errors"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// fullDisk fails the next writes.
type fullDisk struct {
	raft.StableStore
	failures int
}

func (f *fullDisk) SetUint64(key []byte, n uint64) error {
	f.failures--
	if f.failures >= 0 {
		return syscall.ENOSPC
	}
	return f.StableStore.SetUint64(key, n)
}

func TestRetryingStableStore(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		log := &events{}
		p := &retryingStableStore{&fullDisk{raft.NewInmemStore(), 5}, slog.New(log), stop}
		if err := p.SetUint64([]byte("term"), 7); err != nil {
			t.Fatal(err)
		}
		if n, err := p.GetUint64([]byte("term")); n != 7 || err != nil || len(log.find("cannot write Raft's term; retrying")) != 1 {
			t.Errorf("%d, %v", n, err)
		}

		p.StableStore.(*fullDisk).failures = 1000
		if began := time.Now(); p.SetUint64([]byte("term"), 7) != nil || time.Since(began) > 0 {
			t.Error("writing the same term again has waited for the disk")
		}

		close(stop)
		p = &retryingStableStore{&fullDisk{raft.NewInmemStore(), 1}, slog.New(log), stop}
		if err := p.SetUint64([]byte("term"), 7); err != nil {
			t.Error(err)
		}
		if n, _ := p.GetUint64([]byte("term")); n != 0 {
			t.Errorf("%d was written on a full disk", n)
		}
	})
}

// abandonedFuture is a future that Raft never completes.
type abandonedFuture struct{ never chan struct{} }

func (f abandonedFuture) Error() error {
	<-f.never
	return nil
}

// A stopping controller does not wait for futures that Raft never completes.
func TestAbandonedFuture(t *testing.T) {
	t.Parallel()
	c := &consensus{ended: make(chan struct{})}
	f := abandonedFuture{make(chan struct{})}
	defer close(f.never)
	close(c.ended)
	if err := c.await(f); !errors.Is(err, raft.ErrRaftShutdown) {
		t.Error(err)
	}
}
