package driver

import (
	"context"
	"time"
)

// GroupWatcher is an Admin that observes the consumer groups of others. It only reads: it never joins a group, moves an offset,
// or makes a broker create anything. A plan that watches a group needs it.
type GroupWatcher interface {
	// InspectGroup describes a group and its relation to a topic. A group that does not exist is no error.
	InspectGroup(ctx context.Context, group, topic string) (GroupInfo, error)
	// GroupOffsets returns the position of a group in every queue of a topic, or an error. Min is not set.
	GroupOffsets(ctx context.Context, group, topic string) (map[Queue]Position, error)
	// CountMembers returns how many members of a group the brokers of a topic know.
	CountMembers(ctx context.Context, group, topic string) (int, error)
	// ConsumerStatus asks some members of a group how they consume a topic. It is zero if the brokers list none.
	ConsumerStatus(ctx context.Context, group, topic string) (ConsumerStatus, error)
	// Follow returns a follower of a group in some topics. isOwn recognizes the run's messages, and is nil if it sends none.
	Follow(group string, topics []string, isOwn func(*Received) bool) GroupFollower
}

// GroupFollower finds out what becomes of the messages that a group's offsets have passed. It is not safe for concurrent use.
type GroupFollower interface {
	// Read returns the counts since its first success. positions are the result of GroupOffsets from just before. Read
	// lowers their committed offsets by the messages that were popped, and neither acknowledged nor rejected. After an
	// error, the next call makes up for it. What the brokers refuse to show is no error.
	Read(ctx context.Context, status ConsumerStatus, positions TopicPositions) (Attempts, error)
}

// TopicPositions has the positions of a group by topic.
type TopicPositions map[string]map[Queue]Position

// Attempts counts the messages that a group did not process at the first attempt.
type Attempts struct {
	Failures
	// Of the Failed messages, Retrying still wait, Discarded are dead letters or dropped, and the rest were processed.
	Retrying, Discarded int64
	OwnRetrying         *int64 // of Retrying, the run's own; nil if that is not known

	InFlight      int64         // popped, and in their first attempt
	LongestWait   time.Duration // of InFlight and Retrying, since the follower first saw them
	HasPopped     bool
	FailureDelay  time.Duration // how late a failure may show
	CountsFetches bool          // see results.WatchedGroup
	Unreadable    []string      // likewise
}

// GroupInfo is what the brokers of a topic know about a consumer group. What the user may not read is left empty.
type GroupInfo struct {
	Queues           int // of the topic
	Members          int
	Broadcasts, Pops bool
	Filters          bool // the members subscribe to the topic with tags or an SQL expression
	// ConsumesTopic says that the members subscribe to the topic or, if that is not known, that the group has offsets in it.
	ConsumesTopic bool
	// OtherTopics has what the group consumes instead, and OtherGroups the groups that do consume the topic. Both are sorted, and
	// set only without ConsumesTopic.
	OtherTopics, OtherGroups []string
}

// Failures has the fields of results.Failures, which explains them. A count is nil if it is not known.
type Failures struct {
	Failed                      int64
	Retries                     *int64
	DeadLetters, OwnDeadLetters *int64
	Dropped, OwnDropped         int64
}

// ConsumerStatus is what the members of a group say about themselves, as in `mqadmin consumerStatus`.
// A field is zero if they do not say it.
type ConsumerStatus struct {
	Kind       ConsumerKind
	Threads    int  // of one member
	MaxRetries *int // after which a POP consumer drops a message

	// These are means over the last minute.
	HandlerMillis float64 // of a call of the handler
	FailedShare   float64 // of those calls
}

// ConsumerKind says how an application consumes. It is empty if that is not known.
type ConsumerKind string

// The kinds of consumer. They have the values of results.ConsumerKind.
const (
	ConsumerConcurrent ConsumerKind = "concurrent"
	ConsumerOrderly    ConsumerKind = "orderly"
	ConsumerPull       ConsumerKind = "pull"
	ConsumerPOP        ConsumerKind = "pop"
	ConsumerGRPC       ConsumerKind = "grpc"
)

// Pops reports whether the consumer is known to use POP, so that any member can read any queue.
func (k ConsumerKind) Pops() bool { return k == ConsumerPOP || k == ConsumerGRPC }

// MayPop reports whether POP has not been ruled out.
func (k ConsumerKind) MayPop() bool { return k == "" || k.Pops() }
