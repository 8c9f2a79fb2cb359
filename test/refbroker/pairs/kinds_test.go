//go:build e2e || java || soak

package pairs

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
)

// The bodies of messages begin with these words. Each kind sends some messages before the point
// of the failover and some after it, with the same producer.
const (
	before = "before"
	after  = "after"
)

func one(body string) message { return message{Bodies: []string{body}} }

// sendAround sends messages before and after the failover, and returns the deliveries that their
// acknowledgements promise, in the order of the sends. Each send has size messages.
func (c *cell) sendAround(size int) (want []delivery) {
	for _, phase := range []string{before, after} {
		for i := range int32(2 * queues) {
			m := message{Queue: i % queues}
			for j := range size {
				m.Bodies = append(m.Bodies, fmt.Sprintf("%s-%d-%d", phase, i, j))
			}
			ack := c.send(m)
			for j, body := range m.Bodies {
				want = append(want, delivery{Body: body, Queue: m.Queue, Offset: ack.Offset + int64(j)})
			}
		}

		if phase == before {
			c.failOver()
		}
	}

	return want
}

// wantAtOffsets checks that each message is delivered once, from the acknowledged queue and offset.
func (c *cell) wantAtOffsets(want []delivery) {
	c.consume(consumerOptions{}, nil)
	for _, w := range want {
		if d := c.awaitDelivery(w.Body, 0); d.Queue != w.Queue || d.Offset != w.Offset {
			c.t.Errorf("%s came from queue %d, offset %d, want queue %d, offset %d", w.Body, d.Queue, d.Offset, w.Queue, w.Offset)
		}
	}
	c.must(c.checkDelivered(int64(len(want)), labels(want)...))
}

func (c *cell) wantNotBefore(d delivery, due time.Time) {
	c.t.Helper()
	if d.at.Before(due) {
		c.t.Errorf("%s was delivered %v early", d.Body, due.Sub(d.at))
	}
}

// inconclusive marks an error of checkDelivered as errInconclusive, for kinds with at-least-once
// delivery. The caller has awaited every delivery that it wants, so the error is about duplicates.
func inconclusive(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", errInconclusive, err)
	}
	return nil
}

func testPlain(c *cell) error {
	c.wantAtOffsets(c.sendAround(1))
	return nil
}

// The messages of a batch have consecutive offsets in one queue.
func testBatch(c *cell) error {
	c.wantAtOffsets(c.sendAround(3))
	return nil
}

// Each queue is delivered in the order of the sends. A message that fails is delivered again
// before those behind it.
func testOrdered(c *cell) error {
	want := c.sendAround(1)
	failing := want[0]
	want = slices.Insert(want, 1, delivery{Body: failing.Body, Queue: failing.Queue, Attempt: 1})
	c.consume(consumerOptions{Orderly: true}, func(d delivery) bool { return d.Body != failing.Body || d.Attempt > 0 })

	for _, w := range want {
		c.awaitDelivery(w.Body, w.Attempt)
	}

	for queue := range int32(queues) {
		elsewhere := func(d delivery) bool { return d.Queue != queue }
		got := labels(slices.DeleteFunc(c.delivered(), elsewhere))
		sent := labels(slices.DeleteFunc(slices.Clone(want), elsewhere))
		if !slices.Equal(got, sent) {
			c.t.Errorf("queue %d was delivered as %v, want %v", queue, got, sent)
		}
	}

	c.must(c.checkDelivered(int64(len(want)-1), labels(want)...))
	return nil
}

func testDelayed(c *cell) error {
	return c.testScheduled(func(m message) time.Time {
		m.DelayLevel = 1
		return c.send(m).at.Add(c.delay)
	})
}

func testTimer(c *cell) error {
	return c.testScheduled(func(m message) time.Time {
		m.DeliverAtMs = time.Now().Add(c.delay).UnixMilli()
		c.send(m)
		return time.UnixMilli(m.DeliverAtMs)
	})
}

// testScheduled checks that messages reach a waiting consumer once, and not before they are due.
func (c *cell) testScheduled(send func(message) (due time.Time)) error {
	c.consume(consumerOptions{}, nil)
	firstDue := send(one(before))
	if err := c.failOverBefore(firstDue); err != nil {
		return err
	}

	secondDue := send(one(after))
	c.wantNotBefore(c.awaitDelivery(before, 0), firstDue)
	c.wantNotBefore(c.awaitDelivery(after, 0), secondDue)
	c.must(c.checkDelivered(2, before, after))
	return nil
}

// The producer leaves each transaction open. A message is delivered after the broker's check has
// got a commit, and never after a rollback. Checks follow the order of the sends.
func testTransaction(c *cell) error {
	const rolledBack = "rolled back"
	c.consume(consumerOptions{}, nil)
	oldest := c.send(message{Bodies: []string{rolledBack}, Check: rollback})
	first := c.send(message{Bodies: []string{before}, Check: commit})
	if err := c.failOverBefore(oldest.at.Add(c.delay)); err != nil {
		return err
	}

	second := c.send(message{Bodies: []string{after}, Check: commit})
	c.wantNotBefore(c.awaitDelivery(before, 0), first.at.Add(c.delay))
	c.wantNotBefore(c.awaitDelivery(after, 0), second.at.Add(c.delay))
	if slices.Contains(labels(c.delivered()), rolledBack) {
		c.t.Error("a message was delivered although its transaction was rolled back")
	}

	return inconclusive(c.checkDelivered(2, before, after))
}

