package history

import (
	"time"

	"rmqbench/internal/i18n"
)

// Op is the saved form of driver.Op, a kind of request.
type Op string

// The kinds of request that the analysis tells apart. A history may have others.
const (
	OpMembership     Op = "heartbeat or rebalance"
	OpAck            Op = "ack"
	OpReply          Op = "reply"
	OpEndTransaction Op = "end transaction"
	OpSend           Op = "send"
	OpRetriedSend    Op = "send, retried by the client"
	OpQueryLag       Op = "query lag"
	OpDeadLetters    Op = "read dead letters"
)

// Translatable returns the kind of request for a message.
func (o Op) Translatable() i18n.Message { return i18n.Phrase(string(o)) }

// Behavior is the saved form of driver.Behavior, which explains the fields. Its group has the name that the plan gives it,
// and its times are times of the run.
type Behavior struct {
	Group          string
	What, Advice   i18n.Message
	Causes         int64
	Wait, From, To time.Duration
	IsWaiting      bool
	Repeats        int64
}
