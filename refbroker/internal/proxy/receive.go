package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

// received is a popped message with its receipt handle.
type received struct {
	protocol.Message
	handle handle
}

// mostReceived is how many messages a pop can return.
const mostReceived = 32

// ReceiveMessage sends messages to a consumer, which then are invisible for others for a
// while. If there are none, it waits. The last part of the answer is always a timestamp.
func (p *Proxy) ReceiveMessage(r *v2.ReceiveMessageRequest, s v2.MessagingService_ReceiveMessageServer) error {
	q, err := p.toPop(s.Context(), r)
	if err != nil {
		return deliver(s, statusOf(err), q, nil)
	}
	ctx, done := p.clients.wait(s.Context(), q)
	defer done()
	messages, err := p.pop(ctx, q)
	if err == nil && len(messages) == 0 {
		err = refuse(v2.Code_MESSAGE_NOT_FOUND, "no new message")
	}
	size := int64(0) // held for as long as the client takes to read the messages
	for i := range messages {
		size += int64(messages[i].StoreSize)
	}
	q.caller.account.Charge(size)
	defer q.caller.account.Release(size)
	var all []*held
	if len(messages) > 0 && q.renew {
		all = p.clients.hold(q, messages)
	}
	err = deliver(s, statusOf(err), q, messages)
	if len(messages) > 0 && (err != nil || ctx.Err() != nil) { // clients discard an incomplete answer
		p.unreceived(q, messages, all)
	}
	return err
}

func deliver(s v2.MessagingService_ReceiveMessageServer, status *v2.Status, q *popping, messages []received) error {
	if err := s.Send(&v2.ReceiveMessageResponse{Content: &v2.ReceiveMessageResponse_Status{Status: status}}); err != nil {
		return err
	}
	for i := range messages {
		m := toMessage(&messages[i].Message, q.Topic, messages[i].handle.String())
		if err := s.Send(&v2.ReceiveMessageResponse{Content: &v2.ReceiveMessageResponse_Message{Message: m}}); err != nil {
			return err
		}
	}
	return s.Send(&v2.ReceiveMessageResponse{Content: &v2.ReceiveMessageResponse_DeliveryTimestamp{DeliveryTimestamp: timestamppb.Now()}})
}

// unreceived gives back messages that did not reach their consumer. all are the same messages, if the proxy
// renews them. Those that were acknowledged or given back meanwhile are left alone.
func (p *Proxy) unreceived(q *popping, messages []received, all []*held) {
	if all == nil {
		p.giveBack(messages, q.Topic, q.ConsumerGroup)
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.patience)
	defer cancel()
	p.sideBySide(len(all), func(i int) { p.takeBack(ctx, all[i]) })
}

// popping is a request for messages, with what the proxy needs to handle the answer.
type popping struct {
	protocol.PopMessageRequestHeader
	caller   caller
	addr     string
	left     time.Duration // until the caller gives up
	tags     []string      // empty: any
	attempts int32         // after so many attempts a message is a dead letter
	renew    bool
}

// toPop reads the request of a consumer.
func (p *Proxy) toPop(ctx context.Context, r *v2.ReceiveMessageRequest) (*popping, error) {
	c, err := callerOf(ctx)
	topic, group := r.GetMessageQueue().GetTopic(), r.GetGroup()
	if err = cmp.Or(err, checkTopicAndGroup(topic, group)); err != nil {
		return nil, err
	}
	q := &popping{caller: c, renew: p.config.EnableProxyAutoRenew && r.GetAutoRenew(), PopMessageRequestHeader: protocol.PopMessageRequestHeader{
		ConsumerGroup: group.GetName(), Topic: topic.GetName(), MaxMsgNums: min(max(r.GetBatchSize(), 1), mostReceived),
		InitMode: protocol.PopFromMax, AttemptID: r.GetAttemptId(),
	}}
	if err := cmp.Or(p.setTimes(ctx, q, r), q.filter(r.GetFilterExpression())); err != nil {
		return nil, err
	}
	settings, err := p.group(ctx, q.ConsumerGroup)
	if err != nil {
		return nil, err
	}
	q.Order, q.attempts = settings.ConsumeMessageOrderly, protocol.Increment(settings.RetryMaxTimes)
	where, err := p.routes.get(ctx, q.Topic)
	if err != nil {
		return nil, err
	}
	from, err := where.toRead(r.GetMessageQueue().GetBroker().GetName())
	if err != nil {
		p.routes.doubt(q.Topic)
	}
	q.QueueID, q.BrokerName, q.addr = from.queue, from.broker, from.addr
	return q, err
}

