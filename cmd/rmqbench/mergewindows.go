package main

import (
	"fmt"
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/judge"
)

// inWindows judges a threshold on a rate or a count in each of its windows. A shard has only its
// share of them, so they are added up from the timeline of the merged run. That has no groups.
func inWindows(t workloads.Threshold, plan *workloads.Plan, rec *results.Record) results.Threshold {
	if judge.GroupName(plan, t.Op, t.Group) != "" {
		return results.Threshold{Expression: t.Text, Actual: "not known", Open: true}
	}
	out := results.Threshold{Expression: t.Text, Actual: "no samples"}
	from, to := stretchOf(t, plan, &rec.Run)
	var worst float64
	var count, span int64
	_ = rec.EachPoint(func(p results.Point) error { // f has no error
		slack := p.SpanMillis / 10 // intervals end a little late
		if p.EndMillis-p.SpanMillis < from-slack || p.EndMillis > to+slack {
			return nil
		}
		count, span = count+p.Ops[t.Op].Count, span+p.SpanMillis
		if span+slack < t.Window.Milliseconds() {
			return nil
		}
		v := float64(count)
		if t.Metric == "rate" {
			v = results.PerSecond(count, time.Duration(span)*time.Millisecond)
		}
		if out.Actual == "no samples" || t.Worse(v, worst) {
			until := (time.Duration(p.EndMillis) * time.Millisecond).Round(100 * time.Millisecond)
			worst, out.Passed, out.Actual = v, t.Holds(v), fmt.Sprintf("%s in the %s until %s", t.Shown(v), t.Window, until)
		}
		count, span = 0, 0
		return nil
	})
	return out
}

// stretchOf returns when what a threshold is about began and ended, in milliseconds of the run.
func stretchOf(t workloads.Threshold, plan *workloads.Plan, run *results.Run) (from, to int64) {
	from = math.MaxInt64
	for _, p := range plan.Phases {
		i := slices.IndexFunc(run.Phases, func(q results.Phase) bool { return q.Name == p.Name })
		if i >= 0 && (p.Name == t.Phase || t.Phase == "" && !p.Warmup && !p.Drain) {
			from, to = min(from, run.Phases[i].StartMillis), max(to, run.Phases[i].EndMillis)
		}
	}
	return from, to
}
