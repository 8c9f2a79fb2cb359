package outage

import (
	"slices"
	"strings"
	"time"

	"rmqbench/workloads/driver"
)

const (
	// minSendWait is the shortest wait for an acknowledgement that a SendLog reports.
	minSendWait = 100 * time.Millisecond
	// servedInterval is how often a client reports that it is being served.
	servedInterval = time.Second
	// keptAcks is the number of acknowledgements that a SendLog remembers. They are spaced so as to cover two timeouts.
	keptAcks = 64
)

// ClientID identifies a member by its subscriber and its number in its group, or a producer by its number in the ledger.
type ClientID struct{ Subscriber, Number int }

// noSubscriber is the Subscriber of a producer.
const noSubscriber = -1

// ClientKind says what a ClientMark has observed.
type ClientKind uint8

// The kinds of a ClientMark.
const (
	ClientServed ClientKind = iota // the client was last served at To
	SendsFailed                    // the sends that were called from From until Last have failed
	SendsWaited                    // those sends were acknowledged, but late
	MemberSilent                   // the member got nothing from From until To
)

// ClientMark is an observation of a single client. Unlike a Mark, it is made only in a run with faults, or in a drill.
type ClientMark struct {
	Kind     ClientKind
	Client   ClientID
	From, To time.Duration
	// Wait is the longest wait of the sends or, for a member, how long the message that ended the silence had been due.
	Wait time.Duration

	// The following fields describe sends. To is the first acknowledgement of a send that was called at or after Last, and
	// Resumed is the call of that send. If there is none yet, the mark is Open, and To is the latest failure.
	Last, Resumed time.Duration
	Open          bool
	// Acked is the latest call before From that was acknowledged. Each broker that the producer uses has acknowledged a call
	// between AckedByAll and From. Both may be too early by the spacing of keptAcks.
	Acked, AckedByAll time.Duration

	// IsUnusual says that a silence was much longer than the member's usual time between deliveries.
	IsUnusual bool
}

// completedAt returns the latest time of which a mark speaks. A send may end long after a later send was acknowledged.
func (m *ClientMark) completedAt() time.Duration {
	if m.Kind == SendsWaited {
		return max(m.To, m.From+m.Wait)
	}
	return m.To
}

// extend makes a mark of sends cover those of another mark as well.
func (m *ClientMark) extend(other ClientMark) {
	if other.From < m.From {
		m.From = other.From
		m.Acked = other.Acked
		m.AckedByAll = other.AckedByAll
	}

	// Of two marks with the same last send, a closed one is newer than an open one.
	if other.Last > m.Last || (other.Last == m.Last && m.Open) {
		m.Last = other.Last
		m.To = other.To
		m.Resumed = other.Resumed
		m.Open = other.Open
	}

	m.Wait = max(m.Wait, other.Wait)
}

// clientLog has the marks of one client that have not been taken yet.
type clientLog struct {
	client ClientID
	marks  []ClientMark

	servedAt, reportedAt time.Duration // when the client was last served, and the latest such time that a mark has
	nextReport           time.Duration
}

// take appends the marks to out, and empties the log. isLast says that there will be no further call.
func (l *clientLog) take(out []ClientMark, now time.Duration, isLast bool) []ClientMark {
	out = append(out, l.marks...)
	l.marks = l.marks[:0]

	if l.servedAt > l.reportedAt && (isLast || now >= l.nextReport) {
		out = append(out, ClientMark{Kind: ClientServed, Client: l.client, To: l.servedAt})
		l.reportedAt = l.servedAt
		l.nextReport = now + servedInterval
	}
	return out
}

// SendLog finds the sends of one producer that failed or waited, and when the producer was served again. A send that times
// out ends long after later sends have been acknowledged, so the log remembers a sample of the recent acknowledgements.
//
// A SendLog does not allocate in the steady state. It is not safe for concurrent use.
type SendLog struct {
	clientLog
	spacing time.Duration // between the calls in acks

	acks    [keptAcks]ack // a ring in the order of the calls, indexed by kept
	kept    int
	latest  ack // of the latest call that was acknowledged
	brokers []brokerAck
	failing ClientMark // if Open: the failures since latest
}

// ack is an acknowledgement. byAll is as ClientMark.AckedByAll.
type ack struct{ called, at, byAll time.Duration }

// brokerAck has the latest call that a broker has acknowledged.
type brokerAck struct {
	name   string
	called time.Duration
}

// NewSendLog returns the log of the producer that has a number in the ledger, and whose sends end within timeout.
func NewSendLog(producer int, timeout time.Duration) *SendLog {
	l := &SendLog{spacing: 2 * max(timeout, minLimit) / keptAcks, latest: ack{called: -never}}
	l.client = ClientID{noSubscriber, producer}
	return l
}

