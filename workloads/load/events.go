package load

import (
	"context"
	"slices"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// eventLog records events and faults.
type eventLog struct {
	mu       sync.Mutex
	events   []results.Event
	faults   []watchedFault // in the order in which they ended
	findings []i18n.Message // about the target, for the verdict; they leave the measurement valid
	running  sync.WaitGroup
}

// runEvents starts each event at its time, in its own goroutine, so that a slow event does not delay the next.
func (e *engine) runEvents(ctx context.Context) {
	for i := range e.phases {
		p := &e.phases[i]
		if len(p.Events) > 0 && !e.awaitLayout(i) {
			return
		}
		for k := range p.Events {
			ev, at := &p.Events[k], e.from(i)+p.Events[k].At
			lead := time.Duration(0)
			if ev.Fault != nil {
				lead = faultLead
			}
			e.sleepUntil(at-lead, p.over)
			if isClosed(e.stopLoad) {
				return
			}
			if at > e.to(i) { // the phase has ended by its count
				break
			}
			e.applyEvent(ctx, at, ev)
		}
	}
}

func (e *engine) applyEvent(ctx context.Context, at time.Duration, ev *workloads.Event) {
	switch {
	case ev.Rewind != nil:
		e.rewind(ctx, at, ev.Rewind)
	case ev.Pause != nil:
		e.pauseGroup(at, ev.Pause)
		e.collector.lag.samplePeak(at+ev.Pause.For, e.groupOf(ev.Pause.Group).spec)
	case ev.Fault != nil:
		e.scheduleFault(ctx, at, ev.Fault)
	}
	for name, n := range ev.Members {
		g := e.groupOf(name)
		if at == 0 {
			continue // the group has had these members from the start
		}
		e.collector.lag.samplePeak(at, g.spec)
		e.startEvent(at, results.Event{What: "members", Group: name}, func() (i18n.Message, error) { return g.setMembers(ctx, n) })
	}
}

// startEvent runs do in the background and records its result.
func (e *engine) startEvent(at time.Duration, ev results.Event, do func() (i18n.Message, error)) {
	e.events.running.Go(func() { e.runEvent(at, ev, do) })
}

// runEvent runs do and records its result.
func (e *engine) runEvent(at time.Duration, ev results.Event, do func() (i18n.Message, error)) {
	ev.AtMillis = at.Milliseconds()
	begin := e.clock.Now()
	text, err := do()
	ev.TookMillis = e.clock.Now().Sub(begin).Milliseconds()
	if err != nil {
		ev.Failed, text = true, i18n.MessageOf(err)
	}
	ev.SetResult(text)
	e.events.add(ev)
	switch {
	case ev.Failed && isClosed(e.stopLoad): // it was only cut short by the end of the run
	case ev.Failed, ev.What == "members": // churn is too frequent, and a fault reports its own steps
		e.announce(ev, text)
	case ev.Rewind != nil:
		e.announce(ev, rewindResult(ev.Rewind))
	}
}

func (d *eventLog) add(ev results.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, ev)
	slices.SortStableFunc(d.events, func(a, b results.Event) int { return int(a.AtMillis - b.AtMillis) })
}

func (e *engine) groupOf(name string) *consumerGroup {
	i := slices.IndexFunc(e.groups, func(g *consumerGroup) bool { return g.spec.Name == name })
	return e.groups[i] // the plan was checked
}

func (e *engine) pauseGroup(at time.Duration, p *workloads.Pause) {
	g := e.groupOf(p.Group)
	g.pauseUntil(at + p.For)
	// The call fails only if the load has stopped, or if a generator has died, which stops it.
	e.events.running.Go(func() { _, _ = broadcast(e.untilStop, e, pauseMethod, groupPause{g.index, at + p.For}) })
	ev := results.Event{AtMillis: at.Milliseconds(), What: "pause", Group: p.Group, TookMillis: p.For.Milliseconds()}
	ev.SetResult(i18n.Coded("event.paused", "consumed nothing for %s", p.For))
	e.events.add(ev)
	e.announce(ev, i18n.Coded("live.paused", "consumes nothing for %s", p.For))
}

func (e *engine) expectRedelivery() {
	for _, g := range e.groups {
		g.expectRedelivery()
	}
}

// rewind resets a group's offsets, tells the ledger which messages to expect again, and waits for them.
func (e *engine) rewind(ctx context.Context, at time.Duration, r *workloads.Rewind) {
	g := e.groupOf(r.Group)
	ev := results.Event{What: "rewind", Group: r.Group, Rewind: &results.Rewind{FirstMillis: -1}}
	e.startEvent(at, ev, func() (i18n.Message, error) {
		before, err := e.positions(ctx, g.spec)
		if err != nil {
			return i18n.Message{}, i18n.CodedErrorf("rewind.queryFailed", "querying the group's offsets: %w", err)
		}
		if err := e.prepareReplay(ctx, g.index); err != nil {
			return i18n.Message{}, err
		}
		to, place := e.rewindTarget(r, at)
		begin := e.clock.Now()
		set, err := g.rewind(ctx, to, before)
		if err != nil {
			return i18n.Message{}, i18n.CodedErrorf("rewind.failed", "resetting the group to %s: %w", place, err)
		}
		e.collector.lag.samplePeak(at, g.spec)
		ev.Rewind.Queues = len(set)
		e.announce(ev, setTo(place, len(set)))
		for q, offset := range set {
			topic, queue := g.topics.locate(q)
			if exact, err := e.isExactRewind(ctx, topic, queue, to, offset, before[q]); err != nil {
				e.log.Warn("checking whether a rewind is exact", "queue", q.ID, "error", err)
			} else if exact {
				ev.Rewind.Exact++
			}
		}
		ev.Rewind.Expected, _ = e.ledger.ReplayProgress(g.index)
		e.awaitReplay(g, ev.Rewind, begin)
		return setTo(place, len(set)), nil
	})
}

