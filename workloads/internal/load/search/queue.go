package search

import (
	"math"
	"slices"
	"time"

	"rmqbench/workloads/internal/analysis/backlog"
	"rmqbench/workloads/internal/history"
)

const (
	// A queue is busy if its messages wait busyWait longer than when it was calm.
	busyWait = 50 * time.Millisecond
	// maxCalmWait bounds what a queue is thought to need without an overload, in case even the warm-up was one.
	maxCalmWait = 5 * time.Second
	// timerPrecision is by how much a healthy broker may deliver a delayed message late (Java: timerPrecisionMs).
	timerPrecision = time.Second

	// A queue that does not get shorter for stuckAfter never will. One that is nearly empty is given only lingerTime.
	stuckAfter = 5 * time.Second
	lingerTime = 300 * time.Millisecond

	// maxHistory bounds the states and readings that are kept. Half of it covers five minutes, which no busy period lasts.
	maxHistory = 6000
)

// queue is the recent history of the messages that wait for a consumer group or, if group is empty, for the responses to their
// sends. It is judged by waits, and not by its length, because waits do not depend on the rate.
type queue struct {
	group  string
	delay  time.Duration // as in QueueUpdate
	states history.Curve // in the order of time; never empty

	isService, filters, ofResults bool // as in QueueUpdate

	calmWait time.Duration // the longest wait of the calmest step
	stuck    float64       // messages that stay however long the run pauses, such as lost ones
}

func newQueue(of QueueUpdate) *queue {
	calmWait := maxCalmWait
	if of.IsService {
		calmWait = firstHandlerTime
	}

	return &queue{
		group:     of.Group,
		delay:     of.Delay,
		isService: of.IsService,
		filters:   of.Filters || of.OfResults, // a service need not answer every request
		ofResults: of.OfResults,
		states:    history.Curve{{}},
		calmWait:  calmWait,
	}
}

func (q *queue) add(state history.Sample) {
	if state.At > q.latest().At {
		q.states = appendBounded(q.states, state)
		q.stuck = min(q.stuck, state.Backlog)
	}
}

func appendBounded[T any](all []T, next T) []T {
	if len(all) == maxHistory {
		all = slices.Delete(all, 0, maxHistory/2)
	}
	return append(all, next)
}

func (q *queue) latest() history.Sample { return q.states[len(q.states)-1] }

// countOverdue is history.Curve.Overdue without the messages that are stuck.
func (q *queue) countOverdue(state history.Sample, wait time.Duration) float64 {
	return q.states.Overdue(state, wait) - q.stuck
}

func (q *queue) isBusy(state history.Sample) bool {
	return q.countOverdue(state, q.calmWait+busyWait) > 0
}

// learnCalm takes the longest wait of a time without an overload. Where messages are served in rounds, as with a linger time,
// a single moment may have a far shorter one.
func (q *queue) learnCalm(from, to time.Duration) {
	states := q.states[q.states.IndexAt(from) : q.states.IndexAt(to)+1]

	var shortest time.Duration
	if q.delay > 0 {
		shortest = timerPrecision
	}

	// A wait as long as the whole time shows only that none of its messages has been served yet.
	for wait := shortest; wait < min(q.calmWait, shortest+to-from-busyWait); wait += busyWait / 5 {
		hasLongerWait := func(state history.Sample) bool { return q.countOverdue(state, wait) > 0 }
		if !slices.ContainsFunc(states, hasLongerWait) {
			q.calmWait = wait
			return
		}
	}
}

// isOverloaded reports whether the queue is overloaded in a step that began at a time.
func (q *queue) isOverloaded(began time.Duration) bool {
	return backlog.IsOverloaded(q.states, began, q.calmWait, q.stuck)
}

// findBusyPeriod returns the first and the last state of the busy period around two times.
func (q *queue) findBusyPeriod(early, late time.Duration) (first, last history.Sample) {
	middle := q.states.IndexAt(late)

	// Near the ends of a service's period, some of its threads are idle while others have slow messages.
	from := q.states.IndexAt(early)
	for !q.isService && from > 0 && q.isBusy(q.states[from-1]) {
		from--
	}

	to := middle
	for to+1 < len(q.states) && q.states[to+1].Backlog >= q.states[from].Backlog {
		to++
	}

	// Messages that are stuck would prolong the period by the time that the search has waited for them.
	for to > middle && q.states[to-1].Backlog <= q.states[to].Backlog {
		to--
	}
	return q.states[from], q.states[to]
}

// hasSettled reports whether the queue has emptied, or has stopped getting shorter, since a time.
func (q *queue) hasSettled(since time.Duration) bool {
	state := q.latest()

	stallTimeout := q.stallTimeout()
	if !q.isBusy(state) && state.At-since > q.calmWait {
		stallTimeout = lingerTime // only the messages of others are in transit
	}

	isEmpty := state.Backlog <= q.stuck
	return state.At >= since+q.delay && (isEmpty || state.At-q.lastChange(since) >= stallTimeout)
}

// lastChange returns when the queue last reached a new peak since a time, or a new low after that peak. A queue at the end of a
// chain goes on growing for a while after the arrivals have stopped.
func (q *queue) lastChange(since time.Duration) time.Duration {
	lowest, highest := 0.0, math.Inf(-1)
	changed := since
	for _, state := range q.states[q.states.IndexAt(since):] {
		if state.Backlog > highest || state.Backlog < lowest {
			highest = max(highest, state.Backlog)
			lowest = state.Backlog
			changed = max(changed, state.At)
		}
	}
	return changed
}

// hasHung reports whether messages have waited for stuckAfter, and none was served. loadBegan is when the
// latest phase with arrivals began.
func (q *queue) hasHung(loadBegan time.Duration) bool {
	last := q.latest()
	if q.filters && last.At-loadBegan < q.stallTimeout() {
		return false
	}

	first := q.states[q.states.IndexAt(last.At-stuckAfter)]
	strays := q.stuck + strayShare*(last.Arrived-q.states.ArrivedBy(loadBegan))
	hasWaited := first.Backlog >= q.stuck+1 && last.Backlog > strays && first.At < last.At
	if q.filters { // the last messages may be unwanted, but not all of a phase
		first = q.states[q.states.IndexAt(loadBegan)]
	}

	served := (last.Arrived - last.Backlog) - (first.Arrived - first.Backlog)
	return hasWaited && math.Round(served) == 0
}

// ignoreStuck makes later steps disregard the messages that have not left in a pause that began at a time.
func (q *queue) ignoreStuck(since time.Duration) {
	if state := q.latest(); state.At-q.lastChange(since) >= stuckAfter {
		q.stuck = state.Backlog
	}
}
