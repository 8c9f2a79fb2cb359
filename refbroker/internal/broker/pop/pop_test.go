package pop

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestPop: a group gets each message of all queues once, and those again that it does
// not acknowledge.
func TestPop(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		topic string // of those that are redelivered
		set   func(*config.Config)
	}{
		{"V1", "%RETRY%G_T", func(*config.Config) {}},
		{"V2", "%RETRY%G+T", func(c *config.Config) { c.RetryTopicV2 = true }},
		{"SYNC_FLUSH", "%RETRY%G_T", func(c *config.Config) { c.FlushDiskType = "SYNC_FLUSH" }},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			p := startPeer(t, quickTimer, byHand, row.set)
			p.sendAll("T", "a1", "a2", "b3", "b4", "c5", "c6")
			begun := time.Now()
			p.popAll("G", "T", 6, func(m *protocol.Message, info *protocol.PopInfo) {
				if m.Topic != "T" || m.ReconsumeTimes != 0 || info.Retry != 0 {
					t.Errorf("%s: topic %s, delivered %d times before, %s", m.Body, m.Topic, m.ReconsumeTimes, info)
				}
				if m.Body[0] == 'a' {
					p.ok(protocol.CodeAckMessage, ackFields("G", "T", info), nil)
				}
			}, "invisibleTime", "1000")
			if got := p.pop("G", "T"); got.code != protocol.RespPollingTimeout || got.remark != "NO_MESSAGE_IN_QUEUE" {
				t.Errorf("while all are held: code %d %s, %q", got.code, got.remark, got.bodies())
			}
			if got := p.pop("other", "T"); len(got.messages) != 6 {
				t.Errorf("another group gets %q", got.bodies())
			}
			p.revived(row.topic, 4)
			again := map[string]bool{}
			p.popAll("G", "T", 4, func(m *protocol.Message, info *protocol.PopInfo) {
				again[string(m.Body)] = true
				first, _ := protocol.Property(m.Properties, protocol.PropFirstPopTime)
				if m.Topic != "T" || m.ReconsumeTimes != 1 || info.Topic("T", "G") != row.topic || first == "" || m.Body[0] == 'a' {
					t.Errorf("%s comes again: topic %s, delivered %d times before, %s, first at %q", m.Body, m.Topic, m.ReconsumeTimes, info, first)
				}
				p.ok(protocol.CodeAckMessage, ackFields("G", "T", info), nil)
			})
			if took := time.Since(begun); len(again) != 4 || took < time.Second {
				t.Errorf("%v come again after %s", again, took)
			}
			for stat, want := range map[string]string{"BROKER_ACK_NUMS": "6", "BROKER_CK_NUMS": ""} {
				if resp := p.call(protocol.CodeViewBrokerStatsData, fields("statsName", stat, "statsKey", "DefaultCluster"), nil); resp.Status != 0 {
					t.Errorf("%s (%s): %s", stat, want, resp.Remark)
				}
			}
		})
	}
}

