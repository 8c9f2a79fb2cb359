package load

import (
	"context"
	"maps"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/clock"
)

const (
	routePollInterval = 250 * time.Millisecond
	routeTimeout      = 2 * time.Second
	maxRouteEvents    = 1000 // limit for run.json; the timeline has all route events
)

// routeState is what watchRoute has seen. Other goroutines may read the state after watchRoute has returned.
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

// watchRoute records the changes in the route of the first producer's topic, until ctx ends.
func (co *coordinator) watchRoute(ctx context.Context) {
	if co.admin.routes == nil || len(co.plan.Producers) == 0 {
		return
	}

	r := &co.route
	topic := co.layout.Topics[co.plan.Producers[0].Topic].Names[0]
	var since time.Duration
	for pause, failing := time.Duration(0), false; clock.Sleep(pause, ctx.Done()); pause = routePollInterval {
		poll, cancel := context.WithTimeout(ctx, routeTimeout)
		masters, err := co.admin.routes.Masters(poll, topic)
		cancel()
		if err != nil && !failing && ctx.Err() == nil {
			co.log.Warn("polling the route", "topic", topic, "error", err)
		}

		failing = err != nil
		if failing {
			continue
		}
		if r.last == nil {
			r.masters = masters
			r.last = map[string]string{}
		}

		at := co.clock.Elapsed()
		earlier := maps.Clone(r.last)
		maps.Copy(r.last, masters)

		for _, broker := range slices.Sorted(maps.Keys(r.last)) {
			if before, after := r.masters[broker], masters[broker]; before != after {
				co.collector.view(func(a *accounting.Aggregator) { a.AddRouteChange(broker, before, after, since, at) })
				co.announceRoute(at, broker, earlier[broker], after)
			}
		}

		r.masters = masters
		since = at
	}
}

// announceRoute records a change of a broker's master. last is the address of the last known master, and
// master is the current address. Either may be empty.
func (co *coordinator) announceRoute(at time.Duration, broker, last, master string) {
	ev := results.Event{AtMillis: at.Milliseconds(), What: "route", Target: broker}
	live := results.LiveEvent{AtMillis: ev.AtMillis, Kind: results.LiveRoute, Subject: broker}
	switch node := co.nodeName(master); {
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

	co.live.addObserved(live)
	co.route.changes++
	if co.route.changes <= maxRouteEvents {
		ev.SetResult(live.Message)
		co.events.add(ev)
	}
}

// nodeName returns the name of the node at an address, or the address if the profile does not name it.
func (co *coordinator) nodeName(address string) string {
	nodes := co.cfg.Nodes()
	if i := slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Address == address }); i >= 0 {
		return nodes[i].Name
	}
	return address
}
