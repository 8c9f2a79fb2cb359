// Package driver is the interface between the load engine and a client library.
//
// A Driver sends each message once, at the time of the call. It reports every outcome as it is, and never retries;
// if its client does, it reports each attempt (ProducerConfig.Resend).
// Only Driver itself is mandatory. Everything else is an optional interface that the engine detects: Explainer and
// ErrorReporter on the driver, BufferedProducer and Copier on a producer, and those listed at Admin. A driver's package
// also declares a Spec with its Capabilities, which CheckNeeds compares with a plan before anything starts.
//
// Drivers and producers must be safe for concurrent use.
package driver

import (
	"context"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// Outcome is what became of one send.
type Outcome uint8

// Only Acked means that the broker stored the message as durably as configured.
const (
	Acked            Outcome = iota // SEND_OK; for a request, also that its reply came
	FlushDiskTimeout                // stored, but not on disk in time
	FlushSlaveTimeout
	SlaveNotAvailable
	Busy      // SYSTEM_BUSY: flow control
	Rejected  // any other error response; see Result.Code
	Timeout   // no response in time; the message may have been stored
	Broken    // the connection failed; the message may have been stored
	Unsent    // failed before anything left: no route, no connection
	Dropped   // never given to the driver: no slot was free
	NoReply   // a request without a reply in time; it may have been stored
	Abandoned // set by the engine: it closed the producer before the response; the message may have been stored
	OneWay    // handed to the connection, and no response was asked for; it is neither a success nor an error
	NumOutcomes
)

// String returns the name used in results ("acked", "FLUSH_DISK_TIMEOUT", …).
func (o Outcome) String() string { return outcomeNames[o] }

var outcomeNames = [NumOutcomes]string{
	"acked", "FLUSH_DISK_TIMEOUT", "FLUSH_SLAVE_TIMEOUT", "SLAVE_NOT_AVAILABLE", "SYSTEM_BUSY",
	"rejected", "timeout", "connection lost", "not sent", "dropped", "no reply", "abandoned", "one-way",
}

// Unknown reports whether the message may or may not have been stored.
func (o Outcome) Unknown() bool {
	return o == Timeout || o == Broken || o == NoReply || o == Abandoned || o == OneWay
}

// IsError reports whether the send counts as an error.
func (o Outcome) IsError() bool { return o != Acked && o != OneWay }

// TxAction is what a producer does with a half message.
type TxAction uint8

// TxNone is for a message without a transaction.
const (
	TxNone TxAction = iota
	TxCommit
	TxRollback
	TxUnknown // undecided until the broker checks it
)

// CheckProperty is the user property of a half message that has the name of its Message.Check. That is stored in the
// message because a check may go to another producer, long after the send.
const CheckProperty = "rmqbench-check"

var txNames = [...]string{TxCommit: "commit", TxRollback: "rollback", TxUnknown: "unknown"}

// Name returns the action's value in CheckProperty; "" for TxNone.
func (a TxAction) Name() string { return txNames[a] }

// TxActionNamed returns the action for a value of CheckProperty, or TxNone.
func TxActionNamed(name string) TxAction { return TxAction(max(0, slices.Index(txNames[:], name))) }

// Property is a user property of a message.
type Property struct{ Name, Value string }

// Properties gives access to the user properties of a received message.
type Properties interface {
	// Lookup returns the value of a property, and whether the message has it. It does not allocate.
	Lookup(name string) (value string, ok bool)
}

// PropertyList implements Properties.
type PropertyList []Property

// Lookup returns the value of the first property with a name.
func (l PropertyList) Lookup(name string) (value string, ok bool) {
	for _, p := range l {
		if p.Name == name {
			return p.Value, true
		}
	}
	return "", false
}

// PropertyMap implements Properties for the clients that keep properties in a map.
type PropertyMap[V any] map[string]V

// Lookup returns the value of a property, if that is a string.
func (m PropertyMap[V]) Lookup(name string) (value string, ok bool) {
	v, found := m[name]
	value, isString := any(v).(string)
	return value, found && isString
}

// BareName returns the name of a topic without its namespace.
func BareName(topic string) string { return topic[strings.LastIndexByte(topic, '%')+1:] }

// IdentityProperty is the user property that has the identity of a message whose body does not.
const IdentityProperty = workloads.IdentityProperty

// Item is one message of a batch.
type Item struct {
	Tag        string
	Key        string
	Body       []byte
	Properties []Property
	// Waited is how long before Message.Intended the message was due. It is set by the engine.
	Waited time.Duration
}

// Message is one send. The engine reuses messages: a driver owns one from Send until it calls Done with it.
//
// A message usually completes on another CPU than the one that sent it. The fields needed then come first, to
// span few cache lines.
type Message struct {
	// Set by the engine; drivers do not change them.
	Intended time.Time
	Called   time.Time
	Sequence int64 // of the first message of a batch; the others follow
	Producer int
	Phase    int
	Token    any

	Driver any // private to the driver; preserved when the message is reused

	// Transaction makes the message a half message. Once it is acknowledged, the driver ends it with
	// Transaction and then calls Done. If the broker checks it later, the driver responds with Check.
	Transaction, Check TxAction

	// Request makes the send wait for a reply. The outcome is Acked when the reply arrives, and NoReply after
	// the producer's timeout.
	Request bool
	// OneWay asks for no response. It is set for all messages of a producer or for none.
	OneWay bool
	// FIFO makes Key the message group, which marks the message as one for a FIFO topic. It is set behind proxies.
	FIFO bool

	// Priority counts only with HasPriority. It is at most workloads.MaxPriority, and higher ones are delivered first.
	// The topic was created with TypePriority.
	HasPriority bool
	Priority    uint8

	DelayLevel int32     // from 1; 0 for none
	DeliverAt  time.Time // timer message; zero for none

	// Batch, when not empty, has the messages of a batch. The broker stores all of them or none. Tag, Key, Body and
	// Properties are then unused, and Result.Offset is the offset of the first message.
	Batch []Item

	Body       []byte
	Topic      string
	Tag        string
	Key        string
	Properties []Property
	Queue      int32 // -1: the driver spreads round-robin over the writable queues of Topic
	TopicIndex int32 // of Topic in ProducerConfig.Topics
}

// Messages returns how many messages m stands for.
func (m *Message) Messages() int { return max(1, len(m.Batch)) }

// BodyBytes returns the total size of the bodies in m.
func (m *Message) BodyBytes() (n int64) {
	if len(m.Batch) == 0 {
		return int64(len(m.Body))
	}
	for i := range m.Batch {
		n += int64(len(m.Batch[i].Body))
	}
	return n
}

// IsDelayed reports whether m has a delay level or a delivery time.
func (m *Message) IsDelayed() bool { return m.DelayLevel > 0 || !m.DeliverAt.IsZero() }

// DeliveryTime returns when a delayed message is due, for protocols without delay levels; see ProducerConfig.DelayLevels.
func (m *Message) DeliveryTime(levels []time.Duration) time.Time {
	if m.DelayLevel > 0 {
		return m.Called.Add(levels[min(int(m.DelayLevel), len(levels)-1)])
	}
	return m.DeliverAt
}

// RollsBack reports whether m is a half message that will be rolled back, at once or when the broker
// checks it, so that no consumer may receive it.
func (m *Message) RollsBack() bool {
	return m.Transaction == TxRollback || (m.Transaction == TxUnknown && m.Check != TxCommit)
}

// Result is the result of a send.
type Result struct {
	Outcome Outcome
	Code    int32  // the broker's response code, if it responded
	Remark  string // its remark, for errors
	Broker  string
	Queue   int32
	Offset  int64 // queue offset; -1 unknown
}

// DefaultTimeout applies if ProducerConfig.Timeout is 0.
const DefaultTimeout = 3 * time.Second

// ProducerConfig configures one producer instance.
type ProducerConfig struct {
	Group       string
	Instance    string // unique in the process
	Topic       string
	TopicCount  int // see Topics
	MaxInFlight int
	Timeout     time.Duration
	// DelayLevels has the delay of each level, for protocols that have only delivery times.
	DelayLevels []time.Duration
	// MaxSend is the size of the largest body or batch, in bytes as they are sent. NewProducer fails if it knows
	// that the client cannot send that much.
	MaxSend      int
	Compression  workloads.Compression // applies to single messages, not to batches
	CompressFrom int                   // the smallest body that is compressed, in bytes; 0: workloads.CompressFrom
	Transaction  bool                  // messages will have a Transaction
	Request      bool                  // messages will be requests
	OneWay       bool                  // messages will be one-way
	Batches      bool                  // messages will be batches
	// TraceTopic, if set, is where the client records its sends. Only the driver client-go does.
	TraceTopic string
	// Stagger, in [0, 1), keeps producers that start together out of step. It is the share of the topic's queues that
	// the round robin skips at first, and the share of a period by which the driver's own periodic requests come early.
	Stagger float64
	// Done is called exactly once for every Send, from any goroutine. It must not block.
	Done func(*Message, Result)
	// Resend, if not nil, is called when a client that cannot be kept from retrying is about to send a message again,
	// with the result of the previous attempt. It is called before Done, and must not block.
	Resend func(*Message, Result)
}

// Topics returns the topics that the producer sends to: Topic or, with a TopicCount, Topic-0, Topic-1 and so on. There
// may be tens of thousands, so they have to share connections, goroutines and buffers.
func (c *ProducerConfig) Topics() []string { return workloads.TopicNames(c.Topic, c.TopicCount) }

// Producer sends messages. Send does not wait for the response. While fewer than MaxInFlight messages are in
// flight, it blocks only to hand over the message.
type Producer interface {
	Send(m *Message)
	// Close waits for the messages in flight, at most until ctx ends. Then it calls Done for the others with Broken.
	Close(ctx context.Context) error
}

// BufferedProducer is a Producer that can send several messages in one write.
type BufferedProducer interface {
	// Enqueue is like Send, but the message may wait for Flush, which the same goroutine must call soon.
	Enqueue(m *Message)
	Flush()
}

// Copier is a Producer that does not need a message's Body, Key and Properties after
// Send has returned. Their memory may then be used for the next message.
type Copier interface{ Copies() }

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
	// MessageGroup is the message group (sharding key) of a FIFO message, or "".
	MessageGroup string
	// Properties is valid only during the call. It may be nil if the message has no user properties.
	Properties Properties
	// Retry means that the message came through the group's retry topic, to which Broker, Queue and Offset then refer.
	Retry bool
	Fetch Fetch
	// Fetched is when the client got the message from the broker, or zero if the driver does not know.
	Fetched time.Time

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

// Mode is how a consumer gets its messages.
type Mode uint8

// The modes of consumption.
const (
	Push    Mode = iota // the client pulls, and handles several messages of a queue at once
	Orderly             // queues are locked at the broker and processed one message at a time
	Pull                // batches are fetched, handled and committed, one after the other
	Pop                 // the broker hands out messages, which are acknowledged one by one
)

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
	Threads      int  // messages processed at once
	PullBatch    int  // messages per pull, or the prefetch; 0: the client's default
	MaxReconsume int  // retries before a message goes to the dead letter queue; 0: 16
	Invisible    time.Duration
	// Stagger, in [0, 1), keeps members that start together out of step. It is the share of a
	// period by which the driver's own periodic requests, such as offset commits, come early.
	Stagger float64
	// Handle is called for every message, from up to Threads goroutines. It returns when the message has been
	// processed. After an error the message is delivered again; see also ErrDeclined.
	Handle func(*Received) error
	// Reply, when not nil, returns the body of the reply to a request. It is called after Handle. If it
	// returns nil, no reply is sent.
	Reply func(*Received) []byte
}

// Topics returns the topics that the member subscribes to, all with the same filter; see ProducerConfig.Topics.
func (c *ConsumerConfig) Topics() []string { return workloads.TopicNames(c.Topic, c.TopicCount) }

// ErrDeclined is what ConsumerConfig.Handle returns for a message that the member must leave to others. The driver then
// does nothing with the message: it does not acknowledge, retry or dead-letter it, and commits no offset beyond it. The
// group gets the message again when the member has been closed. The member may stop consuming, so the caller should
// close it. A member that pops cannot decline a message, because the broker has already moved the group past it.
var ErrDeclined = i18n.Errorf("the message belongs to another application")

// Consumer is a running group member.
type Consumer interface {
	// Ready is closed once the member owns queues, or knows that there are none for it.
	Ready() <-chan struct{}
	// Close commits offsets and leaves the group.
	Close(ctx context.Context) error
}

// Driver makes producers and consumers over one client library.
type Driver interface {
	NewProducer(ctx context.Context, c ProducerConfig) (Producer, error)
	NewConsumer(ctx context.Context, c ConsumerConfig) (Consumer, error)
	Close() error
}
