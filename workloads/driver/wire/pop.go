package wire

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// popRetryDelays has the delay before each retry of a popped message, as in Java's client.
var popRetryDelays = [...]time.Duration{
	10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
	6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute, 20 * time.Minute,
	30 * time.Minute, time.Hour, 2 * time.Hour,
}

// popSource is a topic on one broker.
type popSource struct{ topic, broker string }

// popper pops messages from all queues of a topic on one broker. At any time it either has one request
// outstanding or is passing its messages to the workers. The broker redelivers messages that are not
// acknowledged.
type popper struct {
	popSource
	consumer *consumer
	addr     atomic.Pointer[string]
	moved    chan struct{}   // the broker has another master
	ctx      context.Context // ends when the broker goes away or the consumer is closed
	halt     context.CancelFunc
	started  bool    // guarded by consumer.mu
	retries  backoff // owned by run
}

// popBatch is one pop request and its result.
type popBatch struct {
	popper  *popper
	addr    string        // where the request was sent
	done    chan struct{} // closed when the fields below are set
	err     error
	msgs    []protocol.Message
	info    []protocol.PopInfo // of each message
	expires time.Time          // end of the invisible time
}

// updatePoppers runs one popper for each topic and broker of the queues.
func (c *consumer) updatePoppers(queues []routedQueue) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ctx.Err() != nil {
		return
	}

	isCurrent := map[popSource]bool{}
	for _, q := range queues {
		from := popSource{q.Topic, q.BrokerName}
		isCurrent[from] = true

		p := c.poppers[from]
		if p == nil {
			p = &popper{consumer: c, popSource: from, moved: make(chan struct{}, 1)}
			p.ctx, p.halt = context.WithCancel(c.ctx)
			c.poppers[from] = p
			p.addr.Store(&q.Addr)
			c.loops.Go(p.run)
		}

		if *p.addr.Swap(&q.Addr) != q.Addr {
			driver.Notify(p.moved)
		}
	}

	for name, p := range c.poppers {
		if !isCurrent[name] {
			delete(c.poppers, name)
			p.halt()
		}
	}

	c.balanced = true
	c.checkReady()
}

// run pops until the broker goes away or the consumer is closed.
func (p *popper) run() {
	b := p.sendPop()
	for {
		select {
		case <-b.done:
			if !p.deliver(b) {
				return
			}
			b = p.sendPop()
		case <-p.moved:
			if b.addr != *p.addr.Load() { // the old master may be frozen, so do not wait for it
				b = p.sendPop()
			}
		case <-p.ctx.Done():
			return
		}
	}
}

func (p *popper) sendPop() *popBatch {
	kind, text := p.consumer.expression()
	mode := int32(protocol.PopFromMin)
	if p.consumer.cfg.FromLast {
		mode = protocol.PopFromMax
	}

	var born int64
	if p.consumer.signsRequests { // with access control, Java's broker does not accept 0 as "now"
		born = time.Now().UnixMilli()
	}

	cmd := protocol.Command{Code: protocol.CodePopMessage, Header: &protocol.PopMessageRequestHeader{
		ConsumerGroup:  p.consumer.cfg.Group,
		Topic:          p.topic,
		QueueID:        -1,
		MaxMsgNums:     int32(min(p.consumer.cfg.PullBatch, protocol.MaxPopMessages)),
		InvisibleTime:  p.consumer.cfg.Invisible.Milliseconds(),
		PollTime:       pullSuspend.Milliseconds(),
		BornTime:       born,
		InitMode:       mode,
		ExpressionType: kind,
		Expression:     text,
		BrokerName:     p.broker,
	}}

	b := &popBatch{popper: p, addr: *p.addr.Load(), done: make(chan struct{})}
	if err := p.consumer.client.GoTimeout(b.addr, &cmd, pullTimeout, b.complete); err != nil {
		b.complete(nil, err)
		return b
	}

	p.consumer.mu.Lock()
	defer p.consumer.mu.Unlock()

	p.started = true
	p.consumer.checkReady()
	return b
}

// complete copies the response. It runs on the connection's reader. The invisible time counts from now, because
// the pop may have waited for messages.
func (b *popBatch) complete(resp *protocol.Command, err error) {
	b.expires = time.Now().Add(b.popper.consumer.cfg.Invisible)
	b.err = err
	if err == nil {
		b.err = b.decodeResponse(resp)
	}
	close(b.done)
}

