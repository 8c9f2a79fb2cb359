package clientgo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"

	clienterrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// Queue numbers with a special meaning.
const (
	noQueue  = -1 // there is no queue: the send fails
	anyQueue = -2 // the client chooses one
)

// System properties for which the client has no constant.
const (
	shardingKeyProperty = "__SHARDINGKEY"
	priorityProperty    = "_SYS_MSG_PRIORITY_"
)

// outgoing is a send in the client's types. The selector writes the chosen queue to queue, so that the queue of
// a failed send is known as well.
type outgoing struct {
	messages []*primitive.Message
	queue    *primitive.MessageQueue
}

func outgoingOf(m *driver.Message) outgoing {
	out := outgoing{queue: &primitive.MessageQueue{QueueId: anyQueue}}
	if m.Queue >= 0 {
		out.queue.QueueId = int(m.Queue)
	}
	if len(m.Batch) == 0 {
		out.messages = []*primitive.Message{out.single(m)}
		return out
	}

	for i := range m.Batch {
		out.messages = append(out.messages, out.message(m.Topic, &m.Batch[i]))
	}

	return out
}

// single makes the message of a send that is not a batch.
func (out *outgoing) single(m *driver.Message) *primitive.Message {
	msg := out.message(m.Topic, &driver.Item{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties})
	if m.FIFO {
		msg.WithProperty(shardingKeyProperty, m.Key) // WithShardingKey sets another property, which proxies ignore
	}
	if m.DelayLevel > 0 {
		msg.WithDelayTimeLevel(int(m.DelayLevel))
	}
	if !m.DeliverAt.IsZero() {
		msg.WithDelayTimestamp(m.DeliverAt)
	}

	return msg
}

func (out *outgoing) message(topic string, i *driver.Item) *primitive.Message {
	msg := primitive.NewMessage(topic, i.Body)
	msg.Queue = out.queue
	if i.Tag != "" {
		msg.WithTag(i.Tag)
	}
	if i.Key != "" {
		msg.WithKeys([]string{i.Key})
	}

	for _, p := range i.Properties {
		msg.WithProperty(p.Name, p.Value) // it ignores properties without a value
	}

	return msg
}

// withQueue fills in the broker and queue of a send if the response lacks them.
func (out *outgoing) withQueue(r driver.Result) driver.Result {
	if r.Broker == "" && out.queue.BrokerName != "" {
		r.Broker = out.queue.BrokerName
		r.Queue = int32(out.queue.QueueId)
	}
	return r
}

// selector chooses queues round-robin, like the client, unless the message names its queue.
type selector struct {
	cfg      *driver.ProducerConfig
	counters []atomic.Int64 // by topic
	hasRoute *atomic.Bool   // set once the client has a route
}

func newSelector(cfg *driver.ProducerConfig) selector {
	return selector{cfg, make([]atomic.Int64, max(1, cfg.TopicCount)), new(atomic.Bool)}
}

func (s selector) Select(m *primitive.Message, queues []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	s.hasRoute.Store(true)
	var chosen *primitive.MessageQueue
	switch want := m.Queue.QueueId; want {
	case noQueue:
		return nil
	case anyQueue:
		topic := max(0, workloads.TopicIndex(s.cfg.Topic, s.cfg.TopicCount, m.Topic))
		n := s.counters[topic].Add(1) + int64(topic) + int64(s.cfg.Stagger*float64(len(queues)))
		chosen = queues[n%int64(len(queues))]
	default:
		chosen = queues[want%len(queues)]
	}

	*m.Queue = *chosen
	return chosen
}

// newRouteProbe returns a message that cannot be sent. The attempt makes the client look up the route.
func newRouteProbe(topic string) *primitive.Message {
	m := primitive.NewMessage(topic, nil)
	m.Queue = &primitive.MessageQueue{QueueId: noQueue}
	return m
}

// resultOf returns the result of a send. Response codes that the client has no
// SendStatus for come as the text of an error.
func resultOf(res *primitive.SendResult, err error) driver.Result {
	if err != nil {
		return resultOfError(err)
	}

	out := driver.Result{Offset: res.QueueOffset, MessageID: res.MsgID, IsUniqueKey: res.MsgID != res.OffsetMsgID}
	if isBatch := strings.Contains(res.OffsetMsgID, ","); isBatch { // the client gives its messages no unique keys
		out.MessageID = res.OffsetMsgID
		out.IsUniqueKey = false
	}
	if q := res.MessageQueue; q != nil {
		out.Broker = q.BrokerName
		out.Queue = int32(q.QueueId)
	}

	switch res.Status {
	case primitive.SendOK:
		out.Outcome = driver.Acked
	case primitive.SendFlushDiskTimeout:
		out.Outcome = driver.FlushDiskTimeout
		out.Code = rocketmq.CodeFlushDiskTimeout
	case primitive.SendFlushSlaveTimeout:
		out.Outcome = driver.FlushSlaveTimeout
		out.Code = rocketmq.CodeFlushSlaveTimeout
	case primitive.SendSlaveNotAvailable:
		out.Outcome = driver.SlaveNotAvailable
		out.Code = rocketmq.CodeSlaveNotAvailable
	default:
		out.Outcome = driver.Broken
		out.Remark = "the client returned an unknown send status"
	}

	return out
}

func resultOfError(err error) driver.Result {
	out := driver.Result{Outcome: driver.Broken, Offset: -1, Remark: err.Error()}
	var op *net.OpError
	switch {
	case brokerCode(err, &out.Code):
		out.Outcome = rocketmq.OutcomeOf(out.Code)
		if _, remark, found := strings.Cut(out.Remark, ", DESC: "); found {
			out.Remark = remark
		}
	case errors.Is(err, clienterrors.ErrRequestTimeout), errors.Is(err, context.DeadlineExceeded):
		out.Outcome = driver.Timeout
	case errors.Is(err, context.Canceled):
	case errors.As(err, &op) && op.Op == "dial":
		out.Outcome = driver.Unsent
	case errors.As(err, &op) && op.Timeout():
		out.Outcome = driver.Timeout // the write took the whole timeout
	case op == nil: // not a network error: no route, or the client is not running
		out.Outcome = driver.Unsent
	}

	return out
}

// brokerCode reads the code out of "CODE: 14, DESC: …".
func brokerCode(err error, code *int32) bool {
	n, _ := fmt.Sscanf(err.Error(), "CODE: %d,", code)
	return n == 1
}

func unsentResult(why string) driver.Result {
	return driver.Result{Outcome: driver.Unsent, Offset: -1, Remark: why}
}

func brokenResult(why string) driver.Result {
	return driver.Result{Outcome: driver.Broken, Offset: -1, Remark: why}
}
