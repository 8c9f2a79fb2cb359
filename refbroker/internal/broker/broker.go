package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/exporter"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Broker is one broker. Make it with New, then call Start and, at the end, Close.
type Broker struct {
	core

	// The pieces.
	admin        *administration
	access       *accessControl
	membership   *membership
	popping      *popping
	transactions *transactions
	cold         *coldReads
	routes       *routes
	upstream     *upstream
	acting       *acting
	replicas     *replicas // nil without controllers

	// The role.
	changing   sync.Mutex  // held while the role changes
	masterRole string      // ASYNC_MASTER or SYNC_MASTER: the role when the broker is master
	promoting  atomic.Bool // the master's services are starting; clients still see a slave
	leaving    atomic.Bool // the broker is handing over to another master

	// What serves requests.
	pools     pools
	transport remoting.ServerOptions
	server    *remoting.Server // all requests
	vip       *remoting.Server // all requests except pulls and pops; its port is two below the main one
	listen    netip.AddrPort
	exporter  *exporter.Exporter

	orphaned chan struct{} // signals dropOrphanedPolls

	cleanAfter    time.Duration // see store.Options
	roleWait      time.Duration // how long Start waits for a role from the controllers
	handOverWait  time.Duration // limits a handover
	configVersion atomic.Int64  // how often the settings were changed at run time

	// The start and the end.
	ready     chan struct{} // closed when requests may be served
	open      sync.Once
	stop      chan struct{}
	once      sync.Once
	wg        sync.WaitGroup
	killed    bool
	killError error
}

// New makes a broker. Call Start to start it.
func New(cfg Config, log *slog.Logger) (*Broker, error) {
	if log == nil {
		log = slog.Default()
	}
	if err := cfg.check(); err != nil {
		return nil, err
	}
	if err := checkFrames(&cfg, log); err != nil {
		return nil, err
	}
	if cfg.hidden() {
		log.Info("only this machine reaches the broker; for others set brokerIP1 and brokerIP2 to its address", "brokerIP1", cfg.BrokerIP1)
	}
	transport := remoting.ServerOptions{Log: log, Idle: remoting.IdleSeconds(cfg.ServerChannelMaxIdleSeconds), Budget: cfg.Memory.New()}
	if err := cfg.TLSSettings.Set(&transport); err != nil {
		return nil, err
	}
	encrypted, err := cfg.ToOthers(log)
	if err != nil {
		return nil, err
	}
	b := &Broker{
		core:         core{live: conf.NewLive(&cfg, cfg.File), log: log, fs: vfs.OS, now: time.Now},
		transport:    transport,
		pools:        newPools(&cfg),
		roleWait:     bootWait,
		handOverWait: handOverWait,
		orphaned:     make(chan struct{}, 1),
		ready:        make(chan struct{}),
		stop:         make(chan struct{}),
	}
	b.live.Check = checkNext(&cfg)
	b.access = newAccessControl(&cfg, log)
	if cfg.Metrics.On() {
		b.metrics = newMetrics(b)
	}
	b.topics = newTopics(b.fs, b.config)
	b.stats = newStats(b.topics.isSystem)
	b.groups = newGroups(b.fs, b.config)
	b.offsets = newOffsets(b.fs, &cfg)
	b.modes, b.locks = newRequestModes(b.fs, &cfg), newQueueLocks(time.Now)
	b.popping = newPopping(b, &cfg)
	b.offsets.before = b.popping.flushPopped
	b.cold = newColdReads(&b.core)
	b.admin = &administration{core: &b.core, access: b.access, popping: b.popping}
	b.topics.failed, b.groups.failed, b.modes.failed = b.logUnsaved, b.logUnsaved, b.logUnsaved
	b.groups.topicsFull = func() bool { return b.topics.count() >= maxTopics }
	b.membership = &membership{core: &b.core}
	b.clients = newClients(time.Now, b.membership.notifyMembers)
	if b.filters, err = newConsumerFilters(b.fs, b.config, log); err != nil {
		return nil, err
	}
	b.clients.left = b.filters.unregister
	if b.schedule, err = newSchedule(b.fs, &cfg, log); err != nil {
		return nil, err
	}
	b.schedule.count = b.countDue
	b.masterRole = cfg.BrokerRole
	if cfg.EnableControllerMode {
		b.masterRole, b.replicas = RoleSyncMaster, newReplicas(b, &cfg)
	}
	b.term.Store(newTerm(false, cfg.BrokerID, 0))
	b.transactions = newTransactions(b)
	who, _ := cfg.Access.Credentials() // checked
	b.client = caller{remoting.NewClient(remoting.ClientOptions{Log: log, Timeout: 3 * time.Second, TLS: encrypted, Credentials: who})}
	b.names = &nameServers{
		log: log, client: b.client.Client, request: b.registration, answered: b.registered,
		leave:  func() *protocol.Command { return b.identified(protocol.CodeUnregisterBroker) },
		locate: b.locator(),
		who:    func() string { return b.Name() + "/" + number(b.term.Load().id) },
		period: time.Duration(cfg.RegisterNameServerPeriod) * time.Millisecond, timeout: registerTimeout(&cfg),
	}
	b.names.apart.Store(true) // until the broker has a role
	b.upstream = newUpstream(&b.core)
	b.acting = &acting{core: &b.core, upstream: b.upstream, beginDuties: b.beginDuties, viewWakeup: make(chan struct{}, 1)}
	b.upstream.acts = b.acting.acts
	b.routes = newRoutes(b)
	b.topics.changed = b.names.changed
	b.serve()
	return b, nil
}

