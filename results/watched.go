package results

import "slices"

// OffsetRateError is the share by which a rate can be wrong that was derived from committed offsets.
const OffsetRateError = 0.05

// WatchedGroup is what a whole run has found out about a consumer group of an application.
type WatchedGroup struct {
	Name string `json:"name"`
	ConsumerStatus
	Failures

	// Unfinished counts the run's own messages that had failed, and were still waiting for a retry at the end.
	// It is absent if that is not known.
	Unfinished *int64 `json:"unfinished,omitempty"`
	// MayFailUnseen says that Unfinished is absent only because the run ended before a first retry would have been due.
	MayFailUnseen bool `json:"mayFailUnseen,omitempty"`
	// Uncommitted counts the messages that were stored when the load ended, and that the group never committed.
	Uncommitted int64 `json:"uncommitted,omitempty"`

	// CountsFetches says that the group may use POP, and that its acknowledgements could not be read. Its offsets
	// move when it fetches, so its lag is a lower bound, and its rate an upper bound.
	CountsFetches bool `json:"countsFetches,omitempty"`
	// HidesFailures says that messages have failed, and that their retries could not be followed. That has the same effect.
	HidesFailures bool `json:"hidesFailures,omitempty"`
	// Unreadable has the topics that would have shown what is not known.
	Unreadable []string `json:"unreadable,omitempty"`
}

// IsProgressKnown reports whether the rates of the group count only the messages that it has processed.
func (g WatchedGroup) IsProgressKnown() bool { return !g.CountsFetches && !g.HidesFailures }

// ConsumerKind says how an application consumes. It is empty if that is not known.
type ConsumerKind string

// The kinds of consumer. A group that broadcasts cannot be watched.
const (
	ConsumerConcurrent ConsumerKind = "concurrent"
	ConsumerOrderly    ConsumerKind = "orderly"
	ConsumerPull       ConsumerKind = "pull" // the application polls, and has threads of its own
	ConsumerPOP        ConsumerKind = "pop"
	ConsumerGRPC       ConsumerKind = "grpc" // a proxy pops for it
)

// ConsumerStatus is what the members of a group say about themselves, as in `mqadmin consumerStatus`.
// A field is zero if they do not say it.
type ConsumerStatus struct {
	Kind    ConsumerKind `json:"kind,omitempty"`
	Threads int          `json:"threads,omitempty"` // of one member

	// The client takes the following over its last minute. They are the extremes of what it has reported.
	MinHandlerMillis float64 `json:"minHandlerMillis,omitempty"` // the mean time of a call of the handler
	MaxHandlerMillis float64 `json:"maxHandlerMillis,omitempty"`
	FailedShare      float64 `json:"failedShare,omitempty"` // of those calls
}

// Failures counts what a watched group has failed to process in some period. A count that is not known is absent.
type Failures struct {
	// Failed counts the messages that were seen to fail for the first time.
	Failed int64 `json:"failed,omitempty"`
	// Retries counts the deliveries that failed or timed out, and that a broker is to repeat. An orderly
	// consumer repeats them by itself, so its count is not known.
	Retries *int64 `json:"retries,omitempty"`
	// DeadLetters counts the new messages in the dead letter queue, and OwnDeadLetters those that the run has sent.
	DeadLetters    *int64 `json:"deadLetters,omitempty"`
	OwnDeadLetters *int64 `json:"ownDeadLetters,omitempty"`
	// Dropped and OwnDropped count the messages that took the place of dead letters. After the last retry, Java's POP
	// client acknowledges a message without calling the handler (DefaultMQPushConsumerImpl.processPopResult).
	Dropped    int64 `json:"dropped,omitempty"`
	OwnDropped int64 `json:"ownDropped,omitempty"`
}

// Since returns what was added to earlier counts of the same origin. A count that has become known since then was 0.
func (f Failures) Since(earlier Failures) Failures {
	subtract := func(a, b *int64) *int64 {
		if a == nil || b == nil {
			return a
		}
		return new(max(0, *a-*b))
	}

	return Failures{
		Failed:         max(0, f.Failed-earlier.Failed),
		Retries:        subtract(f.Retries, earlier.Retries),
		DeadLetters:    subtract(f.DeadLetters, earlier.DeadLetters),
		OwnDeadLetters: subtract(f.OwnDeadLetters, earlier.OwnDeadLetters),
		Dropped:        f.Dropped - earlier.Dropped,
		OwnDropped:     f.OwnDropped - earlier.OwnDropped,
	}
}

// The metrics of Failures. Their scope is OfGroups.
const (
	MetricRetries        = "retries"
	MetricDeadLetters    = "deadLetters"
	MetricOwnDeadLetters = "ownDeadLetters"
)

// FailureCounts lists the metrics of Failures.
var FailureCounts = []string{MetricRetries, MetricDeadLetters, MetricOwnDeadLetters}

// Count returns one of FailureCounts, or nil if it is not known.
func (f Failures) Count(metric string) *int64 {
	switch metric {
	case MetricRetries:
		return f.Retries
	case MetricDeadLetters:
		return f.DeadLetters
	}
	return f.OwnDeadLetters
}

// CountDropped returns the dropped messages that a limit on one of FailureCounts also applies to.
func (f Failures) CountDropped(metric string) int64 {
	return map[string]int64{MetricDeadLetters: f.Dropped, MetricOwnDeadLetters: f.OwnDropped}[metric]
}

// The values of Event.What for the members of a watched group.
const (
	MembersLeft   = "left"
	MembersJoined = "joined"
)

// WatchedGroup returns what is known about a watched group. That is only its name if the run was killed.
func (r *Run) WatchedGroup(name string) WatchedGroup {
	if i := slices.IndexFunc(r.Watched, func(w WatchedGroup) bool { return w.Name == name }); i >= 0 {
		return r.Watched[i]
	}
	return WatchedGroup{Name: name}
}

// failures returns the sum of one of FailureCounts, if all of its parts are known.
func (s metricSource) failures() (sum float64, ok bool) {
	for _, g := range s.groups() {
		count := g.Failures.Count(s.name)
		if count == nil {
			return 0, false
		}

		sum += float64(*count + g.Failures.CountDropped(s.name))
		ok = true
	}
	return sum, ok
}

func (s metricSource) maxWait() (float64, bool) {
	return pickValue(s.collectGroups(func(g *GroupProgress) (float64, bool) {
		if g.Trend == nil || g.Trend.MaxWaitMillis == nil || !s.Run.WatchedGroup(g.Name).IsProgressKnown() {
			return 0, false
		}
		return 1000 * float64(*g.Trend.MaxWaitMillis), true
	}), slices.Max)
}
