package load

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
)

// Phases follow each other without a break. An open-ended phase (workloads.Phase.OpenEnded) ends when its last message
// has a result, which moves all later phases forward. Until then it counts with its upper bound, so a time that has
// passed never changes its phase. Whoever waits for a time in a phase calls awaitLayout first. In a distributed
// run the coordinator ends the phase, when all generators have used up their quotas.

// phaseSpan is a phase of the run.
type phaseSpan struct {
	workloads.Phase
	plannedFrom time.Duration   // its start if all phases before it take their whole Duration
	quota       *quota          // nil unless it is open-ended
	over        <-chan struct{} // closed when the load stops, or when the quota ends the phase
}

// quota counts down this generator's messages of an open-ended phase.
type quota struct {
	total           int64
	unsent, pending atomic.Int64  // pending: without a result, sent or not
	settled         chan struct{} // closed when nothing is pending, in a generator
	end             context.CancelFunc
}

// layOutPhases lays out the phases. A plan with consumers gets a final drain phase if it has none, so that
// messages in flight do not count as lost.
func (e *engine) layOutPhases() {
	phases := e.plan.Phases
	if n := len(phases); len(e.plan.Consumers) > 0 && (n == 0 || !phases[n-1].Drain) {
		phases = append(phases[:n:n], workloads.Phase{Name: "drain", Duration: implicitDrain, Drain: true})
	}
	edges := []time.Duration{0}
	for i, p := range phases {
		span := phaseSpan{Phase: p, plannedFrom: edges[i], over: e.stopLoad}
		if p.OpenEnded() {
			over, end := context.WithCancel(context.Background())
			span.over, span.quota = over.Done(), &quota{total: int64(e.shardShare(int(p.Messages))), settled: make(chan struct{}), end: end}
			span.quota.unsent.Store(span.quota.total)
			span.quota.pending.Store(span.quota.total)
		}
		e.phases, edges = append(e.phases, span), append(edges, edges[i]+p.Duration)
	}
	e.edges.Store(&edges)
}

// from and to return when phase i begins and ends, as far as that is known.
func (e *engine) from(i int) time.Duration { return (*e.edges.Load())[i] }
func (e *engine) to(i int) time.Duration   { return e.from(i + 1) }

// phaseAt returns the phase that an intended time belongs to.
func (e *engine) phaseAt(at time.Duration) int {
	for i, end := range (*e.edges.Load())[1:] {
		if at < end {
			return i
		}
	}
	return max(0, len(e.phases)-1)
}

// awaitLayout waits for the open-ended phases before phase i, after which from(i) is final. It returns false if the
// run has stopped.
func (e *engine) awaitLayout(i int) bool {
	for k := range i {
		if p := &e.phases[k]; p.quota != nil {
			sleep(e.to(k)-e.elapsed(), p.over)
		}
	}
	return !isClosed(e.stopLoad)
}

// take returns how many of n messages may still be sent in the phase.
func (p *phaseSpan) take(n int) int {
	if p.quota == nil {
		return n
	}
	return int(max(0, min(int64(n), p.quota.unsent.Add(-int64(n))+int64(n))))
}

// settle records that n messages of phase i have a result, and ends the phase after the last one of its quota.
func (e *engine) settle(i, n int) {
	q := e.phases[i].quota
	if q == nil || q.pending.Add(-int64(n)) > 0 {
		return
	}
	if e.serves() {
		close(q.settled)
		return
	}
	e.endPhase(i, e.elapsed()+1)
}

// awaitQuota returns when this generator's messages of open-ended phase i have a result, or the phase is over.
func (e *engine) awaitQuota(i int) {
	if q := e.phases[i].quota; q.total > 0 {
		select {
		case <-q.settled:
		case <-time.After(e.to(i) - e.elapsed()):
		case <-e.stopLoad:
		}
	}
}

// endPhase ends open-ended phase i at a time of the run, unless it is over by then.
func (e *engine) endPhase(i int, end time.Duration) {
	edges := slices.Clone(*e.edges.Load())
	end = max(end, edges[i]+time.Millisecond) // results count in milliseconds
	if saved := edges[i+1] - end; saved > 0 && !isClosed(e.stopLoad) {
		for k := i + 1; k < len(edges); k++ {
			edges[k] -= saved
		}
		e.edges.Store(&edges)
		e.phases[i].quota.end()
	}
}

// estimateLength returns how long phase i will probably take. While an open-ended phase runs, that is extrapolated
// from its progress; before it has any, it is only the known part.
func (e *engine) estimateLength(i int, now time.Duration) time.Duration {
	p, length := &e.phases[i], e.to(i)-e.from(i)
	if p.quota == nil || now >= e.to(i) {
		return length
	}
	spent, done := max(0, now-e.from(i)), p.quota.total-p.quota.pending.Load()
	if done == 0 {
		return max(spent, p.KnownDuration())
	}
	return time.Duration(min(float64(length), float64(spent)*float64(p.quota.total)/float64(done)))
}
