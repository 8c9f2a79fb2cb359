// Package backlog finds out whether a group keeps up, by definition 5 of docs/concepts/definitions.md: a
// group falls behind if its wait grows. Its backlog alone does not show that. Under a rising load, more
// and more messages are in the handlers of a group that keeps up (Little's law), but none takes longer.
package backlog

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/results/stats"
	"rmqbench/workloads/internal/history"
)

// Describe sets the growth and the overload of each group of a phase that has a curve.
func Describe(phase *results.Phase, curves []history.GroupCurve) {
	for _, curve := range curves {
		if group := phase.Group(curve.Group); group != nil && curve.Phase == phase.Name {
			DescribeGroup(group, curve)
			withdrawCatchUp(phase, group)
		}
	}
}

// withdrawCatchUp corrects a catch-up during which a group kept falling behind. An observation may
// begin in an overload, whose first waits then pass for the time that the handlers take.
func withdrawCatchUp(phase *results.Phase, group *results.GroupProgress) {
	if !phase.Observed || phase.CatchUp == nil || group.CatchUp == nil || !group.Overload.IsLasting() {
		return
	}
	if group.Overload.Open && group.Overload.FromMillis < group.CatchUp.Millis {
		group.CatchUp.Millis = -1
		phase.CatchUp.Millis = -1
	}
}

// DescribeGroup sets the growth and the overload of a group, if it has a trend.
func DescribeGroup(group *results.GroupProgress, curve history.GroupCurve) {
	samples := curve.Samples
	if group.Trend == nil || len(samples) < 2 {
		return
	}

	arrivals := withEarlierArrivals(samples)
	var backlogs, waits []stats.Point
	for _, s := range samples {
		backlogs = append(backlogs, stats.Point{X: s.At.Seconds(), Y: s.Backlog})
		waits = append(waits, stats.Point{X: s.At.Seconds(), Y: arrivals.Wait(s).Seconds()})
	}

	// At a steady inflow, the backlog grows by the inflow times the growth of the wait. The wait also grows
	// while a group works off an earlier burst, so only the growth that both show is certain.
	group.Trend.Growth = nil
	if slope, atLeast, ok := stats.Slope(backlogs); ok {
		_, ofWait, _ := stats.Slope(waits)
		inflow := group.Trend.Inflow

		// The samples between two commits share the error of those commits, which the confidence bound cannot see.
		blurred := 1.5 * inflow * curve.Blur.Seconds() / samples.Length().Seconds()
		group.Trend.Growth = &results.Growth{Rate: slope, AtLeast: min(atLeast, inflow*ofWait) - blurred}
	}
	group.Overload = findOverload(samples, arrivals, curve.Blur, group.Trend.Grows())
}

// withEarlierArrivals extends a curve backwards, as if its first backlog had arrived at its early inflow.
func withEarlierArrivals(samples history.Curve) history.Curve {
	first := samples[0]
	inflow, _ := samples[:len(samples)/8+2].Rates()
	if inflow == 0 || first.Backlog == 0 {
		return samples
	}

	age := time.Duration(first.Backlog / inflow * float64(time.Second))
	return slices.Concat(history.Curve{{At: first.At - age, Arrived: first.Arrived - first.Backlog}}, samples)
}
