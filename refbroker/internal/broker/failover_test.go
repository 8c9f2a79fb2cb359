package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

func (p *connectedBroker) isMaster() bool { return p.b.role.IsMaster() }

// awaitInSync waits until the broker is master and its SyncStateSet has n replicas.
func (p *connectedBroker) awaitInSync(n int) {
	p.T.Helper()
	eventually.True(p.T, fmt.Sprint(n, " replicas in sync"), func() bool {
		set, _ := p.b.ha.SyncStateSet()
		return p.isMaster() && len(set) == n
	})
}

// TestFailover kills and stops masters. Each time another replica has all acknowledged
// messages, and an old master that comes back follows it.
func TestFailover(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	configs := []Config{g.ReplicaConfig(), g.ReplicaConfig()}
	peers := []*connectedBroker{startWith(t, configs[0]), nil}
	peers[1] = startWith(t, configs[1])
	sent, leader := 0, 0
	if !peers[0].isMaster() || peers[1].isMaster() {
		t.Fatal("the first is to lead and the second to follow")
	}

	for _, kill := range []bool{true, false, true} {
		old := peers[leader]
		next := peers[1-leader]
		old.awaitInSync(2)

		for range 10 {
			old.Send("T", 0, fmt.Sprint("m", sent), "")
			sent++
		}

		old.MustCall(protocol.CodeUpdateConsumerOffset,
			fields("consumerGroup", "TOOLS_CONSUMER", "topic", "T", "queueId", "0", "commitOffset", fmt.Sprint(sent)), nil)
		end := old.close
		if kill {
			eventually.True(t, "offset on the slave", func() bool {
				return next.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "TOOLS_CONSUMER"}, 0) == int64(sent)
			})
			end = old.kill
		}

		began := time.Now()
		var ending sync.WaitGroup
		ending.Go(end)
		eventually.True(t, "another master", next.isMaster)
		took := time.Since(began)
		ending.Wait()
		t.Logf("kill=%v: another master after %s", kill, took.Round(time.Millisecond))
		next.WantBodies(brokertest.NumberedBodies(0, sent))

		// After a slow handover, the new master's request may have timed out.
		if at := next.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "TOOLS_CONSUMER"}, 0); at != int64(sent) &&
			(kill || took < 200*time.Millisecond) {
			t.Errorf("kill=%v: the group's offset is %d, want %d", kill, at, sent)
		}

		next.Send("T", 0, fmt.Sprint("m", sent), "")
		sent++

		eventually.True(t, "the name server knows the new master", func() bool {
			members, err := next.b.registrar.MemberGroup(t.Context(), g.NameServer.Addr().String())
			return err == nil && members.BrokerAddrs[protocol.MasterID] == next.b.Addr()
		})

		peers[leader] = startWith(t, configs[leader])
		leader = 1 - leader
	}

	peers[leader].awaitInSync(2)
}

func (p *connectedBroker) kill() {
	p.Conn.Close()
	if err := p.b.Kill(); err != nil {
		p.T.Error(err)
	}
}

