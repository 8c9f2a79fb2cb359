package peers

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Deps is what a Registrar uses.
type Deps struct {
	Config *conf.Live[config.Config]
	Log    *slog.Logger
	Client Client
	Topics *meta.Topics
	Role   *role.State
	Stop   <-chan struct{} // closed when the broker stops
}

// Registrar keeps the broker registered with all name servers. Each name server has its own goroutine, which registers all topics
// at the start and periodically, and changed topics immediately. After a failure, the goroutine retries every second. When its
// connection closes, the goroutine registers everything again at once, because the name server may have restarted.
type Registrar struct {
	Deps
	request func(names []string) *protocol.Command // builds REGISTER_BROKER; nil names mean all topics
	period  time.Duration
	timeout time.Duration

	refreshing task.Mutex // lock order: before mu
	resolve    config.Resolver
	resolved   map[string][]string // last addresses of each DNS name; guarded by refreshing

	mu        sync.Mutex
	links     []*nameServerLink // replaced as a whole
	wg        sync.WaitGroup
	suspended atomic.Bool // the broker has no role yet, and must not be registered
}

// NewRegistrar returns a Registrar without name servers. Refresh finds them, and AnnounceRole
// allows the first registration.
func NewRegistrar(d Deps) *Registrar {
	cfg := d.Config.Get()
	n := &Registrar{
		Deps:     d,
		resolve:  net.DefaultResolver.LookupHost,
		resolved: map[string][]string{},
		period:   protocol.Millis(cfg.RegisterNameServerPeriod),
		timeout:  protocol.Millis(max(cfg.RegisterBrokerTimeoutMills, 100)),
	}

	n.request = n.RegisterCommand
	n.suspended.Store(true)
	return n
}

// nameServerLink registers the broker with one name server.
type nameServerLink struct {
	registrar *Registrar
	addr      string
	wakeup    chan struct{}
	cancel    context.CancelFunc

	mu        sync.Mutex
	all       bool     // all topics are to be registered
	names     []string // changed topics
	requested uint64   // number of the last change
	done      uint64   // number of the last change that was registered
	failed    uint64   // number of the last change that failed
	waiting   []waiter
	joining   bool           // the next full registration announces a new role
	conn      *remoting.Conn // of the last registration
	watcher   ConnWatcher
	rejection RejectionLog
}

// waiter waits for a change to be registered or to fail.
type waiter struct {
	change uint64
	done   chan<- struct{}
}

const registerRetry = time.Second

var errNoNameServer = errors.New("no name server")

// setAddresses replaces the name servers. It does not unregister from the removed name servers, which expire the broker after a
// while.
func (n *Registrar) setAddresses(addrs []string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if task.Stopped(n.Stop) {
		return
	}

	var links []*nameServerLink
	for _, addr := range addrs {
		if findLink(links, addr) != nil {
			continue
		}
		l := findLink(n.links, addr)
		if l == nil {
			l = n.startLink(addr)
		}
		links = append(links, l)
	}

	for _, l := range n.links {
		if findLink(links, l.addr) == nil {
			l.cancel()
		}
	}

	n.links = links
}

func findLink(links []*nameServerLink, addr string) *nameServerLink {
	for _, l := range links {
		if l.addr == addr {
			return l
		}
	}
	return nil
}

func (n *Registrar) startLink(addr string) *nameServerLink {
	l := &nameServerLink{registrar: n, addr: addr, wakeup: make(chan struct{}, 1), all: true, requested: 1, joining: true}
	ctx, cancel := task.Until(n.Stop)
	l.cancel = cancel
	n.wg.Go(func() {
		defer cancel()
		l.run(ctx)
	})
	return l
}

func (n *Registrar) currentLinks() []*nameServerLink {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links
}

// RegisterTopics registers topics. It does not wait.
func (n *Registrar) RegisterTopics(names ...string) {
	n.enqueue(func(l *nameServerLink) { l.names = append(l.names, names...) })
}

// RegisterAll registers all topics, without waiting.
func (n *Registrar) RegisterAll() {
	n.enqueue(func(l *nameServerLink) { l.all = true })
}

// enqueue applies a change to each link under its lock, and wakes the link.
func (n *Registrar) enqueue(change func(*nameServerLink)) {
	for _, l := range n.currentLinks() {
		l.mu.Lock()
		l.requested++
		change(l)
		l.mu.Unlock()
		task.Notify(l.wakeup)
	}
}

// AnnounceRole registers the broker with all its topics after a change of role, without waiting.
func (n *Registrar) AnnounceRole() {
	n.suspended.Store(false)
	n.enqueue(func(l *nameServerLink) {
		l.all = true
		l.joining = true
	})
}

