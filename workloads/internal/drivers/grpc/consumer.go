package grpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

const (
	maxReceiveBatch = 32 // what brokers allow
	maxAckBatch     = 128
	// readyAfter is how long a receive must have waited, without being rejected, for its member to be ready.
	readyAfter = 300 * time.Millisecond
	// closeGrace is how long a closing member waits for its receives. If it cancels one, the broker may still
	// hand messages to it, which then stay invisible for a while.
	closeGrace = 500 * time.Millisecond
)

// consumer has one poller for each topic and broker, and workers that process what those receive.
type consumer struct {
	client

	cfg       driver.ConsumerConfig
	work      chan job
	ready     chan struct{}
	setReady  func()
	drainOnce func()
	open      context.Context // ends when Close begins
	stop      context.CancelFunc
	polling   context.Context // ends closeGrace later
	stopPolls context.CancelFunc

	mu                       sync.Mutex // held to add a poller, and to call stop
	pollers                  map[pollerKey]*poller
	receiving, workers, acks sync.WaitGroup
}

type pollerKey struct {
	topic  int
	broker string
}

// poller either has one receive outstanding or is passing its messages to the workers.
type poller struct {
	consumer *consumer
	topic    string
	queue    atomic.Pointer[queue] // any queue of its broker; nil while there is none
	acks     chan *v2.AckMessageEntry
}

// job has messages that one worker processes in order: those for one call of the handler or, in an ordered group, those of
// one queue.
type job struct {
	poller   *poller
	from     *queue
	messages []*v2.Message // the worker removes each one that it has settled
	received time.Time
}

// NewConsumer implements driver.Driver. Whether messages are consumed in order, and how they are retried, is a
// setting of the group, as with the official clients.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c := &consumer{cfg: cfg, work: make(chan job), ready: make(chan struct{}), pollers: map[pollerKey]*poller{}}
	c.client = client{
		Client:    d.Consumer(&cfg),
		driver:    d,
		onRoutes:  c.setRoutes,
		onCommand: func(*grpcapi.Session, *v2.TelemetryCommand) {},
	}

	c.setReady = sync.OnceFunc(func() { close(c.ready) })
	c.drainOnce = sync.OnceFunc(c.drain)
	c.open, c.stop = context.WithCancel(context.Background())
	c.polling, c.stopPolls = context.WithCancel(context.Background())

	for range max(1, cfg.Threads) {
		c.workers.Go(c.processJobs)
	}

	if err := c.start(ctx, cfg.Stagger); err != nil {
		c.drain()
		return nil, err
	}
	return c, nil
}

// Ready implements driver.Consumer.
func (c *consumer) Ready() <-chan struct{} { return c.ready }

// Close implements driver.Consumer. It processes and acknowledges what has been received.
func (c *consumer) Close(ctx context.Context) error {
	drained := make(chan struct{})
	go func() {
		c.drainOnce()
		close(drained)
	}()

	select {
	case <-drained:
	case <-ctx.Done():
	}

	return errors.Join(ctx.Err(), c.close(ctx))
}

// Crash implements driver.Crasher. Clients share their connections, so it resets the member's streams instead. A proxy
// knows a client only by its streams, and cannot tell the difference.
func (c *consumer) Crash(context.Context) error {
	c.cancel()
	c.stopPolls()
	<-c.stopped

	for _, s := range c.sessions {
		if s != nil {
			s.Close()
		}
	}
	return nil
}

func (c *consumer) drain() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()

	time.AfterFunc(closeGrace, c.stopPolls)
	c.receiving.Wait()
	close(c.work)
	c.workers.Wait()

	for _, p := range c.pollers {
		close(p.acks)
	}

	c.acks.Wait()
}

