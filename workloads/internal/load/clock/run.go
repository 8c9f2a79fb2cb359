package clock

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/layout"
)

// Run is the clock of a run in one process, with the timeline of its phases. A caller that waits for a time in a phase must
// call AwaitLayout first. A Run is safe for concurrent use, but Start and the times that count from Start are valid only
// after SetStart.
type Run struct {
	*layout.Timeline
	Start time.Time

	base     Clock
	offset   atomic.Int64 // see SetOffset
	hasStart atomic.Bool
	whole    span
	phases   []span

	ending      sync.Mutex // serializes EndPhase and BeginPhase, and guards intensities
	intensities map[int]float64
}

// span is a part of the run that can end early.
type span struct {
	ctx  context.Context
	done <-chan struct{}
	end  context.CancelFunc
}

func newSpan(parent context.Context) span {
	ctx, end := context.WithCancel(parent)
	return span{ctx, ctx.Done(), end}
}

// NewRun returns the clock of a run of the plan. If base is nil, the real clock is used.
func NewRun(base Clock, plan *workloads.Plan) *Run {
	if base == nil {
		base = Precise{}
	}
	r := &Run{Timeline: layout.NewTimeline(plan), base: base, whole: newSpan(context.Background())}
	r.intensities = map[int]float64{}
	for range r.Phases {
		r.phases = append(r.phases, newSpan(r.whole.ctx))
	}
	return r
}

// IsReal reports whether the run uses the real clock rather than a test's clock.
func (r *Run) IsReal() bool {
	_, precise := r.base.(Precise)
	return precise
}

// SetOffset sets the offset that is added to this machine's time, so that a generator uses the time of its coordinator.
func (r *Run) SetOffset(d time.Duration) { r.offset.Store(int64(d)) }

// Now returns the current time.
func (r *Run) Now() time.Time { return r.base.Now().Add(time.Duration(r.offset.Load())) }

// Since returns the time that has passed since t.
func (r *Run) Since(t time.Time) time.Duration {
	return r.base.Since(t) + time.Duration(r.offset.Load())
}

// SetStart sets when the load begins. It must be called only once.
func (r *Run) SetStart(at time.Time) {
	r.Start = at
	if at == at.Round(0) { //nolint:staticcheck // == also compares the monotonic readings
		now := r.Now() // a time from another process has no monotonic reading
		r.Start = now.Add(at.Sub(now))
	}
	r.hasStart.Store(true)
}

// HasStart reports whether SetStart was called.
func (r *Run) HasStart() bool { return r.hasStart.Load() }

// Elapsed returns the time of the run, which is negative before Start.
func (r *Run) Elapsed() time.Duration { return r.Since(r.Start) }

// Timestamp is Now for observations. After SetStart it derives from the monotonic clock, which is cheaper and immune to
// steps of the wall clock.
func (r *Run) Timestamp() time.Time {
	if !r.HasStart() {
		return r.Now()
	}
	return r.Start.Add(r.Elapsed())
}

// Stop ends the run, which ends all phases and wakes all waiters.
func (r *Run) Stop() {
	if r.HasStart() {
		r.Truncate(r.Elapsed())
	}
	r.whole.end()
}

// Context ends when the run stops.
func (r *Run) Context() context.Context { return r.whole.ctx }

// Stopped is closed when the run stops.
func (r *Run) Stopped() <-chan struct{} { return r.whole.done }

// IsStopped reports whether Stop was called.
func (r *Run) IsStopped() bool { return IsClosed(r.whole.done) }

// EndPhase ends phase i at a time of the run, unless the phase is already over at that time.
func (r *Run) EndPhase(i int, at time.Duration) {
	r.ending.Lock()
	defer r.ending.Unlock()
	if !r.IsStopped() && r.Shorten(i, at) {
		r.phases[i].end()
	}
}

// BeginPhase ends the steered phases before phase i at a time of the run. intensity multiplies the rates of phase i.
func (r *Run) BeginPhase(i int, at time.Duration, intensity float64) {
	r.ending.Lock()
	defer r.ending.Unlock()
	if r.IsStopped() {
		return
	}

	r.intensities[i] = intensity
	r.SkipTo(i, at)
	for _, earlier := range r.phases[:i] {
		earlier.end()
	}
}

// Intensity returns what BeginPhase has set for phase i, or 0. It is final after AwaitLayout(i).
func (r *Run) Intensity(i int) float64 {
	r.ending.Lock()
	defer r.ending.Unlock()
	return r.intensities[i]
}

// PhaseEnded is closed when EndPhase or BeginPhase ends phase i or the run stops, but not when its time is up.
func (r *Run) PhaseEnded(i int) <-chan struct{} { return r.phases[i].done }

// AwaitLayout waits for those phases before phase i that may end early, after which From(i) is final. It returns false if
// the run has stopped.
func (r *Run) AwaitLayout(i int) bool {
	for k := range i {
		if r.Phases[k].MayEndEarly() && !IsClosed(r.PhaseEnded(k)) {
			Sleep(r.To(k)-r.Elapsed(), r.PhaseEnded(k))
		}
	}
	return !r.IsStopped()
}

// AwaitLoadEnd returns when the phases before the drain are over, or the run has stopped.
func (r *Run) AwaitLoadEnd() {
	for i := range r.Phases {
		Sleep(min(r.To(i), r.LoadEnd())-r.Elapsed(), r.PhaseEnded(i))
	}
	Sleep(r.LoadEnd()-r.Elapsed(), r.Stopped()) // EndPhase may be called shortly before the new end of the phase
}

// WaitUntil sleeps until a time of the run. It returns false if the run has stopped.
func (r *Run) WaitUntil(at time.Duration) bool { return r.SleepUntil(at, r.Stopped()) }

// SleepUntil is like WaitUntil, but returns false when done is closed.
func (r *Run) SleepUntil(at time.Duration, done <-chan struct{}) bool {
	for r.Elapsed() < at && !IsClosed(done) {
		r.base.SleepUntil(r.Start.Add(at-time.Duration(r.offset.Load())), done)
	}
	return !IsClosed(done)
}
