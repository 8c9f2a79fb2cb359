package judge

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// A load is stopped if this much time has passed since the first request, this many messages have arrived in the topic of the
// results, and none of them had a value to match. Until then, they may be other traffic that has overtaken the first result.
const (
	matchTimeout     = 30 * time.Second
	minMatchMessages = 100
)

// CheckMatches returns the reason to stop the load at a time because a group finds no value in its messages, or the zero
// message. matchesOf returns the counts so far of a group with a workloads.Match.
func (j *Judge) CheckMatches(now time.Duration, matchesOf func(group int) results.Matches) i18n.Message {
	// The brokers hold back such requests, so that the first result may rightly come at any time.
	if j.plan.Uses(workloads.DelayLevels, workloads.Timers, workloads.Transactions) {
		return i18n.None
	}

	for i, group := range j.plan.Consumers {
		if group.Match == nil {
			continue
		}

		matches := matchesOf(i)
		if matches.Requests == 0 {
			j.withoutRequestsUntil[group.Name] = now
		}

		hasWaited := now-j.withoutRequestsUntil[group.Name] >= matchTimeout
		if hasWaited && matches.FindsNoValue() && matches.Messages >= minMatchMessages {
			return describeMissingValues(&group, matches)
		}
	}
	return i18n.None
}

func describeMissingValues(group *workloads.Consumer, matches results.Matches) i18n.Message {
	return i18n.Coded("match.noValue", "none of the %s {message|messages} that consumer group %s received from topic %s has "+
		"a value at %s, "+
		"so no result could be matched: correct `match`, or check that the service sends its results there",
		i18n.Count(matches.Messages), group.Name, group.Topic, i18n.Quote(group.Match.Result.Text))
}

// judgeMatches returns the reasons for which the run is incomplete because results could not be matched, and notes on the
// groups that matched nothing for another reason.
func (r *review) judgeMatches() (failures, notes []i18n.Message) {
	for _, group := range r.Plan.Consumers {
		switch matches := r.Run.Ledger.MatchesOf(group.Name); {
		case group.Match == nil, matches.Requests == 0, r.Abort.Reason.Code == "match.noValue":
		case matches.FindsNoValue():
			failures = append(failures, describeMissingValues(&group, matches))
		case matches.Messages == 0:
			notes = append(notes, i18n.Coded("match.noMessages",
				"no message arrived in topic %s: check that the service is running, and that it sends its results there", group.Topic))
		case matches.NoResult == matches.Requests:
			notes = append(notes, i18n.Coded("match.noneEqual", "%s {message|messages} arrived in topic %s, but none had the value of a "+
				"request at %s: check `match`, and that the service is running",
				i18n.Count(matches.Messages), group.Topic, i18n.Quote(group.Match.Result.Text)))
		}
	}
	return failures, notes
}

// coveredMatches returns the counts of the groups with a workloads.Match that a threshold is about. ok is false unless the
// threshold is about the results of a service.
func (c *Case) coveredMatches(threshold workloads.Threshold) (matches results.Matches, ok bool) {
	isCovered := func(group workloads.Consumer) bool { return group.Match != nil && covers(threshold.Group, group.Name) }
	isOfResults := threshold.Op == results.OpFlow || slices.Contains(results.ResultCounts, threshold.Metric)
	return c.Run.Ledger.MatchesOf(threshold.Group), isOfResults && slices.ContainsFunc(c.Plan.Consumers, isCovered)
}

// evaluateNoResult evaluates a threshold on the requests without a result. Those of a service that was still working through
// its backlog when the run ended may yet get one.
func (r *review) evaluateNoResult(threshold workloads.Threshold) evaluation {
	result := r.evaluateWhole(threshold)
	mayStillAnswer := r.Answering || r.wasStopped()
	if result.State() == results.Refuted && mayStillAnswer && threshold.Holds(0) {
		actual := i18n.Coded("actual.stillAnswering", "%s, but the service may still have been at work when the run ended",
			result.Actual)
		return unknownEvaluation(threshold, actual, r.adviseLongerDrain(0))
	}
	return result
}
