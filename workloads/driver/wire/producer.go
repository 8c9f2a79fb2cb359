package wire

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

const (
	heartbeatInterval = 30 * time.Second
	routeInterval     = 30 * time.Second
	routeRetry        = 100 * time.Millisecond // between route lookups after failures
	routeTimeout      = 3 * time.Second
	defaultQueueNums  = 4
)

// producer sends over one connection per broker. Send is safe for concurrent use; Enqueue and Flush belong to
// one goroutine.
type producer struct {
	cfg         driver.ProducerConfig
	nameServers *nameServers
	client      *remoting.Client
	id          string
	topics      []string

	requests pendingRequests // requests that wait for their replies
	buffered []*sendBuffer   // those with sends that wait for Flush

	queues        atomic.Pointer[writeQueues]
	seenBrokers   brokerLastSeen // owned by routeLoop
	needRoute     chan struct{}
	needHeartbeat chan struct{}
	ctx           context.Context // ends when Close begins
	cancel        context.CancelFunc
	closed        chan struct{} // closed when Close stops waiting
	loops         sync.WaitGroup
	inFlight      inFlight
}

// NewProducer connects to every broker of the topic. It fails if one of them rejects it, or if none responds.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	if cfg.Timeout <= 0 {
		cfg.Timeout = driver.DefaultTimeout
	}

	topics := cfg.Topics()
	routes, err := d.nameServers.fetchRoutes(ctx, topics)
	if err != nil {
		return nil, i18n.Errorf("producer %s: %w", cfg.Instance, err)
	}
	if i := slices.IndexFunc(routes, func(r *route) bool { return len(r.writable) == 0 }); i >= 0 {
		return nil, i18n.Errorf("producer %s: topic %s has no queue that can be written", cfg.Instance, topics[i])
	}

	p := &producer{
		cfg:           cfg,
		nameServers:   d.nameServers,
		client:        d.opts.newClient(max(cfg.MaxInFlight+16, 64)),
		id:            clientID(cfg.Instance),
		needRoute:     make(chan struct{}, 1),
		needHeartbeat: make(chan struct{}, 1),
		closed:        make(chan struct{}),
		inFlight:      inFlight{idle: make(chan struct{})},
		seenBrokers:   brokerLastSeen{},
		topics:        topics,
	}

	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.applyRoutes(routes) //nolint:errcheck // nothing can be missing yet
	p.client.Handle(protocol.CodeCheckTransactionState, p.onCheckTransaction, remoting.Inline())
	p.client.Handle(protocol.CodePushReplyMessageToClient, p.onReply, remoting.Inline())
	if err := p.register(ctx); err != nil {
		p.client.Close()
		return nil, i18n.Errorf("producer %s: %w", cfg.Instance, err)
	}

	p.loops.Go(p.routeLoop)
	p.loops.Go(p.heartbeatLoop)
	if cfg.Request {
		p.loops.Go(p.sweepRequests)
	}

	return p, nil
}

// Copies marks the producer as a driver.Copier: Send copies the message before it returns.
func (p *producer) Copies() {}

// Send sends m to the broker of the next queue.
func (p *producer) Send(m *driver.Message) { p.send(m, false) }

// send chooses a queue, and sends m or, with buffer, keeps it for Flush. Every path ends in one call of sendCall.finish.
func (p *producer) send(m *driver.Message, buffer bool) {
	call := p.callOf(m)
	queues := p.queues.Load().byTopic[m.TopicIndex]
	n, open := p.inFlight.begin()
	if !open || len(queues) == 0 {
		call.finish(driver.Result{Outcome: driver.Unsent, Remark: "no queue of the topic can be written", Offset: -1})
		p.requestRoute()
		return
	}

	// The queues take turns. Each pass over several topics moves on by one queue, and the topics begin at different ones.
	if len(p.topics) > 1 {
		n = n/int64(len(p.topics)) + int64(m.TopicIndex)
	}

	n += int64(p.cfg.Stagger * float64(len(queues)))
	if m.Queue >= 0 {
		n = int64(m.Queue)
	}

	call.to = queues[n%int64(len(queues))]
	if err := p.transmitCall(call, buffer); err != nil {
		p.requests.drop(call)
		call.finish(driver.Result{Outcome: driver.Unsent, Remark: err.Error(), Broker: call.to.name, Queue: call.to.queue, Offset: -1})
		p.requestRoute()
	}
}

// transmitCall encodes a call and sends or buffers it. After an error nothing was sent.
func (p *producer) transmitCall(call *sendCall, buffer bool) error {
	request := requestBuffers.Get().(*requestBuffer)
	defer requestBuffers.Put(request)

	err := request.fill(call)
	switch {
	case err != nil:
		return err
	case call.message.OneWay:
		if err = p.client.Oneway(call.to.addr, &request.command); err == nil {
			call.finish(driver.Result{Outcome: driver.OneWay, Broker: call.to.name, Queue: call.to.queue, Offset: -1})
		}
		return err
	case buffer:
		return p.bufferCall(call, &request.command)
	}

	return p.client.GoTimeout(call.to.addr, &request.command, p.cfg.Timeout, call.done)
}