func (c *consumer) setRoutes(routes [][]queue) {
	c.mu.Lock()
	defer c.mu.Unlock()

	current := map[*poller]*queue{}
	names := c.cfg.Topics()
	for topic, queues := range routes {
		for i, q := range queues {
			key := pollerKey{topic, q.Broker.Name}
			p := c.pollers[key]
			if p == nil && c.open.Err() == nil {
				p = &poller{consumer: c, topic: names[topic], acks: make(chan *v2.AckMessageEntry, maxAckBatch)}
				p.queue.Store(&queues[i])
				c.pollers[key] = p
				c.receiving.Go(p.receiveLoop)
				c.acks.Go(p.ackLoop)
			}

			current[p] = cmp.Or(current[p], &queues[i]) // a master comes before its slaves
		}
	}

	for _, p := range c.pollers {
		p.queue.Store(current[p])
	}
}

func (p *poller) receiveLoop() {
	c := p.consumer
	attemptID := rand.Text()
	accepted := false // a receive has succeeded

	for c.open.Err() == nil {
		q := p.queue.Load()
		if q == nil {
			driver.Sleep(c.open, retryDelay)
			continue
		}

		var waiting *time.Timer
		if !accepted {
			waiting = time.AfterFunc(readyAfter, c.setReady)
		}

		size := min(c.cfg.PullSize(maxReceiveBatch), maxReceiveBatch)
		messages, err := q.session.Receive(c.polling, q.MessageQueue, size, attemptID)
		if waiting != nil {
			waiting.Stop()
		}

		if err != nil {
			if c.open.Err() == nil {
				c.reportFailure(driver.OpPop, err)
			}
			driver.Sleep(c.open, retryDelay)
			continue
		}

		accepted = true
		attemptID = rand.Text()
		c.setReady()
		p.dispatch(q, messages)
	}
}

// dispatch passes messages to the workers. The broker hands out no more of an ordered queue until these are acknowledged.
func (p *poller) dispatch(q *queue, messages []*v2.Message) {
	now := time.Now()
	ordered := q.session.Settings.GetSubscription().GetFifo()
	if ordered {
		slices.SortStableFunc(messages, func(a, b *v2.Message) int { return cmp.Compare(queueOf(a), queueOf(b)) })
	}

	for len(messages) > 0 {
		n := min(len(messages), p.consumer.cfg.BatchSize())
		if ordered {
			n = countLeading(messages)
		}
		p.consumer.work <- job{p, q, messages[:n], now}
		messages = messages[n:]
	}
}

func queueOf(m *v2.Message) int32 { return m.GetSystemProperties().GetQueueId() }

// countLeading returns how many of the messages precede the first one of another queue.
func countLeading(messages []*v2.Message) int {
	n := 1
	for n < len(messages) && queueOf(messages[n]) == queueOf(messages[0]) {
		n++
	}
	return n
}

func (c *consumer) processJobs() {
	buffer := make([]*driver.Received, min(c.cfg.BatchSize(), maxReceiveBatch))
	for i := range buffer {
		buffer[i] = new(driver.Received)
	}

	for j := range c.work {
		for len(j.messages) > 0 && !j.hasExpired() {
			batch := buffer[:min(len(buffer), len(j.messages))]
			for i, r := range batch {
				j.fill(r, j.messages[i])
			}

			if !j.process(batch) {
				break
			}
		}
	}
}

// hasExpired reports whether the remaining messages are no longer the member's, so that the broker delivers them again.
func (j *job) hasExpired() bool {
	c := j.poller.consumer
	return c.ctx.Err() != nil || (c.cfg.Invisible > 0 && time.Since(j.received) > c.cfg.Invisible)
}

