package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// ownController gives the controller a fixed port on an address that no other test has, so that it
// can start again.
func ownController(t *testing.T) func(*controller.Config) {
	return func(c *controller.Config) {
		c.BindAddress = brokertest.OwnHost(t)
		c.Peers = "n0-" + c.BindAddress + ":9878"
	}
}

// killUnnoticed kills a master without its controller noticing: its last heartbeat came over a connection that
// stays open.
func (p *connectedBroker) killUnnoticed(other *connectedBroker) {
	p.T.Helper()
	link := p.b.replica.manager.links[0]

	link.mu.Lock()
	go func() {
		<-p.b.replica.Stop
		link.mu.Unlock()
	}()

	conn, err := other.Conn.Dial(p.T.Context(), link.addr)
	if err != nil {
		p.T.Fatal(err)
	}
	if _, err := link.heartbeat(p.T.Context(), conn); err != nil {
		p.T.Fatal(err)
	}

	p.kill()
}

// loseTail makes a store look as if a crash had lost the end of its log.
func loseTail(t *testing.T, dir string, from int64) {
	t.Helper()

	log, err := os.OpenFile(filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", 0)), os.O_WRONLY, 0)
	if err == nil {
		_, err = log.WriteAt(make([]byte, 1000), from)
		// With a checkpoint that covers them, the bytes would count as damaged, and the broker would repair them.
		err = errors.Join(err, log.Close(), os.Remove(filepath.Join(dir, "checkpoint")),
			os.Remove(filepath.Join(dir, "checkpoint.bak")),
			os.WriteFile(filepath.Join(dir, "abort"), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestMasterMoves: a master restarts with another address while there is no controller that could
// elect another one. Its slave finds it.
func TestMasterMoves(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t, ownController(t))
	cfg := g.ReplicaConfig(brokertest.OwnAddress(t))
	master := startWith(t, cfg)
	slave := startWith(t, g.ReplicaConfig(func(c *config.Config) { c.SyncBrokerMetadataPeriod = 50 }))
	master.awaitInSync(2)
	if err := g.Controller.Close(); err != nil {
		t.Fatal(err)
	}

	master.kill()
	g.StartController()
	brokertest.OwnAddress(t)(&cfg)
	master = startWith(t, cfg)
	master.Send("T", 0, "m0", "")
	eventually.True(t, "the slave has the message", func() bool { return slave.b.store.MaxOffset("T", 0) == 1 })
	if !master.isMaster() {
		t.Error("another master was elected")
	}
}

// respondWith sets a server's response headers, by request code.
func respondWith(s *remoting.Server, headers map[protocol.RequestCode]protocol.Header) {
	for code, header := range headers {
		s.Handle(code, func(r *remoting.Request) {
			resp := r.Response()
			resp.Fields = protocol.HeaderFields(header)
			r.Reply(resp)
		})
	}
}

// startWithJavaController starts a broker whose controller and master is a server that responds as Java's do.
// The flag is set when the broker requests an election.
func startWithJavaController(t *testing.T) (b *testBroker, requested *atomic.Bool) {
	t.Helper()

	java := remoting.NewServer(remoting.ServerOptions{})
	at, err := java.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { java.Close() })

	respondWith(java, map[protocol.RequestCode]protocol.Header{
		protocol.CodeBrokerHeartbeat:           nil,
		protocol.CodeControllerGetMetadataInfo: &protocol.GetMetaDataResponseHeader{IsLeader: true},
		protocol.CodeControllerGetNextBrokerID: &protocol.GetNextBrokerIDResponseHeader{NextBrokerID: 2},
		protocol.CodeControllerApplyBrokerID:   nil,
		protocol.CodeControllerRegisterBroker:  nil,
		protocol.CodeControllerGetReplicaInfo: &protocol.GetReplicaInfoResponseHeader{
			MasterBrokerID: 1, MasterAddress: at.String(), MasterEpoch: 1,
		},
	})

	java.Handle(protocol.CodeGetBrokerHAStatus, func(r *remoting.Request) { r.ReplyJSON(&protocol.HARuntimeInfo{Master: true}) })
	requested = new(atomic.Bool)
	java.Handle(protocol.CodeControllerElectMaster, func(r *remoting.Request) {
		requested.Store(true)
		r.Error(protocol.RespControllerElectMasterFailed, "")
	})

	java.Handle(protocol.CodeControllerAlterSyncStateSet, func(r *remoting.Request) {
		r.Error(protocol.RespControllerAlterSyncStateSetFailed, "The newSyncStateSet is equal with oldSyncStateSet")
	})

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.EnableControllerMode, cfg.ControllerAddr = true, at.String()
	return startBroker(t, cfg, slog.New(slog.DiscardHandler)), requested
}

// TestNoElectionBeforeMasterHeartbeat: after a restart, Java's controllers name no master until its next
// heartbeat, and elect any broker that requests it. A replica that starts then must not request it.
func TestNoElectionBeforeMasterHeartbeat(t *testing.T) {
	t.Parallel()
	b, sentAt := startWithJavaController(t)
	eventually.True(t, "a role", func() bool { return b.replica.HasRole() || sentAt.Load() })
	if sentAt.Load() {
		t.Error("it asks to be master beside a living one")
	}
}

// TestLostAlterResponse: the controllers already have the wanted SyncStateSet. If the master did not know that,
// an earlier request has succeeded, and its replicas must keep acknowledging.
func TestLostAlterResponse(t *testing.T) {
	t.Parallel()
	b, _ := startWithJavaController(t)
	b.ha.SetSyncStateSet([]int64{2}, 1)
	for _, want := range [][]int64{{2}, {1, 2}} {
		if err := b.replica.manager.changeSyncStateSet(want); err == nil || errors.Is(err, ha.ErrRejected) != (len(want) == 1) {
			t.Errorf("%v: %v", want, err)
		}
	}
}

// TestElectionWithADeadController: a broker does not wait for a controller that does not respond
// before it asks the leader for an election.
func TestElectionWithADeadController(t *testing.T) {
	t.Parallel()

	r := startWith(t, brokertest.StartGroup(t).ReplicaConfig()).b.replica.manager
	dead := &controllerLink{r: r, addr: "127.0.0.1:1"}

	dead.mu.Lock() // a heartbeat is on its way
	r.mu.Lock()
	r.links = append(slices.Clone(r.links), dead)
	r.mu.Unlock()

	result := make(chan error, 1)
	go func() { result <- r.elect(t.Context()) }()

	select {
	case err := <-result:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("it waits")
	}
	dead.mu.Unlock()
}

// TestControllersOfDNS: one name stands for all controllers. One that is not found any more stays
// as long as it responds.
func TestControllersOfDNS(t *testing.T) {
	t.Parallel()
	g := brokertest.StartGroup(t)
	p := startWith(t, g.ReplicaConfig(func(c *config.Config) {
		c.ControllersByDNS, c.LocateInterval = true, time.Hour.Milliseconds()
		c.ControllerAddr = fmt.Sprintf("localhost:%d", g.Controller.Addr().Port())
	}))
	r := p.b.replica.manager
	here := g.Controller.Addr().String()
	known := func() (all []string) {
		for _, l := range r.currentLinks() {
			all = append(all, l.addr)
		}
		return all
	}
	if got := known(); !slices.Equal(got, []string{here}) || !p.isMaster() {
		t.Fatalf("the controllers are %v, want %s", got, here)
	}
	r.setControllers([]string{"127.0.0.1:1"})
	if got := known(); !slices.Equal(got, []string{here, "127.0.0.1:1"}) {
		t.Errorf("with another address there are %v", got)
	}
	r.setControllers([]string{here})
	eventually.True(t, "the address that does not respond is forgotten", func() bool {
		return slices.Equal(known(), []string{here})
	})

	find := func(_ context.Context, host string) ([]string, error) {
		return map[string][]string{"both": {"fd00::1", "10.0.0.2", "10.0.0.1"}, "new": {"fd00::1"}}[host], nil
	}
	c := config.Config{
		RoleSettings: config.RoleSettings{ControllerAddr: "both:1;new:1;both:1"}, LocateSettings: config.LocateSettings{
			ControllersByDNS: true,
		},
	}
	got, err := c.FindControllers(t.Context(), find, map[string][]string{})
	if want := []string{"10.0.0.1:1", "10.0.0.2:1", "[fd00::1]:1"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("found %v, %v, want %v", got, err, want)
	}
}

// TestServiceOfControllers: controllerAddr has a single address, which leads to any of three controllers, as a
// service of Kubernetes does.
func TestServiceOfControllers(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	follower := remoting.NewServer(remoting.ServerOptions{})
	service, err := follower.Listen("127.0.0.1:0")
	own, err2 := follower.Listen("127.0.0.1:0")
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { follower.Close() }) //nolint:errcheck // of no use

	respondWith(follower, map[protocol.RequestCode]protocol.Header{
		protocol.CodeBrokerHeartbeat: nil,
		protocol.CodeControllerGetMetadataInfo: &protocol.GetMetaDataResponseHeader{
			Peers: fmt.Sprintf("n0:%s;n1:%s;n2:127.0.0.1:1;", g.Controller.Addr(), own),
		},
	})

	p := startWith(t, g.ReplicaConfig(func(c *config.Config) {
		c.ControllerAddr = service.String()
		c.LocateInterval = 10
	}))

	p.Send("T", 0, "m", "")
	eventually.True(t, "only the controllers themselves get heartbeats", func() bool {
		return !slices.ContainsFunc(p.b.replica.manager.currentLinks(), func(l *controllerLink) bool {
			return l.addr == service.String()
		})
	})
}

// TestOtherControllers changes controllerAddr while the broker runs.
func TestOtherControllers(t *testing.T) {
	t.Parallel()
	g := brokertest.StartGroup(t)
	p := startWith(t, g.ReplicaConfig(func(c *config.Config) { c.LocateInterval = 10 }))
	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, fmt.Appendf(nil, "controllerAddr=127.0.0.1:1;%s\n", g.Controller.Addr()))
	eventually.True(t, "heartbeats to both", func() bool { return len(p.b.replica.manager.currentLinks()) == 2 })
}

// TestControllerClosesConnections: a controller that ends each connection is not called again without a pause.
func TestControllerClosesConnections(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.EnableControllerMode = true
	cfg.ControllerAddr = brokertest.StartClosingServer(t)
	live := conf.NewLive(&cfg, nil)
	client := remoting.NewClient(remoting.ClientOptions{})
	r := New(Deps{Config: live, Role: role.New(live), Client: peers.Client{Client: client},
		Identity: newIdentity(vfs.OS, &cfg)}).manager
	l := &controllerLink{r: r, addr: cfg.ControllerAddr, wakeup: make(chan struct{}, 1)}
	if err := l.poll(t.Context()); err == nil {
		t.Error("it has responded")
	}

	client.Close() // waits until all OnClose callbacks have run
	if len(l.wakeup) > 0 || len(r.wakeup) > 0 {
		t.Error("the next heartbeat comes at once")
	}
}

// TestRestartInTurn: a master that is stopped right after its replica has come back lets it catch up.
func TestRestartInTurn(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	old := startWith(t, g.ReplicaConfig())
	next := startWith(t, g.ReplicaConfig())
	old.Send("T", 0, "m0", "")
	eventually.True(t, "a replica connects", func() bool { return len(old.b.ha.Status().Connections) > 0 })
	old.b.replica.manager.handoverTimeout = time.Minute // the replica may be slow to catch up
	old.close()
	eventually.True(t, "another master", next.isMaster)
	next.WantBodies(brokertest.NumberedBodies(0, 1))
}

// TestForgottenReplica: controllers that do not know a replica have lost their
// metadata, or are others; the broker names the files that are concerned.
func TestForgottenReplica(t *testing.T) {
	t.Parallel()

	p := startWith(t, brokertest.StartGroup(t).ReplicaConfig())
	r := p.b.replica.manager
	r.Identity.id.Store(77)
	unknown := r.register(t.Context())

	r.roleMu.Lock()
	r.epoch = -1 // as after a start
	r.roleMu.Unlock()

	older := r.applyRole(&protocol.MasterInfo{MasterBrokerID: 5}, &protocol.SyncStateSet{})
	for _, err := range []error{unknown, older} {
		for _, want := range []string{
			"brokerIdentity says that this broker has the id 77", "controllerAddr", "restore", "epochFileCheckpoint",
		} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
	}
}