// AddResult records the result of a send that was called at one time of the run, and ended at another.
func (l *SendLog) AddResult(r *driver.Result, isRequest bool, called, at time.Duration) {
	switch r.Outcome {
	case driver.NoReply: // the time until a reply depends on the consumers
	case driver.Acked:
		l.addAck(r.Broker, called, at)
		if at-called >= minSendWait && !isRequest {
			l.addMark(l.newMark(SendsWaited, called, at))
		}
	default:
		l.addFailure(r.Broker, called, at)
	}
}

func (l *SendLog) addAck(broker string, called, at time.Duration) {
	b := l.brokerOf(broker)
	b.called = max(b.called, called)
	l.servedAt = at
	if called <= l.latest.called {
		return
	}

	l.latest.called = called
	l.latest.at = at
	if l.kept == 0 || called-l.acks[(l.kept-1)%keptAcks].called >= l.spacing {
		l.keepLatest()
	}

	if l.failing.Open && called >= l.failing.Last {
		l.failing.close(l.latest)
		l.addMark(l.failing)
	}
}

func (l *SendLog) keepLatest() {
	l.latest.byAll = l.latest.called
	for _, b := range l.brokers {
		l.latest.byAll = min(l.latest.byAll, b.called)
	}

	l.acks[l.kept%keptAcks] = l.latest
	l.kept++
}

func (l *SendLog) addFailure(broker string, called, at time.Duration) {
	if broker != "" { // a broker that has acknowledged nothing yet is in use all the same
		l.brokerOf(broker)
	}

	m := l.newMark(SendsFailed, called, at)
	if m.Open && l.failing.Open {
		m.extend(l.failing)
		m.To = at
	}
	if m.Open {
		l.failing = m
	}
	l.addMark(m)
}

func (l *SendLog) brokerOf(name string) *brokerAck {
	if i := slices.IndexFunc(l.brokers, func(b brokerAck) bool { return b.name == name }); i >= 0 {
		return &l.brokers[i]
	}

	l.brokers = append(l.brokers, brokerAck{strings.Clone(name), -never}) // the name may alias a frame
	return &l.brokers[len(l.brokers)-1]
}

// newMark returns the mark of one send, with the acknowledgements before and after its call.
func (l *SendLog) newMark(kind ClientKind, called, at time.Duration) ClientMark {
	m := ClientMark{Kind: kind, Client: l.client, From: called, Last: called, To: at, Wait: at - called, Open: true}
	if l.latest.called >= called {
		m.close(l.latest)
	}

	m.Acked = -never
	m.AckedByAll = -never
	for i := l.kept - 1; i >= max(0, l.kept-keptAcks); i-- {
		kept := l.acks[i%keptAcks]
		if kept.called < called {
			m.Acked = kept.called
			m.AckedByAll = kept.byAll
			break
		}
		m.close(kept)
	}

	return m
}

func (m *ClientMark) close(by ack) {
	m.To = by.at
	m.Resumed = by.called
	m.Open = false
}

// addMark adds a mark. The sends between two kept acknowledgements share one, which bounds the marks at any rate.
func (l *SendLog) addMark(m ClientMark) {
	for i := range slices.Backward(l.marks) {
		if other := &l.marks[i]; other.Kind == m.Kind && other.Acked == m.Acked {
			other.extend(m)
			return
		}
	}
	l.marks = append(l.marks, m)
}

// Take appends the marks since the last call to out. isLast says that there will be no further call.
func (l *SendLog) Take(out []ClientMark, now time.Duration, isLast bool) []ClientMark {
	return l.take(out, now, isLast)
}

// memberLog finds the times in which one member got nothing from any broker.
type memberLog struct {
	clientLog
	gaps   [historyTicks]time.Duration // a ring, indexed by served
	served int
}

// addServed records that the member got a message that had been due since a time, or was processing one.
func (l *memberLog) addServed(at, due time.Duration) {
	at = at / Tick * Tick
	if at <= l.servedAt {
		return
	}

	from := l.servedAt
	gap := at - from
	l.servedAt = at
	if from == 0 { // before its first delivery, a member may have had no queue
		return
	}

	if gap >= limitFactor*Tick {
		isUnusual := l.served > 0 && gap >= limitFactor*median(l.gaps, l.served)
		if isUnusual || gap >= minLimit {
			silence := ClientMark{Kind: MemberSilent, Client: l.client, From: from, To: at, Wait: max(0, at-due), IsUnusual: isUnusual}
			l.marks = append(l.marks, silence)
		}
	}

	l.gaps[l.served%historyTicks] = gap
	l.served++
}
