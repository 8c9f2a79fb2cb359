package clientgrpc

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/apache/rocketmq-clients/golang/v5"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

const (
	defaultBatch = 32
	failurePause = 100 * time.Millisecond // of a simple consumer, after a failed receive
	// settleTime is how long a receive must go without an error to count as having reached the broker. A new group
	// begins where the queues end at that moment.
	settleTime = 500 * time.Millisecond
)

// consumer is a push consumer of the client or, in the modes Pop and Pull, a simple consumer.
type consumer struct {
	*session
	cfg       driver.ConsumerConfig
	receivers sync.WaitGroup // of a simple consumer
	handling  sync.RWMutex   // shared by the running handlers

	ready     chan struct{}
	markReady func()
	awaited   atomic.Int64 // receives that have to begin before the member is ready
}

// ConnectionsPerClient implements driver.ConnectionCounter.
func (d *Driver) ConnectionsPerClient(servers int) int { return servers }

// NewConsumer starts a client, which joins the group.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c := &consumer{session: d.newSession(), cfg: cfg, ready: make(chan struct{})}
	c.markReady = sync.OnceFunc(func() { close(c.ready) })
	c.onReceive = c.watchReceive
	filter := client.NewFilterExpression(cmp.Or(cfg.Tags, "*"))
	if cfg.SQL != "" {
		filter = client.NewFilterExpressionWithType(cfg.SQL, client.SQL92)
	}

	filters := map[string]*client.FilterExpression{}
	for _, name := range cfg.Topics() {
		filters[d.Resource(name).Name] = filter
	}

	start := c.startPush
	if cfg.Mode == driver.Pop || cfg.Mode == driver.Pull {
		start = c.startSimple
	}
	if err := start(ctx, filters); err != nil {
		return nil, i18n.Errorf("%s: %w", Name, err)
	}

	return c, nil
}

func (c *consumer) startPush(ctx context.Context, filters map[string]*client.FilterExpression) error {
	c.awaited.Store(int64(len(filters)))
	push, err := client.NewPushConsumer(c.d.config(c.cfg.Group), client.WithPushSubscriptionExpressions(filters),
		client.WithPushConsumptionThreadCount(int32(max(1, c.cfg.Threads))),
		client.WithPushMessageListener(&client.FuncMessageListener{Consume: func(m *client.MessageView) client.ConsumerResult {
			if c.handle(m) {
				return client.SUCCESS
			}
			return client.FAILURE
		}}))
	if err == nil {
		push.SetRequestTimeout(grpcapi.RequestTimeout)
		err = c.start(ctx, push)
	}
	if err != nil {
		return err
	}
	if err := grpcapi.CheckOrdered(c.settings.Load(), &c.cfg); err != nil {
		return errors.Join(err, c.Close(ctx))
	}

	return nil
}

func (c *consumer) startSimple(ctx context.Context, filters map[string]*client.FilterExpression) error {
	simple, err := client.NewSimpleConsumer(c.d.config(c.cfg.Group), client.WithSimpleSubscriptionExpressions(filters),
		client.WithSimpleAwaitDuration(driver.PollTime))
	if err == nil {
		simple.SetRequestTimeout(grpcapi.RequestTimeout)
		err = c.start(ctx, simple)
	}
	if err != nil {
		return err
	}

	for range max(1, c.cfg.Threads) {
		c.receivers.Go(func() { c.receive(simple) })
	}

	return nil
}

// receive is an application's loop around a simple consumer. A message that fails is delivered again when its
// invisible time is over. The session reports all errors.
func (c *consumer) receive(simple client.SimpleConsumer) {
	batch := int32(cmp.Or(c.cfg.PullBatch, defaultBatch))
	invisible := cmp.Or(c.cfg.Invisible, driver.DefaultInvisible)
	for c.stopping.Err() == nil {
		messages, err := simple.Receive(context.Background(), batch, invisible)
		status, _ := client.AsErrRpcStatus(err)
		isEmpty := status != nil && status.Code == int32(v2.Code_MESSAGE_NOT_FOUND)
		if err != nil && !isEmpty {
			time.Sleep(failurePause)
		}

		for _, m := range messages {
			if c.handle(m) {
				_ = simple.Ack(context.Background(), m)
			}
		}
	}
}

// watchReceive makes the member ready when a receive succeeds, or has been waiting for messages for a while.
func (c *consumer) watchReceive() (ended func(failed bool)) {
	select {
	case <-c.ready:
		return func(bool) {}
	default:
	}

	if c.awaited.Add(-1) > 0 {
		return func(bool) {}
	}

	waiting := time.AfterFunc(settleTime, c.markReady)
	return func(failed bool) {
		if failed {
			waiting.Stop()
		}
	}
}

// handle reports whether the client is done with a message, and should acknowledge it.
func (c *consumer) handle(m *client.MessageView) bool {
	c.handling.RLock()
	defer c.handling.RUnlock()

	if c.closed.Err() != nil {
		return false
	}

	r := driver.Received{
		Topic:      c.cfg.Topic,
		Offset:     m.GetOffset(),
		Body:       m.GetBody(),
		Attempt:    int(max(0, m.GetDeliveryAttempt()-1)),
		Identity:   m.GetProperties()[driver.IdentityProperty],
		Priority:   rocketmq.ParsePriority(m.GetProperties()[priorityProperty]),
		Properties: driver.PropertyMap[string](m.GetProperties()),
	}
	if c.cfg.TopicCount > 0 {
		r.Topic += m.GetTopic()[max(0, strings.LastIndexByte(m.GetTopic(), '-')):] // the name may lack the namespace
	}

	r.Topic = grpcapi.ReceivedTopic(r.Topic, m.GetTopic())
	if group := m.GetMessageGroup(); group != nil {
		r.MessageGroup = *group
	}
	if tag := m.GetTag(); tag != nil {
		r.Tag = *tag
	}
	if stored := m.GetBornTimestamp(); stored != nil { // see keepDroppedFields
		r.Stored = *stored
	}

	r.Key = strings.Join(m.GetKeys(), " ")
	r.Broker, r.Queue, r.Retry = grpcapi.ParseHandle(m.ReceiptHandle) // the client does not pass them on
	return c.cfg.Handle(&r) == nil
}

func (c *consumer) Ready() <-chan struct{} { return c.ready }

// Close lets the client handle the messages that it holds, at most until ctx ends.
func (c *consumer) Close(ctx context.Context) error {
	return c.close(ctx, func() {
		c.receivers.Wait()
		c.handling.Lock()   // a push consumer would leave its group while handlers still run
		c.handling.Unlock() //nolint:staticcheck // the lock is only a barrier
	})
}
