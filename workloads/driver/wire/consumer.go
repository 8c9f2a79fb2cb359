package wire

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

const (
	rebalanceEvery = 20 * time.Second
	rebalanceRetry = 100 * time.Millisecond // after a failed rebalance
	commitEvery    = time.Second
	stepTimeout    = 3 * time.Second // of one step of the upkeep
	maxReconsume   = 16
	assembly       = 10 * time.Second // how long a member waits for the others that start with it
	invisibleTime  = time.Minute
)

// consumer is one member of a group. Its upkeep (heartbeats, routes,
// rebalancing, locks, commits) runs in one goroutine, each owned queue has a
// puller, or each broker a popper, and Threads workers call the handler.
//
// Lock order: consumer.mu, then puller.mu.
type consumer struct {
	cfg    driver.ConsumerConfig
	names  *nameServers
	client *remoting.Client
	id     string
	began  time.Time
	way    way
	tags   []string // nil: everything
	topics []string // the topic and, where failed messages go there, the group's retry topic
	born   int64    // version of the subscriptions, ms since 1970
	signs  bool     // the requests

	ready chan struct{}
	stop  chan struct{}
	kick  chan struct{} // asks for a rebalance, with new routes
	beat  chan struct{} // asks for a heartbeat
	work  chan item

	routes  map[string]*route // by topic; only for the upkeep
	met     met               // only for the upkeep
	keeper  sync.WaitGroup    // upkeep
	loops   sync.WaitGroup    // pullers and poppers
	leaving sync.WaitGroup    // pullers that give their queue away
	workers sync.WaitGroup

	mu        sync.Mutex
	owned     map[protocol.MessageQueue]*puller
	departing map[protocol.MessageQueue]bool  // queues that are being given away
	poppers   map[string]*popper              // by broker
	memory    map[protocol.MessageQueue]int64 // broadcasting: the offsets of queues that went away
	balanced  bool                            // a rebalance has succeeded
	isReady   bool
	closed    bool
}

// NewConsumer joins the group. It returns before queues are assigned: see Ready.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c := d.newConsumer(cfg)
	r, err := d.names.route(ctx, cfg.Topic)
	if err == nil {
		err = r.checkReadable(cfg.Topic)
	}
	if err == nil {
		c.routes[cfg.Topic] = r
		err = c.checkExpression(ctx)
	}
	if err == nil {
		err = c.refused(c.tell(ctx, c.membership())) // the upkeep tells the others again
	}
	if err != nil {
		c.client.Close()
		d.names.failed(driver.OpSubscribe, err) // during the load the engine only tries again
		return nil, fmt.Errorf("consumer %s: %w", cfg.Instance, err)
	}
	for range cap(c.work) {
		c.workers.Go(c.handleAll)
	}
	c.names.watchers.add(cfg.Topic, c.kick)
	c.keeper.Go(c.upkeep)
	return c, nil
}

func (d *Driver) newConsumer(cfg driver.ConsumerConfig) *consumer {
	if cfg.PullBatch <= 0 {
		cfg.PullBatch = pullBatch
	}
	if cfg.MaxReconsume <= 0 {
		cfg.MaxReconsume = maxReconsume
	}
	if cfg.Invisible <= 0 {
		cfg.Invisible = invisibleTime
	}
	c := &consumer{
		cfg: cfg, names: d.names, id: clientID(cfg.Instance), way: wayOf(&cfg), tags: parseTags(cfg.Tags), signs: d.opts.Access.Credentials != nil,
		topics: []string{cfg.Topic}, born: time.Now().UnixMilli(), began: time.Now(),
		ready: make(chan struct{}), stop: make(chan struct{}), kick: make(chan struct{}, 1), beat: make(chan struct{}, 1),
		work: make(chan item, max(1, cfg.Threads)), routes: map[string]*route{}, met: met{},
		owned: map[protocol.MessageQueue]*puller{}, departing: map[protocol.MessageQueue]bool{}, poppers: map[string]*popper{}, memory: map[protocol.MessageQueue]int64{},
	}
	encoding := protocol.Binary
	if cfg.Mode == driver.Pop {
		encoding = protocol.JSON // codes of popping do not fit into the binary header
	}
	if cfg.Mode != driver.Pop && !cfg.Broadcast {
		c.topics = append(c.topics, protocol.PrefixRetry+cfg.Group)
	}
	c.client = d.opts.clientIn(encoding, 0)
	c.client.Handle(protocol.CodeNotifyConsumerIDsChanged, c.notified, remoting.Inline())
	c.client.Handle(protocol.CodeResetConsumerClientOffset, c.told, remoting.Inline())
	return c
}

// Ready is closed once the first rebalance has succeeded and the start offsets of all
// queues of this member are known. For a pop consumer it is closed once the first
// request was sent.
func (c *consumer) Ready() <-chan struct{} { return c.ready }

