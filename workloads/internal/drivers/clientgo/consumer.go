package clientgo

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	client "github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/hooks"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	sending "github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

const (
	groupJoinTimeout = 10 * time.Second // how long an orderly member waits for the others that start with it

	joinTimePerTopic = 2 * time.Millisecond // a client looks up the routes before it joins

	pullBatch = 32

	ownershipPollInterval = 20 * time.Millisecond
	firstPullDelay        = 200 * time.Millisecond // from the assignment of queues to their first pulls
	failedPullPause       = 3200 * time.Millisecond
	readyDelayLimit       = 15 * time.Second
	// shutdownGrace is the time for overtaken handlers to begin, and then for the client to record their offsets and pause its
	// pulls.
	shutdownGrace = 100 * time.Millisecond
)

const retryPrefix = "%RETRY%" // of a group's retry topic

// consumer is a push or pull consumer of the client.
type consumer struct {
	cfg      driver.ConsumerConfig
	client   member
	reply    *replier
	ready    chan struct{}
	slots    chan struct{} // one for each running handler
	ctx      context.Context
	cancel   context.CancelFunc // ends ctx, after which no new message is handled
	shutDown chan struct{}      // closed when the client is shut down
	once     sync.Once

	mu    sync.Mutex
	begun map[primitive.MessageQueue]offsetRange // the offsets that handlers were given

	began      time.Time
	assignment assignment
}

// offsetRange has the lowest and the highest of some offsets.
type offsetRange struct{ lowest, highest int64 }

// checkSupported returns why this driver cannot run a consumer with these settings, or nil. See also Capabilities.
func checkSupported(cfg *driver.ConsumerConfig) error {
	switch {
	case cfg.Mode == driver.Pop:
		return noPop.Err()
	case cfg.Mode == driver.Pull && cfg.SQL != "":
		return errPullSQL
	case cfg.Mode == driver.Orderly && cfg.Broadcast:
		return errOrderlyBroadcast
	}

	return nil
}

// NewConsumer starts a client of its own, which joins the group.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c, err := d.newConsumer(ctx, cfg)
	if err != nil {
		return nil, i18n.Errorf("client-go: starting consumer %s: %w", cfg.Instance, err)
	}
	return c, nil
}

func (d *Driver) newConsumer(ctx context.Context, cfg driver.ConsumerConfig) (*consumer, error) {
	if err := checkSupported(&cfg); err != nil {
		return nil, err
	}

	if cfg.Broadcast {
		if err := d.removeStaleOffsets(cfg.Group, cfg.Instance); err != nil {
			return nil, err
		}
	}

	c := newConsumer(cfg)
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	var err error
	if cfg.Reply != nil {
		c.reply, err = d.newReplier(cfg.Group, cfg.Instance)
	}

	if err == nil && cfg.Mode == driver.Pull {
		c.client, err = c.startPull(d)
	} else if err == nil {
		c.client, err = c.startPush(d)
	}
	if err != nil {
		c.cancel()
		return nil, errors.Join(err, c.reply.Shutdown())
	}

	go c.awaitQueues()
	return c, nil
}

func newConsumer(cfg driver.ConsumerConfig) *consumer {
	return &consumer{
		cfg:      cfg,
		began:    time.Now(),
		ready:    make(chan struct{}),
		shutDown: make(chan struct{}),
		slots:    make(chan struct{}, max(1, cfg.Threads)),
		begun:    map[primitive.MessageQueue]offsetRange{},
	}
}

// options returns the options that push and pull consumers have in common.
func (c *consumer) options(d *Driver) []client.Option {
	cfg := &c.cfg
	return []client.Option{
		client.WithNsResolver(d.resolver()), client.WithGroupName(cfg.Group), client.WithInstance(cfg.Instance),
		client.WithConsumerModel(messageModel(cfg.Broadcast)), client.WithConsumeFromWhere(consumeFrom(cfg.FromLast)),
		client.WithPullBatchSize(int32(cfg.PullSize(pullBatch))),
		client.WithMaxReconsumeTimes(c.maxReconsumeTimes()), client.WithStrategy(c.allocate),
		client.WithCredentials(d.credentials),
	}
}

