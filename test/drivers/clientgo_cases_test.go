//go:build (e2e || java || soak) && !race

package drivers

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
)

func clientGoBatches(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 4)
	p := g.producer(t, topic)

	batch := func(first, size int) []driver.Item {
		items := make([]driver.Item, size)
		for i := range items {
			items[i] = driver.Item{
				Tag: "t", Key: fmt.Sprint("k", first+i), Body: fmt.Append(nil, first+i), Properties: []driver.Property{
					{Name: "n", Value: "1"},
				},
			}
		}

		return items
	}

	for first := int64(0); first < 9; first += 3 {
		if r := p.acked(&driver.Message{Batch: batch(int(first), 3), Queue: 2}); r.Queue != 2 || r.Offset != first {
			t.Errorf("batch was stored at queue %d, offset %d; want 2, %d", r.Queue, r.Offset, first)
		}
	}

	huge := batch(9, 2)
	huge[1].Body = make([]byte, 5<<20)
	if r := p.send(&driver.Message{Batch: huge, Queue: 2}); r.Outcome != driver.Rejected || r.Code != 1 || r.Queue != 2 ||
		r.Broker == "" {
		t.Errorf("batch of 5 MiB: %+v", r)
	}
	if r := p.send(&driver.Message{Batch: batch(9, 2), DelayLevel: 1}); r.Outcome != driver.Unsent {
		t.Errorf("delayed batch: %+v", r)
	}

	p.acked(&driver.Message{Batch: batch(9, 1), Queue: 2})
	in := g.consumer(t, topic, g.group(t), func(c *driver.ConsumerConfig) {
		c.Tags = "t"
		c.Threads = 1
	})

	for i := range 10 {
		if m := in.next(); string(m.Body) != fmt.Sprint(i) || m.Offset != int64(i) || m.Queue != 2 || m.Tag != "t" ||
			m.Key != fmt.Sprint("k", i) {
			t.Errorf("message %d: %q, %+v", i, m.Body, m)
		}
	}
}

func clientGoDelayLevel(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 1)
	at := time.Now()
	g.producer(t, topic).acked(&driver.Message{Body: []byte("later"), DelayLevel: 1, Queue: -1})
	m := g.consumer(t, topic, g.group(t)).next()
	if late := m.Stored.Sub(at); late < 900*time.Millisecond || late > harness.Timeout || m.Topic != topic {
		t.Errorf("delivered after %s, want 1 s; %+v", late, m)
	}
}

func clientGoTimer(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 1)
	at := time.Now().Add(2500 * time.Millisecond)
	g.producer(t, topic).acked(&driver.Message{Body: []byte("later"), DeliverAt: at, Queue: -1})
	m := g.consumer(t, topic, g.group(t)).next()
	if late := m.Stored.Sub(at); late < -1100*time.Millisecond || late > harness.Timeout || m.Topic != topic {
		t.Errorf("delivered %s after its time; %+v", late, m)
	}
}

func transactional(c *driver.ProducerConfig) { c.Transaction = true }

func halfMessage(text string, now, later driver.TxAction) *driver.Message {
	return &driver.Message{Body: []byte(text), Transaction: now, Check: later, Queue: -1}
}

func clientGoTransactions(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 2)
	p := g.producer(t, topic, transactional)
	if r := p.send(&driver.Message{Body: []byte("none"), Queue: -1}); r.Outcome != driver.Unsent {
		t.Errorf("message without a transaction: %+v", r)
	}

	in := g.consumer(t, topic, g.group(t))
	in.ready(harness.Timeout)
	p.acked(halfMessage("rolled back", driver.TxRollback, driver.TxCommit))
	p.acked(halfMessage("rolled back when asked", driver.TxUnknown, driver.TxRollback))
	p.acked(halfMessage("committed", driver.TxCommit, driver.TxRollback))
	if r := p.acked(halfMessage("committed when asked", driver.TxUnknown, driver.TxCommit)); r.Offset != -1 || r.Broker == "" {
		t.Errorf("result of a half: %+v", r)
	}

	in.wants("committed", "committed when asked")
}