// TestPopRefusals compares the codes of rejected requests about POP with Java's.
func TestPopRefusals(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.sendAll("T", "a")
	off := protocol.NewSubscriptionGroupConfig("off")
	off.ConsumeEnable = false
	p.b.tables.Groups.Update(off)
	p.b.tables.Topics.Update(protocol.TopicConfig{TopicName: "W", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 2})
	got := p.pop("g", "T")
	ack := func(more ...string) protocol.Fields {
		f := ackFields("g", "T", &got.info[0])
		for i := 0; i < len(more); i += 2 {
			at := slices.IndexFunc(f, func(one protocol.Field) bool { return one.Key == more[i] })
			f[at].Value = more[i+1]
		}
		return f
	}
	for _, tc := range []struct {
		name string
		code protocol.RequestCode
		f    protocol.Fields
		want protocol.ResponseCode
	}{
		{"too many messages", protocol.CodePopMessage, popFields("g", "T", "maxMsgNums", "33"), 29},
		{"no messages", protocol.CodePopMessage, popFields("g", "T", "maxMsgNums", "0"), 29},
		{"long over", protocol.CodePopMessage, popFields("g", "T", "bornTime", "1000"), 210},
		{"unknown topic", protocol.CodePopMessage, popFields("g", "nowhere"), 17},
		{"write only topic", protocol.CodePopMessage, popFields("g", "W"), 16},
		{"queue too high", protocol.CodePopMessage, popFields("g", "T", "queueId", "4"), 29},
		{"group off", protocol.CodePopMessage, popFields("off", "T"), 16},
		{"bad filter", protocol.CodePopMessage, popFields("g", "T", "expType", "SQL92", "exp", "a >"), 23},
		{"names too long", protocol.CodePopMessage, popFields(strings.Repeat("g", 250), "T"), 29},
		{"held for longer than the timer can", protocol.CodePopMessage, popFields("h", "T", "invisibleTime", "999999999999"), 13},
		{"peek at an unknown topic", protocol.CodePeekMessage, popFields("g", "nowhere"), 17},
		{"notification without topic", protocol.CodeNotification, fields("consumerGroup", "g"), 1},
		{"polls of a queue too high", protocol.CodePollingInfo, popFields("g", "T", "queueId", "4"), 29},
		{"ack of an unknown topic", protocol.CodeAckMessage, ack("topic", "nowhere"), 17},
		{"ack of a queue too high", protocol.CodeAckMessage, ack("queueId", "4"), 13},
		{"ack of an offset too high", protocol.CodeAckMessage, ack("offset", "7"), 208},
		{"ack without a handle", protocol.CodeAckMessage, ack("extraInfo", "1 2 3"), 1},
		{"ack of a revive queue that is none", protocol.CodeAckMessage, ack("extraInfo", "0 1 1 8 0 broker-t 0 0"), 13},
		{"ack of a group that only the last master knew", protocol.CodeAckMessage, ack("consumerGroup", "new"), 0},
		{"ack of a group that cannot be", protocol.CodeAckMessage, ack("consumerGroup", "no body"), 26},
		{"change without a time", protocol.CodeChangeMessageInvisibleTime, ack(), 1},
		{"batch of nothing", protocol.CodeBatchAckMessage, nil, 208},
	} {
		if resp := p.call(tc.code, tc.f, nil); resp.Status != tc.want || resp.Remark == "" && tc.want != 208 && tc.want != 0 {
			t.Errorf("%s: code %d %q, want %d", tc.name, resp.Status, resp.Remark, tc.want)
		}
	}
	if got := p.pop("h", "T"); len(got.messages) != 1 {
		t.Errorf("after a pop whose checkpoint was refused: %d %s", got.code, got.remark)
	}
}

// TestPopFewerQueues: what a consumer has in hand can be acknowledged after its queue was taken away.
func TestPopFewerQueues(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.sendAll("T", "a", "b", "c", "d")
	held := map[int32]protocol.PopInfo{}
	for _, order := range []string{"false", "true"} {
		p.popAll("G"+order, "T", 4, func(_ *protocol.Message, info *protocol.PopInfo) { held[info.QueueID] = *info }, "order", order)
		c := p.b.tables.Topics.Get("T").TopicConfig
		c.ReadQueueNums = 2
		p.b.tables.Topics.Update(c)
		last := held[3]
		changed := p.ok(protocol.CodeChangeMessageInvisibleTime, ackFields("G"+order, "T", &last, "invisibleTime", "60000"), nil)
		var h protocol.ChangeInvisibleTimeResponseHeader
		if err := h.Decode(changed.Fields); err != nil {
			t.Fatal(err)
		}
		last.PopTime, last.InvisibleTime = h.PopTime, h.InvisibleTime
		p.ok(protocol.CodeAckMessage, ackFields("G"+order, "T", &last), nil)
		c.ReadQueueNums = 4
		p.b.tables.Topics.Update(c)
	}
	if at := p.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "Gtrue"}, 3); at != 1 {
		t.Errorf("a group that consumes in order is at %d after its message, want 1", at)
	}
}

