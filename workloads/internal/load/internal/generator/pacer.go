package generator

import (
	"slices"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/recorder"
)

// pacer sends the arrivals of one producer group at their intended times. The pacer never skips an arrival,
// and records how late each send was.
//
// Messages that are due together are flushed together: at high rates, one write per message would cost more
// than everything else.
type pacer struct {
	*source
	lane       recorder.Lane
	windows    []*sendWindow // of the phases with `arrivals: max`
	schedule   sendSchedule
	now        time.Duration       // elapsed time at the last clock reading; negative before the start
	unflushed  []*producerInstance // instances with buffered sends
	buffered   []recorder.BufferedSend
	sent       int    // since the last flush
	sharesBody bool   // see canShareBody
	body       []byte // the shared array
}

// maxBuffered bounds the sends per flush, because the sends that become due during a flush have to wait.
const maxBuffered = 128

// minSleep is the shortest sleep when several messages are due at each wakeup. Waking up for every message
// would cost so much CPU time, here and at the target, that all messages would be more than minSleep late.
const minSleep = 100 * time.Microsecond

func newPacer(s *source) *pacer {
	return &pacer{source: s, lane: s.observer.recorder.PacerLane(s.group), schedule: s.newSendSchedule(), now: -1}
}

func (p *pacer) run() {
	if p.clock.IsReal() {
		defer clock.Precise{}.Pin()()
	}

	p.startUsers()
	defer p.flush()

	p.sharesBody = p.canShareBody()
	a, more := p.schedule.Next()
	for k := range p.clock.Phases {
		own := arrival.InPhase(p.layout.Plan, p.group, &p.clock.Phases[k])
		p.flush()
		if own == nil || !p.clock.AwaitLayout(k) {
			continue
		}
		if own.Max {
			p.saturate(k)
		}

		early := p.clock.Shift(k)
		for more && a.Phase == k {
			due := a
			due.At -= early
			open := p.awaitDue(due.At, p.clock.PhaseEnded(k))
			if !open {
				p.schedule.SkipPhase()
			}

			a, more = p.schedule.Next()
			if open {
				p.send(due, more && a.At-early <= p.now)
			}
		}
	}
}

// canShareBody reports whether body and key are no longer needed once Send returns. All messages can then use
// one array, which stays in the CPU cache.
func (p *pacer) canShareBody() bool {
	return !p.spec.SendsBatches() && p.sequencer == nil && !slices.ContainsFunc(p.instances, func(i *producerInstance) bool {
		_, copies := i.producer.(driver.Copier)
		return !copies
	})
}

// awaitDue flushes and then waits until the time at of the run. It returns false if over is closed.
func (p *pacer) awaitDue(at time.Duration, over <-chan struct{}) bool {
	if at <= p.now && p.sent < maxBuffered {
		return true
	}
	if p.sent > 1 && at > p.now { // a pacer that is behind only flushes
		at = max(at, p.now+minSleep)
	}

	p.flush()
	if !p.clock.SleepUntil(at, over) {
		return false
	}

	p.now = p.clock.Elapsed()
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
		p.lane.RecordFlush(p.clock.Elapsed(), p.buffered)
	}

	p.unflushed = p.unflushed[:0]
	p.buffered = p.buffered[:0]
	p.sent = 0
}

// send sends arrival a. more reports whether more arrivals are due as well.
func (p *pacer) send(a arrival.Arrival, more bool) {
	if !p.ownsMessage(a.Index) {
		return
	}

	a.Messages = p.quotas[a.Phase].take(a.Messages)
	if a.Messages == 0 {
		return
	}

	m := p.poolFor(a).get()
	if m == nil {
		p.mu.Lock()
		*p.observer.due.At(a.Phase, p.group) += int64(a.Messages)
		lateness := p.clock.Elapsed() - a.At
		p.lane.RecordLateness(a.Phase, lateness, a.Messages)
		p.lane.RecordDrop(a.Phase, a.Messages, a.At, lateness > p.layout.Plan.Limits.LatenessP99)
		p.mu.Unlock()
		p.quotas[a.Phase].settle(a.Messages)
		return
	}

	p.transmit(m, a, nil, more)
}

// transmit sends arrival a in m. Unscheduled sends (token != nil) record no lateness.
func (p *pacer) transmit(m *driver.Message, a arrival.Arrival, token any, more bool) {
	if p.sharesBody {
		m.Body = p.body
	}

	p.mu.Lock()
	i, free := p.fill(m, a, token)
	if p.sharesBody {
		p.body = m.Body
	}

	p.sent++
	now := p.clock.Elapsed()
	buffer := free && i.buffered != nil && (more || len(p.unflushed) > 0) // the message is flushed with the others
	if token == nil && buffer {
		p.buffered = append(p.buffered, recorder.BufferedSend{Phase: a.Phase, Messages: a.Messages, At: a.At})
	} else if token == nil {
		p.lane.RecordLateness(a.Phase, now-a.At, a.Messages)
	}
	p.mu.Unlock()

	if !free { // the sequencer owns m and may have sent it already, so do not touch m
		return
	}

	m.Called = p.clock.Start.Add(now)

	if buffer {
		p.enqueue(i, m)
	} else {
		i.producer.Send(m)
	}
}
