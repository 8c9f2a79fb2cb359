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

	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// group is a controller, a name server and replicas of one broker name.
type group struct {
	t          *testing.T
	names      *namesrv.NameServer
	settings   controller.Config
	controller *controller.Controller
}

func startGroup(t *testing.T, change ...func(*controller.Config)) *group {
	t.Helper()
	g := &group{t: t, names: startNames(t), settings: controller.DefaultConfig()}
	cfg := &g.settings
	cfg.BindAddress, cfg.Peers, cfg.SelfID, cfg.StorePath = "127.0.0.1", "n0-127.0.0.1:0", "n0", storetest.TempDir(t)
	for _, f := range change {
		f(cfg)
	}
	g.startController()
	return g
}

func (g *group) startController() {
	g.t.Helper()
	c := controller.New(g.settings, testLog(g.t))
	if err := c.Start(); err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { c.Close() }) //nolint:errcheck // closed twice in some tests
	g.controller = c
}

// join returns the settings of a replica.
func (g *group) join(change ...func(*Config)) Config {
	cfg := testConfig(storetest.TempDir(g.t))
	cfg.EnableControllerMode, cfg.ControllerAddr, cfg.NamesrvAddr = true, g.controller.Addr().String(), g.names.Addr().String()
	cfg.AllAckInSyncStateSet, cfg.SlaveSyncInterval, cfg.SlaveTimeout = true, 50, 60_000
	for _, f := range change {
		f(&cfg)
	}
	return cfg
}

func (p *peer) leads() bool { return p.b.role.IsMaster() }

// inSync waits until the master's set has n replicas.
func (p *peer) inSync(n int) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint(n, " replicas in sync"), func() bool {
		set, _ := p.b.ha.SyncStateSet()
		return p.leads() && len(set) == n
	})
}

func numbered(from, to int) (all []string) {
	for i := range to - from {
		all = append(all, fmt.Sprint("m", from+i))
	}
	return all
}

func (p *peer) holds(want []string) {
	p.t.Helper()
	var got []string
	for _, m := range p.pullAll("T", 0, len(want)) {
		got = append(got, string(m.Body))
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("%s has %q, want %q", p.b.Addr(), got, want)
	}
}

// TestFailover kills and stops masters. Each time another replica has all acknowledged
// messages, and an old master that comes back follows it.
func TestFailover(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	configs := []Config{g.join(), g.join()}
	peers := []*peer{startWith(t, configs[0]), nil}
	peers[1] = startWith(t, configs[1])
	sent, leader := 0, 0
	if !peers[0].leads() || peers[1].leads() {
		t.Fatal("the first is to lead and the second to follow")
	}
	for _, kill := range []bool{true, false, true} {
		old, next := peers[leader], peers[1-leader]
		old.inSync(2)
		for range 10 {
			old.send("T", 0, fmt.Sprint("m", sent), "")
			sent++
		}
		old.ok(protocol.CodeUpdateConsumerOffset, fields("consumerGroup", "TOOLS_CONSUMER", "topic", "T", "queueId", "0", "commitOffset", fmt.Sprint(sent)), nil)
		end := old.close
		if kill {
			eventually(t, "offset on the slave", func() bool {
				return next.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "TOOLS_CONSUMER"}, 0) == int64(sent)
			})
			end = old.kill
		}
		began := time.Now()
		var ending sync.WaitGroup
		ending.Go(end)
		eventually(t, "another master", next.leads)
		took := time.Since(began)
		ending.Wait()
		t.Logf("kill=%v: another master after %s", kill, took.Round(time.Millisecond))
		next.holds(numbered(0, sent))
		if at := next.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "TOOLS_CONSUMER"}, 0); at != int64(sent) && (kill || took < 200*time.Millisecond) { // else the new one may have given up asking
			t.Errorf("kill=%v: the group's offset is %d, want %d", kill, at, sent)
		}
		next.send("T", 0, fmt.Sprint("m", sent), "")
		sent++
		eventually(t, "the name server knows the new master", func() bool {
			members, err := next.b.registrar.MemberGroup(t.Context(), g.names.Addr().String())
			return err == nil && members.BrokerAddrs[protocol.MasterID] == next.b.Addr()
		})
		peers[leader] = startWith(t, configs[leader])
		leader = 1 - leader
	}
	peers[leader].inSync(2)
}

func (p *peer) kill() {
	p.c.Close()
	if err := p.b.Kill(); err != nil {
		p.t.Error(err)
	}
}

