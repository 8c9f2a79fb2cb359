package wire

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

const (
	rebalanceInterval = 20 * time.Second
	rebalanceRetry    = 100 * time.Millisecond // after a failed rebalance
	commitInterval    = time.Second
	requestTimeout    = 3 * time.Second  // also of one maintenance step
	assemblyTimeout   = 10 * time.Second // how long a member waits for the others that start with it
)

// consumer is one member of a group (Java: DefaultMQPushConsumerImpl). One goroutine, maintain, does
// heartbeats, route updates, rebalancing, locks and commits. Each assigned queue has a puller or, in POP mode,
// each broker has a popper. They feed Threads workers, which call the handler.
//
// Lock order: consumer.mu, then puller.mu.
type consumer struct {
	cfg           driver.ConsumerConfig
	nameServers   *nameServers
	client        *remoting.Client
	id            string
	started       time.Time
	strategy      consumeStrategy
	tags          []string // nil: all tags
	topics        []string // see driver.ConsumerConfig.Topics
	retryTopic    string   // of the group; "" if the mode uses none
	subVersion    int64    // version of the subscriptions, ms since 1970
	signsRequests bool
	backoff       time.Duration // after a failed pull or pop

	ready         chan struct{}
	ctx           context.Context // ends when Close begins, under mu; pullers and poppers derive theirs from it
	cancel        context.CancelFunc
	hasCrashed    atomic.Bool
	needRebalance chan struct{} // triggers a route update and a rebalance
	lostBroker    chan struct{} // the same after a failed request, unless a rebalance has just failed too
	needHeartbeat chan struct{}
	work          chan workItem
	locating      chan struct{} // one element for each query of a start offset

	routes      []*route       // of topics; owned by maintain
	retryRoute  *route         // owned by maintain
	seenBrokers brokerLastSeen // owned by maintain
	maintainer  sync.WaitGroup
	loops       sync.WaitGroup // pullers and poppers
	releases    sync.WaitGroup // running calls of puller.releaseQueue
	workers     sync.WaitGroup

	mu           sync.Mutex
	owned        map[protocol.MessageQueue]*puller
	releasing    map[protocol.MessageQueue]bool // queues that are being released
	poppers      map[popSource]*popper
	localOffsets map[protocol.MessageQueue]int64 // for broadcasting: the offsets of released queues
	balanced     bool                            // a rebalance has succeeded
	isReady      bool
}

// NewConsumer joins the group. It returns before queues are assigned: see Ready.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c := d.newConsumer(cfg)
	if err := c.joinGroup(ctx); err != nil {
		c.client.Close()
		d.nameServers.reportError(driver.OpSubscribe, err) // during the load the engine retries without reporting
		return nil, i18n.Errorf("consumer %s: %w", cfg.Instance, err)
	}

	for range cap(c.work) {
		c.workers.Go(c.runWorker)
	}

	for _, topic := range c.watchedTopics() {
		c.nameServers.watchers.add(topic, c.needRebalance)
	}

	c.maintainer.Go(c.maintain)
	return c, nil
}

// watchedTopics returns the topics whose routes each rebalance looks up. The first topic of a count stands for the others.
func (c *consumer) watchedTopics() []string {
	if c.retryTopic == "" {
		return c.topics[:1]
	}
	return []string{c.topics[0], c.retryTopic}
}

// joinGroup looks up the routes, and registers the member and its subscription with the brokers.
func (c *consumer) joinGroup(ctx context.Context) error {
	routes, err := c.nameServers.fetchRoutes(ctx, c.topics)
	if err != nil {
		return err
	}

	for i, r := range routes {
		if err := r.checkReadable(c.topics[i]); err != nil {
			return err
		}
	}
	c.routes = routes

	if err := c.checkExpression(ctx); err != nil {
		return err
	}

	failed := c.sendToBrokers(ctx, c.heartbeatRequest())
	return fatalError(failed, len(c.brokerAddresses())) // maintain retries the brokers that failed
}

