package generator

import (
	"slices"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/recorder"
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
	return &pacer{source: s, lane: s.records.recorder.PacerLane(s.group), schedule: s.newSendSchedule(s.newSchedule()), now: -1}
}

// run sends the arrivals of all phases, and returns when the last has been sent or the run has stopped.
func (p *pacer) run() {
	if p.clock.IsReal() {
		defer clock.Precise{}.Pin()()
	}

	p.startUsers()
	defer p.flush()

	p.sharesBody = p.canShareBody()
	steps := p.newSchedule()
	next, hasNext := p.schedule.Next()
	for phase := range p.clock.Phases {
		arrivals := arrival.InPhase(p.layout.Plan, p.group, &p.clock.Phases[phase])
		p.flush() // the wait for the phase may be long
		if arrivals == nil || !p.clock.AwaitLayout(phase) {
			continue
		}
		if arrivals.Max {
			p.saturatePhase(phase)
		}
		if p.clock.Phases[phase].Steered {
			p.schedule = p.newSendSchedule(steps.Steered(phase, p.clock.Intensity(phase)))
			next, hasNext = p.schedule.Next()
		}

		// The schedule assumes that each phase takes its whole duration.
		shift := p.clock.Shift(phase)
		for hasNext && next.Phase == phase {
			due := next
			due.At -= shift
			isPhaseOpen := p.awaitDue(due.At, p.clock.PhaseEnded(phase))
			if !isPhaseOpen {
				p.schedule.SkipPhase()
			}

			// The arrival after this one decides whether this send waits for a flush.
			next, hasNext = p.schedule.Next()
			if isPhaseOpen {
				isNextDue := hasNext && next.At-shift <= p.now
				p.sendArrival(due, isNextDue)
			}
		}
	}
}

// canShareBody reports whether body and key are no longer needed once Send returns. All messages can then use
// one array, which stays in the CPU cache.
func (p *pacer) canShareBody() bool {
	keepsBody := func(i *producerInstance) bool {
		_, copies := i.producer.(driver.Copier)
		return !copies
	}
	isReadAgain := p.sequencer != nil || p.flows != nil // when the result arrives
	return !p.spec.SendsBatches() && !isReadAgain && !slices.ContainsFunc(p.instances, keepsBody)
}

// awaitDue flushes and then waits until the time at of the run. It returns false if over is closed.
func (p *pacer) awaitDue(at time.Duration, over <-chan struct{}) bool {
	isDue := at <= p.now
	if isDue && p.sent < maxBuffered {
		return true
	}
	if p.sent > 1 && !isDue { // a pacer that is behind only flushes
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

// flush writes the buffered sends, and records their lateness.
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

// sendArrival sends arrival a, or drops it if all messages of its instance are in flight. isNextDue reports whether the next
// arrival is due as well.
func (p *pacer) sendArrival(a arrival.Arrival, isNextDue bool) {
	if !p.ownsMessage(a.Index) {
		return
	}

	a.Messages = p.quotas[a.Phase].take(a.Messages)
	if a.Messages == 0 {
		return
	}

	// Waiting for a free message would let a slow target slow down the schedule.
	m := p.poolFor(a).get()
	if m == nil {
		p.dropArrival(a)
		return
	}

	p.sendMessage(m, a, nil, isNextDue)
}

// dropArrival records that an arrival came due and was not sent.
func (p *pacer) dropArrival(a arrival.Arrival) {
	p.mu.Lock()
	*p.records.due.At(a.Phase, p.group) += int64(a.Messages)
	lateness := p.clock.Elapsed() - a.At
	p.lane.RecordLateness(a.Phase, lateness, a.Messages)
	p.lane.RecordDrop(a.Phase, a.Messages, a.At, lateness > p.layout.Plan.Limits.LatenessP99)
	p.mu.Unlock()

	p.quotas[a.Phase].settle(a.Messages)
}

// sendMessage sends arrival a in m. Unscheduled sends (token != nil) record no lateness.
func (p *pacer) sendMessage(m *driver.Message, a arrival.Arrival, token any, isNextDue bool) {
	if p.sharesBody {
		m.Body = p.body
	}

	p.mu.Lock()
	instance, maySend := p.fillMessage(m, a, token)
	if p.sharesBody {
		p.body = m.Body // the array may have grown
	}

	p.sent++
	now := p.clock.Elapsed()
	isOneOfSeveral := isNextDue || len(p.unflushed) > 0
	waitsForFlush := maySend && instance.buffered != nil && isOneOfSeveral
	switch {
	case token != nil:
	case p.records.process.isSeparate(): // the send is late until the client is called, and its result says when that was
		m.Lateness = now - a.At
	case waitsForFlush: // the send is late until it is written
		p.buffered = append(p.buffered, recorder.BufferedSend{Phase: a.Phase, Messages: a.Messages, At: a.At})
	default:
		p.lane.RecordLateness(a.Phase, now-a.At, a.Messages)
	}
	p.mu.Unlock()

	if !maySend { // the sequencer owns m and may have sent it already, so do not touch m
		return
	}

	m.Called = p.clock.Start.Add(now)
	if waitsForFlush {
		p.enqueue(instance, m)
	} else {
		instance.producer.Send(m)
	}
}
