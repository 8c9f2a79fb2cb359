package load

import (
	"cmp"
	"fmt"
	"math"
	"sync"

	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/payload"
)

// nextClosed returns the next send of a closed loop. As in the schedule, this generator
// sends every Of-th message or, if keys are kept in order, those whose keys it owns.
func (s *source) nextClosed() arrival.Arrival {
	first := s.firstClosed
	for {
		s.mu.Lock()
		n := first + s.closedLoopSends
		s.closedLoopSends++
		s.mu.Unlock()
		if s.sequencer == nil {
			n = first + (n-first)*int64(s.e.shards()) + int64(s.e.cfg.Shard.Index)
		}
		if a := (arrival.Arrival{Number: n, Index: n * int64(s.batch), Messages: s.batch}); s.ownsMessage(a.Index) {
			return a
		}
	}
}

// producerInstance is one producer with its own connection.
type producerInstance struct {
	e          *engine
	name       string
	topics     *topicSet
	number     int // over all producer groups, and over all shards
	group      int // of the plan
	pool       *messagePool
	lane       recorder.Lane
	producer   driver.Producer
	buffered   driver.BufferedProducer // nil if the driver cannot send several messages together
	needsFlush bool                    // it is in pacer.unflushed; used only by the pacer
	sequencer  *sequencer              // nil if keys are not kept in order
	sequence   int64                   // of the next message; guarded by source.mu
	nextTopic  int                     // index of the topic of the next send; guarded by source.mu
}

// messagePool bounds the messages in flight. It is LIFO, so that a reused message is still in the CPU cache and
// only as many bodies exist as were ever needed at once.
type messagePool struct {
	local []*driver.Message // the pacer's stock, refilled in bulk so that it rarely locks

	mu        sync.Mutex
	free      []*driver.Message
	uncreated int
}

const refillSize = 32

// get returns a message, nil when all are in flight. Only the pacer calls it.
func (s *messagePool) get() *driver.Message {
	if !s.isStocked() {
		return nil
	}
	m := s.local[len(s.local)-1]
	s.local = s.local[:len(s.local)-1]
	return m
}

func (s *messagePool) isStocked() bool { return len(s.local) > 0 || s.refill() }

func (s *messagePool) refill() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.free); n > 0 {
		from := max(0, n-refillSize)
		s.local, s.free = append(s.local, s.free[from:]...), s.free[:from]
		return true
	}
	if s.uncreated == 0 {
		return false
	}
	s.uncreated--
	s.local = append(s.local, new(driver.Message))
	return true
}

func (s *messagePool) put(m *driver.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, m)
}

func newProducerInstance(e *engine, g, number, n int) *producerInstance {
	p := &e.plan.Producers[g]
	return &producerInstance{
		e: e, name: fmt.Sprintf("%s-%d-%08x", p.Name, n, uint32(e.runID)), topics: e.topics[p.Topic],
		number: number, group: g, pool: &messagePool{uncreated: max(1, p.MaxInFlight)}, lane: e.rec.Lane(number, g),
		nextTopic: n * e.topics[p.Topic].count / (max(1, p.Count) * e.shards()), // together, the instances cover the topics evenly
	}
}

func (i *producerInstance) send(m *driver.Message) {
	m.Called = i.e.now()
	i.producer.Send(m)
}

// handleResend receives the result of an attempt that the client is about to repeat, from any goroutine.
func (i *producerInstance) handleResend(m *driver.Message, r driver.Result) {
	now := i.e.now()
	i.e.ledger.RecordResend(m)
	r.Remark = cmp.Or(r.Remark, r.Outcome.String())
	i.e.clientErrors.addSend(opRetriedSend, r, m.Messages(), now)
}

// handleResult receives the result of a send, from any goroutine.
func (i *producerInstance) handleResult(m *driver.Message, r driver.Result) {
	now := i.e.now()
	inLedger := r
	inLedger.Queue = i.topics.queueID(int(m.TopicIndex), r.Queue)
	if n := i.e.ledger.RecordResult(m, &inLedger); n > 0 {
		i.e.trackNotYetDue(m, n, now)
	}
	i.lane.RecordResult(m, &r, now, i.e.completionPhase(m.Phase, now))
	if r.Outcome != driver.Acked {
		i.e.clientErrors.addSend(opSend, r, m.Messages(), now)
	}
	if r.Outcome == driver.Broken || r.Outcome == driver.Unsent {
		i.e.lastDisconnect.Store(now.UnixNano())
	}
	i.e.faultMonitor.RecordResult(m, &r, now)
	if i.sequencer != nil {
		i.sequencer.release(m)
	}
	i.e.settle(m.Phase, m.Messages())
	if w, ok := m.Token.(*sendWindow); ok {
		defer w.release(r.Outcome, m.Intended, now) // once m is back in the pool
	}
	if u, ok := m.Token.(*user); ok {
		u.outcome <- r.Outcome // never blocks: a user has one send in flight
		return
	}
	i.pool.put(m)
}

// source generates the messages of one producer group and assigns them to its instances. Only the pacer uses
// it, except in closed-loop phases.
type source struct {
	e         *engine
	group     int
	batch     int // messages per send
	lane      recorder.Lane
	instances []*producerInstance
	keyed     bool // messages of a key go to one queue
	sequencer *sequencer

	mu                           sync.Mutex
	generator                    *payload.Generator
	firstClosed, closedLoopSends int64
}