// TestMasterWithoutADisk: a master whose disk fails has a replica elected. It follows that one, but
// does not count as being in sync.
func TestMasterWithoutADisk(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	b, err := New(g.join(func(c *Config) { c.FlushDiskType = store.SyncFlush }), slog.New(slog.DiscardHandler))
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
	old := &peer{t: t, b: b, c: remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute})}
	t.Cleanup(func() { old.c.Close(); b.Close() }) //nolint:errcheck // its store cannot be closed cleanly
	next := startWith(t, g.join())
	old.inSync(2)
	old.send("T", 0, "m0", "")
	broken.Store(true)
	if code := old.trySend(sendHeader("T", 1, ""), "lost").Status; code == protocol.RespSuccess {
		t.Error("a message was acknowledged that is not on the disk")
	}
	eventually(t, "another master", next.leads)
	eventually(t, "the old one follows", func() bool { return !b.role.IsMaster() })
	next.holds(numbered(0, 1))
	next.send("T", 0, "m1", "")
	next.inSync(1)
}

// TestFence: a master without controllers first acknowledges only messages that every
// possible successor has, and later none.
func TestFence(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	p := startWith(t, g.join(func(c *Config) {
		c.ControllerHeartbeatTimeout, c.SlaveTimeout, c.AllAckInSyncStateSet = 60_000, 50, false
	}))
	eventually(t, "a lease", func() bool { return p.trySend(sendHeader("T", 0, ""), "m0").Status == protocol.RespSuccess })
	m := p.pullAll("T", 0, 1)[0]
	if err := g.controller.Close(); err != nil {
		t.Fatal(err)
	}
	set, epoch := p.b.ha.SyncStateSet()
	p.b.ha.SetSyncStateSet(append(slices.Clone(set), 99), epoch+1) // who never responds
	eventually(t, "no acknowledgement", func() bool {
		code := p.trySend(sendHeader("T", 0, ""), "m").Status
		if code == protocol.RespServiceNotAvailable {
			t.Fatal("the master acknowledged alone for as long as its lease went on")
		}
		return code == protocol.RespFlushSlaveTimeout
	})
	if got := p.sendBack(&m, "g", 3); got.Status != protocol.RespSystemError {
		t.Errorf("a message that was sent back, and that the next master may lack: code %d", got.Status)
	}
	p.b.role.Lease().BeforeHeartbeat(0) // it has run out
	eventually(t, "the fence", func() bool {
		resp := p.trySend(sendHeader("T", 0, ""), "m")
		return resp.Status == protocol.RespServiceNotAvailable && strings.Contains(resp.Remark, "lost its controllers")
	})
}

