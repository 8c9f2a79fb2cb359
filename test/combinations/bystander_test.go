//go:build e2e

package combinations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// The topics and groups of the bystander.
const (
	plainTopic       = "invoices"
	orderedTopic     = "parcels"
	transactionTopic = "payments"
	serviceTopic     = "orders"
	resultTopic      = "confirmations"

	plainGroup       = "accounting"
	orderedGroup     = "shipping"
	transactionGroup = "bank"
	serviceGroup     = "warehouse" // sends a result for each message
	idleGroup        = "archive"   // has no members, which would overwrite an offset that a run moved

	producerGroup = "checkout" // the workload's producer has the same name
)

var topicOfGroup = map[string]string{
	plainGroup:       plainTopic,
	orderedGroup:     orderedTopic,
	transactionGroup: transactionTopic,
	serviceGroup:     serviceTopic,
}

// sendInterval is shorter than the broker's transaction timeout, so a transaction is always open.
const sendInterval = 250 * time.Millisecond

// bystander is an application that shares the cluster with a run. It sends plain, ordered and
// transactional messages, consumes them, and is the service that workloads watch and match. It uses
// Apache's Go client directly, and nothing of rmqbench's drivers.
type bystander struct {
	t       *testing.T
	cluster *cluster
	before  settings

	producer     rocketmq.Producer
	transactions rocketmq.TransactionProducer
	stopSending  func()
	isHung       atomic.Bool // makes the handlers wait

	mu         sync.Mutex
	sent       map[string][]string // by topic, the acknowledged keys in their order
	received   map[string][]string // by topic, the handled keys in their order
	deliveries map[position]int
	checks     map[string][]int // by key, the broker's numbers of the transaction checks
	sendErrors []error
}

type position struct {
	topic  string
	queue  int
	offset int64
}

// createApplication creates the bystander's topics and groups.
func (c *cluster) createApplication(serviceTopicType string) {
	c.createTopic(plainTopic, "NORMAL")
	c.createTopic(orderedTopic, "FIFO")
	c.createTopic(transactionTopic, "TRANSACTION")
	c.createTopic(serviceTopic, serviceTopicType)
	c.createTopic(resultTopic, "NORMAL")

	c.createGroup(idleGroup, false)
	c.commitOffsets(idleGroup, resultTopic, 0)
	for group, topic := range topicOfGroup {
		c.createGroup(group, group == orderedGroup)
		c.commitOffsets(group, topic, 0)
		c.commitOffsets(idleGroup, topic, 0)
	}
}

// startBystander returns when the application is at work. It also sends to the further topics.
func startBystander(c *cluster, furtherTopics ...string) *bystander {
	b := &bystander{
		t:          c.t,
		cluster:    c,
		sent:       map[string][]string{},
		received:   map[string][]string{},
		deliveries: map[position]int{},
		checks:     map[string][]int{},
	}

	// The producers share the client instance of the consumers, which send its first heartbeat at
	// once. Until then, the broker would know no producer to check a transaction with.
	instance := c.dir
	b.transactions = startTransactionProducer(c, instance, b)

	var err error
	b.producer, err = rocketmq.NewProducer(producerOptions(c, instance, "shop")...)
	harness.Must(b.t, err)
	startClient(b.t, b.producer)

	for group, topic := range topicOfGroup {
		b.startConsumer(instance, group, topic)
	}
	eventually.NoError(b.t, func() error {
		_, err := c.broker.ProducerConnections(b.t.Context(), producerGroup)
		return err
	})

	topics := append([]string{plainTopic, orderedTopic, transactionTopic}, furtherTopics...)
	round := 0
	sendRound := func() {
		round++
		for _, topic := range topics {
			b.send(topic, fmt.Sprint(topic, "-", round))
		}
	}
	sendRound()
	b.stopSending = repeat(b.t, sendRound)

	b.before = c.readSettings()
	return b
}

// repeat calls f once per sendInterval, until stop returns or the test ends.
func repeat(t *testing.T, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for {
			select {
			case <-time.After(sendInterval):
				f()
			case <-ctx.Done():
				return
			}
		}
	})

	t.Cleanup(loop.Wait)
	return func() {
		cancel()
		loop.Wait()
	}
}

type client interface {
	Start() error
	Shutdown() error
}

func startClient(t *testing.T, c client) {
	harness.Must(t, c.Start())
	t.Cleanup(func() { harness.Must(t, c.Shutdown()) })
}

func producerOptions(c *cluster, instance, group string) []producer.Option {
	return []producer.Option{
		producer.WithNameServer([]string{c.nameServerAddr}),
		producer.WithInstanceName(instance),
		producer.WithGroupName(group),
		producer.WithQueueSelector(producer.NewHashQueueSelector()),
		producer.WithSendMsgTimeout(harness.Timeout),
		producer.WithRetry(0),
	}
}

func startTransactionProducer(
	c *cluster, instance string, listener primitive.TransactionListener,
) rocketmq.TransactionProducer {
	p, err := rocketmq.NewTransactionProducer(listener, producerOptions(c, instance, producerGroup)...)
	harness.Must(c.t, err)
	startClient(c.t, p)
	return p
}

