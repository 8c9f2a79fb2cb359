package accounting

import (
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

const (
	// maxTransitTime is how long a message may be on its way to a consumer that keeps up.
	maxTransitTime = time.Second
	// maxLateSample is how long after the stop of a run its last sample may be taken. Later, the consumers are being closed.
	maxLateSample = time.Millisecond
)

// backlogSample is the state after one round.
type backlogSample struct {
	phase         int
	at            time.Duration
	sent, sending int64 // sends since the start, and those of them without a result
	groups        []groupSample
}

// groupSample is the state of a consumer group after a round.
type groupSample struct {
	backlog  int64 // deliveries that are due and outstanding
	received int64 // first deliveries since the start
	// The group had members and was not paused from ableFrom to ableUntil. The span lies between the previous round and this
	// one, and may be empty.
	ableFrom, ableUntil time.Duration
}

// hasPassed reports whether the group has received as many messages as were due in an earlier sample.
func (g groupSample) hasPassed(earlier groupSample) bool {
	return g.backlog == 0 || g.received >= earlier.received+earlier.backlog
}

// groupCatchUp is a group's progress through the backlog that it had when a phase began.
type groupCatchUp struct {
	backlog   int64
	isRunning bool
	wasBehind bool // the backlog was more than messages in transit

	took, consuming time.Duration // consuming is the part of took in which the group was able to consume
	received        int64
}

// inheritance is the work that a phase took over from earlier phases.
type inheritance struct {
	groups       []groupCatchUp
	overdueSends int64 // the sends without a result, if some of them were older than maxTransitTime
}

// backlogTracker measures how long each group needs for the backlog at the start of a phase, however small that is. A group
// has caught up when it has received as many messages as were due at that start, and as were due maxTransitTime ago. Neither
// number depends on the consumers, so a slower group never catches up sooner.
type backlogTracker struct {
	phases []inheritance
	first  backlogSample   // of the current phase
	recent []backlogSample // the newest sample that is at least maxTransitTime old, and all later samples

	catchingUp   bool
	lastDelivery []atomic.Int64 // by group: the time of the latest first delivery in a catch-up
}

func newBacklogTracker(phases, groups int) backlogTracker {
	return backlogTracker{
		phases:       make([]inheritance, phases),
		recent:       []backlogSample{{groups: make([]groupSample, groups)}},
		lastDelivery: make([]atomic.Int64, groups),
	}
}

// recordDelivery may be called concurrently, between samples.
func (t *backlogTracker) recordDelivery(group int, at time.Duration) {
	if !t.catchingUp {
		return
	}

	latest := &t.lastDelivery[group]
	for last := latest.Load(); last < int64(at); last = latest.Load() {
		latest.CompareAndSwap(last, int64(at))
	}
}

func (t *backlogTracker) latest() backlogSample { return t.recent[len(t.recent)-1] }

// addSample records a sample. The first sample of a phase is also the last sample of the previous phase.
func (t *backlogTracker) addSample(s backlogSample) {
	previous := t.latest()
	t.recent = append(t.recent, s)
	for t.recent[1].at <= s.at-maxTransitTime {
		t.recent = t.recent[1:]
	}

	t.catchingUp = false
	for i := range t.phases[t.first.phase].groups {
		if c := &t.phases[t.first.phase].groups[i]; c.isRunning {
			t.advanceCatchUp(c, i, previous.at)
			t.catchingUp = t.catchingUp || c.isRunning
		}
	}

	if s.phase != t.first.phase {
		t.beginPhase()
	}
}

// advanceCatchUp adds the time from the previous sample to the latest one to the catch-up of a group.
func (t *backlogTracker) advanceCatchUp(c *groupCatchUp, group int, previous time.Duration) {
	s := t.latest()
	now := s.groups[group]
	first := t.first.groups[group]
	isOverdue := !now.hasPassed(t.recent[0].groups[group])
	c.wasBehind = c.wasBehind || isOverdue
	c.isRunning = isOverdue || !now.hasPassed(first)

	end := s.at
	if !c.isRunning { // the last delivery is more precise than the time of the round
		end = max(previous, time.Duration(t.lastDelivery[group].Load()))
	}

	c.took = end - t.first.at
	c.consuming += max(0, min(end, now.ableUntil)-now.ableFrom)
	c.received = now.received - first.received
}

// beginPhase begins a phase with the latest sample.
func (t *backlogTracker) beginPhase() {
	s := t.latest()
	old := t.recent[0]
	t.first = s
	t.catchingUp = false

	p := &t.phases[s.phase]
	sentRecently := s.sent - old.sent
	if s.sending > sentRecently {
		p.overdueSends = s.sending
	}

	p.groups = make([]groupCatchUp, len(s.groups))
	for i, g := range s.groups {
		if g.backlog == 0 {
			continue
		}

		wasAway := g.ableFrom >= g.ableUntil // then nothing was in transit, however recent the messages are
		p.groups[i] = groupCatchUp{backlog: g.backlog, isRunning: true, wasBehind: wasAway || !g.hasPassed(old.groups[i])}
		t.catchingUp = true
	}
}

// describe fills in the backlog of a phase, and what became of it.
func (p *inheritance) describe(out *results.Phase) {
	var (
		took                       time.Duration
		catchUp                    results.CatchUp
		isBehind, isOpen, haveRate bool
	)
	for _, c := range p.groups {
		out.Backlog += c.backlog
		took = max(took, c.took)
		isOpen = isOpen || c.isRunning
		if !c.wasBehind && !c.isRunning {
			continue
		}

		isBehind = true
		catchUp.Received += c.received
		if c.isRunning && c.consuming == 0 { // the group had no chance to show its rate
			continue
		}

		// The phase has the rate of its slowest group.
		rate := results.PerSecond(c.received, max(c.consuming, time.Millisecond))
		if !haveRate || rate < catchUp.Rate {
			catchUp.Rate = rate
			haveRate = true
		}
	}

	if !isBehind {
		out.TransitMillis = took.Milliseconds()
		return
	}

	catchUp.Backlog = out.Backlog
	catchUp.Millis = took.Milliseconds()
	if isOpen {
		catchUp.Millis = -1
	}
	out.CatchUp = &catchUp
}

// waitedFor returns the work of earlier phases that a described phase had to wait for.
func (p *inheritance) waitedFor(described *results.Phase) history.Backlog {
	if described.CatchUp == nil {
		return history.Backlog{Sends: p.overdueSends}
	}
	return history.Backlog{Sends: p.overdueSends, Deliveries: described.Backlog}
}

// IsCatchingUp reports whether a catch-up is being timed. The resolution of that timing is the time between rounds.
func (a *Aggregator) IsCatchingUp() bool { return a.backlogs.catchingUp }

// sampleBacklog passes the state after the latest round to the tracker, until the run is over.
func (a *Aggregator) sampleBacklog() {
	previous := a.backlogs.latest()
	stop := a.timeline.StoppedAt()
	isTooLate := a.now-maxLateSample > stop
	hasLastSample := previous.at >= min(stop, a.timeline.From(len(a.timeline.Phases)))
	if isTooLate || hasLastSample {
		return
	}

	total, pending := a.Ledger.Progress()
	s := backlogSample{
		phase:   a.timeline.PhaseAt(min(a.now, stop)),
		at:      a.now,
		sent:    total.Sent,
		sending: pending.Sends,
		groups:  make([]groupSample, len(a.groups)),
	}
	for i := range s.groups {
		g := &s.groups[i]
		g.backlog, g.received = a.Ledger.Backlog(i, a.start.Add(a.now))
		g.ableFrom = max(previous.at, a.ConsumingSince(i, previous.at))
		g.ableUntil = a.now
		if end := a.timeline.PauseEnd(i, a.now); end > a.now { // a regular pause has begun
			g.ableUntil = end - a.plan.Consumers[i].Pause.For
		}
	}

	if previous.at == 0 && a.plan.ConsumesOnly() { // what was stored before the run is not in transit
		a.backlogs.recent[0].groups = s.groups
	}
	a.backlogs.addSample(s)
	a.trackBacklogs(s)
}

// totalBacklog returns the number of deliveries that are due and outstanding.
func (a *Aggregator) totalBacklog() (sum int64) {
	for i := range a.groups {
		due, _ := a.Ledger.Backlog(i, a.start.Add(a.now))
		sum += due
	}
	return sum
}
