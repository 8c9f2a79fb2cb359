package oracle

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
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
	origins     map[string]*content // by traceProperty
	published   map[uint64]uint64   // how often a step has sent on a flow
	topicOf     map[uint64]string   // by the id of a content, if a hazard is limited to a topic
}

type queue struct {
	place
	index     int
	entries   []*entry // by offset
	discarded int      // messages that were acknowledged with offsets beyond the entries
}

// entry is a message in a queue.
type entry struct {
	*content
	queue    *queue
	offset   int
	stored   time.Duration
	readable time.Duration // when the broker dispatches it to the queue
	gone     bool
}

type content struct {
	message    *message // nil for a foreign one
	answer     *answer
	id         uint64
	body       []byte
	identity   string
	properties driver.PropertyList
	tag, key   string
	priority   uint8
	reply      func() // completes a request
}

func now() time.Duration { return time.Since(epoch) }

func newModel(s *scenario) *model {
	m := &model{
		scenario: s, queues: map[string][]*queue{}, busyUntil: map[string]time.Duration{}, reserved: map[time.Duration]bool{},
		origins: map[string]*content{}, published: map[uint64]uint64{}, topicOf: map[uint64]string{},
	}
	m.log = history{
		fates: map[claim]string{}, skips: map[claim][]span{}, passedOver: map[string]map[place]bool{}, finalLag: map[string]int{},
		reportedLags: map[string][]int{},
		lengths:      map[place]int{}, measuring: never, stopped: never, interrupted: never, died: never,
	}

	for _, t := range s.topics {
		for _, name := range (&driver.ProducerConfig{Topic: t.name, TopicCount: t.count}).Topics() {
			for i, brokers := 0, s.target.brokers; i < t.queues*len(brokers); i++ {
				m.queues[name] = append(m.queues[name], &queue{place: place{name, brokers[i%len(brokers)], i / len(brokers), 0}, index: i})
			}
		}
	}

	for _, c := range s.groups() {
		m.log.passedOver[c.name] = map[place]bool{}
		for _, name := range c.subscribers() {
			m.subscribers = append(m.subscribers, &subscriber{model: m, name: name, group: c, fetched: map[*queue]int{}})
		}
	}

	if s.service != nil {
		m.storeBacklog()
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
	if share == 0 || m.topicOf[id] != m.hazard.onlyTopic || m.hash(anomaly, id) >= share {
		return false
	}

	m.log.misbehaved = m.log.misbehaved || !slices.Contains(correctAnomalies, anomaly)
	return true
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
	}
	m.logDestruction(e.message)
}

// logDestruction logs that a copy of a message is gone. The message is nil for a foreign one.
func (m *model) logDestruction(destroyed *message) {
	m.log.misbehaved = true
	if destroyed == nil {
		return
	}

	destroyed.destroyed = true
	for _, s := range m.subscribers {
		if c := (claim{s.name, destroyed}); destroyed.copies == 0 && m.log.fates[c] == "" {
			m.log.fates[c] = "destroyed"
		}
	}
}

// alter changes what a message carries besides its body, for consumers and readers alike.
func (m *model) alter(c *content) {
	region := slices.IndexFunc(c.properties, func(p driver.Property) bool { return p.Name == "region" })
	switch {
	case m.has("altered tag", c.id):
		c.tag = map[string]string{"red": "blue", "blue": "red"}[c.tag]
	case c.key != "" && m.has("altered key", c.id):
		c.key += "0"
	case c.message.group.kind == "priority" && m.has("altered priority", c.id):
		c.priority = (c.priority + 1) % 3
	case region < 0: // an earlier step got the message without it
		return
	case m.has("altered property", c.id):
		c.properties[region].Value = map[string]string{"cn": "us", "us": "cn"}[c.properties[region].Value]
	case m.has("dropped property", c.id):
		c.properties = slices.Delete(c.properties, region, region+1)
	default:
		return
	}

	c.message.altered = true
}

// store appends c to a queue.
func (m *model) store(q *queue, c *content) {
	e := &entry{content: c, queue: q, offset: len(q.entries), stored: now(), readable: now() + m.remaining(q.broker, "dispatch")}
	q.entries = append(q.entries, e)
	if c.message != nil {
		c.message.copies++
	}
	if m.has("lost", c.id) {
		m.destroy(e)
	}

	for _, s := range m.subscribers {
		s.fetch(e)
	}
	if m.service != nil && c.message != nil && c.message.group.topic == m.service.topic && !e.gone {
		m.serveRequest(e)
	}
}

// client is the driver of one generator.
type client struct {
	rocketmq.Explainer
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
	isProbe   bool // its sends meet the brokers' true behaviour, but enter neither the log nor the queues
}

