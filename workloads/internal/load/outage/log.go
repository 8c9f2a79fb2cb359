// Package outage finds the times in which a broker did not serve the load, regardless of the cause.
// docs/internals/definitions.md has the definition, and the comments here use its rule numbers.
//
// Generators condense their results and deliveries into Marks, a few per broker and tick. Marks may be split,
// repeated and reordered without changing the result, so the marks of all stripes and generators are simply concatenated.
// The Detector replays the marks in time order. Nothing here reads a clock, and times count from the start of the run.
//
// In a run with faults and in a drill, each client also reports ClientMarks. From these, the Detector finds the Range of each
// fault: the outages of the individual clients.
package outage

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rmqbench/workloads/driver"
)

// Tick is the unit to which all times are rounded down.
const Tick = 10 * time.Millisecond

// Kind says what a Mark has observed. The marks of a tick are replayed in this order.
type Kind uint8

// The kinds of a Mark.
const (
	Acked       Kind = iota
	Delivered        // a subscriber received a message, or was processing one
	Failed           // any other failure of a send
	Unreachable      // a send had no connection, or lost it
	Stalled          // a generator did not run from First until At
	Awaited          // from First until At, a subscriber had not received a message that was acknowledged and due
	Held             // from First until At, a subscriber had no members, was paused, or had a member without an idle handler
	Rebalanced       // members joined or left a subscriber
	Rewound          // a subscriber's offsets were reset
	leftRoute
	joinedRoute
	disrupted // the broker lost its master between First and At, or a fault was injected
)

// Mark summarizes the observations of one kind, broker and tick.
type Mark struct {
	Kind        Kind
	Broker      string
	Subscriber  int // index of Detector.Subscribers, for the kinds that describe a subscriber
	At          time.Duration
	First, Last time.Duration // the earliest and the latest call time of the sends

	index int // replaces Broker within a Log
}

// Log condenses observations into marks. Its zero value is empty. It does not allocate in the steady state.
type Log struct {
	marks  []Mark
	latest [][Stalled]int // by broker and kind: 1 + the index in marks, or 0
}

// AddResult records the result of a send; see Add.
func (l *Log) AddResult(broker int, o driver.Outcome, request bool, called, at time.Duration) {
	kind := Failed
	switch o {
	case driver.NoReply: // the time until a reply depends on the consumers
		return
	case driver.Acked:
		kind = Acked
		if request { // the time until the reply is no wait for the broker
			called = at
		}
	case driver.Broken, driver.Unsent:
		kind = Unreachable
	}

	l.Add(broker, kind, called, at)
}

// Add records a result. Brokers are numbered from 0.
func (l *Log) Add(broker int, kind Kind, called, at time.Duration) {
	for len(l.latest) <= broker {
		l.latest = append(l.latest, [Stalled]int{})
	}

	latest := &l.latest[broker][kind]
	at = at / Tick * Tick
	isNewTick := *latest == 0 || l.marks[*latest-1].At != at
	if isNewTick {
		l.marks = append(l.marks, Mark{Kind: kind, At: at, First: called, Last: called, index: broker})
		*latest = len(l.marks)
	}

	m := &l.marks[*latest-1]
	m.First = min(m.First, called)
	m.Last = max(m.Last, called)
}

// Take appends the marks to out, and empties the log.
func (l *Log) Take(out []Mark, nameOf func(broker int) string) []Mark {
	for _, m := range l.marks {
		m.Broker = nameOf(m.index)
		out = append(out, m)
	}
	l.marks = l.marks[:0]
	clear(l.latest)
	return out
}

// Merge sorts marks in place, and joins the marks of the same tick, kind, subscriber and broker.
func Merge(marks []Mark) []Mark {
	compare := func(a, b Mark) int {
		return cmp.Or(
			cmp.Compare(a.At, b.At), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Subscriber, b.Subscriber),
			strings.Compare(a.Broker, b.Broker),
		)
	}

	slices.SortFunc(marks, compare)
	out := marks[:0]
	for _, m := range marks {
		if len(out) == 0 || compare(out[len(out)-1], m) != 0 {
			out = append(out, m)
		}
		sum := &out[len(out)-1]
		sum.First = min(sum.First, m.First)
		sum.Last = max(sum.Last, m.Last)
	}

	return out
}

// A generator calls Heartbeat.Beat every BeatInterval. A gap of more than maxBeatGap between two calls counts as a stall.
const (
	BeatInterval = 50 * time.Millisecond
	maxBeatGap   = 200 * time.Millisecond
)

// Heartbeat logs the stalls of a process, during which sends would wrongly appear to wait for the broker.
type Heartbeat struct {
	Stalls []Mark
	last   time.Duration
}

// Beat records that the process runs.
func (h *Heartbeat) Beat(now time.Duration) {
	if now-h.last > maxBeatGap {
		h.Stalls = append(h.Stalls, Mark{Kind: Stalled, First: h.last, At: now})
	}
	h.last = max(h.last, now)
}

// AddSilence records that the process in which the clients run has shown no sign of life for some time before now.
func (h *Heartbeat) AddSilence(now, silence time.Duration) {
	if silence > maxBeatGap && now > 0 {
		h.Stalls = append(h.Stalls, Mark{Kind: Stalled, First: max(0, now-silence), At: now})
	}
}
