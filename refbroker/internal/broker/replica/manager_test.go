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
func ownController(c *controller.Config) {
	c.BindAddress = ownHost()
	c.Peers = "n0-" + c.BindAddress + ":9878"
}

// unheard ends a master without its controller noticing: its last heartbeat has come over a
// connection that stays open.
func (p *peer) unheard(other *peer) {
	p.t.Helper()
	link := p.b.replica.manager.links[0]
	link.mu.Lock()
	go func() {
		<-p.b.replica.Stop
		link.mu.Unlock()
	}()
	conn, err := other.c.Dial(p.t.Context(), link.addr)
	if err != nil {
		p.t.Fatal(err)
	}
	if _, err := link.heartbeat(p.t.Context(), conn); err != nil {
		p.t.Fatal(err)
	}
	p.kill()
}

// lose makes a directory that of a crash that has cost the end of the log.
func lose(t *testing.T, dir string, from int64) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", 0)), os.O_WRONLY, 0)
	if err == nil {
		_, err = log.WriteAt(make([]byte, 1000), from)
		err = errors.Join(err, log.Close(), os.WriteFile(filepath.Join(dir, "abort"), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestResetMachine: a master is back before the controllers have missed it, or together with them,
// and its log may lack what it acknowledged: the replica that has everything leads.
func TestResetMachine(t *testing.T) {
	t.Parallel()
	for _, both := range []bool{false, true} {
		t.Run(fmt.Sprint("controller=", both), func(t *testing.T) {
			t.Parallel()
			g := startGroup(t, ownController)
			cfg := g.join(ownAddress)
			old := startWith(t, cfg)
			next := startWith(t, g.join(func(c *config.Config) { c.BrokerHeartbeatInterval = 60_000 })) // a new controller hears of it late
			old.inSync(2)
			old.send("T", 0, "m0", "")
			end := old.b.store.MaxPhysical()
			old.send("T", 0, "m1", "")
			if both {
				if err := g.controller.Close(); err != nil {
					t.Fatal(err)
				}
				old.kill()
				g.startController()
			} else {
				old.unheard(next)
			}
			lose(t, cfg.StorePathRootDir, end)
			again := startWith(t, cfg)
			eventually(t, "the complete replica leads", next.leads)
			next.holds(numbered(0, 2))
			eventually(t, "the other one follows", func() bool { return !again.leads() })
		})
	}
}

// TestMasterMoves: a master restarts with another address while there is no controller that could
// elect another one. Its slave finds it.
func TestMasterMoves(t *testing.T) {
	t.Parallel()
	g := startGroup(t, ownController)
	cfg := g.join(ownAddress)
	master, slave := startWith(t, cfg), startWith(t, g.join(func(c *config.Config) { c.SyncBrokerMetadataPeriod = 50 }))
	master.inSync(2)
	if err := g.controller.Close(); err != nil {
		t.Fatal(err)
	}
	master.kill()
	g.startController()
	ownAddress(&cfg)
	master = startWith(t, cfg)
	master.send("T", 0, "m0", "")
	eventually(t, "the slave has the message", func() bool { return slave.b.store.MaxOffset("T", 0) == 1 })
	if !master.leads() {
		t.Error("another master was elected")
	}
}

// answerWith sets the headers with which a server answers requests, by their codes.
func answerWith(s *remoting.Server, headers map[protocol.RequestCode]protocol.Header) {
	for code, header := range headers {
		s.Handle(code, func(r *remoting.Request) {
			resp := r.Response()
			resp.Fields = protocol.HeaderFields(header)
			r.Reply(resp)
		})
	}
}

// underJava starts a broker whose controller and master is a server that responds as Java's do.
// asked becomes true when the broker asks for an election.
func underJava(t *testing.T) (b *testBroker, sentAt *atomic.Bool) {
	t.Helper()
	java := remoting.NewServer(remoting.ServerOptions{})
	at, err := java.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { java.Close() })
	answerWith(java, map[protocol.RequestCode]protocol.Header{
		protocol.CodeBrokerHeartbeat:           nil,
		protocol.CodeControllerGetMetadataInfo: &protocol.GetMetaDataResponseHeader{IsLeader: true},
		protocol.CodeControllerGetNextBrokerID: &protocol.GetNextBrokerIDResponseHeader{NextBrokerID: 2},
		protocol.CodeControllerApplyBrokerID:   nil,
		protocol.CodeControllerRegisterBroker:  nil,
		protocol.CodeControllerGetReplicaInfo:  &protocol.GetReplicaInfoResponseHeader{MasterBrokerID: 1, MasterAddress: at.String(), MasterEpoch: 1},
	})
	java.Handle(protocol.CodeGetBrokerHAStatus, func(r *remoting.Request) { r.ReplyJSON(&protocol.HARuntimeInfo{Master: true}) })
	sentAt = new(atomic.Bool)
	java.Handle(protocol.CodeControllerElectMaster, func(r *remoting.Request) {
		sentAt.Store(true)
		r.Error(protocol.RespControllerElectMasterFailed, "")
	})
	java.Handle(protocol.CodeControllerAlterSyncStateSet, func(r *remoting.Request) {
		r.Error(protocol.RespControllerAlterSyncStateSetFailed, "The newSyncStateSet is equal with oldSyncStateSet")
	})
	cfg := testConfig(storetest.TempDir(t))
	cfg.EnableControllerMode, cfg.ControllerAddr = true, at.String()
	return startBroker(t, cfg, slog.New(slog.DiscardHandler)), sentAt
}

// TestUnheardMaster: after a restart, Java's controllers name no master until they have its next
// heartbeat, and elect any broker that asks. A replica that starts then does not ask.
func TestUnheardMaster(t *testing.T) {
	t.Parallel()
	b, sentAt := underJava(t)
	eventually(t, "a role", func() bool { return b.replica.HasRole() || sentAt.Load() })
	if sentAt.Load() {
		t.Error("it asks to be master beside a living one")
	}
}

// TestLostAnswer: the controllers have the wanted SyncStateSet already. If that is news, an earlier
// request has succeeded, and its replicas go on acknowledging.
func TestLostAnswer(t *testing.T) {
	t.Parallel()
	b, _ := underJava(t)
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
	r := startWith(t, startGroup(t).join()).b.replica.manager
	dead := &controllerLink{r: r, addr: "127.0.0.1:1"}
	dead.mu.Lock() // a heartbeat is on its way
	r.mu.Lock()
	r.links = append(slices.Clone(r.links), dead)
	r.mu.Unlock()
	answer := make(chan error, 1)
	go func() { answer <- r.elect(t.Context()) }()
	select {
	case err := <-answer:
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
	g := startGroup(t)
	p := startWith(t, g.join(func(c *config.Config) {
		c.ControllersByDNS, c.LocateInterval = true, time.Hour.Milliseconds()
		c.ControllerAddr = fmt.Sprintf("localhost:%d", g.controller.Addr().Port())
	}))
	r, here := p.b.replica.manager, g.controller.Addr().String()
	known := func() (all []string) {
		for _, l := range r.currentLinks() {
			all = append(all, l.addr)
		}
		return all
	}
	if got := known(); !slices.Equal(got, []string{here}) || !p.leads() {
		t.Fatalf("the controllers are %v, want %s", got, here)
	}
	r.setControllers([]string{"127.0.0.1:1"})
	if got := known(); !slices.Equal(got, []string{here, "127.0.0.1:1"}) {
		t.Errorf("with another address there are %v", got)
	}
	r.setControllers([]string{here})
	eventually(t, "the address that does not answer is forgotten", func() bool { return slices.Equal(known(), []string{here}) })

	find := func(_ context.Context, host string) ([]string, error) {
		return map[string][]string{"both": {"fd00::1", "10.0.0.2", "10.0.0.1"}, "new": {"fd00::1"}}[host], nil
	}
	c := config.Config{RoleSettings: config.RoleSettings{ControllerAddr: "both:1;new:1;both:1"}, LocateSettings: config.LocateSettings{ControllersByDNS: true}}
	got, err := c.FindControllers(t.Context(), find, map[string][]string{})
	if want := []string{"10.0.0.1:1", "10.0.0.2:1", "[fd00::1]:1"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("found %v, %v, want %v", got, err, want)
	}
}

// TestServiceOfControllers: controllerAddr has a single address, which leads to any of three controllers, as a
// service of Kubernetes does.
func TestServiceOfControllers(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	follower := remoting.NewServer(remoting.ServerOptions{})
	service, err := follower.Listen("127.0.0.1:0")
	own, err2 := follower.Listen("127.0.0.1:0")
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { follower.Close() }) //nolint:errcheck // of no use
	answerWith(follower, map[protocol.RequestCode]protocol.Header{
		protocol.CodeBrokerHeartbeat:           nil,
		protocol.CodeControllerGetMetadataInfo: &protocol.GetMetaDataResponseHeader{Peers: fmt.Sprintf("n0:%s;n1:%s;n2:127.0.0.1:1;", g.controller.Addr(), own)},
	})
	p := startWith(t, g.join(func(c *config.Config) { c.ControllerAddr, c.LocateInterval = service.String(), 10 }))
	p.send("T", 0, "m", "")
	eventually(t, "only the controllers themselves get heartbeats", func() bool {
		return !slices.ContainsFunc(p.b.replica.manager.currentLinks(), func(l *controllerLink) bool { return l.addr == service.String() })
	})
}

// TestOtherControllers changes controllerAddr while the broker runs.
func TestOtherControllers(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	p := startWith(t, g.join(func(c *config.Config) { c.LocateInterval = 10 }))
	p.ok(protocol.CodeUpdateBrokerConfig, nil, fmt.Appendf(nil, "controllerAddr=127.0.0.1:1;%s\n", g.controller.Addr()))
	eventually(t, "heartbeats to both", func() bool { return len(p.b.replica.manager.currentLinks()) == 2 })
}

// TestControllerHangsUp: a controller that ends each connection is not called again without a pause.
func TestControllerHangsUp(t *testing.T) {
	t.Parallel()
	cfg := testConfig(storetest.TempDir(t))
	cfg.EnableControllerMode, cfg.ControllerAddr = true, hangUp(t)
	live, client := conf.NewLive(&cfg, nil), remoting.NewClient(remoting.ClientOptions{})
	r := New(Deps{Config: live, Role: role.New(live), Client: peers.Client{Client: client}, Identity: newIdentity(vfs.OS, &cfg)}).manager
	l := &controllerLink{r: r, addr: cfg.ControllerAddr, wakeup: make(chan struct{}, 1)}
	if err := l.poll(t.Context()); err == nil {
		t.Error("it has answered")
	}
	client.Close() // waits until all have learned of the end of the connection
	if len(l.wakeup) > 0 || len(r.wakeup) > 0 {
		t.Error("the next heartbeat comes at once")
	}
}

// TestRestartInTurn: a master that is stopped right after its replica has come back lets it catch up.
func TestRestartInTurn(t *testing.T) {
	t.Parallel()
	g := startGroup(t)
	old, next := startWith(t, g.join()), startWith(t, g.join())
	old.send("T", 0, "m0", "")
	eventually(t, "a replica connects", func() bool { return len(old.b.ha.Status().Connections) > 0 })
	old.b.replica.manager.handoverTimeout = time.Minute // the replica may be slow to catch up
	old.close()
	eventually(t, "another master", next.leads)
	next.holds(numbered(0, 1))
}

// TestForgottenReplica: controllers that do not know a replica have lost their
// metadata, or are others; the broker names the files that are concerned.
func TestForgottenReplica(t *testing.T) {
	t.Parallel()
	p := startWith(t, startGroup(t).join())
	r := p.b.replica.manager
	r.Identity.id.Store(77)
	unknown := r.register(t.Context())
	r.roleMu.Lock()
	r.epoch = -1 // as after a start
	r.roleMu.Unlock()
	older := r.applyRole(&protocol.MasterInfo{MasterBrokerID: 5}, &protocol.SyncStateSet{})
	for _, err := range []error{unknown, older} {
		for _, want := range []string{"brokerIdentity says that this broker has the id 77", "controllerAddr", "restore", "epochFileCheckpoint"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
	}
}
