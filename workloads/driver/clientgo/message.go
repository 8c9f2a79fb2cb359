package clientgo

import (
	"sync/atomic"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads/driver"
)

// Queue numbers with a special meaning.
const (
	noQueue  = -1 // there is no queue: the send fails
	anyQueue = -2 // the client chooses one
)

// outgoing is a send in the client's types. The selector writes the chosen queue to
// place, so that the queue of a failed send is known as well.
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
		r.Broker, r.Queue = out.queue.BrokerName, int32(out.queue.QueueId)
	}
	return r
}

// selector chooses queues round-robin, like the client, unless the message names its queue.
type selector struct {
	stagger  float64 // see driver.ProducerConfig
	counter  *atomic.Int64
	hasRoute *atomic.Bool // set once the client has a route
}

func newSelector(stagger float64) selector {
	return selector{stagger, new(atomic.Int64), new(atomic.Bool)}
}

func (s selector) Select(m *primitive.Message, queues []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	s.hasRoute.Store(true)
	var chosen *primitive.MessageQueue
	switch want := m.Queue.QueueId; want {
	case noQueue:
		return nil
	case anyQueue:
		n := s.counter.Add(1) + int64(s.stagger*float64(len(queues)))
		chosen = queues[n%int64(len(queues))]
	default:
		chosen = queues[want%len(queues)]
	}
	*m.Queue = *chosen
	return chosen
}

// probe returns a message that cannot be sent. The attempt makes the client look up the
// route.
func probe(topic string) *primitive.Message {
	m := primitive.NewMessage(topic, nil)
	m.Queue = &primitive.MessageQueue{QueueId: noQueue}
	return m
}