// clientGoCheckByAnother makes the broker send its check to another producer than the sender.
func clientGoCheckByAnother(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 1)
	own := func(c *driver.ProducerConfig) {
		c.Transaction = true
		c.Group = "cgo-leaving"
	}

	gone := g.producer(t, topic, own)
	gone.acked(halfMessage("committed by another", driver.TxUnknown, driver.TxCommit))
	if err := gone.Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	g.producer(t, topic, own)
	g.consumer(t, topic, g.group(t)).wants("committed by another")
}

func clientGoRequests(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 2)
	alone := g.topic(t, 1)

	asking := func(c *driver.ProducerConfig) {
		c.Request = true
		c.Timeout = 30 * time.Second
	}

	request := func(n int) *driver.Message {
		return &driver.Message{Body: make([]byte, n), Request: true, Queue: -1}
	}

	p := g.producer(t, alone, func(c *driver.ProducerConfig) {
		c.Request = true
		c.Timeout = time.Second
	})

	harness.Attempt(t, func() error { // the timeout also applies to the broker's acknowledgement
		begin := time.Now()
		if r := p.send(request(3)); r.Outcome != driver.NoReply || r.Broker == "" || time.Since(begin) < time.Second {
			return fmt.Errorf("request to nobody: %+v after %s", r, time.Since(begin))
		}
		return nil
	})

	if r := g.producer(t, alone, asking).send(request(5 << 20)); r.Outcome != driver.Rejected || r.Code != 13 {
		t.Errorf("request of 5 MiB: %+v", r)
	}

	replied := make(chan string, 10)
	in := g.consumer(t, topic, g.group(t), func(c *driver.ConsumerConfig) {
		c.Reply = func(m *driver.Received) []byte {
			replied <- string(m.Body)
			return []byte("an\x01answer\x02")
		}
	})

	in.ready(harness.Timeout)
	p = g.producer(t, topic, asking)
	for range 3 { // the first at once, before the client's own first heartbeat
		p.acked(request(3))
	}

	g.producer(t, topic).text(-1, "asks for nothing")
	in.texts(4)
	if len(replied) != 3 {
		t.Errorf("%d replies, want 3", len(replied))
	}
}

func orderly(c *driver.ConsumerConfig) { c.Mode = driver.Orderly }

func clientGoOrderly(t *testing.T, g *clientGoTarget) error {
	topic := g.topic(t, 1)
	in := &clientGoConsumer{got: make(chan driver.Received, 1000), fail: func(m *driver.Received) error {
		if strings.HasPrefix(string(m.Body), "bad") && (m.Attempt < 2 || string(m.Body) == "bad for ever") {
			return errors.New("not yet")
		}
		return nil
	}}

	group := g.group(t)
	g.receiver(t, in, topic, group, orderly, func(c *driver.ConsumerConfig) { c.MaxReconsume = 2 })
	in.ready(harness.Timeout)
	g.producer(t, topic).text(0, "one", "bad", "two", "bad for ever", "three")

	var order []string
	for range 9 {
		m := in.next()
		order = append(order, fmt.Sprint(string(m.Body), " ", m.Attempt))
		if m.Retry {
			t.Errorf("%+v", m)
		}
	}

	want := []string{"one 0", "bad 0", "bad 1", "bad 2", "two 0", "bad for ever 0", "bad for ever 1", "bad for ever 2", "three 0"}
	if d := cmp.Diff(want, order); d != "" {
		return fmt.Errorf("order (-want +got):\n%s", d)
	}
	if n := g.deadLetters(t, group); n != 1 {
		return fmt.Errorf("%d dead letters, want 1", n)
	}

	return nil
}

