package search

import (
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// limiter is a token bucket, which is full at the start. With a burst of one message, it is a server of a fixed speed.
type limiter struct {
	rate, burst float64
	rejects     bool    // instead of queueing
	debt        float64 // when the bucket would be full again, in seconds
}

// admit returns when a message that arrives at a time is served, or false if it is rejected.
func (l *limiter) admit(at float64) (served float64, ok bool) {
	debt := max(l.debt, at) + 1/l.rate
	served = max(at, debt-l.burst/l.rate)
	if l.rejects && served > at {
		return at, false
	}

	l.debt = debt
	return served, true
}

// times is a sorted list, in seconds.
type times []float64

func (t *times) add(at float64) { *t = slices.Insert(*t, t.countUntil(at), at) }

func (t times) countUntil(at float64) int {
	return sort.Search(len(t), func(i int) bool { return t[i] > at })
}

// model is a Load with Poisson arrivals, brokers that take turns, and one consumer group.
type model struct {
	brokers   []*limiter
	consumer  *limiter                   // may be nil; it needs the messages in order, and so a single broker
	roundTrip float64                    // seconds
	stall     func(at float64) float64   // when a send that is served at a time gets its response; may be nil
	latency   func(rate float64) float64 // what Evaluate measures, in µs; may be nil
	lateFrom  float64                    // the rate from which the generator is late; 0: never
	stopAt    time.Duration              // 0: never
	// commitInterval makes the group a watched one, whose backlog is known only up to its last commit.
	commitInterval time.Duration
	filters        bool
	hangsAt        float64 // when the group stops consuming, in seconds; 0: never
	// members replace consumer. They get a share of the messages, and each message goes to a random one.
	members []*limiter
	share   float64
	timeout float64       // after which the client gives up a send, in seconds; 0: never
	delay   time.Duration // after which an acknowledged message is due
	isTimed bool          // messages are delivered only at whole seconds

	aborted    i18n.Message
	random     *rand.Rand
	now, rate  float64
	arrivals   int64
	phases     []string
	rates      map[string]float64 // by phase
	ended      []times            // by broker, like failed
	failed     []times
	acked      times
	consumed   times
	backlogs   history.Curve // that no reading has had yet
	longestLag float64       // the longest wait of a send or a delivery
}

func (m *model) Begin(phase string, rate float64) {
	m.phases = append(m.phases, phase)
	m.rates[phase] = rate
	m.rate = rate
}

func (m *model) Read(at time.Duration) (Reading, bool) {
	if m.ended == nil {
		m.ended = make([]times, len(m.brokers))
		m.failed = make([]times, len(m.brokers))
	}

	// The process has no memory, so the arrival that falls beyond this reading may be drawn again.
	for m.rate > 0 {
		m.now += m.random.ExpFloat64() / m.rate
		if m.now >= at.Seconds() {
			break
		}
		m.send()
	}
	m.now = at.Seconds()

	return m.newReading(at), m.stopAt == 0 || at < m.stopAt
}

func (m *model) send() {
	broker := int(m.arrivals) % len(m.brokers)
	m.arrivals++

	served, ok := m.brokers[broker].admit(m.now)
	if m.stall != nil {
		served = m.stall(served)
	}

	ended := served + m.roundTrip
	if m.timeout > 0 && ended > m.now+m.timeout {
		ended = m.now + m.timeout
		ok = false
	}

	m.ended[broker].add(ended)
	if !ok {
		m.failed[broker].add(ended)
		return
	}

	due := ended + m.delay.Seconds()
	consumed := due
	if m.isTimed {
		consumed = math.Ceil(due)
	}
	if m.consumer != nil {
		consumed, _ = m.consumer.admit(consumed)
	}
	if m.members != nil {
		if m.random.Float64() >= m.share {
			return
		}
		consumed, _ = m.members[m.random.IntN(len(m.members))].admit(consumed)
	}

	m.acked.add(due)
	if m.hangsAt > 0 && consumed > m.hangsAt {
		return
	}
	m.consumed.add(consumed)
	m.longestLag = max(m.longestLag, consumed-m.now)
}

func (m *model) newReading(at time.Duration) Reading {
	r := Reading{At: at, Arrivals: m.arrivals, ByBroker: map[string]SendResults{}}
	for i := range m.brokers {
		own := SendResults{Ended: int64(m.ended[i].countUntil(m.now)), Failed: int64(m.failed[i].countUntil(m.now))}
		r.ByBroker[string(rune('a'+i))] = own
		r.Sends.Ended += own.Ended
		r.Sends.Failed += own.Failed
	}

	due := m.acked.countUntil(m.now)
	m.backlogs = append(m.backlogs, history.Sample{At: at, Arrived: float64(due),
		Backlog: float64(due - m.consumed.countUntil(m.now))})

	r.Queues = []QueueUpdate{
		{States: history.Curve{{At: at, Arrived: float64(m.arrivals), Backlog: float64(m.arrivals - r.Sends.Ended)}}},
		{Group: "billing", Delay: m.delay, IsService: m.commitInterval > 0, Filters: m.filters},
	}
	if m.commitInterval == 0 || at%m.commitInterval == 0 {
		r.Queues[1].States = m.backlogs
		m.backlogs = nil
	}
	return r
}

func (m *model) Evaluate(phase string, t workloads.Threshold) results.Threshold {
	return results.Threshold{Expression: t.Text, Passed: t.Holds(m.latency(m.rates[phase]))}
}

func (m *model) Lateness(string) results.Latency {
	late := int64(0)
	if m.lateFrom > 0 && m.rate >= m.lateFrom {
		late = time.Second.Microseconds()
	}
	return results.Latency{P50: &late, P99: &late}
}

func (*model) Announce(results.SearchStep) {}

func (m *model) Abort(cause i18n.Message) { m.aborted = cause }
