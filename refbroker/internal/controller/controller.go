// Package controller is RocketMQ's controller (Java: ControllerManager with DLedgerController or
// JRaftController). It tracks the replicas and the SyncStateSet of each broker name, elects a master, and
// elects another when the master dies.
//
// All controllers apply the same events in the same order, through hashicorp/raft. The result of an event is a
// pure function (event.apply) of the event and the current state, which is immutable and replaced as a whole.
// Liveness is not replicated: brokers send heartbeats to all controllers, and the leader copies its view into
// each event. Elections are serialized for each broker name.
//
// Brokers of Java and of refbroker can use these controllers, but the Raft protocol and the stored data are not
// Java's, so one group cannot mix both kinds.
//
// To measure a failover, read the leader's log: it has "master lost", "master elected" and "replicas notified",
// with the time since the loss.
package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Controller is one member of a controller group. It is safe for concurrent use after Start has returned.
type Controller struct {
	config    *conf.Live[Config]
	log       *slog.Logger
	err       error // from invalid settings; Start returns it
	server    *remoting.Server
	client    *remoting.Client // to brokers
	stream    *raftStream
	live      *liveness
	consensus atomic.Pointer[consensus] // nil until Start has started Raft
	addr      netip.AddrPort

	metrics       *metrics // nil if metrics are disabled
	exporter      *exporter.Exporter
	electionLocks sync.Map // broker name → *task.Mutex

	stop   chan struct{}
	wg     sync.WaitGroup
	mu     sync.Mutex // guards closed
	closed bool
}

// New returns a controller that is not started yet. A nil log means slog.Default().
func New(cfg Config, log *slog.Logger) *Controller {
	log = cmp.Or(log, slog.Default())
	cfg.Metrics.Network = cfg.Hooks.Network
	clientTLS, tlsErr := cfg.ClientConfig(log)
	c := &Controller{
		config: conf.NewLive(&cfg, cfg.File),
		log:    log,
		live:   newLiveness(),
		client: remoting.NewClient(remoting.ClientOptions{Network: cfg.Hooks.Network, Log: log, TLS: clientTLS}),
		stop:   make(chan struct{}),
	}

	c.config.Dynamic = DynamicKeys
	g, err := cfg.group()
	gate, gateErr := auth.NewNodeGate(cfg.Nodes, log)
	if invalid := errors.Join(gateErr, cfg.Metrics.Check(), cfg.Memory.Check()); err == nil && invalid != nil {
		err = configErrorf("%w", invalid)
	}
	if err != nil {
		c.err = err
		return c
	}

	options := remoting.ServerOptions{Hooks: cfg.Hooks, Log: log, Idle: remoting.IdleSeconds(cfg.MaxIdle), Budget: cfg.Memory.New()}
	c.err = errors.Join(tlsErr, cfg.TLSSettings.ApplyTo(&options))
	c.server = remoting.NewServer(options)
	c.stream = newRaftStream(vnet.OrTCP(cfg.Hooks.Network), g, gate, strconv.FormatUint(rand.Uint64(), 36), log, c.hasLog)
	c.server.HandleOther(magic[0], c.stream.handleConn)

	c.server.OnConnect(func(conn *remoting.Conn) {
		conn.OnClose(func() { c.handleLosses(c.live.removeConn(conn)) })
	})

	if cfg.Metrics.Enabled() {
		c.metrics = newMetrics(c)
		c.server.OnResponse(c.metrics.recordResponse)
	}

	c.registerHandlers(cfg, gate)
	return c
}

// probeTimeout is how long Start waits for the other controllers to respond.
const probeTimeout = 500 * time.Millisecond

// Start joins the other controllers and begins to serve brokers. The user can fix errors that wrap ErrConfig or
// ErrStore, and ports that are in use. After such an error nothing has changed on disk.
func (c *Controller) Start() error {
	if c.err != nil {
		return c.err
	}
	if err := c.listen(); err != nil {
		return err
	}
	if err := c.stream.probe(); err != nil {
		return configErrorf("%w; fix the settings of one of them", err)
	}

	cfg := c.config.Get()
	f, err := openStorage(cfg, c.group())
	if err != nil {
		return err
	}

	cons, err := startRaft(cfg, f, c.stream, c.log, c.onLeadership)
	if err != nil {
		return errors.Join(err, f.close())
	}

	c.consensus.Store(cons)
	if err := c.startExporter(); err != nil {
		return err
	}

	c.scanMasters() // this controller may have become leader before c.consensus was set
	c.wg.Go(c.watch)
	c.log.Info("controller started", "id", c.group().self.id, "addr", c.addr, "group", c.group().name, "dir", f.path)
	return nil
}

// listen opens the port for brokers, and the one for controllers if that is another.
func (c *Controller) listen() error {
	g := *c.group()
	var err error
	if c.addr, err = c.bind(g.self.addr); err != nil {
		return err
	}

	if host, port, _ := net.SplitHostPort(g.self.addr); port == "0" && len(g.peers) == 1 { // any free port
		g.self.addr = net.JoinHostPort(host, strconv.Itoa(int(c.addr.Port())))
		g.self.raft, g.peers = g.self.addr, []peer{g.self}
		c.stream.group.Store(&g)
	}

	if g.self.raft != g.self.addr {
		_, err = c.bind(g.self.raft)
	}
	return err
}

