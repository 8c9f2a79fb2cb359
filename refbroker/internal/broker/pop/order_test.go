package pop

import (
	"fmt"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// TestPopInOrder: nobody gets more messages of a queue until those that were popped are
// acknowledged.
func TestPopInOrder(t *testing.T) {
	t.Parallel()
	cfg := brokertest.Config(storetest.TempDir(t))
	p := startWith(t, cfg)
	for i := range 4 {
		p.Send("T", 1, fmt.Sprint("m", i), "")
	}
	p.PullAll("T", 1, 4)
	pop := func(more ...string) *brokertest.PopResult {
		t.Helper()
		return p.Pop("G", "T", append([]string{"order", "true", "maxMsgNums", "2", "queueId", "1"}, more...)...)
	}
	first := pop("attemptId", "one")
	if fmt.Sprint(first.Bodies(), first.Header.ReviveQueueID, " ", first.Header.OrderCountInfo) != "[m0 m1] 999 0 1 0" {
		t.Fatalf("first pop: %q, %+v", first.Bodies(), first.Header)
	}
	if got := pop("attemptId", "two"); got.Code != protocol.RespPollingTimeout {
		t.Errorf("while they are held: code %d, %q", got.Code, got.Bodies())
	}
	again := pop("attemptId", "one")
	if fmt.Sprint(again.Bodies(), " ", again.Header.OrderCountInfo) != "[m0 m1] 0 1 0" {
		t.Errorf("the same attempt: %q, %+v", again.Bodies(), again.Header)
	}
	p.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", &first.Info[0]), nil) // of a superseded pop: no effect
	q := p.b.pop.queues.queue(QueueKey{protocol.TopicGroup{Topic: "T", Group: "G"}, 1})
	q.mu.Lock() // like a pop that waits for the disk; no connection may block on it
	slow := time.AfterFunc(time.Minute, q.mu.Unlock)
	p.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", &again.Info[0]), nil)
	p.MustCall(protocol.CodeChangeMessageInvisibleTime,
		brokertest.AckFields("G", "T", &again.Info[1], "invisibleTime", "60000"), nil)
	if !slow.Stop() {
		t.Fatal("an acknowledgement in order held up its connection")
	}
	q.mu.Unlock()
	if at := p.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "G"}, 1); at != 1 {
		t.Errorf("the group is at %d after its first message, want 1", at)
	}
	p.close()

	p = startWith(t, cfg) // remembers the unacknowledged messages
	if got := pop(); got.Code != protocol.RespPollingTimeout {
		t.Errorf("after a restart: code %d, %q", got.Code, got.Bodies())
	}
	waiting := p.GoPop(brokertest.PopFields("G", "T", "order", "true", "pollTime", "60000", "maxMsgNums", "2", "queueId", "1"))
	p.awaitHeldPops(1)
	p.MustCall(protocol.CodeChangeMessageInvisibleTime, brokertest.AckFields("G", "T", &again.Info[1], "invisibleTime", "300"), nil)
	got := <-waiting
	if fmt.Sprint(got.Bodies(), " ", got.Header.OrderCountInfo) != "[m1 m2] 0 qo1%1 1;0 1 0" {
		t.Errorf("when its time is over: %q, %+v", got.Bodies(), got.Header)
	}
	waiting = p.GoPop(brokertest.PopFields("G", "T", "order", "true", "pollTime", "60000"))
	p.awaitHeldPops(1)
	for i := range got.Info {
		p.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", &got.Info[i]), nil)
	}
	if got := <-waiting; fmt.Sprint(got.Bodies()) != "[m3]" {
		t.Errorf("when they are done: %q", got.Bodies())
	}
	p.MustCall(protocol.CodeDeleteTopicInBroker, fields("topic", "T"), nil)
	p.Send("T", 1, "anew", "")
	p.b.awaitDispatch()
	if got := pop(); fmt.Sprint(got.Bodies()) != "[anew]" {
		t.Errorf("from a topic that was deleted and made again: %q", got.Bodies())
	}
}

// TestPopInOrderElsewhere acknowledges messages that were popped from another master.
// Earlier pops from this master do not block the queue.
func TestPopInOrderElsewhere(t *testing.T) {
	t.Parallel()
	p := startConnected(t)
	for i := range 8 {
		p.Send("T", 1, fmt.Sprint("m", i), "")
	}
	p.PullAll("T", 1, 8)
	k := QueueKey{protocol.TopicGroup{Topic: "T", Group: "G"}, 1}
	pop := func(want string) *brokertest.PopResult {
		t.Helper()
		got := p.Pop("G", "T", "order", "true", "maxMsgNums", "3", "queueId", "1")
		if fmt.Sprint(got.Bodies()) != want {
			t.Fatalf("code %d %s, %q; want %s", got.Code, got.Remark, got.Bodies(), want)
		}
		return got
	}
	ack := func(got *brokertest.PopResult, i int, want int64) {
		t.Helper()
		p.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", &got.Info[i]), nil)
		if at := p.b.tables.Offsets.Query(k.TopicGroup, 1); at != want {
			t.Errorf("the group is at %d after %s, want %d", at, got.Messages[i].Body, want)
		}
	}
	got := pop("[m0 m1 m2]")
	p.b.pop.orders.mu.Lock()
	old := *p.b.pop.orders.table[k]
	p.b.pop.orders.mu.Unlock()
	old.PopTime--
	p.b.pop.orders.forget(k) // a new master does not know of it
	ack(got, 2, 0)           // not before the others
	ack(got, 0, 1)
	p.b.tables.Offsets.Drop(func(protocol.TopicGroup) bool { return true }) // nor where the group was
	ack(got, 1, 0)
	ack(got, 0, 1)
	ack(got, 1, 2)
	ack(got, 2, 3)

	remember := func(order protocol.PopOrder) {
		p.b.pop.orders.mu.Lock()
		defer p.b.pop.orders.mu.Unlock()
		p.b.pop.orders.table[k] = &order
	}
	remember(old) // master again, it has a stale entry of its own
	got = pop("[m3 m4 m5]")
	old.Offsets = []int64{3, 1, 2}
	remember(old) // or of one that was popped again since
	ack(got, 0, 4)
	pop("[m4 m5 m6]")
}
