package paths

import (
	"strings"
	"sync"
	"time"

	"rmqbench/workloads/internal/history"
)

// maxRetryWait bounds how long a failed message blocks its queue, because the queue may be reassigned
// before the retry. It is the longest suspension that Java's orderly consumer accepts.
const maxRetryWait = 30 * time.Second

// Member records when the handlers of one member could not take a message. It is safe for concurrent use.
type Member struct {
	threads   int
	isOrderly bool

	mu     sync.Mutex
	queues map[history.Path]*queueWork
	spans  []history.Span // that Take has not returned

	working           int
	changed, lastTake time.Duration
	busy              time.Duration // for how long all handlers have worked since lastTake
	saturation        history.Span  // the latest
}

// queueWork is what an orderly member does with a queue.
type queueWork struct {
	working      int // a proxy lets several keys of a queue be processed at once
	blockedSince time.Duration
	blockedUntil time.Duration // history.Never while a handler works, and 0 if the queue is not blocked
	isReported   bool
}

// NewMember returns the recorder of the member with a number in its group.
func NewMember(subscriber, number, threads int, isOrderly bool) *Member {
	return &Member{
		threads:    threads,
		isOrderly:  isOrderly,
		queues:     map[history.Path]*queueWork{},
		saturation: history.Span{State: history.Saturated, Path: history.Path{Consumes: true, Client: subscriber}, Member: number},
	}
}

// BeginWork records that a handler has taken a message of a queue.
func (m *Member) BeginWork(broker string, queue int32, at time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.advance(at)
	m.working++

	path := m.pathOf(broker, queue)
	work := m.queues[path]
	if work == nil {
		path.Broker = strings.Clone(broker) // the name may alias a frame
		work = new(queueWork)
		m.queues[path] = work
		m.addSpan(history.Assigned, path, at, at)
	}
	if !m.isOrderly {
		return
	}

	if work.blockedUntil == 0 {
		work.blockedSince = at
	}
	work.working++
	work.blockedUntil = history.Never
}

// EndWork records that the handler has returned. awaitsRetry says that the message will come again.
func (m *Member) EndWork(broker string, queue int32, at time.Duration, awaitsRetry bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.advance(at)
	m.working--
	if !m.isOrderly {
		return
	}

	path := m.pathOf(broker, queue)
	work := m.queues[path]
	work.working--
	switch {
	case work.working > 0:
	case awaitsRetry:
		work.blockedUntil = at + maxRetryWait
	default:
		m.unblock(path, work, at)
	}
}

func (m *Member) pathOf(broker string, queue int32) history.Path {
	return history.Path{Consumes: true, Client: m.saturation.Client, Broker: broker, Queue: queue}
}

func (m *Member) addSpan(state history.State, path history.Path, from, to time.Duration) {
	m.spans = append(m.spans, history.Span{State: state, Path: path, Member: m.saturation.Member, From: from, To: to})
}

func (m *Member) unblock(path history.Path, work *queueWork, at time.Duration) {
	if work.isReported || at-work.blockedSince >= history.Resolution {
		path.Broker = strings.Clone(path.Broker)
		m.addSpan(history.Blocked, path, work.blockedSince, at)
	}
	*work = queueWork{working: work.working}
}

// advance adds the time since the last change to m.busy, if all handlers worked in it.
func (m *Member) advance(to time.Duration) {
	if m.working >= m.threads {
		m.busy += max(0, to-m.changed)
	}
	m.changed = max(m.changed, to)
}

// Take appends the spans that have changed to out. hasLeft ends all spans.
func (m *Member) Take(out []history.Span, now time.Duration, hasLeft bool) []history.Span {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.advance(now)
	isSaturated := !hasLeft && m.busy > 0 && history.AreSaturated(m.busy.Seconds(), (now-m.lastTake).Seconds())
	if wasSaturated := m.saturation.To == history.Never; isSaturated != wasSaturated {
		m.saturation.To = m.lastTake + m.busy
		if isSaturated {
			m.saturation.From = m.lastTake
			m.saturation.To = history.Never
		}
		m.spans = append(m.spans, m.saturation)
	}
	m.lastTake = now
	m.busy = 0

	if m.isOrderly {
		m.reportBlocked(now, hasLeft)
	}

	out = append(out, m.spans...)
	m.spans = m.spans[:0]
	return out
}

func (m *Member) reportBlocked(now time.Duration, hasLeft bool) {
	for path, work := range m.queues {
		switch {
		case work.blockedUntil == 0:
		case hasLeft || now >= work.blockedUntil:
			m.unblock(path, work, now)
		case !work.isReported && now-work.blockedSince >= history.Resolution:
			work.isReported = true
			m.addSpan(history.Blocked, path, work.blockedSince, history.Never)
		}
	}
}