func (d *Driver) newConsumer(cfg driver.ConsumerConfig) *consumer {
	cfg.PullBatch = cfg.PullSize(defaultPullBatch)
	if cfg.MaxReconsume <= 0 {
		cfg.MaxReconsume = workloads.DefaultMaxReconsume
	}
	if cfg.Invisible <= 0 {
		cfg.Invisible = driver.DefaultInvisible
	}

	c := &consumer{
		cfg:           cfg,
		nameServers:   d.nameServers,
		id:            clientID(cfg.Instance),
		strategy:      strategyFor(&cfg),
		tags:          workloads.SelectedTags(cfg.Tags),
		signsRequests: d.opts.Access.Credentials != nil,
		backoff:       cmp.Or(d.opts.PullBackoff, defaultBackoff),
		topics:        cfg.Topics(),
		subVersion:    time.Now().UnixMilli(),
		started:       time.Now(),
		ready:         make(chan struct{}),
		needRebalance: make(chan struct{}, 1),
		lostBroker:    make(chan struct{}, 1),
		needHeartbeat: make(chan struct{}, 1),
		work:          make(chan workItem, max(1, cfg.Threads)),
		retryRoute:    &route{},
		seenBrokers:   brokerLastSeen{},
		owned:         map[protocol.MessageQueue]*puller{},
		releasing:     map[protocol.MessageQueue]bool{},
		poppers:       map[popSource]*popper{},
		locating:      make(chan struct{}, maxConcurrent),
		localOffsets:  map[protocol.MessageQueue]int64{},
	}

	c.ctx, c.cancel = context.WithCancel(context.Background())
	opts := d.opts
	if cfg.Mode == driver.Pop {
		opts.JSONHeaders = true // POP request codes do not fit in the binary header
	}
	if cfg.Mode != driver.Pop && !cfg.Broadcast {
		c.retryTopic = protocol.PrefixRetry + cfg.Group
	}

	c.client = opts.newClient(0)
	c.client.Handle(protocol.CodeNotifyConsumerIDsChanged, c.onConsumersChanged, remoting.Inline())
	c.client.Handle(protocol.CodeResetConsumerClientOffset, c.onResetOffset, remoting.Inline())
	return c
}

// Ready is closed once the first rebalance has succeeded and the start offsets of all
// queues of this member are known. For a pop consumer it is closed once the first
// request was sent.
func (c *consumer) Ready() <-chan struct{} { return c.ready }

// checkReady closes c.ready if its condition is met. The caller holds c.mu.
func (c *consumer) checkReady() {
	if c.isReady || !c.balanced {
		return
	}

	for _, p := range c.owned {
		if !p.located && p.hasMaster() { // without a master, a queue may get neither its lock nor its start offset
			return
		}
	}

	for _, p := range c.poppers {
		if !p.started {
			return
		}
	}

	c.isReady = true
	close(c.ready)
}

// onConsumersChanged handles NOTIFY_CONSUMER_IDS_CHANGED.
func (c *consumer) onConsumersChanged(r *remoting.Request) {
	var h protocol.NotifyConsumerIDsChangedRequestHeader
	if h.Decode(r.Fields) == nil && h.ConsumerGroup == c.cfg.Group {
		driver.Notify(c.needRebalance)
	}
	r.Reply(r.Response())
}

// onResetOffset handles RESET_CONSUMER_CLIENT_OFFSET.
func (c *consumer) onResetOffset(r *remoting.Request) {
	defer r.Ignore()

	var body protocol.ResetOffsetBody
	if err := protocol.Unmarshal(r.Body, &body); err != nil {
		c.nameServers.log.Warn("malformed offset reset from a broker", "remote", r.Conn.Remote(), "error", err)
		return
	}

	var h protocol.ResetOffsetRequestHeader
	_ = h.Decode(r.Fields) // only the group is needed
	if h.Group != c.cfg.Group {
		return
	}

	for q, offset := range body.OffsetTable {
		c.mu.Lock()
		p := c.owned[q]
		c.mu.Unlock()
		if p != nil {
			c.restartPuller(p, offset)
		}
	}
}

