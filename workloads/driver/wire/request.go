package wire

import (
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// requestTick is how late the timeout of a request may be noticed.
const requestTick = 10 * time.Millisecond

// pendingRequests tracks a producer's request-reply messages by correlation id (Java: RequestFutureHolder). The
// broker pushes the reply as a separate command, possibly before it responds to the send.
type pendingRequests struct {
	mu      sync.Mutex
	waiting map[string]*pendingRequest
}

// pendingRequest is one request that waits for its reply. The goroutine that removes it from
// the map ends its call.
type pendingRequest struct {
	call     *sendCall
	deadline time.Time
	stored   bool // the send has completed with res
	replied  bool
	result   driver.Result
}

// add registers a call as a request, and appends the properties that Java's client sets for one.
func (q *pendingRequests) add(c *sendCall, b []byte) []byte {
	c.correlationID = protocol.NewUniqKey()

	q.mu.Lock()
	if q.waiting == nil {
		q.waiting = map[string]*pendingRequest{}
	}
	q.waiting[c.correlationID] = &pendingRequest{call: c, deadline: time.Now().Add(c.producer.cfg.Timeout)}
	q.mu.Unlock()

	b = appendUniqKey(b)
	b = protocol.AppendProperty(b, protocol.PropCorrelationID, c.correlationID)
	b = protocol.AppendProperty(b, protocol.PropReplyToClient, c.producer.id)
	return appendNumber(b, protocol.PropTTL, c.producer.cfg.Timeout.Milliseconds())
}

// drop forgets a call that was not sent.
func (q *pendingRequests) drop(c *sendCall) {
	if c.correlationID != "" {
		q.mu.Lock()
		delete(q.waiting, c.correlationID)
		q.mu.Unlock()
	}
}

// onSendResult handles the response to the send. It ends the request if the send failed or the reply has
// already arrived.
func (q *pendingRequests) onSendResult(c *sendCall, res driver.Result) {
	q.mu.Lock()
	r := q.waiting[c.correlationID]
	isFinished := r.replied || res.Outcome != driver.Acked
	if isFinished {
		delete(q.waiting, c.correlationID)
	}
	if r.replied {
		res.Outcome = driver.Acked
	}

	r.stored = true
	r.result = res
	q.mu.Unlock()

	if isFinished {
		c.finish(res)
	}
}

// onReply handles PUSH_REPLY_MESSAGE_TO_CLIENT.
func (p *producer) onReply(r *remoting.Request) {
	var h protocol.ReplyMessageRequestHeader
	_ = h.Decode(r.Fields) // only the properties are needed
	id, _ := protocol.Property(h.Properties, protocol.PropCorrelationID)
	id = strings.Clone(id) // it shares the memory of the request
	r.Reply(r.Response())
	p.requests.reply(id)
}

// reply ends the request with this id, or records that its reply has arrived early. A reply for an expired
// request is ignored.
func (q *pendingRequests) reply(id string) {
	q.mu.Lock()
	r := q.waiting[id]
	isFinished := r != nil && r.stored
	if isFinished {
		delete(q.waiting, id)
	} else if r != nil {
		r.replied = true
	}
	q.mu.Unlock()

	if isFinished {
		r.call.finish(r.result)
	}
}

// sweepRequests ends the requests that got no reply in time.
func (p *producer) sweepRequests() {
	tick := time.NewTicker(requestTick)
	defer tick.Stop()

	for {
		select {
		case now := <-tick.C:
			p.requests.expire(now)
		case <-p.closed:
			return
		}
	}
}

func (q *pendingRequests) expire(now time.Time) {
	for _, r := range q.removeIf(func(r *pendingRequest) bool { return r.stored && !now.Before(r.deadline) }) {
		r.result.Outcome = driver.NoReply
		r.result.Remark = "the message was stored; nobody replied in time"
		r.call.finish(r.result)
	}
}

// abandon ends the remaining requests when the connections are closed.
func (q *pendingRequests) abandon() {
	for _, r := range q.removeIf(func(*pendingRequest) bool { return true }) {
		r.result.Outcome = driver.Broken
		r.result.Remark = "closed before the reply arrived"
		r.call.finish(r.result)
	}
}

// removeIf removes and returns the requests for which f is true.
func (q *pendingRequests) removeIf(f func(*pendingRequest) bool) (out []*pendingRequest) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for id, r := range q.waiting {
		if f(r) {
			delete(q.waiting, id)
			out = append(out, r)
		}
	}

	return out
}

// sendReply sends the reply to a request, through the broker that the request came from. It
// does not wait for the result.
func (c *consumer) sendReply(m *protocol.Message, r *driver.Received, addr string) {
	if c.cfg.Reply == nil {
		return
	}

	cmd, ok := replyTo(m, c.cfg.Group, r.Broker)
	if !ok {
		return
	}

	cmd.Body = c.cfg.Reply(r)
	if cmd.Body != nil {
		c.invokeAsync(driver.OpReply, addr, cmd)
	}
}

// replyTo returns the reply to a message, still without a body, as RocketMQ's client
// makes it. ok is false if the message is not a request.
func replyTo(m *protocol.Message, group, broker string) (cmd *protocol.Command, ok bool) {
	props := protocol.AppendProperty(nil, protocol.PropMessageType, protocol.ReplyMessageType)
	for _, name := range []string{protocol.PropCorrelationID, protocol.PropReplyToClient, protocol.PropTTL} {
		v, found := protocol.Property(m.Properties, name)
		if !found {
			return nil, false
		}
		props = protocol.AppendProperty(props, name, v)
	}

	cluster, found := protocol.Property(m.Properties, protocol.PropCluster)
	if !found {
		return nil, false
	}

	props = appendUniqKey(protocol.AppendProperty(props, protocol.PropWait, "true"))
	return &protocol.Command{Code: protocol.CodeSendReplyMessageV2, Header: &protocol.SendMessageRequestHeader{
		ProducerGroup:         group,
		Topic:                 cluster + protocol.SuffixReplyTopic,
		DefaultTopic:          protocol.TopicAutoCreate,
		DefaultTopicQueueNums: defaultQueueNums,
		BornTimestamp:         time.Now().UnixMilli(),
		Properties:            string(props),
		BrokerName:            broker,
	}}, true
}