// TestPopWaits holds pops until there is a message that they want.
func TestPopWaits(t *testing.T) {
	t.Parallel()
	p := startPeer(t, func(c *config.Config) { c.PopPollingSize = 1 })
	p.sendAll("T", "a0", "a1", "a2", "a3")
	for _, group := range []string{"G", "H", "I", "J"} {
		p.popAll(group, "T", 4, func(*protocol.Message, *protocol.PopInfo) {})
	}
	wait := []string{"pollTime", "60000"}
	any := p.goPop(popFields("G", "T", wait...))
	queue := p.goPop(popFields("H", "T", append(wait, "queueId", "2")...))
	tagged := p.goPop(popFields("I", "T", append(wait, "exp", "b")...))
	sized := p.goPop(popFields("J", "T", append(wait, "exp", "size > 5", "expType", "SQL92")...))
	p.popsWait(4)
	if resp := p.ok(protocol.CodePollingInfo, popFields("G", "T"), nil); resp.Fields[0].Value != "1" {
		t.Errorf("pops that wait: %v", resp.Fields)
	}
	p.send("T", 1, "a4", props("TAGS", "a", "size", "2"))
	if got := <-any; got.code != 0 || got.bodies()[0] != "a4" {
		t.Errorf("any queue: code %d %s, %v", got.code, got.remark, got.bodies())
	}
	p.popsWait(3)
	p.send("T", 2, "b5", props("TAGS", "b", "size", "2"))
	for what, c := range map[string]<-chan *popped{"queue": queue, "tagged": tagged} {
		if got := <-c; got.code != 0 || got.bodies()[0] != "b5" || len(got.messages) != 1 {
			t.Errorf("%s: code %d %s, %v", what, got.code, got.remark, got.bodies())
		}
	}
	p.popsWait(1)
	p.send("T", 3, "a6", props("size", "6"))
	if got := <-sized; got.code != 0 || got.bodies()[0] != "a6" {
		t.Errorf("sized: code %d %s, %v", got.code, got.remark, got.bodies())
	}
	first, second := p.goPop(popFields("H", "T", append(wait, "queueId", "0")...)), p.goPop(popFields("H", "T", append(wait, "queueId", "0")...))
	p.popsWait(2)
	if got := p.pop("H", "T", append(wait, "queueId", "0")...); got.code != protocol.RespPollingFull {
		t.Errorf("one more than popPollingSize: code %d %s", got.code, got.remark)
	}
	begun := time.Now()
	if got := p.pop("I", "T", "pollTime", "250", "exp", "b"); got.code != protocol.RespPollingTimeout || time.Since(begun) < 150*time.Millisecond {
		t.Errorf("code %d %s after %s, want 210 after 200 ms", got.code, got.remark, time.Since(begun))
	}
	if err := p.b.Close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []<-chan *popped{first, second} {
		if got := <-c; got == nil || got.code != protocol.RespPollingTimeout {
			t.Errorf("a broker that stops answers %+v", got)
		}
	}
}

// TestPopPassesOver: while one pop waits for a slow disk in one queue, another one gets
// messages from the other queues.
func TestPopPassesOver(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.sendAll("T", "a", "b", "c")
	q := p.b.pop.queues.queue(QueueKey{protocol.TopicGroup{Topic: "T", Group: "G"}, 1})
	p.b.tables.Offsets.Commit(protocol.TopicGroup{Topic: "T", Group: "G"}, 1, 0)
	q.mu.Lock()
	slow := time.AfterFunc(time.Minute, q.mu.Unlock)
	got := p.pop("G", "T")
	if fmt.Sprint(got.bodies(), got.h.RestNum) != "[a c] 1" {
		t.Errorf("%q, %d left; want a and c, 1 left", got.bodies(), got.h.RestNum)
	}
	if slow.Stop() {
		q.mu.Unlock()
	}
}

// TestPopGetsOn: a group whose filter wants only few messages gets past many others without
// a pause, even in small steps.
func TestPopGetsOn(t *testing.T) {
	t.Parallel()
	p := startPeer(t, func(c *config.Config) { c.MaxFilterMessageSize = 1 })
	p.sendAll("T", "a")
	for range 300 {
		p.b.store.Append(&protocol.Message{Topic: "T", Body: []byte("a"), BornHost: p.b.storeHost})
	}
	p.sendAll("T", "b")
	got := p.pop("G", "T", "exp", "b", "maxMsgNums", "1", "pollTime", "10000")
	if fmt.Sprint(got.bodies()) != "[b]" {
		t.Errorf("code %d %s, %q", got.code, got.remark, got.bodies())
	}
}

