//go:build (e2e || java || soak) && !race

package drivers

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// These tests check that the driver client-go does what workloads ask of it, on both
// brokers. They do not run with the race detector, which finds races within that
// client.

// clientGoTarget is a cluster with the client-go driver on it.
type clientGoTarget struct {
	driver.Driver
	admin  *wire.Admin
	client *remoting.Client
	broker string // address
	java   bool
}

// clientGoNameSeq numbers topics, groups and instances. Their names must differ, because the client shares
// state between instances of the same name in a process.
var clientGoNameSeq atomic.Int64

// TestClientGoDriver tests each feature of the driver on refbroker.
func TestClientGoDriver(t *testing.T) {
	t.Parallel()
	c, err := refbroker.Start(t.Context(), refbroker.Config{Broker: withACL(clientGoSettings)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Stop() })
	runClientGoFeatures(t, newClientGoTarget(t, c.NameServer(), c.Brokers()[0].Addr, false))
}

func runClientGoFeatures(t *testing.T, g *clientGoTarget) {
	features := map[string]func(*testing.T, *clientGoTarget){
		"batches": clientGoBatches, "delay level": clientGoDelayLevel, "timer": clientGoTimer, "transactions": clientGoTransactions,
		"check after the producer": clientGoCheckByAnother, "requests": clientGoRequests, "orderly": withoutDuplicates(clientGoOrderly),
		"broadcast": clientGoBroadcast, "SQL": clientGoSQL, "pull": clientGoPull, "retry": withoutDuplicates(clientGoRetry),
		"no queue left": clientGoNoQueueLeft, "rewind": clientGoRewind,
		"leaving push": clientGoLeaving(driver.Push), "leaving pull": clientGoLeaving(driver.Pull),
		"leaving orderly": clientGoLeaving(driver.Orderly),
	}

	harness.RunConcurrently(t, 6, features, func(t *testing.T, feature func(*testing.T, *clientGoTarget)) { feature(t, g) })
}

// TestClientGoOffers checks which features the driver lacks.
func TestClientGoOffers(t *testing.T) {
	t.Parallel()

	capabilities, err := harness.Driver(t, "client-go").Describe(driver.Options{})
	harness.Must(t, err)

	missing := map[workloads.Feature]bool{workloads.PopMode: true}
	for _, f := range []workloads.Feature{
		workloads.Batches, workloads.DelayLevels, workloads.Timers, workloads.Transactions, workloads.Requests, workloads.OrderlyMode,
		workloads.Broadcasts, workloads.PullMode, workloads.PopMode, workloads.SQLFilters, workloads.Rewinds,
	} {
		if reason := capabilities.Unsupported(f).Text; (reason != "") != missing[f] {
			t.Errorf("%s: missing is %v, because %q", f, missing[f], reason)
		}
	}
}

// clientGoSettings enable property filters and early transaction checks, and make the broker notify consumers
// of an offset reset.
var clientGoSettings = map[string]string{
	"enablePropertyFilter": "true", "transactionCheckMax": "1000",
	"transactionTimeOut": "1000", "transactionCheckInterval": "500", "transactionOpBatchInterval": "50",
	"useServerSideResetOffset": "false",
}

func newClientGoTarget(t *testing.T, names, broker string, java bool) *clientGoTarget {
	quiet := slog.New(slog.DiscardHandler)
	g := &clientGoTarget{broker: broker, java: java, client: benchAccess.Client()}
	options := driver.Options{Addresses: []string{names}, Log: quiet, User: benchUser.AccessKey, Password: benchUser.SecretKey}

	var err error
	if g.Driver, err = harness.Driver(t, "client-go").New(options); err != nil {
		t.Fatal(err)
	}
	if g.admin, err = wire.NewAdmin(wire.Options{NameServers: []string{names}, Log: quiet, Access: benchAccess}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		g.client.Close()
		_ = g.admin.Close()
		_ = g.Driver.Close()
	})

	eventually.True(t, "the broker to be known", func() bool { return g.admin.Ping(t.Context()) == nil })
	return g
}

func (g *clientGoTarget) name(kind string) string {
	return fmt.Sprintf("cgo-%s-%d", kind, clientGoNameSeq.Add(1))
}

func (g *clientGoTarget) topic(t *testing.T, queues int) string {
	t.Helper()
	topic := g.name("topic")
	g.create(t, topic, queues)
	return topic
}

func (g *clientGoTarget) create(t *testing.T, topic string, queues int) {
	t.Helper()
	eventually.NoError(t, func() error {
		_, err := g.admin.CreateTopic(t.Context(), topic, queues, "")
		return err
	})
}

