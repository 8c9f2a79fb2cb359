package collect

import (
	"cmp"
	"reflect"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
)

// LiveLog has what the next interval reports besides its measurements: new events, and the state of the nodes.
type LiveLog struct {
	mu              sync.Mutex
	events          []results.LiveEvent
	faults          []*LiveFault // the faults that are being watched
	nodes, reported []results.NodeState
}

// LiveFault is a fault that is being watched.
type LiveFault struct {
	Action, Node string
	undone       bool
}

func (l *LiveLog) addEvent(ev results.LiveEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, ev)
}

// AddObserved adds events that the plan did not prescribe, with the action of the latest fault that is being watched.
func (l *LiveLog) AddObserved(events ...results.LiveEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ev := range events {
		if n := len(l.faults); n > 0 {
			ev.Action = l.faults[n-1].Action
		}
		l.events = append(l.events, ev)
	}
}

// AddLeader reports that the probes of a fault have found a new controller leader.
func (l *LiveLog) AddLeader(node string, at time.Duration) {
	l.AddObserved(results.LiveEvent{
		AtMillis: at.Milliseconds(),
		Kind:     results.LiveElected,
		Subject:  node,
		Message:  i18n.Coded("live.leader", "%s is the new controller leader", node),
	})
}

// BeginFault reports a fault, which labels what is observed until EndFault.
func (l *LiveLog) BeginFault(f *LiveFault, role string, at time.Duration) {
	text := i18n.Coded("live.fault", "fault injected: %s %s", i18n.Term(f.Action), i18n.Term(f.Node))
	if role != "" {
		text = i18n.Coded("live.faultOfRole", "fault injected: %s %s (%s)", i18n.Term(f.Action), f.Node, i18n.Term(role))
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.faults = append(l.faults, f)
	l.events = append(l.events,
		results.LiveEvent{AtMillis: at.Milliseconds(), Kind: results.LiveFault, Action: f.Action, Subject: f.Node, Message: text})
}

// UndoFault announces that the node of a fault is back.
func (l *LiveLog) UndoFault(f *LiveFault, at time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	f.undone = true
	text := i18n.Coded("live.undone", "fault undone: %s is back after %s", f.Node, i18n.Term(f.Action))
	if faults.SelectsAll(f.Node) {
		text = i18n.Coded("fault.allRecovered", "%s are back", i18n.Term(f.Node))
	}

	l.events = append(l.events, results.LiveEvent{
		AtMillis: at.Milliseconds(),
		Kind:     results.LiveUndone,
		Action:   f.Action,
		Subject:  f.Node,
		Message:  text,
	})
}

// EndFault says that the run no longer watches the effects of a fault.
func (l *LiveLog) EndFault(f *LiveFault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = slices.DeleteFunc(l.faults, func(other *LiveFault) bool { return other == f })
}

// MarkDown records that a node has died, because the run ends before the next poll.
func (l *LiveLog) MarkDown(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.nodes, func(n results.NodeState) bool { return n.Name == name }); i >= 0 {
		l.nodes = slices.Clone(l.nodes) // the NodeWatcher may be reading them
		l.nodes[i].Up = new(false)
		l.nodes[i].Role = ""
	}
}

// Take returns the events since the last call in the order of time, and the nodes if their state has changed.
func (l *LiveLog) Take() (events []results.LiveEvent, nodes []results.NodeState) {
	l.mu.Lock()
	defer l.mu.Unlock()

	events = l.events
	nodes = slices.Clone(l.nodes)
	l.events = nil

	for _, f := range l.faults {
		if i := slices.IndexFunc(nodes, func(n results.NodeState) bool { return n.Name == f.Node }); i >= 0 && !f.undone {
			nodes[i].Fault = f.Action
		}
	}

	slices.SortStableFunc(events, func(a, b results.LiveEvent) int { return cmp.Compare(a.AtMillis, b.AtMillis) })
	if reflect.DeepEqual(nodes, l.reported) {
		return events, nil
	}

	l.reported = nodes
	return events, nodes
}

// SetNodes replaces the state of the nodes.
func (l *LiveLog) SetNodes(nodes []results.NodeState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes = nodes
}

// IsFaultWatched reports whether any fault is between BeginFault and EndFault.
func (l *LiveLog) IsFaultWatched() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.faults) > 0
}

// HasFaultOn reports whether a fault of a node is being watched.
func (l *LiveLog) HasFaultOn(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.faults, func(f *LiveFault) bool { return f.Node == node || faults.SelectsAll(f.Node) })
}