func (c *Controller) bind(addr string) (netip.AddrPort, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return c.server.Listen(net.JoinHostPort(c.config.Get().BindAddress, port))
}

// group returns the controllers of the group.
func (c *Controller) group() *group { return c.stream.group.Load() }

// Addr returns the address that brokers use.
func (c *Controller) Addr() netip.AddrPort { return c.addr }

// Kill is Close after all connections have been dropped, so that leadership is not transferred. The
// controller must have started.
func (c *Controller) Kill() error {
	c.consensus.Load().leading.Store(false)
	c.client.Close()
	return errors.Join(c.stream.Close(), c.server.Close(), c.Close())
}

// Close stops the controller. A leader first transfers its leadership. Accepted requests get up to a second to
// finish.
func (c *Controller) Close() error {
	c.mu.Lock()
	again := c.closed
	c.closed = true
	c.mu.Unlock()

	if again {
		return nil
	}

	close(c.stop)
	var err error
	if cons := c.consensus.Load(); cons != nil {
		err = cons.close()
	}

	if c.server != nil {
		c.stream.Close() //nolint:errcheck // it has no error
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		c.server.Shutdown(ctx) //nolint:errcheck // brokers retry at another controller
	}

	c.client.Close()
	c.wg.Wait()
	if err = errors.Join(err, c.exporter.Close()); err != nil {
		return fmt.Errorf("stop controller: %w", err)
	}

	return nil
}

// spawn runs f on another goroutine, for which Close waits.
func (c *Controller) spawn(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Go(f)
	}
}

// hasLog reports whether this controller's log has entries from any leader.
func (c *Controller) hasLog() bool {
	cons := c.consensus.Load()
	return cons != nil && cons.raft.LastIndex() > firstEntry
}

// Leads reports whether this controller is the leader.
func (c *Controller) Leads() bool { return c.leading() != nil }

// leading returns the Raft node if it is the leader, else nil.
func (c *Controller) leading() *consensus {
	if cons := c.consensus.Load(); cons != nil && cons.leading.Load() {
		return cons
	}
	return nil
}

// leaderState returns the state of a broker name, or nil if the name is unknown or this controller is not
// the leader.
func (c *Controller) leaderState(name string) *syncStateInfo {
	if cons := c.leading(); cons != nil {
		return cons.fsm.get(name)
	}
	return nil
}

func (c *Controller) propose(e *event) (applyResult, error) {
	cons := c.leading()
	if cons == nil {
		return applyResult{}, errNotLeader
	}
	since := time.Now()
	o, err := cons.propose(e)
	c.metrics.recordProposal(e, &o, time.Since(since), err)
	return o, err
}

// registerHandlers runs heartbeats in the reader, and gives reads a pool of their own. So neither waits behind
// changes, which wait for the disks of a majority. Heartbeats and changes need the nodes' credentials.
func (c *Controller) registerHandlers(cfg Config, gate *auth.NodeGate) {
	c.server.Handle(protocol.CodeBrokerHeartbeat, remoting.WithHeader(c.heartbeat).Handle, remoting.Inline())
	c.handleOn(remoting.NewPool("reads", cfg.Threads, cfg.QueueCapacity), handlers{
		protocol.CodeControllerGetMetadataInfo:  c.metadata,
		protocol.CodeControllerGetReplicaInfo:   remoting.WithHeader(c.replicaInfo),
		protocol.CodeControllerGetSyncStateData: c.syncStateData,
		protocol.CodeControllerGetNextBrokerID:  remoting.WithHeader(c.nextBrokerID),
		protocol.CodeGetControllerConfig:        c.getConfig,
	})

	changes := handlers{
		protocol.CodeControllerAlterSyncStateSet: c.alterSyncStateSet,
		protocol.CodeControllerElectMaster:       remoting.WithHeader(c.electMaster),
		protocol.CodeControllerRegisterBroker:    remoting.WithHeader(c.registerBroker),
		protocol.CodeControllerApplyBrokerID:     remoting.WithHeader(c.applyBrokerID),
		protocol.CodeCleanBrokerData:             remoting.WithHeader(c.cleanBrokerData),
		protocol.CodeUpdateControllerConfig:      c.updateConfig,
	}

	c.handleOn(remoting.NewPool("changes", cfg.Threads, cfg.QueueCapacity), changes)
	c.server.Guard(func(r *remoting.Request) error {
		if changes[r.Code] == nil && r.Code != protocol.CodeBrokerHeartbeat {
			return nil
		}
		return gate.Check(&r.Command, r.Conn.Remote().Addr())
	})
}

type handlers map[protocol.RequestCode]remoting.Responder

func (c *Controller) handleOn(pool *remoting.Pool, all handlers) {
	for code, h := range all {
		c.server.Handle(code, h.Handle, remoting.On(pool))
	}
}
