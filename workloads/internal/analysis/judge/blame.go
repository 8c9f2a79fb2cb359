package judge

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// newClientGaps has, for each gap of the workload's clients, the gap of a new client, which has no stale route.
var newClientGaps = map[string]string{
	results.GapClient: results.GapServer, results.GapClientMedian: results.GapServer, results.GapClientMin: results.GapServer,
	results.GapConsume: results.GapRead, results.GapConsumeMedian: results.GapRead, results.GapConsumeMin: results.GapRead,
}

// longestOutages has the clients and the gap of a new client for each metric that is the longest of some outages.
var longestOutages = map[string]struct{ clients, newClientGap string }{
	"outage.max":           {results.Producers, results.GapServer},
	"outage.consumers.max": {results.Consumers, results.GapRead},
}

// holdsForNewClients reports whether a threshold on the length of outages would hold for clients without a stale route.
// Only the probes of a planned fault show how long those would wait.
func (c *Case) holdsForNewClients(threshold workloads.Threshold) bool {
	metric, isOfOutages := longestOutages[threshold.Metric]
	if !isOfOutages {
		gap, isKnown := c.Run.LongestGap(threshold.Fault, newClientGaps[threshold.Metric])
		return isKnown && threshold.Holds(gap)
	}

	// Each outage that was too long needs a fault whose probes were served in time.
	hasLongOutage := false
	for _, outage := range c.Run.Outages {
		wasShort := !outage.Open && threshold.Holds(float64(outage.Millis)*1000)
		if outage.Clients != metric.clients || wasShort {
			continue
		}

		fault := c.Run.FaultOf(outage)
		if fault == nil {
			return false
		}
		if gap, isKnown := fault.Length(metric.newClientGap); !isKnown || !threshold.Holds(gap) {
			return false
		}
		hasLongOutage = true
	}

	return hasLongOutage
}

// dependsOnConsumers reports whether a threshold is about how fast the consumers take their messages.
func dependsOnConsumers(threshold workloads.Threshold) bool {
	return isOfDeliveries(threshold) || isOfGroups(threshold)
}

// assignBlame returns whose fault it is that a threshold has failed with a value, if it is not the generator's.
func (r *review) assignBlame(threshold workloads.Threshold, value float64) results.Party {
	isLimited := func(group workloads.Consumer) bool { return r.isLimitedByHandlers(&group, threshold) }
	failsMessages := func(group workloads.Consumer) bool {
		return covers(threshold.Group, group.Name) && r.Plan.MayFail(&group)
	}
	_, isOfService := r.coveredMatches(threshold)

	switch {
	case isOfService && (len(r.Run.Outages) > 0 || r.Run.Ledger.Lost > 0):
		// A service cannot answer a request that it does not get.
		return results.PartyTarget
	case isOfService:
		return results.PartyApplication
	case r.isOfNeighbor(threshold):
		return results.PartyNeighbor
	case r.isDueToWatchedGroup(threshold):
		return results.PartyApplication
	case threshold.Metric == "resent", threshold.Metric == "copies":
		// It is the client that decides to send a message again.
		return results.PartyClient
	case r.holdsForNewClients(threshold):
		return results.PartyClient
	case threshold.Metric == "dead" && slices.ContainsFunc(r.Plan.Consumers, failsMessages):
		return results.PartyClient
	case threshold.Metric == results.KindOutOfOrder && !r.hasOrderlyDisorder(threshold.Group):
		return results.PartyClient
	case dependsOnConsumers(threshold) && slices.ContainsFunc(r.Plan.Consumers, isLimited):
		return results.PartyClient
	case r.isDueToGroups(threshold), r.holdsWithoutHandlers(threshold), r.isDueToBehaviors(threshold, value):
		return results.PartyClient
	}
	return results.PartyTarget
}

// holdsWithoutHandlers reports whether a threshold on processed messages or on flows would hold for the target's part alone:
// the deliveries to the groups on the way, and their sends. Adding up their percentiles tends to overstate that part, so that
// a doubt counts against the target.
func (c *Case) holdsWithoutHandlers(threshold workloads.Threshold) bool {
	includesHandlers := threshold.Op == results.OpProcessed || threshold.Op == results.OpFlow
	isLatency := threshold.Unit == "us"
	if !includesHandlers || !(isLatency || isMissingShare(threshold)) {
		return false
	}

	part := workloads.Threshold{Phase: threshold.Phase, Metric: threshold.Metric, Unit: threshold.Unit}
	if threshold.Window > 0 && isLatency {
		part.Metric = "max" // no window can have been slower
	}

	var ofTarget float64
	for _, group := range c.Plan.Consumers {
		if !includesGroup(threshold, &group) {
			continue
		}

		part.Group = group.Name
		part.Op = results.OpReceive
		delivery, _, isKnown := c.computeMetric(part)
		if !isKnown {
			return false
		}
		ofTarget += delivery

		if group.Publish != nil {
			part.Op = results.OpSend
			send, _, _ := c.computeMetric(part)
			ofTarget += send
		}
	}

	return threshold.Holds(ofTarget)
}

// includesGroup reports whether a threshold depends on a consumer group. A flow includes the waits of all steps.
func includesGroup(threshold workloads.Threshold, group *workloads.Consumer) bool {
	isPartOfFlow := threshold.Op == results.OpFlow && group.Publish != nil
	return covers(threshold.Group, group.Name) || isPartOfFlow
}

// hasOrderlyDisorder reports whether messages were out of order in an orderly group: the named one, or any (""). The
// handlers of other groups run concurrently, and reorder messages by themselves.
func (c *Case) hasOrderlyDisorder(named string) bool {
	return slices.ContainsFunc(c.Plan.Consumers, func(group workloads.Consumer) bool {
		outOfOrder, _ := c.Run.Ledger.Value(group.Name, results.KindOutOfOrder)
		return group.Mode == workloads.Orderly && covers(named, group.Name) && outOfOrder > 0
	})
}

