package load

import (
	"fmt"
	"math"
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/payload"
)

// instance is one producer with its own connection and its slots in flight.
type instance struct {
	e        *engine
	name     string
	topic    string
	number   int // over all producer groups, and over all shards
	group    int // of the plan
	slots    *slots
	lane     recorder.Lane
	producer driver.Producer
	gatherer driver.BufferedProducer // nil if the driver cannot send several messages together
	gathers  bool                    // it is in pacer.gathered; only the pacer uses this
	order    *sequencer              // nil if keys are not kept in order
	sequence int64                   // of the next message; guarded by source.mu
}

// slots are the messages that may be in flight. The one that came back last is used first:
// its memory is still in the processor's cache, and there are only as many bodies as were
// ever needed at once.
type slots struct {
	near []*driver.Message // the pacer's own stock, refilled with several at a time, so that it rarely needs the lock

	mu   sync.Mutex
	free []*driver.Message
	left int // not made yet
}

// nearMost is how many messages are moved to near at a time.
const nearMost = 32

// take returns a message, nil when all are in flight. Only the pacer calls it.
func (s *slots) take() *driver.Message {
	if len(s.near) == 0 && !s.fetch() {
		return nil
	}
	m := s.near[len(s.near)-1]
	s.near = s.near[:len(s.near)-1]
	return m
}

func (s *slots) fetch() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.free); n > 0 {
		from := max(0, n-nearMost)
		s.near, s.free = append(s.near, s.free[from:]...), s.free[:from]
		return true
	}
	if s.left == 0 {
		return false
	}
	s.left--
	s.near = append(s.near, new(driver.Message))
	return true
}

func (s *slots) give(m *driver.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, m)
}

func newInstance(e *engine, g, number, n int) *instance {
	p := &e.plan.Producers[g]
	return &instance{
		e: e, name: fmt.Sprintf("%s-%d-%08x", p.Name, n, uint32(e.runID)), topic: e.names.of(p.Topic),
		number: number, group: g, slots: &slots{left: max(1, p.MaxInFlight)}, lane: e.rec.Lane(number, g),
	}
}

// transmit gives m to the driver.
func (i *instance) transmit(m *driver.Message) {
	m.Called = i.e.now()
	i.producer.Send(m)
}

// done receives the result of a send, from any goroutine.
func (i *instance) done(m *driver.Message, r driver.Result) {
	now := i.e.now()
	if n := i.e.ledger.RecordResult(m, &r); n > 0 {
		i.e.keep(m, n, now)
	}
	i.lane.RecordResult(m, &r, now, i.e.completionPhase(m.Phase, now))
	if r.Code != 0 && r.Outcome != driver.Acked {
		i.e.rejections.Add(now.Sub(i.e.start), r.Code, r.Remark, int64(m.Messages()))
	}
	if r.Outcome == driver.Broken || r.Outcome == driver.Unsent {
		i.e.cut.Store(now.UnixNano())
		if r.Remark != "" {
			i.e.clientErrors.add(driver.ClientError{Op: opSend, Text: r.Remark}, now)
		}
	}
	i.e.faultMonitor.RecordResult(m, &r, now)
	if i.order != nil {
		i.order.leave(m)
	}
	if u, ok := m.Token.(*user); ok {
		u.answered <- r.Outcome // has room: a user waits for one answer at a time
		return
	}
	i.slots.give(m)
}

// source makes the messages of one producer group and says which producer sends them. Only
// the pacer uses it, except in phases with a closed loop.
type source struct {
	e         *engine
	group     int
	batch     int // messages per send
	lane      recorder.Lane
	instances []*instance
	keyed     bool // messages of a key go to one queue
	order     *sequencer

	mu        sync.Mutex
	generator *payload.Generator
	looped    int64 // messages made for closed loops
}

