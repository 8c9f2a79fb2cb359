package lag

import (
	"cmp"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// addAttempts takes what a reading shows of the messages that the offsets have passed without processing.
func (t *OffsetTracker) addAttempts(r *reading, attempts driver.Attempts) {
	r.wait = max(r.wait, attempts.LongestWait)
	r.inFlight = attempts.InFlight
	r.retrying = float64(attempts.Retrying)
	r.consumed -= float64(attempts.Retrying - t.attempts.Retrying)
	r.consumed -= float64(attempts.Discarded - t.attempts.Discarded)

	t.attempts = attempts
	if t.start.IsZero() {
		t.failuresAtStart = t.failures()
	}
}

// UpdateStatus takes what the members have said about themselves.
func (t *OffsetTracker) UpdateStatus(status driver.ConsumerStatus) {
	if status.Kind != "" {
		t.status.Kind = status.Kind
		t.status.Threads = status.Threads
		t.status.MaxRetries = status.MaxRetries
	}
	if t.start.IsZero() { // their statistics are about another load
		return
	}

	t.status.FailedShare = max(t.status.FailedShare, status.FailedShare)

	// A call that fails says nothing about the time that the work takes.
	if millis := status.HandlerMillis; millis > 0 && status.FailedShare <= results.OffsetRateError {
		t.status.HandlerMillis = max(t.status.HandlerMillis, millis)
		t.minHandlerMillis = min(cmp.Or(t.minHandlerMillis, millis), millis)
	}
}

// failures returns the cumulative counts of the latest reading.
func (t *OffsetTracker) failures() results.Failures { return results.Failures(t.attempts.Failures) }

// Status returns how the group consumes, as far as its members or the brokers have shown that.
func (t *OffsetTracker) Status() driver.ConsumerStatus {
	status := t.status
	status.Kind = t.kind()
	return status
}

func (t *OffsetTracker) kind() driver.ConsumerKind {
	switch {
	case t.status.Kind != "", !t.attempts.HasPopped && !t.client.Pops:
		return t.status.Kind
	case t.hasListedMembers:
		return driver.ConsumerPOP
	case t.hidesMembers():
		return driver.ConsumerGRPC // only a proxy pops without being a member
	}
	return ""
}

// failuresUntil returns the counts at the end of a phase, or at the start of the load for the phase -1.
func (t *OffsetTracker) failuresUntil(phase int) results.Failures {
	for ; phase >= 0; phase-- {
		if counts := t.phases[phase].failures; counts != nil {
			return *counts
		}
	}
	return t.failuresAtStart
}

// AwaitsRetries reports whether the drain has to go on, because one of the run's own messages waits for
// a retry, or may have failed unseen.
func (t *OffsetTracker) AwaitsRetries() bool {
	return t.hasOwnRetrying() || (t.attempts.OwnRetrying != nil && t.mayHideFailures())
}

func (t *OffsetTracker) hasOwnRetrying() bool {
	return t.attempts.OwnRetrying != nil && *t.attempts.OwnRetrying > 0
}

// mayHideFailures reports whether a failure of the messages from before the current phase is yet to show.
func (t *OffsetTracker) mayHideFailures() bool {
	if t.attempts.FailureDelay == 0 || t.currentPhase < 0 {
		return false
	}

	var committed time.Duration // a filter can keep the offsets from showing when
	if passed := t.phases[t.currentPhase].passed; passed != nil {
		committed = *passed
	}
	return t.latest.at.Sub(t.start)-t.tracker.phases.From(t.currentPhase) < committed+t.attempts.FailureDelay
}

// Summarize returns what the whole run has shown of a watched group. It must follow Finish.
func (t *OffsetTracker) Summarize(name string) results.WatchedGroup {
	group := results.WatchedGroup{
		Name: name,
		ConsumerStatus: results.ConsumerStatus{
			Kind:             results.ConsumerKind(t.kind()),
			Threads:          t.status.Threads,
			MinHandlerMillis: t.minHandlerMillis,
			MaxHandlerMillis: t.status.HandlerMillis,
			FailedShare:      t.status.FailedShare,
		},
		Failures:      t.failures().Since(t.failuresAtStart),
		CountsFetches: t.attempts.CountsFetches && t.sample.Consumed > 0,
		Unreadable:    t.attempts.Unreadable,
	}

	// Failures below results.GrowthShare could not turn a check on the lag.
	if t.attempts.OwnRetrying == nil {
		hasManyRetries := group.Retries != nil && float64(*group.Retries) > results.GrowthShare*t.sample.Arrived
		group.HidesFailures = hasManyRetries || group.FailedShare > results.GrowthShare
	}

	wasReadInLastPhase := t.currentPhase == len(t.phases)-1
	group.MayFailUnseen = t.attempts.OwnRetrying != nil && t.mayHideFailures()
	if wasReadInLastPhase && !group.MayFailUnseen {
		group.Unfinished = t.attempts.OwnRetrying
	}

	// A group with a filter may never commit the messages that it skips.
	if wasReadInLastPhase && !t.client.Filters {
		for _, q := range t.queues {
			group.Uncommitted += max(0, q.mark-q.highest)
		}
	}
	if group.Kind == results.ConsumerOrderly && group.Uncommitted > 0 { // it may be retrying any of those
		group.Unfinished = nil
	}
	return group
}
