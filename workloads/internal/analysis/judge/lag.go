package judge

import (
	"iter"
	"math"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

const (
	// maxLateRise is the time in whose arrivals a bounded backlog may rise towards the end of a phase.
	maxLateRise = time.Second
	// maxUnreadShare is the share of a phase without offsets, above which the rest does not stand for the phase.
	maxUnreadShare = 0.1
)

// isOfGroups reports whether a threshold is about the progress of consumer groups; see results.GroupProgress.
func isOfGroups(threshold workloads.Threshold) bool {
	scope := threshold.Def().Scope
	return scope == results.OfGroups || scope == results.OfPhase
}

// groupsOf yields the progress that a threshold covers.
func (c *Case) groupsOf(threshold workloads.Threshold) iter.Seq2[*results.Phase, *results.GroupProgress] {
	return c.Run.GroupsIn(threshold.Metric, threshold.Phase, threshold.Group)
}

// evaluateGroups evaluates a threshold for which isOfGroups is true.
func (c *Case) evaluateGroups(threshold workloads.Threshold) evaluation {
	value, hasValue := c.groupValue(threshold)
	result := newEvaluation(threshold, value, FormatValue(threshold, value))
	if threshold.Bounded {
		result = c.evaluateBounded(threshold, value)
	}

	// A group without a value leaves a threshold unproven, but another group can still refute it.
	if unknown, isMissing := c.findMissingGroup(threshold); isMissing && (result.Passed || !c.hasMeasuredMiss(threshold)) {
		return unknown
	}
	if !hasValue {
		return nothingToCheck(threshold)
	}
	return c.allowForOffsets(threshold, result)
}

// groupValue returns the metric of a threshold for which isOfGroups is true.
func (c *Case) groupValue(threshold workloads.Threshold) (value float64, ok bool) {
	if threshold.Def().Scope == results.OfPhase {
		return c.backlogValue(threshold)
	}

	record := &results.Record{Run: *c.Run, Points: c.Points}
	return record.GroupMetric(threshold.Metric, threshold.Phase, threshold.Group)
}

// backlogValue returns catchUp in microseconds (+Inf if the phase was too short) or drainRate.
func (c *Case) backlogValue(threshold workloads.Threshold) (value float64, ok bool) {
	phase := c.findPhase(threshold.Phase)
	if phase == nil || c.Run.Ledger.Partial { // a killed run has not saved its catch-ups
		return 0, false
	}

	switch catchUp, transitMillis := phase.CatchUpOf(threshold.Group); {
	case catchUp != nil:
		if value, ok = phase.Metric(threshold.Metric, threshold.Group); ok {
			return value, true
		}
		return math.Inf(1), true
	case !c.Run.HasConsumed(threshold.Group):
		// Without any delivery, the absence of a backlog does not show that the consumers kept up.
		return 0, false
	case threshold.Def().Better == results.Lower:
		// Consumers that kept up had to catch up only with what was in transit.
		return float64(transitMillis) * 1000, true
	default:
		// They had nothing to drain, so they meet any rate.
		return math.Inf(1), true
	}
}

// evaluateBounded evaluates `lag bounded`, and describes the group that came closest to missing it. growth is its metric.
func (c *Case) evaluateBounded(threshold workloads.Threshold, growth float64) evaluation {
	result := newEvaluation(threshold, growth, i18n.None)
	result.Passed = true

	highest := math.Inf(-1)
	for phase, group := range c.groupsOf(threshold) {
		if group.Trend == nil || group.Trend.Growth == nil {
			continue
		}

		perSecond, grows := growthOf(group)
		if isWorse := (grows && result.Passed) || (grows != result.Passed && perSecond > highest); isWorse {
			highest = perSecond
			result.Passed = !grows
			result.Actual = c.describeGrowth(threshold, phase, group, perSecond)
		}
	}

	return result
}

// growthOf reports whether the backlog of a group has grown too much to be bounded, and at which rate.
func growthOf(group *results.GroupProgress) (perSecond float64, grows bool) {
	trend := group.Trend
	late := group.Overload
	if trend.Grows() && group.Watched && late != nil && late.Open { // the finding has this rate too
		return results.PerSecond(late.Rise, fromMillis(late.Millis)), true
	}
	if trend.Grows() {
		return trend.Growth.Rate, true
	}

	// The median slope misses a group that falls behind in the last third of its phase. A planned pause is no such case.
	if late == nil || !late.Open || (late.Members == 0 && !group.Watched) {
		return trend.Growth.Rate, false
	}

	allowed := max(results.GrowthShare*trend.Inflow*fromMillis(trend.Millis).Seconds(), late.Inflow*maxLateRise.Seconds())
	if float64(late.Rise) > allowed {
		return results.PerSecond(late.Rise, fromMillis(late.Millis)), true
	}
	return trend.Growth.Rate, false
}

// describeGrowth names the group and the phase, unless the threshold covers only one.
func (c *Case) describeGrowth(
	threshold workloads.Threshold, phase *results.Phase, group *results.GroupProgress, perSecond float64,
) i18n.Message {
	share := 0.0
	if group.Trend.Inflow > 0 {
		share = perSecond / group.Trend.Inflow
	}
	rounded := float64(int64(math.Round(perSecond))) // never a negative zero
	actual := i18n.Coded("actual.lagGrowth", "%+.0f messages per second (%+.2f%% of arrivals)", rounded, 100*share)

	for otherPhase, otherGroup := range c.groupsOf(threshold) {
		if otherPhase != phase || otherGroup != group {
			return i18n.Coded("actual.ofGroup", "%s for %s in %s", actual, group.Name, phase.Name)
		}
	}
	return actual
}

// findMissingGroup returns the result of a threshold that covers a group whose metric should be known, and is not.
func (c *Case) findMissingGroup(threshold workloads.Threshold) (result evaluation, ok bool) {
	isOfLag := slices.Contains([]string{results.MetricMaxLag, results.MetricLagGrowth, results.MetricMaxWait}, threshold.Metric)

	// A group that is to keep up with the run has shown nothing without messages. An idle neighbor has simply not suffered.
	protectsNeighbor := threshold.AbortOnFail && c.Plan.WatchesNeighbors()

	for phase, group := range c.groupsOf(threshold) {
		var actual, advice i18n.Message
		isRead := group.Offsets != nil

		switch {
		case isRead && isTooLongUnread(phase, group):
			actual = i18n.Coded("actual.offsetsUnread", "not measured: the offsets of %s could not be read for %s of phase %s",
				group.Name, formatTime(fromMillis(group.Offsets.UnreadMillis)), phase.Name)
			advice = adviseReadableOffsets()
		case isOfMembers(threshold) && group.Members == nil:
			actual = i18n.Coded("actual.membersUnlisted", "not measured: the brokers did not list the members of %s", group.Name)
			advice = i18n.Coded("advice.membersUnlisted", "remove the threshold if the group consumes through a proxy")
		case isOfLag && group.Watched && !protectsNeighbor && c.lacksInflow(threshold, group.Name):
			actual = i18n.Coded("actual.noInflow", "not measured: no message arrived for %s", group.Name)
			advice = i18n.Coded("advice.noInflow", "check the group's `topic`, and that the service that sends to it is running")
		case isOfMembers(threshold), threshold.Metric == results.MetricMaxLag:
			continue
		case (isRead && group.Trend == nil) || lacksGrowth(threshold, group):
			actual = i18n.Coded("actual.shortPhase", "not measured: phase %s is too short for group %s", phase.Name, group.Name)
			advice = i18n.Coded("advice.longerPhase", "make the phase or the drain longer")
		default:
			continue
		}

		return unknownEvaluation(threshold, actual, advice), true
	}

	return result, false
}

func isOfMembers(threshold workloads.Threshold) bool {
	return threshold.Metric == results.MetricMinMembers || threshold.Metric == results.MetricMaxMembers
}

func isTooLongUnread(phase *results.Phase, group *results.GroupProgress) bool {
	return fromMillis(group.Offsets.UnreadMillis).Seconds() > maxUnreadShare*phase.Length().Seconds()
}

// lacksInflow reports whether no message arrived for a watched group in the phase of a threshold. If the threshold names no phase
// with arrivals, the whole run counts.
func (c *Case) lacksInflow(threshold workloads.Threshold, name string) bool {
	isIdle := func(group *results.GroupProgress) bool { return group.Trend != nil && group.Trend.Inflow == 0 }
	for phase, group := range c.Run.GroupsIn(results.MetricLagGrowth, "", name) {
		if phase.Name == threshold.Phase {
			return isIdle(group)
		}
	}

	wasIdle := false
	for _, group := range c.Run.GroupsIn(results.MetricMaxLag, "", name) {
		if group.Trend != nil && !isIdle(group) {
			return false
		}
		wasIdle = wasIdle || isIdle(group)
	}
	return wasIdle
}

// hasMeasuredMiss reports whether a group misses a threshold, whatever happened where findMissingGroup has found nothing.
func (c *Case) hasMeasuredMiss(threshold workloads.Threshold) bool {
	// One reading proves a lag or a number of members, and mayHold allows for the unread part of a catch-up.
	needsWholePhase := !isOfMembers(threshold) && threshold.Metric != results.MetricMaxLag && threshold.Metric != "catchUp"

	for phase, group := range c.groupsOf(threshold) {
		part := threshold
		part.Group = group.Name
		if threshold.Metric != results.MetricConsumeRate { // which is a mean over the phases
			part.Phase = phase.Name
		}

		_, isMissing := c.findMissingGroup(part)
		if c.missesAlone(part, group) && !(isMissing && needsWholePhase) {
			return true
		}
	}
	return false
}

// NeedsLongerPhase reports whether a threshold on the lag is unknown because a phase was too short.
func NeedsLongerPhase(result results.Threshold) bool {
	return result.Actual.Code == "actual.shortPhase"
}

func lacksGrowth(threshold workloads.Threshold, group *results.GroupProgress) bool {
	return threshold.Metric == results.MetricLagGrowth && group.Trend != nil && group.Trend.Growth == nil
}

func adviseReadableOffsets() i18n.Message {
	return i18n.Coded("advice.readableOffsets", "make sure that all brokers of the topic respond during the run")
}

// allowForOffsets withdraws a result that the resolution of the offsets could have turned, and otherwise adds that resolution to
// the value. It changes nothing for the groups that the ledger follows.
func (c *Case) allowForOffsets(threshold workloads.Threshold, result evaluation) evaluation {
	var commitMillis int64
	for _, group := range c.groupsOf(threshold) {
		if group.Offsets == nil {
			continue
		}

		if value, _ := c.valueOf(threshold, group); value == result.value {
			commitMillis = max(commitMillis, group.Offsets.CommitMillis)
		}
		if result.Passed && !threshold.Holds(highestPossibleLag(threshold, group, result.value)) {
			return partlyUnread(threshold, result, group)
		}
	}

	mayBeWrong := !result.Passed && !c.hasCertainMiss(threshold)
	if unknown, isHidden := c.findHiddenCatchUp(threshold, result); mayBeWrong && isHidden {
		return unknown
	}

	dependsOnCommits := (!threshold.Def().Has(results.OfWatched) && !threshold.Bounded) || threshold.Metric == results.MetricMaxWait
	if commitMillis == 0 || !dependsOnCommits {
		return result
	}

	result.Actual = i18n.Coded("actual.withCommits", "%s (commits up to %s apart)", result.Actual, formatCommits(commitMillis))
	if mayBeWrong {
		advice := i18n.Coded("advice.commits", "let the application commit more often (persistConsumerOffsetInterval in Java's "+
			"client), or loosen the threshold")
		return unknownEvaluation(threshold, result.Actual, advice)
	}
	return result
}

// hasCertainMiss reports whether a group misses a threshold by more than its offsets could be wrong.
func (c *Case) hasCertainMiss(threshold workloads.Threshold) bool {
	for phase, group := range c.groupsOf(threshold) {
		if c.missesAlone(threshold, group) && (group.Offsets == nil || !mayHold(threshold, phase, group)) {
			return true
		}
	}
	return false
}

// findHiddenCatchUp returns the result of a missed threshold on a catch-up whose end the offsets may not have shown.
func (c *Case) findHiddenCatchUp(threshold workloads.Threshold, result evaluation) (unknown evaluation, ok bool) {
	for _, group := range c.groupsOf(threshold) {
		switch {
		case threshold.Def().Scope != results.OfPhase || group.Offsets == nil || !c.missesAlone(threshold, group):
		case group.Offsets.Filters:
			actual := i18n.Coded("actual.filters", "%s, but %s has a filter, so its offsets may not show when it caught up",
				result.Actual, group.Name)
			advice := i18n.Coded("advice.filters", "use `lag bounded` for this group, or `match` if it sends results")
			return unknownEvaluation(threshold, actual, advice), true
		case group.Offsets.UnreadMillis > 0:
			return partlyUnread(threshold, result, group), true
		}
	}
	return unknown, false
}

func partlyUnread(threshold workloads.Threshold, result evaluation, group *results.GroupProgress) evaluation {
	actual := i18n.Coded("actual.partlyUnread", "%s, but the offsets of %s could not be read for %s",
		result.Actual, group.Name, formatTime(fromMillis(group.Offsets.UnreadMillis)))
	return unknownEvaluation(threshold, actual, adviseReadableOffsets())
}

func formatCommits(millis int64) string { return formatTime(i18n.Tenths(fromMillis(millis))) }

// valueOf returns the metric that a threshold would have if it named one of its groups.
func (c *Case) valueOf(threshold workloads.Threshold, group *results.GroupProgress) (value float64, ok bool) {
	threshold.Group = group.Name
	return c.groupValue(threshold)
}

// missesAlone reports whether a threshold would fail if it named one of its groups.
func (c *Case) missesAlone(threshold workloads.Threshold, group *results.GroupProgress) bool {
	threshold.Group = group.Name
	value, ok := c.valueOf(threshold, group)
	if threshold.Bounded {
		return !c.evaluateBounded(threshold, value).Passed
	}
	return ok && !threshold.Holds(value)
}

// mayHold reports whether a threshold that a group's offsets miss might hold for what the group really did in their phase.
func mayHold(threshold workloads.Threshold, phase *results.Phase, group *results.GroupProgress) bool {
	earliest, mayHaveCaughtUp := earliestCatchUp(phase, group)

	switch threshold.Metric {
	case "catchUp":
		return mayHaveCaughtUp && threshold.Holds(float64(earliest.Microseconds()))
	case "drainRate": // without a commit during the catch-up, the rate is only a lower bound
		return mayHaveCaughtUp && earliest == 0 && threshold.Holds(math.Inf(1))
	case results.MetricMaxWait:
		if group.Trend == nil || group.Trend.MaxWaitMillis == nil || group.Offsets.Filters {
			return true
		}
		return threshold.Holds(float64((fromMillis(*group.Trend.MaxWaitMillis) - group.Offsets.Resolution()).Microseconds()))
	case results.MetricLagGrowth:
		return group.Trend == nil || group.Trend.Growth == nil || threshold.Holds(max(0, group.Trend.Growth.AtLeast))
	}
	return false
}

// earliestCatchUp returns how soon a group can have caught up in a phase. ok is false if it has certainly not.
func earliestCatchUp(phase *results.Phase, group *results.GroupProgress) (earliest time.Duration, ok bool) {
	// Java's clients commit up to the last message that matches. A push consumer passes the others only after a pull that finds
	// nothing, and a lite pull consumer never does.
	reads := group.Offsets
	if reads.Filters {
		return 0, true
	}

	shown := fromMillis(group.TransitMillis)
	if group.CatchUp != nil {
		shown = fromMillis(group.CatchUp.Millis)
	}
	if shown < 0 && reads.UnreadMillis == 0 {
		return 0, false
	}
	if shown < 0 {
		shown = phase.Length()
	}
	return max(0, shown-reads.Resolution()-fromMillis(reads.UnreadMillis)), true
}

// highestPossibleLag returns what the lag of a group may have reached while nobody could read it. For a threshold on another
// metric, it returns a value that passes.
func highestPossibleLag(threshold workloads.Threshold, group *results.GroupProgress, passing float64) float64 {
	switch {
	case threshold.Bounded:
		return 0
	case threshold.Metric != results.MetricMaxLag || group.Offsets.UnreadMillis == 0:
		return passing
	case group.MaxLag == nil || group.Trend == nil:
		return math.Inf(1)
	}
	return max(passing, float64(*group.MaxLag)+group.Trend.Inflow*fromMillis(group.Offsets.UnreadMillis).Seconds())
}

// watchNotes says what resolution the offsets of each watched group had.
func (r *review) watchNotes() (notes []i18n.Message) {
	for _, name := range r.Run.WatchedGroups() {
		var commits []int64
		var unreadMillis int64
		filters := false
		for _, group := range r.Run.GroupsIn(results.MetricMaxLag, "", name) {
			commits = append(commits, group.Offsets.CommitMillis)
			unreadMillis += group.Offsets.UnreadMillis
			filters = group.Offsets.Filters
		}

		if len(commits) > 0 && slices.Max(commits) > 0 {
			notes = append(notes, i18n.Coded("watch.resolution", "the commits of %s were up to %s apart: its lag includes what it "+
				"consumed in that time, and its catch-up times may be that much too long", name, formatCommits(slices.Max(commits))))
		}
		if filters {
			notes = append(notes, i18n.Coded("watch.filters",
				"group %s has a filter, so its rates and its lag include the messages that it skips", name))
		}
		if unreadMillis > 0 {
			notes = append(notes, i18n.Coded("watch.unread", "the offsets of %s could not be read for %s: its rates are "+
				"interpolated over a gap, and leave out the time after the last read", name, formatTime(fromMillis(unreadMillis))))
		}
	}
	return notes
}
