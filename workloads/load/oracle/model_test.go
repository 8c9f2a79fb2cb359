package oracle

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
)

// model is the target: a discrete-event simulation whose steps run under one lock. This file has its brokers and producers.
type model struct {
	*scenario
	mu          sync.Mutex
	log         history
	queues      map[string][]*queue // by topic
	subscribers []*subscriber
	failures    []failure
	busyUntil   map[string]time.Duration // by broker
	reserved    map[time.Duration]bool
	onFirstUse  func()
}

type queue struct {
	place
	index   int
	entries []*entry // by offset
}

// entry is a message in a queue.
type entry struct {
	*content
	queue  *queue
	offset int
	stored time.Duration
	gone   bool
}

type content struct {
	message    *message // nil for a foreign one
	id         uint64
	body       []byte
	identity   string
	properties driver.PropertyList
	reply      func() // completes a request
}

func now() time.Duration { return time.Since(epoch) }

func newModel(s *scenario) *model {
	m := &model{scenario: s, queues: map[string][]*queue{}, busyUntil: map[string]time.Duration{}, reserved: map[time.Duration]bool{}}
	m.log = history{
		fates: map[claim]string{}, skips: map[claim][]span{}, passedOver: map[string]map[place]bool{}, finalLag: map[string]int{},
		lengths: map[place]int{}, stopped: never, interrupted: never, died: never,
	}
	for _, t := range s.topics {
		for _, name := range (&driver.ProducerConfig{Topic: t.name, TopicCount: t.count}).Topics() {
			for i, brokers := 0, s.target.brokers; i < t.queues*len(brokers); i++ {
				m.queues[name] = append(m.queues[name], &queue{place: place{name, brokers[i%len(brokers)], i / len(brokers), 0}, index: i})
			}
		}
	}
	for _, c := range s.consumers {
		m.log.passedOver[c.name] = map[place]bool{}
		for _, name := range c.subscribers() {
			m.subscribers = append(m.subscribers, &subscriber{model: m, name: name, group: c, fetched: map[*queue]int{}})
		}
	}
	return m
}

// hash returns a number in [0, 1) that depends only on the seed and the arguments.
func (m *model) hash(purpose string, id uint64) float64 {
	h := m.seed*0x9e3779b97f4a7c15 + id
	for _, c := range []byte(purpose + "..") {
		h = (h ^ h>>31 ^ uint64(c)) * 0xbf58476d1ce4e5b9
	}
	return float64(h>>11) / (1 << 53)
}

func (m *model) has(anomaly string, id uint64) bool {
	share := m.target.shares[anomaly]
	return share > 0 && m.hash(anomaly, id) < share
}

// vary returns between half and all of d, as an odd number of nanoseconds.
func (m *model) vary(d time.Duration, purpose string, id uint64) time.Duration {
	return time.Duration(float64(d)*(1+m.hash(purpose, id))/2) | 1
}

func (m *model) lock() (unlock func()) {
	m.mu.Lock()
	return m.mu.Unlock
}

// after schedules a step.
func (m *model) after(d time.Duration, step func()) *time.Timer {
	return time.AfterFunc(d, func() {
		defer m.lock()()
		if m.log.returned == 0 {
			step()
		}
	})
}

// reserve lengthens a delay until no other message has a step at the same nanosecond.
func (m *model) reserve(d time.Duration) time.Duration {
	for m.reserved[now()+d] {
		d += 2
	}
	m.reserved[now()+d] = true
	return d
}

// remaining returns how much longer a broker has a failure of one of the kinds.
func (m *model) remaining(broker string, kinds ...string) (d time.Duration) {
	for _, f := range m.failures {
		if f.broker == broker && slices.Contains(kinds, f.kind) && f.has(now()) {
			d = max(d, f.to-now())
		}
	}
	return d
}

func (m *model) isRouted(broker string) bool {
	return !some(m.failures, func(f failure) bool {
		return f.broker == broker && f.kind == "kill" && span{f.from + m.target.routeDelay, f.to}.has(now())
	})
}

// fail begins a failure. The successor of a killed broker may lack the end of each queue.
func (m *model) fail(kind, broker string, length time.Duration) {
	m.failures = append(m.failures, failure{kind, broker, span{now(), now() + length}})
	for _, s := range m.subscribers {
		m.after(length+1, s.dispatch)
	}
	for _, queues := range m.queues {
		for _, q := range where(queues, func(q *queue) bool { return kind == "kill" && q.broker == broker }) {
			keep := max(0, len(q.entries)-m.target.truncates)
			for _, e := range q.entries[keep:] {
				m.destroy(e)
			}
			if !m.hasEvent("rewind") { // what a rewind owes for an offset that two messages have had is not defined
				q.entries = q.entries[:keep]
			}
		}
	}
}