// requestRoute triggers a route lookup without waiting for it.
func (p *producer) requestRoute() { driver.Notify(p.needRoute) }

// routeLoop keeps the route up to date.
func (p *producer) routeLoop() {
	ticks := staggeredTicks(p.ctx, routeInterval, p.cfg.Stagger)
	var lookups backoff
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-ticks:
			p.runStep(p.refreshRoute) //nolint:errcheck // logged; the next one follows
		case <-p.needRoute:
			wait := routeRetry
			if p.runStep(p.refreshRoute) == nil { // after an error, failed sends trigger another lookup
				lookups.reset()
			} else {
				wait = lookups.next(routeRetry)
			}

			// Sends have failed, so a broker may have restarted. It sends checks and replies only to producers that it knows.
			if p.cfg.Transaction || p.cfg.Request {
				driver.Notify(p.needHeartbeat)
			}
			if !driver.Sleep(p.ctx, wait) {
				return
			}
		}
	}
}

// runStep calls f with a timeout, and reports its error.
func (p *producer) runStep(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), routeTimeout)
	defer cancel()
	err := f(ctx)
	if err != nil && !p.inFlight.closing.Load() {
		p.nameServers.reportError(driver.OpMembership, err)
	}
	return err
}

// heartbeatLoop sends heartbeats periodically, and after a failure until they succeed. A restarted broker does
// not know this producer, so it would send it neither transaction checks nor replies. The loop is separate from
// routeLoop, because a heartbeat to a stalled master blocks for seconds and must not delay finding the new
// master.
func (p *producer) heartbeatLoop() {
	ticks := staggeredTicks(p.ctx, heartbeatInterval, p.cfg.Stagger)
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-ticks:
		case <-p.needHeartbeat:
		}

		if p.runStep(p.sendHeartbeat) != nil {
			p.requestRoute()
		}
	}
}

func (p *producer) refreshRoute(ctx context.Context) error {
	routes, err := p.nameServers.fetchRoutes(ctx, p.topics)
	if err == nil {
		err = p.applyRoutes(routes)
	}
	return err
}

// applyRoutes switches to the new routes of the topics. If a broker has no master, it triggers another lookup and returns an
// error. Nothing else would trigger one, because sends to the other brokers succeed.
func (p *producer) applyRoutes(routes []*route) error {
	if old := p.queues.Load(); old == nil || !slices.EqualFunc(old.routes, routes, (*route).equal) {
		p.queues.Store(p.newWriteQueues(routes))
	}
	if len(p.seenBrokers.missing(p.queues.Load().masters, time.Now())) > 0 {
		p.requestRoute()
		return errNoMaster
	}
	return nil
}

// register sends the first heartbeat. Like Java's producer, this one starts even though some masters of its route are down.
func (p *producer) register(ctx context.Context) error {
	failed := p.sendToMasters(ctx, stragglerTimeout)
	if err := fatalError(failed, len(p.queues.Load().masters)); err != nil {
		return i18n.Errorf("heartbeat: %w", err)
	}

	if len(failed) > 0 {
		driver.Notify(p.needHeartbeat)
	}
	return nil
}

// sendHeartbeat registers this producer with every master of the topic.
func (p *producer) sendHeartbeat(ctx context.Context) error {
	if err := errors.Join(p.sendToMasters(ctx, heartbeatInterval)...); err != nil {
		return i18n.Errorf("heartbeat: %w", err)
	}
	return nil
}

// sendToMasters sends a heartbeat to all masters at once, and returns the errors. For grace, see fanOut.
func (p *producer) sendToMasters(ctx context.Context, grace time.Duration) (failed []error) {
	var addrs []string
	for _, m := range p.queues.Load().masters {
		addrs = append(addrs, m.Addr)
	}

	body := producerHeartbeat(p.id, p.cfg.Group)
	return fanOut(ctx, grace, slices.Values(addrs), func(ctx context.Context, addr string) error {
		_, err := invoke(ctx, p.client, addr, &protocol.Command{Code: protocol.CodeHeartBeat, Body: body})
		return err
	})
}

// producerHeartbeat returns the heartbeat of a producer of the group.
func producerHeartbeat(id, group string) []byte {
	return protocol.Marshal(&protocol.HeartbeatData{
		ClientID:        id,
		ProducerDataSet: []protocol.ProducerData{{GroupName: group}},
		ConsumerDataSet: []protocol.ConsumerData{},
	})
}

