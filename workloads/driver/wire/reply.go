package wire

import (
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// reply sends the reply to a request, through the broker that the request came from. It
// does not wait for the result.
func (c *consumer) reply(m *protocol.Message, r *driver.Received, addr string) {
	if c.cfg.Reply == nil {
		return
	}
	cmd, ok := replyTo(m, c.cfg.Group)
	if !ok {
		return
	}
	cmd.Body = c.cfg.Reply(r)
	c.invokeAsync(driver.OpReply, addr, cmd)
}

// invokeAsync sends a request without waiting for the response, and reports a failure as one of op.
func (c *consumer) invokeAsync(op driver.Op, addr string, cmd *protocol.Command) {
	err := c.client.GoTimeout(addr, cmd, stepTimeout, func(resp *protocol.Command, err error) {
		if err == nil {
			err = refusal(resp)
		}
		c.names.failed(op, err)
	})
	c.names.failed(op, err)
}

// replyTo returns the reply to a message, still without a body, as RocketMQ's client
// makes it. ok is false if the message is not a request.
func replyTo(m *protocol.Message, group string) (cmd *protocol.Command, ok bool) {
	props := protocol.AppendProperty(nil, protocol.PropMessageType, protocol.ReplyMessageType)
	for _, name := range []string{protocol.PropCorrelationID, protocol.PropReplyToClient, protocol.PropTTL} {
		v, there := protocol.Property(m.Properties, name)
		if !there {
			return nil, false
		}
		props = protocol.AppendProperty(props, name, v)
	}
	cluster, there := protocol.Property(m.Properties, protocol.PropCluster)
	if !there {
		return nil, false
	}
	props = appendUniqKey(protocol.AppendProperty(props, protocol.PropWait, "true"))
	return &protocol.Command{Code: protocol.CodeSendReplyMessageV2, Header: &protocol.SendMessageRequestHeader{
		ProducerGroup: group, Topic: cluster + protocol.SuffixReplyTopic, DefaultTopic: protocol.TopicAutoCreate,
		DefaultTopicQueueNums: defaultQueueNums, BornTimestamp: time.Now().UnixMilli(), Properties: string(props),
	}}, true
}
