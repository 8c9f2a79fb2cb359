package collect

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
)

// EventLog runs the events of a run and records their results. It is safe for concurrent use.
type EventLog struct {
	clock  *clock.Run
	live   *LiveLog
	record func(history.Event)

	running sync.WaitGroup // the events, and what they have left to do in the background
	done    atomic.Bool    // all events of the plan are over
	holds   atomic.Int32   // see HoldDrain

	mu     sync.Mutex
	events []results.Event // in the order of time
}

// NewEventLog returns a log that passes the steps of consumer groups on to record.
func NewEventLog(clk *clock.Run, live *LiveLog, record func(history.Event)) *EventLog {
	return &EventLog{clock: clk, live: live, record: record}
}

// Go runs a part of an event in the background. Finish waits for it.
func (l *EventLog) Go(f func()) { l.running.Go(f) }

// Finish waits for all events. It must be called after the last event of the plan has been started, or left to Go.
func (l *EventLog) Finish() {
	l.running.Wait()
	l.done.Store(true)
}

// IsFinished reports whether all events of the plan are over.
func (l *EventLog) IsFinished() bool { return l.done.Load() }

// HoldDrain keeps the drain's time from running out until release is called. The caller must end by itself.
func (l *EventLog) HoldDrain() (release func()) {
	l.holds.Add(1)
	return func() { l.holds.Add(-1) }
}

// HoldsDrain reports whether a call of HoldDrain has not been released.
func (l *EventLog) HoldsDrain() bool { return l.holds.Load() > 0 }

// StartEvent runs do in the background and records its result.
func (l *EventLog) StartEvent(at time.Duration, ev results.Event, do func() (i18n.Message, error)) {
	l.running.Go(func() { l.RunEvent(at, ev, do) })
}

// RunEvent runs do and records its result.
func (l *EventLog) RunEvent(at time.Duration, ev results.Event, do func() (i18n.Message, error)) {
	ev.AtMillis = at.Milliseconds()
	l.RecordStep(ev, at, history.Never)
	text, err := do()
	l.RecordStep(ev, at, l.clock.Elapsed())

	ev.TookMillis = max(0, l.clock.Elapsed()-at).Milliseconds() // a fault is prepared before it is due
	if err != nil {
		ev.Failed = true
		text = i18n.MessageOf(err)
	}

	ev.Result = text
	l.AddEvent(ev)

	switch {
	case ev.Failed && l.clock.IsStopped(): // the event was only interrupted by the end of the run
	case ev.Failed, ev.What == "members": // churn is too frequent to announce, and a fault announces its own steps
		l.AnnounceEvent(ev, text)
	case ev.Rewind != nil:
		l.AnnounceEvent(ev, describeReplay(ev.Rewind))
	}
}

// RecordStep adds an event of a group to the history. A fault records itself, because only it knows its node.
func (l *EventLog) RecordStep(ev results.Event, from, to time.Duration) {
	if ev.Group != "" {
		l.record(history.Event{Kind: history.GroupStep, Action: ev.What, Subject: ev.Group, NotBefore: from, From: from, To: to})
	}
}

// AddEvent records an event that is over.
func (l *EventLog) AddEvent(ev results.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, ev)
	slices.SortStableFunc(l.events, func(a, b results.Event) int { return int(a.AtMillis - b.AtMillis) })
}

// AddObservedInGroup records and announces an event in a consumer group that the workload has not caused.
func (l *EventLog) AddObservedInGroup(ev results.Event) {
	l.AddEvent(ev)
	l.live.addEvent(results.LiveEvent{
		AtMillis: ev.AtMillis,
		Kind:     results.LiveAction,
		Action:   ev.What,
		Subject:  ev.Group,
		Message:  i18n.Sprintf("group %s: %s", ev.Group, ev.Result),
	})
}

// AnnounceStep reports a step of an event, in a sentence that names its own subject.
func (l *EventLog) AnnounceStep(ev results.Event, text i18n.Message) {
	l.live.addEvent(results.LiveEvent{
		AtMillis: l.clock.Elapsed().Milliseconds(),
		Kind:     results.LiveAction,
		Action:   ev.What,
		Subject:  ev.Target,
		Message:  text,
	})
}

// AnnounceEvent reports what an event of the workload has done.
func (l *EventLog) AnnounceEvent(ev results.Event, text i18n.Message) {
	live := results.LiveEvent{
		AtMillis: l.clock.Elapsed().Milliseconds(),
		Kind:     results.LiveAction,
		Action:   ev.What,
		Subject:  ev.Group + ev.Target,
	}

	subject := i18n.Message{Text: ev.Group}
	if ev.Target != "" {
		subject = i18n.Term(ev.Target)
	}

	live.Message = i18n.Coded("live.action", "%s %s: %s", i18n.Term(ev.What), subject, text)
	if ev.Failed {
		live.Kind = results.LiveFailed
		live.Message = i18n.Coded("live.failed", "%s %s failed: %s", i18n.Term(ev.What), subject, text)
	}

	l.live.addEvent(live)
}

// Results returns the events for the record of the run. Call it once, when all events are over.
func (l *EventLog) Results() []results.Event {
	l.mu.Lock()
	defer l.mu.Unlock()

	for i := range l.events {
		ev := &l.events[i]
		if ev.Rewind != nil && !ev.Failed {
			ev.Result = ev.Result.And(describeReplay(ev.Rewind))
		}
	}

	return append([]results.Event{}, l.events...)
}

func describeReplay(r *results.Rewind) i18n.Message {
	if r.FirstMillis < 0 {
		return i18n.Coded("rewind.replayed", "%d of %d {message|messages} {1,2:was|were} replayed", r.Replayed, r.Expected)
	}
	return i18n.Coded("rewind.replayedAfter", "%d of %d {message|messages} {1,2:was|were} replayed, the first after %s",
		r.Replayed, r.Expected, time.Duration(r.FirstMillis)*time.Millisecond)
}
