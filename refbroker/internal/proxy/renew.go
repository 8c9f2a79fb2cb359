package proxy

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
)

// heldKey identifies a message that a client has received, by the part of its handles that never changes.
type heldKey struct {
	group, topic, broker string
	retry, queue         int32
	offset               int64
}

func keyOf(group, topic string, h *receiptHandle) heldKey {
	return heldKey{group, topic, h.BrokerName, h.Retry, h.QueueID, h.QueueOffset}
}

// heldMessage is a message that a client has received and not acknowledged. The proxy renews its invisible time
// until the client is done with it (Java: DefaultReceiptHandleManager).
type heldMessage struct {
	heldKey
	client         string
	reconsumeTimes int32
	since          time.Time

	mu      sync.Mutex // held during requests about the message; clients.mu may be locked after it, not before
	handle  receiptHandle
	renewed int // successful renewals
	failed  int // consecutive failed renewals
	done    bool
}

// hold starts renewing messages. It returns nil if there is no room for the client.
func (c *clients) hold(q *popRequest, messages []poppedMessage) []*heldMessage {
	c.mu.Lock()
	defer c.mu.Unlock()

	m := c.getOrAdd(q.caller.id)
	if m == nil {
		return nil // they are redelivered when their invisible time is over
	}

	all := make([]*heldMessage, len(messages))
	for i := range messages {
		h := messages[i].handle
		h.BrokerName = strings.Clone(h.BrokerName) // so that it does not keep its frame in memory
		key := keyOf(q.ConsumerGroup, q.Topic, &h)
		all[i] = &heldMessage{
			heldKey:        key,
			client:         m.id,
			reconsumeTimes: messages[i].ReconsumeTimes,
			since:          time.UnixMilli(h.PopTime),
			handle:         h,
		}

		m.held[key] = all[i]
	}

	return all
}

// findHeld returns a message that a client has received, or nil if the proxy does not renew it.
func (c *clients) findHeld(id string, key heldKey) *heldMessage {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.byID[id]; m != nil {
		return m.held[key]
	}
	return nil
}

// endRenewal stops renewing a message. The caller holds its lock.
func (c *clients) endRenewal(one *heldMessage) {
	one.done = true
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.byID[one.client]; m != nil && m.held[one.heldKey] == one {
		delete(m.held, one.heldKey)
	}
}

// due returns, by broker, the messages that would become visible for others within a time.
func (c *clients) due(within time.Duration) map[string][]*heldMessage {
	c.mu.Lock()
	defer c.mu.Unlock()

	all := map[string][]*heldMessage{}
	for _, m := range c.byID {
		for _, one := range m.held {
			if one.isDue(within) {
				all[one.broker] = append(all[one.broker], one)
			}
		}
	}

	return all
}

func (one *heldMessage) isDue(within time.Duration) bool {
	if !one.mu.TryLock() { // a request about the message is running
		return false
	}
	defer one.mu.Unlock()
	return time.Until(one.handle.visibleAt()) <= within
}

// neverRenewed reports whether the client's own handle is still the current one. The client can then
// acknowledge the message at another proxy, and may have done so.
func (one *heldMessage) neverRenewed() bool {
	one.mu.Lock()
	defer one.mu.Unlock()
	return one.renewed+one.failed == 0
}

// renewalSteps are how long a message stays invisible after each renewal.
var renewalSteps = []time.Duration{time.Minute, 3 * time.Minute, 5 * time.Minute, 10 * time.Minute, 30 * time.Minute, time.Hour}

// renewAll starts the renewals that are due, without waiting for them. A stalled broker gets no further
// renewals until the last ones have ended.
func (p *Proxy) renewAll() {
	for broker, due := range p.clients.due(ms(p.config.RenewAheadTime)) {
		if _, busy := p.renewing.LoadOrStore(broker, true); busy {
			continue
		}
		p.spawn(func() {
			defer p.renewing.Delete(broker)
			p.runConcurrently(len(due), func(i int) { p.renew(due[i]) })
		})
	}
}

// renew extends the invisible time of a message, unless the client is done with it or gone.
func (p *Proxy) renew(one *heldMessage) {
	one.mu.Lock()
	defer one.mu.Unlock()

	if p.running.Err() != nil || p.clients.findHeld(one.client, one.heldKey) != one {
		return
	}

	wait := renewalSteps[min(one.renewed, len(renewalSteps)-1)]
	last := false
	if time.Since(one.since) >= ms(p.config.RenewMaxTime) { // as if the client had failed to consume it
		wait = p.retryDelay(one)
		last = true
	}

	next, err := p.changeInvisible(context.Background(), &one.handle, one.topic, one.group, wait, false)
	if err == nil {
		one.handle = next
		one.failed = 0
		one.renewed++
	} else {
		one.failed++
		p.log.Warn("cannot renew the invisible time of a message", "topic", one.topic, "group", one.group, "times",
			one.failed, "err", err)
	}

	failedTooOften := err != nil && one.failed >= p.config.MaxRenewRetryTimes
	if last || failedTooOften || isFinal(err) {
		p.clients.endRenewal(one)
	}
}

// retryDelay returns the backoff of the message's group for its next attempt.
func (p *Proxy) retryDelay(one *heldMessage) time.Duration {
	var policy protocol.GroupRetryPolicy
	if config, err := p.group(context.Background(), one.group); err == nil {
		policy = config.GroupRetryPolicy
	}
	return retryBackoff(&policy, one.reconsumeTimes)
}

// isFinal reports whether a request about a message would fail again with the same handle.
// An unknown broker is not final, because it may be starting.
func isFinal(err error) bool {
	return errors.As(err, new(*statusError)) && !errors.Is(err, errNoBroker)
}

// releaseTimeout is how long the proxy tries to release the messages of clients that are gone.
const releaseTimeout = 5 * time.Second

// releaseHeld releases the messages of clients that are gone. It takes little longer than within. The remaining
// messages become visible when their invisible time is over.
func (p *Proxy) releaseHeld(within time.Duration, gone ...*client) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	p.releaseHeldUntil(ctx, gone)
}

func (p *Proxy) releaseHeldUntil(ctx context.Context, gone []*client) {
	byBroker := map[string][]*heldMessage{}
	for _, m := range gone {
		for _, one := range m.held { // without a lock, because nobody else uses m any more
			byBroker[one.broker] = append(byBroker[one.broker], one)
		}
	}

	var wg sync.WaitGroup
	for _, all := range byBroker {
		wg.Go(func() { p.runConcurrently(len(all), func(i int) { p.releaseHeldMessage(ctx, all[i], false) }) })
	}

	wg.Wait()
}

// releaseHeldMessage releases a message, unless its client is done with it. The attempt counts if the client has
// received the message, which may be what made it crash.
func (p *Proxy) releaseHeldMessage(ctx context.Context, one *heldMessage, undelivered bool) {
	if ctx.Err() != nil {
		return
	}

	one.mu.Lock()
	defer one.mu.Unlock()

	if !one.done {
		p.clients.endRenewal(one)
		p.makeVisible(ctx, &one.handle, one.topic, one.group, 0, undelivered)
	}
}