// TestPopLarge has messages in four queues that do not fit into one response.
func TestPopLarge(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.sendAll("T", "a", "b", "c", "d")
	p.popAll("G", "T", 4, func(*protocol.Message, *protocol.PopInfo) {})
	for queue := range int32(4) {
		p.b.store.Append(&protocol.Message{Topic: "T", QueueID: queue, Body: make([]byte, 4<<20), BornHost: p.b.storeHost})
	}
	p.b.awaitDispatch()
	peeked := decodePulled(t, p.ok(protocol.CodePeekMessage, popFields("G", "T"), nil))
	first, second := p.pop("G", "T"), p.pop("G", "T")
	if len(peeked.messages) != 3 || len(first.messages) != 3 || first.h.RestNum != 1 || len(second.messages) != 1 {
		t.Errorf("%d messages, %d left, then %d; %d were seen before", len(first.messages), first.h.RestNum, len(second.messages), len(peeked.messages))
	}
}

// askedPoller counts how often it is asked.
type askedPoller struct{ asked *int }

func (a askedPoller) Wake() {}

func (a askedPoller) request() *remoting.Request { return &remoting.Request{Conn: &remoting.Conn{}} }

func (a askedPoller) filter() any { return a.asked }

func (a askedPoller) matches(*store.Arrival) bool { *a.asked++; return false }

// TestPopWaitsAskOnce: many requests wait with the same filter. For each message the filter
// is evaluated only once.
func TestPopWaitsAskOnce(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	asked := 0
	for range 100 {
		p.b.pop.heldPops.hold(askedPoller{&asked}, messageProbe{p: p.b.pop, k: protocol.TopicGroup{Topic: "T", Group: "G"}, queue: -1}, time.Now().Add(time.Hour), 1)
	}
	if p.b.pop.heldPops.arrived(&store.Arrival{Topic: "T", Offset: 1}); asked != 1 {
		t.Errorf("asked %d times", asked)
	}
}

// TestPopLooks asks what there is without taking it.
func TestPopLooks(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.sendAll("T", "a", "b")
	notice := func(wait string) string {
		resp := p.ok(protocol.CodeNotification, popFields("G", "T", "pollTime", wait), nil)
		has, _ := resp.Fields.Get("hasMsg")
		return has
	}
	if has := notice("0"); has != "true" {
		t.Errorf("two messages: hasMsg %s", has)
	}
	got := decodePulled(t, p.ok(protocol.CodePeekMessage, popFields("G", "T"), nil))
	if bodies := got.bodies(); len(bodies) != 2 {
		t.Errorf("peek: %q", bodies)
	}
	p.popAll("G", "T", 2, func(*protocol.Message, *protocol.PopInfo) {})
	if resp := p.call(protocol.CodePeekMessage, popFields("G", "T"), nil); resp.Status != protocol.RespPullNotFound {
		t.Errorf("peek after the last message: code %d %s", resp.Status, resp.Remark)
	}
	if has := notice("0"); has != "false" {
		t.Errorf("no messages: hasMsg %s", has)
	}
	answer := make(chan string)
	go func() { answer <- notice("60000") }()
	eventually(t, "a notification that waits", func() bool { return p.b.pop.heldNotifications.count.Load() == 1 })
	p.send("T", 0, "c", "")
	if has := <-answer; has != "true" {
		t.Errorf("a message came: hasMsg %s", has)
	}
}