// TestMasterWithoutADisk: a master whose disk fails has a replica elected. It follows that one, but
// does not count as being in sync.
func TestMasterWithoutADisk(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	b, err := New(g.ReplicaConfig(func(c *Config) { c.FlushDiskType = store.SyncFlush }), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	var broken atomic.Bool
	b.fs = vfstest.Inject(vfs.OS, func(op vfstest.Op, path string) error {
		if op == vfstest.OpSync && broken.Load() && strings.Contains(path, "commitlog") {
			return syscall.EIO
		}
		return nil
	})

	if err := b.Start(); err != nil {
		t.Fatal(err)
	}

	old := &connectedBroker{brokertest.NewClient(t, b, b.store), b}
	t.Cleanup(func() {
		old.Conn.Close()
		b.Close()
	}) //nolint:errcheck // its store cannot be closed cleanly

	next := startWith(t, g.ReplicaConfig())
	old.awaitInSync(2)
	old.Send("T", 0, "m0", "")
	broken.Store(true)
	if code := old.TrySend(brokertest.SendHeader("T", 1, ""), "lost").Status; code == protocol.RespSuccess {
		t.Error("a message was acknowledged that is not on the disk")
	}

	eventually.True(t, "another master", next.isMaster)
	eventually.True(t, "the old one follows", func() bool { return !b.role.IsMaster() })
	next.WantBodies(brokertest.NumberedBodies(0, 1))
	next.Send("T", 0, "m1", "")
	next.awaitInSync(1)
}

// TestFence: a master without controllers first acknowledges only messages that every
// possible successor has, and later none.
func TestFence(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	p := startWith(t, g.ReplicaConfig(func(c *Config) {
		c.ControllerHeartbeatTimeout = 60_000
		c.SlaveTimeout = 50
		c.AllAckInSyncStateSet = false
	}))

	eventually.True(t, "a lease", func() bool {
		return p.TrySend(brokertest.SendHeader("T", 0, ""), "m0").Status == protocol.RespSuccess
	})

	m := p.PullAll("T", 0, 1)[0]
	if err := g.Controller.Close(); err != nil {
		t.Fatal(err)
	}

	set, epoch := p.b.ha.SyncStateSet()
	p.b.ha.SetSyncStateSet(append(slices.Clone(set), 99), epoch+1) // a replica that never responds

	eventually.True(t, "no acknowledgement", func() bool {
		code := p.TrySend(brokertest.SendHeader("T", 0, ""), "m").Status
		if code == protocol.RespServiceNotAvailable {
			t.Fatal("the master acknowledged alone for as long as its lease went on")
		}
		return code == protocol.RespFlushSlaveTimeout
	})

	if got := p.sendBack(&m, "g", 3); got.Status != protocol.RespSystemError {
		t.Errorf("a message that was sent back, and that the next master may lack: code %d", got.Status)
	}

	p.b.role.Lease().BeforeHeartbeat(0) // the lease has expired
	eventually.True(t, "the fence", func() bool {
		resp := p.TrySend(brokertest.SendHeader("T", 0, ""), "m")
		return resp.Status == protocol.RespServiceNotAvailable && strings.Contains(resp.Remark, "lost its controllers")
	})
}

// TestRejectedStoreDirectories: a store directory is rejected if its id is lost, if it belongs to another
// broker, or if its log cannot be compared with the master's. The rejection does not remove the abort file.
func TestRejectedStoreDirectories(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	for name, tc := range map[string]struct {
		file, text string // the new content of a file whose copy is lost; "" deletes it
		want       string
	}{
		"lost identity": {"brokerIdentity", "", "is lost, but the store was replicated before"},
		"of another":    {"brokerIdentity", "DefaultCluster#broker-x#1", "is of broker broker-x"},
		"lost epochs":   {"epochFileCheckpoint", "", "epochFileCheckpoint is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			cfg := g.ReplicaConfig(func(c *Config) { c.BrokerName = strings.ReplaceAll(name, " ", "-") })
			p := startWith(t, cfg)
			p.Send("T", 0, "m0", "")
			p.close()
			path := filepath.Join(cfg.StorePathRootDir, tc.file)
			err := errors.Join(os.Remove(path), os.RemoveAll(path+"-copy"), os.RemoveAll(path+".bak"))
			if tc.text != "" {
				err = os.WriteFile(path, []byte(tc.text), 0o600)
			}

			abort := filepath.Join(cfg.StorePathRootDir, "abort")
			if err := errors.Join(err, os.WriteFile(abort, nil, 0o600)); err != nil {
				t.Fatal(err)
			}

			b, err := New(cfg, brokertest.Log(t))
			if err != nil {
				t.Fatal(err)
			}
			if err := b.Start(); !errors.Is(err, ErrTopology) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("started: %v", err)
			}
			if opened := b.store != nil; opened != (name == "lost epochs") {
				t.Errorf("store was opened: %v", opened)
			}
			if _, err := os.Stat(abort); err != nil {
				t.Errorf("the next start takes the store for complete: %v", err)
			}
		})
	}
}

// TestCopiedStoreDirectory: a broker whose directory is a copy of a live broker's is rejected, because both
// would be master.
func TestCopiedStoreDirectory(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	master := startWith(t, g.ReplicaConfig())
	cfg := g.ReplicaConfig(func(c *Config) { c.ControllerHeartbeatTimeout = 100 })
	if err := os.WriteFile(filepath.Join(cfg.StorePathRootDir, "brokerIdentity"), []byte("DefaultCluster#broker-t#1"),
		0o600); err != nil {
		t.Fatal(err)
	}

	b, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); !errors.Is(err, ErrTopology) || !strings.Contains(err.Error(), "broker id 1 is alive at "+master.b.Addr()) {
		t.Errorf("started: %v", err)
	}
	if !master.isMaster() {
		t.Error("the master leads no more")
	}
}

