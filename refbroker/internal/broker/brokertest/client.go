package brokertest

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Broker is the part of broker.Broker that tests outside its package use.
type Broker interface {
	Addr() string
	Name() string
	Close() error
	Kill() error
}

// Client sends requests to one broker. Its methods fail the test if a request gets no response.
type Client struct {
	T      *testing.T
	Conn   *remoting.Client
	broker Broker
	store  *store.Store
}

// NewClient returns a client of a started broker whose store is s. The caller closes Conn.
func NewClient(t *testing.T, b Broker, s *store.Store) Client {
	conn := remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute})
	return Client{T: t, Conn: conn, broker: b, store: s}
}

// WithConn returns a copy of c that uses another connection.
func (c *Client) WithConn(conn *remoting.Client) Client {
	other := *c
	other.Conn = conn
	return other
}

// Call sends a request and returns the response. A body other than []byte is encoded as JSON.
func (c *Client) Call(code protocol.RequestCode, f protocol.Fields, body any) *protocol.Command {
	c.T.Helper()
	cmd := &protocol.Command{Code: code, Language: protocol.LanguageGo, Version: protocol.Version, Fields: f}
	switch v := body.(type) {
	case nil:
	case []byte:
		cmd.Body = v
	default:
		cmd.Body = protocol.Marshal(v)
	}

	return c.Invoke(cmd)
}

// Invoke sends a command and returns the response.
func (c *Client) Invoke(cmd *protocol.Command) *protocol.Command {
	c.T.Helper()
	resp, err := c.Conn.Invoke(context.Background(), c.broker.Addr(), cmd)
	if err != nil {
		c.T.Fatalf("code %d: %v", cmd.Code, err)
	}
	return resp
}

// MustCall is Call for requests that must succeed.
func (c *Client) MustCall(code protocol.RequestCode, f protocol.Fields, body any) *protocol.Command {
	c.T.Helper()
	resp := c.Call(code, f, body)
	if resp.Status != protocol.RespSuccess {
		c.T.Fatalf("request %d: code %d, %s", code, resp.Status, resp.Remark)
	}
	return resp
}

// SendHeader returns the header of a send to a queue of a topic.
func SendHeader(topic string, queue int32, props string) *protocol.SendMessageRequestHeader {
	return &protocol.SendMessageRequestHeader{
		ProducerGroup:         "P",
		Topic:                 topic,
		DefaultTopic:          protocol.TopicAutoCreate,
		DefaultTopicQueueNums: 4,
		QueueID:               queue,
		BornTimestamp:         time.Now().UnixMilli(),
		Properties:            props,
	}
}

// TrySend sends a message and returns the response, which may be a rejection.
func (c *Client) TrySend(h *protocol.SendMessageRequestHeader, body string) *protocol.Command {
	c.T.Helper()
	return c.Invoke(&protocol.Command{
		Code:     protocol.CodeSendMessageV2,
		Language: protocol.LanguageGo,
		Version:  protocol.Version,
		Header:   h,
		Body:     []byte(body),
	})
}

// Send sends a message, and waits until consumers can see it.
func (c *Client) Send(topic string, queue int32, body, props string) protocol.SendMessageResponseHeader {
	c.T.Helper()
	resp := c.TrySend(SendHeader(topic, queue, props), body)
	if resp.Status != protocol.RespSuccess {
		c.T.Fatalf("send to %s: code %d, %s", topic, resp.Status, resp.Remark)
	}

	eventually.True(c.T, "message in its queue", func() bool { return c.store.Stats().DispatchBehind == 0 })
	var h protocol.SendMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil {
		c.T.Fatal(err)
	}

	return h
}

// SendAll sends messages round-robin to four queues of a topic, and waits until consumers can see them.
func (c *Client) SendAll(topic string, bodies ...string) {
	c.T.Helper()
	sent := map[int32]int64{}
	for i, body := range bodies {
		h := c.Send(topic, int32(i%4), body, Props("TAGS", body[:1], "size", strconv.Itoa(len(body))))
		sent[h.QueueID] = h.QueueOffset + 1
	}

	eventually.True(c.T, "messages in their queues", func() bool {
		for queue, end := range sent {
			if c.store.MaxOffset(topic, queue) < end {
				return false
			}
		}
		return true
	})
}

// PullHeader returns the header of a pull with a tag expression. The broker may hold it for wait.
func PullHeader(
	group, topic string, queue int32, offset int64, wait time.Duration, expression string,
) *protocol.PullMessageRequestHeader {
	h := &protocol.PullMessageRequestHeader{
		ConsumerGroup:  group,
		Topic:          topic,
		QueueID:        queue,
		QueueOffset:    offset,
		MaxMsgNums:     32,
		SysFlag:        protocol.PullSubscription,
		Subscription:   expression,
		ExpressionType: protocol.ExpressionTag,
	}
	if wait > 0 {
		h.SysFlag |= protocol.PullSuspend
		h.SuspendTimeoutMillis = wait.Milliseconds()
	}

	return h
}

// PullResult is the response to a pull.
type PullResult struct {
	Code     protocol.ResponseCode
	Remark   string
	Header   protocol.PullMessageResponseHeader
	Messages []protocol.Message
}

// Bodies returns the message bodies in order.
func (m *PullResult) Bodies() []string {
	var all []string
	for i := range m.Messages {
		all = append(all, string(m.Messages[i].Body))
	}
	return all
}

// DecodePull decodes the response to a pull.
func DecodePull(t *testing.T, resp *protocol.Command) *PullResult {
	t.Helper()

	p := &PullResult{Code: resp.Status, Remark: resp.Remark}
	p.Header.Decode(resp.Fields) //nolint:errcheck // errors have no header

	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		p.Messages = append(p.Messages, *m)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Pull sends a pull and decodes the response.
func (c *Client) Pull(h *protocol.PullMessageRequestHeader) *PullResult {
	c.T.Helper()
	return DecodePull(c.T, c.Invoke(&protocol.Command{
		Code:     protocol.CodePullMessage,
		Language: protocol.LanguageGo,
		Version:  protocol.Version,
		Header:   h,
	}))
}

// PullAll pulls a queue from offset 0 until it has n messages.
func (c *Client) PullAll(topic string, queue int32, n int) []protocol.Message {
	c.T.Helper()
	var all []protocol.Message
	var at int64
	for len(all) < n {
		got := c.Pull(PullHeader("reader", topic, queue, at, time.Minute, "*"))
		if len(got.Messages) == 0 {
			c.T.Fatalf("%s-%d has %d messages, want %d: code %d %s", topic, queue, len(all), n, got.Code, got.Remark)
		}
		all = append(all, got.Messages...)
		at = got.Header.NextBeginOffset
	}

	return all
}

// WantBodies checks the message bodies in queue 0 of topic T.
func (c *Client) WantBodies(want []string) {
	c.T.Helper()
	var got []string
	for _, m := range c.PullAll("T", 0, len(want)) {
		got = append(got, string(m.Body))
	}
	if !slices.Equal(got, want) {
		c.T.Errorf("%s has %q, want %q", c.broker.Addr(), got, want)
	}
}
