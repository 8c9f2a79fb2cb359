package judge

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// isOfFailures reports whether a threshold is about the retries or the dead letters of watched groups.
func isOfFailures(threshold workloads.Threshold) bool {
	return slices.Contains(results.FailureCounts, threshold.Metric)
}

// watchedBy returns the watched groups that a threshold covers.
func (c *Case) watchedBy(threshold workloads.Threshold) (all []results.WatchedGroup) {
	for _, w := range c.Plan.Watched {
		if covers(threshold.Group, w.Name) {
			all = append(all, c.Run.WatchedGroup(w.Name))
		}
	}
	return all
}

// evaluateFailures evaluates a threshold for which isOfFailures is true. Like a count of the ledger, it is
// proven only if it would also hold with every message of the run whose fate is not known.
func (c *Case) evaluateFailures(threshold workloads.Threshold) evaluation {
	var count, dropped int64
	var uncounted []string
	isCovered := false
	for _, group := range c.groupsOf(threshold) {
		isCovered = true
		dropped += group.Failures.CountDropped(threshold.Metric)
		if n := group.Failures.Count(threshold.Metric); n != nil {
			count += *n
		} else {
			uncounted = append(uncounted, group.Name)
		}
	}

	result := newEvaluation(threshold, float64(count+dropped), FormatValue(threshold, float64(count)))
	if dropped > 0 {
		result.Actual = i18n.Coded("actual.dropped", "the POP client dropped %s {message|messages} after the last retry, "+
			"and made %s dead {letter|letters}", i18n.Count(dropped), i18n.Count(count))
	}

	switch {
	case !isCovered:
		return nothingToCheck(threshold)
	case !result.Passed && (len(uncounted) == 0 || survivesInterruption(threshold, result.value)):
		return result
	case len(uncounted) > 0:
		return c.withoutCount(threshold, c.Run.WatchedGroup(uncounted[0]))
	}

	// The counts of a later reading include a gap, but nothing shows what happened after the last one.
	var last *results.Phase
	for phase := range c.groupsOf(threshold) {
		last = phase
	}
	for phase, group := range c.groupsOf(threshold) {
		if (phase == last || !c.Plan.LoadsApplication()) && isTooLongUnread(phase, group) {
			return partlyUnread(threshold, result, group)
		}
	}

	if threshold.Phase != "" || !c.Plan.LoadsApplication() {
		return result
	}
	return c.allowForUnprocessed(threshold, result)
}

// allowForUnprocessed withdraws the proof of a count that the unprocessed messages could still raise too far.
func (c *Case) allowForUnprocessed(threshold workloads.Threshold, result evaluation) evaluation {
	var uncommitted, unfinished int64
	for _, group := range c.watchedBy(threshold) {
		uncommitted += group.Uncommitted
		if group.Unfinished != nil {
			unfinished += *group.Unfinished
		} else if group.Uncommitted == 0 {
			return c.withoutCount(threshold, group)
		}
	}

	switch {
	case threshold.Holds(result.value + float64(uncommitted+unfinished)):
		return result
	case unfinished > 0:
		return unknownEvaluation(threshold,
			i18n.Coded("actual.awaitsRetry", "%s, but %s failed {message is|messages are} still waiting for a retry",
				result.Actual, i18n.Count(unfinished)),
			i18n.Coded("advice.handlerErrors", "look for the handler's errors in the application's log, or let the drain "+
				"phase outlast the retries"))
	}
	return unknownEvaluation(threshold,
		i18n.Coded("actual.uncommitted", "%s, but %s {message was|messages were} not processed yet",
			result.Actual, i18n.Count(uncommitted)),
		c.adviseLongerDrain(0))
}

// withoutCount returns the result of a threshold that needs more than the brokers have shown of a group.
func (c *Case) withoutCount(threshold workloads.Threshold, group results.WatchedGroup) evaluation {
	actual := i18n.Coded("actual.notKnown", "not known")
	advice := adviseReadableOffsets()

	switch {
	case threshold.Metric == results.MetricRetries && group.Retries == nil && len(group.Unreadable) == 0:
		actual = i18n.Coded("actual.orderlyRetries", "not known: %s may consume in order, and retry without the brokers", group.Name)
		advice = i18n.Coded("advice.orderlyRetries", "limit its `deadLetters` or its `wait.max` instead")
	case group.CountsFetches:
		actual = i18n.Coded("actual.countsFetches", "not known: %s may use POP, and its acknowledgements cannot be read", group.Name)
		advice = i18n.Coded("advice.popAcks", "use `match` instead of `watch`, or an account with admin rights on RocketMQ 5.3.1 "+
			"or later, without enablePopBufferMerge and popConsumerKVServiceEnable")
	case group.MayFailUnseen && group.Count(threshold.Metric) != nil:
		actual = i18n.Coded("actual.retryNotDue", "not known: the run ended before a retry of %s would have been due", group.Name)
		advice = c.adviseLongerDrain(0)
	case len(group.Unreadable) > 0:
		topics := results.ListNames(group.Unreadable)
		actual = i18n.Coded("actual.topicsUnread", "not known: the run could not read %s", topics)
		advice = i18n.Coded("advice.readTopics", "use an account that may read these topics in the group TOOLS_CONSUMER")
	}
	return unknownEvaluation(threshold, actual, advice)
}

// allowForFetches withdraws the proof of a threshold on a group whose offsets pass unprocessed messages unnoticed.
// Such offsets make a group look better than it is, so a failure stands.
func (c *Case) allowForFetches(threshold workloads.Threshold, result evaluation) evaluation {
	for _, group := range c.watchedBy(threshold) {
		if !group.IsProgressKnown() && result.State() != results.Refuted && !isOfMembers(threshold) {
			return c.withoutCount(threshold, group)
		}
	}
	return result
}

// failureRate returns how many messages per second have failed in the phases that a threshold covers.
func (c *Case) failureRate(threshold workloads.Threshold) float64 {
	var failed int64
	var length time.Duration
	for phase, group := range c.groupsOf(threshold) {
		failed += group.Failures.Failed
		length += phase.Length()
	}
	return results.PerSecond(failed, length)
}
