package judge

import (
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// survivesInterruption reports whether the rest of the run could not have undone the failure of a threshold. That is so
// if value is a count or the length of an outage, and is already too high.
func survivesInterruption(threshold workloads.Threshold, value float64) bool {
	// An outage that has not ended is +Inf, although it might have ended a moment later.
	isOfOutage := strings.HasPrefix(threshold.Metric, "outage.")
	hasEnded := (isOfOutage || threshold.Fault != "") && !math.IsInf(value, 1)

	isCount := threshold.Def().Scope == results.OfLedger || threshold.Metric == results.MetricUnrecovered || isOfFailures(threshold)
	return (isCount || hasEnded) && value >= threshold.Value && !threshold.Holds(math.Inf(1))
}

// valueSoFar returns the value of a threshold, in which an outage that has not ended has its observed length.
func (r *review) valueSoFar(threshold workloads.Threshold, value float64) float64 {
	if !math.IsInf(value, 1) {
		return value
	}

	run := *r.Run
	run.OutageTotals = map[string]results.OutageTotals{}
	for clients, totals := range r.Run.OutageTotals {
		totals.Open = false
		run.OutageTotals[clients] = totals
	}
	run.Faults = slices.Clone(run.Faults)
	for i := range run.Faults {
		run.Faults[i].Open = nil
	}

	ended := *r.Case
	ended.Run = &run
	return ended.evaluateWhole(threshold).value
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
	case slices.Contains(results.ViolationCounts, threshold.Metric), isOfFailures(threshold):
		// No disturbance of a generator makes the target lose, repeat, change or reject a message.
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
