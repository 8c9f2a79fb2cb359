package search

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// Reading is the state of a run at a time. Its counts are messages since the start.
type Reading struct {
	At       time.Duration
	Arrivals int64                  // that have come due, without those that the steps of chains publish
	Sends    SendResults            // of all brokers
	ByBroker map[string]SendResults // without the sends whose broker is not known
	Faults   int                    // that have been injected
	Queues   []QueueUpdate          // of the same queues in every reading
}

// SendResults counts the sends that have ended, and the failed ones among them.
type SendResults struct{ Ended, Failed int64 }

func (r SendResults) minus(earlier SendResults) SendResults {
	return SendResults{Ended: r.Ended - earlier.Ended, Failed: r.Failed - earlier.Failed}
}

func (r SendResults) failedShare() float64 { return float64(r.Failed) / float64(max(1, r.Ended)) }

// QueueUpdate has the states that have become known since the last reading, of the backlog of a consumer group or, if Group is
// empty, of the pending sends. Those of a watched group come several at once, and some seconds late.
type QueueUpdate struct {
	Group  string
	Delay  time.Duration // after which a message that has arrived reaches the queue
	States history.Curve

	IsService bool // the group is of an application that gets the run's messages, and not a neighbor
	Filters   bool // its offsets may stay behind the messages that it does not want
	// OfResults says that the queue has the requests whose results the group has not received yet.
	OfResults bool
}

const (
	minFailures = 5
	// maxSilence is the longest time that the offsets of a watched group may show nothing new.
	maxSilence = time.Minute
)

// monitor keeps the recent readings of a run, and finds overloads in them.
type monitor struct {
	readings       []Reading // never empty
	all            []*queue  // as in a Reading
	queues         []*queue  // those that decide a step
	maxFailedShare float64
}

// newMonitor returns a monitor for a plan that allows a share of its sends to fail.
func newMonitor(allowedErrorRate float64) *monitor {
	return &monitor{readings: []Reading{{}}, maxFailedShare: 2 * allowedErrorRate}
}

func (m *monitor) add(r Reading) {
	m.readings = appendBounded(m.readings, r)
	for i, update := range r.Queues {
		if i == len(m.all) {
			m.all = append(m.all, newQueue(update))
			m.queues = append(m.queues, m.all[i])
		}
		for _, state := range update.States {
			m.all[i].add(state)
		}
	}
}

func (m *monitor) latest() Reading { return m.readings[len(m.readings)-1] }

// readingAt returns the first reading from a time on, or else the latest.
func (m *monitor) readingAt(at time.Duration) Reading {
	return m.readings[sort.Search(len(m.readings)-1, func(i int) bool { return m.readings[i].At >= at })]
}

// leastKnown returns the queue whose latest state is the oldest.
func (m *monitor) leastKnown() *queue {
	return slices.MinFunc(m.queues, func(a, b *queue) int { return cmp.Compare(a.latest().At, b.latest().At) })
}

// busyPeriod is a time in which something worked at its limit.
type busyPeriod struct {
	queue    *queue        // nil if sends were rejected
	from, to time.Duration // for a queue, these are times within the period, and measure finds its ends
}

// findGrowingQueue returns the first queue that is overloaded in a step that began at a time, or nil.
func (m *monitor) findGrowingQueue(began time.Duration) (*results.Miss, *busyPeriod) {
	for _, q := range m.queues {
		if q.isOverloaded(began) {
			return q.describeOverload()
		}
	}
	return nil, nil
}

// describeOverload returns the miss and the busy period of a queue that is overloaded now.
func (q *queue) describeOverload() (*results.Miss, *busyPeriod) {
	miss := &results.Miss{Kind: results.MissBacklog, Group: q.group, OfService: q.isService, OfResults: q.ofResults}
	if q.group == "" {
		miss.Kind = results.MissPendingSends
	}
	return miss, &busyPeriod{queue: q, from: q.latest().At, to: q.latest().At}
}

// resultsSince returns the results of the sends that have ended since a time.
func (m *monitor) resultsSince(at time.Duration) SendResults {
	return m.latest().Sends.minus(m.readingAt(at).Sends)
}

// areSendsFailing reports whether far more sends fail than the plan allows, in a step that began at a time.
func (m *monitor) areSendsFailing(began time.Duration) bool {
	recent := m.resultsSince(max(began, m.latest().At-rejectionWindow))
	return recent.Failed >= minFailures && recent.failedShare() > m.maxFailedShare
}

// measure returns the rate of arrivals that could be served in a busy period, and the length of that period. It must be called
// after the queues have emptied.
//
// A queue is as long at the end of its busy period as at the start, so it has served exactly what has arrived in between. That
// holds whichever part of the arrivals it gets, and also if only one broker or one member was busy.
func (m *monitor) measure(period *busyPeriod) (throughput float64, length time.Duration) {
	from, to := period.from, period.to
	servedShare := 1.0
	if period.queue != nil {
		first, last := period.queue.findBusyPeriod(period.from, period.to)
		from = first.At - period.queue.delay
		to = last.At - period.queue.delay
		servedShare -= (last.Backlog - first.Backlog) / max(1, last.Arrived-first.Arrived)
	}

	first := m.readingAt(from)
	last := m.readingAt(to)
	if last.At == first.At {
		return 0, 0
	}

	// The broker that fails the largest share of its sends is the first to reach its limit.
	failedShare := last.Sends.minus(first.Sends).failedShare()
	for broker, sends := range last.ByBroker {
		if own := sends.minus(first.ByBroker[broker]); own.Failed >= minFailures {
			failedShare = max(failedShare, own.failedShare())
		}
	}

	offered := results.PerSecond(last.Arrivals-first.Arrivals, last.At-first.At)
	return max(0, offered*servedShare*(1-failedShare)), last.At - first.At
}

// learnCalm takes the waits of a time without an overload.
func (m *monitor) learnCalm(from, to time.Duration) {
	for _, q := range m.queues {
		if q.isService {
			q.learnHandlerTime(from)
		} else {
			q.learnCalm(from, to)
		}
	}
}

// hasSettled reports whether every queue has emptied, or has stopped getting shorter, since a time.
func (m *monitor) hasSettled(since time.Duration) bool {
	return !slices.ContainsFunc(m.queues, func(q *queue) bool { return !q.hasSettled(since) })
}

// ignoreStuck makes later steps disregard the messages that have not left their queues in a pause that began at a time.
func (m *monitor) ignoreStuck(since time.Duration) {
	for _, q := range m.queues {
		q.ignoreStuck(since)
	}
}
