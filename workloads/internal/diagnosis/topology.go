package diagnosis

import (
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// OfTopology returns what a topology shows without any load, and the one before it did not. before is nil for the first.
func OfTopology(before, now *results.Topology) (found []results.Finding) {
	for _, t := range now.Topics {
		found = append(found, checkReadable(t)...)
		if before == nil { // later, a broker that is missing has an outage
			found = append(found, checkSpread(t, now.Masters)...)
		} else {
			found = append(found, checkChange(routeOf(before, t.Name), t)...)
		}
	}

	for _, g := range now.Groups {
		if route := routeOf(now, g.Topic); before == nil || len(route.Brokers) >= len(routeOf(before, g.Topic).Brokers) {
			found = append(found, checkMembers(g, route)...)
		}
	}

	if before == nil {
		return found
	}
	return withoutKnown(found, OfTopology(nil, before))
}

func withoutKnown(found, known []results.Finding) []results.Finding {
	return slices.DeleteFunc(found, func(f results.Finding) bool {
		return slices.ContainsFunc(known, func(k results.Finding) bool { return k.Cause == f.Cause && k.Where == f.Where })
	})
}

func routeOf(t *results.Topology, topic string) (route results.TopicRoute) {
	if i := slices.IndexFunc(t.Topics, func(r results.TopicRoute) bool { return r.Name == topic }); i >= 0 {
		route = t.Topics[i]
	}
	return route
}

func checkReadable(t results.TopicRoute) []results.Finding {
	for _, broker := range sortedKeys(t.Brokers) {
		if q := t.Brokers[broker]; q.Write > q.Read {
			return []results.Finding{newFinding(results.CauseUnreadableQueues, t.Name,
				i18n.Sprintf("consumers cannot read all of its queues"),
				i18n.Sprintf("%s has %d write queues and %d read queues, and the messages in the others are never delivered",
					broker, q.Write, q.Read),
				i18n.Sprintf("run mqadmin updateTopic with -w %d -r %d -p 6", q.Write, q.Write))}
		}
	}

	return nil
}

// checkSpread relies on producers sending to all queues in turn.
func checkSpread(t results.TopicRoute, masters []string) []results.Finding {
	if len(masters) < 2 {
		return nil
	}

	byQueues := func(a, b string) int { return t.Brokers[a].Write - t.Brokers[b].Write }
	low := slices.MinFunc(masters, byQueues)
	high := slices.MaxFunc(masters, byQueues)
	idle := slices.DeleteFunc(slices.Clone(masters), func(broker string) bool { return t.Brokers[broker].Write > 0 })
	what := i18n.Sprintf("%d of %d brokers get none of its load", len(idle), len(masters))
	evidence := i18n.Sprintf("it has no writable queue on %s", results.ListNames(idle))
	switch {
	case t.Brokers[high].Write < 2*t.Brokers[low].Write:
		return nil
	case len(idle) == 0:
		what = i18n.Sprintf("its load is spread unevenly")
		evidence = i18n.Sprintf("it has %d write queues on %s, and %d on %s", t.Brokers[high].Write, high, t.Brokers[low].Write, low)
	}

	return []results.Finding{newFinding(results.CauseUnevenRoute, t.Name, what, evidence,
		i18n.Sprintf("give it the same queues on all brokers with mqadmin updateTopic -c CLUSTER, and check brokerPermission"))}
}

// checkChange leaves out brokers that join or leave, which the run records as events.
func checkChange(before, now results.TopicRoute) []results.Finding {
	for _, broker := range sortedKeys(now.Brokers) {
		if was, is := before.Brokers[broker], now.Brokers[broker]; was != is && was.Write > 0 && is.Write > 0 {
			return []results.Finding{newFinding(results.CauseRouteChange, now.Name,
				i18n.Sprintf("its queues changed during the run"),
				i18n.Sprintf("%s went from %d to %d write queues and from %d to %d read queues, which clients may notice only after 30 s",
					broker, was.Write, is.Write, was.Read, is.Read),
				i18n.Sprintf("raise the read queues a minute before the write queues, or run again on the new route"))}
		}
	}

	return nil
}

func checkMembers(g results.GroupTopology, t results.TopicRoute) []results.Finding {
	queues := 0
	for _, q := range t.Brokers {
		queues += min(q.Read, q.Write)
	}

	if !g.Exclusive || queues == 0 || g.Members <= queues {
		return nil
	}

	return []results.Finding{newFinding(results.CauseIdleMembers, g.Name,
		i18n.Sprintf("%d of its %d members have no queue", g.Members-queues, g.Members),
		i18n.Sprintf("topic %s has %d queues, and each goes to one member", t.Name, queues),
		i18n.Sprintf("give the topic at least %d queues, or consume with mode: pop", g.Members))}
}

// topologyFindings ranks what the routes showed. Without a measured effect, a finding comes last.
func (r *runEvidence) topologyFindings() (all []candidate) {
	for _, f := range r.ofTopology {
		c := candidate{Finding: f}
		for _, p := range r.phases {
			for key, t := range p.deliveries {
				if f.Cause == results.CauseRouteChange && p.groups[key.group].Topic == f.Where {
					c.impact += p.waitAfterAck(t)
				}
			}
		}

		if f.Cause == results.CauseUnreadableQueues {
			c.impact = math.Inf(1)
		}

		all = append(all, c)
	}

	return all
}
