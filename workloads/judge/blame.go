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
var newClientGaps = map[string]string{results.GapClient: results.GapServer, results.GapConsume: results.GapRead}

// blame returns whose fault a refuted threshold is, if it is not the generator's.
func (c *Case) blame(t workloads.Threshold) results.Party {
	newClientGap, isKnown := c.Run.LongestGap(t.Fault, newClientGaps[t.Metric])
	isOfDeliveries := t.Op == results.OpReceive || t.Op == results.OpDelivery || t.Def().Scope == results.OfPhase || t.Metric == "lag.max"

	switch {
	case t.Metric == "resent", t.Metric == "copies":
		return results.PartyClient
	case isKnown && t.Holds(newClientGap):
		return results.PartyClient
	case isOfDeliveries && slices.ContainsFunc(c.Plan.Consumers, func(g workloads.Consumer) bool { return c.handlersLimit(&g, t) }):
		return results.PartyClient
	}
	return results.PartyTarget
}

// handlersLimit reports whether the handlers of a group were fully occupied in a phase that a threshold covers.
func (c *Case) handlersLimit(g *workloads.Consumer, t workloads.Threshold) bool {
	if t.Group != "" && t.Group != g.Name {
		return false
	}

	handlers := float64(max(1, g.Members) * max(1, g.Threads))
	isBusyAt := func(perSecond float64) bool { return perSecond*g.Processing.Mean()/1e6 >= busyShare*handlers }
	for p, o := range c.Run.Operations {
		if o.Name != results.OpReceive || o.Group != GroupName(c.Plan, o.Name, g.Name) || !c.appliesTo(p.Name, t.Phase) {
			continue
		}
		if isBusyAt(o.Rate) || (p.CatchUp != nil && isBusyAt(p.CatchUp.Rate)) {
			return true
		}
	}
	return false
}

// survivesInterruption reports whether the rest of the run could not have undone the failure of a threshold.
func survivesInterruption(t workloads.Threshold) bool {
	isCount := t.Def().Scope == results.OfLedger || t.Metric == results.MetricUnrecovered
	return isCount && !t.Holds(math.Inf(1))
}

// survivesDisturbance reports whether a threshold would have failed with a perfect generator too. value is the value with
// which it has failed.
func (r *review) survivesDisturbance(t workloads.Threshold, value float64) bool {
	canSend := len(r.GeneratorFaults) == 0
	switch {
	case t.Metric == results.KindEarly:
		return !slices.ContainsFunc(r.Generators, func(g Generator) bool { return g.ClockStep != 0 })
	case slices.Contains(results.ViolationCounts, t.Metric):
		return true
	case t.Default, t.Metric == results.MetricUnrecovered: // the default check on errors accounts for late drops itself
		return canSend
	case t.Metric == "errorRate", t.Metric == "failed", t.Metric == "unknown", math.IsInf(value, 1):
		return canSend && r.lateDrops() == 0
	case t.Unit == "us":
		return canSend && !t.Holds(value-float64(r.longestDelay().Microseconds()))
	}
	return false
}

// longestDelay returns the most that the generators can have added to a time.
func (r *review) longestDelay() (d time.Duration) {
	for _, g := range r.Generators {
		lateness := time.Duration(g.Lateness.Max) * time.Microsecond
		d = max(d, max(lateness, g.Interference.GC.Longest)+g.ClockStep)
	}
	return d
}
