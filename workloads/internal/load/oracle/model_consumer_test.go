package oracle

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads/driver"
)

// subscriber is the model's state of a consumer group, or of one member of a broadcast group.
type subscriber struct {
	*model
	name            string
	group           *consumerGroup
	members         []*member
	pending, active []*transfer
	fetched         map[*queue]int // the next offset
	retries         int            // the next offset of its retry queues
	dispatched      int
	deadLetters     []*entry
	isPositioned    bool // it has joined, or has been set to the end of its topic
}

// transfer is a delivery that the target intends to make.
type transfer struct {
	*entry
	ready   time.Duration
	cause   string
	attempt int
	fetch   driver.Fetch
	passed  bool // a rewind has committed a higher offset
}

type member struct {
	*subscriber
	cfg       driver.ConsumerConfig
	generator int
	logged    *membership
	busy      int
	running   sync.WaitGroup
	last      *transfer   // handled, and not committed
	declined  []*transfer // wait until it has left, and keep it from taking more
}

func (c client) NewConsumer(_ context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	started := now()
	time.Sleep(c.model.vary(2*ms, cfg.Instance, 0))
	defer c.model.lock()()

	s := where(c.model.subscribers, func(s *subscriber) bool {
		return s.group.name == cfg.Group && (!cfg.Broadcast || strings.HasPrefix(cfg.Instance, strings.Replace(s.name, "/", "-", 1)))
	})[0]

	m := &member{subscriber: s, cfg: cfg, generator: c.generator, logged: &membership{cfg.Group, span{started, never}, now(), never}}
	if s.isServiceTopic(cfg.Topic) && !cfg.FromLast && !s.isPositioned {
		s.fetchBacklog()
	}
	s.isPositioned = true

	s.members, s.log.members = append(s.members, m), append(s.log.members, m.logged)
	s.dispatch()
	return m, nil
}

func (*member) Ready() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Close leaves the group. During the load, the member fails to commit its last message.
func (m *member) Close(context.Context) error {
	unlock := m.lock()
	m.members = slices.DeleteFunc(m.members, func(o *member) bool { return o == m })
	m.logged.to = now()
	unlock()
	m.running.Wait()
	defer m.lock()()

	if t := m.last; t != nil && !t.gone && !t.passed && min(m.log.stopped, m.log.died) == never {
		m.enqueue(&transfer{entry: t.entry, cause: "redelivered"}, 0)
	}

	for _, t := range where(m.declined, func(t *transfer) bool { return !t.gone && !t.passed }) {
		m.enqueue(&transfer{entry: t.entry, cause: "retried", attempt: t.attempt}, 0)
	}
	m.active = slices.DeleteFunc(m.active, func(t *transfer) bool { return slices.Contains(m.declined, t) })

	m.logged.left = now()
	m.after(1, m.dispatch)
	return nil
}

func (s *subscriber) wants(e *entry) bool {
	if e.message == nil {
		return !e.gone && s.group.filter == "" && strings.HasPrefix(e.queue.topic, s.group.topic)
	}

	switch {
	case e.gone:
		return false
	case s.group.selects(e.message):
		return true
	case s.group.topic == e.message.group.topic:
		return s.has("unfiltered", e.id)
	}

	return s.has("other topic", e.id)
}

// suffers reports whether a message has an anomaly that may be limited to one group.
func (s *subscriber) suffers(anomaly string, e *entry) bool {
	return (s.hazard.onlyGroup == "" || s.hazard.onlyGroup == s.group.name) && s.has(anomaly, e.id)
}