func (j *job) fill(r *driver.Received, m *v2.Message) {
	system := m.GetSystemProperties()
	broker, _, retry := grpcapi.ParseHandle(system.GetReceiptHandle())
	*r = driver.Received{
		Topic:        grpcapi.ReceivedTopic(j.poller.topic, m.GetTopic().GetName()),
		Tag:          system.GetTag(),
		Key:          strings.Join(system.GetKeys(), " "),
		MessageID:    system.GetMessageId(),
		MessageGroup: system.GetMessageGroup(),
		Properties:   driver.PropertyMap[string](m.UserProperties),
		Broker:       cmp.Or(broker, j.from.Broker.Name),
		Queue:        system.GetQueueId(),
		Offset:       -1,
		Stored:       system.GetStoreTimestamp().AsTime(),
		Body:         m.Body,
		Attempt:      max(0, int(system.GetDeliveryAttempt())-1),
		Retry:        retry,
		Identity:     m.UserProperties[driver.IdentityProperty],
		Priority:     uint8(min(system.GetPriority(), math.MaxUint8)),
		Buffer:       r.Buffer,
	}

	if system.GetBodyEncoding() == v2.Encoding_GZIP {
		r.Buffer = rocketmq.Decompress(r.Buffer[:0], m.Body)
		r.Body = r.Buffer
	}
	if system != nil && system.QueueOffset != nil {
		r.Offset = *system.QueueOffset
	}
}

// process calls the handler with a batch, which has the first messages of the job, and settles them. In an ordered group it
// retries them itself. It returns false if the rest of the job is left to other members: because the handler has declined
// the batch, or because the member is closed between two attempts.
func (j *job) process(batch []*driver.Received) bool {
	c := j.poller.consumer
	for {
		err := c.cfg.CallHandler(batch)
		if errors.Is(err, driver.ErrDeclined) {
			return false
		}

		for len(batch) > 0 && j.settle(j.messages[0], batch[0].Attempt, err) {
			j.messages = j.messages[1:]
			batch = batch[1:]
		}
		if len(batch) == 0 {
			return true
		}

		if !driver.Sleep(c.open, retryBackoff(j.from.session.Settings.GetBackoffPolicy(), batch[0].Attempt)) {
			for _, m := range j.messages {
				j.redeliver(m, 0)
			}
			return false
		}

		for _, r := range batch {
			r.Attempt++
		}
	}
}

// settle tells the proxy the result of an attempt. It returns false, and tells nothing, if the member has to retry the
// message itself.
func (j *job) settle(m *v2.Message, attempt int, failed error) bool {
	settings := j.from.session.Settings
	policy := settings.GetBackoffPolicy()
	system := m.GetSystemProperties()

	switch {
	case failed == nil:
		j.poller.acks <- &v2.AckMessageEntry{MessageId: system.GetMessageId(), ReceiptHandle: system.GetReceiptHandle()}
	case attempt+1 >= int(cmp.Or(policy.GetMaxAttempts(), math.MaxInt32)):
		j.forwardToDeadLetters(m, int32(attempt+1), policy.GetMaxAttempts())
	case !settings.GetSubscription().GetFifo():
		j.redeliver(m, retryBackoff(policy, attempt))
	default:
		return false
	}

	return true
}

// forwardToDeadLetters moves a message to the dead letter queue, after its last attempt.
func (j *job) forwardToDeadLetters(m *v2.Message, attempt, maxAttempts int32) {
	c := j.poller.consumer
	system := m.GetSystemProperties()
	j.sendBack(func(q *queue) error {
		ctx, cancel := c.Context(c.ctx)
		defer cancel()

		return grpcapi.Err(q.session.ForwardMessageToDeadLetterQueue(ctx, &v2.ForwardMessageToDeadLetterQueueRequest{
			Group:               c.Group,
			Topic:               q.Topic,
			ReceiptHandle:       system.GetReceiptHandle(),
			MessageId:           system.GetMessageId(),
			DeliveryAttempt:     attempt,
			MaxDeliveryAttempts: maxAttempts,
		}))
	})
}

// redeliver makes the broker deliver a message again after a delay.
func (j *job) redeliver(m *v2.Message, delay time.Duration) {
	c := j.poller.consumer
	j.sendBack(func(q *queue) error { return q.session.Redeliver(c.ctx, q.Topic, m, delay) })
}