// TestUncleanMarkSurvivesStop: after a crash a store may lack records. It stays marked unclean if its broker is
// stopped before it has a role.
func TestUncleanMarkSurvivesStop(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	cfg := g.ReplicaConfig()
	startWith(t, cfg).close()
	if err := os.WriteFile(filepath.Join(cfg.StorePathRootDir, "abort"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	busy := cfg
	busy.HAListenPort = int(g.Controller.Addr().Port())
	b, err := New(busy, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err == nil || !b.running {
		t.Fatalf("the start ended with %v", err)
	}

	for _, clean := range []bool{false, true} {
		p := startWith(t, cfg)
		eventually.True(t, "a role", p.isMaster)
		if got := p.b.store.StoppedCleanly(); got != clean {
			t.Errorf("the store counts as complete: %v, want %v", got, clean)
		}
		p.close()
	}
}

// TestNewTopicOutlivesItsMaster: a master dies before its replica has copied the
// table that a new topic is in.
func TestNewTopicOutlivesItsMaster(t *testing.T) {
	t.Parallel()

	for _, heard := range []bool{true, false} {
		t.Run(fmt.Sprint("heard=", heard), func(t *testing.T) {
			t.Parallel()

			g := brokertest.StartGroup(t)
			never := func(c *Config) { c.SlaveSyncInterval = time.Hour.Milliseconds() }
			configs := []Config{g.ReplicaConfig(never), g.ReplicaConfig(never)}
			old := startWith(t, configs[0])
			old.b.tables.Topics.Ensure("First", 1, protocol.PermRead|protocol.PermWrite, false, 0)
			next := startWith(t, configs[1])
			old.awaitInSync(2)
			eventually.True(t, "the only copy", func() bool { return next.b.tables.Topics.Get("First") != nil })
			c := protocol.NewTopicConfig("New")
			m := &statictopic.Mapping{HostedQueues: map[int32][]statictopic.Part{11: {{QueueID: 11, BrokerName: old.b.Name()}}}}
			c.ReadQueueNums = 12
			c.WriteQueueNums = 12
			m.BrokerName = old.b.Name()
			if _, err := old.b.tables.Topics.SetMapping(c, m, false); err != nil {
				t.Fatal(err)
			}

			old.Send("New", 11, "m0", "")
			eventually.True(t, "the message on the replica", func() bool { return next.b.store.MaxOffset("New", 11) == 1 })
			eventually.True(t, "its topic", func() bool { return next.b.tables.Topics.Get("New") != nil })
			if !heard { // as if the master had died before it answered
				next.b.tables.Topics.Remove("New")
				next.b.tables.Topics.MarkUnresolved("New")
			}

			old.kill()
			eventually.True(t, "another master", next.isMaster)
			made := next.b.tables.Topics.Get("New")
			if made == nil || made.WriteQueueNums != 12 {
				t.Fatalf("the topic is %+v", made)
			}
			if heard && made.Mapping == nil {
				t.Error("the topic is not static any more")
			}

			again := startWith(t, configs[0])
			next.awaitInSync(2)
			again.close()
			if got := next.PullAll("New", 11, 1); string(got[0].Body) != "m0" {
				t.Errorf("got %q", got[0].Body)
			}
		})
	}
}

// TestSlaveLeaves: no send fails when a slave stops or dies, even with allAckInSyncStateSet.
func TestSlaveLeaves(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	master := startWith(t, g.ReplicaConfig())
	cfg := g.ReplicaConfig()
	for _, kill := range []bool{false, true} {
		slave := startWith(t, cfg)
		master.awaitInSync(2)
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			if kill {
				slave.kill()
			} else {
				slave.close()
			}
		}()

		var slowest time.Duration
		for sent := 0; ; sent++ {
			began := time.Now()
			master.Send("T", 0, "m", "")
			slowest = max(slowest, time.Since(began))
			set, _ := master.b.ha.SyncStateSet()
			if len(set) == 1 {
				t.Logf("kill=%v: %d messages, the slowest took %s", kill, sent, slowest.Round(time.Millisecond))
				break
			}
		}

		<-gone
	}
}