// TestPopChanges changes when messages are redelivered, and acknowledges others in one request.
func TestPopChanges(t *testing.T) {
	t.Parallel()
	p := startPeer(t, quickTimer, byHand)
	p.sendAll("T", "later", "sooner", "done", "with")
	due := int64(0)
	var batch protocol.BatchAckBody
	batch.BrokerName = p.b.Name()
	batch.Acks = []protocol.BatchAck{{ConsumerGroup: "G", Topic: "T", Retry: "0", QueueID: 99, BitSet: []byte{1}}}
	p.popAll("G", "T", 4, func(m *protocol.Message, info *protocol.PopInfo) {
		due = info.PopTime + info.InvisibleTime
		after := map[string]string{"later": "3600000", "sooner": "100"}[string(m.Body)]
		if after == "" {
			bits := make([]byte, info.QueueOffset-info.StartOffset+1)
			bits[len(bits)-1] = 1
			batch.Acks = append(batch.Acks, protocol.BatchAck{
				ConsumerGroup: "G", Topic: "T", Retry: "0", StartOffset: info.StartOffset, QueueID: info.QueueID,
				ReviveQueueID: info.ReviveQueueID, PopTime: info.PopTime, InvisibleTime: info.InvisibleTime, BitSet: bits,
			})
			return
		}
		resp := p.ok(protocol.CodeChangeMessageInvisibleTime, ackFields("G", "T", info, "invisibleTime", after), nil)
		if at, _ := resp.Fields.Get("popTime"); at <= number(info.PopTime) {
			t.Errorf("%s is known by time %s, popped at %d", m.Body, at, info.PopTime)
		}
	}, "invisibleTime", "1000")
	if resp := p.call(protocol.CodeBatchAckMessage, nil, &batch); resp.Status != protocol.RespMessageIllegal {
		t.Errorf("a batch whose first queue does not exist: code %d %s", resp.Status, resp.Remark)
	}
	eventually(t, "the time of all four", func() bool { return p.b.pop.settledTime(nil) > due+reviveMargin })
	p.revived("%RETRY%G_T", 1)
	p.popAll("G", "T", 1, func(m *protocol.Message, _ *protocol.PopInfo) {
		if string(m.Body) != "sooner" {
			t.Errorf("%s comes again", m.Body)
		}
	})
	if got := p.pop("G", "T"); len(got.messages) > 0 {
		t.Errorf("%q come again", got.bodies())
	}
}

func TestLongestPoll(t *testing.T) {
	if now := time.Now(); !pollDeadline(now, now.UnixMilli(), math.MaxInt64).After(now) {
		t.Error("the longest poll does not wait")
	}
}

func TestPopQueueLimit(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.send("T", 0, "m", "")
	p.pop("g", "T")
	p.b.pop.queues.full.Store(true)
	if got := p.pop("h", "T"); got.remark != errPopLimit.Error() {
		t.Errorf("pop of another group: code %d %s", got.code, got.remark)
	}
}

// TestPopHeedsChanges: while pops wait, their topic gets another queue, and one of their groups is
// switched off.
func TestPopHeedsChanges(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	c := protocol.NewTopicConfig("T")
	c.ReadQueueNums, c.WriteQueueNums = 1, 1
	p.b.tables.Topics.Update(c)
	waiting, off := p.goPop(popFields("G", "T", "pollTime", "60000")), p.goPop(popFields("off", "T", "pollTime", "60000"))
	p.popsWait(2)
	c.ReadQueueNums, c.WriteQueueNums = 2, 2
	p.b.tables.Topics.Update(c)
	g := protocol.NewSubscriptionGroupConfig("off")
	g.ConsumeEnable = false
	p.b.tables.Groups.Update(g)
	p.send("T", 1, "a", "")
	if got := <-waiting; fmt.Sprint(got.bodies()) != "[a]" {
		t.Errorf("a message in the new queue: code %d %s, %q", got.code, got.remark, got.bodies())
	}
	if got := <-off; got.code != protocol.RespNoPermission {
		t.Errorf("a group that may not consume: code %d %s, %q", got.code, got.remark, got.bodies())
	}
}

