// Package judge gives a run its verdict. It is a pure function of what it is given, and knows nothing of how that was
// measured. No other package decides whether a run has passed. docs/concepts/verdicts.md has the rules.
//
// Each check is proven, refuted or unknown, and PASS needs all of them proven. The judge therefore needs evidence both to
// pass a target and to fail it, and the passing of time is never evidence.
//
// A Judge reads the history as a stream (progress.go), and keeps what it needs of the windows of thresholds
// (window.go) and of the sends (senderrors.go). When the run has ended, Measurement.Conclude (verdict.go) gives
// the verdict in four steps:
//
//  1. It finds out which brokers serve at the end (serving.go).
//  2. It looks for disturbances, which make the run invalid: a late generator, or a machine that interfered (machine.go).
//  3. It evaluates each threshold (this file, lag.go, watched.go), and asks whether the generator explains a
//     failure (disturbance.go). It names no other culprit: that is the job of the diagnosis. The default checks leave
//     out the losses that the brokers' settings permit (permits.go).
//  4. It adds the reasons and notes (notes.go). If the run is not valid, no threshold remains proven.
package judge

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// Case is a run with its plan and latency samples.
type Case struct {
	Plan *workloads.Plan
	Run  *results.Run
	// Points is the timeline, which only metrics of the scope results.OfRun need.
	Points []results.Point
	// Samples returns the latencies of a log (see results.Timings) for a group and a broker ("": all), in the phases that
	// keep accepts.
	Samples func(log, group, broker string, keep func(phase string) bool) *hdrhistogram.Histogram

	permitted map[permittedCount]int64 // the violations that default checks leave out; set by Measurement.Conclude
}

// Of returns the case of a stored run.
func Of(plan *workloads.Plan, rec *results.Record) *Case {
	samples := func(log, group, broker string, keep func(string) bool) *hdrhistogram.Histogram {
		return rec.Samples(results.BrokerLog(log, broker), group, keep)
	}
	return &Case{Plan: plan, Run: &rec.Run, Points: rec.Points, Samples: samples}
}

// HasBroker reports whether a threshold names no broker, or one that had its operation in the run.
func (c *Case) HasBroker(threshold workloads.Threshold) bool {
	return threshold.Broker == "" || slices.Contains(c.Run.BrokerNames(threshold.Op), threshold.Broker)
}

// evaluation is the result of a threshold, before the judge has allowed for the generator.
type evaluation struct {
	results.Threshold
	value        float64      // of the metric, if the threshold is proven or refuted
	inapplicable bool         // the run had nothing that the threshold could check
	generatorLag i18n.Message // set if the threshold has failed only because the generator was late
}

// Threshold evaluates a threshold over all the phases that it applies to. It does not allow for the generator.
func (c *Case) Threshold(threshold workloads.Threshold) results.Threshold {
	return c.evaluateWhole(threshold).Threshold
}

// evaluateWhole evaluates a threshold over all the phases that it applies to.
func (c *Case) evaluateWhole(threshold workloads.Threshold) evaluation {
	if result, hasObstacle := c.findObstacle(threshold); hasObstacle {
		return result
	}
	if threshold.Def().Scope == results.OfLedger {
		return c.evaluateCount(threshold)
	}
	if isOfFailures(threshold) {
		return c.evaluateFailures(threshold)
	}
	if isOfGroups(threshold) {
		return c.allowForFetches(threshold, c.evaluateGroups(threshold))
	}

	value, actual, hasValue := c.computeMetric(threshold)
	if !hasValue {
		return c.withoutValue(threshold)
	}
	return c.allowForOmitted(threshold, newEvaluation(threshold, value, actual))
}

// allowForOmitted withdraws the proof of a threshold that would fail if the messages without a valid time were the slowest.
func (c *Case) allowForOmitted(threshold workloads.Threshold, result evaluation) evaluation {
	if !result.Passed || !threshold.Def().IsLatency() {
		return result
	}

	// Failed messages rank slowest, so the omitted ones take their place.
	sum := c.Sum(threshold)
	sum.Failed = sum.Omitted
	if worst, _ := sum.Value(threshold.Metric); !math.IsInf(worst, 1) {
		return result
	}

	return unknownEvaluation(threshold,
		i18n.Coded("actual.omitted", "%s, but %s {message has|messages have} no valid time", result.Actual, i18n.Count(sum.Omitted)),
		i18n.Coded("advice.clocks", "synchronize the clocks of the machines that send and receive"))
}