func (b *popBatch) decodeResponse(resp *protocol.Command) error {
	switch resp.Status {
	case protocol.RespSuccess:
	case protocol.RespPollingTimeout, protocol.RespPullNotFound:
		return nil
	default:
		return responseError(resp)
	}

	var header protocol.PopMessageResponseHeader
	if err := header.Decode(resp.Fields); err != nil {
		return err
	}

	err := protocol.DecodeMessages(bytes.Clone(resp.Body), func(m *protocol.Message) error {
		info, err := header.Info(m, b.popper.broker)
		b.msgs = append(b.msgs, *m)
		b.info = append(b.info, info)
		return err
	})
	if err != nil {
		return i18n.Errorf("messages popped from %s: %w", b.popper.broker, err)
	}
	return nil
}

// deliver passes the messages to the workers. It returns false if the popper has been
// stopped.
func (p *popper) deliver(b *popBatch) bool {
	if b.err != nil {
		return p.handleFailure(b.err)
	}

	p.retries.reset()
	return p.consumer.dispatchAll(p.ctx, b, len(b.msgs))
}

// handleFailure reports a failed pop, triggers recovery and backs off. It returns false if the popper has been
// stopped.
func (p *popper) handleFailure(err error) bool {
	p.consumer.reportError(driver.OpPop, err)
	driver.Notify(p.consumer.needHeartbeat)
	if !protocol.IsResponseError(err) && !errors.Is(err, remoting.ErrTimeout) {
		driver.Notify(p.consumer.lostBroker)
	}
	return driver.Sleep(p.ctx, p.retries.next(p.consumer.backoff))
}

// begin reports whether a message may still be handled. Like Java's client, it skips messages whose invisible
// time ended while they waited for a worker, because the broker redelivers them.
func (b *popBatch) begin() bool { return time.Now().Before(b.expires) }

// fill converts message i. Retry comes from the PopInfo, because the broker may have changed the topic in the
// message.
func (b *popBatch) fill(i int, r *driver.Received) (m *protocol.Message, addr string) {
	m = &b.msgs[i]
	fillReceived(r, m, b.popper.broker)
	r.Retry = b.info[i].Retry != protocol.PopNormal
	if r.Retry {
		r.Topic = b.popper.topic
	}
	r.Fetched = b.expires.Add(-b.popper.consumer.cfg.Invisible)
	return m, *b.popper.addr.Load()
}

// end acknowledges a message, or delays the redelivery of a failed one. The broker does not limit the attempts,
// so after the last one end sends the message to the dead-letter queue.
func (b *popBatch) end(i int, failed error) {
	if errors.Is(failed, driver.ErrDeclined) {
		return // it is redelivered when its invisible time is over
	}

	p := b.popper
	m := &b.msgs[i]
	info := &b.info[i]
	cfg := &p.consumer.cfg
	if failed != nil && m.ReconsumeTimes < int32(cfg.MaxReconsume) {
		wait := popRetryDelays[min(int(m.ReconsumeTimes), len(popRetryDelays)-1)]
		b.reportResult(protocol.CodeChangeMessageInvisibleTime, info.ChangeInvisibleTimeHeader(p.topic, cfg.Group, wait))
		return
	}

	if failed != nil && !p.sendToDeadLetters(m, info) {
		return // it is redelivered when its invisible time is over
	}

	b.reportResult(protocol.CodeAckMessage, info.AckHeader(p.topic, cfg.Group))
}

// sendToDeadLetters moves a message to the dead letter queue, and reports whether that succeeded.
func (p *popper) sendToDeadLetters(m *protocol.Message, info *protocol.PopInfo) bool {
	for range sendBackTries {
		err := p.consumer.sendBack(*p.addr.Load(), p.broker, m, info.Topic(p.topic, p.consumer.cfg.Group), -1)
		if err == nil {
			return true
		}

		p.consumer.reportError(driver.OpSendBack, err)
		if !driver.Sleep(p.ctx, sendBackPause) {
			break
		}
	}

	return false
}

// reportResult reports the result of a message without waiting. It repeats a request that fails until the invisible
// time is over, because the broker would deliver the message again.
func (b *popBatch) reportResult(code protocol.RequestCode, header protocol.Header) {
	p := b.popper
	done := func(resp *protocol.Command, err error) {
		if err == nil {
			err = responseError(resp)
		}
		p.consumer.reportError(driver.OpAck, err)
		if err == nil || !isRepeatable(code, err) {
			return
		}

		time.AfterFunc(sendBackPause, func() {
			if p.consumer.ctx.Err() == nil && time.Now().Before(b.expires) {
				b.reportResult(code, header)
			}
		})
	}

	if err := p.consumer.client.GoTimeout(*p.addr.Load(), protocol.NewRequest(code, header), requestTimeout, done); err != nil {
		done(nil, err)
	}
}

// isRepeatable reports whether a failed result may be sent again. A change of the invisible time that got no response
// may have succeeded, and each change causes one delivery.
func isRepeatable(code protocol.RequestCode, err error) bool {
	return code == protocol.CodeAckMessage || protocol.IsResponseError(err) || outcomeOfError(err) == driver.Unsent
}
