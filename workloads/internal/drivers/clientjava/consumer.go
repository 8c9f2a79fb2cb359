package clientjava

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"strconv"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

const (
	// maxReceiveBatch is the most that a receive over gRPC returns, and the default of a simple consumer.
	maxReceiveBatch = 32
	// defaultPullBatch is the default of the remoting client's push consumer for pullBatchSize.
	defaultPullBatch = 32
	// maxPullBatch is the limit that the remoting client sets for pullBatchSize.
	maxPullBatch = 1024
	// unawaited is the number of a delivery for which the adapter expects no verdict.
	unawaited = -1
)

// verdict is Listener.Verdict.Kind of the adapter.
type verdict int

const (
	verdictConsumed verdict = iota
	verdictFailed
	verdictDeclined
)

var consumerKinds = [...]clientKind{
	driver.Push:    kindPush,
	driver.Orderly: kindOrderly,
	driver.Pull:    kindPull,
	driver.Pop:     kindPop,
}

// consumer is a consumer in the JVM. Its listener waits while a worker here calls the handler, so the client's own threads
// and flow control decide how fast it consumes.
type consumer struct {
	jvm    *jvm
	id     int32
	cfg    driver.ConsumerConfig
	topics map[string]string // the subscribed topics by their names without a namespace, which is how clients may return them
	ready  chan struct{}

	inline  delivery // for handlers that the reader calls itself
	workers sync.WaitGroup

	mu       sync.Mutex
	queue    chan *delivery // has room for all deliveries that the adapter can have open, so that the reader never waits
	isClosed bool
}

// delivery has the messages for one call of the handler, with the memory that they alias. It is reused.
type delivery struct {
	number   int32
	at       time.Duration
	frame    []byte
	messages []message          // may have more than the delivery needs
	batch    []*driver.Received // the argument of the handler; it points into messages
	replies  [][]byte           // for each message, or none; nil for a message that gets no reply
}

// message is one message of a delivery.
type message struct {
	driver.Received
	properties driver.PropertyList
}

var deliveries = sync.Pool{New: func() any { return new(delivery) }}

func (c *clients) startConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	cfg.Threads = max(1, cfg.Threads)
	spec := c.consumerSpec(&cfg)
	member := &consumer{
		jvm:    c.jvm,
		id:     spec.id,
		cfg:    cfg,
		topics: map[string]string{},
		ready:  make(chan struct{}),
		queue:  make(chan *delivery, maxPullBatch+cfg.Threads*maxReceiveBatch),
	}

	for _, topic := range cfg.Topics() {
		member.topics[driver.BareName(topic)] = topic
	}
	for range cfg.Threads {
		member.workers.Go(member.handleQueue)
	}

	c.jvm.consumers.add(member.id, member) // messages may arrive before the reply
	if _, err := c.jvm.call(ctx, frameStartConsumer, spec.encode); err != nil {
		member.stopHandling()
		return nil, err
	}
	return member, nil
}

func (c *clients) consumerSpec(cfg *driver.ConsumerConfig) clientSpec {
	spec := c.newSpec(cfg.Instance, cfg.Group, cfg.Topics())
	spec.kind = consumerKinds[cfg.Mode]
	spec.expression = cmp.Or(cfg.SQL, cfg.Tags, "*")
	spec.isSQL = cfg.SQL != ""
	spec.isBroadcast = cfg.Broadcast
	spec.together = cfg.Together
	spec.threads = cfg.Threads
	spec.batchSize = cfg.BatchSize()
	spec.receiveSize = receiveSize(cfg)
	spec.invisibleMillis = int(cmp.Or(cfg.Invisible, driver.DefaultInvisible).Milliseconds())
	spec.isHandledAtOnce = cfg.HandlesAtOnce
	spec.replies = cfg.Reply != nil

	switch isPush := cfg.Mode == driver.Push || cfg.Mode == driver.Orderly; {
	case !c.jvm.isGRPC():
		addRemotingSettings(spec.ofWorkload, cfg)
		if cfg.Batch > 1 {
			spec.ofUser = withoutByteLimit(spec.ofUser)
		}
	case isPush:
		spec.ofWorkload["consumptionThreadCount"] = strconv.Itoa(cfg.Threads)
	default:
		spec.ofWorkload["awaitDuration"] = driver.PollTime.String() // it has no default
	}
	return spec
}

