package machine

import (
	"errors"
	"io"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vnet/vnettest"
)

func withMachine(t *testing.T, seed uint64, test func(*testing.T, *Machine)) {
	synctest.Test(t, func(t *testing.T) {
		network := vnettest.New(seed, time.Millisecond)
		defer network.Close()
		m := New(network, netip.MustParseAddr("10.0.0.1"), seed)
		defer m.Close()
		test(t, m)
	})
}

// startIdle starts a process that does nothing, so that the test can act in its place.
func startIdle(m *Machine) (p *Process, env Env) {
	p = m.Start(func(e Env) (io.Closer, error) {
		env = e
		return io.NopCloser(nil), nil
	})
	<-p.Started()
	return p, env
}

func TestDeadProcessIsFenced(t *testing.T) {
	t.Parallel()

	withMachine(t, 1, func(t *testing.T, m *Machine) {
		p, dead := startIdle(m)
		p.Kill()

		_, next := startIdle(m)
		for env, works := range map[*Env]bool{&dead: false, &next: true} {
			_, listenErr := env.Network.Listen(":0")
			if writeErr := vfs.WriteFile(env.FS, "/f", []byte("x"), true); (listenErr == nil) != works || (writeErr == nil) != works {
				t.Errorf("alive %v: listen %v, write %v", works, listenErr, writeErr)
			}
		}
	})
}

func TestFailedStart(t *testing.T) {
	t.Parallel()

	withMachine(t, 1, func(t *testing.T, m *Machine) {
		undo := m.FillDisk()
		p := m.Start(func(env Env) (io.Closer, error) { return nil, vfs.WriteFile(env.FS, "/f", []byte("x"), true) })
		<-p.Ended()
		if !errors.Is(p.Err(), syscall.ENOSPC) {
			t.Errorf("on a full disk: %v", p.Err())
		}

		undo()
		_, env := startIdle(m)
		m.FailSyncs(1)
		if cached, synced := vfs.WriteFile(env.FS, "/f", []byte("x"), false), env.FS.SyncDir("/"); cached != nil ||
			!errors.Is(synced, syscall.EIO) {
			t.Errorf("with failing syncs: write %v, sync %v", cached, synced)
		}
	})
}

// A power cut in any disk operation keeps each change that has returned, and leaves no damage.
func TestRaftStoreSurvivesPowerCut(t *testing.T) {
	t.Parallel()

	for ops := range 60 {
		withMachine(t, uint64(ops), func(t *testing.T, m *Machine) {
			p, env := startIdle(m)
			store, _, _ := env.OpenRaftStores("/raft.db")
			m.PowerCutAfter(ops)

			var stored uint64
			for store.StoreLog(&raft.Log{Index: stored + 1}) == nil {
				stored++
			}

			<-p.Ended()
			_, env = startIdle(m)
			store, _, err := env.OpenRaftStores("/raft.db")
			if last, _ := store.LastIndex(); err != nil || last < stored || last > stored+1 {
				t.Fatalf("cut after %d operations: stored %d entries, found %d: %v", ops, stored, last, err)
			}

			if _, err := m.FlipBit("/raft.db"); err == nil {
				if _, _, err := env.OpenRaftStores("/raft.db"); err == nil {
					t.Error("a flipped bit went unnoticed")
				}
			}
		})
	}
}
