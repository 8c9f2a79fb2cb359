package capacity

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/judge"
)

func (s *Search) evaluateStep(step Step, rec *results.Record, monitor *stepMonitor) *results.CapacityStep {
	run := &rec.Run
	result := &results.CapacityStep{Dir: runDirName(rec), Rate: step.Rate, Length: step.Length, Hold: step.Hold}
	result.Use, result.Findings = s.resourceUsage(rec, monitor), run.Diagnosis.Findings
	for p, o := range run.Operations {
		if p.Name == s.record.Phase && o.Name == results.OpSend && o.Group == "" {
			result.Achieved, result.Latency = o.Rate, o.Latency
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
	result.SetReason(reason)
	return result
}

// stepOutcome classifies a run and fills in result.Thresholds. Every outcome but Met has a reason.
func (s *Search) stepOutcome(rec *results.Record, result *results.CapacityStep) (Outcome, i18n.Message) {
	run := &rec.Run
	var missed, short i18n.Message
	miss := func(t results.Threshold, consumers bool) {
		result.OnlyConsumers = consumers && (missed.IsZero() || result.OnlyConsumers)
		if missed.IsZero() {
			missed = t.Miss()
		}
	}
	for _, o := range s.thresholds {
		t, samples := s.evaluateThreshold(rec, o)
		result.Thresholds = append(result.Thresholds, t)
		switch {
		case t.Passed:
		case !samples.IsZero():
			short = samples
			result.Need = max(result.Need, s.requiredLength(rec, o, result.Length))
		default:
			miss(t, o.dependsOnConsumers() || t.Open)
		}
	}
	var implied []results.Threshold
	for _, group := range s.groupsWithoutErrorLimit() {
		implied = append(implied, s.evaluateErrorRate(rec, group))
	}
	for _, t := range run.MissedThresholds() {
		if t.Default && t.IsLedgerCount() { // a rate at which messages are lost is not a capacity
			implied = append(implied, t)
		}
	}
	for _, t := range append(implied, evaluateSendQueue(rec, s.record.Phase)) {
		result.Thresholds = append(result.Thresholds, t)
		if !t.Passed {
			miss(t, false)
		}
	}
	died := slices.ContainsFunc(run.Faults, func(f results.Fault) bool { return f.Action == results.Died })
	switch {
	case run.Verdict.Status == results.Incomplete && died, run.AbortedByThreshold():
		return Missed, i18n.Coded("step.aborted", "the run was aborted: %s", run.Verdict.Cause())
	case run.Verdict.Status == results.Incomplete: // for example a full disk, which any rate would cause eventually
		return Invalid, i18n.Coded("step.aborted", "the run was aborted: %s", run.Verdict.Cause())
	case run.Verdict.Status == results.Invalid && s.targetOverloaded(run):
		return Missed, i18n.Coded("step.overloaded",
			"the target had so many sends pending that further ones were dropped: %s", run.Verdict.Cause().Problem())
	case run.Verdict.Status == results.Invalid:
		return Invalid, run.Verdict.Cause()
	case !missed.IsZero():
		return Missed, missed
	case !short.IsZero():
		return Short, short
	}
	return Met, i18n.Message{}
}

// groupsWithoutErrorLimit returns the producer groups of the phase for which no threshold limits
// failed sends; "" stands for all groups together.
func (s *Search) groupsWithoutErrorLimit() (groups []string) {
	arrivals := findPhase(s.job.Plan, s.record.Phase).Arrivals
	for _, a := range arrivals {
		if !s.hasErrorLimit(a.Producer) {
			groups = append(groups, a.Producer)
		}
	}
	if len(groups) == len(arrivals) {
		return []string{""}
	}
	return groups
}

// hasErrorLimit reports whether a threshold limits the failed sends of a group. A request without a reply
// counts as one.
func (s *Search) hasErrorLimit(group string) bool {
	plan := workloads.Plan{Producers: s.job.Plan.Producers}
	for _, o := range s.thresholds {
		plan.Thresholds = append(plan.Thresholds, o.Threshold)
	}
	return plan.LimitsErrors(s.record.Phase, group, "")
}

// evaluateErrorRate evaluates an implicit threshold: the target must not reject a group's sends. Explicit
// thresholds may overlook rejections: p99 tolerates one in a hundred, and a rejected message is never late,
// lost or in a backlog.
func (s *Search) evaluateErrorRate(rec *results.Record, group string) results.Threshold {
	t := workloads.Threshold{Phase: s.record.Phase, Group: group, Op: results.OpSend, Metric: "errorRate", Cmp: "<=",
		Value: maxErrorShare, Unit: "ratio"}
	of := t.Phase
	if group != "" {
		of += "." + group
	}
	t.Text = fmt.Sprintf("%s.send.errorRate <= %s%%", of, strconv.FormatFloat(100*t.Value, 'f', -1, 32))
	return judge.Of(s.job.Plan, rec).Threshold(t)
}

// targetOverloaded reports whether a run is invalid only because messages were dropped, although the generator
// kept its schedule and had CPU to spare. The target then responded so slowly that the thresholds are out of
// reach.
func (s *Search) targetOverloaded(run *results.Run) bool {
	g := &run.Generator
	eventFailed := slices.ContainsFunc(run.Events, func(e results.Event) bool { return e.Failed })
	return !eventFailed && g.Dropped > 0 && g.Lateness.P99 != nil && !s.generatorLate(g) &&
		g.MachineCPU < 0.9 && g.StealShare < 0.05
}

// generatorLate reports whether the generator fell behind its schedule, or stalled for too long.
func (s *Search) generatorLate(g *results.Generator) bool {
	limit := s.job.Plan.Limits.LatenessP99
	return g.Lateness.P99 != nil && time.Duration(*g.Lateness.P99)*time.Microsecond > limit ||
		time.Duration(g.GCMaxPauseMillis*float64(time.Millisecond)) > limit
}

// evaluateThreshold evaluates one threshold. short is a reason if it failed only for lack of samples.
func (s *Search) evaluateThreshold(rec *results.Record, o threshold) (t results.Threshold, short i18n.Message) {
	if o.lag {
		return s.evaluateLag(rec, o)
	}
	t = results.Threshold{Expression: o.Text, Open: true}
	for _, judged := range rec.Run.Thresholds {
		if judged.Expression == o.Text {
			t = judged
		}
	}
	q, isPercentile := results.Percentile(o.Metric)
	if t.Passed || !isPercentile {
		return t, i18n.Message{}
	}
	n := s.sampleCount(rec, o)
	if need := results.MinSamples(q); n > 0 && n < need && rec.Run.Ledger.Acked > 0 {
		return t, i18n.Coded("step.fewSamples", "%s needs %d samples and had %d", o.Text, need, n)
	}
	return t, i18n.Message{}
}

func (s *Search) sampleCount(rec *results.Record, o threshold) int64 {
	return judge.Of(s.job.Plan, rec).Sum(o.Threshold).Samples()
}

// evaluateLag checks that the backlog does not grow. Its results are those of evaluateThreshold.
func (s *Search) evaluateLag(rec *results.Record, o threshold) (results.Threshold, i18n.Message) {
	t := results.Threshold{Expression: o.Text}.WithActual(i18n.Coded("actual.unknown", "not known"))
	trend := backlogTrend(rec, s.thresholdPhase(o))
	if !trend.Enough {
		return t, i18n.Coded("step.fewIntervals", "%s needs %d intervals of the phase", o.Text, trendSamples)
	}
	t.Passed = !trend.Grows
	t = t.WithActual(i18n.Coded("actual.lagGrowth", "%+.0f messages per second (%+.2f%% of arrivals)", trend.Slope, 100*trend.Share))
	return t, i18n.Message{}
}

// backlogTrend returns the trend of the messages that were acknowledged and not yet received.
func backlogTrend(rec *results.Record, phase string) trend {
	var samples []sample
	var acked, span int64
	for _, p := range rec.Points {
		if p.Phase == phase {
			samples = append(samples, sample{Seconds: float64(p.EndMillis) / 1e3, Messages: float64(p.Backlog)})
			acked, span = acked+p.Ops[results.OpSend].Count, span+p.SpanMillis
		}
	}
	if span == 0 {
		return trend{}
	}
	return trendOf(samples, results.PerSecond(acked, time.Duration(span)*time.Millisecond))
}

// requiredLength returns the length with which a Short step would have had enough samples.
func (s *Search) requiredLength(rec *results.Record, o threshold, length float64) float64 {
	if o.lag {
		return 2 * length
	}
	q, _ := results.Percentile(o.Metric)
	return length * 2 * float64(results.MinSamples(q)) / float64(max(1, s.sampleCount(rec, o)))
}
