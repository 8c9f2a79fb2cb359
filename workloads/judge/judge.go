// Package judge holds a run to the thresholds of its workload. It reads only the plan, the
// summary of the run and its histograms. So a run is judged in the same way when it ends,
// when it is merged from the runs of several generators, and as a step of a capacity search.
//
// Thresholds per window are not judged here, because a run does not keep what was measured
// in each window: package load judges them meanwhile.
package judge

import (
	"fmt"
	"math"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
)

// Case is a run that is to be judged.
type Case struct {
	Plan *workloads.Plan
	Run  *results.Run
	// Samples returns the times of an operation of a group, or of all ("") together, in the
	// phases that keep accepts.
	Samples func(op, group string, keep func(phase string) bool) *hdrhistogram.Histogram
}

// Of returns the case of a run that was read from its folder.
func Of(plan *workloads.Plan, rec *results.Record) *Case {
	return &Case{Plan: plan, Run: &rec.Run, Samples: rec.Samples}
}

// Threshold judges a threshold over the whole time that it is about.
func (c *Case) Threshold(t workloads.Threshold) results.Threshold {
	out := results.Threshold{Expression: t.Text, Actual: "no samples"}
	if v, shown, ok := c.figure(t); ok {
		out.Actual, out.Passed = shown, t.Holds(v)
	}
	return c.proven(out, t)
}

// figure returns what a threshold is about, and how to show it; ok is false without samples.
func (c *Case) figure(t workloads.Threshold) (v float64, shown string, ok bool) {
	switch {
	case t.Metric == "catchUp" || t.Metric == "drainRate":
		v, ok = c.backlog(t)
	case t.Fault != "":
		v, ok = c.Run.LongestGap(t.Fault, t.Metric)
	case t.Op == "":
		var n int64
		n, ok = c.Run.Ledger.Value(t.Group, t.Metric)
		v = float64(n)
	case t.Metric == "errorRate" && (t.Op == results.OpReceive || t.Op == results.OpDelivery):
		v, ok = c.Run.MissingShare(t.Op, t.Phase, GroupName(c.Plan, t.Op, t.Group))
	default:
		s := c.Sum(t)
		v, ok = s.Figure(t.Metric)
		return v, s.Shown(t, v), ok
	}
	return v, t.FormatValue(v), ok
}

// backlog returns a metric of the backlog at the start of a phase: catchUp in microseconds,
// +Inf if the phase was too short for it, or drainRate. A phase that began without a backlog
// caught up at once, and meets any rate, unless the run had no delivery at all.
func (c *Case) backlog(t workloads.Threshold) (v float64, ok bool) {
	i := slices.IndexFunc(c.Run.Phases, func(p results.Phase) bool { return p.Name == t.Phase })
	if i < 0 || c.Run.Phases[i].CatchUp == nil && c.Run.Ledger.Received == 0 {
		return 0, false
	}
	after := c.Run.Phases[i].CatchUp
	switch rate := t.Metric == "drainRate"; {
	case rate && after != nil:
		return after.Rate, true
	case rate || after != nil && after.Millis < 0:
		return math.Inf(1), true
	case after == nil:
		return 0, true
	}
	return float64(after.Millis) * 1000, true
}

// Sum adds up what a threshold on an operation is about.
func (c *Case) Sum(t workloads.Threshold) *Sum {
	group := GroupName(c.Plan, t.Op, t.Group)
	s := &Sum{Times: c.Samples(t.Op, group, func(phase string) bool { return c.counts(phase, t.Phase) })}
	for i := range c.Run.Phases {
		p := &c.Run.Phases[i]
		if !c.counts(p.Name, t.Phase) {
			continue
		}
		if t.Phase != "" || !c.drains(p.Name) {
			s.Span += p.Length()
		}
		for k := range p.Operations {
			if o := &p.Operations[k]; o.Name == t.Op && o.Group == group {
				s.add(o, t.Metric)
			}
		}
	}
	if t.Op == results.OpReceive || t.Op == results.OpDelivery {
		s.Failed = c.neverCame(t, group)
	}
	return s
}