// findObstacle returns the result of a threshold that the run had no means to measure. ok is false for any other.
func (c *Case) findObstacle(threshold workloads.Threshold) (result evaluation, ok bool) {
	matches, isOfResults := c.coveredMatches(threshold)
	switch {
	case isOfResults && matches.FindsNoValue():
		result = unknownEvaluation(threshold, i18n.Coded(results.CodeNotMeasured, "not measured"), i18n.None)
	case !c.HasBroker(threshold):
		measured := cmp.Or(strings.Join(c.Run.BrokerNames(threshold.Op), ", "), "–")
		result = unknownEvaluation(threshold,
			i18n.Coded("actual.noBroker", "no samples of broker %s (measured: %s)", threshold.Broker, measured),
			i18n.Coded("advice.broker", "name a broker that has queues of the workload's topics"))
	case c.needsDelayTable(threshold):
		result = unknownEvaluation(threshold,
			i18n.Coded("actual.noDelayTable", "not checked: the delay table is unknown"),
			i18n.Coded("advice.delayTable", "give the table with --set 'broker.messageDelayLevel=1s 5s …'"))
	case threshold.Def().Scope == results.OfPhase && c.Run.Profile.Unknown.Backlog:
		result = unknownEvaluation(threshold,
			i18n.Coded("actual.backlogUnknown", "not measured: the driver does not show the backlog"),
			i18n.Coded("advice.namesrv", "add --namesrv HOST:PORT"))
	case c.Run.NeedsAdmin(threshold.Metric):
		result = unknownEvaluation(threshold,
			i18n.Coded("actual.needsAdmin", "not measured (needs admin rights)"),
			i18n.Coded("advice.admin", "use an account with admin rights, without provision=false"))
	default:
		return result, false
	}

	result.inapplicable = true
	return result, true
}

// withoutValue returns the result of a threshold whose metric has no value.
func (c *Case) withoutValue(threshold workloads.Threshold) evaluation {
	percentile, isPercentile := results.Percentile(threshold.Metric)
	if !isPercentile || c.Sum(threshold).Samples() == 0 {
		return nothingToCheck(threshold)
	}

	actual := i18n.Coded("actual.fewSamples", "%s needs %d {sample|samples}, and there are %d",
		threshold.Metric, results.MinSamples(percentile), c.Sum(threshold).Samples())
	return unknownEvaluation(threshold, actual, i18n.Coded("advice.samples", "send more messages, or use a lower percentile"))
}

// evaluateCount evaluates a threshold on a count of the ledger. It is proven only if it would also hold with every message
// whose fate is not known.
func (c *Case) evaluateCount(threshold workloads.Threshold) evaluation {
	if !c.Run.Count(threshold.Group, threshold.Metric).WasAttempted() {
		return nothingToCheck(threshold)
	}

	ledger := &c.Run.Ledger
	if ledger.Partial {
		return c.evaluatePartialCount(threshold)
	}

	count, _ := ledger.Value(threshold.Group, threshold.Metric)

	var permitted int64
	if threshold.Default {
		permitted = min(count, c.permitted[permittedCount{group: threshold.Group, metric: threshold.Metric}])
		count -= permitted
	}

	result := newEvaluation(threshold, float64(count), FormatValue(threshold, float64(count)))
	if permitted > 0 {
		result.Actual = i18n.Coded("actual.withoutPermitted", "%s, not counting what the settings permit (%s)",
			result.Actual, i18n.Count(permitted))
	}
	if moved := ledger.OutOfOrderAcrossQueues(threshold.Group); threshold.Metric == results.KindOutOfOrder && moved > 0 {
		result.Actual = i18n.Coded("actual.keysMoved", "%s (%s because their keys changed their queue)",
			result.Actual, i18n.Count(moved))
	}
	if !result.Passed {
		return result
	}

	switch threshold.Metric {
	case results.KindLost:
		coversGroup := func(name string) bool { return covers(threshold.Group, name) }
		if slices.ContainsFunc(ledger.GroupsWithUnknownTotal(), coversGroup) {
			actual := i18n.Coded("actual.opaqueFilter", "not known: only the broker can evaluate an SQL filter")
			return unknownEvaluation(threshold, actual, i18n.None)
		}
	case results.KindDuplicated:
		redelivered, _ := ledger.Value(threshold.Group, "redelivered")
		copies, _ := ledger.Value(threshold.Group, "copies")
		if excused := redelivered + copies; excused > 0 {
			result.Actual = i18n.Coded("actual.withoutRepeats",
				"%s, not counting the repeats after a rebalance, a fault or a resend (%s)", result.Actual, i18n.Count(excused))
		}
	case results.KindOffsetMismatch:
		// This check is a sample by design, so the threshold stays proven, and only the size of the sample is added.
		if ledger.OffsetsCompared < ledger.Received {
			result.Actual = i18n.Coded("actual.ofDeliveries", "%s in %s of %s {delivery|deliveries}",
				result.Actual, i18n.Count(ledger.OffsetsCompared), i18n.Count(ledger.Received))
		}
	}

	if undecided := ledger.Undecided(threshold.Group, threshold.Metric); !threshold.Holds(float64(count + undecided)) {
		actual, advice := c.explainUndecided(threshold.Metric, result.Actual, undecided)
		return unknownEvaluation(threshold, actual, advice)
	}
	return result
}

