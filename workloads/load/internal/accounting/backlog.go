package accounting

import (
	"math"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/judge"
)

const (
	minInTransit = 100 // messages
	// A backlog small enough to be in transit still counts as delaying a phase if it has at least minSlowBacklog messages,
	// and consumers need slowBacklogTime to receive that many messages.
	minSlowBacklog  = 10
	slowBacklogTime = 500 * time.Millisecond
	// maxLateSample is how long after the stop of a run its last sample may be taken. Later, the consumers are being closed.
	maxLateSample = time.Millisecond
)

// backlogSample is the state after one round.
type backlogSample struct {
	phase            int
	at               time.Duration
	acked, received  int64 // since the start
	keptUp           int64 // the part of received by groups that had no backlog at the time
	backlog, sending int64 // deliveries that are due, and sends without a result
	// consumingSince is the earliest time since which a group with a backlog has been able to consume. If no such group
	// can consume, consumingSince is at least `at`.
	consumingSince time.Duration
	pausedFor      time.Duration // how long ago consumption ended, if a regular pause began between two rounds
}

// inheritance is the backlog that a phase took over from earlier phases.
type inheritance struct {
	backlog int64
	catchUp *results.CatchUp // nil if the backlog may have been in transit
	behind  judge.Backlog    // the parts of the backlog that exceed what is normally in transit
}

// backlogTracker measures how the backlog at the start of a phase shrinks. Consumers have caught up when no more messages
// are outstanding than may be in transit. The number in transit is the number acknowledged in the last second, and at
// least minInTransit.
type backlogTracker struct {
	phases []inheritance
	first  backlogSample   // of the current phase
	recent []backlogSample // the newest sample that is at least a second old, and all later samples

	catchingUp   bool
	consuming    time.Duration // the part of the catch-up in which consumers were able to consume
	lastDelivery *atomic.Int64 // the time of the latest first delivery in a catch-up
}

func newBacklogTracker(phases int) backlogTracker {
	return backlogTracker{phases: make([]inheritance, phases), recent: []backlogSample{{}}, lastDelivery: new(atomic.Int64)}
}

// recordDelivery may be called concurrently, between samples.
func (t *backlogTracker) recordDelivery(at time.Duration) {
	if !t.catchingUp {
		return
	}
	for last := t.lastDelivery.Load(); last < int64(at); last = t.lastDelivery.Load() {
		t.lastDelivery.CompareAndSwap(last, int64(at))
	}
}

// observe records a sample. The first sample of a phase is also the last sample of the previous phase.
func (t *backlogTracker) observe(s backlogSample) {
	previous := t.recent[len(t.recent)-1]
	for t.recent = append(t.recent, s); t.recent[1].at <= s.at-time.Second; {
		t.recent = t.recent[1:]
	}
	inTransit := max(minInTransit, s.acked-t.recent[0].acked)
	p, received := &t.phases[t.first.phase], s.received-t.first.received
	if p.backlog >= minSlowBacklog && received < p.backlog && s.at-t.first.at >= slowBacklogTime {
		p.behind.Deliveries = p.backlog
	}
	if t.catchingUp {
		end := s.at
		if t.catchingUp = s.backlog > inTransit; !t.catchingUp {
			end = max(previous.at, time.Duration(t.lastDelivery.Load()))
			p.catchUp.Millis = (end - t.first.at).Milliseconds()
		}
		t.consuming += max(0, min(end, s.at-s.pausedFor)-max(previous.at, s.consumingSince))
		received -= s.keptUp - t.first.keptUp
		p.catchUp.Received, p.catchUp.Rate = received, results.PerSecond(received, t.consuming)
	}
	if s.phase != t.first.phase {
		t.beginPhase(s, inTransit)
	}
}

func (t *backlogTracker) beginPhase(s backlogSample, inTransit int64) {
	p := &t.phases[s.phase]
	t.first, t.consuming, p.backlog = s, 0, s.backlog
	if s.backlog > inTransit {
		p.behind.Deliveries = s.backlog
	}
	if s.sending > inTransit {
		p.behind.Sends = s.sending
	}
	if t.catchingUp = p.behind.Deliveries > 0; t.catchingUp {
		p.catchUp = &results.CatchUp{Backlog: s.backlog, Millis: -1}
	}
}

// IsCatchingUp reports whether a catch-up is being timed. The resolution of that timing is the time between rounds.
func (a *Aggregator) IsCatchingUp() bool { return a.backlogs.catchingUp }

func (a *Aggregator) sampleBacklog() {
	previous := a.backlogs.recent[len(a.backlogs.recent)-1]
	stop := a.timeline.StoppedAt()
	if a.now-maxLateSample > stop || previous.at >= min(stop, a.timeline.From(len(a.timeline.Phases))) {
		return
	}
	l, pending := a.Ledger.Progress()
	s := backlogSample{
		phase: a.timeline.PhaseAt(min(a.now, stop)), at: a.now, acked: l.Acked, received: l.Received,
		backlog: a.backlog(), sending: pending.Sends, consumingSince: math.MaxInt64,
		keptUp: previous.keptUp, pausedFor: a.now - previous.at,
	}
	for i := range a.groups {
		g := &a.groups[i]
		if since := a.ConsumingSince(i, previous.at); g.hadBacklog && since < a.now {
			until := a.now
			if end := a.timeline.PauseEnd(i, a.now); end > a.now {
				until = end - a.plan.Consumers[i].Pause.For
			}
			s.consumingSince, s.pausedFor = min(s.consumingSince, since), min(s.pausedFor, a.now-until)
		}
		// A group that keeps up has messages in transit too, which must not count as the backlog of another group.
		due, received := a.Ledger.Backlog(i, a.start.Add(a.now))
		if !g.hadBacklog {
			s.keptUp += received - g.received
		}
		g.hadBacklog, g.received = due*2*int64(len(a.groups)) >= s.backlog, received
	}
	a.backlogs.observe(s)
}

// backlog returns the number of deliveries that are due and outstanding.
func (a *Aggregator) backlog() (sum int64) {
	for i := range a.groups {
		due, _ := a.Ledger.Backlog(i, a.start.Add(a.now))
		sum += due
	}
	return sum
}
