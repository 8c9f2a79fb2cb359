package drive

import (
	"context"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/generator"
)

// Scheduler starts the events and the churn of the plan at their times. Each event runs in its own goroutine, so that a
// slow event does not delay the next, except in a sequential phase.
type Scheduler struct {
	Clock      *clock.Run
	EndLoad    <-chan struct{} // see load.Config.EndLoad
	Generators collect.Fleet
	Collector  *collect.Collector
	Groups     ConsumerGroups
	Events     *collect.EventLog
	SampleLag  LagSampler
	Rewinds    *RewindRunner
	Faults     *FaultRunner
	Restarts   *RollingRestarter
}

// Run returns when all events and the churn are over.
func (s *Scheduler) Run(ctx context.Context) {
	var churning sync.WaitGroup
	defer churning.Wait()
	for _, g := range s.Groups {
		if g.Spec.Churn.Period > 0 {
			churning.Go(func() { s.churnMembers(ctx, g) })
		}
	}

	// Faults are started early, so they have a schedule of their own.
	isFault := func(ev *workloads.Event) bool { return ev.Fault != nil }
	s.Events.Go(func() { s.runTimed(ctx, faultLead, isFault) })
	s.Events.Go(func() { s.runSequences(ctx) })
	s.runTimed(ctx, 0, func(ev *workloads.Event) bool { return !isFault(ev) })

	s.Events.Finish()
}

// runTimed starts the selected events, each lead before it is due.
func (s *Scheduler) runTimed(ctx context.Context, lead time.Duration, isSelected func(*workloads.Event) bool) {
	for phase := range s.Clock.Phases {
		events := timedEvents(&s.Clock.Phases[phase])
		if len(events) > 0 && !s.Clock.AwaitLayout(phase) {
			return
		}

		for i := range events {
			ev := &events[i]
			if !isSelected(ev) {
				continue
			}

			at := s.Clock.From(phase) + ev.At
			s.Clock.SleepUntil(at-lead, s.Clock.PhaseEnded(phase))
			if s.Clock.IsStopped() || clock.IsClosed(s.EndLoad) {
				return
			}
			if at > s.Clock.To(phase) || s.Clock.WasSkipped(phase) { // the phase ended early, or never began
				break
			}
			if s.Clock.WaitUntil(at - lead) { // the end of a phase is announced ahead of time
				s.applyEvent(ctx, at, ev)
			}
		}
	}
}

func timedEvents(phase *workloads.Phase) []workloads.Event {
	if phase.Sequential {
		return nil
	}
	return phase.Events
}

// runSequences carries out the sequential phases, and ends each after its last event.
func (s *Scheduler) runSequences(ctx context.Context) {
	for phase := range s.Clock.Phases {
		if !s.Clock.Phases[phase].Sequential {
			continue
		}
		if !s.Clock.AwaitLayout(phase) || !s.Clock.WaitUntil(s.Clock.From(phase)) {
			return
		}

		s.runSequence(ctx, phase)
		EndPhase(s.Clock, s.Generators, phase)
	}
}

// runSequence carries out the events of a phase one after another. It leaves out the rest once a node has not recovered,
// because further faults would only hide why.
func (s *Scheduler) runSequence(ctx context.Context, phase int) {
	over := s.Clock.From(phase)
	events := s.Clock.Phases[phase].Events
	for i := range events {
		ev := &events[i]
		at := over + ev.At

		var lead time.Duration
		if ev.Fault != nil {
			lead = faultLead
		}
		if len(s.Faults.FaultLog.Down()) > 0 {
			s.Faults.FaultLog.AddNote(i18n.Coded("sequence.cut", "%d {event|events} of phase %s {1:was|were} left out, "+
				"because a node had not recovered", len(events)-i, s.Clock.Phases[phase].Name))
			return
		}
		if !s.Clock.SleepUntil(at-lead, s.Clock.PhaseEnded(phase)) {
			return
		}

		switch {
		case ev.Fault != nil:
			_ = s.Faults.runUntilHealthy(ctx, at, ev.Fault, uint64(phase)<<32|uint64(i)) // the event or the FaultLog has the error
			s.Faults.awaitProducers()
			over = s.Clock.Elapsed()
		case ev.RollingRestart != nil:
			s.Restarts.run(ctx, ev.RollingRestart)
			s.Faults.awaitProducers()
			over = s.Clock.Elapsed()
		default:
			s.applyEvent(ctx, at, ev)
			over = at
		}
	}
}

