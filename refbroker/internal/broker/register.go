package broker

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// nameServers keeps the broker registered with all name servers. Each has its own
// goroutine, which registers all topics at the start and from time to time, and changed
// topics at once. If a name server does not answer, it tries again every second. If the
// connection ends, it registers everything again at once, because the name server may
// have restarted.
type nameServers struct {
	log    *slog.Logger
	client *remoting.Client
	// request makes a REGISTER_BROKER command; nil names stand for all topics.
	request func(names []string) *protocol.Command
	// answered is called with the answer to a registration.
	answered func(*protocol.Command)
	leave    func() *protocol.Command // makes UNREGISTER_BROKER
	locate   func(context.Context) ([]string, error)
	who      func() string // returns the broker's name and id, for the log
	period   time.Duration
	timeout  time.Duration

	locating sync.Mutex // before mu

	mu    sync.Mutex
	links []*link // replaced as a whole
	wg    sync.WaitGroup
	apart atomic.Bool // the broker has no role yet, and must not be registered
}

// link is one name server.
type link struct {
	n      *nameServers
	addr   string
	wakeup chan struct{}
	end    context.CancelFunc

	mu      sync.Mutex
	all     bool     // all topics are to be registered
	names   []string // changed topics
	asked   uint64   // number of the last change
	done    uint64   // number of the last change that was registered
	failed  uint64   // number of the last change that was tried in vain
	waiting []waiter
	joining bool           // the next registration of all topics tells a new role
	conn    *remoting.Conn // of the last registration
	watch   watch
}

// waiter waits for a change to be registered or to fail.
type waiter struct {
	change uint64
	done   chan<- struct{}
}

const registerRetry = time.Second

// errNoNameServer means that the settings name no name server.
var errNoNameServer = errors.New("no name server")

// open keeps the broker registered with these name servers, until stop is closed. It does
// not unregister from earlier ones, which forget the broker after a while.
func (n *nameServers) open(addrs []string, stop <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if task.Stopped(stop) {
		return
	}
	var links []*link
	for _, addr := range addrs {
		if at(links, addr) != nil {
			continue
		}
		l := at(n.links, addr)
		if l == nil {
			l = n.begin(addr, stop)
		}
		links = append(links, l)
	}
	for _, l := range n.links {
		if at(links, l.addr) == nil {
			l.end()
		}
	}
	n.links = links
}

func at(links []*link, addr string) *link {
	for _, l := range links {
		if l.addr == addr {
			return l
		}
	}
	return nil
}

func (n *nameServers) begin(addr string, stop <-chan struct{}) *link {
	l := &link{n: n, addr: addr, wakeup: make(chan struct{}, 1), all: true, asked: 1, joining: true}
	ctx, cancel := task.Until(stop)
	l.end = cancel
	n.wg.Go(func() {
		defer cancel()
		l.run(ctx)
	})
	return l
}

func (n *nameServers) current() []*link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links
}

// changed registers topics. It does not wait.
func (n *nameServers) changed(names ...string) {
	for _, l := range n.current() {
		l.mu.Lock()
		l.asked++
		l.names = append(l.names, names...)
		l.mu.Unlock()
		task.Notify(l.wakeup)
	}
}

// everything registers all topics, without waiting.
func (n *nameServers) everything() {
	for _, l := range n.current() {
		l.mu.Lock()
		l.asked++
		l.all = true
		l.mu.Unlock()
		task.Notify(l.wakeup)
	}
}

// join registers the broker, with all topics, after it has got a role.
func (n *nameServers) join() {
	n.apart.Store(false)
	for _, l := range n.current() {
		l.mu.Lock()
		l.joining = true
		l.mu.Unlock()
	}
	n.everything()
}