// group returns a new group whose retry topic already exists, because the client refreshes routes only every 30
// s.
func (g *clientGoTarget) group(t *testing.T) string {
	t.Helper()
	group := g.name("group")
	g.create(t, "%RETRY%"+group, 1)
	return group
}

// clientGoProducer is a producer and the results of its sends.
type clientGoProducer struct {
	t *testing.T
	driver.Producer
	topic   string
	results chan clientGoResult
}

type clientGoResult struct {
	*driver.Message
	driver.Result
}

func (g *clientGoTarget) producer(t *testing.T, topic string, change ...func(*driver.ProducerConfig)) *clientGoProducer {
	t.Helper()

	s := &clientGoProducer{t: t, topic: topic, results: make(chan clientGoResult, 1000)}
	cfg := driver.ProducerConfig{
		Group: "cgo-producers", Instance: g.name("producer"), Topic: topic, MaxInFlight: 8, Timeout: 30 * time.Second,
		Done: func(m *driver.Message, r driver.Result) { s.results <- clientGoResult{m, r} },
	}
	for _, f := range change {
		f(&cfg)
	}

	var err error
	if s.Producer, err = g.NewProducer(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s
}

// send sends one message and returns the result.
func (s *clientGoProducer) send(m *driver.Message) driver.Result {
	s.t.Helper()
	m.Topic = s.topic
	s.Send(m)

	select {
	case r := <-s.results:
		return r.Result
	case <-time.After(harness.Timeout):
		s.t.Fatalf("the outcome of a send was not told")
	}

	return driver.Result{}
}

// acked sends one message that must be acknowledged.
func (s *clientGoProducer) acked(m *driver.Message) driver.Result {
	s.t.Helper()
	r := s.send(m)
	if r.Outcome != driver.Acked {
		s.t.Fatalf("send of %q: %s, code %d, %s", m.Body, r.Outcome, r.Code, r.Remark)
	}
	return r
}

// text sends each text as a message of its own to one queue, or to any for -1.
func (s *clientGoProducer) text(queue int32, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		s.acked(&driver.Message{Body: []byte(text), Queue: queue})
	}
}

// clientGoConsumer is a consumer and what it got.
type clientGoConsumer struct {
	t *testing.T
	driver.Consumer
	got  chan driver.Received
	fail func(*driver.Received) error // what the handler returns
}

func (g *clientGoTarget) consumer(t *testing.T, topic, group string, change ...func(*driver.ConsumerConfig)) *clientGoConsumer {
	t.Helper()
	return g.receiver(t, &clientGoConsumer{got: make(chan driver.Received, 1000)}, topic, group, change...)
}

func (g *clientGoTarget) receiver(
	t *testing.T, r *clientGoConsumer, topic, group string, change ...func(*driver.ConsumerConfig),
) *clientGoConsumer {
	t.Helper()

	r.t = t
	cfg := driver.ConsumerConfig{Group: group, Instance: g.name("consumer"), Topic: topic, Threads: 4, Handle: r.handle}
	for _, f := range change {
		f(&cfg)
	}

	var err error
	if r.Consumer, err = g.NewConsumer(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close(context.Background()) })
	return r
}

func (r *clientGoConsumer) handle(m *driver.Received) error {
	kept := *m
	kept.Body = bytes.Clone(m.Body)
	r.got <- kept
	if r.fail == nil {
		return nil
	}
	return r.fail(m)
}

func (r *clientGoConsumer) ready(within time.Duration) {
	r.t.Helper()
	select {
	case <-r.Ready():
	case <-time.After(within):
		r.t.Fatalf("the consumer is not ready within %s", within)
	}
}

func (r *clientGoConsumer) next() driver.Received {
	r.t.Helper()
	select {
	case m := <-r.got:
		return m
	case <-time.After(harness.Timeout):
		r.t.Fatalf("no message came within %s", harness.Timeout)
	}
	return driver.Received{}
}

// texts waits for n messages and returns their texts, sorted.
func (r *clientGoConsumer) texts(n int) (all []string) {
	r.t.Helper()
	for range n {
		all = append(all, string(r.next().Body))
	}
	slices.Sort(all)
	return all
}

// wants waits for messages with exactly these texts, in any order.
func (r *clientGoConsumer) wants(texts ...string) {
	r.t.Helper()
	slices.Sort(texts)
	if d := cmp.Diff(texts, r.texts(len(texts))); d != "" {
		r.t.Errorf("messages (-want +got):\n%s", d)
	}

	select {
	case m := <-r.got:
		r.t.Errorf("one more: %q of queue %d, attempt %d", m.Body, m.Queue, m.Attempt)
	default:
	}
}
