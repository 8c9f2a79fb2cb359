package wire

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	goleak.VerifyTestMain(m)
}

const testTimeout = time.Minute

// outcome is a send that is over.
type outcome struct {
	m *driver.Message
	r driver.Result
}

func open(t testing.TB, f *fakeCluster) *Driver {
	t.Helper()
	d, err := New(f.options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func newProducer(t *testing.T, d *Driver, timeout time.Duration) (driver.Producer, chan outcome) {
	t.Helper()

	done := make(chan outcome, 10_000)
	p, err := d.NewProducer(t.Context(), driver.ProducerConfig{
		Group: "pg", Instance: "p-" + t.Name(), Topic: "orders", MaxInFlight: 64, Timeout: timeout,
		Done: func(m *driver.Message, r driver.Result) { done <- outcome{m, r} },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeWithin(t, p) })
	return p, done
}

func closeWithin(t *testing.T, c interface{ Close(context.Context) error }) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := c.Close(ctx); err != nil {
		t.Errorf("close: %v", err)
	}
}

func await[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testTimeout):
		t.Fatal("nothing came")
		panic("not reached")
	}
}

func TestSendSpreadsOverQueues(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	topic := f.addTopic("orders", 4)

	p, done := newProducer(t, open(t, f), testTimeout)
	for i := range 8 {
		p.Send(&driver.Message{
			Topic: "orders", Tag: "paid", Key: "k1", Body: []byte(fmt.Sprint(i)), Queue: -1, Called: time.UnixMilli(77),
		})
	}

	p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: 6})
	var offsets []int64
	for range 9 {
		o := await(t, done)
		if o.r.Outcome != driver.Acked || o.r.Broker != "broker-a" {
			t.Errorf("result %+v", o.r)
		}
		offsets = append(offsets, o.r.Offset)
	}

	slices.Sort(offsets)
	if !slices.Equal(offsets, []int64{0, 0, 0, 0, 1, 1, 1, 1, 2}) {
		t.Errorf("offsets %v: not round robin", offsets)
	}

	m := topic.queues[1][0]
	if want := "KEYS\x01k1\x02WAIT\x01true\x02TAGS\x01paid\x02"; m.Properties != want || m.BornTimestamp != 77 {
		t.Errorf("properties %q, born %d", m.Properties, m.BornTimestamp)
	}

	named := slices.ContainsFunc(topic.queues[2], func(m protocol.Message) bool { return string(m.Body) == "x" })
	if len(topic.queues[2]) != 3 || !named {
		t.Errorf("queue 6 of 4 is queue 2: %+v", topic.queues[2])
	}
	if !f.producer["pg"] {
		t.Error("the broker was never told of the producer group")
	}
}

func TestOutcomes(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name    string
		respond func(r *remoting.Request) bool
		want    driver.Result
	}{
		{"flush disk timeout", respondWith(10), driver.Result{Outcome: driver.FlushDiskTimeout, Code: 10, Offset: 5}},
		{"slave not available", respondWith(11), driver.Result{Outcome: driver.SlaveNotAvailable, Code: 11, Offset: 5}},
		{"flush slave timeout", respondWith(12), driver.Result{Outcome: driver.FlushSlaveTimeout, Code: 12, Offset: 5}},
		{"busy", respondWith(2), driver.Result{Outcome: driver.Busy, Code: 2, Remark: "why", Offset: -1}},
		{"rejected", respondWith(14), driver.Result{Outcome: driver.Rejected, Code: 14, Remark: "why", Offset: -1}},
		{"timeout", func(*remoting.Request) bool { return true }, driver.Result{Outcome: driver.Timeout, Offset: -1}},
		{"broken", func(r *remoting.Request) bool {
			r.Conn.Close()
			return true
		}, driver.Result{Outcome: driver.Broken, Offset: -1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			f := newFakeCluster(t)
			f.addTopic("orders", 1)
			wait := testTimeout
			if c.want.Outcome == driver.Timeout {
				wait = time.Second // the response never comes
			}

			p, done := newProducer(t, open(t, f), wait)
			f.override(func(r *remoting.Request) bool { return r.Code == protocol.CodeSendMessageV2 && c.respond(r) })
			p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
			got := await(t, done).r
			c.want.Broker = "broker-a"
			if c.want.Outcome.Unknown() {
				got.Remark = ""
			}
			if c.want.Outcome < driver.Busy {
				c.want.Remark = "why"
				c.want.MessageID = fakeMessageID
			}
			if d := cmp.Diff(c.want, got); d != "" {
				t.Errorf("result (-want +got):\n%s", d)
			}

			eventually.True(t, "the broker has the send", func() bool { return f.count(protocol.CodeSendMessageV2) > 0 })
			if n := f.count(protocol.CodeSendMessageV2); n != 1 {
				t.Errorf("%d requests for one send", n)
			}
		})
	}
}

