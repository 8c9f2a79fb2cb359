package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	// A member is saturated from this utilization on, if its messages wait for minConsumerWait and for twice their processing time.
	saturation      = 0.7
	minConsumerWait = 20 * millisecond
	// outlierFactor is how far a slow member or a hot queue is above the others.
	outlierFactor = 2
)

// groupLoad has the deliveries of a consumer group in a phase.
type groupLoad struct {
	results.GroupTopology
	phase   *phaseEvidence
	total   results.DeliveryTimes
	members map[int]results.DeliveryTimes
	queues  map[string]results.DeliveryTimes // by "broker/ID"
}

func (p *phaseEvidence) consumerFindings() (all []candidate) {
	for _, name := range sortedKeys(p.groups) {
		g := &groupLoad{
			GroupTopology: p.groups[name],
			phase:         p,
			members:       map[int]results.DeliveryTimes{},
			queues:        map[string]results.DeliveryTimes{},
		}

		for key, t := range p.deliveries {
			if key.group != name {
				continue
			}
			g.total.Add(t)
			addTimes(g.members, key.member, t)
			if key.queue >= 0 {
				addTimes(g.queues, fmt.Sprint(key.broker, "/", key.queue), t)
			}
		}

		if f, ok := g.explain(); ok {
			all = append(all, candidate{f, p.waitAfterAck(g.total)})
		}
	}

	return all
}

// waitAfterAck returns the sum of the times from the acknowledgement to the handler.
func (p *phaseEvidence) waitAfterAck(t results.DeliveryTimes) float64 {
	return max(0, float64(t.Latency)-float64(t.Count)*p.sends.Latency.Mean)
}

func (g *groupLoad) meanWait(t results.DeliveryTimes) float64 {
	return ratio(g.phase.waitAfterAck(t), float64(t.Count))
}

// threadsNeeded returns how many threads the messages would have kept busy during their phase (Little's law).
func (g *groupLoad) threadsNeeded(t results.DeliveryTimes) float64 {
	return ratio(t.Processing, g.phase.Length().Microseconds())
}

// receivedShare returns the share of the phase's messages that the group had received when the run ended.
func (g *groupLoad) receivedShare() float64 {
	for _, name := range []string{g.Name, ""} { // the only group has the totals
		for _, o := range g.phase.Operations {
			if o.Name == results.OpReceive && o.Group == name && o.Count > 0 {
				return ratio(o.Count, max(o.Count, o.Planned))
			}
		}
	}
	return 1
}

func (g *groupLoad) saturates(t results.DeliveryTimes, threads int) bool {
	return g.threadsNeeded(t) >= saturation*float64(threads) && g.meanWait(t) >= max(minConsumerWait, 2*ratio(t.Processing, t.Count))
}

// explain says why the busiest member or queue could not keep up, if it could not.
func (g *groupLoad) explain() (f results.Finding, ok bool) {
	number, member := highest(g.members, func(t results.DeliveryTimes) int64 { return t.Processing })
	_, busiest := highest(g.queues, func(t results.DeliveryTimes) int64 { return t.Processing })
	lacksThreads := g.saturates(member, g.Threads)
	if !lacksThreads && (!g.Serial || !g.saturates(busiest, 1)) {
		return f, false
	}

	name, queue := highest(g.queues, func(t results.DeliveryTimes) int64 { return t.Count })
	each := ratio(member.Processing, member.Count)
	eachOfOthers := ratio(g.total.Processing-member.Processing, g.total.Count-member.Count)

	route := routeOf(g.phase.run.topology, g.Topic)
	queues := 0
	for _, q := range route.Brokers {
		queues += q.Write
	}

	queues = max(queues, len(g.queues))
	isHot := queues > 1 && float64(queue.Count) >= outlierFactor*ratio(g.total.Count-queue.Count, int64(queues-1))
	switch idle := checkMembers(g.GroupTopology, route); {
	case eachOfOthers > 0 && each >= outlierFactor*eachOfOthers:
		f = newFinding(results.CauseSlowMember, g.Name, i18n.Sprintf("member %d is slow", number),
			i18n.Sprintf("it takes %s per message (the others: %s), and its messages wait %s",
				i18n.Micros(each), i18n.Micros(eachOfOthers), i18n.Micros(g.meanWait(member))),
			i18n.Sprintf("fix or remove that member; with mode: pop, the others would take over its messages"))
		f.Part = strconv.Itoa(number)
	case isHot && g.threadsNeeded(g.total) < float64(g.Members*g.Threads) && (g.Members > 1 || g.Serial):
		f = newFinding(results.CauseHotQueue, g.Topic, i18n.Sprintf("queue %s is hot", name),
			i18n.Sprintf("it is one of %d queues and has %s of the messages, which wait %s for group %s",
				queues, i18n.Percent(ratio(queue.Count, g.total.Count)), i18n.Micros(g.meanWait(queue)), g.Name),
			i18n.Sprintf("choose keys that are spread more evenly; more members do not help a single queue"))
		f.Part = name
	case idle != nil:
		f = idle[0]
		f.Evidence = f.Evidence.And(i18n.Sprintf("messages wait %s for the other members", i18n.Micros(g.meanWait(g.total))))
	case lacksThreads:
		f = newFinding(results.CauseConsumerThreads, g.Name, i18n.Sprintf("it has too few threads"),
			i18n.Sprintf("its busiest member has %d and needs %.1f on average, at %s per message; messages wait %s",
				g.Threads, g.threadsNeeded(member)/g.receivedShare(), i18n.Micros(each), i18n.Micros(g.meanWait(member))),
			i18n.Sprintf("raise its threads (consumeThreadMin in Java's client) or its members"))
	default:
		f = newFinding(results.CauseConsumerThreads, g.Name, i18n.Sprintf("it has too few queues to consume in order"),
			i18n.Sprintf("each queue gets one thread, and the busiest needs at least %.1f; its messages wait %s",
				g.threadsNeeded(busiest), i18n.Micros(g.meanWait(busiest))),
			i18n.Sprintf("give topic %s more queues", g.Topic))
	}

	return f, true
}

// highest returns the first entry with the highest value, or zero values if there is none.
func highest[K cmp.Ordered](
	all map[K]results.DeliveryTimes, value func(results.DeliveryTimes) int64,
) (key K, _ results.DeliveryTimes) {
	if len(all) > 0 {
		key = slices.MaxFunc(sortedKeys(all), func(a, b K) int { return cmp.Compare(value(all[a]), value(all[b])) })
	}
	return key, all[key]
}