// deadLetters waits until the group has dead letters, and returns their number.
func (g *clientGoTarget) deadLetters(t *testing.T, group string) (n int) {
	t.Helper()

	var last string
	defer func() {
		if t.Failed() {
			t.Logf("dead letters: %s", last)
		}
	}()

	eventually.True(t, "dead letters", func() bool {
		resp, err := g.client.Invoke(t.Context(), g.broker, &protocol.Command{
			Code: protocol.CodeGetMaxOffset, Language: protocol.LanguageGo, Version: protocol.Version,
			Fields: protocol.Fields{{Key: "topic", Value: "%DLQ%" + group}, {Key: "queueId", Value: "0"}},
		})
		if err != nil { // it may be busy
			last = err.Error()
			return false
		}

		last = fmt.Sprintf("code %d, %v, %s", resp.Status, resp.Fields, resp.Remark)
		offset, _ := resp.Fields.Get("offset")
		n, _ = strconv.Atoi(offset)
		return n > 0
	})
	return n
}

// orderChecker checks that the messages of each queue are handled in order, one at a time. If a member loses
// several queues to another, the client commits only one of them, so the new member repeats some messages.
type orderChecker struct {
	t     *testing.T
	moved chan struct{}

	mu    sync.Mutex
	next  map[int32]int64
	owner map[int32]string
	busy  map[int32]bool
}

func (k *orderChecker) handler(member string) func(*driver.Received) error {
	return func(m *driver.Received) error {
		k.begin(member, m)
		k.mu.Lock()
		defer k.mu.Unlock()
		k.busy[m.Queue] = false
		k.moved <- struct{}{}
		return nil
	}
}

func (k *orderChecker) begin(member string, m *driver.Received) {
	k.mu.Lock()
	defer k.mu.Unlock()

	due := k.next[m.Queue]
	if k.busy[m.Queue] || m.Offset > due || (m.Offset < due && k.owner[m.Queue] == member) {
		k.t.Errorf("queue %d: %s handles offset %d, %d was due; another at work: %v", m.Queue, member, m.Offset, due, k.busy[m.Queue])
	}

	k.busy[m.Queue] = true
	k.next[m.Queue] = m.Offset + 1
	k.owner[m.Queue] = member
}

// wait waits until each of four queues was handled up to an offset, and returns
// how many of them each member has.
func (k *orderChecker) wait(offset int64) map[string]int {
	k.t.Helper()
	timeout := time.After(harness.Timeout)
	for {
		k.mu.Lock()
		done := 0
		owners := map[string]int{}
		for q, next := range k.next {
			owners[k.owner[q]]++
			if next == offset {
				done++
			}
		}
		k.mu.Unlock()

		if done == 4 {
			return owners
		}

		select {
		case <-k.moved:
		case <-timeout:
			k.t.Fatalf("%d queues were handled up to offset %d within %s", done, offset, harness.Timeout)
		}
	}
}

func clientGoBroadcast(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 2)
	group := g.group(t)
	t.Cleanup(func() { // after those of the consumers
		_ = g.Driver.Close()
		if left, _ := filepath.Glob(filepath.Join(os.Getenv("HOME"), ".rocketmq_client_go", group)); len(left) > 0 {
			t.Errorf("offsets are left behind: %v", left)
		}
	})

	broadcast := func(c *driver.ConsumerConfig) { c.Broadcast = true }
	p := g.producer(t, topic)
	p.text(-1, "a", "b", "c")

	one := g.receiver(t, &clientGoConsumer{got: make(chan driver.Received, 10), fail: func(*driver.Received) error {
		return errors.New("no use")
	}}, topic, group, broadcast)

	second := g.name("second")
	named := func(c *driver.ConsumerConfig) { c.Instance = second }
	two := g.consumer(t, topic, group, broadcast, named)
	one.ready(harness.Timeout)
	two.ready(harness.Timeout)
	one.wants("a", "b", "c")
	two.wants("a", "b", "c")

	// Not before: a message that is acknowledged need not be in its queue yet.
	late := g.consumer(t, topic, group, broadcast, func(c *driver.ConsumerConfig) { c.FromLast = true })
	late.ready(harness.Timeout)
	if err := two.Close(t.Context()); err != nil {
		t.Error(err)
	}

	p.text(-1, "d", "e")
	one.wants("d", "e")
	late.wants("d", "e")
	g.consumer(t, topic, group, broadcast, named).wants("d", "e") // resumes at its stored offsets
	if left, err := filepath.Glob(filepath.Join(os.Getenv("HOME"), ".rocketmq_client_go", group, "*@"+second)); err != nil ||
		len(left) != 1 {
		t.Errorf("offsets are in %v, %v", left, err)
	}
}

