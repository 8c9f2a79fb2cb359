package broker

import (
	"fmt"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// discard gives up a half message that was checked too often or is too old. It moves it to
// another topic.
func (c *checkRun) discard(m *protocol.Message) error {
	b := c.t.b
	topic, _ := b.topics.ensure(protocol.TopicMaxChecks, 1, protocol.PermRead|protocol.PermWrite, false, 0)
	moved := *m
	moved.Topic, moved.QueueID = topic.TopicName, 0
	res := b.store.Append(&moved)
	if _, ok := storedCode(res.Status); !ok {
		return fmt.Errorf("move a half message to %s: %s", topic.TopicName, res.Status)
	}
	real, _ := protocol.Property(m.Properties, protocol.PropRealTopic)
	c.t.metrics.Add(real, -1, b.now().UnixMilli())
	b.log.Warn("transaction is given up", "topic", real, "queueOffset", m.QueueOffset, "storedIn", topic.TopicName)
	b.countPut(moved.Topic, transactionMessage, &res)
	return nil
}

// resumeCheck handles RESUME_CHECK_HALF_MESSAGE: it puts back a half message that was given
// up, with no checks counted.
func (b *Broker) resumeCheck(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	_, m, err := b.access.resolveID(b.store, r, f.String("msgId"), auth.ResumeCheck)
	if withheld(r, err) {
		return
	}
	if err == nil && m.Topic != protocol.TopicHalf && m.Topic != protocol.TopicMaxChecks {
		err = errNoHalf
	}
	if err != nil {
		r.Error(protocol.RespSystemError, "Exception was thrown when putting message back to RMQ_SYS_TRANS_HALF_TOPIC. "+err.Error())
		return
	}
	m.Topic, m.QueueID = protocol.TopicHalf, 0
	m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropTransactionChecks) // counts as 0
	res := b.store.Append(m)
	if _, ok := storedCode(res.Status); !ok {
		r.Error(protocol.RespSystemError, "Put message back to RMQ_SYS_TRANS_HALF_TOPIC failed. "+res.Status.String())
		return
	}
	real, _ := protocol.Property(m.Properties, protocol.PropRealTopic)
	b.transactions.metrics.Add(real, 1, b.now().UnixMilli())
	b.countPut(m.Topic, transactionMessage, &res)
	r.Reply(r.Response())
}
