package diagnosis

import (
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// OfTopology returns what a topology shows without any load, and the one before it did not. before is nil for the first.
func OfTopology(before, now *results.Topology) (found []results.Finding) {
	for _, topic := range now.Topics {
		found = append(found, checkReadable(topic)...)

		// The spread is checked only at first. Later, a broker that is missing has an outage.
		if before == nil {
			found = append(found, checkSpread(topic, now.Masters)...)
		} else {
			found = append(found, checkChange(routeOf(before, topic.Name), topic)...)
		}
	}

	for _, group := range now.Groups {
		// Likewise, members that are idle because a broker has left are a part of its outage.
		route := routeOf(now, group.Topic)
		hasLostBroker := before != nil && len(route.Brokers) < len(routeOf(before, group.Topic).Brokers)
		if !hasLostBroker {
			found = append(found, checkMembers(group, route)...)
		}
	}

	if before == nil {
		return found
	}
	return withoutKnown(found, OfTopology(nil, before))
}

func withoutKnown(found, known []results.Finding) []results.Finding {
	return slices.DeleteFunc(found, func(f results.Finding) bool { return isKnown(f, known) })
}

func routeOf(t *results.Topology, topic string) (route results.TopicRoute) {
	if i := slices.IndexFunc(t.Topics, func(r results.TopicRoute) bool { return r.Name == topic }); i >= 0 {
		route = t.Topics[i]
	}
	return route
}

func checkReadable(route results.TopicRoute) []results.Finding {
	for _, broker := range sortedKeys(route.Brokers) {
		q := route.Brokers[broker]
		if q.Write > 0 && q.Read == 0 {
			return []results.Finding{newFinding(results.CausePermission, broker,
				i18n.Sprintf("it stores messages that nobody may read"),
				i18n.Sprintf("the route of topic %s has %d write queues on it, and no read permission", route.Name, q.Write),
				adviseOnAnyTarget(results.CausePermission))}
		}

		if q.Write > q.Read {
			return []results.Finding{newFinding(results.CauseUnreadableQueues, route.Name,
				i18n.Sprintf("consumers cannot read all of its queues"),
				i18n.Sprintf("%s has %d write queues and %d read queues, and the messages in the others are never delivered",
					broker, q.Write, q.Read),
				i18n.Sprintf("run mqadmin updateTopic with -w %d -r %d -p 6", q.Write, q.Write))}
		}
	}

	return nil
}

// checkSpread relies on producers sending to all queues in turn.
func checkSpread(route results.TopicRoute, masters []string) []results.Finding {
	if len(masters) < 2 {
		return nil
	}

	// A broker that has queues for reading only has lost a permission, which no change of the topic's queues gives back.
	isReadOnly := func(broker string) bool { return route.Brokers[broker].Read > 0 && route.Brokers[broker].Write == 0 }
	if i := slices.IndexFunc(masters, isReadOnly); i >= 0 {
		finding := newFinding(results.CausePermission, masters[i], i18n.Sprintf("it gets no sends, because a permission is missing"),
			i18n.Sprintf("the route of topic %s has %d read queues on it, and no write permission",
				route.Name, route.Brokers[masters[i]].Read),
			adviseOnAnyTarget(results.CausePermission))
		finding.Symptom = results.SymptomNoSends
		return []results.Finding{finding}
	}

	byQueues := func(a, b string) int { return route.Brokers[a].Write - route.Brokers[b].Write }
	low := slices.MinFunc(masters, byQueues)
	high := slices.MaxFunc(masters, byQueues)
	if route.Brokers[high].Write < 2*route.Brokers[low].Write {
		return nil
	}

	idle := slices.DeleteFunc(slices.Clone(masters), func(broker string) bool { return route.Brokers[broker].Write > 0 })
	what := i18n.Sprintf("%d of %d {broker|brokers} get none of its load", len(idle), len(masters))
	evidence := i18n.Sprintf("it has no writable queue on %s", results.ListNames(idle))
	if len(idle) == 0 {
		what = i18n.Sprintf("its load is spread unevenly")
		evidence = i18n.Sprintf("it has %d write queues on %s, and %d on %s",
			route.Brokers[high].Write, high, route.Brokers[low].Write, low)
	}

	return []results.Finding{newFinding(results.CauseUnevenRoute, route.Name, what, evidence,
		i18n.Sprintf("give it the same queues on all brokers with mqadmin updateTopic -c CLUSTER, and check brokerPermission"))}
}

// checkChange leaves out brokers that join or leave, which the run records as events.
func checkChange(before, now results.TopicRoute) []results.Finding {
	for _, broker := range sortedKeys(now.Brokers) {
		was, is := before.Brokers[broker], now.Brokers[broker]
		if was != is && was.Write > 0 && is.Write > 0 && is.Read > 0 {
			return []results.Finding{newFinding(results.CauseRouteChange, now.Name,
				i18n.Sprintf("its queues changed during the run"),
				i18n.Sprintf("%s went from %d to %d write queues and from %d to %d read queues, which clients may notice only after 30 s",
					broker, was.Write, is.Write, was.Read, is.Read),
				i18n.Sprintf("raise the read queues a minute before the write queues, or run again on the new route"))}
		}
	}

	return nil
}

func checkMembers(group results.GroupTopology, route results.TopicRoute) []results.Finding {
	queues := 0
	for _, q := range route.Brokers {
		queues += min(q.Read, q.Write)
	}

	if !group.Exclusive || queues == 0 || group.Members <= queues {
		return nil
	}

	return []results.Finding{newFinding(results.CauseIdleMembers, group.Name,
		i18n.Sprintf("%d of its %d {member|members} {1:has|have} no queue", group.Members-queues, group.Members),
		i18n.Sprintf("topic %s has %d {queue|queues}, and each goes to one member", route.Name, queues),
		i18n.Sprintf("give the topic at least %d {queue|queues}, or consume with mode: pop", group.Members))}
}

// topologyFindings ranks what the routes showed. Without a measured effect, a finding comes last.
func (r *runEvidence) topologyFindings() (found []candidate) {
	for _, finding := range r.ofTopology {
		var impact float64
		switch finding.Cause {
		case results.CauseRouteChange:
			impact = r.waitOfTopic(finding.Where)
		case results.CauseUnreadableQueues, results.CausePermission:
			if finding.Symptom == "" { // some messages are never delivered
				finding.Symptom = results.SymptomSlowDelivery
				impact = math.Inf(1)
			}
		}
		found = append(found, candidate{Finding: finding, impact: impact})
	}

	return found
}

// waitOfTopic returns the sum of the times that the messages of a topic took from the acknowledgement to a handler.
func (r *runEvidence) waitOfTopic(topic string) (wait float64) {
	for _, phase := range r.phases {
		for key, times := range phase.deliveries {
			if phase.groups[key.group].Topic == topic {
				wait += phase.waitAfterAck(times)
			}
		}
	}
	return wait
}