// evaluatePartialCount evaluates a threshold on a count of a killed run, which is at best a lower bound.
func (c *Case) evaluatePartialCount(threshold workloads.Threshold) evaluation {
	count, isKnown := c.Run.Count(threshold.Group, threshold.Metric).Get()
	if !isKnown {
		return unknownEvaluation(threshold, i18n.Coded("actual.notKnown", "not known"), i18n.None)
	}

	value := float64(count)
	actual := i18n.Coded("actual.partialCount", "at least %s", FormatValue(threshold, value))
	if threshold.Holds(value) || !survivesInterruption(threshold, value) {
		return unknownEvaluation(threshold, actual, i18n.None)
	}
	return newEvaluation(threshold, value, actual)
}

// explainUndecided adds to what a check has found how many messages it could not decide, and returns the step that would.
func (c *Case) explainUndecided(metric string, found i18n.Message, undecided int64) (actual, advice i18n.Message) {
	switch metric {
	case results.KindNotReplayed:
		actual = i18n.Coded("actual.notReplayed", "%s, but %d had not been replayed when the run ended", found, undecided)
		return actual, c.adviseLongerDrain(0)
	case results.KindVisible:
		actual = i18n.Coded("actual.rollbacksPending", "%s, but the run ended before the last transaction check was due", found)
		return actual, i18n.Coded("advice.transactionCheck",
			"let the drain phase last longer than transactionTimeOut and transactionCheckInterval together")
	case results.KindOutOfOrder, results.MetricOutOfOrderInQueue:
		actual = i18n.Coded("actual.orderUnknown", "%s, but the order of %s is not known", found, i18n.Count(undecided))
		return actual, i18n.Coded("advice.fewerKeys", "use fewer keys or more producers, so that the run can remember every key")
	}
	return describeUnaccounted(found, undecided), c.adviseLongerDrain(0)
}

// covers reports whether the consumer group that a threshold names includes a group. The empty name stands for all groups.
func covers(named, group string) bool { return named == "" || named == group }

// describeUnaccounted adds to the number of lost messages how many were neither delivered nor read back.
func describeUnaccounted(lost i18n.Message, unaccounted int64) i18n.Message {
	return i18n.Coded("actual.unaccounted", "%s, but %s not accounted for", lost, i18n.Count(unaccounted))
}

// adviseLongerDrain proposes a drain that is twice as long as the plan's, plus the longest delay of a message.
func (c *Case) adviseLongerDrain(longestDelay time.Duration) i18n.Message {
	drain := workloads.Phase{Name: workloads.DrainName, Duration: time.Minute / 2}
	if i := slices.IndexFunc(c.Plan.Phases, func(p workloads.Phase) bool { return p.Drain }); i >= 0 {
		drain = c.Plan.Phases[i]
	}

	seconds := math.Ceil((2*drain.Duration + longestDelay).Seconds())
	return i18n.Coded("advice.longerDrain", "give the drain phase more time, such as with --set phases.%s.duration=%ds",
		drain.Name, int64(seconds))
}

// computeMetric returns the value and the text of a metric that is no count of the ledger. ok is false without samples.
func (c *Case) computeMetric(threshold workloads.Threshold) (value float64, actual i18n.Message, ok bool) {
	switch scope := threshold.Def().Scope; {
	case scope == results.OfRun:
		record := &results.Record{Run: *c.Run, Points: c.Points}
		value, ok = record.RunMetric(threshold.Metric)

		// A number of failed events says little, so the first one is named.
		if threshold.Metric == results.MetricFailedEvents && value > 0 {
			firstFailure := describeFailure(&c.Run.FailedEvents()[0])
			return value, i18n.Coded("actual.failedEvents", "%s; %s", threshold.FormatValue(value), firstFailure), ok
		}
	case threshold.Fault != "":
		value, ok = c.Run.LongestGap(threshold.Fault, threshold.Metric)
	case isMissingShare(threshold):
		value, ok = c.Run.MissingShare(threshold.Op, threshold.Phase, GroupName(c.Plan, threshold.Op, threshold.Group))
	default:
		sum := c.Sum(threshold)
		value, ok = sum.Value(threshold.Metric)
		return value, FormatOf(sum, threshold, value), ok
	}

	return value, FormatValue(threshold, value), ok
}

