package wire

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

const (
	defaultTimeout   = 3 * time.Second
	heartbeatEvery   = 30 * time.Second
	routeEvery       = 30 * time.Second
	routeRetry       = 100 * time.Millisecond // between look-ups after failures
	routeTimeout     = 3 * time.Second
	defaultQueueNums = 4
)

// producer sends over one connection per broker.
type producer struct {
	cfg    driver.ProducerConfig
	names  *nameServers
	client *remoting.Client
	id     string

	requests requests  // requests that wait for their replies
	gathered []*master // masters with sends that wait for Flush; only for the goroutine that calls it

	outlets atomic.Pointer[outlets]
	met     met           // only for maintain
	stale   chan struct{} // asks for a new route
	unknown chan struct{} // asks for a heartbeat
	stop    chan struct{}
	gone    chan struct{} // closed when Close stops waiting
	loops   sync.WaitGroup
	flight  flight
}

// NewProducer connects to every broker of the topic.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	if cfg.Timeout <= 0 {
		cfg.Timeout = defaultTimeout
	}
	r, err := d.names.route(ctx, cfg.Topic)
	if err != nil {
		return nil, fmt.Errorf("producer %s: %w", cfg.Instance, err)
	}
	if len(r.writable) == 0 {
		return nil, fmt.Errorf("producer %s: topic %s has no queue that can be written", cfg.Instance, cfg.Topic)
	}
	p := &producer{
		cfg: cfg, names: d.names, client: d.opts.client(max(cfg.MaxInFlight+16, 64)), id: clientID(cfg.Instance),
		stale: make(chan struct{}, 1), unknown: make(chan struct{}, 1), stop: make(chan struct{}), gone: make(chan struct{}),
		flight: flight{idle: make(chan struct{})}, met: met{},
	}
	p.use(r) //nolint:errcheck // nothing can be missing yet
	p.client.Handle(protocol.CodeCheckTransactionState, p.check, remoting.Inline())
	p.client.Handle(protocol.CodePushReplyMessageToClient, p.replied, remoting.Inline())
	if err := p.heartbeat(ctx); err != nil {
		p.client.Close()
		return nil, fmt.Errorf("producer %s: %w", cfg.Instance, err)
	}
	p.loops.Go(p.maintain)
	p.loops.Go(p.appear)
	if cfg.Request {
		p.loops.Go(p.sweepRequests)
	}
	return p, nil
}

// Copies marks the producer as a driver.Copier: Send copies the message before it returns.
func (p *producer) Copies() {}

// Send sends m to the broker of the next queue.
func (p *producer) Send(m *driver.Message) { p.send(m, false) }

func (p *producer) send(m *driver.Message, gather bool) {
	c := p.callOf(m)
	queues := p.outlets.Load().queues
	n, open := p.flight.begin()
	if !open || len(queues) == 0 {
		c.end(driver.Result{Outcome: driver.Unsent, Remark: "no queue of the topic can be written", Offset: -1})
		p.askRoute()
		return
	}
	n += int64(p.cfg.Stagger * float64(len(queues)))
	if m.Queue >= 0 {
		n = int64(m.Queue)
	}
	c.to = queues[n%int64(len(queues))]
	if err := p.leave(c, gather); err != nil {
		p.requests.drop(c)
		c.end(driver.Result{Outcome: driver.Unsent, Remark: err.Error(), Broker: c.to.name, Queue: c.to.queue, Offset: -1})
		p.askRoute()
	}
}

// leave sends the request of a call. After an error nothing was sent.
func (p *producer) leave(c *call, gather bool) error {
	f := forms.Get().(*form)
	defer forms.Put(f)
	err := f.fill(c)
	switch {
	case err != nil:
		return err
	case gather:
		return p.gather(c, &f.command)
	}
	return p.client.GoTimeout(c.to.addr, &f.command, p.cfg.Timeout, c.done)
}

// askRoute asks for a new route without waiting for it.
func (p *producer) askRoute() { signal(p.stale) }

// maintain keeps the route up to date.
func (p *producer) maintain() {
	look := newTicker(routeEvery, p.cfg.Stagger)
	defer look.Stop()
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		select {
		case <-p.stop:
			return
		case <-look.C:
			p.quietly(p.lookUp) //nolint:errcheck // logged; the next one follows
		case <-p.stale:
			p.quietly(p.lookUp) //nolint:errcheck // logged; sends ask again
			if p.cfg.Transaction || p.cfg.Request {
				signal(p.unknown)
			}
			retry.Reset(routeRetry)
			select {
			case <-retry.C:
			case <-p.stop:
				return
			}
		}
	}
}

// quietly calls f, and reports an error.
func (p *producer) quietly(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), routeTimeout)
	defer cancel()
	err := f(ctx)
	if err != nil && !p.flight.closing.Load() {
		p.names.failed(driver.OpMembership, err)
	}
	return err
}

// appear sends heartbeats: now and then, and after a failure until they succeed. A restarted
// broker does not know this producer any more: it would neither ask it about transactions nor
// pass replies to it. A master that stands still takes a heartbeat for seconds without an
// answer, and must not delay the look for its successor.
func (p *producer) appear() {
	beat := newTicker(heartbeatEvery, p.cfg.Stagger)
	defer beat.Stop()
	for {
		select {
		case <-p.stop:
			return
		case <-beat.C:
		case <-p.unknown:
		}
		if p.quietly(p.heartbeat) != nil {
			p.askRoute()
		}
	}
}