// setTimes decides how long messages stay invisible, and how long the broker may
// wait for some.
func (p *Proxy) setTimes(ctx context.Context, q *popping, r *v2.ReceiveMessageRequest) error {
	invisible := r.GetInvisibleDuration().AsDuration()
	if q.renew {
		invisible = ms(p.config.DefaultInvisibleTime)
	} else if err := p.checkInvisible(invisible, ms(p.config.MinInvisibleTimeForRecv)); err != nil {
		return err
	}
	q.InvisibleTime = invisible.Milliseconds()
	least, most := ms(p.config.ConsumerMinPolling), ms(p.config.ConsumerMaxPolling)
	q.left = timeLeft(ctx, most+p.patience)
	wait := q.left - p.clients.requestTimeout(q.caller.id)/2
	if r.GetLongPollingTimeout() != nil {
		wait = r.GetLongPollingTimeout().AsDuration()
	}
	wait = min(max(wait, least), most)
	if q.left < least {
		code := v2.Code_ILLEGAL_POLLING_TIME
		if q.caller.version < "5.0.3" { // older clients do not know the code
			code = v2.Code_BAD_REQUEST
		}
		return refuse(code, "%s are left of the request's time, want at least %s to wait for messages; check the network", q.left, least)
	}
	q.PollTime = min(wait+popEarly, q.left).Milliseconds()
	return nil
}

// popEarly is how long before the end of its time brokers answer a pop that found nothing.
// Consumers are to wait as long as they asked to: Apache's end-to-end tests measure it.
const popEarly = 50 * time.Millisecond

// filter sets the filter expression, like RocketMQ's FilterAPI.
func (q *popping) filter(e *v2.FilterExpression) error {
	q.ExpressionType, q.Expression = protocol.ExpressionTag, e.GetExpression()
	if e.GetType() == v2.FilterType_SQL {
		q.ExpressionType = protocol.ExpressionSQL92
		if q.Expression == "" {
			return refuse(v2.Code_ILLEGAL_FILTER_EXPRESSION, "the SQL expression is empty")
		}
		return nil
	}
	if q.Expression == "" || q.Expression == "*" {
		q.Expression = "*"
		return nil
	}
	q.tags = protocol.SplitTags(q.Expression)
	if len(q.tags) == 0 {
		return refuse(v2.Code_ILLEGAL_FILTER_EXPRESSION, "the expression %q has no tag", q.Expression)
	}
	return nil
}

var errStopping = errors.New("the proxy is stopping")

// maxAbandonedPops is how many pops go on waiting after their consumer has left, which no
// connection's account pays for. Messages that arrive for further ones are not given back,
// but become visible again when their invisible time is over.
const maxAbandonedPops = 1024

// pop asks the broker for messages. If the consumer leaves meanwhile, messages that arrive
// later are given back.
func (p *Proxy) pop(ctx context.Context, q *popping) ([]received, error) {
	if p.running.Err() != nil {
		return nil, errStopping
	}
	type answer struct {
		messages []received
		err      error
	}
	answers := make(chan answer) // unbuffered, so that nothing is sent to a consumer that has left
	own, cancel := context.WithTimeout(p.popping, q.left+p.patience)
	p.work.Go(func() {
		defer cancel()
		messages, err := p.askPop(own, q)
		select {
		case answers <- answer{messages, err}:
		case <-ctx.Done():
			p.giveBack(messages, q.Topic, q.ConsumerGroup)
		case <-p.running.Done():
			p.giveBack(messages, q.Topic, q.ConsumerGroup)
		}
	})
	select {
	case a := <-answers:
		return p.wanted(q, a.messages), a.err
	case <-ctx.Done():
		if p.abandoned.Add(1) > maxAbandonedPops {
			cancel()
		}
		context.AfterFunc(own, func() { p.abandoned.Add(-1) })
		return nil, ctx.Err()
	case <-p.running.Done():
		return nil, errStopping
	}
}

