package load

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
)

const (
	routePollInterval = 250 * time.Millisecond
	routeTimeout      = 2 * time.Second
	maxRouteEvents    = 1000 // limit for run.json; the timeline has all route events
)

// routeState is what a routeWatcher has seen. Other goroutines may read the state after the watcher has returned.
type routeState struct {
	masters map[string]string // by broker, as in the latest route
	last    map[string]string // like masters, but also keeps the brokers that have left the route
	changes int
}

// lacksBroker reports whether a broker has left the route and has not returned.
func (r *routeState) lacksBroker() bool { return len(r.masters) < len(r.last) }

// absentBrokers returns the brokers that have left the route and have not returned.
func (r *routeState) absentBrokers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.last)), func(broker string) bool { return r.masters[broker] != "" })
}

// routeWatcher records the changes in the route of one topic.
type routeWatcher struct {
	reader    driver.RouteReader
	topic     string
	nodes     nodeList
	clock     *clock.Run
	log       *slog.Logger
	collector *collector
	events    *eventLog
	live      *liveLog
	state     *routeState
	unrouted  map[string]history.Event // by broker: the latest
}

// run polls the route until ctx ends.
func (w *routeWatcher) run(ctx context.Context) {
	w.unrouted = map[string]history.Event{}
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
func (w *routeWatcher) recordChanges(masters map[string]string, lastPoll, now time.Duration) {
	state := w.state
	if state.last == nil { // the first route is no change
		state.masters = masters
		state.last = map[string]string{}
	}

	lastKnown := maps.Clone(state.last)
	maps.Copy(state.last, masters)

	for _, broker := range slices.Sorted(maps.Keys(state.last)) {
		if before, after := state.masters[broker], masters[broker]; before != after {
			w.collector.view((*accounting.Aggregator).ExpectRestart)
			w.recordChange(broker, before, after, lastPoll, now)
			w.announceChange(now, broker, lastKnown[broker], after)
		}
	}

	state.masters = masters
}

// recordChange adds a change of a broker's master to the history. An empty address means no master.
func (w *routeWatcher) recordChange(broker, before, after string, lastPoll, now time.Duration) {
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
	w.collector.recordEvent(event)
}

// announceChange records a change of a broker's master. last is the address of the last known master, and
// master is the current address. Either may be empty.
func (w *routeWatcher) announceChange(at time.Duration, broker, last, master string) {
	ev := results.Event{AtMillis: at.Milliseconds(), What: "route", Target: broker}
	live := results.LiveEvent{AtMillis: ev.AtMillis, Kind: results.LiveRoute, Subject: broker}
	switch node := w.nodes.nameOf(master); {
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

	w.live.addObserved(live)
	w.state.changes++
	if w.state.changes <= maxRouteEvents {
		ev.Result = live.Message
		w.events.addEvent(ev)
	}
}
