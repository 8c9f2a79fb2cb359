package layout

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/random"
)

const (
	// implicitDrain is the length of the drain of a plan that has consumers and no drain phase.
	implicitDrain = 10 * time.Second
	// AfterRun stands for the phase of an operation that completed when all phases were over.
	AfterRun = -1
)

// Timeline says when the phases of a run begin and end. Times count from the start of the load. It is safe for
// concurrent use.
//
// Phases follow each other without a break. An open-ended phase (workloads.Phase.OpenEnded) ends when its last message
// has a result, and all later phases then begin earlier. Until then, the phase is assumed to last its maximum
// duration, so a time in the past never moves to another phase. The same holds for a steered phase, which a search ends, and
// for a sequential one.
type Timeline struct {
	Phases []workloads.Phase

	consumers []workloads.Consumer
	planned   []time.Duration                 // the edges if all phases take their whole Duration
	edges     atomic.Pointer[[]time.Duration] // when each phase begins, and when the last phase ends
	stoppedAt atomic.Int64
}

// NewTimeline lays out the phases. A plan with producers and consumers gets a final drain phase if it has none, so
// that messages in flight do not count as lost.
func NewTimeline(plan *workloads.Plan) *Timeline {
	t := &Timeline{Phases: plan.Phases, consumers: plan.Consumers, planned: []time.Duration{0}}
	if len(plan.Consumers)+len(plan.Watched) > 0 && len(plan.Producers) > 0 && !t.HasDrain() {
		t.Phases = append(slices.Clip(t.Phases), workloads.Phase{Name: "drain", Duration: implicitDrain, Drain: true})
	}

	for i, p := range t.Phases {
		t.planned = append(t.planned, t.planned[i]+p.Duration)
	}

	t.edges.Store(&t.planned)
	t.stoppedAt.Store(math.MaxInt64)
	return t
}

// HasDrain reports whether the last phase is a drain.
func (t *Timeline) HasDrain() bool { return len(t.Phases) > 0 && t.Phases[len(t.Phases)-1].Drain }

// From returns when phase i begins, as far as is known so far. i may be the number of phases.
func (t *Timeline) From(i int) time.Duration { return (*t.edges.Load())[i] }

// To returns when phase i ends, as far as is known so far.
func (t *Timeline) To(i int) time.Duration { return t.From(i + 1) }

// Shift returns how much earlier than planned phase i begins.
func (t *Timeline) Shift(i int) time.Duration { return t.planned[i] - t.From(i) }

// PhaseAt returns the phase that a time belongs to.
func (t *Timeline) PhaseAt(at time.Duration) int {
	for i, end := range (*t.edges.Load())[1:] {
		if at < end {
			return i
		}
	}
	return max(0, len(t.Phases)-1)
}

// CompletionPhase returns the phase that was running at a time, or AfterRun. The search begins at due, the phase in
// which the operation was due.
func (t *Timeline) CompletionPhase(due int, at time.Duration) int {
	for i := due; i < len(t.Phases) && at <= t.StoppedAt(); i++ {
		if at < t.To(i) {
			return i
		}
	}
	return AfterRun
}

// FirstMeasured returns the first phase after the warm-up.
func (t *Timeline) FirstMeasured() int {
	return max(0, slices.IndexFunc(t.Phases, func(p workloads.Phase) bool { return !p.Warmup }))
}

// MeasuredFrom returns when the warm-up ends.
func (t *Timeline) MeasuredFrom() time.Duration { return t.From(t.FirstMeasured()) }

// IsMeasured reports whether a time is neither in the warm-up nor in the drain.
func (t *Timeline) IsMeasured(at time.Duration) bool {
	p := &t.Phases[t.PhaseAt(at)]
	return !p.Warmup && !p.Drain
}

// LoadEnd returns when the last arrival may be due, which is the start of the final drain.
func (t *Timeline) LoadEnd() time.Duration {
	if t.HasDrain() {
		return t.From(len(t.Phases) - 1)
	}
	return t.From(len(t.Phases))
}

// Shorten ends phase i at the time end. It returns false if the phase is already over at that time. Calls must not
// overlap.
func (t *Timeline) Shorten(i int, end time.Duration) bool {
	edges := slices.Clone(*t.edges.Load())
	saved := edges[i+1] - max(end, edges[i]+time.Millisecond) // results count in milliseconds
	if saved <= 0 {
		return false
	}

	for k := i + 1; k < len(edges); k++ {
		edges[k] -= saved
	}

	t.edges.Store(&edges)
	return true
}

// SkipTo lets phase i begin at the time at. The current phase ends then, and those in between get no time at all. Calls must not
// overlap with each other, or with those of Shorten.
func (t *Timeline) SkipTo(i int, at time.Duration) {
	edges := slices.Clone(*t.edges.Load())
	at = max(at, edges[t.PhaseAt(at)]+time.Millisecond) // results count in milliseconds
	saved := max(0, edges[i]-at)

	for k := 1; k < len(edges); k++ {
		if k < i {
			edges[k] = min(edges[k], at)
		} else {
			edges[k] -= saved
		}
	}

	t.edges.Store(&edges)
}

// WasSkipped reports whether SkipTo has passed over phase i.
func (t *Timeline) WasSkipped(i int) bool { return t.Phases[i].Steered && t.From(i) == t.To(i) }

// Truncate records when the run stopped, at the end of its drain or earlier. Only the first call counts.
func (t *Timeline) Truncate(at time.Duration) {
	t.stoppedAt.CompareAndSwap(math.MaxInt64, int64(max(0, at)))
}

// StoppedAt returns the time passed to Truncate, or the maximum Duration if Truncate has not been called.
func (t *Timeline) StoppedAt() time.Duration { return time.Duration(t.stoppedAt.Load()) }

// Bounds returns when phase i began and ended in a run that has stopped.
func (t *Timeline) Bounds(i int) (from, to time.Duration) {
	return min(t.From(i), t.StoppedAt()), min(t.To(i), t.StoppedAt())
}

// FirstChurn returns when a member of a consumer group with `churn` first leaves.
func (t *Timeline) FirstChurn(group int) time.Duration {
	return t.firstOccurrence(group, func(c *workloads.Consumer) workloads.Every { return c.Churn })
}

// PauseEnd returns the end of a consumer group's latest regular pause that has begun by at, or the minimum Duration if
// there is no such pause. No pause begins in the drain.
func (t *Timeline) PauseEnd(group int, at time.Duration) time.Duration {
	every := t.consumers[group].Pause
	if every.Period <= 0 {
		return math.MinInt64
	}

	first := t.firstOccurrence(group, func(c *workloads.Consumer) workloads.Every { return c.Pause })
	at = min(at, t.LoadEnd()-1)
	if at < first {
		return math.MinInt64
	}

	return at - (at-first)%every.Period + every.For
}

// firstOccurrence returns when a group first takes a periodic action: one period after the warm-up for the first group
// that has the action, and staggered within that period for the other groups.
func (t *Timeline) firstOccurrence(group int, action func(*workloads.Consumer) workloads.Every) time.Duration {
	earlier := 0
	for i := range group {
		if action(&t.consumers[i]).Period > 0 {
			earlier++
		}
	}
	period := action(&t.consumers[group]).Period
	return t.MeasuredFrom() + period - time.Duration(random.Stagger(earlier)*float64(period))
}