func messageModel(broadcast bool) client.MessageModel {
	if broadcast {
		return client.BroadCasting
	}
	return client.Clustering
}

func consumeFrom(last bool) client.ConsumeFromWhere {
	if last {
		return client.ConsumeFromLastOffset
	}
	return client.ConsumeFromFirstOffset
}

// maxReconsumeTimes returns the retry limit to configure. The client's orderly consumer makes one attempt more than
// that.
func (c *consumer) maxReconsumeTimes() int32 {
	n := int32(cmp.Or(max(0, c.cfg.MaxReconsume), workloads.DefaultMaxReconsume))
	if c.cfg.Mode == driver.Orderly {
		n--
	}
	return n
}

func (c *consumer) selector() client.MessageSelector {
	if c.cfg.SQL != "" {
		return client.MessageSelector{Type: client.SQL92, Expression: c.cfg.SQL}
	}
	return client.MessageSelector{Type: client.TAG, Expression: tagExpression(c.cfg.Tags)}
}

// awaitQueues closes ready once the client works on its queues.
func (c *consumer) awaitQueues() {
	for begin := time.Now(); !c.ownsQueues(); begin = time.Now() {
		if !driver.Sleep(c.ctx, ownershipPollInterval+4*time.Since(begin)) { // with thousands of queues, asking takes long
			return
		}
	}
	c.awaitFirstPulls()
}

func (c *consumer) ownsQueues() bool {
	if c.cfg.Broadcast { // the client does not call allocate
		topics := map[string]bool{}
		for q := range c.client.queues() {
			if workloads.TopicIndex(c.cfg.Topic, c.cfg.TopicCount, q.Topic) >= 0 {
				topics[q.Topic] = true
			}
		}
		return len(topics) >= max(1, c.cfg.TopicCount)
	}

	expected, ok := c.assignment.all()
	if !ok {
		return false
	}

	have := c.client.queues()
	return !slices.ContainsFunc(expected, func(q *primitive.MessageQueue) bool {
		locked, there := have[*q]
		return !there || (c.cfg.Mode == driver.Orderly && !locked)
	})
}

// awaitFirstPulls closes ready when the pulls have begun. A first pull can fail: because the member's heartbeat has not
// reached that broker yet, or because an orderly member does not hold the lock yet. The client then pauses that queue
// for three seconds, which must not be part of the measurement.
func (c *consumer) awaitFirstPulls() {
	begin := time.Now()
	for wait := firstPullDelay; wait > 0; wait = min(wait, readyDelayLimit-time.Since(begin)) {
		if !driver.Sleep(c.ctx, wait) {
			return
		}
		wait = failedPullPause - time.Since(time.Unix(0, log.pullFail.Load()))
	}
	close(c.ready)
}

// Ready is closed once the member owns queues, or knows that there are none for it, and no
// queue pauses after a failed pull.
func (c *consumer) Ready() <-chan struct{} { return c.ready }

