package capacity

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

// maxErrorShare is the share of sends that may fail. A cluster that rejects more does not sustain the rate.
const maxErrorShare = 0.001

// chooseThresholds returns the thresholds of --threshold or, without any, those of the workload.
func chooseThresholds(job *runner.Job, texts []string) (chosen []workloads.Threshold, _ error) {
	for _, text := range texts {
		threshold, err := language.ParseThreshold(job.Plan, text)
		if err != nil {
			return nil, i18n.Errorf("--threshold %q: %w", text, err)
		}
		if err := job.CheckThreshold(threshold); err != nil {
			return nil, err
		}
		chosen = append(chosen, threshold)
	}
	if len(chosen) > 0 {
		return chosen, nil
	}

	// A limit on what follows from the rate cannot hold at other rates.
	return slices.DeleteFunc(slices.Clone(job.Plan.Thresholds), func(t workloads.Threshold) bool {
		return t.Default || t.Def().Has(results.Volume)
	}), nil
}

// allThresholds returns the chosen thresholds, and those that apply whichever are chosen: the workload's replacements of
// default checks, and its thresholds that stop the load.
func allThresholds(plan *workloads.Plan, chosen []workloads.Threshold) []workloads.Threshold {
	kept := slices.DeleteFunc(slices.Clone(plan.Thresholds), func(t workloads.Threshold) bool {
		return !t.ReplacesDefault && !t.StopsSearch()
	})
	isKept := func(t workloads.Threshold) bool {
		return slices.ContainsFunc(kept, func(k workloads.Threshold) bool { return k.Text == t.Text })
	}

	return slices.Concat(slices.DeleteFunc(slices.Clone(chosen), isKept), kept)
}

// errorLimits returns thresholds on the failed sends of the peak phase, except where the workload has loosened that check. The
// default check averages over all phases, and a rejected message is never late, lost or in a backlog.
func errorLimits(plan *workloads.Plan) (limits []workloads.Threshold) {
	phase, _ := plan.PeakPhase()
	limit := func(subject, group string) workloads.Threshold {
		return workloads.Threshold{
			Text:   fmt.Sprintf("%s.send.errorRate <= %g%%", subject, 100*maxErrorShare),
			Phase:  phase.Name,
			Group:  group,
			Op:     results.OpSend,
			Metric: "errorRate",
			Cmp:    "<=",
			Value:  maxErrorShare,
			Unit:   "ratio",
		}
	}

	for _, a := range phase.Arrivals {
		if !plan.LimitsErrors(phase.Name, a.Producer, "") {
			limits = append(limits, limit(phase.Name+"."+a.Producer, a.Producer))
		}
	}

	if len(limits) == len(phase.Arrivals) {
		return []workloads.Threshold{limit(phase.Name, "")}
	}
	return limits
}

// stepConditions returns the thresholds that a step at a constant rate can show, and the limits on its failed sends. The other
// thresholds, such as those on faults, are left to the run that confirms the result.
func stepConditions(plan *workloads.Plan, thresholds []workloads.Threshold) (conditions []workloads.Condition) {
	_, peak := plan.PeakPhase()
	rates := map[string]float64{"": peak}
	for _, p := range plan.Phases {
		// The events of a phase, such as a fault or a pause, may be what its thresholds are about.
		if _, rate := p.ScalableRates(); len(p.Events) == 0 || rate == peak {
			rates[p.Name] = rate
		}
	}

	for _, t := range slices.Concat(thresholds, errorLimits(plan)) {
		isOfOperation := t.HasRunningValue() && !t.Def().Has(results.Volume)
		isOfLag := t.Metric == results.MetricMaxLag || t.Metric == results.MetricLagGrowth
		if (isOfOperation || isOfLag) && rates[t.Phase] > 0 {
			conditions = append(conditions, workloads.Condition{Threshold: t, Share: rates[t.Phase] / peak})
		}
	}
	return conditions
}

// allowedLateness returns how late the generator may be. Latencies include its lateness, so a late generator can only lower the
// result. It is called the limit only if it takes a considerable part of a threshold.
func allowedLateness(plan *workloads.Plan, thresholds []workloads.Threshold) time.Duration {
	const shareOfThreshold = 0.5
	allowed := 100 * time.Millisecond
	for _, t := range thresholds {
		if t.Op != "" && t.Unit == "us" {
			allowed = min(allowed, time.Duration(shareOfThreshold*t.Value)*time.Microsecond)
		}
	}

	if plan.Limits.LatenessP99 == 0 { // the workload allows any lateness
		return 0
	}
	return max(allowed, plan.Limits.LatenessP99)
}