// receiveSize returns how many messages a pop, or a receive over gRPC, asks for.
func receiveSize(cfg *driver.ConsumerConfig) int {
	return min(cfg.PullSize(maxReceiveBatch), maxReceiveBatch)
}

// withoutByteLimit returns the user's settings with a default that leaves it to the brokers to limit the bytes of a pull, as
// the other drivers do. It cannot be a setting of the workload, because only the push consumer of 5.x has it.
func withoutByteLimit(ofUser map[string]string) map[string]string {
	settings := map[string]string{pullBytesSetting: strconv.Itoa(math.MaxInt32)}
	maps.Copy(settings, ofUser)
	return settings
}

func addRemotingSettings(settings map[string]string, cfg *driver.ConsumerConfig) {
	settings["consumeFromWhere"] = "CONSUME_FROM_FIRST_OFFSET"
	if cfg.FromLast {
		settings["consumeFromWhere"] = "CONSUME_FROM_LAST_OFFSET"
	}
	if cfg.Broadcast {
		settings["messageModel"] = "BROADCASTING"
	}
	if cfg.PullBatch > 0 || cfg.Batch > 1 {
		settings[pullSizeSetting] = strconv.Itoa(cfg.PullSize(defaultPullBatch))
	}
	if cfg.Mode == driver.Pull {
		return
	}

	settings["consumeMessageBatchMaxSize"] = strconv.Itoa(cfg.BatchSize())
	settings["consumeThreadMin"] = strconv.Itoa(cfg.Threads)
	settings["consumeThreadMax"] = strconv.Itoa(cfg.Threads)
	if cfg.MaxReconsume > 0 {
		settings["maxReconsumeTimes"] = strconv.Itoa(cfg.MaxReconsume)
	}

	if cfg.Mode == driver.Pop {
		settings["clientRebalance"] = "false"
		settings[popSizeSetting] = strconv.Itoa(receiveSize(cfg))
		settings["popInvisibleTime"] = strconv.FormatInt(cmp.Or(cfg.Invisible, driver.DefaultInvisible).Milliseconds(), 10)
	}
}

// handleDelivery handles a delivery, or queues it for a worker. It returns false if the consumer is closed.
func (c *consumer) handleDelivery(number int32, fields *decoder) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.isClosed:
		return false
	case c.cfg.HandlesAtOnce: // this also keeps the order of the messages, for which the listener has not waited
		c.decode(&c.inline, number, fields.rest)
		c.callHandler(&c.inline)
	default:
		d := deliveries.Get().(*delivery)
		d.frame = append(d.frame[:0], fields.rest...)
		c.decode(d, number, d.frame)
		c.queue <- d
	}
	return true
}

// decode reads the fields that Listener.deliver writes after the number.
func (c *consumer) decode(d *delivery, number int32, frame []byte) {
	fields := decoder{frame}
	d.number = number
	d.at = c.jvm.timeOf(fields.getLong())

	count := int(fields.getInt())
	for len(d.messages) < count {
		d.messages = append(d.messages, message{})
	}

	d.batch = d.batch[:0]
	for i := range count {
		c.decodeMessage(&d.messages[i], &fields)
		d.batch = append(d.batch, &d.messages[i].Received)
	}
}

func (c *consumer) decodeMessage(m *message, fields *decoder) {
	m.Received = driver.Received{
		Topic:      fields.getString(),
		Broker:     fields.getString(),
		Queue:      fields.getInt(),
		Offset:     fields.getLong(),
		Properties: &m.properties,
	}

	if storedMillis := fields.getLong(); storedMillis != 0 {
		m.Stored = time.UnixMilli(storedMillis)
	}
	m.Attempt = int(fields.getInt())
	m.Flag = fields.getInt()

	m.properties = m.properties[:0]
	for range fields.getInt() {
		name := fields.getString()
		m.addProperty(name, fields.getString())
	}
	m.Body = fields.getBytes()

	if topic, isSubscribed := c.topics[driver.BareName(m.Topic)]; isSubscribed {
		m.Topic = topic
	} else if c.jvm.isGRPC() {
		m.Topic = grpcapi.ReceivedTopic(c.cfg.Topic, m.Topic)
	}
}

