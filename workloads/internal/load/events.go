package load

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/generator"
)

// eventLog records events and faults.
type eventLog struct {
	mu             sync.Mutex
	events         []results.Event
	faults         []watchedFault // in the order in which they ended
	notes          []i18n.Message // findings about the target, for the verdict; the measurement stays valid
	down, leftDown []string       // as in judge.EndState
	running        sync.WaitGroup
	done           atomic.Bool // all events of the plan are over
}

// runEvents starts each event at its time, in its own goroutine, so that a slow event does not delay the next. Faults are
// started faultLead early, so faults have a separate sequence.
func (co *coordinator) runEvents(ctx context.Context) {
	co.events.running.Go(func() { co.runSequence(ctx, true, faultLead) })
	co.runSequence(ctx, false, 0)
}

func (co *coordinator) runSequence(ctx context.Context, ofFaults bool, lead time.Duration) {
	for i := range co.clock.Phases {
		p := &co.clock.Phases[i]
		if len(p.Events) > 0 && !co.clock.AwaitLayout(i) {
			return
		}

		for k := range p.Events {
			ev := &p.Events[k]
			at := co.clock.From(i) + p.Events[k].At
			if (ev.Fault != nil) != ofFaults {
				continue
			}

			co.clock.SleepUntil(at-lead, co.clock.PhaseEnded(i))
			if co.clock.IsStopped() || isClosed(co.cfg.EndLoad) {
				return
			}
			if at > co.clock.To(i) { // the phase ended early, because its messages were all sent
				break
			}
			if co.clock.WaitUntil(at - lead) { // the end of a phase is announced ahead of time
				co.applyEvent(ctx, at, ev)
			}
		}
	}
}

func (co *coordinator) applyEvent(ctx context.Context, at time.Duration, ev *workloads.Event) {
	switch {
	case ev.Rewind != nil:
		co.rewind(ctx, at, ev.Rewind)
	case ev.Pause != nil:
		co.pauseGroup(at, ev.Pause)
		co.sampleLagPeak(at+ev.Pause.For, co.groupOf(ev.Pause.Group).spec)
	case ev.Fault != nil:
		co.scheduleFault(ctx, at, ev.Fault)
	}

	for name, n := range ev.Members {
		g := co.groupOf(name)
		if at == 0 {
			continue // the group has had these members from the start
		}
		co.sampleLagPeak(at, g.spec)
		co.startEvent(at, results.Event{What: "members", Group: name}, func() (i18n.Message, error) { return g.setMembers(ctx, n) })
	}
}

// startEvent runs do in the background and records its result.
func (co *coordinator) startEvent(at time.Duration, ev results.Event, do func() (i18n.Message, error)) {
	co.events.running.Go(func() { co.runEvent(at, ev, do) })
}

// runEvent runs do and records its result.
func (co *coordinator) runEvent(at time.Duration, ev results.Event, do func() (i18n.Message, error)) {
	ev.AtMillis = at.Milliseconds()
	text, err := do()
	ev.TookMillis = max(0, co.clock.Elapsed()-at).Milliseconds() // a fault is prepared before it is due
	if err != nil {
		ev.Failed = true
		text = i18n.MessageOf(err)
	}

	ev.SetResult(text)
	co.events.add(ev)

	switch {
	case ev.Failed && co.clock.IsStopped(): // the event was only interrupted by the end of the run
	case ev.Failed, ev.What == "members": // churn is too frequent to announce, and a fault announces its own steps
		co.announce(ev, text)
	case ev.Rewind != nil:
		co.announce(ev, rewindResult(ev.Rewind))
	}
}

func (d *eventLog) add(ev results.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, ev)
	slices.SortStableFunc(d.events, func(a, b results.Event) int { return int(a.AtMillis - b.AtMillis) })
}

func (co *coordinator) groupOf(name string) *consumerGroup {
	i := slices.IndexFunc(co.groups, func(g *consumerGroup) bool { return g.spec.Name == name })
	return co.groups[i] // the plan was checked
}

func (co *coordinator) pauseGroup(at time.Duration, p *workloads.Pause) {
	g := co.groupOf(p.Group)
	pause := generator.Pause{Group: g.index, Until: at + p.For}

	// The call fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	co.events.running.Go(func() {
		_ = co.generators.each(func(l *link) error { return l.Pause(co.clock.Context(), pause) })
	})

	co.collector.record(func(a *accounting.Aggregator) { a.Pause(g.index, pause.Until) })
	ev := results.Event{AtMillis: at.Milliseconds(), What: "pause", Group: p.Group, TookMillis: p.For.Milliseconds()}
	ev.SetResult(i18n.Coded("event.paused", "consumed nothing for %s", p.For))
	co.events.add(ev)
	co.announce(ev, i18n.Coded("live.paused", "consumes nothing for %s", p.For))
}

// expectRedelivery tells the ledger to expect rebalances in every group: one rebalance for each member, but at most limit.
func (co *coordinator) expectRedelivery(limit int) {
	co.collector.record(func(a *accounting.Aggregator) {
		for _, g := range co.groups {
			a.ExpectRedelivery(g.index, min(max(1, g.size()), limit))
		}
	})
}

// sampleLagPeak samples the lag of a group at the given time of the run, when the group may start to drain a backlog. The
// sample is taken in the background, so that no event is delayed. The sample still sees the peak, because the group needs
// several round trips before it commits anything.
func (co *coordinator) sampleLagPeak(at time.Duration, c *workloads.Consumer) {
	if co.admin.lag == nil || c.Broadcast || at > co.clock.LoadEnd() { // after the load, a backlog no longer grows
		return
	}
	co.events.running.Go(func() {
		if co.clock.WaitUntil(at) {
			co.collector.samplers.lag.samplePeak(co.clock.Context(), c)
		}
	})
}

// churn makes one member leave every Period and another join after For, until the load ends. It returns when
// the last replacement has joined.
func (co *coordinator) churn(ctx context.Context, g *consumerGroup) {
	var doing sync.WaitGroup
	defer doing.Wait()

	every := g.spec.Churn
	isDue := func(at time.Duration) bool { // the load may end early
		return at < co.clock.LoadEnd() && co.clock.WaitUntil(at) && at < co.clock.LoadEnd()
	}

	co.clock.AwaitLayout(co.clock.FirstMeasured())
	replace := func() (i18n.Message, error) { return g.replace(ctx, every.For) }
	for at := co.clock.FirstChurn(g.index); isDue(at); at += every.Period {
		doing.Go(func() { co.runEvent(at, results.Event{What: "churn", Group: g.spec.Name}, replace) })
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

// isClosed reports whether signal has been closed. A nil channel never is.
func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}
