package clientgo

import (
	"context"
	"time"

	client "github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads/driver"
)

// member is what the driver needs from the client's push and pull consumers.
type member struct {
	// queues returns the queues that the client works on, and whether it holds their locks.
	queues func() map[primitive.MessageQueue]bool
	// pause ends the client's pulls after the current ones. A pull that returns messages while the client shuts
	// down can panic.
	pause    func()
	shutdown func() error
}

func (c *consumer) startPush(d *Driver) (member, error) {
	pc, err := client.NewPushConsumer(append(c.options(d),
		client.WithConsumeMessageBatchMaxSize(consumeBatch), client.WithConsumeGoroutineNums(cap(c.slots)),
		client.WithConsumerOrder(c.cfg.Mode == driver.Orderly),
	)...)
	if err == nil {
		err = pc.Subscribe(c.cfg.Topic, c.selector(), c.consume)
	}
	if err == nil {
		err = pc.Start()
	}
	if err != nil {
		return member{}, err
	}
	queues := func() map[primitive.MessageQueue]bool {
		all := map[primitive.MessageQueue]bool{}
		for q, state := range pc.GetConsumerRunningInfo(false).MQTable {
			all[q] = state.Locked
		}
		return all
	}
	return member{queues: queues, pause: pc.Suspend, shutdown: pc.Shutdown}, nil
}

// consume is called by the client with one message. It takes a slot, because the client bounds handlers separately for
// the topic and the retry topic, and not at all for an orderly consumer.
func (c *consumer) consume(_ context.Context, msgs ...*primitive.MessageExt) (client.ConsumeResult, error) {
	if !c.admit(msgs[0]) || !c.acquireSlot(c.shutDown) {
		<-c.shutDown // after the shutdown its queue is dropped, and nothing more is committed
		return client.ConsumeSuccess, nil
	}
	defer c.releaseSlot()
	return c.handleFetch(msgs), nil
}

// failureResult returns what the client is told when a handler failed. A broadcast message is not tried again, so the
// client is told that it succeeded. Otherwise the client would never commit it, and would stop pulling after it.
func (c *consumer) failureResult() client.ConsumeResult {
	switch {
	case c.cfg.Mode == driver.Orderly:
		return client.SuspendCurrentQueueAMoment
	case c.cfg.Broadcast:
		return client.ConsumeSuccess
	}
	return client.ConsumeRetryLater
}

const pollTimeout = time.Second // between checks whether the consumer is closed

// startPull starts the client's pull consumer and its poll loops. Only with Poll and ACK do members share a
// topic and commit offsets. Pull queries the offset each time and blocks for 20 s on an empty queue, and
// PullFrom and UpdateOffset commit nothing unless the queue is also pulled for Poll.
func (c *consumer) startPull(d *Driver) (member, error) {
	pc, err := client.NewPullConsumer(c.options(d)...)
	if err == nil {
		err = pc.Subscribe(c.cfg.Topic, c.selector())
	}
	if err == nil {
		err = pc.Start()
	}
	if err != nil {
		return member{}, err
	}
	for range cap(c.slots) {
		go c.poll(pc)
	}
	queues := func() map[primitive.MessageQueue]bool {
		all := map[primitive.MessageQueue]bool{}
		for q, state := range pc.GetConsumerRunningInfo(false).MQTable {
			all[q] = state.Locked
		}
		return all
	}
	// This consumer has no Suspend, but its pulls stop without subscriptions. Commit first, because a rebalance
	// would then drop the queues and forget their offsets.
	pause := func() {
		_ = pc.PersistOffset(context.Background(), "") // of all topics
		_ = pc.Unsubscribe(c.cfg.Topic)
		_ = pc.Unsubscribe(retryPrefix + c.cfg.Group)
	}
	return member{queues: queues, pause: pause, shutdown: pc.Shutdown}, nil
}

// poller is the part of the client's pull consumer that the loops use.
type poller interface {
	Poll(ctx context.Context, timeout time.Duration) (*client.ConsumeRequest, error)
	ACK(ctx context.Context, cr *client.ConsumeRequest, result client.ConsumeResult)
}

// poll handles one fetch after the other. A fetch holds messages of one queue.
func (c *consumer) poll(pc poller) {
	for c.ctx.Err() == nil && c.acquireSlot(c.ctx.Done()) {
		if fetch, err := pc.Poll(c.ctx, pollTimeout); err == nil {
			pc.ACK(context.Background(), fetch, c.handleFetch(fetch.GetMsgList()))
		}
		c.releaseSlot()
	}
}

// handleFetch handles messages until one fails. The client can only send back a whole fetch, so the messages
// before that one are redelivered too.
func (c *consumer) handleFetch(msgs []*primitive.MessageExt) client.ConsumeResult {
	for _, m := range msgs {
		if err := c.handle(m); err != nil {
			return c.failureResult()
		}
	}
	return client.ConsumeSuccess
}
