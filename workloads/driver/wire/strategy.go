package wire

import (
	"context"
	"errors"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

const (
	sendBackTries     = 3
	sendBackPause     = time.Second
	localRetryDelay   = 5 * time.Second // for a message that could not be sent back
	orderlyRetryDelay = time.Second     // RocketMQ's suspendCurrentQueueTimeMillis
)

// consumeStrategy determines how the messages of a queue are handled in one consumer mode.
type consumeStrategy struct {
	// deliver passes a batch to the workers. It returns false if the puller has been
	// stopped.
	deliver func(*puller, *pullBatch) bool
	// onFailure is called when a handler failed. It returns false if the message has to be
	// handled again.
	onFailure  func(*puller, *protocol.Message) bool
	prefetch   bool // the next pull is sent while messages are still being handled
	sequential bool // one call of the handler for a queue at a time
	gathers    bool // a sequencer makes the handler's batches from the results of several pulls
	locks      bool // a queue is locked at its broker
}

func strategyFor(cfg *driver.ConsumerConfig) consumeStrategy {
	strategy := consumeStrategy{deliver: (*puller).deliverConcurrently, onFailure: (*puller).sendBack, prefetch: true}
	switch cfg.Mode {
	case driver.Orderly:
		strategy = consumeStrategy{
			deliver:    (*puller).deliverInOrder,
			onFailure:  retryLocally,
			prefetch:   true,
			sequential: true,
			locks:      !cfg.Broadcast,
		}
	case driver.Pull:
		strategy.deliver = (*puller).deliverAndCommit
		strategy.prefetch = false
	}

	if cfg.Broadcast && !strategy.sequential {
		strategy.onFailure = skipMessage
	}
	if cfg.Batch > 1 && strategy.sequential {
		strategy.deliver = (*puller).deliverToSequencer
		strategy.gathers = true
	}
	return strategy
}

// retryLocally and skipMessage are values for consumeStrategy.onFailure.
func retryLocally(*puller, *protocol.Message) bool { return false }
func skipMessage(*puller, *protocol.Message) bool  { return true }

// messageSource is the result of a pull or a pop, or the batch of a sequencer, as workers see it.
type messageSource interface {
	begin() bool // a worker may start on a message
	// fill fills r from message i, and returns the message and the address of its broker.
	fill(i int, r *driver.Received) (m *protocol.Message, addr string)
	end(i int, failed error) // the worker is done with message i
}

// workItem has the messages for one call of the handler: count of them, beginning with message index.
type workItem struct {
	from         messageSource
	index, count int
}

// runWorker makes one call of the handler after the other until the consumer is closed.
func (c *consumer) runWorker() {
	var r driver.Received
	batches := batchHandler{consumer: c}
	for {
		select {
		case <-c.ctx.Done():
			return
		case item := <-c.work:
			if c.cfg.Batch > 1 {
				batches.handle(item)
			} else if item.from.begin() {
				item.from.end(item.index, c.handleMessage(item, &r))
			}
		}
	}
}

func (c *consumer) handleMessage(item workItem, r *driver.Received) error {
	m, addr := item.from.fill(item.index, r)
	if !c.matchesTag(m.Topic, r.Tag) {
		return nil
	}

	err := c.cfg.Handle(r)
	if err == nil {
		c.sendReply(m, r, addr)
	}
	return err
}

// dispatch passes an item to a worker. It returns false if ctx ends first.
func (c *consumer) dispatch(ctx context.Context, item workItem) bool {
	select {
	case c.work <- item:
		return true
	case <-ctx.Done():
	}
	return false
}

// dispatchAll passes the n messages of a response to workers, as fast as these take them. Like Java's client, it cuts the
// response into batches, of which the last may be smaller. It returns false if ctx ends first.
func (c *consumer) dispatchAll(ctx context.Context, from messageSource, n int) bool {
	size := c.cfg.BatchSize()
	for i := 0; i < n; i += size {
		if !c.dispatch(ctx, workItem{from, i, min(size, n-i)}) {
			return false
		}
	}
	return true
}

// dispatchMessage passes message i of a batch to a worker. It returns false if the puller has been
// stopped.
func (p *puller) dispatchMessage(b *pullBatch, i int) bool {
	return p.consumer.dispatch(p.ctx, workItem{b, i, 1})
}

// deliverConcurrently passes all messages to workers.
func (p *puller) deliverConcurrently(b *pullBatch) bool {
	n := p.addToWindow(b) // b is reused as soon as the last one is finished
	return p.consumer.dispatchAll(p.ctx, b, n)
}

// deliverAndCommit passes all messages to workers, waits until all are done, and commits, like an
// application that pulls by itself.
func (p *puller) deliverAndCommit(b *pullBatch) bool {
	if !p.deliverConcurrently(b) {
		return false
	}

	for !p.isWindowEmpty() {
		if !p.awaitSignal(p.emptied) {
			return false
		}
	}

	p.commit()
	return true
}

// deliverInOrder passes one message at a time to a worker, and waits until it is done.
func (p *puller) deliverInOrder(b *pullBatch) bool {
	for i := range p.addToWindow(b) {
		for !p.handleOnce(b, i) && !p.deadLetterIfExhausted(b, i) {
			if !p.sleep(orderlyRetryDelay) {
				return false
			}
		}
	}
	return !p.isStopped()
}

// handleOnce waits until message i was handled once, and reports whether it is done.
func (p *puller) handleOnce(b *pullBatch, i int) bool {
	return p.awaitLock() && p.dispatchMessage(b, i) && p.awaitResult()
}

// awaitResult waits for the result of the next message of the current call, and reports whether that message is done. It
// returns false if the puller has been stopped.
func (p *puller) awaitResult() bool {
	select {
	case done := <-p.orderlyResult:
		return done
	case <-p.ctx.Done():
	}

	return false
}

// deadLetterIfExhausted is called when a message failed. It reports whether that was the last attempt:
// then the message is sent to the retry topic, and the broker moves it to the dead
// letter queue.
func (p *puller) deadLetterIfExhausted(b *pullBatch, i int) bool {
	m := &b.msgs[i]
	if p.isStopped() {
		return false
	}
	if m.ReconsumeTimes >= int32(p.consumer.cfg.MaxReconsume) && !p.consumer.cfg.Broadcast && p.sendToRetry(m) {
		p.markDone(b, i)
		return true
	}

	m.ReconsumeTimes++
	return false
}

// sendBack returns m to the broker for a retry, and reports whether that succeeded. It does not keep its worker waiting
// for a master, because a slave may be delivering other messages meanwhile.
func (p *puller) sendBack(m *protocol.Message) bool {
	for range sendBackTries {
		master := p.replicas().master()
		if master == "" {
			p.consumer.reportError(driver.OpSendBack, errNoMaster)
			break
		}

		err := p.consumer.sendBack(master, p.queue.BrokerName, m, m.Topic, 0)
		if err == nil {
			return true
		}
		p.consumer.reportError(driver.OpSendBack, err)

		// The broker may yet carry out a request that has timed out. A second one would then store a second retry, for which
		// the ledger would blame the broker. A retry in place shows the ledger why there are two.
		if errors.Is(err, remoting.ErrTimeout) || !p.sleep(sendBackPause) {
			break
		}
	}

	return false
}

// sendBack returns m to its broker, which delivers it again after the delay of a level.
// Level 0 means that the delay depends on the number of attempts, -1 that the message
// becomes a dead letter.
func (c *consumer) sendBack(addr, broker string, m *protocol.Message, topic string, level int32) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()

	_, err := invoke(ctx, c.client, addr,
		protocol.NewRequest(protocol.CodeConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequestHeader{
			Offset:            m.PhysicalOffset,
			Group:             c.cfg.Group,
			DelayLevel:        level,
			OriginMsgID:       protocol.OffsetMsgID(m.StoreHost, m.PhysicalOffset),
			OriginTopic:       topic,
			MaxReconsumeTimes: protocol.Some(int32(c.cfg.MaxReconsume)),
			BrokerName:        broker,
		}))
	return err
}

