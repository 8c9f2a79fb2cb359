package load

import (
	"slices"
	"time"

	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// pacer sends the arrivals of one producer group at their intended times. It never skips one, and records how
// late it was.
//
// Messages that are due together are flushed together: at high rates, one write per message would cost more
// than everything else.
type pacer struct {
	*source
	schedule   *arrival.Schedule
	now        time.Duration       // elapsed time at the last clock reading; negative before the start
	unflushed  []*producerInstance // instances with buffered sends
	buffered   []recorder.BufferedSend
	sent       int    // since the last flush
	sharesBody bool   // see canShareBody
	body       []byte // the shared array
}

// maxBuffered bounds the sends per flush, because those that become due meanwhile have to wait.
const maxBuffered = 128

// minSleep is the shortest sleep when several messages are due at each wakeup. Waking up for every message
// would cost so much CPU time, here and at the target, that all would be later than this.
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

// canShareBody reports whether body and key are no longer needed once Send returns. All messages can then use
// one array, which stays in the CPU cache.
func (p *pacer) canShareBody() bool {
	return p.batch == 1 && p.sequencer == nil && !slices.ContainsFunc(p.instances, func(i *producerInstance) bool {
		_, copies := i.producer.(driver.Copier)
		return !copies
	})
}

// awaitDue flushes and then waits until the time at of the run. It returns false if the run has stopped.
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