func setTo(place i18n.Message, queues int) i18n.Message {
	if queues == 1 {
		return i18n.Coded("rewind.doneOne", "reset to %s in 1 queue", place)
	}
	return i18n.Coded("rewind.done", "reset to %s in %d queues", place, queues)
}

// rewind resets the group's offsets at the brokers. Membership must not change meanwhile, because a leaving
// member would commit its old offset.
func (g *consumerGroup) rewind(ctx context.Context, to driver.Place, before map[driver.Queue]driver.Position) (map[driver.Queue]int64, error) {
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
	g.firstReplayAt.Store(0)
	g.e.ledger.BeginRewind(g.index, g.e.clock.Now())
	set, err := g.e.resetOffsets(ctx, g.spec, to, g.size() > 0)
	g.e.ledger.EndRewind(g.index, set, before)
	return set, err
}

// rewindTarget returns the target of a rewind, in the broker's clock, and a description of it.
func (e *engine) rewindTarget(r *workloads.Rewind, at time.Duration) (driver.Place, i18n.Message) {
	switch {
	case r.First:
		return driver.Place{Offset: 0}, i18n.Coded("rewind.first", "the first message")
	case r.Last:
		return driver.Place{Offset: -1}, i18n.Coded("rewind.last", "the end")
	case r.Offset != nil:
		return driver.Place{Offset: *r.Offset}, i18n.Coded("rewind.offset", "offset %d", *r.Offset)
	case r.Phase != "":
		i := slices.IndexFunc(e.phases, func(p phaseSpan) bool { return p.Name == r.Phase })
		return driver.Place{At: e.start.Add(e.from(i) + e.targetClock.ahead)},
			i18n.Coded("rewind.phase", "the start of phase %s", r.Phase)
	}
	return driver.Place{At: e.start.Add(at - r.Back + e.targetClock.ahead)}, i18n.Coded("rewind.earlier", "%s earlier", r.Back)
}

// isExactRewind reports whether a queue was set to exactly the right offset. For a time, that is
// the first message that was stored at that time or later.
func (e *engine) isExactRewind(ctx context.Context, topic string, q driver.Queue, to driver.Place, offset int64, p driver.Position) (bool, error) {
	switch {
	case to.At.IsZero() && to.Offset < 0:
		return offset >= p.Max, nil // messages may have come meanwhile
	case to.At.IsZero():
		return offset == min(max(to.Offset, p.Min), max(p.Max, offset)), nil
	}
	if offset > p.Min {
		earlier, found, err := e.admin.rewinder.Stored(ctx, topic, q, offset-1)
		if err != nil || found && !earlier.Before(to.At.Truncate(time.Millisecond)) {
			return false, err
		}
	}
	first, found, err := e.admin.rewinder.Stored(ctx, topic, q, offset)
	return err == nil && (!found || !first.Before(to.At.Truncate(time.Millisecond))), err
}

const (
	replayTimeout      = 60 * time.Second // counts only while the group has members
	replayPollInterval = 10 * time.Millisecond
)

// awaitReplay waits until the rewound messages have been replayed, and records when the first one arrived.
func (e *engine) awaitReplay(g *consumerGroup, r *results.Rewind, begin time.Time) {
	noteFirst := func() { // the earliest counts: generators report in any order, and a later rewind resets firstReplayAt
		at := g.firstReplayAt.Load()
		if after := max(0, at-begin.UnixNano()) / int64(time.Millisecond); at != 0 && (r.FirstMillis < 0 || after < r.FirstMillis) {
			r.FirstMillis = after
		}
	}
	noteFirst()
	for timeout := replayTimeout; r.Expected > r.Replayed && !isClosed(e.clientsClosed); {
		if g.size() > 0 {
			timeout -= replayPollInterval
		}
		if timeout <= 0 {
			break
		}
		e.clock.SleepUntil(e.clock.Now().Add(replayPollInterval), e.clientsClosed)
		_, r.Replayed = e.ledger.ReplayProgress(g.index)
		noteFirst()
	}
}

func (d *eventLog) results() ([]results.Event, []results.Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.events {
		ev := &d.events[i]
		if ev.Rewind != nil && !ev.Failed {
			ev.SetResult(ev.Message().And(rewindResult(ev.Rewind)))
		}
	}
	faults := make([]results.Fault, len(d.faults))
	for i := range d.faults {
		faults[i] = d.faults[i].Fault
	}
	slices.SortStableFunc(faults, func(a, b results.Fault) int { return int(a.AtMillis - b.AtMillis) })
	return append([]results.Event{}, d.events...), faults
}

func rewindResult(r *results.Rewind) i18n.Message {
	if r.FirstMillis < 0 {
		return i18n.Coded("rewind.replayed", "%d of %d messages were replayed", r.Replayed, r.Expected)
	}
	return i18n.Coded("rewind.replayedAfter", "%d of %d messages were replayed, the first after %s",
		r.Replayed, r.Expected, time.Duration(r.FirstMillis)*time.Millisecond)
}