// EndPhase ends a phase now, in the coordinator and in all generators.
func EndPhase(clk *clock.Run, generators collect.Fleet, phase int) {
	end := generator.PhaseEnd{Phase: phase, At: clk.Elapsed() + 1}
	if generators.IsRemote() {
		end.At += PhaseEndLead
	}

	// The call fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	clk.EndPhase(phase, end.At)
	_ = generators.Each(func(g *collect.Link) error { return g.EndPhase(clk.Context(), end) })
}

func (s *Scheduler) applyEvent(ctx context.Context, at time.Duration, ev *workloads.Event) {
	switch {
	case ev.Rewind != nil:
		s.Rewinds.startRewind(ctx, at, s.Groups.byName(ev.Rewind.Group), ev.Rewind)
	case ev.Pause != nil:
		s.pauseGroup(at, ev.Pause)
		s.SampleLag(at+ev.Pause.For, s.Groups.byName(ev.Pause.Group).Spec)
	case ev.Crash != nil:
		s.startCrash(ctx, at, ev.Crash)
	case ev.Fault != nil:
		s.Faults.startFault(ctx, at, ev.Fault)
	case ev.RollingRestart != nil:
		s.Events.Go(func() { s.Restarts.run(ctx, ev.RollingRestart) })
	}

	// The generators change their handlers by themselves.
	for _, name := range ev.ChangedHandlers() {
		s.logHandlerChange(at, name, ev)
	}

	if at == 0 {
		return // the groups have had these members from the start
	}

	for name, members := range ev.Members {
		g := s.Groups.byName(name)
		s.SampleLag(at, g.Spec)
		resize := func() (i18n.Message, error) { return g.setMembers(ctx, members) }
		s.Events.StartEvent(at, results.Event{What: "members", Group: name}, resize)
	}
}

func (s *Scheduler) logHandlerChange(at time.Duration, group string, change *workloads.Event) {
	ev := results.Event{AtMillis: at.Milliseconds(), What: "processing", Group: group, Result: change.DescribeHandler(group)}
	if change.Fail != nil {
		ev.What = "fail"
	}

	s.Events.AddEvent(ev)
	s.Events.AnnounceEvent(ev, ev.Result)
}

func (s *Scheduler) pauseGroup(at time.Duration, p *workloads.Pause) {
	g := s.Groups.byName(p.Group)
	pause := generator.Pause{Group: g.Index, Until: at + p.For}

	// The call fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	s.Events.Go(func() {
		_ = s.Generators.Each(func(l *collect.Link) error { return l.Pause(s.Clock.Context(), pause) })
	})

	s.Collector.RecordAfterRound(func(a *accounting.Aggregator) { a.Pause(g.Index, pause.Until) })

	ev := results.Event{AtMillis: at.Milliseconds(), What: "pause", Group: p.Group, TookMillis: p.For.Milliseconds()}
	s.Events.RecordStep(ev, at, pause.Until)
	ev.Result = i18n.Coded("event.paused", "consumed nothing for %s", p.For)
	s.Events.AddEvent(ev)
	s.Events.AnnounceEvent(ev, i18n.Coded("live.paused", "consumes nothing for %s", p.For))
}

// churnMembers makes one member leave every Period and another join after For, until the load ends. It returns when
// the last replacement has joined.
func (s *Scheduler) churnMembers(ctx context.Context, g *ConsumerGroup) {
	var replacing sync.WaitGroup
	defer replacing.Wait()

	every := g.Spec.Churn
	isDue := func(at time.Duration) bool { // the load may end early
		return at < s.Clock.LoadEnd() && s.Clock.WaitUntil(at) && at < s.Clock.LoadEnd()
	}

	s.Clock.AwaitLayout(s.Clock.FirstMeasured())
	replace := func() (i18n.Message, error) { return g.replaceMember(ctx, every.For) }
	for at := s.Clock.FirstChurn(g.Index); isDue(at); at += every.Period {
		replacing.Go(func() { s.Events.RunEvent(at, results.Event{What: "churn", Group: g.Spec.Name}, replace) })
	}
}

// LagSampler samples the lag of a group at a time of the run, without delaying its caller.
type LagSampler func(at time.Duration, group *workloads.Consumer)