func (p *Proxy) askPop(ctx context.Context, q *popping) (_ []received, err error) {
	defer p.recovered("ReceiveMessage", &err)
	cmd := &protocol.Command{Code: protocol.CodePopMessage, Header: &q.PopMessageRequestHeader}
	resp, err := p.client.Invoke(ctx, q.addr, cmd)
	resp, err = checked(resp, err, protocol.RespPollingTimeout, protocol.RespPullNotFound)
	switch {
	case protocol.IsResponseError(err, protocol.RespPollingFull):
		return nil, refuse(v2.Code_TOO_MANY_REQUESTS, "polling full")
	case err != nil:
		p.suspect(err, q.Topic, q.BrokerName)
		return nil, fmt.Errorf("receive from %s: %w", q.BrokerName, err)
	case resp.Status != protocol.RespSuccess:
		return nil, nil
	}
	var header protocol.PopMessageResponseHeader
	if err := header.Decode(resp.Fields); err != nil {
		return nil, err
	}
	counts := orderCounts(header.OrderCountInfo)
	var messages []received
	err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		info, err := header.Info(m, q.BrokerName)
		if err != nil {
			return err
		}
		if q.Order && info.Retry == protocol.PopNormal {
			m.ReconsumeTimes = max(m.ReconsumeTimes, orderCount(counts, m))
		}
		messages = append(messages, received{*m, handle{info, m.PhysicalOffset}})
		return nil
	})
	if err != nil { // the consumer gets all messages or none
		p.giveBack(messages, q.Topic, q.ConsumerGroup)
		return nil, fmt.Errorf("messages of %s: %w", q.BrokerName, err)
	}
	return messages, nil
}

// orderCounts reads how often the messages for an ordered group were delivered before. The
// text has "0 queue count" for a queue, or "0 qo<queue>%<offset> count" for a message,
// joined by semicolons.
func orderCounts(info string) map[string]int32 {
	counts := map[string]int32{}
	for one := range strings.SplitSeq(info, ";") {
		parts := strings.Fields(one)
		if len(parts) != 3 {
			continue
		}
		if n, err := strconv.ParseInt(parts[2], 10, 32); err == nil {
			counts[parts[1]] = int32(n)
		}
	}
	return counts
}

// orderCount returns the count of a message or, if there is none, that of its queue.
func orderCount(counts map[string]int32, m *protocol.Message) int32 {
	queue := strconv.Itoa(int(m.QueueID))
	if n, ok := counts["qo"+queue+"%"+strconv.FormatInt(m.QueueOffset, 10)]; ok {
		return n
	}
	return counts[queue]
}

// wanted removes messages that the consumer must not get: those whose tag only has the same
// hash as a wanted one, and those that were tried too often.
func (p *Proxy) wanted(q *popping, messages []received) []received {
	return slices.DeleteFunc(messages, func(m received) bool {
		tag, _ := protocol.Property(m.Properties, protocol.PropTags)
		var remove func(ctx context.Context) error
		switch {
		case len(q.tags) > 0 && !slices.Contains(q.tags, tag):
			remove = func(ctx context.Context) error { return p.ack(ctx, &m.handle, q.Topic, q.ConsumerGroup) }
		case m.ReconsumeTimes >= q.attempts:
			id, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
			remove = func(ctx context.Context) error { return p.toDeadLetter(ctx, &m.handle, q.Topic, q.ConsumerGroup, id) }
		default:
			return false
		}
		p.spawn(func() {
			if err := remove(context.Background()); err != nil {
				p.log.Warn("a message that its consumer does not get comes again", "topic", q.Topic, "group", q.ConsumerGroup, "err", err)
			}
		})
		return true
	})
}
