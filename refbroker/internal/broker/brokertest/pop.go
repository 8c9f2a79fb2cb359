package brokertest

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/refbroker/protocol"
)

// PopFields returns the fields of a pop from any queue, from the first message on. more holds alternating keys and values
// that override the default fields.
func PopFields(group, topic string, more ...string) protocol.Fields {
	f := Fields("consumerGroup", group, "topic", topic, "queueId", "-1", "maxMsgNums", "32", "invisibleTime", "60000",
		"pollTime", "0", "bornTime", "0", "initMode", "0")
	for i := 0; i < len(more); i += 2 {
		f = slices.DeleteFunc(f, func(one protocol.Field) bool { return one.Key == more[i] })
		f = append(f, protocol.Field{Key: more[i], Value: more[i+1]})
	}
	return f
}

// AckFields returns the fields that identify a popped message.
func AckFields(group, topic string, info *protocol.PopInfo, more ...string) protocol.Fields {
	return append(Fields("consumerGroup", group, "topic", info.Topic(topic, group), "queueId", fmt.Sprint(info.QueueID),
		"offset", fmt.Sprint(info.QueueOffset), "extraInfo", info.String()), Fields(more...)...)
}

// PopResult is the response to a pop.
type PopResult struct {
	Code     protocol.ResponseCode
	Remark   string
	Header   protocol.PopMessageResponseHeader
	Messages []protocol.Message
	Info     []protocol.PopInfo
}

// Bodies returns the message bodies, sorted.
func (m *PopResult) Bodies() []string {
	all := make([]string, len(m.Messages))
	for i := range m.Messages {
		all[i] = string(m.Messages[i].Body)
	}
	slices.Sort(all)
	return all
}

// Pop sends a pop with PopFields and decodes the response.
func (c *Client) Pop(group, topic string, more ...string) *PopResult {
	c.T.Helper()
	return c.DecodePop(c.Call(protocol.CodePopMessage, PopFields(group, topic, more...), nil))
}

// DecodePop decodes the response to a pop.
func (c *Client) DecodePop(resp *protocol.Command) *PopResult {
	c.T.Helper()
	got := &PopResult{Code: resp.Status, Remark: resp.Remark}
	if err := got.Header.Decode(resp.Fields); err != nil {
		c.T.Fatal(err)
	}

	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		info, err := got.Header.Info(m, c.broker.Name())
		got.Messages = append(got.Messages, *m)
		got.Info = append(got.Info, info)
		return err
	})
	if err != nil {
		c.T.Fatal(err)
	}
	return got
}

// PopAll pops until it has n messages, and calls f for each.
func (c *Client) PopAll(group, topic string, n int, f func(m *protocol.Message, info *protocol.PopInfo), more ...string) {
	c.T.Helper()
	more = append([]string{"pollTime", "60000"}, more...)
	for n > 0 {
		got := c.Pop(group, topic, more...)
		if got.Code != 0 || len(got.Messages) > n {
			c.T.Fatalf("code %d %s, %q; want %d messages more", got.Code, got.Remark, got.Bodies(), n)
		}
		for i := range got.Messages {
			f(&got.Messages[i], &got.Info[i])
		}
		n -= len(got.Messages)
	}
}

// GoPop starts a pop and returns the channel for its response.
func (c *Client) GoPop(f protocol.Fields) <-chan *PopResult {
	c.T.Helper()
	response := make(chan *PopResult, 1)
	cmd := &protocol.Command{Code: protocol.CodePopMessage, Fields: f}
	err := c.Conn.GoTimeout(c.broker.Addr(), cmd, 2*time.Minute, func(resp *protocol.Command, err error) {
		if err != nil {
			c.T.Error(err)
			close(response)
			return
		}
		response <- c.DecodePop(CloneResponse(resp))
	})
	if err != nil {
		c.T.Fatal(err)
	}

	return response
}