func (m *model) destroy(e *entry) {
	if !e.gone && e.message != nil {
		e.message.copies--
	}
	e.gone = true
	for _, s := range m.subscribers {
		s.pending = slices.DeleteFunc(s.pending, func(t *transfer) bool { return t.entry == e && t.attempt == 0 })
		if c := (claim{s.name, e.message}); e.message != nil && e.message.copies == 0 && m.log.fates[c] == "" {
			m.log.fates[c] = "destroyed"
		}
	}
}

// store appends c to a queue.
func (m *model) store(q *queue, c *content) {
	e := &entry{content: c, queue: q, offset: len(q.entries), stored: now()}
	if q.entries = append(q.entries, e); c.message != nil {
		c.message.copies++
	}
	if m.has("lost", c.id) {
		m.destroy(e)
	}
	for _, s := range m.subscribers {
		s.fetch(e)
	}
}

// client is the driver of one generator.
type client struct {
	rocketmq.Protocol
	model     *model
	generator int
}

func (client) Close() error { return nil }

type producer struct {
	*model
	cfg       driver.ProducerConfig
	group     *producerGroup
	generator int
	inFlight  []*send
	running   sync.WaitGroup
	closed    bool
}

// bufferedProducer makes the engine take its path for drivers that buffer and copy.
type bufferedProducer struct{ *producer }

func (p bufferedProducer) Enqueue(m *driver.Message) { p.Send(m) }
func (bufferedProducer) Flush()                      {}
func (bufferedProducer) Copies()                     {}

func (c client) NewProducer(_ context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	defer c.model.lock()()
	c.model.onFirstUse()
	group := where(c.model.producers, func(g *producerGroup) bool { return strings.HasPrefix(cfg.Instance, g.name) })[0]
	p := &producer{model: c.model, cfg: cfg, group: group, generator: c.generator}
	if c.model.target.buffers {
		return bufferedProducer{p}, nil
	}
	return p, nil
}

type send struct {
	original  *driver.Message // nil once it has a result
	id        uint64
	queue     *queue
	contents  []*content
	timeout   *time.Timer
	abandoned bool // the run has stopped waiting for it
}

func (p *producer) Send(m *driver.Message) {
	defer p.lock()()
	queues, turn := p.queues[m.Topic], int(m.Sequence)/p.group.batch/max(1, p.cfg.TopicCount)+m.Producer
	if m.Queue >= 0 {
		turn = int(m.Queue)
	} else if routed := where(queues, func(q *queue) bool { return p.isRouted(q.broker) }); routed != nil {
		queues = routed
	}
	s := &send{original: m, id: uint64(m.Producer)<<24 + uint64(m.Sequence), queue: queues[turn%len(queues)]}
	items := m.Batch
	if len(items) == 0 {
		items = []driver.Item{{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties}}
	}
	for i, item := range items {
		logged := &message{
			group: p.group, generator: p.generator, producer: m.Producer, sequence: int(m.Sequence) + i, leadsBatch: i == 0,
			tag: strings.Clone(item.Tag), region: property(item.Properties, "region"), key: strings.Clone(item.Key),
			bytes: len(item.Body), priority: int(m.Priority), undecided: m.Transaction == driver.TxUnknown,
			intended: m.Intended.Sub(epoch) - item.Waited, waited: item.Waited, called: now(), resent: never, done: never,
		}
		logged.rollsBack = m.Transaction == driver.TxRollback || logged.undecided && m.Check == driver.TxRollback
		if m.DelayLevel > 0 {
			logged.due = (logged.intended + levelDelay).Truncate(ms)
		} else if !m.DeliverAt.IsZero() {
			logged.due = m.DeliverAt.Sub(epoch).Truncate(ms)
		}
		p.log.messages = append(p.log.messages, logged)
		s.contents = append(s.contents,
			&content{message: logged, id: s.id + uint64(i), body: bytes.Clone(item.Body), identity: property(item.Properties, driver.IdentityProperty)})
		for _, one := range item.Properties {
			one.Value = strings.Clone(one.Value)
			s.contents[i].properties = append(s.contents[i].properties, one)
		}
	}
	if p.closed {
		p.report(s, driver.Result{Outcome: driver.Unsent, Offset: -1})
		return
	}
	if m.OneWay {
		p.report(s, s.result(driver.OneWay, 0))
		p.after(p.reserve(p.vary(p.target.latency/2, "request", s.id)), func() { p.arrive(s) })
		return
	}
	p.inFlight = append(p.inFlight, s)
	p.running.Add(1)
	silence := map[bool]driver.Outcome{false: driver.Timeout, true: driver.NoReply}[m.Request]
	s.timeout = p.after(p.reserve(p.cfg.Timeout+p.vary(100*us, "timeout", s.id)), func() { p.finish(s, s.result(silence, 0)) })
	p.after(p.reserve(p.vary(p.target.latency/2, "request", s.id)), func() { p.arrive(s) })
}

func property(all []driver.Property, name string) string {
	for _, p := range all {
		if p.Name == name {
			return strings.Clone(p.Value)
		}
	}
	return ""
}