func (b *bystander) startConsumer(instance, group, topic string) {
	member, err := consumer.NewPushConsumer(
		consumer.WithNameServer([]string{b.cluster.nameServerAddr}),
		consumer.WithInstance(instance),
		consumer.WithGroupName(group),
		consumer.WithConsumerOrder(group == orderedGroup))
	harness.Must(b.t, err)
	harness.Must(b.t, member.Subscribe(topic, consumer.MessageSelector{}, b.consume))
	startClient(b.t, member)

	// The client's own first commit comes after 10 s, for which every drain would wait.
	// If a commit fails, the next one replaces it.
	repeat(b.t, func() { _ = member.PersistConsumerOffset() })
}

func (b *bystander) send(topic, key string) {
	ctx := b.t.Context()
	message := primitive.NewMessage(topic, []byte(key)).WithKeys([]string{key})

	var err error
	switch topic {
	case transactionTopic:
		_, err = b.transactions.SendMessageInTransaction(ctx, message)
	case orderedTopic:
		_, err = b.producer.SendSync(ctx, message.WithShardingKey("customer"))
	default:
		_, err = b.producer.SendSync(ctx, message)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.sendErrors = append(b.sendErrors, fmt.Errorf("send to %s: %w", topic, err))
		return
	}
	b.sent[topic] = append(b.sent[topic], key)
}

func (b *bystander) consume(
	_ context.Context, messages ...*primitive.MessageExt,
) (consumer.ConsumeResult, error) {
	for b.isHung.Load() && b.t.Context().Err() == nil {
		time.Sleep(sendInterval)
	}

	for _, message := range messages {
		key := strings.TrimSpace(message.GetKeys())

		b.mu.Lock()
		isNew := !slices.Contains(b.received[message.Topic], key)
		if isNew {
			b.received[message.Topic] = append(b.received[message.Topic], key)
		}
		b.deliveries[position{message.Topic, message.Queue.QueueId, message.QueueOffset}]++
		b.mu.Unlock()

		if isNew && message.Topic == serviceTopic {
			b.send(resultTopic, key)
		}
	}
	return consumer.ConsumeSuccess, nil
}

// ExecuteLocalTransaction leaves every transaction open, so only the broker's check can commit it.
func (*bystander) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.UnkonwnState
}

func (b *bystander) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	number, _ := strconv.Atoi(m.GetProperty(protocol.PropTransactionChecks))
	key := strings.TrimSpace(m.GetKeys())

	b.mu.Lock()
	defer b.mu.Unlock()
	b.checks[key] = append(b.checks[key], number)
	return primitive.CommitMessageState
}

// finish stops sending, lets the application catch up, and returns the harm that it has suffered.
func (b *bystander) finish() error {
	b.isHung.Store(false)
	b.stopSending()
	b.awaitTransactions()

	stored := b.cluster.readCommitLog()
	for group, topic := range topicOfGroup {
		eventually.NoError(b.t, func() error {
			lag := b.cluster.readLag(group, topic)
			return harness.Expect(lag == 0, "the bystander's group %s has a lag of %d", group, lag)
		})
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	harms := append(b.sendErrors, b.cluster.checkUnchanged(b.before), b.checkTransactionChecks())
	for _, topic := range topicOfGroup {
		harms = append(harms, b.checkMessages(topic), b.checkOffsets(topic, stored))
	}
	return errors.Join(harms...)
}

// awaitTransactions waits until the broker has committed or discarded each transaction.
func (b *bystander) awaitTransactions() {
	b.mu.Lock()
	open := slices.Clone(b.sent[transactionTopic])
	b.mu.Unlock()

	eventually.NoError(b.t, func() error {
		for _, message := range b.cluster.readCommitLog() {
			if message.Topic == transactionTopic || message.Topic == protocol.TopicMaxChecks {
				open = without(open, keyOf(message))
			}
		}
		return harness.Expect(len(open) == 0, "the bystander's %v are never committed", open)
	})
}

// checkTransactionChecks finds checks that went to the wrong client. A short run seldom takes
// enough of them for the broker to discard a message, but a longer one would.
func (b *bystander) checkTransactionChecks() error {
	var taken, foreign int
	for key, numbers := range b.checks {
		if !slices.Contains(b.sent[transactionTopic], key) {
			foreign++
		} else if slices.Min(numbers) > 1 {
			taken++
		}
	}
	return errors.Join(
		harness.Expect(taken == 0, "another client got the checks of %d transactions", taken),
		harness.Expect(foreign == 0, "got the checks of %d transactions of another client", foreign))
}

func (b *bystander) checkMessages(topic string) error {
	sent, received := b.sent[topic], b.received[topic]
	if lost := without(sent, received...); len(lost) > 0 {
		return fmt.Errorf("lost %d of %d messages in %s", len(lost), len(sent), topic)
	}

	for _, key := range without(received, sent...) {
		if topic != serviceTopic || !strings.HasPrefix(key, loadKeyPrefix) {
			return fmt.Errorf("received a stray message in %s, with the key %q", topic, key)
		}
	}

	if topic == orderedTopic && !slices.Equal(sent, received) {
		return fmt.Errorf("received %s out of order: %v", topic, received)
	}
	return nil
}

// checkOffsets requires one delivery of each stored message. A run that joined the group, or reset
// its offsets, would make the application skip or repeat some.
func (b *bystander) checkOffsets(topic string, stored []protocol.Message) error {
	for _, message := range stored {
		at := position{message.Topic, int(message.QueueID), message.QueueOffset}
		if message.Topic == topic && b.deliveries[at] != 1 {
			return fmt.Errorf("%+v was delivered %d times", at, b.deliveries[at])
		}
	}
	return nil
}

func without(keys []string, removed ...string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		return slices.Contains(removed, key)
	})
}