// await waits until all name servers know the changes so far. It does not wait for those
// where the registration has failed, and not longer than limit.
func (n *nameServers) await(limit time.Duration) {
	links := n.current()
	done := make(chan struct{}, len(links))
	for _, l := range links {
		l.notify(done)
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for range links {
		select {
		case <-done:
		case <-timer.C:
			return
		}
	}
}

// notify makes the link write to done when it has tried to register the changes so far.
func (l *link) notify(done chan<- struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if max(l.done, l.failed) >= l.asked {
		done <- struct{}{}
		return
	}
	l.waiting = append(l.waiting, waiter{l.asked, done})
}

func (l *link) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wakeup:
		case <-timer.C:
			l.mu.Lock()
			l.all = true
			l.mu.Unlock()
		}
		if l.n.apart.Load() {
			continue
		}
		err := l.register(ctx)
		wait := l.n.period
		if err != nil {
			wait = registerRetry
		}
		l.report(err, &failing)
		timer.Reset(wait)
	}
}

// report logs the first failure, the first success after it, and the registration of a new role.
func (l *link) report(err error, failing *bool) {
	switch {
	case err != nil && !*failing && !errors.Is(err, context.Canceled):
		l.n.log.Warn("registration with name server failed, will try again", "address", l.addr, "err", err)
	case err == nil && l.joined() || *failing && err == nil:
		l.n.log.Info("registered with name server", "address", l.addr, "broker", l.n.who())
	}
	*failing = err != nil
}

// joined reports whether the last successful registration told a new role.
func (l *link) joined() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.joining && !l.all // if all is set, there was another new role meanwhile
	l.joining = l.joining && !was
	return was
}

// register tells the name server what has changed since the last success.
func (l *link) register(ctx context.Context) error {
	l.mu.Lock()
	names, change := l.names, l.asked
	if l.all {
		names = nil
	}
	whole := l.all
	l.all, l.names = false, nil
	l.mu.Unlock()
	if !whole && len(names) == 0 {
		return nil
	}
	cmd, change := l.command(names, change)
	err := l.send(ctx, cmd)
	if !whole && protocol.IsResponseError(err) { // the name server may have forgotten the broker
		err = l.send(ctx, l.n.request(nil))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.all, l.failed = true, change
	} else {
		l.done = change
	}
	l.tell()
	return err
}

// command makes the registration of the named topics, and of those that change while it is
// being made. These must be in it because it has the version of the whole table, and a name
// server ignores a second registration with the same version.
func (l *link) command(names []string, change uint64) (*protocol.Command, uint64) {
	for {
		cmd := l.n.request(names)
		l.mu.Lock()
		late := l.names
		if names == nil || len(late) == 0 {
			l.mu.Unlock()
			return cmd, change
		}
		names, change, l.names = append(names, late...), l.asked, nil
		l.mu.Unlock()
	}
}

// tell wakes those who wait for changes that the link has tried to register. The caller holds mu.
func (l *link) tell() {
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

func (l *link) send(ctx context.Context, cmd *protocol.Command) error {
	ctx, cancel := context.WithTimeout(ctx, l.n.timeout)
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
		return fmt.Errorf("register with %s: refused with %w", l.addr, err)
	}
	l.watch.on(conn, func() {
		l.mu.Lock()
		l.all = true
		l.mu.Unlock()
		task.Notify(l.wakeup)
	})
	l.n.answered(resp)
	return nil
}

// connect returns the last connection, or a new one.
func (l *link) connect(ctx context.Context) (*remoting.Conn, error) {
	if l.conn != nil && !l.conn.Closed() {
		return l.conn, nil
	}
	conn, err := l.n.client.Dial(ctx, l.addr)
	if err != nil {
		return nil, fmt.Errorf("register with %s: %w", l.addr, err)
	}
	l.conn = conn
	return conn, nil
}