func (s *send) result(o driver.Outcome, code int32) driver.Result {
	return driver.Result{Outcome: o, Code: code, Remark: fmt.Sprint("remark ", code), Broker: s.queue.broker, Queue: int32(s.queue.queue), Offset: -1}
}

// arrive lets a send wait for its broker.
func (p *producer) arrive(s *send) {
	broker := s.queue.broker
	if d := p.remaining(broker, "freeze"); d > 0 {
		p.after(p.reserve(d+p.vary(ms, "thaw", s.id)), func() { p.arrive(s) })
	} else if p.target.spacing > 0 {
		p.busyUntil[broker] = max(p.busyUntil[broker], now()) + p.target.spacing
		p.after(p.busyUntil[broker]-now(), func() { p.serve(s) })
	} else {
		p.serve(s)
	}
}

func (p *producer) serve(s *send) {
	respond := func(r driver.Result) {
		d := p.target.latency / 2
		if p.has("slow", s.id) {
			d += 400 * ms
		}
		p.after(p.reserve(p.vary(d, "response", s.id)), func() { p.finish(s, r) })
	}
	switch {
	case p.remaining(s.queue.broker, "kill") > 0:
		respond(s.result(driver.Broken, 0))
	case p.has("unsent", s.id):
		respond(driver.Result{Outcome: driver.Unsent, Offset: -1})
	case p.has("busy", s.id):
		respond(s.result(driver.Busy, 2))
	case p.has("rejected", s.id):
		respond(s.result(driver.Rejected, 14))
	case p.has("vanished", s.id):
	case p.has("no response", s.id):
		p.accept(s)
	case p.has("flush timeout", s.id):
		p.accept(s)
		respond(s.result(driver.FlushDiskTimeout, 10))
	case p.group.kind == "request":
		s.contents[0].reply = func() { respond(s.result(driver.Acked, 0)) }
		p.accept(s)
	default:
		respond(p.accept(s))
	}
}

// accept stores the messages of a send, now or when they are due, and returns the acknowledgement.
func (p *producer) accept(s *send) driver.Result {
	ack, first, copies := s.result(driver.Acked, 0), s.contents[0].message, 1
	if p.has("resent", s.id) && s.original != nil {
		p.cfg.Resend(s.original, s.result(driver.Timeout, 0))
		for _, c := range s.contents {
			c.message.resent = now()
		}
	}
	if first.resent != never || p.has("stored twice", s.id) {
		copies++
	}
	store := func() {
		for _, c := range slices.Repeat(s.contents, copies) {
			p.store(s.queue, c)
		}
		if p.has("foreign", s.id) {
			p.store(s.queue, &content{id: s.id + 1<<40, body: []byte("hello")})
		}
	}
	switch {
	case first.rollsBack && !p.has("visible", s.id):
	case first.undecided:
		p.after(p.reserve(p.vary(checkDelay, "check", s.id)), store)
	case first.due > 0 && !p.has("early", s.id):
		p.after(p.reserve(max(0, first.due-now())+p.vary(20*ms, "timer", s.id)), store)
	case first.due > 0 || p.group.kind == "transaction":
		store()
	default:
		if ack.Offset = int64(len(s.queue.entries)); copies == 1 && p.has("misplaced", s.id) {
			ack.Queue += misplacement
		}
		store()
	}
	return ack
}

func (p *producer) finish(s *send, r driver.Result) {
	if s.original != nil {
		s.timeout.Stop()
		p.report(s, r)
		p.running.Done()
	}
}

var outcomeNames = map[driver.Outcome]string{
	driver.Acked: "acked", driver.FlushDiskTimeout: "FLUSH_DISK_TIMEOUT", driver.Busy: "SYSTEM_BUSY", driver.Rejected: "SERVICE_NOT_AVAILABLE",
	driver.Timeout: "timeout", driver.Broken: "connection lost", driver.Unsent: "not sent", driver.NoReply: "no reply",
	driver.OneWay: "one-way",
}

func (p *producer) report(s *send, r driver.Result) {
	for i, c := range s.contents {
		m := c.message
		m.triedQueue = int(r.Queue)
		if m.done, m.outcome, m.code, m.broker = now(), outcomeNames[r.Outcome], int(r.Code), r.Broker; r.Offset >= 0 {
			m.ackedAt = &place{s.queue.topic, r.Broker, int(r.Queue), int(r.Offset) + i}
		}
		if s.abandoned {
			m.outcome = "abandoned"
		}
	}
	p.cfg.Done(s.original, r)
	s.original = nil
}

func (p *producer) Close(ctx context.Context) error {
	unlock := p.lock()
	if p.log.died == never || p.generator != p.fleet.victim {
		p.log.stopped = min(p.log.stopped, now())
	}
	p.closed = true
	unlock()
	defer context.AfterFunc(ctx, func() {
		time.Sleep(time.Nanosecond) // ctx may end together with a window
		defer p.lock()()
		for _, s := range p.inFlight {
			s.abandoned = true
			p.finish(s, s.result(driver.Broken, 0))
		}
	})()
	p.running.Wait()
	return nil
}
