// Package backlog finds out whether a group keeps up, by definition 5 of docs/concepts/definitions.md: a
// group falls behind if its wait grows. Its backlog alone does not show that. Under a rising load, more
// and more messages are in the handlers of a group that keeps up (Little's law), but none takes longer.
package backlog

import (
	"math"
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
			describeWatched(group, curve.Samples, joinPhases(curves, curve.Group))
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

	samples = withoutSteadyRetries(samples)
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

// withoutSteadyRetries takes the messages that wait for a retry out of the backlog, unless their number keeps
// growing. If retries succeed, that number rises only until the first of them are due.
func withoutSteadyRetries(samples history.Curve) history.Curve {
	middle := samples[len(samples)/2].Retrying
	end := samples[len(samples)-1].Retrying

	// Failures are random, so this is three standard deviations of the difference between two such numbers.
	if chance := 3 * math.Sqrt(middle+end); end-middle > chance {
		return samples
	}

	samples = slices.Clone(samples)
	for i := range samples {
		samples[i].Backlog = max(0, samples[i].Backlog-samples[i].Retrying)
		samples[i].Retrying = 0
	}
	return samples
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

const (
	// commitInterval is that of Apache's clients.
	commitInterval = 5 * time.Second
	// sustainedTime is how long a group must keep a rate to have shown that it manages it.
	sustainedTime = 2 * commitInterval
)

// joinPhases returns the curve of a group through all phases.
func joinPhases(curves []history.GroupCurve, group string) (whole history.Curve) {
	for _, curve := range curves {
		if curve.Group == group {
			whole = append(whole, curve.Samples...)
		}
	}
	return whole
}

// describeWatched sets what takes the whole run of a watched group to know: a message may have waited
// since an earlier phase, and another phase may show that the group can be faster.
func describeWatched(group *results.GroupProgress, samples, whole history.Curve) {
	if !group.Watched || group.Trend == nil || len(samples) < 2 {
		return
	}

	// The run has measured the wait in each queue, but only since its start. The curve also dates an older backlog.
	var longest time.Duration
	if measured := group.Trend.MaxWaitMillis; measured != nil {
		longest = time.Duration(*measured) * time.Millisecond
	}
	arrivals := withEarlierArrivals(whole)
	for _, s := range samples {
		if s.Backlog >= 1 {
			longest = max(longest, arrivals.Wait(s))
		}
	}
	group.Trend.MaxWaitMillis = new(longest.Milliseconds())

	overload := group.Overload
	if overload == nil {
		return
	}

	from := samples[0].At + time.Duration(overload.FromMillis)*time.Millisecond
	before := whole[:whole.IndexAt(from)+1]
	after := samples[samples.IndexAt(from+time.Duration(overload.Millis)*time.Millisecond):]
	overload.BestRate = max(bestRate(before, overload.Members), bestRate(after, overload.Members))

	// Unless the backlog grows throughout the phase, the wait has to rise by more than an application's does by
	// itself. Its handlers vary by as much as they take. A cold JVM, or a lite pull consumer whose commits are
	// outdated, falls behind by up to commitInterval, and then no further.
	usual := arrivals.Wait(before[len(before)-1])
	variation := commitInterval
	if overload.Open {
		variation = min(commitInterval, max(minOverload, usual))
	}
	if !group.Trend.Grows() && arrivals.Wait(after[0])-usual <= variation {
		group.Overload = nil
	}
}

// bestRate returns the highest consumption rate over sustainedTime with at most a number of members, or 0.
// Half that time has to do for a shorter curve.
func bestRate(samples history.Curve, members int) (best float64) {
	length := max(sustainedTime/2, min(sustainedTime, samples.Length()))
	hasMore := func(s history.Sample) bool { return s.Members > members }

	for i, first := range samples {
		window := samples[i : samples.IndexAt(first.At+length)+1]
		if window.Length() >= length && !slices.ContainsFunc(window, hasMore) {
			best = max(best, fitRate(window))
		}
	}
	return best
}
