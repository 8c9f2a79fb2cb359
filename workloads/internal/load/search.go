package load

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/backlog"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/search"
)

// phaseEndLead lets remote generators learn the end of an open-ended phase.
const phaseEndLead = 10 * time.Millisecond

// steering lets a search decide the phases of a run. It implements search.Load.
type steering struct {
	plan       *workloads.Plan
	clock      *clock.Run
	generators fleet
	collector  *collector
}

// run returns when the search is over and the drain has begun, or when the run has stopped.
func (s *steering) run() {
	result := search.Run(s.plan, s)
	s.collector.view(func(a *accounting.Aggregator) { a.EndSearch(result) })
	s.Begin(workloads.DrainName, 0)
}

func (s *steering) indexOf(phase string) int {
	return slices.IndexFunc(s.clock.Phases, func(p workloads.Phase) bool { return p.Name == phase })
}

// Begin implements search.Load.
func (s *steering) Begin(phase string, rate float64) {
	_, peak := s.plan.PeakPhase()
	start := generator.PhaseStart{Phase: s.indexOf(phase), At: s.clock.Elapsed() + 1, Intensity: rate / peak}
	if s.generators.isRemote() {
		start.At += phaseEndLead
	}

	s.clock.BeginPhase(start.Phase, start.At, start.Intensity)

	// The command fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	_ = s.generators.each(func(g *link) error { return g.BeginPhase(s.clock.Context(), start) })
}

// Read implements search.Load.
func (s *steering) Read(at time.Duration) (search.Reading, bool) {
	if !clock.Sleep(at-s.clock.Elapsed(), s.clock.Stopped()) || s.clock.IsStopped() {
		return search.Reading{}, false
	}
	reading := s.collector.takeReading()
	return reading, !s.collector.hasPanicked()
}

// Evaluate implements search.Load.
func (s *steering) Evaluate(phase string, t workloads.Threshold) (result results.Threshold) {
	t.Phase = phase
	t.Window = 0

	s.collector.view(func(a *accounting.Aggregator) {
		if t.Op != "" {
			result = judge.EvaluateWindow(a.WindowSoFar(s.indexOf(phase), t), t)
			return
		}

		sofar := a.GroupsSoFar(s.indexOf(phase))
		backlog.Describe(&sofar, a.Curves(s.indexOf(phase)))
		partial := judge.Case{Plan: s.plan, Run: &results.Run{Phases: []results.Phase{sofar}}}
		result = partial.Threshold(t)
	})
	return result
}

// Lateness implements search.Load.
func (s *steering) Lateness(phase string) (lateness results.Latency) {
	s.collector.view(func(a *accounting.Aggregator) { lateness = a.LatenessIn(s.indexOf(phase)) })
	return lateness
}

// Announce implements search.Load.
func (s *steering) Announce(step results.SearchStep) {
	s.collector.view(func(a *accounting.Aggregator) { a.AddStep(step) })
}

// Abort implements search.Load.
func (s *steering) Abort(cause i18n.Message) {
	s.collector.end.abort(describeStop(s.clock.Elapsed(), cause))
}