// fetch schedules the delivery of a new entry.
func (s *subscriber) fetch(e *entry) {
	if !s.wants(e) {
		return
	}
	if s.suffers("passed over", e) { // the message stays in its queue, but does not count as lag
		s.log.fates[claim{s.name, e.message}] = "destroyed"
		return
	}

	t := &transfer{entry: e}
	wait := s.target.transit
	next := min(s.fetched[e.queue], e.offset)
	t.fetch = driver.Fetch{Previous: int64(next - 1), Gap: int64(e.offset - next)}
	s.fetched[e.queue] = e.offset + 1
	if s.group.mode == "pop" && s.has("unseen", e.id) { // the response to a pop is lost
		t.attempt = 1
		wait = invisibleTime
	} else if s.has("reordered", e.id) {
		wait += 300 * ms
	}
	s.enqueue(t, wait)
}

func (s *subscriber) enqueue(t *transfer, wait time.Duration) {
	if t.cause != "" && t.cause != "duplicated" {
		t.fetch.Previous = -1 // the member has just been assigned the queue
	}

	wait += max(0, t.readable-now())
	if s.suffers("withheld", t.entry) {
		wait = never
	}
	t.ready, s.pending = now()+wait+2, append(s.pending, t)
	s.after(wait+2, s.dispatch)
}

// dispatch hands to the members what they can take. A subscriber never handles one message twice at the same time.
func (s *subscriber) dispatch() {
	isFree := func(m *member) bool { return m.busy < m.cfg.Threads && m.declined == nil }
	at := now()
	hasFreeMember := some(s.members, isFree)
	for i := 0; i < len(s.pending) && hasFreeMember; i++ {
		t := s.pending[i]
		if t.ready > at {
			continue
		}

		m := s.members[t.queue.index%len(s.members)]
		if s.group.mode == "pop" {
			m = s.members[slices.IndexFunc(s.members, isFree)]
		}
		if !isFree(m) || s.isBlocked(t) || s.remaining(t.queue.broker, "freeze", "kill", "withhold") > 0 {
			continue
		}

		batch := s.takeBatch(i, max(1, m.cfg.Batch))
		i--
		m.busy++
		hasFreeMember = some(s.members, isFree)
		s.dispatched++
		// The handlers of a paused group return at the same time, so their commits must differ in length.
		handOver := s.reserve(s.vary(100*us, s.name, t.id))
		commit := 50*us + time.Duration(s.dispatched%500*101)
		m.running.Go(func() { m.deliver(batch, handOver, commit) })
	}
}

func (s *subscriber) isBlocked(t *transfer) bool {
	return some(s.active, func(o *transfer) bool {
		return o.content == t.content || (s.group.mode == "orderly" && o.queue == t.queue)
	})
}

// takeBatch activates the i-th pending transfer, and later ones that a client could have fetched together with it.
func (s *subscriber) takeBatch(i, size int) (batch []*transfer) {
	first := s.pending[i]
	fits := func(t *transfer) bool {
		isOfQueue := t.queue == first.queue && (s.group.mode == "orderly" || (t.attempt > 0) == (first.attempt > 0))
		isNear := isOfQueue || (s.group.mode == "pop" && t.queue.broker == first.queue.broker)
		return isNear && t.ready <= now() && !some(s.active, func(o *transfer) bool { return o.content == t.content })
	}

	for i < len(s.pending) && len(batch) < size {
		t := s.pending[i]
		if !fits(t) {
			i++
			continue
		}

		batch = append(batch, t)
		s.active = append(s.active, t)
		s.pending = slices.Delete(s.pending, i, i+1)
	}
	return batch
}

func (e *entry) received() *driver.Received {
	r := &driver.Received{
		Topic: e.queue.topic, Broker: e.queue.broker, Queue: int32(e.queue.queue), Offset: int64(e.offset),
		Stored: epoch.Add(e.stored), Body: e.body, Identity: e.identity, Tag: e.tag, Key: e.key, Priority: e.priority,
	}
	if len(e.properties) > 0 {
		r.Properties = e.properties
	}
	return r
}

