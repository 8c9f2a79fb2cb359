//go:build e2e || java || soak

package pairs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const (
	brokerName    = "broker-a"
	topic         = "orders"
	queues        = 2
	producerGroup = "shop"
	consumerGroup = "billing"

	typeNormal      = "NORMAL"
	typeDelay       = "DELAY"
	typeTransaction = "TRANSACTION"
)

// cell is one attempt to run a kind under a condition: a cluster, its topic and group, and a
// producer. Its methods are for the goroutine of the test, unless they say otherwise.
type cell struct {
	condition
	t      *testing.T
	ctx    context.Context
	client client
	kind   kind
	// delay is the duration of everything that makes a message wait in the broker: all delay
	// levels, timers, the age at which a transaction is checked, and the invisible time.
	delay time.Duration

	dir      string
	cluster  *refbroker.Cluster
	log      clusterLog
	admin    *remoting.Client
	master   string // address of the current master
	producer producer
	cleanups []func()

	firstAck  time.Time // when the first message was known to be stored
	oldMaster string    // address of the master that was killed
	killedAt  time.Time

	mu         sync.Mutex
	deliveries []delivery
}

func newCell(t *testing.T, client client, k kind, cond condition, delay time.Duration) *cell {
	ctx, cancel := context.WithTimeout(t.Context(), timeout+3*delay)
	c := &cell{condition: cond, t: t, ctx: ctx, client: client, kind: k, delay: delay, dir: t.TempDir()}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of the cluster:\n%s", c.log.String())
		}
		c.stop()
	})

	c.cleanups = append(c.cleanups, cancel)
	c.startCluster()
	c.createUsers()
	c.createTopicAndGroup()
	c.producer = c.newProducer(publisher)
	return c
}

// stop stops the clients and then the cluster.
func (c *cell) stop() {
	for _, cleanup := range slices.Backward(c.cleanups) {
		cleanup()
	}
	c.cleanups = nil
}

