package diagnosis

import (
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

const (
	// rateError is by how much a rate from offsets can be wrong. Advice on size allows for it.
	rateError = results.OffsetRateError
	// stoppedShare is the share of the inflow below which a group counts as not consuming.
	stoppedShare = 0.01
	// maxUnreadShare is the share of an overload without offsets, above which the brokers were in trouble too.
	maxUnreadShare = 0.1
	// notableFailures is the share of failed messages that is worth a finding, as for failed sends.
	notableFailures = 0.01
	// contentionFactor is how much longer the handlers must take under load, for their number not to be the limit.
	contentionFactor = 2
	// departureMillis is how far apart the brokers' list of members and the offsets can show one moment: a commit interval.
	departureMillis = 5000

	// More threads than these do nothing for one member of Java's client: it rejects a larger consumeThreadMin, and
	// stops popping at popThresholdForQueue.
	maxThreads    = 1000
	maxPopThreads = 96
)

// watchedGroup is an application's group in one phase.
type watchedGroup struct {
	run      *results.Run
	phase    *results.Phase
	progress *results.GroupProgress
	summary  results.WatchedGroup
}

// watchFindings explains the failures and the overloads of the application's groups in a phase.
func watchFindings(run *results.Run, phase *results.Phase) (all []candidate) {
	for i := range phase.Groups {
		progress := &phase.Groups[i]
		if !progress.Watched {
			continue
		}

		w := watchedGroup{run: run, phase: phase, progress: progress, summary: run.WatchedGroup(progress.Name)}
		isFailing := w.isFailing()
		if isFailing { // of all phases, that with the most failures keeps this finding
			impact := float64(w.summary.Failed+progress.Failures.Failed) * failureCost
			all = append(all, candidate{Finding: w.explainFailures(), impact: impact})
		}

		// Messages that wait for a retry are a backlog too, but no size of the group would shorten their wait.
		overload := overloadOf(progress)
		if overload == nil || (isFailing && 2*w.estimateFailedIn(overload) >= float64(overload.Rise)) {
			continue
		}

		finding := w.explainOverload()
		finding.Symptom = results.SymptomSlowDelivery

		// The area under the backlog is the time that the messages have waited.
		impact := float64(overload.Rise) * float64(overload.Millis) * millisecond / 2
		all = append(all, candidate{Finding: finding, impact: impact})
	}
	return all
}

// countArrivals returns how many messages have arrived for the group in the whole run.
func (w watchedGroup) countArrivals() (n float64) {
	for _, phase := range w.run.Phases {
		if g := phase.Group(w.summary.Name); g != nil && g.Trend != nil {
			n += g.Trend.Inflow * float64(g.Trend.Millis) / 1000
		}
	}
	return n
}

// estimateFailedIn returns how many messages of an overload have failed. POP can show a failure much later.
func (w watchedGroup) estimateFailedIn(overload *results.Overload) float64 {
	share := float64(w.summary.Failed) / max(1, w.countArrivals())
	return max(float64(overload.RetryingRise), share*overload.Inflow*float64(overload.Millis)/1000)
}

func (w watchedGroup) isFailing() bool {
	own := w.summary.OwnDeadLetters
	hasDiscardedOwn := (own != nil && *own > 0) || w.summary.OwnDropped > 0
	return hasDiscardedOwn || w.summary.HidesFailures || float64(w.summary.Failed) > notableFailures*w.countArrivals()
}

func (w watchedGroup) explainFailures() results.Finding {
	s := w.summary
	arrived := max(s.Failed, int64(math.Round(w.countArrivals()))) // the offsets leave out the last moments
	evidence := i18n.Sprintf("%s {message|messages} arrived", i18n.Count(arrived))
	if s.Retries != nil {
		evidence = evidence.And(i18n.Sprintf("%s {retry|retries}", i18n.Count(*s.Retries)))
	}
	if s.DeadLetters != nil {
		evidence = evidence.And(i18n.Sprintf("%s dead {letter|letters}", i18n.Count(*s.DeadLetters)))
	}

	next := adviseOnHandlerErrors()
	switch {
	case w.progress.Offsets.Pops && w.wasInterrupted():
		next = i18n.Sprintf("a broker or a member was away, and POP repeats what was not acknowledged meanwhile").And(next)
	case w.run.Ledger.Sent > 0 && s.Failed >= w.run.Ledger.Acked/2:
		next = next.And(i18n.Sprintf("if it cannot parse the bodies, give the producer a `content` template"))
	}
	what := i18n.Sprintf("%s {message|messages} failed or timed out in its handlers", i18n.Count(s.Failed))
	if s.HidesFailures {
		what = i18n.Sprintf("messages fail or time out in its handlers")
	}
	return newFinding(results.CauseFailingHandlers, s.Name, what, evidence, next)
}

// wasInterrupted reports whether a broker had a known event, or the group has lost a member.
func (w watchedGroup) wasInterrupted() bool {
	hasLeft := func(e results.Event) bool { return e.What == results.MembersLeft && e.Group == w.summary.Name }
	return len(listEvents(w.run)) > 0 || slices.ContainsFunc(w.run.Events, hasLeft)
}

func adviseOnHandlerErrors() i18n.Message {
	return i18n.Sprintf("look for the handler's errors in the application's log")
}

// explainOverload says why a group has fallen behind. A size follows only from a group that was saturated:
// all of its members worked as fast as ever, on all queues. Each case rules out one part of that.
func (w watchedGroup) explainOverload() results.Finding {
	s := w.summary
	g := overloadedGroup{Overload: w.progress.Overload, name: s.Name, margin: rateError}
	if !w.progress.Offsets.Pops {
		g.queues = w.progress.Offsets.Queues
	}
	finding := func(evidence, next i18n.Message) results.Finding {
		return newFinding(results.CauseFallsBehind, g.name, g.describeOnset(), evidence.And(g.describeRise()), next)
	}

	switch {
	case w.hasLostMember():
		return newFinding(results.CauseMemberLeft, g.name, i18n.Sprintf("it falls behind after a member has left"),
			i18n.Sprintf("it manages %s", i18n.Rate(g.Rate)).And(g.describeRise()),
			i18n.Sprintf("find out why that member has stopped"))

	case g.Members == 0:
		return finding(i18n.Sprintf("it has no members"), i18n.Sprintf("start the application, or find out why it has left the group"))

	case s.Kind == results.ConsumerOrderly && s.FailedShare > rateError:
		return newFinding(results.CauseFailingHandlers, g.name, i18n.Sprintf("its handlers fail, and each retry blocks a queue"),
			i18n.Sprintf("its members report that up to %s of the calls fail", i18n.Percent(s.FailedShare)).And(g.describeRise()),
			adviseOnHandlerErrors())

	case g.Rate < stoppedShare*g.Inflow:
		return finding(i18n.Sprintf("its offsets hardly move"),
			i18n.Sprintf("look for a handler that hangs: an offset never moves past an unfinished message"))

	case s.CountsFetches:
		return finding(i18n.Sprintf("it fetches %s, and its acknowledgements cannot be read", i18n.Rate(g.Rate)),
			i18n.Sprintf("measure its limit with `match`"))

	case float64(w.progress.Offsets.UnreadMillis) > maxUnreadShare*float64(g.Millis):
		return finding(i18n.Sprintf("its offsets could not be read for %s", formatMillis(w.progress.Offsets.UnreadMillis)),
			i18n.Sprintf("look at the brokers first, which may have been too slow for the group as well"))

	case s.Kind == results.ConsumerGRPC && 2*g.InFlight < min(g.Rise, maxPopThreads):
		return finding(g.describeLimit().And(i18n.Sprintf("its members had fetched only %s of the waiting messages",
			i18n.Count(g.InFlight))),
			i18n.Sprintf("give a simple consumer more threads; for a push consumer, look for a slow proxy or for ordered messages"))

	case w.hasIdleQueues(g):
		return finding(i18n.Sprintf("only %d of its %d {queue|queues} {1:has|have} a backlog", g.QueuesBehind, g.queues),
			i18n.Sprintf("look for a hot key, a slow member or a message that hangs; more members do not help a single queue"))

	case g.BestRate > (1+3*rateError)*g.Rate:
		return finding(i18n.Sprintf("it slows down to %s, and manages %s at other times", i18n.Rate(g.Rate), i18n.Rate(g.BestRate)),
			i18n.Sprintf("look for an instance that has stopped, or a pause of the application or of what its handlers call"))

	case s.MaxHandlerMillis > contentionFactor*s.MinHandlerMillis:
		return finding(
			g.describeLimit().And(i18n.Sprintf("the time of its handlers varies from %s to %s",
				formatHandlerTime(s.MinHandlerMillis), formatHandlerTime(s.MaxHandlerMillis))),
			i18n.Sprintf("look for what the handlers share, such as a database, a lock or the CPU; more threads would wait for it too"))
	}
	return w.adviseOnSize(g)
}

// hasLostMember reports whether the overload began when a member left, or went on without that member.
func (w watchedGroup) hasLostMember() bool {
	overload := w.progress.Overload
	began := w.phase.StartMillis + overload.FromMillis

	missing := 0 // a rolling deployment adds as many members as it removes
	for _, e := range w.run.Events {
		switch {
		case e.Group != w.summary.Name:
		case e.What == results.MembersLeft && max(e.AtMillis-began, began-e.AtMillis) <= departureMillis:
			return true
		case e.AtMillis > began+overload.Millis/2:
		case e.What == results.MembersLeft:
			missing++
		case e.What == results.MembersJoined:
			missing--
		}
	}
	return missing > 0
}

// hasIdleQueues reports whether fewer queues have a backlog than would in a group that is too small.
func (w watchedGroup) hasIdleQueues(g overloadedGroup) bool {
	if g.queues == 0 || g.Members < 0 {
		return false
	}

	// A thread of an orderly consumer stays with its queue until that is empty.
	expected := g.queuesOfBusiestMembers()
	if threads := g.Members * w.summary.Threads; w.summary.Kind == results.ConsumerOrderly && threads < g.queues {
		expected -= threads
	}
	return g.QueuesBehind < expected
}

// adviseOnSize names what limits a saturated group, and how much of it the highest inflow needs.
func (w watchedGroup) adviseOnSize(g overloadedGroup) results.Finding {
	s := w.summary
	var finding results.Finding
	switch {
	case s.Kind == results.ConsumerOrderly:
		finding = g.explainOrderly(s.Threads)
	case g.Members < 0:
		finding = g.explainFactor()
	default:
		finding = w.explainThreads(g)
	}

	if s.Kind == "" && g.queues > 0 {
		finding.NextStep = finding.NextStep.And(i18n.Sprintf("if it consumes in order, only more queues help"))
	}
	if s.MaxHandlerMillis > 0 && finding.Size != nil {
		finding.NextStep = finding.NextStep.And(i18n.Sprintf("if a call is faster at a low rate, look at its database or lock first"))
		finding.Evidence = finding.Evidence.And(i18n.Sprintf("a call of its handler takes %s", formatHandlerTime(s.MaxHandlerMillis)))
	}
	return finding
}

// explainThreads asks for more threads if those are the limit, and otherwise for more members.
func (w watchedGroup) explainThreads(g overloadedGroup) results.Finding {
	s := w.summary
	withMembers := g.explainMembers(results.CauseFallsBehind)

	// The member with the most queues decides whether the group keeps up.
	share := 1 / float64(g.Members)
	limit := maxPopThreads
	if g.queues > 0 {
		share = float64(divideUp(g.queues, g.activeMembers())) / float64(g.queues)
		limit = maxThreads
	}
	needed := max(s.Threads+1, int(math.Ceil(float64(s.Threads)*share*g.demand()/g.ratePerMember())))

	// By Little's law, the busy threads are the rate times the time of a call.
	busy := g.ratePerMember() * s.MaxHandlerMillis / 1000
	switch {
	case s.Threads == 0:
		return withMembers
	case busy > 0 && !history.AreSaturated(busy, float64(s.Threads)):
		return newFinding(results.CauseFallsBehind, g.name, g.describeOnset(),
			g.describeLimit().And(i18n.Sprintf("the topic keeps only %.1f of a member's %d {thread|threads} busy", busy, s.Threads)),
			i18n.Sprintf("look for a lack of CPU, for other topics that use its threads, or for a limit such as pullInterval"))
	case needed > limit && withMembers.Size.Queues == 0:
		withMembers.NextStep = i18n.Sprintf("run %d {member|members}", withMembers.Size.Members)
		return withMembers
	case needed > limit:
		return withMembers
	}

	next := adviseThreads(needed)
	if other := withMembers.Size; other.Queues == 0 {
		next = next.And(i18n.Sprintf("if the handlers are short of CPU, run %d {member|members} instead", other.Members))
	}

	finding := newFinding(results.CauseFallsBehind, g.name, g.needsThreads(needed, s.Threads), withMembers.Evidence, next)
	finding.Size = &results.Size{Threads: needed}
	return finding
}

func (g overloadedGroup) needsThreads(needed, threads int) i18n.Message {
	return i18n.Sprintf("%s, and needs %d {thread|threads} in each member instead of %d", g.describeOnset(), needed, threads)
}

func adviseThreads(threads int) i18n.Message {
	return i18n.Sprintf("give each member %d {thread|threads} (consumeThreadMin and consumeThreadMax; in Spring, "+
		"consumeThreadNumber and consumeThreadMax)", threads)
}

// explainOrderly sizes a group in which each message that is being handled needs both a queue and a thread.
// threads are those of one member, or 0 if its client has one for each queue.
func (g overloadedGroup) explainOrderly(threads int) results.Finding {
	if threads == 0 || g.Members < 0 {
		return g.explainQueues(results.CauseFallsBehind)
	}

	parallel := min(g.queues, g.activeMembers()*threads)
	needed := max(parallel+1, int(math.Ceil(float64(parallel)*g.demand()/g.Rate)))
	queues := max(g.queues, needed)
	neededThreads := divideUp(needed*divideUp(queues, g.Members), queues) // by the member with the most queues
	evidence := i18n.Sprintf("it manages %s with %d {message|messages} at a time", i18n.Rate(g.Rate), parallel).And(g.describeRise())

	if queues == g.queues {
		finding := newFinding(results.CauseFallsBehind, g.name, g.needsThreads(neededThreads, threads), evidence,
			adviseThreads(neededThreads))
		finding.Size = &results.Size{Threads: neededThreads}
		return finding
	}

	finding := g.needsQueues(results.CauseFallsBehind, queues, evidence)
	if neededThreads > threads {
		finding.Size.Threads = neededThreads
		finding.What = i18n.Sprintf("%s, with %d {thread|threads} in each member instead of %d", finding.What, neededThreads, threads)
		finding.NextStep = i18n.Sprintf("give its topic %d {queue|queues}, on all brokers together", queues).
			And(adviseThreads(neededThreads))
	}
	return finding
}

// explainFactor sizes a group behind a proxy, of which the brokers know neither the members nor the threads.
func (g overloadedGroup) explainFactor() results.Finding {
	factor := math.Ceil(10*g.demand()/g.Rate) / 10
	finding := newFinding(results.CauseFallsBehind, g.name,
		i18n.Sprintf("%s, and needs %.1f times as many threads", g.describeOnset(), factor),
		g.describeLimit().And(g.describeRise()),
		i18n.Sprintf("multiply its threads (consumptionThreadCount in the gRPC client) or its members by %.1f; "+
			"the brokers do not know how many it has", factor))
	finding.Size = &results.Size{Factor: factor}
	return finding
}

func formatHandlerTime(millis float64) string { return i18n.Micros(int64(millis * millisecond)) }