func (m *member) deliver(batch []*transfer, handOver, commit time.Duration) {
	time.Sleep(handOver)
	unlock := m.lock()
	call := len(m.log.deliveries)
	var messages []*driver.Received
	for _, t := range batch {
		messages = append(messages, m.logDelivery(t, call))
	}
	logged := m.log.deliveries[call:]
	unlock()

	err := m.cfg.CallHandler(messages)
	for _, d := range logged {
		d.declined = errors.Is(err, driver.ErrDeclined)
		d.failed = err != nil && !d.declined
		d.returned = now()
	}

	unlock = m.lock()
	commit = m.reserve(commit)
	unlock()
	time.Sleep(commit)
	defer m.lock()()

	for i, t := range batch {
		m.settle(t, logged[i])
	}
	m.busy--
	m.active = slices.DeleteFunc(m.active, func(t *transfer) bool { return slices.Contains(batch, t) && !logged[0].declined })
	m.dispatch()
}

// logDelivery returns a message as the handler gets it.
func (m *member) logDelivery(t *transfer, call int) *driver.Received {
	r := t.received()

	// Under the name of the results' topic, a message would be exactly what a service that forwards it sends.
	if m.hazard.relabels && m.group != m.reader() && !strings.HasPrefix(r.Topic, m.group.topic) {
		r.Topic = m.cfg.Topics()[0]
	}

	r.Attempt = t.attempt

	if t.attempt > 0 && m.group.mode != "orderly" { // an orderly consumer retries in place
		r.Retry = true
		r.Queue = 0
		r.Offset = int64(m.retries)
		m.retries++
	}

	d := &delivery{
		claim: claim{m.name, t.message}, place: place{r.Topic, r.Broker, int(r.Queue), int(r.Offset)}, consumers: m.group,
		member: m.cfg.Instance, membership: m.logged, call: call, answer: t.answer,
		receiver: m.generator, cause: t.cause, attempt: t.attempt, handed: now(), corrupt: t.message != nil && m.has("corrupt", t.id),
	}
	if m.target.reportsFetches && m.group.mode != "pop" && t.attempt == 0 {
		r.Fetch = t.fetch
		r.Fetch.Known = true
		d.gap = int(t.fetch.Gap)
		d.backward = r.Offset <= t.fetch.Previous
	}

	if d.corrupt {
		r.Body = bytes.Clone(r.Body)
		r.Body[len(r.Body)-1] ^= 1
	}

	m.log.deliveries = append(m.log.deliveries, d)
	return r
}

// settle decides what follows from a delivery.
func (m *member) settle(t *transfer, d *delivery) {
	if t.reply != nil && m.cfg.Reply != nil {
		t.reply()
	}

	switch {
	case d.declined:
		m.declined = append(m.declined, t)
	case d.failed && t.attempt >= m.cfg.MaxReconsume:
		m.deadLetters = append(m.deadLetters, t.entry)
		m.log.fates[d.claim] = "dead"
	case d.failed && m.has("not retried", t.id):
		m.log.fates[d.claim] = "destroyed"
	case d.failed:
		m.enqueue(&transfer{entry: t.entry, cause: "retried", attempt: t.attempt + 1}, levelDelay+m.hazard.retryDelay)
	case t.cause != "" || t.attempt > 0 || t.gone:
	case m.group == m.reader() && m.group.mode == "pop" && m.has("unseen", t.id+1<<44): // the acknowledgement is lost
		m.enqueue(&transfer{entry: t.entry, cause: "redelivered", attempt: 1}, sec)
	case m.has("delivered twice", t.id):
		m.enqueue(&transfer{entry: t.entry, cause: "duplicated", fetch: driver.Fetch{Previous: int64(t.offset)}}, 0)
	default:
		m.last = t
	}
}

// uncommitted returns what counts as lag. Like RocketMQ's, that leaves out the retries that are still waiting, and
// the messages that the broker has not dispatched to their queues.
func (s *subscriber) uncommitted() []*transfer {
	at := now()
	return slices.DeleteFunc(slices.Concat(s.pending, s.active), func(t *transfer) bool {
		return t.readable > at || (t.attempt > 0 && t.ready > at)
	})
}