func clientGoSQL(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 2)
	p := g.producer(t, topic)
	numbered := func() {
		for i := range 12 {
			p.acked(&driver.Message{Body: fmt.Append(nil, i), Tag: []string{"even", "odd"}[i%2], Queue: -1,
				Properties: []driver.Property{{Name: "n", Value: fmt.Sprint(i)}, {Name: "empty"}}})
		}
	}

	numbered()
	in := g.consumer(t, topic, g.group(t), func(c *driver.ConsumerConfig) { c.SQL = "n BETWEEN 5 AND 9 AND TAGS = 'odd'" })
	in.wants("5", "7", "9")
	in.ready(harness.Timeout)
	numbered()
	in.wants("5", "7", "9")
}

func clientGoPull(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 2)
	group := g.group(t)

	pull := func(c *driver.ConsumerConfig) {
		c.Mode = driver.Pull
		c.Threads = 2
		c.PullBatch = 1
	}

	p := g.producer(t, topic)
	p.text(-1, "a", "b", "c", "d", "e", "f")
	var failed atomic.Bool
	in := &clientGoConsumer{got: make(chan driver.Received, 100), fail: func(m *driver.Received) error {
		if string(m.Body) == "bad" && failed.CompareAndSwap(false, true) {
			return errors.New("not yet")
		}
		return nil
	}}

	g.receiver(t, in, topic, group, pull)
	in.wants("a", "b", "c", "d", "e", "f")
	in.ready(harness.Timeout)
	p.text(-1, "bad")
	if m := in.next(); string(m.Body) != "bad" || m.Attempt != 0 || m.Retry || m.Topic != topic {
		t.Errorf("at first: %+v", m)
	}
	if m := in.next(); string(m.Body) != "bad" || m.Attempt != 1 || !m.Retry || m.Topic != topic {
		t.Errorf("again: %+v", m)
	}
	if err := in.Close(t.Context()); err != nil {
		t.Error(err)
	}

	eventually.True(t, "the commit", func() bool {
		lag, err := g.admin.Lag(t.Context(), group, topic)
		return err == nil && lag == 0
	})

	p.text(-1, "g")
	g.consumer(t, topic, group, pull).wants("g")
}

func clientGoRetry(t *testing.T, g *clientGoTarget) error {
	topic := g.topic(t, 2)
	group := g.group(t)

	in := &clientGoConsumer{got: make(chan driver.Received, 100), fail: func(m *driver.Received) error {
		if string(m.Body) == "bad" {
			return errors.New("never")
		}
		return nil
	}}

	g.receiver(t, in, topic, group, func(c *driver.ConsumerConfig) { c.MaxReconsume = 1 })
	in.ready(harness.Timeout)
	p := g.producer(t, topic)
	p.text(-1, "bad")
	if m := in.next(); m.Attempt != 0 || m.Retry || m.Topic != topic {
		t.Errorf("at first: %+v", m)
	}
	if m := in.next(); m.Attempt != 1 || !m.Retry || m.Topic != topic || string(m.Body) != "bad" {
		return fmt.Errorf("again: %+v", m)
	}
	if n := g.deadLetters(t, group); n != 1 {
		return fmt.Errorf("%d dead letters, want 1", n)
	}

	p.text(-1, "good")
	if m := in.next(); string(m.Body) != "good" {
		return fmt.Errorf("after the dead letter: %+v", m)
	}
	return nil
}

