package load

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

// liveLog has what the next interval reports besides its measurements: new events, and the state of the nodes.
type liveLog struct {
	mu              sync.Mutex
	events          []results.LiveEvent
	faults          []*liveFault // the faults that are being watched
	nodes, reported []results.NodeState
}

// liveFault is a fault that is being watched.
type liveFault struct {
	action, node string
	undone       bool
}

func (l *liveLog) addEvent(ev results.LiveEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, ev)
}

// addObserved adds events that the plan did not prescribe, with the action of the latest fault that is being watched.
func (l *liveLog) addObserved(events ...results.LiveEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ev := range events {
		if n := len(l.faults); n > 0 {
			ev.Action = l.faults[n-1].action
		}
		l.events = append(l.events, ev)
	}
}

// addLeader reports that the probes of a fault have found a new controller leader.
func (l *liveLog) addLeader(node string, at time.Duration) {
	l.addObserved(results.LiveEvent{
		AtMillis: at.Milliseconds(),
		Kind:     results.LiveElected,
		Subject:  node,
		Message:  i18n.Coded("live.leader", "%s is the new controller leader", node),
	})
}

// beginFault reports a fault, which labels what is observed until endFault.
func (l *liveLog) beginFault(f *liveFault, role string, at time.Duration) {
	text := i18n.Coded("live.fault", "fault injected: %s %s", i18n.Term(f.action), i18n.Term(f.node))
	if role != "" {
		text = i18n.Coded("live.faultOfRole", "fault injected: %s %s (%s)", i18n.Term(f.action), f.node, i18n.Term(role))
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.faults = append(l.faults, f)
	l.events = append(l.events,
		results.LiveEvent{AtMillis: at.Milliseconds(), Kind: results.LiveFault, Action: f.action, Subject: f.node, Message: text})
}

func (l *liveLog) undoFault(f *liveFault, at time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	f.undone = true
	text := i18n.Coded("live.undone", "fault undone: %s is back after %s", f.node, i18n.Term(f.action))
	if faults.SelectsAll(f.node) {
		text = i18n.Coded("fault.allRecovered", "%s are back", i18n.Term(f.node))
	}

	l.events = append(l.events, results.LiveEvent{
		AtMillis: at.Milliseconds(),
		Kind:     results.LiveUndone,
		Action:   f.action,
		Subject:  f.node,
		Message:  text,
	})
}

func (l *liveLog) endFault(f *liveFault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = slices.DeleteFunc(l.faults, func(other *liveFault) bool { return other == f })
}

// markDown records that a node has died, because the run ends before the next poll.
func (l *liveLog) markDown(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.nodes, func(n results.NodeState) bool { return n.Name == name }); i >= 0 {
		l.nodes = slices.Clone(l.nodes) // the nodeWatcher may be reading them
		l.nodes[i].Up = new(false)
		l.nodes[i].Role = ""
	}
}

// take returns the events since the last call in the order of time, and the nodes if their state has changed.
func (l *liveLog) take() (events []results.LiveEvent, nodes []results.NodeState) {
	l.mu.Lock()
	defer l.mu.Unlock()

	events = l.events
	nodes = slices.Clone(l.nodes)
	l.events = nil

	for _, f := range l.faults {
		if i := slices.IndexFunc(nodes, func(n results.NodeState) bool { return n.Name == f.node }); i >= 0 && !f.undone {
			nodes[i].Fault = f.action
		}
	}

	slices.SortStableFunc(events, func(a, b results.LiveEvent) int { return cmp.Compare(a.AtMillis, b.AtMillis) })
	if reflect.DeepEqual(nodes, l.reported) {
		return events, nil
	}

	l.reported = nodes
	return events, nodes
}

func (l *liveLog) setNodes(nodes []results.NodeState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes = nodes
}

func (l *liveLog) isFaultWatched() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.faults) > 0
}

// hasFaultOn reports whether a fault of a node is being watched.
func (l *liveLog) hasFaultOn(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.faults, func(f *liveFault) bool { return f.node == node || faults.SelectsAll(f.node) })
}
