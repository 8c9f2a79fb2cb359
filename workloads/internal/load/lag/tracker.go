// Package lag finds out how well a consumer group keeps up in each phase: how fast it consumes, whether its backlog grows, and
// when it falls behind.
//
// A Tracker takes samples of a group's backlog. For the run's own groups they come from the ledger, and are exact. Of an
// application's group, the brokers know only the committed offsets, which move in steps. An OffsetTracker reconstructs the
// consumption between these steps (queue.go), and passes it to a Tracker some seconds later.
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
	"time"

	"rmqbench/results"
	"rmqbench/results/stats"
)

// maxSamples bounds the samples that are kept of a phase. At least half as many remain of a long phase.
const maxSamples = 128

// UnknownMembers is the number of members of a group whose members cannot be seen.
const UnknownMembers = -1

// Phases says when the phases of a run are. Times count from the start of the load.
type Phases interface {
	From(phase int) time.Duration
	To(phase int) time.Duration
	PhaseAt(at time.Duration) int
}

// Sample is the state of a group at a time.
type Sample struct {
	At                time.Duration
	Arrived, Consumed float64 // messages, from any origin
	Backlog           float64
	Members           int // that are able to consume, or UnknownMembers

	// Only offsets show the following.
	queuesBehind int
	commitWait   time.Duration // see results.OffsetReads.CommitMillis
}

// Tracker keeps evenly spaced samples of a group for each phase.
type Tracker struct {
	phases Phases
	series []series // by phase
	// blur is by how much the time of a sample may be wrong.
	blur time.Duration

	current  int // the phase of previous
	previous *Sample
}

// NewTracker returns a tracker for a number of phases.
func NewTracker(phases Phases, count int) *Tracker {
	return &Tracker{phases: phases, series: make([]series, count)}
}

// Add takes the next sample. Samples before the load only serve to interpolate the state at its start.
func (t *Tracker) Add(s Sample) {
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
func interpolate(a, b Sample, at time.Duration) Sample {
	share := 1.0
	if b.At > a.At {
		share = min(1, max(0, float64(at-a.At)/float64(b.At-a.At)))
	}

	between := a
	between.At = at
	between.Arrived += share * (b.Arrived - a.Arrived)
	between.Consumed += share * (b.Consumed - a.Consumed)
	between.Backlog += share * (b.Backlog - a.Backlog)
	between.commitWait = 0
	return between
}

// Describe fills in the trend and the overload of a phase, if it has samples.
func (t *Tracker) Describe(phase int, out *results.GroupProgress) {
	samples := t.series[phase].samples
	if len(samples) < 2 {
		return
	}

	inflow, rate := ratesOf(samples)
	length := spanOf(samples)
	out.Trend = &results.Trend{
		Millis:     length.Milliseconds(),
		Inflow:     inflow,
		Rate:       rate,
		MaxBacklog: round(t.series[phase].maxBacklog),
	}

	points := make([]stats.Point, len(samples))
	for i, s := range samples {
		points[i] = stats.Point{X: s.At.Seconds(), Y: s.Backlog}
	}

	// The samples between two commits share the error of those commits, which the confidence bound cannot see.
	blurred := 1.5 * inflow * t.blur.Seconds() / length.Seconds()
	if slope, atLeast, ok := stats.Slope(points); ok {
		out.Trend.Growth = &results.Growth{Rate: slope, AtLeast: atLeast - blurred - growthInFlight(samples)}
	}
	out.Overload = findOverload(samples, t.blur, out.Trend.Grows())
}

// growthInFlight returns the most by which a backlog grows per second only because the load rises. A group that keeps up has
// the messages of a fixed time in its handlers (Little's law), and consumes more as more arrives.
func growthInFlight(samples []Sample) float64 {
	// A longer time is taken for a queue, and not for the work of handlers. The margin is for handlers that slow down under load.
	const maxSeconds, margin = float64(maxHandlerTime / time.Second), 1.5

	quarter := len(samples) / 4
	early := samples[:quarter+1]
	late := samples[len(samples)-1-quarter:]
	earlyInflow, earlyRate := ratesOf(early)
	lateInflow, lateRate := ratesOf(late)

	rise := min(lateInflow-earlyInflow, lateRate-earlyRate)
	if rise <= 0 {
		return 0
	}

	// Each quarter overstates the time if it has a queue, so the shorter time counts.
	seconds := min(maxSeconds, secondsInBacklog(early), secondsInBacklog(late))
	return margin * seconds * rise / (late[0].At - early[0].At).Seconds()
}

// secondsInBacklog returns for how long a message was part of the backlog on average, or +Inf if none was consumed.
func secondsInBacklog(samples []Sample) float64 {
	_, rate := ratesOf(samples)
	if rate == 0 {
		return math.Inf(1)
	}

	var sum float64
	for _, s := range samples {
		sum += s.Backlog
	}
	return sum / float64(len(samples)) / rate
}

// series has the samples of one phase. The last of them is the latest, and the others are at least spacing apart.
type series struct {
	samples []Sample
	spacing time.Duration

	// These cover the samples that were not kept as well.
	maxBacklog    float64
	maxCommitWait time.Duration
}

func (s *series) add(sample Sample) {
	s.maxBacklog = max(s.maxBacklog, sample.Backlog)
	s.maxCommitWait = max(s.maxCommitWait, sample.commitWait)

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
	s.spacing = spanOf(kept) / time.Duration(len(kept))
}

func spanOf(samples []Sample) time.Duration { return samples[len(samples)-1].At - samples[0].At }

// ratesOf returns how many messages arrived and were consumed per second, from the first sample to the last.
func ratesOf(samples []Sample) (inflow, rate float64) {
	first := samples[0]
	last := samples[len(samples)-1]
	seconds := max(spanOf(samples), time.Millisecond).Seconds()
	return max(0, last.Arrived-first.Arrived) / seconds, max(0, last.Consumed-first.Consumed) / seconds
}

func round(messages float64) int64 { return int64(math.Round(messages)) }
