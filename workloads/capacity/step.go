package capacity

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/judge"
)

func (s *Search) evaluateStep(step Step, rec *results.Record, monitor *stepMonitor) *results.CapacityStep {
	run := &rec.Run
	result := &results.CapacityStep{Dir: runDirName(rec), Rate: step.Rate, Length: step.Length, Hold: step.Hold}
	result.Use = s.resourceUsage(rec, monitor)
	result.Findings = run.Diagnosis.Findings

	for p, o := range run.Operations {
		if p.Name == s.record.Phase && o.Name == results.OpSend && o.Group == "" {
			result.Achieved = o.Rate
			result.Latency = o.Latency
		}
	}

	result.Latencies = map[string]results.Latency{}
	for _, o := range s.thresholds {
		if t, ok := s.latencyOf(o); ok {
			sum := judge.Of(s.job.Plan, rec).Sum(t)
			result.Latencies[o.Text] = results.LatencyOfDue(sum.Times, sum.Failed, t.Metric)
		}
	}

	outcome, reason := s.stepOutcome(rec, result)
	result.Outcome = string(outcome)
	result.Verdict = run.Result()
	result.Violation = !monitor.violation.IsZero()
	result.Reason = reason
	return result
}

// stepOutcome derives the outcome of a step from the verdict on its run, and fills in result.Thresholds. The conditions
// of the search that are no thresholds of the run can only make it worse. Every outcome but Met has a reason.
func (s *Search) stepOutcome(rec *results.Record, result *results.CapacityStep) (StepResult, i18n.Message) {
	run := &rec.Run
	missed := run.MissedThresholds()
	var short i18n.Message

	for _, wanted := range s.thresholds {
		t, tooFew := s.evaluateThreshold(rec, wanted)
		result.Thresholds = append(result.Thresholds, t)

		switch {
		case !tooFew.IsZero():
			short = tooFew
			result.Need = max(result.Need, s.requiredLength(rec, wanted, result.Length))
		case wanted.lag && !t.Passed:
			missed = append(missed, t)
		}
	}

	for _, t := range run.Thresholds {
		isListed := slices.ContainsFunc(result.Thresholds, func(wanted results.Threshold) bool {
			return wanted.Expression == t.Expression
		})
		if !isListed && (!t.Default || t.State() == results.Refuted) {
			result.Thresholds = append(result.Thresholds, t)
		}
	}

	queue := evaluateSendQueue(rec, s.record.Phase)
	result.Thresholds = append(result.Thresholds, queue)
	if !queue.Passed {
		missed = append(missed, queue)
	}

	switch verdict := run.Result(); {
	case verdict == results.ResultIncomplete: // for example a full disk, which any rate would cause eventually
		return Invalid, i18n.Coded("step.aborted", "the run was aborted: %s", run.Verdict.Cause())
	case verdict == results.ResultInvalid:
		return Invalid, run.Verdict.Cause()
	case len(missed) > 0:
		result.OnlyConsumers = s.onlyConsumersMissed(missed)
		return Missed, missed[0].Miss()
	case !short.IsZero():
		return Short, short
	case verdict == results.ResultInconclusive:
		return Inconclusive, run.UnknownThresholds()[0].Doubt()
	}
	return Met, i18n.Message{}
}

// onlyConsumersMissed reports whether slow consumers alone can explain all missed thresholds.
func (s *Search) onlyConsumersMissed(missed []results.Threshold) bool {
	for _, t := range missed {
		if !slices.ContainsFunc(s.thresholds, func(o threshold) bool { return o.Text == t.Expression && o.dependsOnConsumers() }) {
			return false
		}
	}
	return true
}

// findViolation describes the first check on lost or damaged messages that a run refuted, if there is one.
func findViolation(plan *workloads.Plan, rec *results.Record) i18n.Message {
	for _, missed := range rec.Run.MissedThresholds() {
		countsViolations := func(t workloads.Threshold) bool {
			return t.Text == missed.Expression && slices.Contains(results.ViolationCounts, t.Metric)
		}
		if slices.ContainsFunc(plan.Thresholds, countsViolations) {
			return i18n.Coded("step.violation", "%s in run %s", missed.Miss(), runDirName(rec))
		}
	}

	return i18n.Message{}
}

// generatorLate reports whether the generator fell behind its schedule, or stalled for too long.
func (s *Search) generatorLate(g *results.GeneratorStats) bool {
	limit := s.job.Plan.Limits.LatenessP99
	fellBehind := g.Lateness.P99 != nil && time.Duration(*g.Lateness.P99)*time.Microsecond > limit
	longestPause := time.Duration(g.GCMaxPauseMillis * float64(time.Millisecond))
	return fellBehind || longestPause > limit
}

// evaluateThreshold returns the result of one threshold. short is a reason if a longer step would settle it.
func (s *Search) evaluateThreshold(rec *results.Record, wanted threshold) (t results.Threshold, short i18n.Message) {
	if wanted.lag {
		return s.evaluateLag(rec, wanted)
	}

	t = results.Threshold{Expression: wanted.Text, Open: true, Actual: i18n.Coded("actual.unknown", "not known")}
	for _, judged := range rec.Run.Thresholds {
		if judged.Expression == wanted.Text {
			t = judged
		}
	}

	q, isPercentile := results.Percentile(wanted.Metric)
	if t.State() != results.Unknown || !isPercentile {
		return t, i18n.Message{}
	}

	n := s.sampleCount(rec, wanted)
	if need := results.MinSamples(q); n > 0 && n < need && rec.Run.Ledger.Acked > 0 {
		return t, i18n.Coded("step.fewSamples", "%s needs %d samples and had %d", wanted.Text, need, n)
	}
	return t, i18n.Message{}
}

func (s *Search) sampleCount(rec *results.Record, wanted threshold) int64 {
	return judge.Of(s.job.Plan, rec).Sum(wanted.Threshold).Samples()
}

// evaluateLag checks that the backlog does not grow. Its results are those of evaluateThreshold.
func (s *Search) evaluateLag(rec *results.Record, wanted threshold) (results.Threshold, i18n.Message) {
	t := results.Threshold{Expression: wanted.Text, Actual: i18n.Coded("actual.unknown", "not known")}
	trend := backlogTrend(rec, s.thresholdPhase(wanted))
	if !trend.Enough {
		return t, i18n.Coded("step.fewIntervals", "%s needs %d intervals of the phase", wanted.Text, trendSamples)
	}
	t.Passed = !trend.Grows
	t.Actual = i18n.Coded("actual.lagGrowth", "%+.0f messages per second (%+.2f%% of arrivals)", trend.Slope, 100*trend.Share)
	return t, i18n.Message{}
}

// backlogTrend returns the trend of the messages that were acknowledged and not yet received.
func backlogTrend(rec *results.Record, phase string) trend {
	var samples []sample
	var acked, span int64
	for _, p := range rec.Points {
		if p.Phase == phase {
			samples = append(samples, sample{Seconds: float64(p.EndMillis) / 1e3, Messages: float64(p.Backlog)})
			acked += p.Ops[results.OpSend].Count
			span += p.SpanMillis
		}
	}

	if span == 0 {
		return trend{}
	}
	return trendOf(samples, results.PerSecond(acked, time.Duration(span)*time.Millisecond))
}

// requiredLength returns the length with which a Short step would have had enough samples.
func (s *Search) requiredLength(rec *results.Record, wanted threshold, length float64) float64 {
	if wanted.lag {
		return 2 * length
	}
	q, _ := results.Percentile(wanted.Metric)
	return length * 2 * float64(results.MinSamples(q)) / float64(max(1, s.sampleCount(rec, wanted)))
}
