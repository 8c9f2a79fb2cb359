package wire

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestEnqueue: enqueued messages are sent by Flush and stored unchanged. Other messages can be sent meanwhile,
// and a message can be reused.
func TestEnqueue(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	topic := f.addTopic("orders", 2)

	p, done := newProducer(t, open(t, f), testTimeout)
	g := p.(driver.BufferedProducer)
	m := &driver.Message{Topic: "orders", Key: "k", Queue: 1, Called: time.UnixMilli(77)}
	for i := range 3 {
		m.Body = []byte(fmt.Sprint("gathered ", i))
		g.Enqueue(m)
		p.Send(&driver.Message{Topic: "orders", Body: []byte(fmt.Sprint("alone ", i)), Queue: 0, Called: time.UnixMilli(78)})
		if o := await(t, done); o.r.Outcome != driver.Acked || o.r.Queue != 0 {
			t.Errorf("alone: %+v", o.r)
		}

		g.Flush()
		if o := await(t, done); o.m != m || o.r.Outcome != driver.Acked || o.r.Queue != 1 || o.r.Offset != int64(i) {
			t.Errorf("gathered: %+v", o.r)
		}
	}

	for q, want := range []protocol.Message{
		{Properties: "WAIT\x01true\x02", BornTimestamp: 78}, {Properties: "KEYS\x01k\x02WAIT\x01true\x02", BornTimestamp: 77},
	} {
		for i, got := range topic.queues[q] {
			if body := fmt.Sprint([]string{"alone ", "gathered "}[q], i); string(got.Body) != body ||
				got.Properties != want.Properties || got.BornTimestamp != want.BornTimestamp {
				t.Errorf("queue %d has %q with %q, born %d", q, got.Body, got.Properties, got.BornTimestamp)
			}
		}
	}
}

// TestEnqueueWithoutBroker: messages that cannot be sent are reported as unsent, each once.
func TestEnqueueWithoutBroker(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)

	p, done := newProducer(t, open(t, f), testTimeout)
	g := p.(driver.BufferedProducer)
	for range 3 {
		g.Enqueue(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	}

	g.Enqueue(&driver.Message{Topic: "orders", Body: make([]byte, protocol.MaxFrame), Queue: -1})
	if o := await(t, done); o.r.Outcome != driver.Unsent || !strings.Contains(o.r.Remark, "frame too large") {
		t.Errorf("a message that is too large: %+v", o.r)
	}

	p.(*producer).client.Close()
	g.Flush()

	for range 3 {
		if o := await(t, done); o.r.Outcome != driver.Unsent || o.r.Broker != "broker-a" || o.r.Remark == "" {
			t.Errorf("result %+v", o.r)
		}
	}

	if len(done) > 0 {
		t.Errorf("one more: %+v", <-done)
	}
}

// TestMessageReusedByAnotherProducer: a message that another producer sent before, and a copy of
// one in flight, both come back through the producer that sends them now.
func TestMessageReusedByAnotherProducer(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)

	d := open(t, f)
	one, fromOne := newProducer(t, d, testTimeout)
	other, fromOther := newProducer(t, d, testTimeout)
	m := &driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1}
	for range 3 {
		one.Send(m)
		await(t, fromOne)
		other.Send(m)
		if o := await(t, fromOther); o.m != m {
			t.Error("another message came back")
		}

		twin := *m
		one.Send(m)
		other.Send(&twin)
		if o := await(t, fromOne); o.m != m {
			t.Error("the copy came back for the original")
		}
		if o := await(t, fromOther); o.m != &twin {
			t.Error("the original came back for the copy")
		}
	}
}

// TestInFlight: close always notices the end of the last send, even if both happen at the
// same time. A send that begins later learns that the producer is closed.
func TestInFlight(t *testing.T) {
	t.Parallel()

	for range 2000 {
		f := inFlight{idle: make(chan struct{})}
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				for open := true; open; {
					_, open = f.begin()
					if open && f.closing.Load() {
						select {
						case <-f.idle:
							t.Error("idle with a send in flight")
						default:
						}
					}

					f.end()
				}
			})
		}

		if !f.close() || f.close() {
			t.Error("the first to close is told so, and nobody else")
		}

		await(t, f.idle)
		wg.Wait()
		if n := f.count(); n != 0 {
			t.Fatalf("%d in flight at the end", n)
		}
	}
}

// TestCloseWithSendsInFlight: they come back as broken, once, and the error
// counts them.
func TestCloseWithSendsInFlight(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	f.override(func(r *remoting.Request) bool { return r.Code == protocol.CodeSendMessageV2 }) // no response

	p, done := newProducer(t, open(t, f), time.Hour)
	for range 2 {
		p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()

	if err := p.Close(ctx); err == nil || !strings.Contains(err.Error(), "2 sends without a response") {
		t.Errorf("closed with %v", err)
	}

	for range 2 {
		if o := await(t, done); o.r.Outcome != driver.Broken {
			t.Errorf("result %+v", o.r)
		}
	}

	p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	if o := await(t, done); o.r.Outcome != driver.Unsent {
		t.Errorf("sent after the end: %+v", o.r)
	}
}