// Await waits, for at most limit, until the registration of all earlier changes has succeeded or failed at each name server. It
// returns at once when the broker stops.
func (n *Registrar) Await(limit time.Duration) {
	links := n.currentLinks()
	done := make(chan struct{}, len(links))
	for _, l := range links {
		l.addWaiter(done)
	}

	timer := time.NewTimer(limit)
	defer timer.Stop()

	for range links {
		select {
		case <-done:
		case <-timer.C:
			return
		case <-n.Stop:
			return
		}
	}
}

// addWaiter makes the link write to done when it has tried to register the changes so far.
func (l *nameServerLink) addWaiter(done chan<- struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if max(l.done, l.failed) >= l.requested {
		done <- struct{}{}
		return
	}
	l.waiting = append(l.waiting, waiter{l.requested, done})
}

// requestAll makes the next registration include all topics.
func (l *nameServerLink) requestAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = true
}

func (l *nameServerLink) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()

	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wakeup:
		case <-timer.C:
			l.requestAll()
		}

		if l.registrar.suspended.Load() {
			continue
		}

		err := l.register(ctx)
		wait := l.registrar.period
		if err != nil {
			wait = registerRetry
		}

		l.logResult(err, &failing)
		timer.Reset(wait)
	}
}

// logResult logs the first failure, the first success after it, and the registration of a new role.
func (l *nameServerLink) logResult(err error, failing *bool) {
	switch {
	case l.rejection.Log(l.registrar.Log, l.addr, err):
	case err != nil && !*failing && !errors.Is(err, context.Canceled):
		l.registrar.Log.Warn("registration with name server failed, will try again", "address", l.addr, "err", err)
	case err == nil && (l.takeJoined() || *failing):
		l.registrar.Log.Info("registered with name server",
			"address", l.addr, "broker", fmt.Sprint(l.registrar.Config.Get().BrokerName, "/", l.registrar.Role.BrokerID()))
	}

	*failing = err != nil
}

// takeJoined reports, once, that the last successful registration announced a new role.
func (l *nameServerLink) takeJoined() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.joining && !l.all // if all is set, there was another new role meanwhile
	l.joining = l.joining && !was
	return was
}

