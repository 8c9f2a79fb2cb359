package driver

import (
	"context"
	"slices"
	"time"

	"rmqbench/workloads"
)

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
	// LeftOut, if set, is a broker whose queues get no messages. Only the driver wire obeys it, and only over remoting.
	LeftOut string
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
	// Checked, if not nil, is called each time that a broker asks this producer for the state of a transaction. It must not block.
	Checked func()
}

// ReportCheck calls Checked, if that is set.
func (c *ProducerConfig) ReportCheck() {
	if c.Checked != nil {
		c.Checked()
	}
}

// Topics returns the topics that the producer sends to: Topic or, with a TopicCount, Topic-0, Topic-1 and so on. There
// may be tens of thousands, so they have to share connections, goroutines and buffers.
func (c *ProducerConfig) Topics() []string { return workloads.TopicNames(c.Topic, c.TopicCount) }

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
	Lateness time.Duration // of the call of Send, if the driver is a Subprocess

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
	// MessageID is the ID by which the target finds the message, or "". The IDs of a batch are separated by commas.
	// It is valid only until Done hands the message on or returns.
	MessageID string
	// IsUniqueKey says that MessageID is what consumers must get as Received.MessageID, and not an ID made from an offset.
	IsUniqueKey bool

	// Only a Subprocess sets the following fields.
	Queued  time.Duration // from the call of Send until the client was called; it counts as the generator's lateness
	Stalled time.Duration // for how long the process did not run during the send
	Age     time.Duration // from the client's result until the call of Done; it is not part of the latency
}
