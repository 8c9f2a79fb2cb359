//go:build e2e || java || soak

package pairs

import (
	"context"
	"time"
)

// client is a client library. It does not retry sends.
type client interface {
	newProducer(ctx context.Context, e endpoint, o producerOptions) (producer, error)
	// newConsumer starts a consumer at the first offset of the topic. handle is called from several
	// goroutines, and returns whether the message was consumed successfully.
	newConsumer(ctx context.Context, e endpoint, o consumerOptions, handle func(delivery) bool) (stop func(), err error)
	// returnsReplyBody reports whether sendResult.Reply is set.
	returnsReplyBody() bool
}

type producer interface {
	// send returns when the broker has responded or, for a request, when the reply has come.
	// If the message is rejected, the error is a *protocol.ResponseError.
	send(ctx context.Context, m message) (sendResult, error)
	stop()
}

// The following types are exchanged with testdata/Agent.java as JSON.

// endpoint says how a client reaches a cluster.
type endpoint struct {
	NameServer string `json:"nameServer"` // or the proxy
	TLS        bool   `json:"tls"`
	User       string `json:"user"` // empty: requests are not signed
	Password   string `json:"password"`
}

type producerOptions struct {
	Topic string `json:"topic"`
	Group string `json:"group"`
}

type consumerOptions struct {
	Topic       string `json:"topic"`
	Group       string `json:"group"`
	Orderly     bool   `json:"orderly"`
	InvisibleMs int64  `json:"invisibleMs"` // if positive, the consumer uses POP
	Reply       bool   `json:"reply"`       // reply to each message with replyPrefix and its body
}

const replyPrefix = "re: "

type message struct {
	Bodies      []string `json:"bodies"` // more than one: a batch
	Queue       int32    `json:"queue"`
	DelayLevel  int32    `json:"delayLevel"`
	DeliverAtMs int64    `json:"deliverAtMs"`
	// Check makes the message transactional. The producer leaves the transaction open, and
	// responds to the broker's check with this.
	Check   resolution `json:"check"`
	Request bool       `json:"request"`
}

type resolution string

const (
	commit   resolution = "commit"
	rollback resolution = "rollback"
)

type sendResult struct {
	Offset int64  `json:"offset"` // of the first message; undefined unless it is stored in its queue at once
	Reply  string `json:"reply"`
}

// delivery is a message as a consumer's handler got it.
type delivery struct {
	Body    string `json:"body"`
	Attempt int    `json:"attempt"` // RocketMQ's reconsumeTimes
	Queue   int32  `json:"queue"`
	Offset  int64  `json:"offset"`

	at time.Time
}