func (p *producer) lookUp(ctx context.Context) error {
	r, err := p.names.route(ctx, p.cfg.Topic)
	if err == nil {
		err = p.use(r)
	}
	return err
}

// use makes the producer send by a new route. If a broker has no master, it returns an
// error, so that the route is soon looked up again. Nothing else would cause that,
// because sends to the other brokers succeed.
func (p *producer) use(r *route) error {
	p.outlets.Store(p.newOutlets(r))
	if len(p.met.missing(r.writable, time.Now())) > 0 {
		p.askRoute()
		return errAbsent
	}
	return nil
}

// heartbeat tells every master of the topic that this producer exists.
func (p *producer) heartbeat(ctx context.Context) error {
	body := producerBeat(p.id, p.cfg.Group)
	var first error
	for _, m := range p.outlets.Load().masters {
		_, err := invoke(ctx, p.client, m.addr, &protocol.Command{Code: protocol.CodeHeartBeat, Body: body})
		if err != nil && first == nil {
			first = fmt.Errorf("heartbeat: %w", err)
		}
	}
	return first
}

// producerBeat returns the heartbeat of a producer of the group.
func producerBeat(id, group string) []byte {
	return protocol.Marshal(&protocol.HeartbeatData{
		ClientID: id, ProducerDataSet: []protocol.ProducerData{{GroupName: group}}, ConsumerDataSet: []protocol.ConsumerData{},
	})
}

// Close waits for outstanding answers, at most until ctx ends.
func (p *producer) Close(ctx context.Context) error {
	if !p.flight.close() {
		return nil
	}
	close(p.stop)
	var err error
	select {
	case <-p.flight.idle:
	case <-ctx.Done():
		err = fmt.Errorf("producer %s: %d sends without an answer: %w", p.cfg.Instance, p.flight.count(), ctx.Err())
	}
	close(p.gone)
	p.client.Close()
	p.loops.Wait()
	p.requests.abandon()
	return err
}

// master is a broker that a producer sends to.
type master struct {
	name, addr string
	one, batch *protocol.SendTemplate
	gathered   *remoting.Batch // sends that wait for Flush; only for the goroutine that calls it
	gathers    bool            // it is in producer.gathered; only for the same goroutine
}

// outlet is one writable queue of a master.
type outlet struct {
	*master
	queue int32
}

// outlets are the queues among which a producer distributes its sends.
type outlets struct {
	topic   string
	queues  []outlet
	masters []*master
}

func (p *producer) newOutlets(r *route) *outlets {
	o := &outlets{topic: p.cfg.Topic}
	byAddr := map[string]*master{}
	for i := range r.writable {
		q := &r.writable[i]
		m := byAddr[q.Addr]
		if m == nil {
			m = p.newMaster(q)
			byAddr[q.Addr] = m
			o.masters = append(o.masters, m)
		}
		o.queues = append(o.queues, outlet{m, q.QueueID})
	}
	return o
}

func (p *producer) newMaster(q *target) *master {
	h := protocol.SendMessageRequestHeader{
		ProducerGroup: p.cfg.Group, Topic: q.Topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: defaultQueueNums,
		BrokerName: q.BrokerName,
	}
	m := &master{name: q.BrokerName, addr: q.Addr, one: protocol.NewSendTemplate(h)}
	h.Batch = true
	m.batch = protocol.NewSendTemplate(h)
	m.gathered = p.client.Batch(q.Addr, p.cfg.Timeout)
	return m
}

// Enqueue sends m with the next Flush.
func (p *producer) Enqueue(m *driver.Message) { p.send(m, true) }

// Flush sends the gathered messages, with one write for each broker.
func (p *producer) Flush() {
	for _, m := range p.gathered {
		m.gathers = false
		m.gathered.Release()
	}
	p.gathered = p.gathered[:0]
}

// gather adds a call to those that wait for Flush. It is called by the goroutine that
// calls Flush.
func (p *producer) gather(c *call, cmd *protocol.Command) error {
	if m := c.to.master; !m.gathers {
		m.gathers = true
		p.gathered = append(p.gathered, m)
	}
	return c.to.gathered.Go(cmd, c.done)
}

// flight counts a producer's sends in flight. Sends and answers are counted in separate
// cache lines, because they are mostly handled by different processors.
type flight struct {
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
func (f *flight) begin() (before int64, open bool) {
	before = f.begun.Add(1) - 1
	return before, !f.closing.Load()
}

func (f *flight) end() {
	f.ended.Add(1)
	if f.closing.Load() {
		f.look()
	}
}

// close closes the producer for new sends. It returns false if it was closed already.
func (f *flight) close() bool {
	if f.closing.Swap(true) {
		return false
	}
	f.look()
	return true
}

func (f *flight) look() {
	if f.count() == 0 {
		f.once.Do(func() { close(f.idle) })
	}
}

// count returns how many sends are in flight. The number may be too high, because the
// ended ones are read first. So 0 means that at some moment there were none.
func (f *flight) count() int64 {
	ended := f.ended.Load()
	return f.begun.Load() - ended
}