func newSource(e *engine, g int, instances []*instance) *source {
	p := &e.plan.Producers[g]
	s := &source{
		e: e, group: g, batch: arrival.BatchSize(e.plan, g), instances: instances, generator: payload.NewGenerator(e.plan, g),
		keyed: e.keyed(g), lane: e.rec.PacerLane(g),
	}
	if p.Ordered {
		s.order = newSequencer(e, len(instances)*max(1, p.MaxInFlight)+mostUsers(e.plan, p.Name))
		for _, i := range instances {
			i.order = s.order
		}
	}
	return s
}

// keyed reports whether messages with the same key go to one queue: if the plan asks for
// order.
func (e *engine) keyed(g int) bool {
	p := &e.plan.Producers[g]
	return p.Ordered && p.Keys.Kind != workloads.KeyNone && p.Keys.Kind != ""
}

// mine reports whether this generator sends a message of a group that keeps keys in order:
// all messages of a key are sent by the same generator.
func (s *source) mine(index int64) bool {
	if s.order == nil || !s.e.sharded() {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return payload.KeyHash(s.generator.Key(index))>>16%uint64(s.e.shards()) == uint64(s.e.cfg.Shard.Index)
}

// fill makes the messages of arrival a in m. It returns which instance sends them, and
// whether they may leave at once. The sequence numbers of a key and the order in which its
// messages leave are decided under the same lock.
func (s *source) fill(m *driver.Message, a arrival.Arrival, token any) (i *instance, free bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.Intended = s.e.start.Add(a.At)
	s.generator.Fill(m, a.Index, s.batch)
	i = s.turn(a.Number)
	if s.order != nil {
		i = s.instances[s.generator.Owner(m.Key)]
	}
	m.Queue = -1
	if s.keyed {
		m.Queue = int32(payload.KeyHash(m.Key) & math.MaxInt32) // of all brokers together: the driver knows how many there are
	}
	m.Topic, m.Producer, m.Sequence, m.Phase, m.Token = i.topic, i.number, i.sequence, a.Phase, token
	i.sequence += int64(m.Messages())
	payload.StampMessage(m, s.e.runID, s.e.levels, s.e.targetClock.shared)
	if !m.DeliverAt.IsZero() {
		m.DeliverAt = m.DeliverAt.Add(s.e.targetClock.skew)
	}
	s.e.ledger.RecordSend(m)
	return i, s.order == nil || s.order.enter(m)
}

// slotsFor returns the slots of the instance that will send an arrival.
func (s *source) slotsFor(a arrival.Arrival) *slots {
	if s.order == nil {
		return s.turn(a.Number).slots
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.instances[s.generator.Owner(s.generator.Key(a.Index))].slots
}

// turn returns the instance that makes the n-th send of the group.
func (s *source) turn(n int64) *instance {
	return s.instances[n/int64(s.e.shards())%int64(len(s.instances))]
}

// pacer sends the arrivals of one producer group at their intended times. When it is late
// it records by how much, and it never skips one.
//
// Messages that are due at the same time leave together. At high rates many are due each
// time the pacer wakes up, and a write for each of them would cost more than all the rest.
type pacer struct {
	*source
	schedule *arrival.Schedule
	now      time.Duration           // into the run, when last asked for; negative before the start
	gathered []*instance             // instances with sends that wait for a release
	waiting  []recorder.BufferedSend // those sends
	sent     int                     // since the last release
	lends    bool                    // messages have their bodies in one array, until they are sent
	body     []byte                  // that array
}

// gatherMost is how many sends are gathered at most: one that becomes due meanwhile has to
// wait for them.
const gatherMost = 128

// quantum is the least time that a pacer sleeps when several messages are due each time it
// wakes up. Waking up for every single message would take so much processor time, here and
// at the target, that all of them would be later than that.
const quantum = 100 * time.Microsecond

func (e *engine) pacers() []*pacer {
	var out []*pacer
	for g, instances := range e.byGroup {
		s := newSource(e, g, instances)
		out = append(out, &pacer{source: s, schedule: e.schedule(g), now: -1})
		if s.order != nil {
			e.orders = append(e.orders, s.order)
		}
	}
	return out
}

// schedule returns this generator's part of the arrivals of a group. If keys are kept in
// order, it returns all arrivals: the generator then picks those whose keys it owns.
func (e *engine) schedule(g int) *arrival.Schedule {
	if e.sharded() && !e.plan.Producers[g].Ordered {
		return arrival.NewShardSchedule(e.plan, g, e.cfg.Shard.Index, e.cfg.Shard.Of)
	}
	return arrival.NewSchedule(e.plan, g)
}

func (p *pacer) run() {
	if c, ok := p.e.clock.(preciseClock); ok {
		defer c.pin()()
	}
	p.closedLoops(&p.e.users)
	defer p.release()
	p.lends = p.mayLend()
	a, more := p.schedule.Next()
	for more && p.due(a.At) {
		next, another := p.schedule.Next()
		p.send(a, another && next.At <= p.now)
		a, more = next, another
	}
}

// mayLend reports whether the body and the key of a message are not needed any more once it
// has been sent. Then all messages can use one array, which stays in the processor's cache;
// separate bodies for all messages in flight would fill it.
func (p *pacer) mayLend() bool {
	if p.batch > 1 || p.order != nil {
		return false
	}
	for _, i := range p.instances {
		if _, copies := i.producer.(driver.Copier); !copies {
			return false
		}
	}
	return true
}

// due waits until the time at of the run. Before it waits, it releases what was gathered.
// It reports false when the run has been stopped.
func (p *pacer) due(at time.Duration) bool {
	if at <= p.now && p.sent < gatherMost {
		return true
	}
	if p.sent > 1 {
		at = max(at, p.now+quantum)
	}
	p.release()
	if !p.e.wait(at) {
		return false
	}
	p.now = p.e.elapsed()
	return true
}

// gather makes the instance send m together with the others that are due.
func (p *pacer) gather(i *instance, m *driver.Message) {
	if !i.gathers {
		i.gathers = true
		p.gathered = append(p.gathered, i)
	}
	i.gatherer.Enqueue(m)
}

func (p *pacer) release() {
	for _, i := range p.gathered {
		i.gathers = false
		i.gatherer.Flush()
	}
	if len(p.waiting) > 0 {
		p.lane.RecordFlush(p.e.elapsed(), p.waiting)
	}
	p.gathered, p.waiting, p.sent = p.gathered[:0], p.waiting[:0], 0
}

// wait sleeps until the time at of the run. It reports false when the run has been stopped.
func (e *engine) wait(at time.Duration) bool {
	t := e.start.Add(at)
	for e.clock.Now().Before(t) {
		if isClosed(e.stopLoad) {
			return false
		}
		e.clock.SleepUntil(t, e.stopLoad)
	}
	return !isClosed(e.stopLoad)
}

// send sends arrival a. more reports whether others are due as well.
func (p *pacer) send(a arrival.Arrival, more bool) {
	if !p.mine(a.Index) {
		return
	}
	p.e.planned.At(a.Phase, p.group).Add(int64(a.Messages))
	m := p.slotsFor(a).take()
	if m == nil {
		p.lane.RecordLateness(a.Phase, p.e.elapsed()-a.At, a.Messages)
		p.lane.RecordDrop(a.Phase, a.Messages)
		return
	}
	if p.lends {
		m.Body = p.body
	}
	i, free := p.fill(m, a, nil)
	if p.lends {
		p.body = m.Body
	}
	p.sent++
	if !free { // the sequencer has it, and may have sent it already: do not touch it
		p.lane.RecordLateness(a.Phase, p.e.elapsed()-a.At, a.Messages)
		return
	}
	m.Called = p.e.now()
	if i.gatherer != nil && (more || len(p.gathered) > 0) { // it leaves with the others
		p.waiting = append(p.waiting, recorder.BufferedSend{Phase: a.Phase, Messages: a.Messages, At: a.At})
		p.gather(i, m)
		return
	}
	p.lane.RecordLateness(a.Phase, m.Called.Sub(m.Intended), a.Messages)
	i.producer.Send(m)
}