// TestRefusedFolders: a directory is rejected if its id is lost, if it belongs to another
// broker, or if its log cannot be compared with the master's. The rejection does not remove
// the mark of a crash.
func TestRefusedFolders(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	for name, tc := range map[string]struct {
		file, text string // what becomes of a file; "": it is gone
		want       string
	}{
		"lost identity": {"brokerIdentity", "", "is lost, but the store was replicated before"},
		"of another":    {"brokerIdentity", "DefaultCluster#broker-x#1", "is of broker broker-x"},
		"lost epochs":   {"epochFileCheckpoint", "", "epochFileCheckpoint is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := g.join(func(c *Config) { c.BrokerName = strings.ReplaceAll(name, " ", "-") })
			p := startWith(t, cfg)
			p.send("T", 0, "m0", "")
			p.close()
			path := filepath.Join(cfg.StorePathRootDir, tc.file)
			err := os.Remove(path)
			if tc.text != "" {
				err = os.WriteFile(path, []byte(tc.text), 0o600)
			}
			abort := filepath.Join(cfg.StorePathRootDir, "abort")
			if err := errors.Join(err, os.WriteFile(abort, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			b, err := New(cfg, testLog(t))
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

// TestCopiedFolder rejects a broker whose directory is a copy of that of another one,
// which lives: both would lead.
func TestCopiedFolder(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	master := startWith(t, g.join())
	cfg := g.join(func(c *Config) { c.ControllerHeartbeatTimeout = 100 })
	if err := os.WriteFile(filepath.Join(cfg.StorePathRootDir, "brokerIdentity"), []byte("DefaultCluster#broker-t#1"), 0o600); err != nil {
		t.Fatal(err)
	}
	b, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); !errors.Is(err, ErrTopology) || !strings.Contains(err.Error(), "broker id 1 is alive at "+master.b.Addr()) {
		t.Errorf("started: %v", err)
	}
	if !master.leads() {
		t.Error("the master leads no more")
	}
}

// TestDoubtOutlivesAStop: after a crash a store may lack records. It still counts as such a
// store if its broker is stopped before it has a role.
func TestDoubtOutlivesAStop(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	cfg := g.join()
	startWith(t, cfg).close()
	if err := os.WriteFile(filepath.Join(cfg.StorePathRootDir, "abort"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	busy := cfg
	busy.HAListenPort = int(g.controller.Addr().Port())
	b, err := New(busy, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err == nil || !b.running {
		t.Fatalf("the start ended with %v", err)
	}
	for _, clean := range []bool{false, true} {
		p := startWith(t, cfg)
		eventually(t, "a role", p.leads)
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
			g := startGroup(t)
			never := func(c *Config) { c.SlaveSyncInterval = time.Hour.Milliseconds() }
			configs := []Config{g.join(never), g.join(never)}
			old := startWith(t, configs[0])
			old.b.tables.Topics.Ensure("First", 1, protocol.PermRead|protocol.PermWrite, false, 0)
			next := startWith(t, configs[1])
			old.inSync(2)
			eventually(t, "the only copy", func() bool { return next.b.tables.Topics.Get("First") != nil })
			c, m := protocol.NewTopicConfig("New"), &statictopic.Mapping{HostedQueues: map[int32][]statictopic.Part{11: {{QueueID: 11, BrokerName: old.b.Name()}}}}
			c.ReadQueueNums, c.WriteQueueNums, m.BrokerName = 12, 12, old.b.Name()
			if _, err := old.b.tables.Topics.SetMapping(c, m, false); err != nil {
				t.Fatal(err)
			}
			old.send("New", 11, "m0", "")
			eventually(t, "the message on the replica", func() bool { return next.b.store.MaxOffset("New", 11) == 1 })
			eventually(t, "its topic", func() bool { return next.b.tables.Topics.Get("New") != nil })
			if !heard { // as if the master had died before it answered
				next.b.tables.Topics.Remove("New")
				next.b.tables.Topics.MarkUnresolved("New")
			}
			old.kill()
			eventually(t, "another master", next.leads)
			made := next.b.tables.Topics.Get("New")
			if made == nil || made.WriteQueueNums != 12 {
				t.Fatalf("the topic is %+v", made)
			}
			if heard && made.Mapping == nil {
				t.Error("the topic is not static any more")
			}
			again := startWith(t, configs[0])
			next.inSync(2)
			again.close()
			if got := next.pullAll("New", 11, 1); string(got[0].Body) != "m0" {
				t.Errorf("got %q", got[0].Body)
			}
		})
	}
}

// TestSlaveLeaves: a slave that stops or dies costs its master no acknowledgement,
// although all in sync have to have each message.
func TestSlaveLeaves(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	master := startWith(t, g.join())
	cfg := g.join()
	for _, kill := range []bool{false, true} {
		slave := startWith(t, cfg)
		master.inSync(2)
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			if kill {
				slave.kill()
			} else {
				slave.close()
			}
		}()
		slowest := time.Duration(0)
		for sent := 0; ; sent++ {
			began := time.Now()
			master.send("T", 0, "m", "")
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

// TestDeliveryWaitsForReplicas: a delayed message counts as delivered when all in
// sync have it under its own topic.
func TestDeliveryWaitsForReplicas(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	master := startWith(t, g.join())
	startWith(t, g.join())
	master.inSync(2)
	master.send("T", 0, "later", props("DELAY", "2")) // 5 s: not before the set has changed
	set, epoch := master.b.ha.SyncStateSet()
	master.b.ha.SetSyncStateSet(append(slices.Clone(set), 99), epoch+1) // who never responds
	before := master.b.store.MaxPhysical()
	eventually(t, "a delivery", func() bool { return master.b.store.MaxPhysical() > before })
	for end := time.Now().Add(100 * time.Millisecond); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if next, _ := master.b.delay.Progress(1); next != 0 {
			t.Fatal("it counts as delivered before all in sync have it")
		}
	}
	master.b.ha.SetSyncStateSet(set, epoch+2)
	eventually(t, "the end of the delivery", func() bool { next, _ := master.b.delay.Progress(1); return next == 1 })
	master.holds([]string{"later"})
}