// fakeMessageID is the offset ID in the responses of the fake broker.
const fakeMessageID = "7F00000100002A9F0000000000000000"

func respondWith(n protocol.ResponseCode) func(*remoting.Request) bool {
	return func(r *remoting.Request) bool {
		resp := &protocol.Command{Status: n, Remark: "why"}
		if n >= 10 && n <= 12 {
			resp.Header = &protocol.SendMessageResponseHeader{StoreHost: fakeHost, QueueOffset: 5}
		}
		r.Reply(resp)
		return true
	}
}

// TestFailureLooksUpTheRoute: after a failure the producer looks up the route
// at once, and a broker that came back elsewhere is used.
func TestFailureLooksUpTheRoute(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	g := newFakeCluster(t)
	f.addTopic("orders", 1)
	g.addTopic("orders", 1)
	p, done := newProducer(t, open(t, f), testTimeout)

	moved := sync.OnceFunc(func() {
		f.mu.Lock()
		f.addr = g.addr // what the name server says from now on
		f.mu.Unlock()
	})

	f.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeSendMessageV2 {
			moved()
			r.Conn.Close()
			return true
		}
		return false
	})

	p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	if o := await(t, done); o.r.Outcome != driver.Broken {
		t.Errorf("result %+v", o.r)
	}

	eventually.True(t, "the new route is used", func() bool {
		p.Send(&driver.Message{Topic: "orders", Body: []byte("y"), Queue: -1})
		return await(t, done).r.Outcome == driver.Acked
	})

	if g.count(protocol.CodeSendMessageV2) == 0 {
		t.Error("the other broker got nothing")
	}
}

// TestRejectionLooksUpTheRoute: after any rejection, another broker may be master.
func TestRejectionLooksUpTheRoute(t *testing.T) {
	t.Parallel()

	for code, want := range map[protocol.ResponseCode]int{
		protocol.RespSuccess: 0, protocol.RespSystemBusy: 1, protocol.RespServiceNotAvailable: 1,
	} {
		p := &producer{needRoute: make(chan struct{}, 1)}
		c := &sendCall{producer: p, message: &driver.Message{}, to: writeQueue{master: &master{}}}
		c.result(&protocol.Command{Status: code}, &protocol.SendMessageResponseHeader{}, nil)
		if lookups := len(p.needRoute); lookups != want {
			t.Errorf("after code %d the producer triggers %d route lookups", code, lookups)
		}
	}
}

// TestReturningBrokerIsUsed: while one of two brokers has no master the producer
// keeps polling the route, though no send fails, and uses the broker once it is back.
func TestReturningBrokerIsUsed(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	g := newFakeCluster(t)
	f.addTopic("orders", 1)
	g.addTopic("orders", 1)
	both := map[string]string{"broker-a": f.addr, "broker-b": g.addr}
	var masters atomic.Pointer[map[string]string]
	masters.Store(&both)

	f.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeGetRouteInfoByTopic {
			replyRoute(r, *masters.Load())
			return true
		}
		return false
	})

	p, done := newProducer(t, open(t, f), testTimeout)
	masters.Store(&map[string]string{"broker-a": f.addr})
	p.(*producer).requestRoute() // as a send does that failed
	requested := f.count(protocol.CodeGetRouteInfoByTopic)
	eventually.True(t, "the route is polled", func() bool { return f.count(protocol.CodeGetRouteInfoByTopic) > requested+5 })
	masters.Store(&both)

	eventually.True(t, "the broker is used again", func() bool {
		p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
		return await(t, done).r.Broker == "broker-b"
	})
}

func TestUnsentWhenNobodyListens(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	p, done := newProducer(t, open(t, f), testTimeout)
	if err := f.server.Close(); err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "the send fails before anything leaves", func() bool {
		p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
		return await(t, done).r.Outcome == driver.Unsent
	})
}