func (m *message) addProperty(name, value string) {
	m.properties = append(m.properties, driver.Property{Name: name, Value: value})

	switch name {
	case protocol.PropTags:
		m.Tag = value
	case protocol.PropKeys:
		m.Key = value
	case protocol.PropUniqKey:
		m.MessageID = value
	case protocol.PropShardingKey:
		m.MessageGroup = value
	case protocol.PropPriority:
		m.Priority = rocketmq.ParsePriority(value)
	case driver.IdentityProperty:
		m.Identity = value
	case protocol.PropRetryTopic: // the client has already replaced the retry topic by this one
		m.Retry = true
		m.Topic = value
	case protocol.PropPopCK:
		broker, queue, isRetry := grpcapi.ParseHandle(value)
		m.Broker = broker
		m.Queue = queue
		m.Retry = m.Retry || isRetry
	}
}

func (c *consumer) handleQueue() {
	for d := range c.queue {
		c.callHandler(d)
		deliveries.Put(d)
	}
}

func (c *consumer) callHandler(d *delivery) {
	age := max(0, c.jvm.now()-d.at)
	for _, r := range d.batch {
		r.Age = age
	}

	switch err := c.cfg.CallHandler(d.batch); {
	case errors.Is(err, driver.ErrDeclined):
		c.jvm.sendVerdict(c.id, d.number, verdictDeclined, nil)
	case err != nil:
		c.jvm.sendVerdict(c.id, d.number, verdictFailed, nil)
	default:
		c.jvm.sendVerdict(c.id, d.number, verdictConsumed, c.makeReplies(d))
	}
}

// makeReplies returns the replies to the messages of a delivery, or none if the member does not reply.
func (c *consumer) makeReplies(d *delivery) [][]byte {
	if c.cfg.Reply == nil {
		return nil
	}

	d.replies = d.replies[:0]
	for _, r := range d.batch {
		d.replies = append(d.replies, c.cfg.Reply(r))
	}
	return d.replies
}

// sendVerdict puts the fields that Listener.acceptVerdict reads. For replies, see delivery.
func (j *jvm) sendVerdict(consumer, number int32, v verdict, replies [][]byte) {
	if number == unawaited {
		return
	}

	j.write(frameVerdict, true, func(e *encoder) {
		e.putInt(int(consumer))
		e.putInt(int(number))
		e.putInt(int(v))

		e.putInt(len(replies))
		for _, reply := range replies {
			e.putBool(reply != nil)
			e.putBytes(reply)
		}
	})
}

// Ready implements driver.Consumer.
func (c *consumer) Ready() <-chan struct{} { return c.ready }

// Close implements driver.Consumer. As in an application, the remoting client does not wait for its listeners unless
// awaitTerminationMillisWhenShutdown is set, so the messages that are being processed are delivered again.
func (c *consumer) Close(ctx context.Context) error {
	err := c.jvm.closeClient(ctx, c.id)
	c.stopHandling()

	if c.jvm.isGRPC() && ctx.Err() != nil {
		return nil //nolint:nilerr // the client only waits for its long polls, and has no offsets to commit
	}
	return err
}

// Crash implements driver.Crasher.
func (c *consumer) Crash(ctx context.Context) error {
	_, err := c.jvm.call(ctx, frameCrash, func(e *encoder) { e.putInt(int(c.id)) })
	return err
}

// stopHandling returns when the handler will not be called again.
func (c *consumer) stopHandling() {
	c.mu.Lock()
	c.isClosed = true
	close(c.queue)
	c.mu.Unlock()

	c.workers.Wait()
	c.jvm.consumers.remove(c.id)
}
