package search

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// A search sees an application's service as up to two queues: the backlog of its watched group, and
// the requests that still wait for their results. Unlike the run's own groups, a service has handlers
// whose time is not known, and it may hang, or leave requests without a result.

const (
	// A service is overloaded if its backlog grows by minGrowth of the arrivals, which is the default margin
	// of a hold. clearGrowth, a second of waiting between two of Java's commits, needs no second look.
	minGrowth, clearGrowth = 0.03, 0.2
	// firstHandlerTime, half of the warm-up, is the longest time that handlers are thought to take until
	// keepsGrowing has shown more. A longer wait in the warm-up may already be an overload.
	firstHandlerTime = 1500 * time.Millisecond
	// serviceStride is how far above an estimate a service is overloaded again, so that the growth is clear.
	serviceStride = 0.35
	// strayShare is the share of a phase's messages that may wait for a retry, or get no result, in a
	// service that works. It allows one of the messages of the shortest warm-up.
	strayShare = 0.05
)

// stopIfHung stops the search if a service has stopped working. No lower rate would help it, and each
// step would add to its backlog.
func (s *stepper) stopIfHung() {
	for _, q := range s.monitor.queues {
		if !q.isService || !q.hasHung(s.loadBegan) {
			continue
		}

		waiting := i18n.Count(int64(q.latest().Backlog))
		if q.ofResults {
			s.abort(i18n.Coded("search.noResults",
				"consumer group %s gets no results from the service, and %s {request is|requests are} waiting", q.group, waiting))
		} else {
			s.abort(i18n.Coded("search.unprocessed",
				"consumer group %s hangs or fails, and has left %s {message|messages} unprocessed", q.group, waiting))
		}
	}
}

func (s *stepper) abort(cause i18n.Message) {
	if !s.isStopped {
		s.load.Abort(cause)
		s.isStopped = true
	}
}

// stallTimeout returns for how long a queue may stall before its messages count as stuck. For its first
// result, a service may have to load classes, look up a route and connect.
func (q *queue) stallTimeout() time.Duration {
	if last := q.latest(); q.ofResults && last.Backlog == last.Arrived {
		return 4 * stuckAfter
	}
	return stuckAfter
}

// mayBeStall reports whether an overload of something else than the service is to be tried again. The
// steps of a service are too slow to climb back from the low estimate that one stall of a broker gives.
func (s *stepper) mayBeStall(miss *results.Miss) bool {
	return miss != nil && miss.IsOverload() && !miss.OfService && s.monitor.hasService()
}

// checkAnswers follows the warm-up. If a service has left requests without a result even then, such
// requests would look like a growing backlog at any rate. Only its offsets can then show its limit.
func (s *stepper) checkAnswers() {
	isDropping := func(q *queue) bool { return q.ofResults && q.stuck > strayShare*q.latest().Arrived }

	for _, q := range s.monitor.queues {
		if isDropping(q) && !s.watchesServiceOf(q.group) {
			s.abort(i18n.Coded("search.unanswered", "%s of %s {request|requests} got no result in consumer group %s "+
				"even at the first rate; if that is intended, add the service's group under `watch`",
				i18n.Count(int64(q.stuck)), i18n.Count(int64(q.latest().Arrived)), q.group))
		}
	}
	s.monitor.queues = slices.DeleteFunc(s.monitor.queues, isDropping)
}

// watchesServiceOf reports whether a watched group consumes the requests whose results a group matches.
func (s *stepper) watchesServiceOf(group string) bool {
	return slices.ContainsFunc(s.plan.Consumers, func(c workloads.Consumer) bool {
		consumesRequests := func(w workloads.WatchedGroup) bool { return w.Topic == c.Match.Topic }
		return c.Name == group && slices.ContainsFunc(s.plan.Watched, consumesRequests)
	})
}

// keepsGrowing lets a step go on in which a service's waits are long, and reports whether that is an
// overload. A long wait alone is none: offsets hide the time of the handlers until a commit falls among
// running ones, and one slow message, a retry or a pause of the JVM holds them back.
func (s *stepper) keepsGrowing(period *busyPeriod, began time.Duration) bool {
	q := period.queue
	awaitState := func(at time.Duration) {
		if isKnown := func() bool { return q.latest().At >= at }; !isKnown() {
			s.readUntil(maxSilence, isKnown)
		}
	}

	// Until the handlers have filled, the backlog of a healthy service grows too.
	window := min(maxCalmWait, s.plan.Search.Hold/4) - 2*s.interval
	awaitState(began + window)
	from := q.latest().At

	awaitState(from + window)
	if q.growthSince(from) < clearGrowth {
		awaitState(from + 2*window)
	}
	if q.growthSince(from) > minGrowth {
		period.from = from
		period.to = q.latest().At
		return true
	}

	q.calmWait = maxCalmWait
	q.learnHandlerTime(from)
	return false
}

// growthSince returns the share of the arrivals since a time that has added to the backlog. It compares
// the lows of the two halves of that time, because whatever holds a service back briefly makes only peaks.
func (q *queue) growthSince(from time.Duration) float64 {
	states := q.states[q.states.IndexAt(from):]
	middle := len(states) / 2
	lowest := func(part history.Curve) float64 {
		return slices.MinFunc(part, func(a, b history.Sample) int { return cmp.Compare(a.Backlog, b.Backlog) }).Backlog
	}
	return (lowest(states[middle:]) - lowest(states[:middle+1])) / max(1, states[middle].Arrived-states[0].Arrived)
}

// learnHandlerTime is learnCalm up to the latest state, because a handler may outlast a step.
func (q *queue) learnHandlerTime(from time.Duration) { q.learnCalm(from, q.latest().At) }

// longestHandlerTime returns how long the slowest service takes when it keeps up, or 0 without one.
func (m *monitor) longestHandlerTime() (longest time.Duration) {
	for _, q := range m.queues {
		if q.isService {
			longest = max(longest, q.calmWait)
		}
	}
	return longest
}

func (m *monitor) hasService() bool {
	return slices.ContainsFunc(m.queues, func(q *queue) bool { return q.isService })
}

// explainByOverload replaces a threshold that a service has missed by the overload behind it, if there
// is one. The overload shows the limit at once, which a threshold does only after many slow steps.
func (s *stepper) explainByOverload(miss *results.Miss, began time.Duration) (*results.Miss, *busyPeriod) {
	if miss == nil || !miss.OfService {
		return miss, nil
	}

	for _, q := range slices.Backward(s.monitor.queues) { // results come last, and are more exact than offsets
		overload, period := q.describeOverload()
		if q.isService && q.growthSince(began) > minGrowth && s.keepsGrowing(period, began) {
			return overload, period
		}
	}
	return miss, nil
}