// checkReady is called with c.mu held.
func (c *consumer) checkReady() {
	if c.isReady || !c.balanced {
		return
	}
	for _, p := range c.owned {
		if !p.located {
			return
		}
	}
	for _, p := range c.poppers {
		if !p.asked {
			return
		}
	}
	c.isReady = true
	close(c.ready)
}

// notified handles a broker's message that the group has changed.
func (c *consumer) notified(r *remoting.Request) {
	var h protocol.NotifyConsumerIDsChangedRequestHeader
	if h.Decode(r.Fields) == nil && h.ConsumerGroup == c.cfg.Group {
		signal(c.kick)
	}
	r.Reply(r.Response())
}

// told handles a broker's message that the group goes on from other offsets.
func (c *consumer) told(r *remoting.Request) {
	defer r.Ignore()
	var body protocol.ResetOffsetBody
	if err := protocol.Unmarshal(r.Body, &body); err != nil {
		c.names.log.Warn("a broker resets offsets", "remote", r.Conn.Remote(), "error", err)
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
			c.restart(p, offset)
		}
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *consumer) upkeep() {
	beat, balance := newTicker(heartbeatEvery, c.cfg.Stagger), newTicker(rebalanceEvery, c.cfg.Stagger)
	commit, lock := newTicker(commitEvery, c.cfg.Stagger), newTicker(lockEvery, c.cfg.Stagger)
	retry, relock := time.NewTimer(0), time.NewTimer(0) // the first rebalance and lock
	for _, t := range []interface{ Stop() }{beat, balance, commit, lock} {
		defer t.Stop()
	}
	defer retry.Stop()
	defer relock.Stop()
	for {
		var rebalanced error
		select {
		case <-c.stop:
			return
		case <-commit.C:
			for _, p := range c.pullers() {
				p.commit()
			}
			continue
		case <-beat.C:
			c.step(driver.OpMembership, c.heartbeat) //nolint:errcheck // logged; the next one follows
			continue
		case <-c.beat:
			c.step(driver.OpMembership, c.heartbeat) //nolint:errcheck // the puller asks again
			continue
		case <-lock.C:
		case <-relock.C:
		case <-c.kick:
			rebalanced = c.step(driver.OpMembership, c.rebalance)
		case <-retry.C:
			rebalanced = c.step(driver.OpMembership, c.rebalance)
		case <-balance.C:
			rebalanced = c.step(driver.OpMembership, c.rebalance)
		}
		if rebalanced != nil {
			retry.Reset(rebalanceRetry)
		}
		if c.way.locks && c.step(driver.OpLock, c.lockAll) != nil {
			relock.Reset(rebalanceRetry)
		}
	}
}

// step does one step of the upkeep, and reports what went wrong.
func (c *consumer) step(op driver.Op, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	stopped := make(chan struct{})
	defer close(stopped)
	go func() {
		select {
		case <-c.stop:
			cancel()
		case <-stopped:
		}
	}()
	err := f(ctx)
	if err != nil && ctx.Err() == nil {
		c.names.failed(op, err)
	}
	return err
}

func (c *consumer) pullers() []*puller {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.owned))
}

// Close stops pulling, waits for running handlers, commits offsets and leaves the
// group. It takes at most until ctx ends.
func (c *consumer) Close(ctx context.Context) error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.mu.Unlock()
	close(c.stop)
	c.names.watchers.remove(c.cfg.Topic, c.kick)
	finished := make(chan struct{})
	go func() { c.workers.Wait(); close(finished) }()
	var err error
	select {
	case <-finished:
	case <-ctx.Done():
		err = fmt.Errorf("consumer %s: handlers still at work: %w", c.cfg.Instance, ctx.Err())
	}
	c.keeper.Wait() // it notices at once
	c.leaving.Wait()
	err = errors.Join(err, c.leave(ctx))
	c.client.Close()
	c.loops.Wait()
	return err
}

func (c *consumer) leave(ctx context.Context) error {
	var failed error
	owned := c.pullers()
	for _, p := range owned {
		if err := p.commitNow(ctx); err != nil {
			failed = errors.Join(failed, err)
		}
	}
	c.unlock(ctx, owned)
	header := &protocol.UnregisterClientRequestHeader{ClientID: c.id, ConsumerGroup: c.cfg.Group}
	for _, err := range c.tell(ctx, protocol.NewRequest(protocol.CodeUnregisterClient, header)) {
		c.names.log.Debug("leaving a group", "group", c.cfg.Group, "error", err)
	}
	return failed
}

// invokeAsync sends a request without waiting for the response, and reports a failure as one of op.
func (c *consumer) invokeAsync(op driver.Op, addr string, cmd *protocol.Command) {
	err := c.client.GoTimeout(addr, cmd, stepTimeout, func(resp *protocol.Command, err error) {
		if err == nil {
			err = refusal(resp)
		}
		c.names.failed(op, err)
	})
	c.names.failed(op, err)
}