// shouldHandle reports whether a batch should be handled. While the consumer is leaving, that is only so if a later
// message of its queue has overtaken it. The client commits the offset of the first unhandled message, so
// everything after it is redelivered.
func (c *consumer) shouldHandle(batch []*primitive.MessageExt) bool {
	first, last := batch[0], batch[len(batch)-1]
	if first.Queue == nil {
		return c.ctx.Err() == nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	begun, known := c.begun[*first.Queue]
	if c.ctx.Err() != nil && (!known || first.QueueOffset > begun.highest) {
		return false
	}

	if !known {
		begun.lowest = first.QueueOffset
	}
	c.begun[*first.Queue] = offsetRange{min(begun.lowest, first.QueueOffset), max(begun.highest, last.QueueOffset)}
	return true
}

// acquireSlot takes a slot for a handler. It returns false if done is closed first.
func (c *consumer) acquireSlot(done <-chan struct{}) bool {
	select {
	case c.slots <- struct{}{}:
		return true
	case <-done:
		return false
	}
}

func (c *consumer) releaseSlot() { <-c.slots }

// handle makes one call of the handler, and sends the replies.
func (c *consumer) handle(msgs []*primitive.MessageExt) error {
	if c.cfg.Batch > 1 {
		return c.handleBatch(msgs)
	}

	r := toReceived(msgs[0])
	if err := c.cfg.Handle(&r); err != nil {
		return err
	}

	c.replyTo(msgs[0], &r)
	return nil
}

func (c *consumer) handleBatch(msgs []*primitive.MessageExt) error {
	received := make([]driver.Received, len(msgs))
	batch := make([]*driver.Received, len(msgs))
	for i, m := range msgs {
		received[i] = toReceived(m)
		batch[i] = &received[i]
	}

	if err := c.cfg.HandleBatch(batch); err != nil {
		return err
	}

	for i, m := range msgs {
		c.replyTo(m, &received[i])
	}
	return nil
}

// replyTo sends the reply to a message, if that is a request and the member replies.
func (c *consumer) replyTo(m *primitive.MessageExt, r *driver.Received) {
	if c.reply == nil || client.GetReplyToClient(m) == "" {
		return
	}
	if body := c.cfg.Reply(r); body != nil {
		c.reply.sendReply(c.ctx, m, body)
	}
}

// toReceived converts a message of the client. For a retried message, the queue is one of the retry topic, and Topic is
// the topic that the message was sent to: a push consumer of the client sets that itself, a pull consumer does not.
func toReceived(m *primitive.MessageExt) driver.Received {
	r := driver.Received{
		Topic:        m.Topic,
		Tag:          m.GetTags(),
		Key:          m.GetKeys(),
		MessageID:    m.MsgId,
		Offset:       m.QueueOffset,
		Stored:       time.UnixMilli(m.StoreTimestamp),
		Body:         m.Body,
		Identity:     m.GetProperty(driver.IdentityProperty),
		Attempt:      int(m.ReconsumeTimes),
		Priority:     rocketmq.ParsePriority(m.GetProperty(priorityProperty)),
		MessageGroup: m.GetProperty(shardingKeyProperty),
		Flag:         m.Flag,
		Properties:   (*properties)(m),
	}

	if m.Queue != nil {
		r.Broker = m.Queue.BrokerName
		r.Queue = int32(m.Queue.QueueId)
		r.Retry = strings.HasPrefix(m.Queue.Topic, retryPrefix)
	}

	if topic := m.GetProperty(primitive.PropertyRetryTopic); r.Retry && topic != "" {
		r.Topic = topic
	}
	return r
}

// properties implements driver.Properties.
type properties primitive.MessageExt

func (p *properties) Lookup(name string) (string, bool) {
	value := p.GetProperty(name)
	return value, value != ""
}

// Close waits for running handlers and shuts the client down, which commits the offsets. It
// waits at most until ctx ends; the rest then ends by itself.
func (c *consumer) Close(ctx context.Context) error {
	var err error
	c.once.Do(func() { err = c.close(ctx) })
	if err != nil {
		return i18n.Errorf("client-go: consumer %s: %w", c.cfg.Instance, err)
	}
	return nil
}

func (c *consumer) close(ctx context.Context) error {
	c.cancel()
	driver.Sleep(ctx, shutdownGrace)
	err := c.awaitHandlers(ctx)

	c.client.pause()
	driver.Sleep(ctx, shutdownGrace)

	shut := make(chan error, 1)
	go func() {
		shut <- errors.Join(c.client.shutdown(), c.reply.Shutdown())
		close(c.shutDown)
	}()

	select {
	case e := <-shut:
		return errors.Join(err, e)
	case <-ctx.Done():
		return errors.Join(err, i18n.Errorf("the client did not shut down: %w", ctx.Err()))
	}
}

// awaitHandlers waits for all handlers, by taking every slot.
func (c *consumer) awaitHandlers(ctx context.Context) error {
	for range cap(c.slots) {
		if !c.acquireSlot(ctx.Done()) {
			return i18n.Errorf("handlers are still running: %w", ctx.Err())
		}
	}
	return nil
}

// replier sends the replies of a consumer, with a separate client.
type replier struct {
	client syncClient
	log    *slog.Logger
}

func (d *Driver) newReplier(group, instance string) (*replier, error) {
	p, err := sending.NewDefaultProducer(
		sending.WithNsResolver(d.resolver()), sending.WithGroupName(group), sending.WithInstanceName(instance+"-reply"),
		sending.WithRetry(0), sending.WithSendMsgTimeout(driver.DefaultTimeout), sending.WithCompressMsgBodyOverHowmuch(neverCompress),
		sending.WithCredentials(d.credentials),
	)
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		return nil, err
	}

	return &replier{client: p, log: d.log}, nil
}

