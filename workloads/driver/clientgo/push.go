package clientgo

import (
	"context"

	client "github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads/driver"
)

// pushMember adapts the client's push consumer to member.
type pushMember struct {
	running  func() map[primitive.MessageQueue]bool
	suspend  func()
	shutdown func() error
}

func (p pushMember) queues() map[primitive.MessageQueue]bool { return p.running() }
func (p pushMember) pause()                                  { p.suspend() }
func (p pushMember) Shutdown() error                         { return p.shutdown() }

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
		return nil, err
	}
	running := func() map[primitive.MessageQueue]bool {
		all := map[primitive.MessageQueue]bool{}
		for q, state := range pc.GetConsumerRunningInfo(false).MQTable {
			all[q] = state.Locked
		}
		return all
	}
	return pushMember{running: running, suspend: pc.Suspend, shutdown: pc.Shutdown}, nil
}

// consume is called by the client with one message. It takes a slot, because the client
// bounds handlers separately for the topic and the retry topic, and not at all for an
// orderly consumer.
func (c *consumer) consume(_ context.Context, msgs ...*primitive.MessageExt) (client.ConsumeResult, error) {
	if !c.admit(msgs[0]) || !c.acquireSlot(c.shutDown) {
		<-c.shutDown // after the shutdown its queue is dropped, and nothing more is committed
		return client.ConsumeSuccess, nil
	}
	defer c.releaseSlot()
	for _, m := range msgs {
		if err := c.handle(m); err != nil {
			return c.failureResult(), nil
		}
	}
	return client.ConsumeSuccess, nil
}

// failureResult returns what the client is told when a handler failed. A broadcast message is
// not tried again, so the client is told that it succeeded. Otherwise the client would
// never commit it, and would stop pulling after it.
func (c *consumer) failureResult() client.ConsumeResult {
	switch {
	case c.cfg.Mode == driver.Orderly:
		return client.SuspendCurrentQueueAMoment
	case c.cfg.Broadcast:
		return client.ConsumeSuccess
	}
	return client.ConsumeRetryLater
}
