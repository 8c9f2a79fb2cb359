//go:build !race

package test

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

	"rmqbench/refbroker"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/clientgo"
	"rmqbench/workloads/driver/wire"
)

// These tests check that the driver client-go does what workloads ask of it, on both
// brokers. They do not run with the race detector, which finds races within that
// client.

// cgo is a target, and a driver for it.
type cgo struct {
	*clientgo.Driver
	admin  *wire.Admin
	client *remoting.Client
	broker string // address
	java   bool
}

// cgoNames counts topics, groups and instances. They need different names, because the
// client shares state between instances of the same name in a process.
var cgoNames atomic.Int64

// TestClientGoDriver tests each feature of the driver on refbroker.
func TestClientGoDriver(t *testing.T) {
	t.Parallel()
	c, err := refbroker.Start(t.Context(), refbroker.Config{Broker: secured(cgoSettings)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Stop() })
	cgoAll(t, newCgo(t, c.NameServer(), c.Brokers()[0].Addr, false))
}

func cgoAll(t *testing.T, g *cgo) {
	features := map[string]func(*testing.T, *cgo){
		"batches": cgoBatches, "delay level": cgoDelayLevel, "timer": cgoTimer, "transactions": cgoTransactions,
		"check after the producer": cgoCheckByAnother, "requests": cgoRequests, "orderly": cgoWithoutDuplicates(cgoOrderly),
		"broadcast": cgoBroadcast, "SQL": cgoSQL, "pull": cgoPull, "retry": cgoWithoutDuplicates(cgoRetry),
		"no queue left": cgoNoQueueLeft, "rewind": cgoRewind,
		"leaving push": cgoLeaving(driver.Push), "leaving pull": cgoLeaving(driver.Pull), "leaving orderly": cgoLeaving(driver.Orderly),
	}
	atOnce(t, 6, features, func(t *testing.T, feature func(*testing.T, *cgo)) { feature(t, g) })
}

// TestClientGoOffers checks which features the driver lacks.
func TestClientGoOffers(t *testing.T) {
	t.Parallel()
	missing := map[workloads.Feature]bool{workloads.PopMode: true}
	for _, f := range []workloads.Feature{
		workloads.Batches, workloads.DelayLevels, workloads.Timers, workloads.Transactions, workloads.Requests, workloads.OrderlyMode,
		workloads.Broadcasts, workloads.PullMode, workloads.PopMode, workloads.SQLFilters, workloads.Rewinds,
	} {
		if reason := clientgo.Capabilities.Unsupported(f); (reason != "") != missing[f] {
			t.Errorf("%s: missing is %v, because %q", f, missing[f], reason)
		}
	}
}

// cgoSettings let the broker filter by properties, ask about transactions soon,
// and tell consumers of a rewind instead of letting them run into it.
var cgoSettings = map[string]string{
	"enablePropertyFilter": "true", "transactionCheckMax": "1000",
	"transactionTimeOut": "1000", "transactionCheckInterval": "500", "transactionOpBatchInterval": "50",
	"useServerSideResetOffset": "false",
}

func newCgo(t *testing.T, names, broker string, java bool) *cgo {
	quiet := slog.New(slog.DiscardHandler)
	g := &cgo{broker: broker, java: java, client: asUser.Client()}
	var err error
	if g.Driver, err = clientgo.New(clientgo.Options{NameServers: []string{names}, Log: quiet, AccessKey: theUser.AccessKey, SecretKey: theUser.SecretKey}); err != nil {
		t.Fatal(err)
	}
	if g.admin, err = wire.NewAdmin(wire.Options{NameServers: []string{names}, Log: quiet, Access: asUser}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.client.Close(); _, _ = g.admin.Close(), g.Driver.Close() })
	g.await(t, "the broker to be known", func() bool { return g.admin.Ping(t.Context()) == nil })
	return g
}

func (g *cgo) name(kind string) string { return fmt.Sprintf("cgo-%s-%d", kind, cgoNames.Add(1)) }

// await asks again until something is so.
func (g *cgo) await(t *testing.T, what string, so func() bool) {
	t.Helper()
	tick, timeout := time.NewTicker(20*time.Millisecond), time.After(patience)
	defer tick.Stop()
	for !so() {
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatalf("waited %s for %s", patience, what)
		}
	}
}