// sendToRetry sends an orderly message to the retry topic, as RocketMQ's client does.
// The broker has not seen the attempts, so their number is part of the message.
func (p *puller) sendToRetry(m *protocol.Message) bool {
	props := protocol.RemoveProperty(m.Properties, protocol.PropTransactionPrepared)
	if _, ok := protocol.Property(props, protocol.PropOriginMessageID); !ok {
		props = protocol.SetProperty(props, protocol.PropOriginMessageID, protocol.OffsetMsgID(m.StoreHost, m.PhysicalOffset))
	}
	if _, ok := protocol.Property(props, protocol.PropRetryTopic); !ok {
		props = protocol.SetProperty(props, protocol.PropRetryTopic, m.Topic)
	}

	b := appendNumber([]byte(props), protocol.PropDelay, int64(3+m.ReconsumeTimes))
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()

	_, err := invoke(ctx, p.consumer.client, p.replicas().masterOrSlave(), &protocol.Command{
		Code: protocol.CodeSendMessageV2,
		Body: m.Body,
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup:         "CLIENT_INNER_PRODUCER",
			Topic:                 protocol.PrefixRetry + p.consumer.cfg.Group,
			DefaultTopic:          protocol.TopicAutoCreate,
			DefaultTopicQueueNums: defaultQueueNums,
			SysFlag:               m.SysFlag & (protocol.SysFlagCompressed | protocol.SysFlagCompressionMask),
			Flag:                  m.Flag,
			BornTimestamp:         m.BornTimestamp,
			Properties:            string(b),
			ReconsumeTimes:        m.ReconsumeTimes,
			MaxReconsumeTimes:     int32(p.consumer.cfg.MaxReconsume),
			HasMaxReconsumeTimes:  true,
			BrokerName:            p.queue.BrokerName,
		},
	})

	p.consumer.reportError(driver.OpSendBack, err)
	return err == nil
}