// maintain runs the periodic and the triggered steps of the member, one at a time, until it is closed.
func (c *consumer) maintain() {
	heartbeatTicks := staggeredTicks(c.ctx, heartbeatInterval, c.cfg.Stagger)
	rebalanceTicks := staggeredTicks(c.ctx, rebalanceInterval, c.cfg.Stagger)
	commitTicks := staggeredTicks(c.ctx, commitInterval, c.cfg.Stagger)
	lockTicks := staggeredTicks(c.ctx, lockInterval, c.cfg.Stagger)
	retry, relock := time.NewTimer(0), time.NewTimer(0) // the first rebalance and lock
	defer retry.Stop()
	defer relock.Stop()

	// While a broker is away, each of the member's queues there fails again and again. They share one backoff, or the load
	// on the name servers would grow with the number of queues.
	var rebalances backoff
	var backoffEnd time.Time
	rebalance := func() {
		if c.runStep(driver.OpMembership, c.rebalance) != nil {
			backoffEnd = time.Now().Add(rebalances.next(c.backoff))
			retry.Reset(rebalances.next(rebalanceRetry))
		} else {
			backoffEnd = time.Time{}
			rebalances.reset()
		}
	}

	for {
		select {
		case <-c.ctx.Done():
			return
		case <-commitTicks:
			for _, p := range c.pullers() {
				p.commit()
			}
			continue
		case <-heartbeatTicks:
			c.runStep(driver.OpMembership, c.sendHeartbeat) //nolint:errcheck // logged; the next one follows
			continue
		case <-c.needHeartbeat:
			c.runStep(driver.OpMembership, c.sendHeartbeat) //nolint:errcheck // logged; the puller triggers another one
			continue
		case <-lockTicks:
		case <-relock.C:
		case <-c.needRebalance:
			rebalance()
		case <-c.lostBroker:
			if time.Now().Before(backoffEnd) {
				continue
			}
			rebalance()
		case <-retry.C:
			rebalance()
		case <-rebalanceTicks:
			rebalance()
		}

		// A rebalance may have brought queues that are not locked yet.
		if c.strategy.locks && c.runStep(driver.OpLock, c.lockAll) != nil {
			relock.Reset(rebalanceRetry)
		}
	}
}

// runStep runs one maintenance step with a timeout, and reports its error.
func (c *consumer) runStep(op driver.Op, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
	defer cancel()
	err := f(ctx)
	if err != nil && ctx.Err() == nil {
		c.reportError(op, err)
	}
	return err
}

func (c *consumer) pullers() []*puller {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.owned))
}

// Close stops pulling, waits for running handlers, commits offsets and leaves the group. ctx bounds the wait.
func (c *consumer) Close(ctx context.Context) error {
	c.mu.Lock()
	if c.ctx.Err() != nil {
		c.mu.Unlock()
		return nil //nolint:nilerr // the consumer was closed before this call
	}

	c.cancel()
	c.mu.Unlock()

	for _, topic := range c.watchedTopics() {
		c.nameServers.watchers.remove(topic, c.needRebalance)
	}

	finished := make(chan struct{})
	go func() {
		c.workers.Wait()
		close(finished)
	}()

	var err error
	select {
	case <-finished:
	case <-ctx.Done():
		err = i18n.Errorf("consumer %s: handlers still running: %w", c.cfg.Instance, ctx.Err())
	}

	c.maintainer.Wait() // returns promptly, because c.ctx cancels its step
	c.releases.Wait()
	if !c.hasCrashed.Load() {
		err = errors.Join(err, c.leaveGroup(ctx))
	}
	c.client.Close()
	c.loops.Wait()
	return err
}

// Crash implements driver.Crasher. A closed client does not connect again, so all later requests fail.
func (c *consumer) Crash(context.Context) error {
	c.hasCrashed.Store(true)
	c.client.Close()
	return nil
}

// reportError reports the error of a request that no caller waits for, unless the member's own crash has caused it.
func (c *consumer) reportError(op driver.Op, err error) {
	if !c.hasCrashed.Load() {
		c.nameServers.reportError(op, err)
	}
}

// leaveGroup commits the offsets, unlocks the queues and unregisters the member, in the order that its successors need.
func (c *consumer) leaveGroup(ctx context.Context) error {
	owned := c.pullers()
	errs := make([]error, len(owned))
	_ = driver.ForEach(context.Background(), len(owned), maxConcurrent, func(_ context.Context, i int) error {
		errs[i] = owned[i].commitNow(ctx)
		return nil // the other queues may be on a broker that works
	})

	failed := cmp.Or(errs...)
	c.unlockQueues(ctx, owned)

	header := &protocol.UnregisterClientRequestHeader{ClientID: c.id, ConsumerGroup: c.cfg.Group}
	for _, err := range c.sendToBrokers(ctx, protocol.NewRequest(protocol.CodeUnregisterClient, header)) {
		c.nameServers.log.Debug("leaving a group failed", "group", c.cfg.Group, "error", err)
	}

	return failed
}

// invokeAsync sends a request without waiting for the response, and reports a failure as one of op.
func (c *consumer) invokeAsync(op driver.Op, addr string, cmd *protocol.Command) {
	err := c.client.GoTimeout(addr, cmd, requestTimeout, func(resp *protocol.Command, err error) {
		if err == nil {
			err = responseError(resp)
		}
		c.reportError(op, err)
	})
	c.reportError(op, err)
}
