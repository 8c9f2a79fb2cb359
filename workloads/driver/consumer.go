package driver

import (
	"context"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// Consumer is a running group member.
type Consumer interface {
	// Ready is closed once the member owns queues, or knows that there are none for it.
	Ready() <-chan struct{}
	// Close commits offsets and leaves the group.
	Close(ctx context.Context) error
}

// Crasher is a Consumer that can end as its process would with kill -9. See Capabilities.Crashes.
type Crasher interface {
	// Crash closes the member's connections, without waiting for its handlers. Once it has returned, no commit,
	// acknowledgement or other request of the member reaches the target. Close must follow, and only frees resources.
	Crash(ctx context.Context) error
}

// ConsumerConfig configures one member of a consumer group.
type ConsumerConfig struct {
	Group        string
	Instance     string // unique in the process
	Topic        string
	TopicCount   int    // see Topics
	Tags         string // subscription expression
	SQL          string // SQL92 expression instead of Tags, or ""
	Mode         Mode
	Together     int  // members that start together: a client may wait for them before it takes queues
	Broadcast    bool // this member gets every message; offsets are its own
	FromLast     bool // a new group begins after the messages that are there
	Threads      int  // calls of the handler at once
	Batch        int  // the most messages in one call; see HandleBatch
	PullBatch    int  // messages per pull, or the prefetch; 0: see PullSize
	MaxReconsume int  // retries before a message goes to the dead letter queue; 0: 16
	Invisible    time.Duration
	// OthersWithin is how much later than this member the last of Together starts. It is 0 unless the driver is a RoutePoller.
	OthersWithin time.Duration
	// Stagger, in [0, 1), keeps members that start together out of step. It is the share of a
	// period by which the driver's own periodic requests, such as offset commits, come early.
	Stagger float64
	// Handle is called for every message, from up to Threads goroutines. It returns when the message has been
	// processed. After an error the message is delivered again; see also ErrDeclined.
	Handle func(*Received) error
	// HandleBatch takes the place of Handle if Batch is above 1, which needs Capabilities.HandlesBatches. It gets from 1 to
	// Batch of the messages that the client has fetched, and the client never waits for more. They are of one queue and in
	// its order or, if the member pops, of one broker. They are valid only during the call, whose result applies to all.
	HandleBatch func([]*Received) error
	// HandlesAtOnce promises that Handle neither blocks nor fails, and that Reply is nil. The client need not wait for it then.
	HandlesAtOnce bool
	// Reply, when not nil, returns the body of the reply to a request. It is called after Handle. If it
	// returns nil, no reply is sent.
	Reply func(*Received) []byte
}

// Topics returns the topics that the member subscribes to, all with the same filter; see ProducerConfig.Topics.
func (c *ConsumerConfig) Topics() []string { return workloads.TopicNames(c.Topic, c.TopicCount) }

// BatchSize returns the most messages in one call of the handler, which is at least 1.
func (c *ConsumerConfig) BatchSize() int { return max(1, c.Batch) }

// PullSize returns how many messages a pull asks for. Without PullBatch, that is the client's default, or Batch if that is
// more: clients cut their batches from the result of one pull.
func (c *ConsumerConfig) PullSize(clientDefault int) int {
	if c.PullBatch > 0 {
		return c.PullBatch
	}
	return max(clientDefault, c.Batch)
}

// CallHandler passes from 1 to BatchSize messages to Handle or to HandleBatch, whichever applies, and returns its result.
func (c *ConsumerConfig) CallHandler(messages []*Received) error {
	if c.Batch > 1 {
		return c.HandleBatch(messages)
	}
	return c.Handle(messages[0])
}

// ErrDeclined is what a handler returns for messages that the member must leave to others: because they belong to another
// application, or because the member is closed before it has finished them. The driver then does nothing with them: it does
// not acknowledge, retry or dead-letter them, and commits no offset beyond them. An orderly member handles no later message of
// their queue. Any member may stop consuming, so the caller should close it.
//
// The group gets the messages again when the member has been closed or, if it pops, at the latest when their invisible time is
// over. A broker counts that as a further attempt of a popped message, so a member that pops cannot leave a message untouched.
var ErrDeclined = i18n.Errorf("the message is left to another member")

// Mode is how a consumer gets its messages.
type Mode uint8

// The modes of consumption.
const (
	Push    Mode = iota // the client pulls, and handles several messages of a queue at once
	Orderly             // queues are locked at the broker and processed one message at a time
	Pull                // batches are fetched, handled and committed, one after the other
	Pop                 // the broker hands out messages, which are acknowledged one by one
)

// Received is one message as a consumer got it. Body is valid only during the call.
type Received struct {
	Topic    string // to which it was sent, also for a retry
	Tag      string
	Key      string
	Broker   string
	Queue    int32
	Offset   int64
	Stored   time.Time // the broker's store time, by which a client-only run tells a backlog from new messages
	Body     []byte    // decompressed
	Identity string    // the value of IdentityProperty, or ""
	Attempt  int       // deliveries before this one, as the broker counts (reconsumeTimes)
	Priority uint8     // as the message was delivered; 0 if it has none
	Flag     int32     // RocketMQ's flag for applications, which drivers send as 0; 0 if the protocol has none
	// MessageID is the ID that the sender's client gave the message, or "". It is valid only during the call.
	MessageID string
	// MessageGroup is the message group (sharding key) of a FIFO message, or "".
	MessageGroup string
	// Properties is valid only during the call. It may be nil if the message has no user properties.
	Properties Properties
	// Retry means that the message came through the group's retry topic, to which Broker, Queue and Offset then refer.
	Retry bool
	Fetch Fetch
	// Fetched is when the client got the message from the broker, or zero if the driver does not know.
	Fetched time.Time
	// Age is how long before the call of Handle the client handed the message over. Only a Subprocess sets it.
	Age time.Duration

	Buffer []byte // private to the driver: memory for a decompressed Body
}

// Fetch relates a message to those that the member fetched before it from the same queue, since the queue was assigned
// to it. Handlers run concurrently and cannot see that order. A driver that cannot see it either leaves Fetch zero.
type Fetch struct {
	Known bool
	// Moved says that the broker had told the member to continue at an offset that it had
	// already passed, as after a rewind.
	Moved bool
	// Previous is the offset of the message that was fetched just before; -1 if there is none.
	Previous int64
	// Gap is how many offsets directly below this one the member passed over, including
	// those that its filter does not match. A reset to a higher offset leaves no gap.
	Gap int64
}
