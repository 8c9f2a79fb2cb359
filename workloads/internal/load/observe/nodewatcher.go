package observe

import (
	"context"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
)

// The nodes are polled often only while faults are expected, because each poll connects to several nodes.
const (
	nodePollInterval = 500 * time.Millisecond
	nodeIdleInterval = 5 * time.Second
)

// NodeWatcher keeps the state of the nodes current, and records when a node goes down and returns.
type NodeWatcher struct {
	query      func(context.Context) []results.NodeState
	pollsOften bool
	clock      *clock.Run
	collector  *collect.Collector
	events     *collect.EventLog
	live       *collect.LiveLog

	lastUp map[string]upState // a node that was down from the start is absent
	down   map[string]history.Event
}

// NewNodeWatcher returns a watcher that gets the states of the nodes from query.
func NewNodeWatcher(
	query func(context.Context) []results.NodeState,
	pollsOften bool,
	clk *clock.Run,
	collector *collect.Collector,
	events *collect.EventLog,
	live *collect.LiveLog,
) *NodeWatcher {
	return &NodeWatcher{
		query:      query,
		pollsOften: pollsOften,
		clock:      clk,
		collector:  collector,
		events:     events,
		live:       live,
	}
}

// upState says when a node was last up, and which broker it then belonged to.
type upState struct {
	at      time.Duration
	broker  string
	version string
}

// run polls until ctx ends. Nothing waits for a slow poll.
func (w *NodeWatcher) run(ctx context.Context) {
	w.lastUp = map[string]upState{}
	w.down = map[string]history.Event{}

	var lastPoll time.Time
	for pause := time.Duration(0); clock.Sleep(pause, ctx.Done()); pause = nodePollInterval {
		if w.pollsOften || len(w.down) > 0 || w.live.IsFaultWatched() || time.Since(lastPoll) >= nodeIdleInterval {
			w.Poll(ctx)
			lastPoll = time.Now()
		}
	}
}

// Poll queries the nodes once. Other callers than Run must wait until that has returned.
func (w *NodeWatcher) Poll(ctx context.Context) {
	asked := w.clock.Elapsed()
	nodes := w.query(ctx)
	if ctx.Err() != nil {
		return
	}

	now := w.clock.Elapsed()
	w.live.SetNodes(nodes)

	for _, node := range nodes {
		lastUp, wasUp := w.lastUp[node.Name]
		event, wasDown := w.down[node.Name]

		switch {
		case node.Up == nil:
		case *node.Up:
			w.lastUp[node.Name] = upState{at: asked, broker: node.Broker, version: node.Version}
			if wasDown {
				event.To = now
				delete(w.down, node.Name)
				w.recordChange(event, "up", now, i18n.Coded("node.up", "node %s is up again", node.Name))
			}
			if wasUp && node.Version != lastUp.version {
				w.recordVersion(node, lastUp.at, now)
			}
		case wasUp && !wasDown && !w.live.HasFaultOn(node.Name) && !w.collector.IsInjecting(node.Name): // a fault is an event already
			event = history.Event{
				Kind:      history.NodeDown,
				Subject:   node.Name,
				Broker:    lastUp.broker,
				IsOffPath: collect.IsOffPath(node.Type),
				NotBefore: lastUp.at,
				From:      now,
				To:        history.Never,
			}
			w.down[node.Name] = event
			w.recordChange(event, string(history.NodeDown), now, i18n.Coded("node.down", "node %s is down", node.Name))
		}
	}
}

func (w *NodeWatcher) recordVersion(node results.NodeState, notBefore, now time.Duration) {
	event := history.Event{
		Kind:      history.NewVersion,
		Subject:   node.Name,
		Broker:    node.Broker,
		Version:   node.Version,
		NotBefore: notBefore,
		From:      now,
		To:        now,
	}
	text := i18n.Coded("node.version", "node %s now runs version %s", node.Name, node.Version)
	w.recordChange(event, string(event.Kind), now, text)
}

func (w *NodeWatcher) recordChange(event history.Event, what string, at time.Duration, text i18n.Message) {
	w.collector.RecordEvent(event)
	w.events.AddEvent(results.Event{AtMillis: at.Milliseconds(), What: what, Target: event.Subject, Result: text})
	w.live.AddObserved(results.LiveEvent{
		AtMillis: at.Milliseconds(), Kind: results.LiveRoute, Subject: event.Subject, Message: text,
	})
}