func (c *cell) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// await polls until check returns nil.
func (c *cell) await(what string, check func() error) {
	c.t.Helper()
	for err := check(); err != nil; err = check() {
		select {
		case <-c.ctx.Done():
			c.t.Fatalf("timeout while waiting until %s: %v", what, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func (c *cell) startCluster() {
	cfg := refbroker.Config{
		Dir: c.dir, Log: slog.New(&c.log), NameServer: map[string]string{},
		Broker: map[string]string{
			"autoCreateTopicEnable": "false", "autoCreateSubscriptionGroup": "false", "mappedFileSizeCommitLog": "1048576",
			"mappedFileSizeTimerLog": "1048576", "timerPrecisionMs": "200",
			"messageDelayLevel":  strings.TrimSpace(strings.Repeat(fmt.Sprintf("%ds ", c.delay/time.Second), 18)),
			"transactionTimeOut": millis(c.delay), "transactionCheckInterval": millis(c.delay / 2), "transactionCheckMax": "1000",
			"defaultMessageRequestMode": "POP", "reviveInterval": "200", "reviveQueueNum": "1",
		},
	}

	c.configure(&cfg)
	var err error
	c.cluster, err = refbroker.Start(c.ctx, cfg)
	c.must(err)
	c.admin = c.endpoint(operator).dial()
	c.cleanups = append(c.cleanups, func() {
		c.admin.Close()
		if err := c.cluster.Stop(); err != nil {
			c.t.Error(err)
		}
	})

	master, err := c.cluster.Master(c.ctx, brokerName)
	c.must(err)
	c.master = master.Addr
}

// command makes a request from keys and values.
func command(code protocol.RequestCode, body []byte, fields ...string) *protocol.Command {
	cmd := &protocol.Command{Code: code, Body: body}
	for pair := range slices.Chunk(fields, 2) {
		cmd.Fields.Set(pair[0], pair[1])
	}
	return cmd
}

// invoke sends a request. A response other than success is a *protocol.ResponseError.
func (c *cell) invoke(from *remoting.Client, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	resp, err := from.Invoke(c.ctx, addr, cmd)
	if err == nil && resp.Status != protocol.RespSuccess {
		err = &protocol.ResponseError{Code: resp.Status, Remark: resp.Remark}
	}
	if err != nil {
		return nil, fmt.Errorf("%s to %s: %w", cmd.Code.Name(), addr, err)
	}
	return resp, nil
}

// operate sends a request as the operator, and fails the test unless it succeeds.
func (c *cell) operate(addr string, cmd *protocol.Command) *protocol.Command {
	c.t.Helper()
	resp, err := c.invoke(c.admin, addr, cmd)
	c.must(err)
	return resp
}

func (c *cell) awaitSuccess(what, addr string, cmd *protocol.Command) {
	c.t.Helper()
	c.await(what, func() error {
		_, err := c.invoke(c.admin, addr, cmd)
		return err
	})
}

// createTopicAndGroup returns when the name server and all replicas know the topics and the group.
func (c *cell) createTopicAndGroup() {
	group := protocol.NewSubscriptionGroupConfig(consumerGroup)
	c.operate(c.master, command(protocol.CodeUpdateAndCreateSubscriptionGroup, protocol.Marshal(&group)))

	for _, created := range []struct {
		name, attributes string
		queues           int
	}{{topic, "+message.type=" + c.kind.topicType, queues}, {protocol.PrefixRetry + consumerGroup, "", 1}} {
		n := strconv.Itoa(created.queues)
		c.operate(c.master, command(protocol.CodeUpdateAndCreateTopic, nil, "topic", created.name, "attributes", created.attributes,
			"defaultTopic", protocol.TopicAutoCreate, "readQueueNums", n, "writeQueueNums", n, "perm", "6", "topicFilterType",
			"SINGLE_TAG", "order", "false"))
		c.awaitSuccess("the topic has a route", c.cluster.NameServer(),
			command(protocol.CodeGetRouteInfoByTopic, nil, "topic", created.name))

		for _, b := range c.cluster.Brokers() {
			c.awaitSuccess("each replica has the topic", b.Addr, command(protocol.CodeGetTopicConfig, nil, "topic", created.name))
		}
	}

	for _, b := range c.cluster.Brokers() {
		c.awaitSuccess("each replica has the group", b.Addr,
			command(protocol.CodeGetSubscriptionGroupConfig, nil, "group", consumerGroup))
	}
}

func (c *cell) newProducer(user string) producer {
	c.t.Helper()
	p, err := c.client.newProducer(c.ctx, c.endpoint(user), producerOptions{Topic: topic, Group: producerGroup})
	c.must(err)
	c.cleanups = append(c.cleanups, p.stop)
	return p
}

// sent is a message that the broker has acknowledged.
type sent struct {
	sendResult
	at time.Time // just before it was sent, rounded down to the milliseconds in which brokers count
}

// send sends a message. After a failover it retries until the client has found the new master.
// That stores nothing twice, because the old master is dead by then.
func (c *cell) send(m message) sent {
	c.t.Helper()
	var s sent
	c.await("the message is acknowledged", func() (err error) {
		s.at = time.Now().Truncate(time.Millisecond)
		s.sendResult, err = c.producer.send(c.ctx, m)
		if c.oldMaster == "" {
			c.must(err)
		}
		return err
	})

	c.acknowledged()
	return s
}

func (c *cell) acknowledged() {
	if c.firstAck.IsZero() {
		c.firstAck = time.Now()
	}
}

// consume starts a consumer, and records its deliveries. handle may be nil: all succeed.
func (c *cell) consume(o consumerOptions, handle func(delivery) bool) {
	c.t.Helper()
	o.Topic = topic
	o.Group = consumerGroup

	stop, err := c.client.newConsumer(c.ctx, c.endpoint(subscriber), o, func(d delivery) bool {
		c.mu.Lock()
		d.at = time.Now()
		c.deliveries = append(c.deliveries, d)
		c.mu.Unlock()
		return handle == nil || handle(d)
	})

	c.must(err)
	c.cleanups = append(c.cleanups, stop)
}

// delivered returns the deliveries so far, in the order in which the handler was called.
func (c *cell) delivered() []delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.deliveries)
}

// awaitDelivery returns the first delivery of a body that follows at least so many attempts.
func (c *cell) awaitDelivery(body string, attempts int) (found delivery) {
	c.t.Helper()
	c.await(fmt.Sprintf("%q is delivered after %d attempts", body, attempts), func() error {
		all := c.delivered()
		i := slices.IndexFunc(all, func(d delivery) bool { return d.Body == body && d.Attempt >= attempts })
		if i < 0 {
			return fmt.Errorf("delivered: %v", labels(all))
		}
		found = all[i]
		return nil
	})
	return found
}

// labels returns the bodies of deliveries, with "#1" for a first redelivery and so on.
func labels(deliveries []delivery) []string {
	var all []string
	for _, d := range deliveries {
		if d.Attempt > 0 {
			d.Body += "#" + strconv.Itoa(d.Attempt)
		}
		all = append(all, d.Body)
	}
	return all
}

// checkDelivered returns an error unless the deliveries so far have exactly these labels, in
// any order, and the topic holds exactly stored messages, so that no others can follow.
func (c *cell) checkDelivered(stored int64, want ...string) error {
	got := labels(c.delivered())
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		return fmt.Errorf("delivered %v, want %v", got, want)
	}
	if n := c.stored(); n != stored {
		return fmt.Errorf("the topic holds %d messages, want %d", n, stored)
	}
	return nil
}

// stored returns the number of messages in the topic on the current master.
func (c *cell) stored() (n int64) {
	for queue := range queues {
		resp := c.operate(c.master, command(protocol.CodeGetMaxOffset, nil, "topic", topic, "queueId", strconv.Itoa(queue)))
		var h protocol.OffsetResponseHeader
		c.must(h.Decode(resp.Fields))
		n += h.Offset
	}
	return n
}

// awaitCommitted waits until every replica has an offset of the group for queue 0. A slave takes an
// offset only when it has the master's log up to that moment.
func (c *cell) awaitCommitted(offset int64) {
	c.t.Helper()

	for _, b := range c.cluster.Brokers() {
		c.await("each replica has the consumer offset", func() error {
			resp, err := c.invoke(c.admin, b.Addr, command(protocol.CodeQueryConsumerOffset, nil,
				"consumerGroup", consumerGroup, "topic", topic, "queueId", "0", "setZeroIfNotFound", "false"))
			if err != nil {
				return err
			}

			var h protocol.OffsetResponseHeader
			if h.Decode(resp.Fields) != nil || h.Offset < offset {
				return errors.New("the offset is too low")
			}
			return nil
		})
	}
}

// clusterLog is a slog.Handler that keeps the log of a cluster, from level Info.
type clusterLog struct {
	mu      sync.Mutex
	records []slog.Record
}

func (*clusterLog) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (l *clusterLog) WithAttrs([]slog.Attr) slog.Handler         { return l }
func (l *clusterLog) WithGroup(string) slog.Handler              { return l }

func (l *clusterLog) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, r.Clone())
	return nil
}

func (l *clusterLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var text strings.Builder
	h := slog.NewTextHandler(&text, nil)
	for _, r := range l.records {
		_ = h.Handle(context.Background(), r) // a strings.Builder does not fail
	}
	return text.String()
}

// denials returns the reasons for which access control has denied requests.
func (l *clusterLog) denials() (reasons []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, r := range l.records {
		for a := range r.Attrs {
			if r.Message == "request rejected" && a.Key == "reason" {
				reasons = append(reasons, a.Value.String())
			}
		}
	}

	return reasons
}
