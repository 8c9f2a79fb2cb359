package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rmqbench/refbroker/protocol"
)

// sendResult describes a message that a broker has stored (Java: SendResult).
type sendResult struct {
	protocol.SendMessageResponseHeader
	to     queue
	status string // Java's SendStatus
	id     string // the UNIQ_KEY
}

// String is Java's SendResult.toString.
func (s *sendResult) String() string {
	return fmt.Sprintf("SendResult [sendStatus=%s, msgId=%s, offsetMsgId=%s, messageQueue=%s, queueOffset=%d, recallHandle=%s]",
		s.status, s.id, s.MsgID, s.to, s.QueueOffset, cmp.Or(s.RecallHandle, "null"))
}

// sendStatuses has the SendStatus for each response code that means the message was stored.
var sendStatuses = map[protocol.ResponseCode]string{
	protocol.RespSuccess:           "SEND_OK",
	protocol.RespFlushDiskTimeout:  "FLUSH_DISK_TIMEOUT",
	protocol.RespFlushSlaveTimeout: "FLUSH_SLAVE_TIMEOUT",
	protocol.RespSlaveNotAvailable: "SLAVE_NOT_AVAILABLE",
}

// newMessage returns a message with a new UNIQ_KEY. properties are in wire form.
func newMessage(properties, body []byte) *message {
	properties = protocol.AppendProperty(properties, protocol.PropUniqKey, protocol.NewUniqKey())
	properties = protocol.AppendProperty(properties, protocol.PropWait, "true")
	return &message{Message: protocol.Message{Properties: string(properties), Body: body}}
}

// sendToAny sends a message to a random queue. If that fails, it tries up to two other brokers, as Java's
// producer does.
func (c *invocation) sendToAny(queues []queue, group string, m *message) (*sendResult, error) {
	var failed error
	for range 3 {
		to := queues[rand.IntN(len(queues))]
		s, err := c.send(to, group, m)
		if err == nil {
			return s, nil
		}

		failed = errors.Join(failed, err)
		queues = slices.DeleteFunc(slices.Clone(queues), func(q queue) bool { return q.BrokerName == to.BrokerName })
		if len(queues) == 0 || protocol.IsResponseError(err, protocol.RespMessageIllegal) { // every broker would reject it
			break
		}
	}

	return nil, failed
}

// send sends a message unchanged, including its UNIQ_KEY.
func (c *invocation) send(to queue, group string, m *message) (*sendResult, error) {
	request := protocol.NewRequest(protocol.CodeSendMessageV2, &protocol.SendMessageRequestHeader{
		ProducerGroup:         group,
		Topic:                 to.Topic,
		QueueID:               to.QueueID,
		BrokerName:            to.BrokerName,
		DefaultTopic:          protocol.TopicAutoCreate,
		DefaultTopicQueueNums: autoCreateQueueNums,
		SysFlag:               m.SysFlag & (protocol.SysFlagCompressed | protocol.SysFlagCompressionMask),
		BornTimestamp:         time.Now().UnixMilli(),
		Flag:                  m.Flag,
		Properties:            m.Properties,
	})

	request.Body = m.Body
	resp, err := c.invoke(c.ctx, to.addr, request, sendStatuses)
	if err != nil {
		return nil, err
	}

	s := sendResult{to: to, id: m.id(), status: sendStatuses[resp.Status]}
	return &s, s.Decode(resp.Fields)
}

// fillerBody returns a body of as many bytes as -s says.
func (c *invocation) fillerBody() ([]byte, error) {
	size := c.int64("s", 128)
	if size < 1 || size > maxBodySize {
		return nil, usagef("-s %d: want 1 to %d bytes", size, maxBodySize)
	}
	return bytes.Repeat([]byte("a"), int(size)), nil
}

// brokerSender returns a function that sends round-robin to the queues of the topic named after a broker.
func (c *invocation) brokerSender(broker, group string) (send func() (*sendResult, error), err error) {
	body, err := c.fillerBody()
	if err != nil {
		return nil, err
	}

	queues, err := c.queues(queueFilter{topic: broker, perm: protocol.PermWrite})
	next := 0
	return func() (*sendResult, error) {
		next++
		return c.send(queues[next%len(queues)], group, newMessage(nil, body))
	}, err
}

const producerGroup = "TOOLS_PRODUCER"

const sendRow = "%-32v  %-4v  %-20v    %v\n"

func sendMessage(c *invocation) error {
	if c.has("i") && !c.has("b") {
		return usagef("-i needs -b, the broker that has the queue")
	}

	queues, err := c.writableQueues(queueFilter{topic: c.options["t"], broker: c.options["b"], id: c.options["i"]})
	if err != nil {
		return err
	}

	var properties []byte
	for _, p := range [][2]string{{protocol.PropKeys, c.options["k"]}, {protocol.PropTags, c.options["c"]}} {
		if p[1] != "" {
			properties = protocol.AppendProperty(properties, p[0], p[1])
		}
	}

	begin := time.Now()
	s, err := c.sendToAny(queues, producerGroup, newMessage(properties, []byte(c.options["p"])))
	if err != nil {
		return err
	}

	c.printf(sendRow, "#Broker Name", "#QID", "#Send Result", "#MsgId")
	c.printf(sendRow, s.to.BrokerName, s.QueueID, s.status, s.id)
	if c.bool("m", false) {
		return c.sendTrace(s, begin)
	}

	return nil
}

func checkMsgSendRT(c *invocation) error {
	body, err := c.fillerBody()
	if err != nil {
		return err
	}

	queues, err := c.writableQueues(queueFilter{topic: c.options["t"]})
	if err != nil {
		return err
	}

	amount := c.int64("a", 100)
	c.printf(sendRow, "#Broker Name", "#QID", "#Send Result", "#RT")

	var sum time.Duration
	var failed error
	for i := range amount {
		q := queues[i%int64(len(queues))]
		begin := time.Now()
		_, err := c.send(q, producerGroup, newMessage(nil, body))
		took := time.Since(begin)
		if i > 0 { // the first send opens the connection
			sum += took
		}

		c.printf(sendRow, q.BrokerName, q.QueueID, err == nil, took.Milliseconds())
		if flushed := c.out.Flush(); flushed != nil || c.ctx.Err() != nil {
			return errors.Join(err, flushed)
		}
		if err != nil {
			failed = err
		}
	}

	c.printf("Avg RT: %.2f\n", sum.Seconds()*1000/float64(max(1, amount-1)))
	if failed != nil {
		return fmt.Errorf("not all messages were stored: %w", failed)
	}
	return nil
}