// neverCame returns how many messages have no time because no consumer got them. Those that
// a rewind left out are not meant: the ledger does not miss them.
func (c *Case) neverCame(t workloads.Threshold, group string) (n int64) {
	if c.Run.Shared() { // the consumers of other generators may have got them
		return 0
	}
	for i := range c.Run.Phases {
		p := &c.Run.Phases[i]
		if !c.counts(p.Name, t.Phase) {
			continue
		}
		missing, _ := p.Missing(t.Op, group)
		if t.Op == results.OpReceive { // the times of delayed messages are those of deliveries
			delayed, _ := p.Missing(results.OpDelivery, group)
			missing -= delayed
		}
		n += max(0, missing)
	}
	lost, _ := c.Run.Ledger.Value(t.Group, "lost")
	left, _ := c.Run.Ledger.Value(t.Group, "left")
	return min(n, lost+left)
}

// counts reports whether a phase is part of what a threshold is about: the one that it
// names, or all but warm-ups.
func (c *Case) counts(phase, asked string) bool {
	if asked != "" {
		return phase == asked
	}
	return !slices.ContainsFunc(c.Run.Phases, func(p results.Phase) bool { return p.Name == phase && p.Warmup })
}

// drains reports whether a phase only waits for consumers. So does one that the plan does
// not have: each run with consumers ends with such a phase.
func (c *Case) drains(phase string) bool {
	return !slices.ContainsFunc(c.Plan.Phases, func(p workloads.Phase) bool { return p.Name == phase && !p.Drain })
}

// GroupName returns the name under which a run has an operation of a group. It is empty if
// the group is the only one on its side, because its figures are then those of all groups.
func GroupName(plan *workloads.Plan, op, group string) string {
	groups := len(plan.Consumers)
	if op == results.OpSend || op == results.OpReply {
		groups = len(plan.Producers)
	}
	if groups == 1 {
		return ""
	}
	return group
}

// proven marks a threshold as open if the run cannot prove it.
//
// A count of the ledger that had no message to check proves nothing (see results.Coverage).
// Thresholds on lost messages and on messages that were not replayed
// are open if they would fail once the messages count that no consumer had reached
// when the run ended, or if it is not known which messages a group should receive.
// Thresholds on a backlog are open when several generators shared the load, because none
// of them knows what the consumers of the others have received. Those on the share that was
// not received are open as long as one of the generators is missing.
func (c *Case) proven(out results.Threshold, t workloads.Threshold) results.Threshold {
	unknown := results.Threshold{Expression: out.Expression, Open: true, Actual: "not known"}
	l, shared := &c.Run.Ledger, c.Run.Shard != nil || len(c.Run.Merged) > 0
	switch {
	case shared && (t.Metric == "catchUp" || t.Metric == "drainRate"),
		c.Run.Shared() && t.Metric == "errorRate" && (t.Op == results.OpReceive || t.Op == results.OpDelivery):
		return unknown
	case t.Op != "" || !out.Passed && !slices.Contains(results.ConsistencyChecks, t.Metric): // those have no value unless checked
		return out
	case t.Fault == "" && t.Phase == "" && c.Run.Coverage(t.Group, t.Metric) == results.NotChecked:
		return results.Threshold{Expression: out.Expression, Open: true, Actual: "not checked"}
	case t.Metric == "notReplayed":
		return c.unreached(out, t, "notReached", "had not come again")
	case t.Metric != "lost":
		return out
	}
	if open := l.GroupsWithUnknownTotal(); t.Group != "" && slices.Contains(open, t.Group) || len(open) > 0 && len(open) == len(l.Groups) {
		return unknown
	}
	return c.unreached(out, t, "left", "had not been consumed")
}

// unreached marks a threshold as open if it fails when another figure is added to its own.
func (c *Case) unreached(out results.Threshold, t workloads.Threshold, figure, words string) results.Threshold {
	known, _ := c.Run.Ledger.Value(t.Group, t.Metric)
	open, _ := c.Run.Ledger.Value(t.Group, figure)
	if open > 0 && !t.Holds(float64(known+open)) {
		out.Passed, out.Open = false, true
		out.Actual += fmt.Sprintf(", but %d %s when the run ended", open, words)
	}
	return out
}
