// Package outage finds the times in which a broker did not serve the load, whatever caused them. docs/results.md
// has the definition, and the rules here carry its numbers.
//
// Generators condense their results into Marks, a few per broker and tick. Marks may be split, repeated and reordered
// without changing the result, so those of all stripes and generators are simply concatenated. The Detector replays
// them in the order of time. Nothing here reads a clock or takes a lock, and times count from the start of the run.
package outage

import (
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
	Delivered        // a first delivery to a steady group
	Failed           // any other failure of a send
	Unreachable      // a send had no connection, or lost it
	Stalled          // a generator did not run from First until At
	leftRoute
	joinedRoute
	lostMaster // between First and At
)

// Mark stands for the observations of one kind, broker and tick.
type Mark struct {
	Kind        Kind
	Broker      string
	At          time.Duration
	First, Last time.Duration // the earliest and the latest call of the sends; of deliveries, the intended times
}

// Log condenses observations into marks. Its zero value is empty. It does not allocate in the steady state.
type Log struct {
	marks  []Mark
	latest [][Stalled]int // by broker and kind: 1 + the index in marks, or 0
}

// AddResult records the result of a send; see Add.
func (l *Log) AddResult(index int, broker string, o driver.Outcome, request bool, called, at time.Duration) {
	kind := Failed
	switch o {
	case driver.NoReply: // the time until a reply depends on the consumers
		return
	case driver.Acked:
		if kind = Acked; request {
			called = at
		}
	case driver.Broken, driver.Unsent:
		kind = Unreachable
	}
	l.Add(index, broker, kind, called, at)
}

// Add records a result or a delivery. index is a small number that stands for the broker, whose name is retained.
func (l *Log) Add(index int, broker string, kind Kind, called, at time.Duration) {
	for len(l.latest) <= index {
		l.latest = append(l.latest, [Stalled]int{})
	}
	latest, at := &l.latest[index][kind], at/Tick*Tick
	if *latest == 0 || l.marks[*latest-1].At != at {
		l.marks = append(l.marks, Mark{kind, broker, at, called, called})
		*latest = len(l.marks)
	}
	m := &l.marks[*latest-1]
	m.First, m.Last = min(m.First, called), max(m.Last, called)
}

// Take appends the marks to out, and empties the log.
func (l *Log) Take(out []Mark) []Mark {
	out, l.marks = append(out, l.marks...), l.marks[:0]
	clear(l.latest)
	return out
}

// A generator calls Heartbeat.Beat every BeatInterval. It has stalled if it did not for longer than maxBeatGap.
const (
	BeatInterval = 50 * time.Millisecond
	maxBeatGap   = 200 * time.Millisecond
)

// Heartbeat logs the stalls of a process, during which its sends seem to wait for the broker.
type Heartbeat struct {
	Log
	last time.Duration
}

// Beat records that the process runs.
func (h *Heartbeat) Beat(now time.Duration) {
	if now-h.last > maxBeatGap {
		h.marks = append(h.marks, Mark{Kind: Stalled, First: h.last, At: now})
	}
	h.last = max(h.last, now)
}
