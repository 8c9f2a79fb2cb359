//go:build e2e || java || soak

package drivers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// wireSettings shorten the broker's delays: 1 s for every delay level but level 2, a timer precision of 100 ms,
// and early transaction checks. Sends are not rejected because the machine is busy.
var wireSettings = map[string]string{
	"enablePropertyFilter": "true", "messageDelayLevel": "1s 2s" + strings.Repeat(" 1s", 16), "timerPrecisionMs": "100",
	"transactionTimeOut": "1000", "transactionCheckInterval": "1000", "transactionOpBatchInterval": "100",
	"waitTimeMillsInSendQueue": "10000",
}

// benchUser is the only user of the target clusters. The drivers under test sign with it.
var (
	benchUser   = protocol.Credentials{AccessKey: "bench", SecretKey: "hush"}
	benchAccess = wire.Access{Credentials: &benchUser}
)

// withACL adds to settings the access control that knows only benchUser.
func withACL(settings map[string]string) map[string]string {
	return harness.WithACL(settings, benchUser.AccessKey, benchUser.SecretKey)
}

// wireTarget is a cluster with the wire driver on it.
type wireTarget struct {
	*testing.T
	java        bool
	nameServers []string
	admin       *wire.Admin
	client      *wire.Driver
}

// wireFeatures lists the driver's features. Each test has its own topics and groups.
var wireFeatures = map[string]func(*wireTarget){
	"positions": (*wireTarget).positions, "rewind offline": (*wireTarget).rewindOffline, "clock": (*wireTarget).clock,
	"group settings": (*wireTarget).groupSettings, "held messages": (*wireTarget).heldMessages,
}

// TestWireDriver runs everything that the wire driver can do against refbroker.
func TestWireDriver(t *testing.T) {
	t.Parallel()
	c, err := refbroker.Start(t.Context(), refbroker.Config{Broker: withACL(wireSettings)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Stop() })
	runWireFeatures(t, false, []string{c.NameServer()})
}

func runWireFeatures(t *testing.T, java bool, names []string) {
	harness.RunConcurrently(t, 6, wireFeatures, func(t *testing.T, feature func(*wireTarget)) {
		w := &wireTarget{T: t, java: java, nameServers: names}
		opts := wire.Options{NameServers: names, Access: benchAccess}
		var err error
		if w.admin, err = wire.NewAdmin(opts); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.admin.Close() })
		if w.client, err = wire.New(opts); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.client.Close() })
		feature(w)
	})
}

// name returns a name for topics and groups of this test.
func (w *wireTarget) name(what string) string {
	_, feature, _ := strings.Cut(w.Name(), "/")
	return strings.ReplaceAll(feature, "_", "-") + "-" + what
}

// setUp creates a topic and a group.
func (w *wireTarget) setUp(queues int, g driver.GroupConfig) (topic, group string) {
	w.Helper()
	topic = w.name("topic")
	group = w.name("group")
	g.Name = group

	eventually.NoError(w.T, func() error { // Java's broker may not have registered yet
		_, err := w.admin.CreateTopic(w.Context(), topic, queues, "")
		return err
	})

	eventually.NoError(w.T, func() error {
		_, err := w.admin.CreateGroup(w.Context(), g)
		return err
	})
	return topic, group
}

// pollPause sleeps between two polls.
func pollPause() { time.Sleep(20 * time.Millisecond) }

// wireSent is a message with its result.
type wireSent struct {
	*driver.Message
	driver.Result
	at time.Time
}

// wireProducer sends one message after the other.
type wireProducer struct {
	*wireTarget
	driver.Producer
	done chan wireSent
}

func (w *wireTarget) producer(topic string, change func(*driver.ProducerConfig)) *wireProducer {
	w.Helper()
	p := &wireProducer{wireTarget: w, done: make(chan wireSent, 1000)}
	cfg := driver.ProducerConfig{
		Group: w.name("producers"), Instance: w.name("producer"), Topic: topic, MaxInFlight: 100, Timeout: harness.Timeout,
		Done: func(m *driver.Message, r driver.Result) { p.done <- wireSent{m, r, time.Now()} },
	}
	if change != nil {
		change(&cfg)
	}

	var err error
	if p.Producer, err = w.client.NewProducer(w.Context(), cfg); err != nil {
		w.Fatal(err)
	}

	w.Cleanup(func() { w.close(p.Producer) })
	return p
}

func (w *wireTarget) close(c interface{ Close(context.Context) error }) {
	w.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	defer cancel()
	if err := c.Close(ctx); err != nil {
		w.Error(err)
	}
}

// finish waits for the outcome of the oldest send.
func (p *wireProducer) finish() wireSent {
	p.Helper()
	select {
	case s := <-p.done:
		return s
	case <-time.After(harness.Timeout):
		p.Fatal("a send has no outcome")
		panic("not reached")
	}
}

// send sends m and fails the test unless the broker acknowledges it.
func (p *wireProducer) send(m *driver.Message) wireSent {
	p.Helper()
	m.Called = time.Now()
	p.Send(m)
	s := p.finish()
	if s.Outcome != driver.Acked {
		p.Fatalf("result %+v", s.Result)
	}
	return s
}