// checkFrames warns if no frame can have the longest message that the settings allow.
func checkFrames(cfg *Config, log *slog.Logger) error {
	longest, err := remoting.FrameLimit()
	if err == nil && cfg.MaxMessageSize > longest {
		log.Warn("maxMessageSize is more than a frame can have: connections that bring longer messages are closed; "+
			"to allow longer frames, set -Dcom.rocketmq.remoting.frameMaxLength in JAVA_OPT, and for clients too", "maxMessageSize", cfg.MaxMessageSize, "frame", longest)
	}
	return err
}

func registerTimeout(cfg *Config) time.Duration {
	return time.Duration(max(cfg.RegisterBrokerTimeoutMills, 100)) * time.Millisecond
}

// Addr returns the address that the broker advertises to clients.
func (b *Broker) Addr() string { return b.addr }

// User returns the user with a name, or nil if there is none.
func (b *Broker) User(ctx context.Context, name string) (*auth.User, error) {
	return b.access.user(ctx, name)
}

// Start recovers the store, opens the ports and registers with the name servers. It waits for
// name servers that do not answer, but at most bootWait.
func (b *Broker) Start() error { return b.StartContext(context.Background()) }

// StartContext is Start. If ctx ends before the store is recovered, which may take minutes, it
// returns store.ErrStopped.
func (b *Broker) StartContext(ctx context.Context) error {
	if err := b.start(ctx); err != nil {
		b.Close() //nolint:errcheck // the first error is the one to return
		return fmt.Errorf("start broker %s: %w", b.Name(), err)
	}
	return nil
}

// bootWait is how long the start waits for name servers.
const bootWait = 3 * time.Second

func (b *Broker) start(ctx context.Context) error {
	cfg := b.config()
	if err := b.bind(cfg); err != nil {
		return err
	}
	if b.replicas != nil {
		if err := b.replicas.identify(); err != nil {
			return err
		}
	}
	if err := b.load(); err != nil {
		return err
	}
	settings := cfg.Storage
	settings.AccessMessageInMemoryMaxRatio = cfg.inMemory()
	s, err := store.Open(settings, store.Options{
		FS:              b.fs,
		Log:             b.log,
		Host:            b.storeHost,
		Slave:           cfg.BrokerRole == RoleSlave,
		Rebuild:         cfg.BrokerRole == RoleSlave,
		RequireConfirm:  cfg.EnableControllerMode,
		Settings:        func() *Storage { return &b.config().Storage },
		FirstCleanDelay: b.cleanAfter,
		OnExpired:       b.expired,
		OnArrival:       b.arrived,
		BitMap:          b.filters.bitMap,
		IsBatchTopic:    b.upstream.batchQueue,
		CompactedTopics: b.topics.compacted,
		FetchCompacted:  b.olderMessages,
		Stop:            ctx.Done(),
	})
	if err != nil {
		return err
	}
	b.store, b.schedule.store = s, outlet{s, b}
	if b.replicas != nil && b.replicas.id.Load() != 0 && !s.StoppedCleanly() {
		b.replicas.unverified.Store(true)
	}
	if err := b.access.prepare(cfg); err != nil {
		return err
	}
	if b.replicas != nil {
		if err := b.replicas.checkEpochs(s); err != nil {
			return err
		}
	}
	b.holds = newHolds(s, b.config)
	if err := b.openTimer(); err != nil {
		return err
	}
	if err := s.Start(); err != nil {
		return err
	}
	if b.timer != nil {
		b.timer.Start()
	}
	b.started = time.Now()
	if err := b.startExporter(cfg); err != nil {
		return err
	}
	b.loops(cfg)
	return b.takeRole(cfg)
}

