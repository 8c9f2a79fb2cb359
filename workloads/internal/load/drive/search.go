package drive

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
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/search"
)

// PhaseEndLead lets remote generators learn the end of an open-ended phase.
const PhaseEndLead = 10 * time.Millisecond

// Steering lets a search decide the phases of a run. It implements search.Load.
type Steering struct {
	Plan       *workloads.Plan
	Clock      *clock.Run
	Generators collect.Fleet
	Collector  *collect.Collector
	End        *collect.Ending
}

// Run returns when the search is over and the drain has begun, or when the run has stopped.
func (s *Steering) Run() {
	result := search.Run(s.Plan, s)
	s.Collector.View(func(a *accounting.Aggregator) { a.EndSearch(result) })
	s.Begin(workloads.DrainName, 0)
}

func (s *Steering) indexOf(phase string) int {
	return slices.IndexFunc(s.Clock.Phases, func(p workloads.Phase) bool { return p.Name == phase })
}

// Begin implements search.Load.
func (s *Steering) Begin(phase string, rate float64) {
	_, peak := s.Plan.PeakPhase()
	start := generator.PhaseStart{Phase: s.indexOf(phase), At: s.Clock.Elapsed() + 1, Intensity: rate / peak}
	if s.Generators.IsRemote() {
		start.At += PhaseEndLead
	}

	s.Clock.BeginPhase(start.Phase, start.At, start.Intensity)

	// The command fails only if the load has stopped or a generator has died, and a dead generator stops the load.
	_ = s.Generators.Each(func(g *collect.Link) error { return g.BeginPhase(s.Clock.Context(), start) })
}

// Read implements search.Load.
func (s *Steering) Read(at time.Duration) (search.Reading, bool) {
	if !clock.Sleep(at-s.Clock.Elapsed(), s.Clock.Stopped()) || s.Clock.IsStopped() {
		return search.Reading{}, false
	}
	reading := s.Collector.TakeReading()
	return reading, !s.Collector.HasPanicked()
}

// Evaluate implements search.Load.
func (s *Steering) Evaluate(phase string, t workloads.Threshold) (result results.Threshold) {
	t.Phase = phase
	t.Window = 0

	s.Collector.View(func(a *accounting.Aggregator) {
		if t.Op != "" {
			result = judge.EvaluateWindow(a.WindowSoFar(s.indexOf(phase), t), t)
			return
		}

		sofar := a.GroupsSoFar(s.indexOf(phase))
		backlog.Describe(&sofar, a.Curves(s.indexOf(phase)))
		partial := judge.Case{Plan: s.Plan, Run: &results.Run{Phases: []results.Phase{sofar}}}
		result = partial.Threshold(t)
	})
	return result
}

// Lateness implements search.Load.
func (s *Steering) Lateness(phase string) (lateness results.Latency) {
	s.Collector.View(func(a *accounting.Aggregator) { lateness = a.LatenessIn(s.indexOf(phase)) })
	return lateness
}

// Announce implements search.Load.
func (s *Steering) Announce(step results.SearchStep) {
	s.Collector.View(func(a *accounting.Aggregator) { a.AddStep(step) })
}

// Abort implements search.Load.
func (s *Steering) Abort(cause i18n.Message) {
	s.End.Abort(collect.DescribeStop(s.Clock.Elapsed(), cause))
}
