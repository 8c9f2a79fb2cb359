// Package lag records the cumulative arrivals and completions of a consumer group in each phase. Package backlog
// concludes from them whether the group keeps up.
//
// A Tracker takes samples of a group's backlog. For the run's own groups they come from the ledger, and are exact. Of an
// application's group, the brokers know only the committed offsets, which move in steps. An OffsetTracker reconstructs the
// consumption between these steps (queue.go), and passes it to a Tracker some seconds later. A message that has failed
// counts as consumed only when a retry has succeeded, and is part of the backlog until then (failures.go).
//
// Invariants:
//   - Memory depends on the numbers of phases and queues, and not on the length of the run.
//   - No sample lies beyond the latest move of an offset that has messages waiting, unless that offset has stalled. A commit
//     that is merely not due yet therefore never looks like a slow consumer.
//
// The package reads no clock and does no I/O. Its types are not safe for concurrent use.
package lag

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// maxSamples bounds the samples that are kept of a phase. At least half as many remain of a long phase.
const maxSamples = 128

// Phases says when the phases of a run are. Times count from the start of the load.
type Phases interface {
	From(phase int) time.Duration
	To(phase int) time.Duration
	PhaseAt(at time.Duration) int
}

// Tracker keeps evenly spaced samples of a group for each phase.
type Tracker struct {
	phases Phases
	series []series // by phase
	// blur is by how much the time of a sample may be wrong.
	blur time.Duration

	current  int // the phase of previous
	previous *history.Sample
}

// NewTracker returns a tracker for a number of phases.
func NewTracker(phases Phases, count int) *Tracker {
	return &Tracker{phases: phases, series: make([]series, count)}
}

// Add takes the next sample. Samples before the load only serve to interpolate the state at its start.
func (t *Tracker) Add(s history.Sample) {
	if t.previous == nil {
		t.previous = new(s)
	}
	previous := *t.previous
	*t.previous = s
	if s.At < 0 || t.current == len(t.series) {
		return
	}

	if len(t.series[t.current].samples) == 0 {
		t.series[t.current].add(interpolate(previous, s, t.phases.From(t.current)))
	}

	// The state at the end of a phase is also the state at the start of the next.
	for s.At >= t.phases.To(t.current) {
		edge := interpolate(previous, s, t.phases.To(t.current))
		t.series[t.current].add(edge)
		t.current++
		if t.current == len(t.series) {
			return
		}
		t.series[t.current].add(edge)
	}

	t.series[t.current].add(s)
}

// interpolate returns the state at a time between two samples.
func interpolate(a, b history.Sample, at time.Duration) history.Sample {
	share := 1.0
	if b.At > a.At {
		share = min(1, max(0, float64(at-a.At)/float64(b.At-a.At)))
	}

	between := a
	between.At = at
	between.Arrived += share * (b.Arrived - a.Arrived)
	between.Consumed += share * (b.Consumed - a.Consumed)
	between.Backlog += share * (b.Backlog - a.Backlog)
	between.Retrying += share * (b.Retrying - a.Retrying)
	between.CommitWait = 0
	return between
}

// Describe fills in the rates and the highest backlog of a phase, if it has samples.
func (t *Tracker) Describe(phase int, out *results.GroupProgress) {
	samples := t.series[phase].samples
	if len(samples) < 2 {
		return
	}

	inflow, rate := samples.Rates()
	length := samples.Length()
	out.Trend = &results.Trend{
		Millis:     length.Milliseconds(),
		Inflow:     inflow,
		Rate:       rate,
		MaxBacklog: round(t.series[phase].maxBacklog),
	}
}

// Curve returns the samples of a phase, without the names of the group and the phase.
func (t *Tracker) Curve(phase int) history.GroupCurve {
	return history.GroupCurve{Samples: slices.Clone(t.series[phase].samples), Blur: t.blur}
}

// series has the samples of one phase. The last of them is the latest, and the others are at least spacing apart.
type series struct {
	samples history.Curve
	spacing time.Duration

	// These cover the samples that were not kept as well.
	maxBacklog    float64
	maxWait       time.Duration
	maxCommitWait time.Duration
}

func (s *series) add(sample history.Sample) {
	s.maxBacklog = max(s.maxBacklog, sample.Backlog)
	s.maxWait = max(s.maxWait, sample.LongestWait)
	s.maxCommitWait = max(s.maxCommitWait, sample.CommitWait)

	n := len(s.samples)
	switch {
	case n > 0 && sample.At <= s.samples[n-1].At:
		return
	case n > 1 && s.samples[n-1].At-s.samples[n-2].At < s.spacing:
		s.samples[n-1] = sample
		return
	case n == maxSamples:
		s.dropEverySecond()
	}

	s.samples = append(s.samples, sample)
}

func (s *series) dropEverySecond() {
	kept := s.samples[:0]
	for i := 0; i < len(s.samples); i += 2 {
		kept = append(kept, s.samples[i])
	}

	s.samples = kept
	s.spacing = kept.Length() / time.Duration(len(kept))
}

func round(messages float64) int64 { return int64(math.Round(messages)) }
