package judge

import (
	"cmp"
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// busyShare is the share of their time from which the handlers of a group, and not the target, limit its rate.
const busyShare = 0.8

// newClientGaps has, for each gap of the workload's clients, the gap of a new client, which has no stale route.
var newClientGaps = map[string]string{results.GapClient: results.GapServer, results.GapConsume: results.GapRead}

// longestOutages has the clients and the gap of a new client for each metric that is the longest of some outages.
var longestOutages = map[string]struct{ clients, newClientGap string }{
	"outage.max":           {results.Producers, results.GapServer},
	"outage.consumers.max": {results.Consumers, results.GapRead},
}

// holdsForNewClients reports whether a threshold on the length of outages would hold for clients without a stale route.
// Only the probes of a planned fault show how long those would wait.
func (c *Case) holdsForNewClients(t workloads.Threshold) bool {
	metric, isOfOutages := longestOutages[t.Metric]
	if !isOfOutages {
		gap, isKnown := c.Run.LongestGap(t.Fault, newClientGaps[t.Metric])
		return isKnown && t.Holds(gap)
	}

	hasLongOutage := false
	for _, o := range c.Run.Outages {
		wasShort := !o.Open && t.Holds(float64(o.Millis)*1000)
		if o.Clients != metric.clients || wasShort {
			continue
		}

		f := c.Run.FaultOf(o)
		if f == nil {
			return false
		}
		if gap, isKnown := f.Length(metric.newClientGap); !isKnown || !t.Holds(gap) {
			return false
		}
		hasLongOutage = true
	}
	return hasLongOutage
}

// blame returns whose fault a refuted threshold is, if it is not the generator's.
func (c *Case) blame(t workloads.Threshold) results.Party {
	dependsOnHandlers := isOfDeliveries(t) || t.Def().Scope == results.OfPhase || t.Metric == "lag.max"
	isLimited := func(g workloads.Consumer) bool { return c.handlersLimit(&g, t) }

	switch {
	case t.Metric == "resent", t.Metric == "copies":
		return results.PartyClient
	case c.holdsForNewClients(t):
		return results.PartyClient
	case t.Metric == results.KindOutOfOrder && !c.hasOrderlyDisorder(t.Group):
		return results.PartyClient
	case dependsOnHandlers && slices.ContainsFunc(c.Plan.Consumers, isLimited):
		return results.PartyClient
	}
	return results.PartyTarget
}

// hasOrderlyDisorder reports whether messages were out of order in an orderly group: the named one, or any (""). The
// handlers of other groups run concurrently, and reorder messages by themselves.
func (c *Case) hasOrderlyDisorder(group string) bool {
	return slices.ContainsFunc(c.Plan.Consumers, func(g workloads.Consumer) bool {
		n, _ := c.Run.Ledger.Value(g.Name, results.KindOutOfOrder)
		return g.Mode == workloads.Orderly && cmp.Or(group, g.Name) == g.Name && n > 0
	})
}

// handlersLimit reports whether the handlers of a group were fully occupied in a phase that a threshold covers.
func (c *Case) handlersLimit(g *workloads.Consumer, t workloads.Threshold) bool {
	if t.Group != "" && t.Group != g.Name {
		return false
	}

	handlers := float64(max(1, g.Members) * max(1, g.Threads))
	isBusyAt := func(perSecond float64) bool { return perSecond*g.Processing.Mean()/1e6 >= busyShare*handlers }
	isBusy := func(o results.Operation) bool {
		return o.Name == results.OpReceive && o.Group == GroupName(c.Plan, o.Name, g.Name) && isBusyAt(o.Rate)
	}

	return slices.ContainsFunc(c.Run.Phases, func(p results.Phase) bool {
		wasBusyCatchingUp := p.CatchUp != nil && isBusyAt(p.CatchUp.Rate)
		return c.appliesTo(p.Name, t.Phase) && (wasBusyCatchingUp || slices.ContainsFunc(p.Operations, isBusy))
	})
}

// survivesInterruption reports whether the rest of the run could not have undone the failure of a threshold. That is so
// if value is a count which is already too high.
func survivesInterruption(t workloads.Threshold, value float64) bool {
	isCount := t.Def().Scope == results.OfLedger || t.Metric == results.MetricUnrecovered
	return isCount && value >= t.Value && !t.Holds(math.Inf(1))
}

// survivesDisturbance reports whether a threshold would have failed with a perfect generator too. value is the value with
// which it has failed.
func (r *review) survivesDisturbance(t workloads.Threshold, value float64) bool {
	switch {
	case t.Metric == results.KindEarly:
		return !slices.ContainsFunc(r.Generators, func(g GeneratorHealth) bool { return g.ClockStep != 0 })
	case slices.Contains(results.ViolationCounts, t.Metric):
		return true
	case len(r.GeneratorFaults) > 0:
		return false
	case t.Metric == results.MetricUnrecovered, t.Metric == "failed", t.Metric == "unknown":
		return true
	case t.Metric == "errorRate" && t.Window == 0:
		return !t.Holds(value - float64(r.lateDrops())/float64(max(1, r.Sum(t).Planned)))
	case t.Default, t.Metric == "errorRate", t.Op != "" && math.IsInf(value, 1):
		return r.lateDrops() == 0
	case t.Unit == "us":
		return !t.Holds(value - float64(r.longestGeneratorDelay().Microseconds()))
	}

	return false
}

// longestGeneratorDelay returns the most that the generators can have added to a time.
func (r *review) longestGeneratorDelay() (d time.Duration) {
	for _, g := range r.Generators {
		lateness := time.Duration(g.Lateness.Max) * time.Microsecond
		d = max(d, max(lateness, g.Interference.GC.Longest)+g.ClockStep)
	}
	return d
}