func clientGoNoQueueLeft(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 1)
	group := g.group(t)
	members := []*clientGoConsumer{g.consumer(t, topic, group), g.consumer(t, topic, group)}
	for _, in := range members {
		in.ready(harness.Timeout)
	}

	g.producer(t, topic).text(-1, "a", "b", "c")

	for got := 0; got < 3; got++ {
		select {
		case <-members[0].got:
		case <-members[1].got:
		case <-time.After(harness.Timeout):
			t.Fatalf("%d messages came", got)
		}
	}
}

// clientGoRewind lets the broker tell a push consumer to rewind, which takes the client ten
// seconds.
func clientGoRewind(t *testing.T, g *clientGoTarget) {
	topic := g.topic(t, 2)
	group := g.group(t)
	in := g.consumer(t, topic, group)
	in.ready(harness.Timeout)
	g.producer(t, topic).text(-1, "a", "b", "c", "d")
	in.wants("a", "b", "c", "d")

	eventually.True(t, "the commit", func() bool {
		lag, err := g.admin.Lag(t.Context(), group, topic)
		return err == nil && lag == 0
	})

	resp, err := g.client.Invoke(t.Context(), g.broker, &protocol.Command{
		Code: protocol.CodeInvokeBrokerToResetOffset, Language: protocol.LanguageGo, Version: protocol.Version,
		Fields: protocol.Fields{
			{Key: "topic", Value: topic}, {Key: "group", Value: group}, {Key: "timestamp", Value: "0"}, {Key: "isForce", Value: "true"},
		},
	})
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatalf("reset: %v, %+v", err, resp)
	}

	begin := time.Now()
	in.wants("a", "b", "c", "d")
	t.Logf("history came after %s", time.Since(begin).Round(100*time.Millisecond))
}

// clientGoLeaving stops a member in the middle of a backlog. Another member finishes it, and every message is
// handled once.
func clientGoLeaving(mode driver.Mode) func(*testing.T, *clientGoTarget) {
	return withoutDuplicates(func(t *testing.T, g *clientGoTarget) error {
		const all, before = 2000, 500
		topic := g.topic(t, 4)
		group := g.group(t)

		p := g.producer(t, topic)
		for first := 0; first < all; first += 50 {
			m := &driver.Message{Queue: -1}
			for i := range 50 {
				m.Batch = append(m.Batch, driver.Item{Body: fmt.Append(nil, first+i)})
			}
			p.acked(m)
		}

		times := map[string]int{}
		half := make(chan struct{})
		var mu sync.Mutex
		count := func(m *driver.Received) error {
			mu.Lock()
			defer mu.Unlock()
			times[string(m.Body)]++
			if len(times) == before && times[string(m.Body)] == 1 {
				close(half)
			}
			return nil
		}

		member := func() *clientGoConsumer {
			return g.receiver(t, &clientGoConsumer{got: make(chan driver.Received, 2*all), fail: count}, topic, group,
				func(c *driver.ConsumerConfig) { c.Mode = mode })
		}

		one := member()

		select {
		case <-half:
		case <-time.After(harness.Timeout):
			t.Fatal("half of the messages did not come")
		}

		if err := one.Close(t.Context()); err != nil {
			t.Error(err)
		}

		handled := func() int {
			mu.Lock()
			defer mu.Unlock()
			return len(times)
		}

		t.Logf("%d messages are left for the second member", all-handled())
		two := member()
		eventually.True(t, "all messages", func() bool { return handled() == all })
		if err := two.Close(t.Context()); err != nil {
			t.Error(err)
		}

		mu.Lock()
		defer mu.Unlock()

		for text, n := range times {
			if n != 1 {
				return fmt.Errorf("message %s was handled %d times", text, n)
			}
		}

		return nil
	})
}

// withoutDuplicates runs a scenario that returns an error if a message was delivered twice.
// client-go gives a send-back a fixed 3 s and commits offsets one-way, so on a stalled machine
// a duplicate is correct. Lost messages fail the test at once.
func withoutDuplicates(scenario func(*testing.T, *clientGoTarget) error) func(*testing.T, *clientGoTarget) {
	return func(t *testing.T, g *clientGoTarget) {
		harness.Attempt(t, func() error { return scenario(t, g) })
	}
}