// A message that the consumer fails comes again through the retry topic, after a delay. The second
// failure sends it back from there, to the new master if there is one.
func testRetry(c *cell) error {
	c.consume(consumerOptions{}, func(d delivery) bool { return d.Body != before || d.Attempt >= 2 })
	c.send(one(before))
	first := c.awaitDelivery(before, 0)
	c.awaitCommitted(1) // the consumer has sent the message back
	due := first.at.Truncate(time.Millisecond).Add(c.delay)
	if err := c.failOverBefore(due); err != nil {
		return err
	}

	c.send(one(after))
	c.awaitDelivery(after, 0)
	second := c.awaitDelivery(before, 1)
	third := c.awaitDelivery(before, 2)
	if err := c.checkDelivered(2, before, before+"#1", before+"#2", after); err != nil {
		return inconclusive(err)
	}

	c.wantNotBefore(second, due)
	c.wantNotBefore(third, second.at.Truncate(time.Millisecond).Add(c.delay))
	return nil
}

// A popped message comes again after its invisible time unless it is acknowledged. The last message
// is not acknowledged either: when it is back, the invisible times of all earlier ones are over.
func testPop(c *cell) error {
	const last = "last"
	end := make(chan struct{})
	c.consume(consumerOptions{InvisibleMs: c.delay.Milliseconds()}, func(d delivery) bool {
		if d.Body != after && d.Attempt == 0 {
			<-end
		}
		return true
	})

	c.cleanups = append(c.cleanups, func() { close(end) })
	first := c.send(one(before))
	c.awaitDelivery(before, 0)
	c.awaitCommitted(1) // the checkpoint of the pop is on all replicas
	if err := c.failOverBefore(first.at.Add(c.delay)); err != nil {
		return err
	}

	c.send(one(after))
	c.awaitDelivery(after, 0)
	again := c.awaitDelivery(before, 1)
	c.send(one(last))
	c.awaitDelivery(last, 1)
	if err := c.checkDelivered(3, before, before+"#1", after, last, last+"#1"); err != nil {
		return inconclusive(err)
	}

	c.wantNotBefore(again, first.at.Add(c.delay))
	return nil
}

// Each request gets its own reply. The replies are sent in the opposite order of the requests, and
// the first request must still be waiting when the second one has its reply.
func testRequest(c *cell) error {
	first := c.request(before, 1)
	c.failOver()
	second := c.request(after, 2)
	c.awaitSuccess("the master knows the requester", c.master,
		command(protocol.CodeGetProducerConnectionList, nil, "producerGroup", producerGroup))
	release := make(chan struct{})
	letFirstReply := sync.OnceFunc(func() { close(release) })

	c.consume(consumerOptions{Reply: true}, func(d delivery) bool {
		if d.Body == before {
			<-release
		}
		return true
	})

	c.cleanups = append(c.cleanups, letFirstReply)
	c.wantReply(<-second, after)

	if len(first) > 0 {
		r := <-first
		if c.failover && r.err != nil {
			return fmt.Errorf("%w: the master was killed before it acknowledged the stored request: %w", errInconclusive, r.err)
		}
		c.t.Fatalf("the first request ended before it was handled: %+v", r)
	}

	letFirstReply()
	c.wantReply(<-first, before)
	c.must(c.checkDelivered(2, before, after))
	return nil
}

type reply struct {
	body string
	err  error
}

// request sends the nth request and returns when the broker has stored it. Like send, it retries
// after a failover. The channel gets the outcome, at the latest when the cell times out.
func (c *cell) request(body string, n int64) <-chan reply {
	c.t.Helper()
	done := make(chan reply, 1)
	start := func() {
		r, err := c.producer.send(c.ctx, message{Bodies: []string{body}, Request: true})
		done <- reply{r.Reply, err}
	}

	go start()
	c.await("the request is stored", func() error {
		select {
		case r := <-done:
			if r.err == nil || c.oldMaster == "" {
				c.t.Fatalf("request %s ended before there was a consumer: %+v", body, r)
			}
			go start()
			return r.err
		default:
		}

		if c.stored() < n {
			return errors.New("the topic has no new message")
		}
		return nil
	})

	c.acknowledged()
	return done
}

func (c *cell) wantReply(r reply, request string) {
	c.t.Helper()
	if r.err != nil {
		c.t.Fatalf("request %s: %v", request, r.err)
	}
	if c.client.returnsReplyBody() && r.body != replyPrefix+request {
		c.t.Errorf("request %s got the reply %q", request, r.body)
	}
}