func (g *cgo) topic(t *testing.T, queues int) string {
	t.Helper()
	topic := g.name("topic")
	g.create(t, topic, queues)
	return topic
}

func (g *cgo) create(t *testing.T, topic string, queues int) {
	t.Helper()
	retry(t, func() error {
		_, err := g.admin.CreateTopic(t.Context(), topic, queues)
		return err
	})
}

// group is a new group whose retry topic is there already: the client asks for
// new routes every 30 s only.
func (g *cgo) group(t *testing.T) string {
	t.Helper()
	group := g.name("group")
	g.create(t, "%RETRY%"+group, 1)
	return group
}

// cgoProducer is a producer and the results of its sends.
type cgoProducer struct {
	t *testing.T
	driver.Producer
	topic   string
	results chan cgoSent
}

type cgoSent struct {
	*driver.Message
	driver.Result
}

func (g *cgo) producer(t *testing.T, topic string, change ...func(*driver.ProducerConfig)) *cgoProducer {
	t.Helper()
	s := &cgoProducer{t: t, topic: topic, results: make(chan cgoSent, 1000)}
	cfg := driver.ProducerConfig{
		Group: "cgo-producers", Instance: g.name("producer"), Topic: topic, MaxInFlight: 8, Timeout: 30 * time.Second,
		Done: func(m *driver.Message, r driver.Result) { s.results <- cgoSent{m, r} },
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
func (s *cgoProducer) send(m *driver.Message) driver.Result {
	s.t.Helper()
	m.Topic = s.topic
	s.Send(m)
	select {
	case r := <-s.results:
		return r.Result
	case <-time.After(patience):
		s.t.Fatalf("the outcome of a send was not told")
	}
	return driver.Result{}
}

// acked sends one message that is to be acknowledged.
func (s *cgoProducer) acked(m *driver.Message) driver.Result {
	s.t.Helper()
	r := s.send(m)
	if r.Outcome != driver.Acked {
		s.t.Fatalf("send of %q: %s, code %d, %s", m.Body, r.Outcome, r.Code, r.Remark)
	}
	return r
}

// text sends each text as a message of its own to one queue, or to any for -1.
func (s *cgoProducer) text(queue int32, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		s.acked(&driver.Message{Body: []byte(text), Queue: queue})
	}
}

// cgoConsumer is a consumer and what it got.
type cgoConsumer struct {
	t *testing.T
	driver.Consumer
	got  chan driver.Received
	fail func(*driver.Received) error // what the handler returns
}

func (g *cgo) consumer(t *testing.T, topic, group string, change ...func(*driver.ConsumerConfig)) *cgoConsumer {
	t.Helper()
	return g.receiver(t, &cgoConsumer{got: make(chan driver.Received, 1000)}, topic, group, change...)
}

func (g *cgo) receiver(t *testing.T, r *cgoConsumer, topic, group string, change ...func(*driver.ConsumerConfig)) *cgoConsumer {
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

func (r *cgoConsumer) handle(m *driver.Received) error {
	kept := *m
	kept.Body = bytes.Clone(m.Body)
	r.got <- kept
	if r.fail == nil {
		return nil
	}
	return r.fail(m)
}

func (r *cgoConsumer) ready(within time.Duration) {
	r.t.Helper()
	select {
	case <-r.Ready():
	case <-time.After(within):
		r.t.Fatalf("the consumer is not ready within %s", within)
	}
}

func (r *cgoConsumer) next() driver.Received {
	r.t.Helper()
	select {
	case m := <-r.got:
		return m
	case <-time.After(patience):
		r.t.Fatalf("no message came within %s", patience)
	}
	return driver.Received{}
}

// texts waits for n messages and returns their texts, sorted.
func (r *cgoConsumer) texts(n int) (all []string) {
	r.t.Helper()
	for range n {
		all = append(all, string(r.next().Body))
	}
	slices.Sort(all)
	return all
}

// wants waits for messages with exactly these texts, in any order.
func (r *cgoConsumer) wants(texts ...string) {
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