// TestPopFromAnyQueue: with a backlog in all queues, each of them may come first.
func TestPopFromAnyQueue(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	c := protocol.NewTopicConfig("T")
	c.ReadQueueNums, c.WriteQueueNums = 200, 200
	p.b.tables.Topics.Update(c)
	for queue := range c.ReadQueueNums {
		p.send("T", queue, "m", "")
	}
	for i := range 100 {
		if got := p.pop(fmt.Sprint("g", i), "T", "maxMsgNums", "1"); len(got.info) == 1 && got.info[0].QueueID >= 100 {
			return
		}
	}
	t.Error("100 groups began with one of the first 100 queues of 200")
}

// TestSharedRetryTopic: three groups have the retry topic %RETRY%bill_eu_pay. Each gets only its own messages.
func TestSharedRetryTopic(t *testing.T) {
	t.Parallel()
	const shared = "%RETRY%bill_eu_pay"
	p := startPeer(t, quickTimer, byHand, func(c *config.Config) { c.MessageDelayLevel = "0s" })
	for group, topic := range map[string]string{"bill": "eu_pay", "bill_eu": "pay"} {
		p.send(topic, 0, "of "+group, "")
		p.pop(group, topic, "invisibleTime", "1")
	}
	p.revived(shared, 2)
	p.send("other", 0, "of bill_eu_pay", props("ORIGIN_GROUP", "bill"))
	at := p.pullAll("other", 0, 1)[0].PhysicalOffset
	p.ok(protocol.CodeConsumerSendMsgBack, fields("group", "bill_eu_pay", "offset", number(at), "delayLevel", "1"), nil)
	eventually(t, "the message that was sent back", func() bool { return p.b.store.MaxOffset(shared, 0) == 3 })

	if got := p.pull(pullHeader("bill_eu_pay", shared, 0, 0, 0, "*")).bodies(); !slices.Equal(got, []string{"of bill_eu_pay"}) {
		t.Errorf("bill_eu_pay pulls %q", got)
	}
	if got := p.pull(pullHeader("TOOLS_CONSUMER", shared, 0, 0, 0, "*")).bodies(); len(got) != 3 {
		t.Errorf("mqadmin sees %q", got)
	}
	peeked := decodePulled(t, p.call(protocol.CodePeekMessage, popFields("bill", "eu_pay"), nil))
	if got := peeked.bodies(); !slices.Equal(got, []string{"of bill"}) {
		t.Errorf("bill peeks %q", got)
	}
	if got := p.pop("bill_eu", "pay").bodies(); !slices.Equal(got, []string{"of bill_eu"}) {
		t.Errorf("bill_eu pops %q", got)
	}
	p.ok(protocol.CodeDeleteTopicInBroker, fields("topic", "pay"), nil)
	got := p.pop("bill", "eu_pay")
	if !slices.Equal(got.bodies(), []string{"of bill"}) {
		t.Fatalf("after the other topic was deleted, bill pops %q", got.bodies())
	}
	if _, has := protocol.Property(got.messages[0].Properties, "ORIGIN_GROUP"); has {
		t.Error("the consumer sees the broker's property")
	}
}

// BenchmarkPopWaits has a message wake a pop of each group. Then all wait again.
func BenchmarkPopWaits(b *testing.B) {
	br := startBroker(b, testConfig(storetest.TempDir(b)), slog.New(slog.DiscardHandler))
	for _, groups := range []int{1000, 5000} {
		b.Run(fmt.Sprint(groups), func(b *testing.B) {
			w := newWaitTable(br.pop, false)
			for i := range groups {
				patientPoller{w, messageProbe{p: br.pop, k: protocol.TopicGroup{Topic: "T", Group: fmt.Sprint("group-", i)}, queue: -1}}.Wake()
			}
			for b.Loop() {
				w.arrived(&store.Arrival{Topic: "T"})
				w.ready.Wait()
			}
			w.close()
		})
	}
}

// patientPoller waits again whenever it is woken.
type patientPoller struct {
	w    *waitTable
	look messageProbe
}

func (x patientPoller) Wake() { x.w.hold(x, x.look, time.Now().Add(time.Hour), 1) }

func (x patientPoller) request() *remoting.Request { return &remoting.Request{Conn: &remoting.Conn{}} }

func (x patientPoller) filter() any { return nil }

func (x patientPoller) matches(*store.Arrival) bool { return true }