// sendBack makes a request that returns a message to the broker. Like the official clients, it repeats the request in
// the background until that succeeds or the receipt handle has expired. The message would otherwise stay invisible.
func (j *job) sendBack(request func(*queue) error) {
	p, from := j.poller, j.from
	isSettled := func() bool {
		err := request(cmp.Or(p.queue.Load(), from))
		p.consumer.reportFailure(driver.OpSendBack, err)
		return err == nil || grpcapi.CodeOf(err) == v2.Code_INVALID_RECEIPT_HANDLE
	}
	if isSettled() {
		return
	}

	until := time.Now().Add(cmp.Or(p.consumer.cfg.Invisible, driver.DefaultInvisible))
	p.consumer.acks.Go(func() {
		for time.Now().Before(until) && driver.Sleep(p.consumer.ctx, retryDelay) {
			if isSettled() {
				return
			}
		}
	})
}

// retryBackoff returns the delay before the retry of a message that has failed this many times before.
func retryBackoff(policy *v2.RetryPolicy, failures int) time.Duration {
	if next := policy.GetCustomizedBackoff().GetNext(); len(next) > 0 {
		return next[min(failures, len(next)-1)].AsDuration()
	}
	e := policy.GetExponentialBackoff()
	d := float64(e.GetInitial().AsDuration()) * math.Pow(float64(e.GetMultiplier()), float64(failures))
	return cmp.Or(time.Duration(min(d, float64(e.GetMax().AsDuration()))), time.Second)
}

// ackLoop sends the acknowledgements that have gathered during the previous request. In an ordered group they do
// not wait for that request, because the broker holds back a queue's next messages until it has them.
func (p *poller) ackLoop() {
	for first := range p.acks {
		entries := []*v2.AckMessageEntry{first}
		for range len(p.acks) {
			entries = append(entries, <-p.acks)
		}

		if p.consumer.cfg.Mode == driver.Orderly {
			p.consumer.acks.Go(func() { p.sendAcksWithRetry(entries) })
		} else {
			p.sendAcksWithRetry(entries)
		}
	}
}

// sendAcksWithRetry repeats the entries that fail, like the official clients, because their messages would be delivered again.
func (p *poller) sendAcksWithRetry(entries []*v2.AckMessageEntry) {
	until := time.Now().Add(driver.DefaultInvisible)
	for {
		entries = p.sendAcks(entries)
		if len(entries) == 0 || time.Now().After(until) || !driver.Sleep(p.consumer.ctx, retryDelay) {
			return
		}
	}
}

// sendAcks returns the entries that are worth another attempt.
func (p *poller) sendAcks(entries []*v2.AckMessageEntry) (again []*v2.AckMessageEntry) {
	q := p.queue.Load()
	if q == nil {
		return entries
	}

	ctx, cancel := p.consumer.Context(p.consumer.ctx)
	defer cancel()

	r, err := q.session.AckMessage(ctx, &v2.AckMessageRequest{Group: p.consumer.Group, Topic: q.Topic, Entries: entries})
	for _, entry := range entries {
		failure := ackError(r, err, entry)
		p.consumer.reportFailure(driver.OpAck, failure)

		// The lower codes say that the request itself is wrong, as with a receipt handle that has expired.
		if code := grpcapi.CodeOf(failure); failure != nil && (code == 0 || code >= v2.Code_TOO_MANY_REQUESTS) {
			again = append(again, entry)
		}
	}

	return again
}

// ackError returns the error of one entry of an acknowledgement, given the response to all of them.
func ackError(response *v2.AckMessageResponse, err error, entry *v2.AckMessageEntry) error {
	failure := grpcapi.Err(response, err)
	if grpcapi.CodeOf(failure) != v2.Code_MULTIPLE_RESULTS {
		return failure
	}

	for _, result := range response.Entries { // they come in any order
		if result.MessageId == entry.MessageId {
			return grpcapi.Err(result, nil)
		}
	}
	return failure
}