// register sends the changes since the last successful registration.
func (l *nameServerLink) register(ctx context.Context) error {
	l.mu.Lock()
	names := l.names
	change := l.requested
	whole := l.all
	if whole {
		names = nil
	}

	l.all = false
	l.names = nil
	l.mu.Unlock()

	if !whole && len(names) == 0 {
		return nil
	}

	cmd, change := l.buildCommand(names, change)
	err := l.send(ctx, cmd)
	if !whole && protocol.IsResponseError(err) { // the name server may have forgotten the broker
		err = l.send(ctx, l.registrar.request(nil))
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if err != nil {
		l.all = true
		l.failed = change
	} else {
		l.done = change
	}

	l.wakeWaiters()
	return err
}

// buildCommand builds the registration of the named topics and of the topics that change meanwhile. The late topics must be
// included, because the registration carries the version of the whole table, and a name server ignores a second registration with
// the same version.
func (l *nameServerLink) buildCommand(names []string, change uint64) (*protocol.Command, uint64) {
	for {
		cmd := l.registrar.request(names)

		l.mu.Lock()
		late := l.names
		if names == nil || len(late) == 0 {
			l.mu.Unlock()
			return cmd, change
		}

		names = append(names, late...)
		change = l.requested
		l.names = nil
		l.mu.Unlock()
	}
}

// wakeWaiters wakes the waiters whose changes the link has tried to register. The caller holds mu.
func (l *nameServerLink) wakeWaiters() {
	kept := l.waiting[:0]
	for _, w := range l.waiting {
		if max(l.done, l.failed) >= w.change {
			w.done <- struct{}{}
		} else {
			kept = append(kept, w)
		}
	}

	l.waiting = kept
}

func (l *nameServerLink) send(ctx context.Context, cmd *protocol.Command) error {
	ctx, cancel := context.WithTimeout(ctx, l.registrar.timeout)
	defer cancel()

	conn, err := l.connect(ctx)
	if err != nil {
		return err
	}

	resp, err := conn.Invoke(ctx, cmd)
	if err != nil {
		return fmt.Errorf("register with %s: %w", l.addr, err)
	}
	if err := resp.Err(); err != nil {
		return fmt.Errorf("register with %s: rejected with %w", l.addr, err)
	}

	l.watcher.Watch(conn, func() {
		l.requestAll()
		task.Notify(l.wakeup)
	})

	l.registrar.handleResponse(resp)
	return nil
}

// connect returns the last connection, or a new one.
func (l *nameServerLink) connect(ctx context.Context) (*remoting.Conn, error) {
	if l.conn != nil && !l.conn.Closed() {
		return l.conn, nil
	}

	conn, err := l.registrar.Client.Dial(ctx, l.addr)
	if err != nil {
		return nil, fmt.Errorf("register with %s: %w", l.addr, err)
	}

	l.conn = conn
	return conn, nil
}

// Close unregisters the broker, for as long as ctx allows. Deps.Stop must be closed.
func (n *Registrar) Close(ctx context.Context) {
	links := n.currentLinks()
	n.wg.Wait()

	var leaving sync.WaitGroup
	for _, l := range links {
		if l.conn == nil || l.conn.Closed() {
			continue
		}
		leaving.Go(func() {
			if _, err := l.conn.Invoke(ctx, n.NewCommand(protocol.CodeUnregisterBroker)); err != nil {
				n.Log.Debug("not unregistered", "address", l.addr, "err", err)
			}
		})
	}

	leaving.Wait()
}

// maxUncompressedBody is the largest registration that fits into a frame. Larger registrations are compressed, and the compressed
// form omits the order flag and topicSysFlag.
const maxUncompressedBody = protocol.MaxFrame - 64<<10

// RegisterCommand makes a REGISTER_BROKER command for the named topics, nil for all.
func (n *Registrar) RegisterCommand(names []string) *protocol.Command {
	cfg := n.Config.Get()
	var all map[string]protocol.TopicConfig
	var version protocol.DataVersion

	// With enableSingleTopicRegister, Java keeps the other topics registered. A full registration has the same effect.
	if names == nil || cfg.EnableSingleTopicRegister {
		all, version = n.Topics.Snapshot()
	} else {
		all, version = n.Topics.Select(names)
	}

	for name, c := range all { // mask with brokerPermission
		c.Perm &= cfg.BrokerPermission | protocol.PermInherit
		all[name] = c
	}

	table := protocol.RegisterBrokerBody{
		FilterServerList: []string{},
		TopicConfigs: protocol.TopicConfigTable{
			DataVersion:                version,
			TopicConfigTable:           all,
			MappingDataVersion:         &protocol.DataVersion{},
			TopicQueueMappingDetailMap: map[string]protocol.TopicQueueMappingDetail{},
			TopicQueueMappingInfoMap:   n.Topics.MappingInfos(all),
		},
	}

	body := table.Encode(cfg.CompressedRegister)
	compressed := cfg.CompressedRegister
	if !compressed && len(body) > maxUncompressedBody {
		body = table.Encode(true)
		compressed = true
	}

	h := &protocol.RegisterBrokerRequestHeader{
		ClusterName:        cfg.BrokerClusterName,
		BrokerAddr:         n.Role.Addr(),
		BrokerName:         cfg.BrokerName,
		BrokerID:           n.Role.BrokerID(),
		HAServerAddr:       n.Role.HAAddr(),
		EnableActingMaster: protocol.Some(cfg.EnableSlaveActingMaster),
		ZoneName:           cfg.Zone,
		Compressed:         compressed,
		BodyCRC32:          int32(crc32.ChecksumIEEE(body) & 0x7fffffff),
	}
	if cfg.EnableSlaveActingMaster {
		h.HeartbeatTimeoutMillis = protocol.Some(cfg.BrokerNotActiveTimeout)
	}
	return &protocol.Command{Code: protocol.CodeRegisterBroker, Header: h, Body: body}
}

// NewCommand makes a command with the fields that identify this broker.
func (n *Registrar) NewCommand(code protocol.RequestCode) *protocol.Command {
	cfg := n.Config.Get()
	return protocol.NewRequest(code, &protocol.NamesrvHeartbeatRequestHeader{
		ClusterName: cfg.BrokerClusterName,
		BrokerAddr:  n.Role.Addr(),
		BrokerName:  cfg.BrokerName,
		BrokerID:    n.Role.BrokerID(),
	})
}

// handleResponse processes the response to a registration, which lists the ordered topics for a master, and the
// master's addresses for a slave.
func (n *Registrar) handleResponse(resp *protocol.Command) {
	if !n.Role.IsMaster() {
		var r protocol.RegisterBrokerResponseHeader
		_ = r.Decode(resp.Fields) // no field is required
		n.Role.Master().Report(strings.Clone(r.MasterAddr), strings.Clone(r.HAServerAddr), n.Config.Get().EnableControllerMode)
		return
	}

	if len(resp.Body) == 0 {
		return
	}

	var order protocol.KVTable
	if err := protocol.Unmarshal(resp.Body, &order); err != nil {
		n.Log.Warn("cannot decode a name server's response", "err", err)
		return
	}

	n.Topics.SetOrdered(order.Table)
}

// Refresh finds the current name servers and registers with them. If it finds none, the previous name servers stay in use.
func (n *Registrar) Refresh() {
	n.refreshing.Lock()
	defer n.refreshing.Unlock()

	ctx, cancel := task.Until(n.Stop)
	defer cancel()

	ctx, cancel = context.WithTimeout(ctx, Timeout)
	defer cancel()

	addrs, err := n.Config.Get().FindNameServers(ctx, n.resolve, n.resolved)
	if err != nil {
		n.Log.Warn("name servers not found", "err", err)
		if len(addrs) == 0 {
			return
		}
	}

	n.setAddresses(addrs)
}

// Addresses returns the current name servers.
func (n *Registrar) Addresses() []string {
	var all []string
	for _, l := range n.currentLinks() {
		all = append(all, l.addr)
	}
	return all
}

// SendHeartbeats sends heartbeats to the name servers, so that they detect the broker's death within
// brokerNotActiveTimeoutMillis.
func (n *Registrar) SendHeartbeats() {
	cfg := n.Config.Get()
	cmd := n.NewCommand(protocol.CodeBrokerHeartbeat)
	if cfg.CompatibleWithOldNameSrv {
		_, version := n.Topics.Select(nil)
		cmd.Code = protocol.CodeQueryDataVersion
		cmd.Body = protocol.Marshal(&version)
	}

	for _, ns := range n.Addresses() {
		if err := n.Client.Oneway(ns, cmd); err != nil {
			n.Log.Debug("cannot send a heartbeat to a name server", "address", ns, "err", err)
		}
	}
}

// deleteRoutesTimeout is shorter than the timeout of the client that waits for the deletion.
const deleteRoutesTimeout = 2 * time.Second

// DeleteRoutes removes this master's queues of deleted topics from the name servers, if the broker has credentials. In Java, the
// client that deletes the topic removes the routes, but name servers with credentials do not know that client's user. A failure
// is only logged: the client's own request to that name server then fails too, and reports the error.
func (n *Registrar) DeleteRoutes(topics []string) {
	cfg := n.Config.Get()
	if cfg.Access.InnerClient == "" || !n.Role.IsMaster() {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), deleteRoutesTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, addr := range n.Addresses() {
		wg.Go(func() {
			for _, topic := range topics {
				if err := n.Client.Admin(addr).DeleteRoute(ctx, topic, protocol.PrefixOneBroker+cfg.BrokerName); err != nil {
					n.Log.Warn("route of a deleted topic not removed", "topic", topic, "address", addr, "err", err)
					return
				}
			}
		})
	}

	wg.Wait()
}

// MemberGroup queries a name server for the brokers that share this broker's name.
func (n *Registrar) MemberGroup(ctx context.Context, nameServer string) (*protocol.BrokerMemberGroup, error) {
	cfg := n.Config.Get()
	var body protocol.BrokerMemberGroupBody
	err := n.Client.Query(ctx, nameServer, protocol.CodeGetBrokerMemberGroup, &protocol.GetBrokerMemberGroupRequestHeader{
		ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName,
	}, &body)
	if err == nil && body.BrokerMemberGroup == nil {
		err = errors.New("no group")
	}

	return body.BrokerMemberGroup, err
}

// OtherReplicas returns the addresses of the other live brokers of this name.
func (n *Registrar) OtherReplicas(ctx context.Context) []string {
	for g := range n.MemberGroups(ctx) {
		return slices.DeleteFunc(slices.Collect(maps.Values(g.BrokerAddrs)), func(addr string) bool { return addr == n.Role.Addr() })
	}
	return nil
}

// RegisteredMaster returns the address of this group's master, or "" if no name server knows one.
func (n *Registrar) RegisteredMaster(ctx context.Context) string {
	for g := range n.MemberGroups(ctx) {
		if g.BrokerAddrs[protocol.MasterID] != "" {
			return g.BrokerAddrs[protocol.MasterID]
		}
	}
	return ""
}

// RouteWait limits how long a client's request waits for the name servers to learn of a topic that it created.
const RouteWait = time.Second

// MemberGroups yields the brokers of this broker's name as each name server lists them. It skips name servers that fail, and
// queries the next name server only if the loop continues.
func (n *Registrar) MemberGroups(ctx context.Context) iter.Seq[*protocol.BrokerMemberGroup] {
	return func(yield func(*protocol.BrokerMemberGroup) bool) {
		for _, addr := range n.Addresses() {
			if g, err := n.MemberGroup(ctx, addr); err == nil && !yield(g) {
				return
			}
		}
	}
}