// TestCloseIsBounded: what is in flight comes back as broken when ctx ends.
func TestCloseIsBounded(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	p, done := newProducer(t, open(t, f), time.Hour)
	f.override(func(r *remoting.Request) bool { return r.Code == protocol.CodeSendMessageV2 })

	for range 3 {
		p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	}

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()

	if err := p.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("close: %v", err)
	}

	for range 3 {
		if o := await(t, done); o.r.Outcome != driver.Broken {
			t.Errorf("result %+v", o.r)
		}
	}

	p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	if o := await(t, done); o.r.Outcome != driver.Unsent {
		t.Errorf("after close: %+v", o.r)
	}
}

func TestNewProducerErrors(t *testing.T) {
	t.Parallel()

	if _, err := New(Options{}); err == nil {
		t.Error("no name server was no error")
	}
	if _, err := New(Options{NameServers: []string{"nowhere"}}); err == nil {
		t.Error("an address without port was no error")
	}

	f := newFakeCluster(t)
	if _, err := open(t, f).NewProducer(t.Context(),
		driver.ProducerConfig{Topic: "missing"}); !protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		t.Errorf("error %v, want TOPIC_NOT_EXIST", err)
	}
}

// pipeline sends over a real connection with up to window in flight.
type pipeline struct {
	p    driver.Producer
	free chan *driver.Message
}

func newPipeline(t testing.TB, window int, jsonHeaders bool, change func(*driver.Message)) *pipeline {
	t.Helper()

	f := newFastCluster(t)
	f.jsonHeaders = jsonHeaders
	f.addTopic("orders", 4)
	l := &pipeline{free: make(chan *driver.Message, window)}
	p, err := open(t, f).NewProducer(t.Context(), driver.ProducerConfig{
		Group: "pg", Instance: "p", Topic: "orders", MaxInFlight: window, Timeout: testTimeout,
		Done: func(m *driver.Message, r driver.Result) {
			if r.Outcome != driver.Acked {
				t.Errorf("result %+v", r)
			}
			l.free <- m
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	l.p = p

	for range window {
		m := &driver.Message{Topic: "orders", Tag: "paid", Key: "k1", Body: make([]byte, 1024), Queue: -1}
		change(m)
		l.free <- m
	}

	return l
}

func (l *pipeline) send(n int) {
	for range n {
		l.p.Send(<-l.free)
	}
}

func (l *pipeline) enqueue(n int) {
	for p := l.p.(driver.BufferedProducer); n > 0; n -= 2 {
		p.Enqueue(<-l.free)
		p.Enqueue(<-l.free)
		p.Flush()
	}
}

func plain(*driver.Message) {}

// loaded sets the optional attributes that must not cause allocations.
func loaded(m *driver.Message) {
	m.Properties = []driver.Property{{Name: "colour", Value: "red"}, {Name: "size", Value: "42"}}
	m.DelayLevel = 3
	m.DeliverAt = time.UnixMilli(1 << 41)
}

func batched(m *driver.Message) {
	loaded(m)
	for range 8 {
		m.Batch = append(m.Batch, driver.Item{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties})
	}
}

// TestSendAllocations limits the allocations of a whole send: encoder, connection and response. The server runs
// in the same process and is counted too.
func TestSendAllocations(t *testing.T) {
	for name, change := range map[string]func(*driver.Message){"plain": plain, "loaded": loaded, "batched": batched} {
		for _, jsonHeaders := range []bool{false, true} {
			l := newPipeline(t, 32, jsonHeaders, change)
			const n = 2000
			if got := testing.AllocsPerRun(1, func() {
				l.send(n)
				l.enqueue(n)
			}) / (2 * n); got > allocsPerSend {
				t.Errorf("%s, JSON %t: %.2f allocations a message, want at most %d", name, jsonHeaders, got, allocsPerSend)
			}
		}
	}
}

func BenchmarkSend(b *testing.B) {
	for _, window := range []int{1, 32} {
		for _, jsonHeaders := range []bool{false, true} {
			b.Run(fmt.Sprintf("inflight=%d/json=%t", window, jsonHeaders), func(b *testing.B) {
				l := newPipeline(b, window, jsonHeaders, plain)
				b.SetBytes(1024)
				b.ReportAllocs()
				b.ResetTimer()
				l.send(b.N)
				for range window {
					<-l.free
				}
			})
		}
	}
}
