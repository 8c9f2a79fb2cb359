package driver

import (
	"context"
	"errors"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// Preflight finds out before the load whether the target will accept it. It sends only requests that an ordinary
// producer or consumer may send, stores no message, commits no offset and creates no topic. It is safe for
// concurrent use.
//
// Errors have the server's own reason. Where the cause is known they wrap ErrNoTopic, ErrNoGroup, ErrMessageType,
// ErrForbidden or ErrUnauthenticated, so that the caller can say what to change.
type Preflight interface {
	// CheckSend checks that a producer group may send messages of these types to a topic.
	CheckSend(ctx context.Context, group, topic string, types []MessageType) error
	// CheckReceive checks that a member with this configuration may consume. c has no Handle.
	CheckReceive(ctx context.Context, c ConsumerConfig) error
}

// TransactionPreflight is the Preflight of a protocol in which all producers of a topic get its
// transaction checks. Without it, a run assumes that any topic may have open transactions.
type TransactionPreflight interface {
	// AcceptsTransactions reports whether producers can send transactional messages to a topic.
	AcceptsTransactions(ctx context.Context, topic string) (bool, error)
}

// GroupClient is an Admin that works with existing consumer groups, and needs only the rights of their members.
// Without it, a client-only run cannot see other members, and finds a backlog only by receiving from it.
type GroupClient interface {
	PositionReader
	// Members returns the client IDs of the members, sorted. The run's own contain their ConsumerConfig.Instance.
	Members(ctx context.Context, group, topic string) ([]string, error)
	// RetryTopic returns the topic through which failed messages return to the group. It may not exist.
	RetryTopic(group string) string
	// Uncommitted calls f for the messages of topic that the group has not committed, in each queue in order. An
	// offset in from, which may be nil, takes the place of the committed offset of its queue. With the group "", it reads
	// as an administrative tool does.
	Uncommitted(ctx context.Context, group, topic string, from map[Queue]int64, f func(*Received)) error
	// Commit sets the offsets of a group that has no members.
	Commit(ctx context.Context, group, topic string, offsets map[Queue]int64) error
}

// IsSetupError reports whether err says that the target is not set up for this client, so that trying again is useless.
func IsSetupError(err error) bool {
	return slices.ContainsFunc([]error{ErrNoTopic, ErrNoGroup, ErrMessageType, ErrForbidden, ErrUnauthenticated},
		func(cause error) bool { return errors.Is(err, cause) })
}

// Errors of a Preflight.
var (
	ErrNoTopic     = i18n.Errorf("the topic does not exist")
	ErrNoGroup     = i18n.Errorf("the consumer group does not exist")
	ErrMessageType = i18n.Errorf("the topic does not accept this type of message")
)

// MessageType is a value of the topic attribute message.type, against which proxies validate every send.
type MessageType string

// The types of message.
const (
	TypeNormal      MessageType = "NORMAL"
	TypeFIFO        MessageType = "FIFO"
	TypeDelay       MessageType = "DELAY"
	TypeTransaction MessageType = "TRANSACTION"
	TypePriority    MessageType = "PRIORITY"
	TypeMixed       MessageType = "MIXED" // of a topic that accepts all others
)

// TopicType returns the type that a topic of the plan must have behind a proxy.
func TopicType(plan *workloads.Plan, topic string) MessageType {
	var all []MessageType
	for i := range plan.Producers {
		if plan.Producers[i].Topic == topic {
			all = append(all, MessageTypes(&plan.Producers[i])...)
		}
	}

	all = slices.Compact(all)
	switch len(all) {
	case 0:
		return TypeNormal
	case 1:
		return all[0]
	}

	return TypeMixed
}

// MessageTypes returns the types of the messages that a producer group sends.
func MessageTypes(p *workloads.Producer) []MessageType {
	plain := TypeNormal
	switch {
	case p.Transaction.Enabled():
		return []MessageType{TypeTransaction}
	case p.Priority != nil:
		return []MessageType{TypePriority}
	case p.Ordered:
		plain = TypeFIFO
	}

	switch {
	case !p.Delay.Enabled():
		return []MessageType{plain}
	case p.Delay.Share < 1:
		return []MessageType{plain, TypeDelay}
	}

	return []MessageType{TypeDelay}
}