// load reads the files of the folder config.
func (b *Broker) load() error {
	if err := b.fs.MkdirAll(b.config().configDir()); err != nil {
		return err
	}
	if err := checkFolder(b.fs, b.config().configDir()); err != nil {
		return err
	}
	return errors.Join(b.topics.load(), b.groups.load(), b.offsets.load(), b.schedule.load(), b.modes.load(), b.filters.load(), b.popping.orders.load(),
		b.access.load(b.config()))
}

// arrived is called by the store's dispatch for every message.
func (b *Broker) arrived(a store.Arrival) {
	b.schedule.arrived(a)
	if a.Topic == topicTimer && b.timer != nil {
		b.timer.NotifyArrival()
	}
	if b.holds != nil { // not while the store recovers
		b.holds.arrived(a)
		b.popping.arrived(a)
	}
}

// loops starts the periodic tasks.
func (b *Broker) loops(cfg *Config) {
	b.wg.Go(func() { b.holds.watch(b.stop) })
	b.wg.Go(b.dropOrphanedPolls)
	b.every(time.Duration(max(cfg.FlushConsumerOffsetInterval, 1))*time.Millisecond, func() { b.logUnsaved("consumer offsets", b.offsets.save()) })
	b.every(time.Duration(max(cfg.FlushDelayOffsetInterval, 1))*time.Millisecond, func() { b.logUnsaved("delay offsets", b.schedule.save()) })
	b.every(saveFiltersEvery, func() {
		b.logUnsaved("consumer filters", b.filters.save())
		b.logUnsaved("pops in order", b.popping.orders.save())
	})
	b.every(time.Hour, b.popping.orders.clean)
	b.every(coldPeriod, b.cold.turn)
	b.every(protectPeriod, b.stopSlowGroups)
	b.every(time.Hour, b.cleanMappings)
	b.every(noticePeriod, b.membership.tellChanged)
	b.every(10*time.Second, func() {
		b.clients.expire(time.Duration(b.config().ChannelExpiredTimeout) * time.Millisecond)
	})
	b.every(time.Second, func() { b.stats.second(b.now(), b.store.Stats().PutDistribution) })
	b.every(time.Duration(max(cfg.TransactionMetricInterval, 1))*time.Millisecond, func() {
		b.logUnsaved("transaction metrics", b.transactions.metrics.Save())
	})
	b.every(minuteStep, func() {
		now := b.now()
		b.meters(func(m *meter) { m.read(now) })
	})
}

// logUnsaved logs that something was not saved, if err is not nil.
func (b *Broker) logUnsaved(what string, err error) {
	if err != nil {
		b.log.Error(what+" are not saved", "err", err)
	}
}

// every calls f at an interval until the broker stops.
func (b *Broker) every(interval time.Duration, f func()) {
	b.wg.Go(func() { task.Every(b.stop, interval, f) })
}

// Kill ends the broker as if its process had been killed: connections break, requests
// get no answer, and name servers and controllers are not told. Only the files are
// closed properly.
func (b *Broker) Kill() error {
	b.once.Do(func() {
		b.killed = true
		b.client.Close()
		err := errors.Join(b.server.Close(), b.vip.Close())
		b.killError = errors.Join(err, b.close())
	})
	return b.killError
}

// Close unregisters the broker, answers the requests that it has accepted, and closes the store.
func (b *Broker) Close() error {
	var err error
	b.once.Do(func() { err = b.close() })
	return err
}

// closeWait limits each step of Close that depends on other nodes.
const closeWait = 2 * time.Second