// fillReceived fills r from the message m of a broker. Strings and body share the memory of
// m. Messages in a retry topic or a dead letter queue have their original topic in a
// property.
func fillReceived(r *driver.Received, m *protocol.Message, broker string) {
	body := m.Body
	if m.SysFlag&protocol.SysFlagCompressed != 0 {
		r.Buffer = rocketmq.Decompress(r.Buffer[:0], body)
		body = r.Buffer
	}

	*r = driver.Received{
		Topic:   m.Topic,
		Broker:  broker,
		Queue:   m.QueueID,
		Offset:  m.QueueOffset,
		Stored:  time.UnixMilli(m.StoreTimestamp),
		Body:    body,
		Buffer:  r.Buffer,
		Flag:    m.Flag,
		Attempt: int(m.ReconsumeTimes),
		Retry:   strings.HasPrefix(m.Topic, protocol.PrefixRetry),
	}

	r.Tag, _ = protocol.Property(m.Properties, protocol.PropTags)
	r.Key, _ = protocol.Property(m.Properties, protocol.PropKeys)
	r.MessageID, _ = protocol.Property(m.Properties, protocol.PropUniqKey)
	r.MessageGroup, _ = protocol.Property(m.Properties, protocol.PropShardingKey)
	r.Properties = (*encodedProperties)(&m.Properties)
	r.Identity, _ = protocol.Property(m.Properties, driver.IdentityProperty)
	priority, _ := protocol.Property(m.Properties, protocol.PropPriority)
	r.Priority = rocketmq.ParsePriority(priority)

	if r.Retry || strings.HasPrefix(m.Topic, protocol.PrefixDLQ) {
		if origin, ok := protocol.Property(m.Properties, protocol.PropRetryTopic); ok {
			r.Topic = origin
		}
	}
}

// encodedProperties implements driver.Properties on the properties of a protocol.Message.
type encodedProperties string

func (p *encodedProperties) Lookup(name string) (string, bool) {
	return protocol.Property(string(*p), name)
}
