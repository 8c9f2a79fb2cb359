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

// sent is what became of a message that its broker has taken.
type sent struct {
	protocol.SendMessageResponseHeader
	to     queue
	status string // SEND_OK, or what the broker did not wait for long enough
	id     string // that the sender gave
}

// String writes it as Java's clients do.
func (s *sent) String() string {
	return fmt.Sprintf("SendResult [sendStatus=%s, msgId=%s, offsetMsgId=%s, messageQueue=%s, queueOffset=%d, recallHandle=%s]",
		s.status, s.id, s.MsgID, s.to, s.QueueOffset, cmp.Or(s.RecallHandle, "null"))
}

// sendStatuses are the answers of a broker that has the message.
var sendStatuses = map[protocol.ResponseCode]string{
	protocol.RespSuccess:           "SEND_OK",
	protocol.RespFlushDiskTimeout:  "FLUSH_DISK_TIMEOUT",
	protocol.RespFlushSlaveTimeout: "FLUSH_SLAVE_TIMEOUT",
	protocol.RespSlaveNotAvailable: "SLAVE_NOT_AVAILABLE",
}

// newMessage returns a message with an id. properties are in the form of the wire.
func newMessage(properties, body []byte) *message {
	properties = protocol.AppendProperty(properties, protocol.PropUniqKey, protocol.NewUniqKey())
	properties = protocol.AppendProperty(properties, protocol.PropWait, "true")
	return &message{Message: protocol.Message{Properties: string(properties), Body: body}}
}

// send sends a new message, once.
func (c *call) send(to queue, group string, properties, body []byte) (*sent, error) {
	return c.sendAsIs(to, group, newMessage(properties, body))
}

// sendToAny sends a message to one of the queues. If its broker does not take it, up to two others
// are asked, as Java's producers do.
func (c *call) sendToAny(queues []queue, group string, m *message) (*sent, error) {
	var failed error
	for range 3 {
		to := queues[rand.IntN(len(queues))]
		s, err := c.sendAsIs(to, group, m)
		if err == nil {
			return s, nil
		}
		failed = errors.Join(failed, err)
		queues = slices.DeleteFunc(slices.Clone(queues), func(q queue) bool { return q.BrokerName == to.BrokerName })
		if len(queues) == 0 || protocol.IsResponseError(err, protocol.RespMessageIllegal) { // by all
			break
		}
	}
	return nil, failed
}

// sendAsIs sends a message with all that it has, its id included.
func (c *call) sendAsIs(to queue, group string, m *message) (*sent, error) {
	resp, err := c.invoke(c.ctx, to.addr, &protocol.Command{Code: protocol.CodeSendMessageV2, Body: m.Body, Header: &protocol.SendMessageRequestHeader{
		ProducerGroup: group, Topic: to.Topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: newQueues, QueueID: to.QueueID,
		SysFlag: m.SysFlag & (protocol.SysFlagCompressed | protocol.SysFlagCompressionMask), BornTimestamp: time.Now().UnixMilli(),
		Flag: m.Flag, Properties: m.Properties, BrokerName: to.BrokerName,
	}}, sendStatuses)
	if err != nil {
		return nil, err
	}
	s := sent{to: to, id: m.id(), status: sendStatuses[resp.Status]}
	return &s, s.Decode(resp.Fields)
}

// filler returns a body of as many bytes as -s says.
func (c *call) filler() ([]byte, error) {
	size := c.number("s", 128)
	if size < 1 || size > maxBody {
		return nil, usagef("-s %d: want 1 to %d bytes", size, maxBody)
	}
	return bytes.Repeat([]byte("a"), int(size)), nil
}

// sender returns a function that sends messages to the queues of a broker's own topic in turn.
func (c *call) sender(broker, group string) (send func() (*sent, error), err error) {
	body, err := c.filler()
	if err != nil {
		return nil, err
	}
	queues, err := c.queues(wanted{topic: broker, perm: protocol.PermWrite})
	next := 0
	return func() (*sent, error) {
		next++
		return c.send(queues[next%len(queues)], group, nil, body)
	}, err
}

const producerGroup = "TOOLS_PRODUCER"

// sendRow is a line about a message that was sent.
const sendRow = "%-32v  %-4v  %-20v    %v\n"

func sendMessage(c *call) error {
	if c.has("i") && !c.has("b") {
		return usagef("-i needs -b, the broker that has the queue")
	}
	queues, err := c.outlets(wanted{topic: c.given["t"], broker: c.given["b"], id: c.given["i"]})
	if err != nil {
		return err
	}
	var properties []byte
	for _, p := range [][2]string{{protocol.PropKeys, c.given["k"]}, {protocol.PropTags, c.given["c"]}} {
		if p[1] != "" {
			properties = protocol.AppendProperty(properties, p[0], p[1])
		}
	}
	begin := time.Now()
	s, err := c.sendToAny(queues, producerGroup, newMessage(properties, []byte(c.given["p"])))
	if err != nil {
		return err
	}
	c.printf(sendRow, "#Broker Name", "#QID", "#Send Result", "#MsgId")
	c.printf(sendRow, s.to.BrokerName, s.QueueID, s.status, s.id)
	if c.yes("m", false) {
		return c.leaveTrace(s, begin)
	}
	return nil
}

func checkMsgSendRT(c *call) error {
	body, err := c.filler()
	if err != nil {
		return err
	}
	queues, err := c.outlets(wanted{topic: c.given["t"]})
	if err != nil {
		return err
	}
	amount := c.number("a", 100)
	c.printf(sendRow, "#Broker Name", "#QID", "#Send Result", "#RT")
	var sum time.Duration
	var failed error
	for i := range amount {
		q := queues[i%int64(len(queues))]
		begin := time.Now()
		_, err := c.send(q, producerGroup, nil, body)
		took := time.Since(begin)
		if i > 0 { // the first one makes the connection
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
