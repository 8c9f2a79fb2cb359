package load

import (
	"context"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
)

// scheduler starts the events and the churn of the plan at their times. Each event runs in its own goroutine, so that a
// slow event does not delay the next.
type scheduler struct {
	clock      *clock.Run
	endLoad    <-chan struct{} // see Config.EndLoad
	generators fleet
	collector  *collector
	groups     consumerGroups
	events     *eventLog
	sampleLag  LagSampler
	rewinds    *rewindRunner
	faults     *faultRunner
}

// run returns when all events and the churn are over.
func (s *scheduler) run(ctx context.Context) {
	var churning sync.WaitGroup
	defer churning.Wait()
	for _, g := range s.groups {
		if g.spec.Churn.Period > 0 {
			churning.Go(func() { s.churnMembers(ctx, g) })
		}
	}

	// Faults are started early, so they have a sequence of their own.
	isFault := func(ev *workloads.Event) bool { return ev.Fault != nil }
	s.events.running.Go(func() { s.runSequence(ctx, faultLead, isFault) })
	s.runSequence(ctx, 0, func(ev *workloads.Event) bool { return !isFault(ev) })

	s.events.running.Wait()
	s.events.done.Store(true)
}

// runSequence starts the selected events, each lead before it is due.
func (s *scheduler) runSequence(ctx context.Context, lead time.Duration, isSelected func(*workloads.Event) bool) {
	for phase := range s.clock.Phases {
		events := s.clock.Phases[phase].Events
		if len(events) > 0 && !s.clock.AwaitLayout(phase) {
			return
		}

		for i := range events {
			ev := &events[i]
			if !isSelected(ev) {
				continue
			}

			at := s.clock.From(phase) + ev.At
			s.clock.SleepUntil(at-lead, s.clock.PhaseEnded(phase))
			if s.clock.IsStopped() || clock.IsClosed(s.endLoad) {
				return
			}
			if at > s.clock.To(phase) || s.clock.WasSkipped(phase) { // the phase ended early, or never began
				break
			}
			if s.clock.WaitUntil(at - lead) { // the end of a phase is announced ahead of time
				s.applyEvent(ctx, at, ev)
			}
		}
	}
}

func (s *scheduler) applyEvent(ctx context.Context, at time.Duration, ev *workloads.Event) {
	switch {
	case ev.Rewind != nil:
		s.rewinds.startRewind(ctx, at, s.groups.byName(ev.Rewind.Group), ev.Rewind)
	case ev.Pause != nil:
		s.pauseGroup(at, ev.Pause)
		s.sampleLag(at+ev.Pause.For, s.groups.byName(ev.Pause.Group).spec)
	case ev.Fault != nil:
		s.faults.startFault(ctx, at, ev.Fault)
	}

	// The generators change their handlers by themselves.
	for _, name := range ev.ChangedHandlers() {
		s.logHandlerChange(at, name, ev)
	}

	if at == 0 {
		return // the groups have had these members from the start
	}

	for name, members := range ev.Members {
		g := s.groups.byName(name)
		s.sampleLag(at, g.spec)
		resize := func() (i18n.Message, error) { return g.setMembers(ctx, members) }
		s.events.startEvent(at, results.Event{What: "members", Group: name}, resize)
	}
}

func (s *scheduler) logHandlerChange(at time.Duration, group string, change *workloads.Event) {
	ev := results.Event{AtMillis: at.Milliseconds(), What: "processing", Group: group, Result: change.DescribeHandler(group)}
	if change.Fail != nil {
		ev.What = "fail"
	}

	s.events.addEvent(ev)
	s.events.announceEvent(ev, ev.Result)
}

func (s *scheduler) pauseGroup(at time.Duration, p *workloads.Pause) {
	g := s.groups.byName(p.Group)
	pause := generator.Pause{Group: g.index, Until: at + p.For}

	// The call fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	s.events.running.Go(func() {
		_ = s.generators.each(func(l *link) error { return l.Pause(s.clock.Context(), pause) })
	})

	s.collector.recordAfterRound(func(a *accounting.Aggregator) { a.Pause(g.index, pause.Until) })

	ev := results.Event{AtMillis: at.Milliseconds(), What: "pause", Group: p.Group, TookMillis: p.For.Milliseconds()}
	s.events.recordStep(ev, at, pause.Until)
	ev.Result = i18n.Coded("event.paused", "consumed nothing for %s", p.For)
	s.events.addEvent(ev)
	s.events.announceEvent(ev, i18n.Coded("live.paused", "consumes nothing for %s", p.For))
}

// churnMembers makes one member leave every Period and another join after For, until the load ends. It returns when
// the last replacement has joined.
func (s *scheduler) churnMembers(ctx context.Context, g *consumerGroup) {
	var replacing sync.WaitGroup
	defer replacing.Wait()

	every := g.spec.Churn
	isDue := func(at time.Duration) bool { // the load may end early
		return at < s.clock.LoadEnd() && s.clock.WaitUntil(at) && at < s.clock.LoadEnd()
	}

	s.clock.AwaitLayout(s.clock.FirstMeasured())
	replace := func() (i18n.Message, error) { return g.replaceMember(ctx, every.For) }
	for at := s.clock.FirstChurn(g.index); isDue(at); at += every.Period {
		replacing.Go(func() { s.events.runEvent(at, results.Event{What: "churn", Group: g.spec.Name}, replace) })
	}
}

// LagSampler samples the lag of a group at a time of the run, without delaying its caller.
type LagSampler func(at time.Duration, group *workloads.Consumer)