// sendReply sends one reply and waits until the broker has forwarded it. If it is lost, the producer sees NoReply.
func (r *replier) sendReply(ctx context.Context, request *primitive.MessageExt, body []byte) {
	reply, err := client.CreateReplyMessage(request, nil) // it would parse the body as properties
	if err == nil {
		reply.Body = body
		_, err = r.client.SendSync(context.WithoutCancel(ctx), reply)
	}
	if err != nil {
		r.log.Debug("client-go: a reply was not sent", "topic", request.Topic, "error", err)
		log.reportFailure(driver.OpReply, err.Error())
	}
}

// Shutdown may be called on nil.
func (r *replier) Shutdown() error {
	if r == nil {
		return nil
	}
	return r.client.Shutdown()
}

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
		client.WithConsumeMessageBatchMaxSize(c.cfg.BatchSize()), client.WithConsumeGoroutineNums(cap(c.slots)),
		client.WithConsumerOrder(c.cfg.Mode == driver.Orderly),
		client.WithFilterMessageHook([]hooks.FilterMessageHook{c.relabelRetries}),
	)...)
	for _, topic := range c.cfg.Topics() {
		if err == nil {
			err = pc.Subscribe(topic, c.selector(), c.consume)
		}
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

// consume is called by the client with one batch. It takes a slot, because the client bounds handlers separately for
// the topic and the retry topic, and not at all for an orderly consumer.
func (c *consumer) consume(_ context.Context, msgs ...*primitive.MessageExt) (client.ConsumeResult, error) {
	if c.shouldHandle(msgs) && c.acquireSlot(c.shutDown) {
		result, declined := c.handleFetch(msgs)
		c.releaseSlot()
		if !declined {
			return result, nil
		}
	}

	<-c.shutDown // after the shutdown its queue is dropped, and nothing more is committed
	return client.ConsumeSuccess, nil
}

// relabelRetries makes the retried messages of topics that the member does not subscribe to reach its handler, which
// may decline them. The client would find no callback for them, send them back, and commit past them.
func (c *consumer) relabelRetries(fetch *hooks.FilterMessageContext) ([]*primitive.MessageExt, error) {
	if strings.HasPrefix(fetch.MQ.Topic, retryPrefix) {
		for _, m := range fetch.Msg {
			if workloads.TopicIndex(c.cfg.Topic, c.cfg.TopicCount, m.GetProperty(primitive.PropertyRetryTopic)) < 0 {
				m.WithProperty(primitive.PropertyRetryTopic, c.cfg.Topics()[0])
			}
		}
	}
	return fetch.Msg, nil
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
			if result, declined := c.handleFetch(fetch.GetMsgList()); !declined {
				pc.ACK(context.Background(), fetch, result)
			}
		}
		c.releaseSlot()
	}
}

// handleFetch calls the handler until a call fails. The client can only send back a whole fetch, so the messages
// of earlier calls are redelivered too. If a message is declined, the client must not be given any result.
func (c *consumer) handleFetch(msgs []*primitive.MessageExt) (result client.ConsumeResult, declined bool) {
	for batch := range slices.Chunk(msgs, c.cfg.BatchSize()) {
		if err := c.handle(batch); err != nil {
			return c.failureResult(), errors.Is(err, driver.ErrDeclined)
		}
	}
	return client.ConsumeSuccess, false
}
