package load

import (
	"time"

	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// pacer sends the arrivals of one producer group at their intended times. When it is late
// it records by how much, and it never skips one.
//
// Messages that are due at the same time leave together. At high rates many are due each
// time the pacer wakes up, and a write for each of them would cost more than all the rest.
type pacer struct {
	*source
	schedule   *arrival.Schedule
	now        time.Duration           // into the run, when last asked for; negative before the start
	unflushed  []*producerInstance     // instances with sends that wait for a release
	buffered   []recorder.BufferedSend // those sends
	sent       int                     // since the last release
	sharesBody bool                    // messages have their bodies in one array, until they are sent
	body       []byte                  // that array
}

// maxBuffered is how many sends are gathered at most: one that becomes due meanwhile has to
// wait for them.
const maxBuffered = 128

// minSleep is the least time that a pacer sleeps when several messages are due each time it
// wakes up. Waking up for every single message would take so much processor time, here and
// at the target, that all of them would be later than that.
const minSleep = 100 * time.Microsecond

func (e *engine) pacers() []*pacer {
	var out []*pacer
	for g, instances := range e.instancesByGroup {
		s := newSource(e, g, instances)
		out = append(out, &pacer{source: s, schedule: e.schedule(g), now: -1})
		if s.sequencer != nil {
			e.sequencers = append(e.sequencers, s.sequencer)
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
	p.startUsers(&p.e.users)
	defer p.flush()
	p.sharesBody = p.canShareBody()
	a, more := p.schedule.Next()
	for more && p.awaitDue(a.At) {
		next, another := p.schedule.Next()
		p.send(a, another && next.At <= p.now)
		a, more = next, another
	}
}

// canShareBody reports whether the body and the key of a message are not needed any more once it
// has been sent. Then all messages can use one array, which stays in the processor's cache;
// separate bodies for all messages in flight would fill it.
func (p *pacer) canShareBody() bool {
	if p.batch > 1 || p.sequencer != nil {
		return false
	}
	for _, i := range p.instances {
		if _, copies := i.producer.(driver.Copier); !copies {
			return false
		}
	}
	return true
}

// awaitDue waits until the time at of the run. Before it waits, it releases what was gathered.
// It reports false when the run has been stopped.
func (p *pacer) awaitDue(at time.Duration) bool {
	if at <= p.now && p.sent < maxBuffered {
		return true
	}
	if p.sent > 1 {
		at = max(at, p.now+minSleep)
	}
	p.flush()
	if !p.e.waitUntil(at) {
		return false
	}
	p.now = p.e.elapsed()
	return true
}

// enqueue makes the instance send m together with the others that are due.
func (p *pacer) enqueue(i *producerInstance, m *driver.Message) {
	if !i.needsFlush {
		i.needsFlush = true
		p.unflushed = append(p.unflushed, i)
	}
	i.buffered.Enqueue(m)
}

func (p *pacer) flush() {
	for _, i := range p.unflushed {
		i.needsFlush = false
		i.buffered.Flush()
	}
	if len(p.buffered) > 0 {
		p.lane.RecordFlush(p.e.elapsed(), p.buffered)
	}
	p.unflushed, p.buffered, p.sent = p.unflushed[:0], p.buffered[:0], 0
}

// waitUntil sleeps until the time at of the run. It reports false when the run has been stopped.
func (e *engine) waitUntil(at time.Duration) bool {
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
	if !p.ownsMessage(a.Index) {
		return
	}
	p.e.planned.At(a.Phase, p.group).Add(int64(a.Messages))
	m := p.poolFor(a).get()
	if m == nil {
		p.lane.RecordLateness(a.Phase, p.e.elapsed()-a.At, a.Messages)
		p.lane.RecordDrop(a.Phase, a.Messages)
		return
	}
	if p.sharesBody {
		m.Body = p.body
	}
	i, free := p.fill(m, a, nil)
	if p.sharesBody {
		p.body = m.Body
	}
	p.sent++
	if !free { // the sequencer has it, and may have sent it already: do not touch it
		p.lane.RecordLateness(a.Phase, p.e.elapsed()-a.At, a.Messages)
		return
	}
	m.Called = p.e.now()
	if i.buffered != nil && (more || len(p.unflushed) > 0) { // it leaves with the others
		p.buffered = append(p.buffered, recorder.BufferedSend{Phase: a.Phase, Messages: a.Messages, At: a.At})
		p.enqueue(i, m)
		return
	}
	p.lane.RecordLateness(a.Phase, m.Called.Sub(m.Intended), a.Messages)
	i.producer.Send(m)
}
