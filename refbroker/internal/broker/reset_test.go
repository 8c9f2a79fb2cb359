package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store/storetest"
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
	link := p.b.replicas.links[0]
	link.mu.Lock()
	go func() {
		<-p.b.stop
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

// lose makes a folder that of a crash that has cost the end of the log.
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
			next := startWith(t, g.join(func(c *Config) { c.BrokerHeartbeatInterval = 60_000 })) // a new controller hears of it late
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
	master, slave := startWith(t, cfg), startWith(t, g.join(func(c *Config) { c.SyncBrokerMetadataPeriod = 50 }))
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

// underJava starts a broker whose controller and master is a server that answers as Java's do.
// asked becomes true when the broker asks for an election.
func underJava(t *testing.T) (b *Broker, asked *atomic.Bool) {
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
	java.Handle(protocol.CodeGetBrokerHAStatus, func(r *remoting.Request) { replyJSON(r, &protocol.HARuntimeInfo{Master: true}) })
	asked = new(atomic.Bool)
	java.Handle(protocol.CodeControllerElectMaster, func(r *remoting.Request) {
		asked.Store(true)
		r.Error(protocol.RespControllerElectMasterFailed, "")
	})
	java.Handle(protocol.CodeControllerAlterSyncStateSet, func(r *remoting.Request) {
		r.Error(protocol.RespControllerAlterSyncStateSetFailed, "The newSyncStateSet is equal with oldSyncStateSet")
	})
	cfg := testConfig(storetest.TempDir(t))
	cfg.EnableControllerMode, cfg.ControllerAddr = true, at.String()
	if b, err = New(cfg, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	return b, asked
}

// TestUnheardMaster: after a restart, Java's controllers name no master until they have its next
// heartbeat, and elect any broker that asks. A replica that starts then does not ask.
func TestUnheardMaster(t *testing.T) {
	t.Parallel()
	b, asked := underJava(t)
	eventually(t, "a role", func() bool { return b.replicas.hasRole() || asked.Load() })
	if asked.Load() {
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
		if err := b.replicas.changeSet(want); err == nil || errors.Is(err, ha.ErrRejected) != (len(want) == 1) {
			t.Errorf("%v: %v", want, err)
		}
	}
}