// close unregisters the broker, but takes no longer than ctx allows. The links must have
// been stopped.
func (n *nameServers) close(ctx context.Context) {
	links := n.current()
	n.wg.Wait()
	var leaving sync.WaitGroup
	for _, l := range links {
		if l.conn == nil || l.conn.Closed() {
			continue
		}
		leaving.Go(func() {
			if _, err := l.conn.Invoke(ctx, n.leave()); err != nil {
				n.log.Debug("not unregistered", "address", l.addr, "err", err)
			}
		})
	}
	leaving.Wait()
}

// longestPlain is the longest body of a registration that fits into a frame as it is. Longer ones
// are compressed. Name servers then do not learn order and topicSysFlag of the topics.
const longestPlain = protocol.MaxFrame - 64<<10

// registration makes a REGISTER_BROKER command for the named topics, nil for all.
func (b *Broker) registration(names []string) *protocol.Command {
	cfg := b.config()
	var all map[string]protocol.TopicConfig
	var version protocol.DataVersion
	if names == nil || cfg.EnableSingleTopicRegister { // with this setting Java's broker leaves the other topics as they are; so does a registration of all topics
		all, version = b.topics.snapshot()
	} else {
		all, version = b.topics.some(names)
	}
	for name, c := range all { // remove the rights that the whole broker does not have
		c.Perm &= cfg.BrokerPermission | protocol.PermInherit
		all[name] = c
	}
	table := protocol.RegisterBrokerBody{
		FilterServerList: []string{},
		TopicConfigs: protocol.TopicConfigTable{
			DataVersion: version, TopicConfigTable: all, MappingDataVersion: &protocol.DataVersion{},
			TopicQueueMappingDetailMap: map[string]protocol.TopicQueueMappingDetail{},
			TopicQueueMappingInfoMap:   b.topics.mappingInfos(all),
		},
	}
	body, compressed := table.Encode(cfg.CompressedRegister), cfg.CompressedRegister
	if !compressed && len(body) > longestPlain {
		body, compressed = table.Encode(true), true
	}
	cmd := b.identified(protocol.CodeRegisterBroker)
	cmd.Body = body
	cmd.Fields.Set("haServerAddr", b.haAddr)
	cmd.Fields.Set("enableActingMaster", strconv.FormatBool(cfg.EnableSlaveActingMaster))
	if cfg.EnableSlaveActingMaster {
		cmd.Fields.Set("heartbeatTimeoutMillis", number(cfg.BrokerNotActiveTimeout))
	}
	if cfg.Zone != "" {
		cmd.Fields.Set("__ZONE_NAME", cfg.Zone)
	}
	cmd.Fields.Set("compressed", strconv.FormatBool(compressed))
	cmd.Fields.Set("bodyCrc32", strconv.FormatInt(int64(crc32.ChecksumIEEE(body)&0x7fffffff), 10))
	return cmd
}

// identified makes a command with the fields that identify this broker.
func (c *core) identified(code protocol.RequestCode) *protocol.Command {
	cfg := c.config()
	return &protocol.Command{
		Code: code,
		Fields: protocol.Fields{
			{Key: "brokerName", Value: cfg.BrokerName},
			{Key: "brokerAddr", Value: c.addr},
			{Key: "clusterName", Value: cfg.BrokerClusterName},
			{Key: "brokerId", Value: strconv.FormatInt(c.term.Load().id, 10)},
		},
	}
}

// registered handles the answer to a registration. On a master it lists the ordered topics.
// On a slave it has the address of the master.
func (b *Broker) registered(resp *protocol.Command) {
	if b.isSlave() {
		var r protocol.RegisterBrokerResponseHeader
		_ = r.Decode(resp.Fields) // has no errors
		b.upstream.leader.report(strings.Clone(r.MasterAddr), strings.Clone(r.HAServerAddr), b.config().EnableControllerMode)
		return
	}
	if len(resp.Body) == 0 {
		return
	}
	var order protocol.KVTable
	if err := protocol.Unmarshal(resp.Body, &order); err != nil {
		b.log.Warn("answer of a name server cannot be read", "err", err)
		return
	}
	b.topics.setOrder(order.Table)
}