func newSource(e *engine, g int, instances []*producerInstance) *source {
	p := &e.plan.Producers[g]
	s := &source{
		e: e, group: g, batch: arrival.BatchSize(e.plan, g), instances: instances, generator: payload.NewGenerator(e.plan, g),
		keyed: e.routesByKey(g), lane: e.rec.PacerLane(g), firstClosed: arrival.FirstClosed(e.plan, g),
	}
	if p.Ordered {
		s.sequencer = newSequencer(e, len(instances)*max(1, p.MaxInFlight)+maxUsers(e.plan, p.Name))
		for _, i := range instances {
			i.sequencer = s.sequencer
		}
	}
	return s
}

// routesByKey reports whether messages with the same key must go to the same queue.
func (e *engine) routesByKey(g int) bool {
	p := &e.plan.Producers[g]
	return p.Ordered && p.Keys.Kind != workloads.KeyNone && p.Keys.Kind != ""
}

// ownsMessage reports whether this generator sends a message. In an ordered group, all messages of a key belong
// to one shard.
func (s *source) ownsMessage(index int64) bool {
	if s.sequencer == nil || s.e.shards() == 1 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return payload.KeyHash(s.generator.Key(index))>>16%uint64(s.e.shards()) == uint64(s.e.cfg.Shard.Index)
}

// fill generates arrival a in m. It returns the instance that sends it, and whether it may be sent at once.
// Sequence numbers and send order are decided under the same lock.
func (s *source) fill(m *driver.Message, a arrival.Arrival, token any) (i *producerInstance, free bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.Intended = s.e.start.Add(a.At)
	s.generator.Start = s.e.start
	s.generator.Fill(m, a.Index, a.Messages)
	i = s.instanceFor(a.Number)
	if s.sequencer != nil {
		i = s.instances[s.generator.Owner(m.Key)]
	}
	if s.e.cfg.Proxied && m.Transaction != driver.TxUnknown { // a proxy may discard the commit, and the broker then checks
		m.Check = m.Transaction
	}
	m.Queue, m.FIFO, m.TopicIndex = -1, s.keyed && s.e.cfg.Proxied, int32(i.nextTopic)
	if s.keyed {
		hash := payload.KeyHash(m.Key)
		m.Queue = int32(hash & math.MaxInt32) // the driver reduces it modulo the number of queues
		m.TopicIndex = int32(hash >> 32 * uint64(len(i.topics.names)) >> 32)
	} else if i.nextTopic++; i.nextTopic == len(i.topics.names) {
		i.nextTopic = 0
	}
	m.Topic, m.Producer, m.Sequence, m.Phase, m.Token = i.topics.names[m.TopicIndex], i.number, i.sequence, a.Phase, token
	i.sequence += int64(m.Messages())
	payload.StampMessage(m, s.e.runID, s.e.delayLevels)
	if !m.DeliverAt.IsZero() {
		m.DeliverAt = m.DeliverAt.Add(s.e.targetClock.skew)
	}
	s.e.ledger.RecordSend(m)
	return i, s.sequencer == nil || s.sequencer.acquire(m)
}

// poolFor returns the pool of the instance that will send an arrival.
func (s *source) poolFor(a arrival.Arrival) *messagePool {
	if s.sequencer == nil {
		return s.instanceFor(a.Number).pool
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.instances[s.generator.Owner(s.generator.Key(a.Index))].pool
}

// instanceFor returns the instance that makes the n-th send of the group.
func (s *source) instanceFor(n int64) *producerInstance {
	return s.instances[n/int64(s.e.shards())%int64(len(s.instances))]
}

// sequencer sends the messages of a key one at a time: the next one waits until the result of the previous one is
// known, because two sends in flight may be stored in either order. A message that waits keeps its intended time, so
// that the wait is part of its latency.
//
// Keys are compared by their hashes. Two keys with the same hash wait for each other, which
// costs a little time and does no harm.
type sequencer struct {
	e     *engine
	ready chan *driver.Message // messages that may leave now

	mu   sync.Mutex
	keys map[uint64]*keyQueue // keys with a message in flight
	free []*keyQueue
}

// keyQueue has the messages that wait while one of the same key is in flight.
type keyQueue struct{ waiting []*driver.Message }

// newSequencer returns a sequencer for at most limit messages, in flight or waiting.
func newSequencer(e *engine, limit int) *sequencer {
	return &sequencer{e: e, ready: make(chan *driver.Message, limit), keys: map[uint64]*keyQueue{}}
}

// acquire reports whether m may leave at once. Otherwise the sequencer sends it later.
func (o *sequencer) acquire(m *driver.Message) bool {
	key := payload.KeyHash(m.Key)
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.keys[key]
	if c != nil {
		c.waiting = append(c.waiting, m)
		return false
	}
	if n := len(o.free); n > 0 {
		c, o.free = o.free[n-1], o.free[:n-1]
	} else {
		c = new(keyQueue)
	}
	o.keys[key] = c
	return true
}

// release records that the result of m is known, and lets the next message of its key go.
func (o *sequencer) release(m *driver.Message) {
	key := payload.KeyHash(m.Key)
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.keys[key]
	if c == nil {
		return
	}
	if len(c.waiting) == 0 {
		delete(o.keys, key)
		o.free = append(o.free, c)
		return
	}
	o.ready <- c.waiting[0] // never blocks: there is room for all messages
	c.waiting = append(c.waiting[:0], c.waiting[1:]...)
}

// run sends the messages that may leave, until over is closed. The driver's callback cannot
// do that, because it must not block.
func (o *sequencer) run(over <-chan struct{}) {
	for {
		select {
		case m := <-o.ready:
			o.e.instanceOf(m.Producer).send(m)
		case <-over:
			for len(o.ready) > 0 { // the producers are closed, and report these as not sent
				m := <-o.ready
				o.e.instanceOf(m.Producer).send(m)
			}
			return
		}
	}
}
