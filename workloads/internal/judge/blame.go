package judge

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// busyShare is the share of their time from which the handlers of a group, and not the target, limit its rate.
const busyShare = 0.8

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
	return isOfDeliveries(threshold) || threshold.Def().Scope == results.OfPhase || threshold.Metric == "lag.max"
}

// assignBlame returns whose fault it is that a threshold has failed with a value, if it is not the generator's.
func (r *review) assignBlame(threshold workloads.Threshold, value float64) results.Party {
	isLimited := func(group workloads.Consumer) bool { return r.isLimitedByHandlers(&group, threshold) }

	switch {
	case threshold.Metric == "resent", threshold.Metric == "copies":
		// It is the client that decides to send a message again.
		return results.PartyClient
	case r.holdsForNewClients(threshold):
		return results.PartyClient
	case threshold.Metric == results.KindOutOfOrder && !r.hasOrderlyDisorder(threshold.Group):
		return results.PartyClient
	case dependsOnConsumers(threshold) && slices.ContainsFunc(r.Plan.Consumers, isLimited):
		return results.PartyClient
	case r.isDueToBehaviors(threshold, value):
		return results.PartyClient
	}
	return results.PartyTarget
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
	if !covers(threshold.Group, group.Name) {
		return false
	}

	// By Little's law, the rate times the processing time is the number of handlers that are occupied.
	handlers := float64(max(1, group.Members) * max(1, group.Threads))
	isBusyAt := func(perSecond float64) bool { return perSecond*group.Processing.Mean()/1e6 >= busyShare*handlers }
	isBusy := func(o results.Operation) bool {
		return o.Name == results.OpReceive && o.Group == GroupName(c.Plan, o.Name, group.Name) && isBusyAt(o.Rate)
	}

	return slices.ContainsFunc(c.Run.Phases, func(phase results.Phase) bool {
		wasBusyCatchingUp := phase.CatchUp != nil && isBusyAt(phase.CatchUp.Rate)
		return c.appliesTo(phase.Name, threshold.Phase) && (wasBusyCatchingUp || slices.ContainsFunc(phase.Operations, isBusy))
	})
}

// survivesInterruption reports whether the rest of the run could not have undone the failure of a threshold. That is so
// if value is a count which is already too high.
func survivesInterruption(threshold workloads.Threshold, value float64) bool {
	isCount := threshold.Def().Scope == results.OfLedger || threshold.Metric == results.MetricUnrecovered
	return isCount && value >= threshold.Value && !threshold.Holds(math.Inf(1))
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
		return !slices.ContainsFunc(r.Generators, func(g GeneratorHealth) bool { return g.ClockStep != 0 })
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