// fill sends m0, m1, … , round-robin over the queues.
func (p *wireProducer) fill(topic string, n int) {
	p.Helper()
	for i := range n {
		p.send(&driver.Message{Topic: topic, Body: []byte(fmt.Sprint("m", i)), Queue: -1})
	}
}

// wireInbox collects what the members of a group receive.
type wireInbox struct {
	mu  sync.Mutex
	all []driver.Received
}

func (b *wireInbox) add(r *driver.Received) {
	b.mu.Lock()
	defer b.mu.Unlock()

	kept := *r
	kept.Body = slices.Clone(r.Body)
	kept.Tag = strings.Clone(r.Tag)
	kept.Key = strings.Clone(r.Key)
	kept.Topic = strings.Clone(r.Topic)
	kept.Broker = strings.Clone(r.Broker)
	b.all = append(b.all, kept)
}

func (b *wireInbox) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.all)
}

// bodies returns what was received, in order.
func (b *wireInbox) bodies() (out []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.all {
		out = append(out, string(r.Body))
	}
	return out
}

// positions: each queue has as many messages as were sent to it, and no offset is
// committed until a consumer commits one.
func (w *wireTarget) positions() {
	topic, group := w.setUp(4, driver.GroupConfig{})
	w.producer(topic, nil).fill(topic, 10)
	want := map[driver.Queue]driver.Position{}
	for q, n := range []int64{3, 3, 2, 2} {
		want[driver.Queue{Broker: "broker-a", ID: int32(q)}] = driver.Position{Max: n, Committed: -1}
	}
	w.wantPositions(group, topic, want)
}

func (w *wireTarget) wantPositions(group, topic string, want map[driver.Queue]driver.Position) {
	w.Helper()
	eventually.NoError(w, func() error { // dispatch follows the acknowledgement
		got := w.positionsOf(group, topic)
		return harness.Expect(maps.Equal(got, want), "positions %v, want %v", got, want)
	})
}

// rewindOffline rewinds a group without members, and checks its offsets.
func (w *wireTarget) rewindOffline() {
	topic, group := w.setUp(1, driver.GroupConfig{})
	p := w.producer(topic, nil)
	q := driver.Queue{Broker: "broker-a"}
	p.fill(topic, 10)
	pollPause() // so that the store times differ
	middle := time.Now()
	p.fill(topic, 10)
	w.wantPositions(group, topic, map[driver.Queue]driver.Position{q: {Max: 20, Committed: -1}})

	for _, c := range []struct {
		to   driver.Place
		want int64
	}{
		{driver.Place{Offset: 7}, 7}, {driver.Place{Offset: -1}, 20}, {driver.Place{Offset: 100}, 20}, {driver.Place{Offset: 0}, 0},
		{driver.Place{At: middle}, 10}, {driver.Place{At: time.UnixMilli(-5)}, 0}, {driver.Place{At: time.Now().Add(time.Hour)}, 20},
	} {
		var got map[driver.Queue]int64
		eventually.NoError(w.T, func() (err error) {
			got, err = w.admin.Rewind(w.Context(), group, topic, c.to, false)
			return err
		})

		if len(got) != 1 || got[q] != c.want {
			w.Errorf("rewind to %+v: %v; want %d", c.to, got, c.want)
		}

		w.wantPositions(group, topic, map[driver.Queue]driver.Position{q: {Max: 20, Committed: c.want}})
	}
}

// clock checks that the measured clock offset is within its uncertainty, since broker and test share a clock.
func (w *wireTarget) clock() {
	w.setUp(1, driver.GroupConfig{})
	var ahead, uncertain time.Duration
	eventually.NoError(w.T, func() error { // the uncertainty is half a round trip, which a busy machine prolongs
		clocks, err := w.admin.Clocks(w.Context())
		if err != nil || len(clocks) != 1 || clocks[0].Uncertain > time.Second {
			return errors.Join(fmt.Errorf("clocks %+v", clocks), err)
		}
		ahead = clocks[0].Ahead
		uncertain = clocks[0].Uncertain
		return nil
	})

	if ahead.Abs() > uncertain {
		w.Errorf("ahead by %s, give or take %s; it is the same clock", ahead, uncertain)
	}
}

// groupSettings checks that creating an existing group reports it, and that a new group has no dead letters.
func (w *wireTarget) groupSettings() {
	_, group := w.setUp(1, driver.GroupConfig{RetryMax: 3, Orderly: true})
	if exists, err := w.admin.CreateGroup(w.Context(), driver.GroupConfig{Name: group}); err != nil || !exists {
		w.Errorf("created again: exists %v, %v", exists, err)
	}
	if err := w.admin.DeadLetters(w.Context(), group, func(r *driver.Received) { w.Errorf("dead letter %+v", r) }); err != nil {
		w.Errorf("a group without dead letters: %v", err)
	}
	if err := w.admin.DeleteGroup(w.Context(), group); err != nil {
		w.Error(err)
	}
}