// Close waits for outstanding responses until ctx ends. Sends that are left then finish as driver.Broken.
func (p *producer) Close(ctx context.Context) error {
	if !p.inFlight.close() {
		return nil
	}

	p.cancel()
	var err error
	select {
	case <-p.inFlight.idle:
		if p.cfg.OneWay { // the response shows that the broker has read the sends before it
			err = p.sendHeartbeat(ctx)
		}
	case <-ctx.Done():
		err = i18n.Errorf("producer %s: %d {send|sends} without a response: %w", p.cfg.Instance, p.inFlight.count(), ctx.Err())
	}

	close(p.closed)
	p.client.Close()
	p.loops.Wait()
	p.requests.abandon()
	return err
}

// master is a broker that a producer sends the messages of one topic to.
type master struct {
	topic, name, addr string
	single, batch     *protocol.SendTemplate
	*sendBuffer
}

// sendBuffer has the sends of all topics to one broker that wait for Flush.
type sendBuffer struct {
	buffered    *remoting.Batch
	hasBuffered bool // it is in producer.buffered
}

// writeQueue is one writable queue of a master.
type writeQueue struct {
	*master
	queue int32
}

// writeQueues are the queues among which a producer distributes its sends.
type writeQueues struct {
	routes  []*route
	byTopic [][]writeQueue
	masters []routedQueue // one queue of each
}

func (p *producer) newWriteQueues(routes []*route) *writeQueues {
	queues := &writeQueues{routes: routes, byTopic: make([][]writeQueue, len(routes))}
	buffers := map[string]*sendBuffer{} // by broker name: behind a proxy, all have the same address
	for topicIndex, r := range routes {
		var m *master
		for _, q := range r.writable {
			if q.BrokerName == p.cfg.LeftOut {
				continue
			}

			if buffers[q.BrokerName] == nil {
				buffers[q.BrokerName] = &sendBuffer{buffered: p.client.Batch(q.Addr, p.cfg.Timeout)}
				queues.masters = append(queues.masters, q)
			}
			if m == nil || m.name != q.BrokerName {
				m = p.newMaster(&q, buffers[q.BrokerName])
			}
			queues.byTopic[topicIndex] = append(queues.byTopic[topicIndex], writeQueue{m, q.QueueID})
		}
	}

	return queues
}

func (p *producer) newMaster(q *routedQueue, buffer *sendBuffer) *master {
	h := protocol.SendMessageRequestHeader{
		ProducerGroup:         p.cfg.Group,
		Topic:                 q.Topic,
		DefaultTopic:          protocol.TopicAutoCreate,
		DefaultTopicQueueNums: defaultQueueNums,
		BrokerName:            q.BrokerName,
	}

	m := &master{topic: q.Topic, name: q.BrokerName, addr: q.Addr, single: protocol.NewSendTemplate(h), sendBuffer: buffer}
	h.Batch = true
	m.batch = protocol.NewSendTemplate(h)
	return m
}

// Enqueue sends m with the next Flush.
func (p *producer) Enqueue(m *driver.Message) { p.send(m, true) }

// Flush sends the enqueued messages, with one write for each broker.
func (p *producer) Flush() {
	for _, m := range p.buffered {
		m.hasBuffered = false
		m.buffered.Release()
	}
	p.buffered = p.buffered[:0]
}

// bufferCall adds a call to those that wait for Flush. It is called by the goroutine that
// calls Flush.
func (p *producer) bufferCall(c *sendCall, cmd *protocol.Command) error {
	if m := c.to.sendBuffer; !m.hasBuffered {
		m.hasBuffered = true
		p.buffered = append(p.buffered, m)
	}
	return c.to.buffered.Go(cmd, c.done)
}

// inFlight counts a producer's outstanding sends. Sends and responses are counted in separate cache lines,
// because they are mostly handled by different CPUs.
type inFlight struct {
	closing atomic.Bool
	idle    chan struct{} // closed when closing and nothing is in flight
	once    sync.Once
	_       [64]byte
	begun   atomic.Int64
	_       [64]byte
	ended   atomic.Int64
	_       [64]byte
}

// begin counts a send. It returns how many there were before, and whether the producer
// is open. The caller has to call end in either case.
func (f *inFlight) begin() (before int64, open bool) {
	before = f.begun.Add(1) - 1
	return before, !f.closing.Load()
}

func (f *inFlight) end() {
	f.ended.Add(1)
	if f.closing.Load() {
		f.signalIfIdle()
	}
}

// close closes the producer for new sends. It returns false if it was closed already.
func (f *inFlight) close() bool {
	if f.closing.Swap(true) {
		return false
	}
	f.signalIfIdle()
	return true
}

func (f *inFlight) signalIfIdle() {
	if f.count() == 0 {
		f.once.Do(func() { close(f.idle) })
	}
}

// count returns the number of outstanding sends. It may be too high, because ended is read first, but never too
// low: 0 means that at some moment there were none.
func (f *inFlight) count() int64 {
	ended := f.ended.Load()
	return f.begun.Load() - ended
}