// isLimitedByHandlers reports whether the handlers of a group were fully occupied in a phase that a threshold covers.
func (c *Case) isLimitedByHandlers(group *workloads.Consumer, threshold workloads.Threshold) bool {
	if !includesGroup(threshold, group) {
		return false
	}

	return slices.ContainsFunc(c.Run.Phases, func(phase results.Phase) bool {
		return c.appliesTo(phase.Name, threshold.Phase) && c.wasBusyIn(&phase, group)
	})
}

// wasBusyIn reports whether the handlers of a group were fully occupied in a phase.
func (c *Case) wasBusyIn(phase *results.Phase, group *workloads.Consumer) bool {
	var perSecond float64
	if phase.CatchUp != nil {
		perSecond = phase.CatchUp.Rate
	}

	for _, o := range phase.Operations {
		if o.Name == results.OpReceive && o.Group == GroupName(c.Plan, o.Name, group.Name) {
			perSecond = max(perSecond, o.Rate)
		}
	}

	handlers := float64(max(1, group.Members) * max(1, group.Threads))
	return history.AreSaturated(c.occupiedHandlers(phase, group, perSecond), handlers)
}

// occupiedHandlers returns how many handlers a rate of messages occupies in a phase. By Little's law, that is the rate of calls
// times the processing time.
func (c *Case) occupiedHandlers(phase *results.Phase, group *workloads.Consumer, perSecond float64) float64 {
	callsPerMessage := 1.
	for _, o := range phase.Operations {
		if o.Name == results.OpProcessed && o.Group == GroupName(c.Plan, o.Name, group.Name) && o.Count > 0 {
			callsPerMessage = float64(o.Calls) / float64(o.Count)
		}
	}

	// Batches that were mostly empty have grown only late, and may have had one message each while the group fell behind.
	if callsPerMessage*float64(group.Batch) > 2 {
		callsPerMessage = max(1, callsPerMessage)
	}
	return perSecond * callsPerMessage * longestProcessingIn(c.Plan, phase.Name, group) / 1e6
}

// longestProcessingIn returns the highest mean processing time that a group has in any part of a phase, in microseconds.
func longestProcessingIn(plan *workloads.Plan, phaseName string, group *workloads.Consumer) float64 {
	current := group.Processing.Mean()
	for _, phase := range plan.Phases {
		longest := current
		for _, event := range phase.Events {
			processing, isChanged := event.Processing[group.Name]
			if !isChanged {
				continue
			}

			current = processing.Mean()
			if event.At == 0 { // the earlier time never applies in this phase
				longest = 0
			}
			longest = max(longest, current)
		}

		if phase.Name == phaseName {
			return longest
		}
	}
	return current
}

// survivesInterruption reports whether the rest of the run could not have undone the failure of a threshold. That is so
// if value is a count or the length of an outage, and is already too high.
func survivesInterruption(threshold workloads.Threshold, value float64) bool {
	// An outage that has not ended is +Inf, although it might have ended a moment later.
	_, isOfOutage := longestOutages[threshold.Metric]
	hasEnded := (isOfOutage || threshold.Fault != "") && !math.IsInf(value, 1)

	isCount := threshold.Def().Scope == results.OfLedger || threshold.Metric == results.MetricUnrecovered
	return (isCount || hasEnded) && value >= threshold.Value && !threshold.Holds(math.Inf(1))
}

// mayBeDueToDisturbance reports whether a threshold that has failed with a value might have held with a perfect generator.
func (r *review) mayBeDueToDisturbance(threshold workloads.Threshold, value float64) bool {
	return r.isDisturbed && !r.survivesDisturbance(threshold, value)
}

// survivesDisturbance reports whether a threshold would have failed with a perfect generator too. value is the value with
// which it has failed.
func (r *review) survivesDisturbance(threshold workloads.Threshold, value float64) bool {
	switch {
	case threshold.Metric == results.KindEarly:
		// Only a step of the clock can make a punctual message look early.
		return !slices.ContainsFunc(r.Generators, func(g history.GeneratorHealth) bool { return g.ClockStep != 0 })
	case slices.Contains(results.ViolationCounts, threshold.Metric):
		// No disturbance of a generator makes the target lose, repeat or change a message.
		return true
	case len(r.GeneratorFaults) > 0:
		// A generator without files or ports may have caused any of the rest.
		return false
	case threshold.Metric == results.MetricUnrecovered, threshold.Metric == "failed", threshold.Metric == "unknown":
		return true
	case threshold.Metric == "errorRate" && threshold.Window == 0:
		generatorShare := float64(r.countLateDrops()) / float64(max(1, r.Sum(threshold).Planned))
		return !threshold.Holds(value - generatorShare)
	case threshold.Default, threshold.Metric == "errorRate", threshold.Op != "" && math.IsInf(value, 1):
		// These fail through errors too, but the generator's share of those is not known.
		return r.countLateDrops() == 0
	case threshold.Unit == "us":
		return !threshold.Holds(value - float64(r.longestGeneratorDelay().Microseconds()))
	}

	return false
}

// longestGeneratorDelay returns the most that the generators can have added to a time.
func (r *review) longestGeneratorDelay() (longest time.Duration) {
	for _, generator := range r.Generators {
		lateness := time.Duration(generator.Lateness.Max) * time.Microsecond
		delay := max(lateness, generator.Interference.GC.Longest) + generator.ClockStep
		longest = max(longest, delay)
	}
	return longest
}
