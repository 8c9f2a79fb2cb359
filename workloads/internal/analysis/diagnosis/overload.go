package diagnosis

import (
	"math"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// overloadedGroup is a group that has fallen behind in a phase.
type overloadedGroup struct {
	*results.Overload
	name string
	// queues is the number of queues if each goes to one member, and 0 if any member can read any queue.
	queues int
	// margin is the share by which the group may be slower than was measured.
	margin float64
}

// demand returns the rate for which the group has to be sized.
func (g overloadedGroup) demand() float64 { return g.PeakInflow * (1 + g.margin) }

// overloadOf returns the overload of a group, or nil if it had none that is worth a finding. progress may be nil.
func overloadOf(progress *results.GroupProgress) *results.Overload {
	if progress == nil || !progress.Overload.IsLasting() {
		return nil
	}
	return progress.Overload
}

// explainMembers says how many members the group needs, if each is as fast as those that it had.
func (g overloadedGroup) explainMembers(cause results.Cause) results.Finding {
	each := g.ratePerMember()
	needed := max(g.activeMembers()+1, int(math.Ceil(g.demand()/each)))
	evidence := g.describeLimit().And(g.describeRise())
	needsMembers := func(members int, next i18n.Message) results.Finding {
		what := i18n.Sprintf("%s, and needs %d {member|members} instead of %d", g.describeOnset(), members, g.Members)
		finding := newFinding(cause, g.name, what, evidence, next)
		finding.Size = &results.Size{Members: members}
		return finding
	}

	// The member with the most queues decides whether the group keeps up.
	queuesPerMember := int(each / g.demand() * float64(g.queues))
	switch balanced := divideUp(g.queues, max(1, queuesPerMember)); {
	case g.queues == 0, queuesPerMember > 0 && balanced <= needed:
		return needsMembers(needed,
			i18n.Sprintf("run %d {member|members}, or give each more threads (consumeThreadMin in Java's client)", needed))
	case queuesPerMember > 0:
		return needsMembers(balanced, i18n.Sprintf("run %d {member|members}, or give each more threads; "+
			"%d are enough only with a number "+
			"of queues that they can share evenly, which %d is not", balanced, needed, g.queues))
	}

	what := i18n.Sprintf("%s, and needs %d {queue|queues} instead of %d", g.describeOnset(), needed, g.queues)
	finding := newFinding(cause, g.name, what, evidence,
		i18n.Sprintf("give its topic %d {queue|queues} and run one member for each, or give the members more threads", needed))
	finding.Size = &results.Size{Members: needed, Queues: needed}
	return finding
}

// explainQueues says how many queues a group needs that gives each of them one thread.
func (g overloadedGroup) explainQueues(cause results.Cause) results.Finding {
	needed := max(g.queues+1, int(math.Ceil(float64(g.queues)*g.demand()/g.Rate)))
	evidence := i18n.Sprintf("it manages %s with one thread for each queue", i18n.Rate(g.Rate)).And(g.describeRise())
	return g.needsQueues(cause, needed, evidence)
}

func (g overloadedGroup) needsQueues(cause results.Cause, needed int, evidence i18n.Message) results.Finding {
	finding := newFinding(cause, g.name,
		i18n.Sprintf("%s, and needs %d {queue|queues} instead of %d to consume in order", g.describeOnset(), needed, g.queues),
		evidence, i18n.Sprintf("give its topic %d {queue|queues}; more members do not help", needed))
	finding.Size = &results.Size{Queues: needed}
	return finding
}

// activeMembers returns how many members have a queue.
func (g overloadedGroup) activeMembers() int {
	if g.queues == 0 {
		return g.Members
	}
	return min(g.Members, g.queues)
}

// queuesOfBusiestMembers returns how many queues belong to the members that have the most.
func (g overloadedGroup) queuesOfBusiestMembers() int {
	members := g.activeMembers()
	if withMore := g.queues % members; withMore > 0 {
		return withMore * divideUp(g.queues, members)
	}
	return g.queues
}

// ratePerMember returns what a member manages that is never idle. Members with fewer queues than others may keep up, and then
// consume only what arrives.
func (g overloadedGroup) ratePerMember() float64 {
	members := g.activeMembers()
	mean := g.Rate / float64(members)
	withMore := g.queues % members
	if withMore == 0 {
		return mean
	}

	inflowOfOthers := g.Inflow * float64(g.queues-g.queuesOfBusiestMembers()) / float64(g.queues)
	return max(mean, (g.Rate-inflowOfOthers)/float64(withMore))
}

func (g overloadedGroup) describeOnset() i18n.Message {
	rate := i18n.Count(int64(math.Round(g.PeakInflow)))
	peak := i18n.Count(int64(i18n.Round3(g.PeakInflow)))
	seconds := i18n.Count((g.FromMillis + 500) / 1000)
	varies := g.PeakInflow > g.Inflow
	isAtOnce := g.FromMillis < time.Second.Milliseconds()

	switch {
	case varies && isAtOnce:
		return i18n.Sprintf("at up to %s {message|messages} a second, it falls behind at once", peak)
	case varies:
		return i18n.Sprintf("at up to %s {message|messages} a second, it falls behind after %s s", peak, seconds)
	case isAtOnce:
		return i18n.Sprintf("at %s {message|messages} a second, it falls behind at once", rate)
	}
	return i18n.Sprintf("at %s {message|messages} a second, it falls behind after %s s", rate, seconds)
}

func (g overloadedGroup) describeLimit() i18n.Message {
	if g.Members <= 1 {
		return i18n.Sprintf("it manages %s", i18n.Rate(g.Rate))
	}
	return i18n.Sprintf("it manages %s, and a busy member %s", i18n.Rate(g.Rate), i18n.Rate(g.ratePerMember()))
}

func (g overloadedGroup) describeRise() i18n.Message {
	return i18n.Sprintf("its backlog grows by %s in %s", i18n.Count(g.Rise), formatMillis(g.Millis))
}

func formatMillis(millis int64) string {
	return i18n.Micros(i18n.Tenths(time.Duration(millis) * time.Millisecond).Microseconds())
}

func divideUp(a, b int) int { return (a + b - 1) / b }

// findOverload returns the overload of one of the run's own groups, if more members or queues could have prevented it.
func (g *groupLoad) findOverload(queues int) (overloaded overloadedGroup, ok bool) {
	overload := overloadOf(g.phase.Group(g.Name))
	if overload == nil || overload.Members <= 0 || overload.Rate == 0 || g.Broadcast {
		return overloaded, false
	}

	overloaded = overloadedGroup{Overload: overload, name: g.Name}
	if g.Exclusive {
		overloaded.queues = queues
	}
	return overloaded, true
}

// explainOverload says what one of the run's own groups needs. With idle members it has their cause, and so
// replaces their finding.
func (g *groupLoad) explainOverload(overloaded overloadedGroup, hasIdleMembers bool) results.Finding {
	cause := results.CauseConsumerThreads
	if hasIdleMembers {
		cause = results.CauseIdleMembers
	}

	finding := overloaded.explainMembers(cause)
	if g.Serial && overloaded.queues > 0 && overloaded.Members*g.Threads >= overloaded.queues {
		finding = overloaded.explainQueues(cause)
	}

	if batch := g.meanBatch(); batch > 0 && 2*batch < float64(g.Batch) {
		finding.Evidence = finding.Evidence.And(i18n.Sprintf("its batches had only %.1f of %d {message|messages} on average",
			batch, g.Batch))
		finding.NextStep = finding.NextStep.And(i18n.Sprintf("its client fills the batches only behind a much larger backlog"))
	}
	return finding
}

// meanBatch returns the mean number of messages in a call of the handler, or 0 if it is not known.
func (g *groupLoad) meanBatch() float64 {
	for _, name := range []string{g.Name, ""} { // The only group of a run has no name.
		for _, o := range g.phase.Operations {
			if o.Name == results.OpProcessed && o.Group == name {
				return ratio(o.Count, o.Calls)
			}
		}
	}
	return 0
}

// waitsForHandlers reports whether the messages that the members had fetched waited for a thread. Unlike the utilization of a
// phase, this also shows an overload in a small part of the phase.
func (g *groupLoad) waitsForHandlers() bool {
	each := ratio(g.total.Processing, g.total.Count)
	return each >= millisecond && ratio(g.total.Waiting, g.total.Fetched) >= max(minConsumerWait, 2*each)
}