// findPhase returns the results of a phase, or nil if the run has not reached it.
func (c *Case) findPhase(name string) *results.Phase {
	i := slices.IndexFunc(c.Run.Phases, func(p results.Phase) bool { return p.Name == name })
	if i < 0 {
		return nil
	}
	return &c.Run.Phases[i]
}

// Sum adds up the operations that a threshold refers to.
func (c *Case) Sum(threshold workloads.Threshold) *history.Sum {
	group := GroupName(c.Plan, threshold.Op, threshold.Group)
	log := threshold.Op
	if threshold.ServiceTime {
		log = serviceLogs[threshold.Op]
	}

	isCovered := func(phase string) bool { return c.appliesTo(phase, threshold.Phase) }
	sum := &history.Sum{Times: c.Samples(log, group, threshold.Broker, isCovered)}

	for i := range c.Run.Phases {
		phase := &c.Run.Phases[i]
		if !isCovered(phase.Name) {
			continue
		}

		// A drain offers no load, so its length would lower the rate of the whole run.
		if threshold.Phase != "" || !c.isDrain(phase.Name) {
			sum.Span += phase.Length()
		}

		for _, operation := range slices.Concat(phase.Operations, phase.Brokers) {
			if operation.Name == threshold.Op && operation.Group == group && operation.Broker == threshold.Broker {
				addOperation(sum, &operation, threshold)
			}
		}
	}

	return sum
}

// appliesTo reports whether a threshold applies to a phase: the one that it names, or else all but the warm-up.
func (c *Case) appliesTo(phase, named string) bool {
	if named != "" {
		return phase == named
	}
	return !slices.ContainsFunc(c.Run.Phases, func(p results.Phase) bool { return p.Name == phase && p.Warmup })
}

// isDrain reports whether a phase is a drain. The only phase that the plan does not have is the implicit drain.
func (c *Case) isDrain(phase string) bool {
	return !slices.ContainsFunc(c.Plan.Phases, func(p workloads.Phase) bool { return p.Name == phase && !p.Drain })
}

// GroupName returns the name under which a run stores a group's operation. It is empty for the only producer
// group or consumer group, whose metrics are the totals.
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

// needsDelayTable reports whether a threshold is about the time at which messages were due, by delay levels that the run
// could not read.
func (c *Case) needsDelayTable(threshold workloads.Threshold) bool {
	isLateness := threshold.Op == results.OpDelivery && threshold.Def().IsLatency()
	return c.Run.Profile.Unknown.DelayLevels && (threshold.Metric == results.KindEarly || isLateness)
}

// isOfDeliveries reports whether a threshold is about an operation of the consumers.
func isOfDeliveries(threshold workloads.Threshold) bool {
	return results.IsOfConsumers(threshold.Op)
}

// isMissingShare reports whether a threshold is about the share of the messages that were never received.
func isMissingShare(threshold workloads.Threshold) bool {
	return threshold.Metric == "errorRate" && isOfDeliveries(threshold)
}

// newEvaluation returns the result of a threshold whose metric has a value. actual describes that value.
func newEvaluation(threshold workloads.Threshold, value float64, actual i18n.Message) evaluation {
	result := results.Threshold{Expression: threshold.Text, Passed: threshold.Holds(value), Actual: actual}
	return evaluation{Threshold: result, value: value}
}

// unknownEvaluation returns the result of a threshold that the run can neither prove nor refute. advice is the step that would.
func unknownEvaluation(threshold workloads.Threshold, actual, advice i18n.Message) evaluation {
	return evaluation{Threshold: results.Threshold{Expression: threshold.Text, Open: true, Advice: advice, Actual: actual}}
}

// nothingToCheck returns the result of a threshold on something that the run did not have, or could not measure.
func nothingToCheck(threshold workloads.Threshold) evaluation {
	result := unknownEvaluation(threshold,
		i18n.Coded("actual.notMeasured", "not measured"),
		i18n.Coded("advice.removeThreshold", "remove the threshold, or change the run so that it has what the threshold measures"))
	result.inapplicable = true
	return result
}

// FormatValue is workloads.Threshold.FormatValue for a value that may be +Inf.
func FormatValue(threshold workloads.Threshold, value float64) i18n.Message {
	switch {
	case !math.IsInf(value, 1):
		return i18n.Message{Text: threshold.FormatValue(value)}
	case threshold.Fault != "", threshold.Def().Scope == results.OfRun:
		return i18n.Coded("actual.notRecovered", "an outage that did not end")
	case threshold.Unit == "us":
		return i18n.Coded("actual.notCaughtUp", "not within the phase")
	}

	return i18n.Coded("actual.noBacklog", "no backlog")
}

// InWindow attributes a value to the window of a threshold that ended at a time of the run.
func InWindow(value i18n.Message, window, end time.Duration) i18n.Message {
	return i18n.Coded("actual.window", "%s in the %s until %s", value, window, end)
}