// bufferedProducer makes the engine take its path for drivers that buffer and copy.
type bufferedProducer struct{ *producer }

func (p bufferedProducer) Enqueue(m *driver.Message) { p.Send(m) }
func (bufferedProducer) Flush()                      {}
func (bufferedProducer) Copies()                     {}

func (c client) NewProducer(_ context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	defer c.model.lock()()
	c.model.onFirstUse()
	p := &producer{model: c.model, cfg: cfg, generator: c.generator, isProbe: strings.HasPrefix(cfg.Instance, "probe")}
	if p.isProbe {
		p.group = &producerGroup{topic: cfg.Topic, batch: 1}
		p.log.changedTopics = p.log.changedTopics || c.model.isServiceTopic(cfg.Topic)
	} else {
		p.group = where(c.model.producers, func(g *producerGroup) bool { return strings.HasPrefix(cfg.Instance, g.name) })[0]
	}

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
	isRequest bool
	abandoned bool // the run has stopped waiting for it
}

func (p *producer) Send(m *driver.Message) {
	defer p.lock()()
	queues := p.queues[m.Topic]
	id := uint64(m.Producer)<<24 + uint64(m.Sequence)
	turn := int(m.Sequence)/p.group.batch/max(1, p.cfg.TopicCount) + m.Producer

	var origin *message
	if p.group.isStep {
		origin, id = p.traceBack(m)
		turn = int(1000 * p.hash("queue", id))
	}

	if m.Queue >= 0 {
		turn = int(m.Queue)
	} else if routed := where(queues, func(q *queue) bool { return p.isRouted(q.broker) }); routed != nil {
		queues = routed
	}
	s := &send{original: m, id: id, queue: queues[turn%len(queues)]}
	s.isRequest = m.Request
	if p.isProbe { // the probes of all groups and rounds have the same numbers, but must not have the same fates
		s.id += 1<<50 + uint64(p.hash(p.cfg.Instance, uint64(now()))*(1<<40))
	}

	items := m.Batch
	if len(items) == 0 {
		items = []driver.Item{{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties}}
	}
	for i, item := range items {
		logged := &message{
			origin: origin,
			group:  p.group, generator: p.generator, producer: m.Producer, sequence: int(m.Sequence) + i, leadsBatch: i == 0,
			tag: strings.Clone(item.Tag), region: property(item.Properties, "region"), key: strings.Clone(item.Key),
			bytes: len(item.Body), priority: int(m.Priority), undecided: m.Transaction == driver.TxUnknown,
			intended: m.Intended.Sub(epoch) - item.Waited, waited: item.Waited, called: now(), resent: never, done: never,
		}
		logged.rollsBack = m.Transaction == driver.TxRollback || (logged.undecided && m.Check == driver.TxRollback)
		if m.DelayLevel > 0 {
			logged.due = (logged.intended + levelDelay).Truncate(ms)
		} else if !m.DeliverAt.IsZero() {
			logged.due = m.DeliverAt.Sub(epoch).Truncate(ms)
		}

		c := &content{
			message: logged, id: s.id + uint64(i), body: bytes.Clone(item.Body), tag: logged.tag, key: logged.key,
			priority: m.Priority, identity: property(item.Properties, driver.IdentityProperty), properties: clone(item.Properties),
		}
		s.contents = append(s.contents, c)
		if !p.isProbe {
			p.register(c)
			p.alter(c)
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

	transit := p.vary(p.target.latency/2, "request", s.id)
	if p.has("stored late", s.id) {
		transit += p.cfg.Timeout + 500*ms
	}
	p.after(p.reserve(transit), func() { p.arrive(s) })
}

// traceBack returns the message with which the chain of a step's message began, and an id for the latter. The id does not depend
// on the sequence number, for which concurrent handlers compete.
func (p *producer) traceBack(m *driver.Message) (origin *message, id uint64) {
	first := p.origins[property(m.Properties, traceProperty)]
	flow := first.id + uint64(slices.Index(p.producers, p.group))<<32
	p.published[flow]++
	return first.message, flow + p.published[flow]<<41
}

// register logs a message that the run sends.
func (p *producer) register(c *content) {
	p.log.messages = append(p.log.messages, c.message)
	if trace := property(c.properties, traceProperty); trace != "" && !p.group.isStep {
		p.origins[trace] = c
	}
	if p.hazard.onlyTopic != "" {
		p.topicOf[c.id] = p.group.topic
	}
}

// clone copies properties, whose strings the engine may overwrite after a send.
func clone(all []driver.Property) driver.PropertyList {
	copied := make(driver.PropertyList, len(all))
	for i, p := range all {
		copied[i] = driver.Property{Name: strings.Clone(p.Name), Value: strings.Clone(p.Value)}
	}
	return copied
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
	remark := "remark " + strconv.Itoa(int(code))

	var ids []string
	for _, c := range s.contents {
		ids = append(ids, c.message.messageID())
	}
	return driver.Result{
		Outcome: o, Code: code, Remark: remark, Broker: s.queue.broker, Queue: int32(s.queue.queue), Offset: -1,
		MessageID: strings.Join(ids, ","),
	}
}

func (s *send) logArrival() {
	for _, c := range s.contents {
		c.message.arrived = now()
	}
}

// arrive lets a send wait for its broker.
func (p *producer) arrive(s *send) {
	s.logArrival()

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

func (p *producer) rejects(s *send) bool {
	rejectsSome := p.remaining(s.queue.broker, "reject some") > 0 && p.hash("reject some", s.id) < p.hazard.rejects
	return rejectsSome || p.remaining(s.queue.broker, "reject") > 0 || p.has("rejected", s.id)
}

// hasResponder reports whether a consumer would reply to a request to a queue.
func (m *model) hasResponder(q *queue) bool {
	return m.remaining(q.broker, "withhold", "dispatch") == 0 && some(m.subscribers, func(s *subscriber) bool {
		return strings.HasPrefix(q.topic, s.group.topic) && some(s.members, func(m *member) bool { return m.cfg.Reply != nil })
	})
}

func (p *producer) serve(s *send) {
	s.logArrival()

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
	case p.rejects(s):
		respond(s.result(driver.Rejected, 14))
	case p.has("vanished", s.id):
	case p.has("no response", s.id):
		p.accept(s)
	case p.has("flush timeout", s.id):
		p.accept(s)
		respond(s.result(driver.FlushDiskTimeout, 10))
	case s.isRequest && p.isProbe:
		if p.hasResponder(s.queue) {
			respond(s.result(driver.Acked, 0))
		}
	case s.isRequest:
		s.contents[0].reply = func() { respond(s.result(driver.Acked, 0)) }
		p.accept(s)
	default:
		respond(p.accept(s))
	}
}

// accept stores the messages of a send, now or when they are due, and returns the acknowledgement.
func (p *producer) accept(s *send) driver.Result {
	ack := s.result(driver.Acked, 0)
	first := s.contents[0].message
	namesOffset := first.due == 0 && p.group.kind != "transaction" && !p.hazard.hidesOffsets
	if namesOffset {
		ack.Offset = int64(len(s.queue.entries) + s.queue.discarded)
	}
	if p.isProbe || p.discard(s) {
		return ack
	}

	copies := 1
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
		p.after(p.reserve(p.hazard.checkDelay+p.vary(checkDelay, "check", s.id)), store)
	case first.due > 0 && !p.has("early", s.id):
		p.after(p.reserve(max(0, first.due-now())+p.hazard.timerDelay+p.vary(20*ms, "timer", s.id)), store)
	case first.due > 0 || p.group.kind == "transaction":
		store()
	default:
		if copies == 1 && p.has("misplaced", s.id) {
			ack.Queue += misplacement
		}
		store()
	}
	return ack
}

// discard reports whether the broker acknowledges a send without storing it. That leaves no hole in the queue: either the next
// message gets the same offset, or the broker stores nothing more.
func (p *producer) discard(s *send) bool {
	if p.remaining(s.queue.broker, "discard") > 0 {
		s.queue.discarded += len(s.contents)
	} else if !p.has("discarded", s.id) {
		return false
	}

	for _, c := range s.contents {
		p.logDestruction(c.message)
	}
	return true
}

func (p *producer) finish(s *send, r driver.Result) {
	if s.original != nil {
		s.timeout.Stop()
		p.report(s, r)
		p.running.Done()
	}
}

var outcomeNames = map[driver.Outcome]string{
	driver.Acked: "acked", driver.FlushDiskTimeout: "FLUSH_DISK_TIMEOUT", driver.Busy: "SYSTEM_BUSY",
	driver.Rejected: "SERVICE_NOT_AVAILABLE",
	driver.Timeout:  "timeout", driver.Broken: "connection lost", driver.Unsent: "not sent", driver.NoReply: "no reply",
	driver.OneWay: "one-way",
}

func (p *producer) report(s *send, r driver.Result) {
	for i, c := range s.contents {
		m := c.message
		m.triedQueue = int(r.Queue)
		m.done = now()
		m.outcome = outcomeNames[r.Outcome]
		m.code = int(r.Code)
		m.broker = r.Broker
		if r.Offset >= 0 {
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
	isDead := p.log.died != never && p.generator == p.fleet.victim
	if !isDead && !p.isProbe {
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

	// The consumers are closed next, and their grace period must not end in the same nanosecond as a window.
	time.Sleep(7 * time.Nanosecond)
	return nil
}
