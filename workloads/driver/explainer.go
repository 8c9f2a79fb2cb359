package driver

import (
	"time"

	"rmqbench/internal/i18n"
)

// Op is a kind of request that a client sends on its own, so that no caller gets its error.
type Op string

// Translatable returns the kind of request for a message.
func (o Op) Translatable() Text { return i18n.Phrase(string(o)) }

// The kinds of request. Their names appear in results.
const (
	OpConnect        Op = "connect"
	OpSubscribe      Op = "subscribe"
	OpMembership     Op = "heartbeat or rebalance"
	OpLock           Op = "lock"
	OpQueryOffset    Op = "query offset"
	OpPull           Op = "pull"
	OpPop            Op = "pop"
	OpAck            Op = "ack"
	OpCommit         Op = "commit offset"
	OpSendBack       Op = "send back"
	OpReply          Op = "reply"
	OpEndTransaction Op = "end transaction"
)

// Requests whose errors the engine counts itself. Drivers do not report them.
const (
	OpSend        Op = "send"
	OpRetriedSend Op = "send, retried by the client"
	OpQueryLag    Op = "query lag"
	OpDeadLetters Op = "read dead letters"
)

// ClientError is a request of a client that failed. The client retries it or goes on without it.
type ClientError struct {
	Op   Op
	Code int32  // the broker's response code; 0 if there was no response
	Text string // the broker's remark, or else the error
}

// ErrorReporter is a Driver that reports the errors of its clients' own requests.
type ErrorReporter interface {
	// ReportErrors makes the driver call report for each error, from any goroutine, instead of
	// the function of an earlier call. report must not block.
	ReportErrors(report func(ClientError))
}

// Explainer is a Driver that explains what is specific to its protocol, so that the engine needs to know
// none of it. Without it, response codes are reported as plain numbers.
type Explainer interface {
	// CodeName returns the name of a response code, such as "SYSTEM_BUSY", or "" if it has none.
	CodeName(code int32) string
	// IsTransient reports whether a rejection with this code ends without intervention, as flow control does.
	IsTransient(code int32) bool
	// RejectionKind classifies a rejection within its code, or returns "". The kind contains no topic
	// name or address, and may alias remark. It is called for every rejected send and must not allocate.
	RejectionKind(code int32, remark string) string
	// Explain describes a kind of rejection. ok is false if the code is unknown.
	Explain(code int32, kind string) (e Explanation, ok bool)
	// PopRetryTopics returns the topics that brokers may create when a group pops from a topic, and that
	// have to be deleted explicitly.
	PopRetryTopics(group, topic string) []string
}

// Popper is a Driver whose protocol has only POP, so that consumers pop in every Mode. The messages of a queue then go
// to any member, and one that is not acknowledged comes again after ConsumerConfig.Invisible or DefaultInvisible.
type Popper interface{ AlwaysPops() }

// ConnectionCounter is a Driver whose clients have connections of their own.
type ConnectionCounter interface {
	// ConnectionsPerClient returns how many connections a producer or consumer keeps if its topic is on that many servers.
	ConnectionsPerClient(servers int) int
}

// RoutePoller is a Driver whose clients each refresh their routes at a fixed interval, counted from their own start. The
// outage of such a client depends on where in that interval a fault falls, so a run with faults spreads the starts of its
// clients over the interval.
type RoutePoller interface {
	// RoutePollInterval returns that interval, or 0 if the clients have none with the driver's options.
	RoutePollInterval() time.Duration
}

// DefaultInvisible is the invisible time that proxies give to push consumers.
const DefaultInvisible = time.Minute

// PollTime is how long the receive of a Popper waits for messages. It is the minimum that proxies accept by default.
const PollTime = 5 * time.Second

// Explanation describes a kind of rejection, in one line per field.
type Explanation struct {
	ID      string // stable; reports translate the other fields by it
	Meaning string
	Setting string // the broker settings that govern it, with their defaults; "" if none does
	Help    string // what usually helps
}

// Selector is a compiled subscription expression over message properties. It selects the same messages
// as a broker, and is safe for concurrent use.
type Selector interface {
	// Match reports whether the expression selects a message.
	Match(tag string, properties []Property) bool
	// SystemProperties returns the properties in the expression that a broker or a client library may set.
	// Match cannot know their values unless the producer sets them.
	SystemProperties() []string
}
