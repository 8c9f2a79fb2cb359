package observe

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
)

const (
	routePollInterval = 250 * time.Millisecond
	routeTimeout      = 2 * time.Second
	maxRouteEvents    = 1000 // limit for run.json; the timeline has all route events
)

// RouteState is what a RouteWatcher has seen. Other goroutines may read the state after the watcher has returned.
type RouteState struct {
	masters map[string]string // by broker, as in the latest route
	last    map[string]string // like masters, but also keeps the brokers that have left the route
	changes int
}

// HasChanged reports whether the route has changed during the load.
func (r *RouteState) HasChanged() bool { return r.changes > 0 }

// LacksBroker reports whether a broker has left the route and has not returned.
func (r *RouteState) LacksBroker() bool { return len(r.masters) < len(r.last) }

// AbsentBrokers returns the brokers that have left the route and have not returned.
func (r *RouteState) AbsentBrokers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.last)), func(broker string) bool { return r.masters[broker] != "" })
}

// RouteWatcher records the changes in the route of one topic.
type RouteWatcher struct {
	reader    driver.RouteReader
	topic     string
	nodes     collect.NodeList
	clock     *clock.Run
	log       *slog.Logger
	collector *collect.Collector
	events    *collect.EventLog
	live      *collect.LiveLog
	state     *RouteState
	unrouted  map[string]history.Event // by broker: the latest
}

// NewRouteWatcher returns a watcher that keeps state up to date while it runs.
func NewRouteWatcher(
	reader driver.RouteReader,
	topic string,
	nodes collect.NodeList,
	clk *clock.Run,
	log *slog.Logger,
	collector *collect.Collector,
	events *collect.EventLog,
	live *collect.LiveLog,
	state *RouteState,
) *RouteWatcher {
	return &RouteWatcher{
		reader:    reader,
		topic:     topic,
		nodes:     nodes,
		clock:     clk,
		log:       log,
		collector: collector,
		events:    events,
		live:      live,
		state:     state,
		unrouted:  map[string]history.Event{},
	}
}

// Run polls the route until ctx ends.
func (w *RouteWatcher) Run(ctx context.Context) {
	var lastPoll time.Duration
	wasFailing := false

	for pause := time.Duration(0); clock.Sleep(pause, ctx.Done()); pause = routePollInterval {
		pollCtx, cancel := context.WithTimeout(ctx, routeTimeout)
		masters, err := w.reader.Masters(pollCtx, w.topic)
		cancel()
		if err != nil && !wasFailing && ctx.Err() == nil {
			w.log.Warn("polling the route", "topic", w.topic, "error", err)
		}

		wasFailing = err != nil
		if err == nil {
			now := w.clock.Elapsed()
			w.recordChanges(masters, lastPoll, now)
			lastPoll = now
		}
	}
}

// recordChanges compares a route with the previous one. Each difference arose between the two polls.
func (w *RouteWatcher) recordChanges(masters map[string]string, lastPoll, now time.Duration) {
	state := w.state
	if state.last == nil { // the first route is no change
		state.masters = masters
		state.last = map[string]string{}
	}

	lastKnown := maps.Clone(state.last)
	maps.Copy(state.last, masters)

	for _, broker := range slices.Sorted(maps.Keys(state.last)) {
		if before, after := state.masters[broker], masters[broker]; before != after {
			w.collector.View((*accounting.Aggregator).ExpectRestart)
			if last := lastKnown[broker]; last != "" && after != "" && after != last {
				w.collector.View((*accounting.Aggregator).SuspectCrash)
			}

			w.recordChange(broker, before, after, lastPoll, now)
			w.announceChange(now, broker, lastKnown[broker], after)
		}
	}

	state.masters = masters
}

// recordChange adds a change of a broker's master to the history. An empty address means no master.
func (w *RouteWatcher) recordChange(broker, before, after string, lastPoll, now time.Duration) {
	event := history.Event{Kind: history.NewMaster, Subject: broker, Broker: broker, NotBefore: lastPoll, From: now, To: now}
	switch left, hasLeft := w.unrouted[broker]; {
	case after == "":
		event.Kind = history.Unrouted
		event.To = history.Never
		w.unrouted[broker] = event
	case before == "" && hasLeft:
		event = left
		event.To = now
	}
	w.collector.RecordEvent(event)
}

// announceChange records a change of a broker's master. last is the address of the last known master, and
// master is the current address. Either may be empty.
func (w *RouteWatcher) announceChange(at time.Duration, broker, last, master string) {
	ev := results.Event{AtMillis: at.Milliseconds(), What: "route", Target: broker}
	live := results.LiveEvent{AtMillis: ev.AtMillis, Kind: results.LiveRoute, Subject: broker}
	switch node := w.nodes.NameOf(master); {
	case master == "":
		live.Message = i18n.Coded("route.left", "%s has no writable master in the route", broker)
	case master == last || last == "":
		live.Message = i18n.Coded("route.joined", "%s has joined the route with master %s", broker, node)
	default:
		ev.What = "master"
		live.Kind = results.LiveElected
		live.Subject = node
		live.Message = i18n.Coded("live.master", "%s is the new master of %s", node, broker)
	}

	w.live.AddObserved(live)
	w.state.changes++
	if w.state.changes <= maxRouteEvents {
		ev.Result = live.Message
		w.events.AddEvent(ev)
	}
}