func (b *Broker) close() error {
	if b.replicas != nil && b.ha != nil && !b.killed {
		b.replicas.handOver()
	}
	close(b.stop)
	if b.replicas != nil {
		b.replicas.leave()
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeWait)
	defer cancel()
	b.names.close(ctx)
	b.open.Do(func() { close(b.ready) })
	if b.holds != nil {
		b.holds.close()
	}
	b.popping.close()
	for _, s := range []*remoting.Server{b.server, b.vip} {
		if err := s.Shutdown(ctx); err != nil {
			b.log.Warn("requests were cut off", "err", err)
		}
	}
	b.changing.Lock()
	b.term.Load().end()
	b.changing.Unlock()
	b.wg.Wait()
	var err error
	if !b.started.IsZero() {
		err = b.transactions.close()
	}
	if b.timer != nil {
		err = errors.Join(err, b.timer.Close())
	}
	if b.ha != nil {
		err = errors.Join(err, b.ha.Close())
	}
	b.client.Close()
	return errors.Join(err, b.exporter.Close(), b.closeStore()) // the last metrics are read from the store
}

// serve makes the servers, and sets their handlers.
func (b *Broker) serve() {
	b.server, b.vip = remoting.NewServer(b.transport), remoting.NewServer(b.transport)
	for _, s := range []*remoting.Server{b.server, b.vip} {
		s.OnConnect(func(c *remoting.Conn) {
			select {
			case <-b.ready:
				c.OnClose(func() { b.checkOrphaned(c) })
			case <-c.Done():
			}
		})
		b.route(s)
		if b.metrics != nil {
			s.OnAnswer(b.metrics.answered)
		}
		if b.access.on() {
			s.Guard(b.access.allowed)
		}
	}
	pull, lite := remoting.On(b.pools.pull), remoting.On(b.pools.litePull)
	b.server.Handle(protocol.CodePullMessage, b.pull, pull, remoting.Recycled())
	b.server.Handle(protocol.CodeLitePullMessage, b.pull, lite, remoting.Recycled())
	b.server.Handle(protocol.CodePopMessage, b.popping.pop, pull, remoting.Recycled())
	b.server.Handle(protocol.CodePeekMessage, b.popping.peek, pull)
	b.server.Handle(protocol.CodeNotification, b.popping.notification, pull)
	b.server.Handle(protocol.CodePollingInfo, b.popping.pollingInfo, pull)
}

// route sets the handlers of the requests that both ports serve.
func (b *Broker) route(s *remoting.Server) {
	p := &b.pools
	for code, h := range map[protocol.RequestCode]remoting.Handler{
		protocol.CodeSendMessage: b.send, protocol.CodeSendMessageV2: b.send, protocol.CodeSendBatchMessage: b.send,
		protocol.CodeAckMessage: b.popping.ackHandler((*ackCall).ackMessage), protocol.CodeBatchAckMessage: b.popping.ackHandler((*ackCall).ackBatch),
		protocol.CodeChangeMessageInvisibleTime: b.popping.ackHandler((*ackCall).changeInvisible),
		protocol.CodeUpdateConsumerOffset:       b.updateConsumerOffset, // in the order in which the client sends them, because a later offset may be smaller
	} {
		s.Handle(code, h, remoting.Inline())
	}
	for pool, handlers := range map[*remoting.Pool]map[protocol.RequestCode]remoting.Handler{
		p.send: {protocol.CodeConsumerSendMsgBack: b.sendBack, protocol.CodeRecallMessage: b.recall},
		p.consumers: {
			protocol.CodeGetConsumerListByGroup: b.membership.consumerList,
			protocol.CodeQueryConsumerOffset:    b.queryConsumerOffset,
		},
		p.query:        {protocol.CodeQueryMessage: b.queryMessage, protocol.CodeViewMessageByID: b.viewMessage},
		p.heartbeat:    {protocol.CodeHeartBeat: b.membership.heartbeat},
		p.clients:      {protocol.CodeUnregisterClient: b.membership.unregisterClient, protocol.CodeCheckClientConfig: b.membership.checkClientConfig},
		p.balance:      {protocol.CodeQueryAssignment: b.queryAssignment, protocol.CodeSetMessageRequestMode: b.setRequestMode},
		p.transactions: {protocol.CodeEndTransaction: b.endTransaction},
		p.replies:      {protocol.CodeSendReplyMessage: b.sendReply, protocol.CodeSendReplyMessageV2: b.sendReply},
		p.admin:        b.adminHandlers(),
	} {
		for code, h := range handlers {
			s.Handle(code, h, remoting.On(pool))
		}
	}
}
