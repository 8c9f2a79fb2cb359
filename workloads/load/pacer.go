package load

import (
	"slices"
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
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
	if e.shards() > 1 && !e.plan.Producers[g].Ordered {
		return arrival.NewShardSchedule(e.plan, g, e.cfg.Shard.Index, e.cfg.Shard.Of)
	}
	return arrival.NewSchedule(e.plan, g)
}

func (p *pacer) run() {
	if isReal(p.e.clock) {
		defer preciseClock{}.pin()()
	}
	p.startUsers(&p.e.users)
	defer p.flush()
	p.sharesBody = p.canShareBody()
	a, more := p.schedule.Next()
	for k := range p.e.phases {
		phase := &p.e.phases[k]
		own := arrival.InPhase(p.e.plan, p.group, &phase.Phase)
		if p.flush(); own == nil || !p.e.awaitLayout(k) {
			continue
		}
		if own.Max {
			p.saturate(k)
		}
		early := phase.plannedFrom - p.e.from(k)
		for more && a.Phase == k {
			due := a
			due.At -= early
			open := p.awaitDue(due.At, phase.over)
			if !open {
				p.schedule.SkipPhase()
			}
			if a, more = p.schedule.Next(); open {
				p.send(due, more && a.At-early <= p.now)
			}
		}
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

// awaitDue flushes and then waits until the time at of the run. It returns false if over is closed.
func (p *pacer) awaitDue(at time.Duration, over <-chan struct{}) bool {
	if at <= p.now && p.sent < maxBuffered {
		return true
	}
	if p.sent > 1 {
		at = max(at, p.now+minSleep)
	}
	p.flush()
	if !p.e.sleepUntil(at, over) {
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
func (e *engine) waitUntil(at time.Duration) bool { return e.sleepUntil(at, e.stopLoad) }

// sleepUntil is waitUntil with another signal to give up.
func (e *engine) sleepUntil(at time.Duration, done <-chan struct{}) bool {
	t := e.start.Add(at)
	for e.clock.Now().Before(t) {
		if isClosed(done) {
			return false
		}
		e.clock.SleepUntil(t, done)
	}
	return !isClosed(done)
}

// send sends arrival a. more reports whether others are due as well.
func (p *pacer) send(a arrival.Arrival, more bool) {
	if !p.ownsMessage(a.Index) {
		return
	}
	if a.Messages = p.e.phases[a.Phase].take(a.Messages); a.Messages == 0 {
		return
	}
	p.e.planned.At(a.Phase, p.group).Add(int64(a.Messages))
	m := p.poolFor(a).get()
	if m == nil {
		p.lane.RecordLateness(a.Phase, p.e.elapsed()-a.At, a.Messages)
		p.lane.RecordDrop(a.Phase, a.Messages)
		p.e.settle(a.Phase, a.Messages)
		return
	}
	p.transmit(m, a, nil, more)
}

// transmit sends arrival a in m. With a token it has no schedule, and so no lateness.
func (p *pacer) transmit(m *driver.Message, a arrival.Arrival, token any, more bool) {
	if p.sharesBody {
		m.Body = p.body
	}
	i, free := p.fill(m, a, token)
	if p.sharesBody {
		p.body = m.Body
	}
	p.sent++
	now := p.e.elapsed()
	buffer := free && i.buffered != nil && (more || len(p.unflushed) > 0) // it leaves with the others
	if token == nil && buffer {
		p.buffered = append(p.buffered, recorder.BufferedSend{Phase: a.Phase, Messages: a.Messages, At: a.At})
	} else if token == nil {
		p.lane.RecordLateness(a.Phase, now-a.At, a.Messages)
	}
	if !free { // the sequencer has it, and may have sent it already: do not touch it
		return
	}
	if m.Called = p.e.start.Add(now); buffer {
		p.enqueue(i, m)
	} else {
		i.producer.Send(m)
	}
}

// In a closed loop each user sends, waits for the response, thinks, and sends again. The target therefore sets
// the rate: during a stall the users wait, and the messages that would have arrived are never sent. Latency
// looks better than it is (coordinated omission), and the report says so.

// unsentPause keeps a user from spinning when sends fail immediately.
const unsentPause = 10 * time.Millisecond

type user struct {
	p       *pacer
	phase   int
	m       driver.Message
	think   *random.Sampler // nil: no think time
	delay   time.Duration   // before the first send, so that users are out of step
	outcome chan driver.Outcome
}

// startUsers starts the users of every closed phase of the group.
func (p *pacer) startUsers(loops *sync.WaitGroup) {
	for k := range p.e.phases {
		for _, a := range p.e.phases[k].Arrivals {
			if a.Process != workloads.Closed || a.Producer != p.e.plan.Producers[p.group].Name {
				continue
			}
			for n := range p.e.shardShare(a.Concurrency) {
				u := &user{p: p, phase: k, outcome: make(chan driver.Outcome, 1)}
				if a.Think.Kind != "" {
					own := p.e.globalIndex(n)
					seed := random.NewStream(p.e.plan.Seed, random.PurposeThink, uint64(p.group), uint64(k), uint64(own))
					u.think = random.NewSampler(a.Think, uint64(seed))
					u.delay = time.Duration(random.Stagger(p.group*a.Concurrency+own) * u.think.Next() * float64(time.Microsecond))
				}
				loops.Go(u.run)
			}
		}
	}
}

// run sends throughout the phase and waits for its last result.
func (u *user) run() {
	e := u.p.e
	if !e.awaitLayout(u.phase) || !u.sleep(e.from(u.phase)+u.delay-e.elapsed()) {
		return
	}
	for e.elapsed() < e.to(u.phase) && u.sendUnlessStopped() {
		select {
		case o := <-u.outcome:
			if o == driver.Unsent {
				_ = u.sleep(unsentPause)
			}
		case <-e.producersClosed: // no more results will arrive
			return
		}
		if u.think != nil {
			_ = u.sleep(time.Duration(u.think.Next() * float64(time.Microsecond)))
		}
	}
}

// sendUnlessStopped sends the next message. It returns false once the run has stopped, because producers may be
// closing.
func (u *user) sendUnlessStopped() bool {
	u.p.e.sendGate.RLock()
	defer u.p.e.sendGate.RUnlock()
	return !isClosed(u.p.e.stopLoad) && u.send()
}

// sleep returns false if the run stops. It uses an ordinary timer, because a precise one occupies a P.
func (u *user) sleep(d time.Duration) bool {
	return sleep(d, u.p.e.stopLoad)
}

// send sends the next message of the group. Its latency counts from now. It returns false if the phase has none left.
func (u *user) send() bool {
	p, e := u.p, u.p.e
	a := p.nextClosed()
	if a.Messages = e.phases[u.phase].take(a.Messages); a.Messages == 0 {
		return false
	}
	a.At, a.Phase = min(e.elapsed(), e.to(u.phase)-1), u.phase // the phase may just have ended
	e.planned.At(u.phase, p.group).Add(int64(a.Messages))
	i, free := p.fill(&u.m, a, u)
	if free {
		i.send(&u.m)
	}
	return true
}

// maxUsers is the largest number of users that a producer group has at a time.
func maxUsers(plan *workloads.Plan, name string) (n int) {
	for i := range plan.Phases {
		for _, a := range plan.Phases[i].Arrivals {
			if a.Producer == name {
				n = max(n, a.Concurrency)
			}
		}
	}
	return n
}
