package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

const (
	// A saturated member is a finding if its messages wait for minConsumerWait and for twice their processing time.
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
		group := &groupLoad{
			GroupTopology: p.groups[name],
			phase:         p,
			members:       map[int]results.DeliveryTimes{},
			queues:        map[string]results.DeliveryTimes{},
		}

		for key, times := range p.deliveries {
			if key.group != name {
				continue
			}
			group.total.Add(times)
			addTimes(group.members, key.member, times)
			if key.queue >= 0 {
				addTimes(group.queues, fmt.Sprint(key.broker, "/", key.queue), times)
			}
		}

		if f, ok := group.explainBacklog(); ok {
			f.Symptom = results.SymptomSlowDelivery
			f.Stages = []results.Stage{results.StageConsumer}
			all = append(all, candidate{Finding: f, impact: p.waitAfterAck(group.total)})
			p.run.markSlowGroup(name, p.StartMillis)
		}
	}

	return append(all, watchFindings(p.run.Run, p.Phase)...)
}

// waitAfterAck returns the sum of the times from the acknowledgement to the handler.
func (p *phaseEvidence) waitAfterAck(times results.DeliveryTimes) float64 {
	return max(0, float64(times.Latency)-float64(times.Count)*p.sends.Latency.Mean)
}

func (g *groupLoad) meanWait(times results.DeliveryTimes) float64 {
	return ratio(g.phase.waitAfterAck(times), float64(times.Count))
}

// threadsNeeded returns how many threads the messages would have kept busy during their phase (Little's law).
func (g *groupLoad) threadsNeeded(times results.DeliveryTimes) float64 {
	return ratio(times.Processing, g.phase.Length().Microseconds())
}

// receivedShare returns the share of the phase's messages that the group had received when the run ended.
func (g *groupLoad) receivedShare() float64 {
	for _, name := range []string{g.Name, ""} { // The only group of a run has no name.
		for _, o := range g.phase.Operations {
			if o.Name == results.OpReceive && o.Group == name && o.Count > 0 {
				return ratio(o.Count, max(o.Count, o.Planned))
			}
		}
	}
	return 1
}

func (g *groupLoad) saturatesThreads(times results.DeliveryTimes, threads int) bool {
	utilization := g.threadsNeeded(times) / float64(threads)
	wait := g.meanWait(times)

	// With more work than time, the queue grows for as long as the phase lasts, however short it still is.
	hasLongQueue := wait >= 2*ratio(times.Processing, times.Count)
	return wait >= minConsumerWait && (utilization >= 1 || (history.AreSaturated(utilization, 1) && hasLongQueue))
}

// explainBacklog says why the busiest member or queue could not keep up, if it could not.
func (g *groupLoad) explainBacklog() (finding results.Finding, ok bool) {
	number, member := findHighest(g.members, func(times results.DeliveryTimes) int64 { return times.Processing })
	_, busiest := findHighest(g.queues, func(times results.DeliveryTimes) int64 { return times.Processing })

	route := routeOf(g.phase.run.topology, g.Topic)
	queues := max(route.CountWriteQueues(), len(g.queues))
	overloaded, isOverloaded := g.findOverload(queues)

	// A serial group gives each queue a single thread, however many its member has.
	lacksThreads := g.saturatesThreads(member, g.Threads)
	lacksQueues := g.Serial && g.saturatesThreads(busiest, 1)
	if !lacksThreads && !lacksQueues && !(isOverloaded && g.waitsForHandlers()) {
		return finding, false
	}

	name, queue := findHighest(g.queues, func(times results.DeliveryTimes) int64 { return times.Count })
	each := ratio(member.Processing, member.Count)
	eachOfOthers := ratio(g.total.Processing-member.Processing, g.total.Count-member.Count)

	isHot := queues > 1 && float64(queue.Count) >= outlierFactor*ratio(g.total.Count-queue.Count, int64(queues-1))

	// A hot queue is the cause only if the group has threads to spare that cannot help with that queue.
	hasSpareThreads := g.threadsNeeded(g.total) < float64(g.Members*g.Threads)
	isBoundToQueues := g.Members > 1 || g.Serial

	switch idle := checkMembers(g.GroupTopology, route); {
	case eachOfOthers > 0 && each >= outlierFactor*eachOfOthers:
		finding = newFinding(results.CauseSlowMember, g.Name, i18n.Sprintf("member %d is slow", number),
			i18n.Sprintf("it takes %s per message (the others: %s), and its messages wait %s",
				i18n.Micros(each), i18n.Micros(eachOfOthers), i18n.Micros(g.meanWait(member))),
			i18n.Sprintf("fix or remove that member; with mode: pop, the others would take over its messages"))
		finding.Part = strconv.Itoa(number)
	case isHot && hasSpareThreads && isBoundToQueues:
		finding = newFinding(results.CauseHotQueue, g.Topic, i18n.Sprintf("queue %s is hot", name),
			i18n.Sprintf("it is one of %d {queue|queues} and has %s of the messages, which wait %s for group %s",
				queues, i18n.Percent(ratio(queue.Count, g.total.Count)), i18n.Micros(g.meanWait(queue)), g.Name),
			i18n.Sprintf("choose keys that are spread more evenly; more members do not help a single queue"))
		finding.Part = name
	case isOverloaded:
		finding = g.explainOverload(overloaded, idle != nil)
	case idle != nil:
		finding = idle[0]
		wait := i18n.Sprintf("messages wait %s for the other members", i18n.Micros(g.meanWait(g.total)))
		finding.Evidence = finding.Evidence.And(wait)
	case lacksThreads:
		finding = newFinding(results.CauseConsumerThreads, g.Name, i18n.Sprintf("it has too few threads"),
			i18n.Sprintf("its busiest member has %d and needs %.1f on average, at %s per message; messages wait %s",
				g.Threads, g.threadsNeeded(member)/g.receivedShare(), i18n.Micros(each), i18n.Micros(g.meanWait(member))),
			i18n.Sprintf("raise its threads (consumeThreadMin in Java's client) or its members"))
	default:
		finding = newFinding(results.CauseConsumerThreads, g.Name, i18n.Sprintf("it has too few queues to consume in order"),
			i18n.Sprintf("each queue gets one thread, and the busiest needs at least %.1f; its messages wait %s",
				g.threadsNeeded(busiest), i18n.Micros(g.meanWait(busiest))),
			i18n.Sprintf("give topic %s more queues", g.Topic))
	}

	return finding, true
}

// findHighest returns the first entry with the highest value, or zero values if there is none.
func findHighest[K cmp.Ordered](
	all map[K]results.DeliveryTimes, value func(results.DeliveryTimes) int64,
) (key K, _ results.DeliveryTimes) {
	if len(all) > 0 {
		key = slices.MaxFunc(sortedKeys(all), func(a, b K) int { return cmp.Compare(value(all[a]), value(all[b])) })
	}
	return key, all[key]
}
