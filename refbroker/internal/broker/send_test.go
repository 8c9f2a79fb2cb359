package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/protocol"
)

// TestSendRejections compares the codes and remarks of rejected sends with Java's. If a row
// breaks two rules, the response is that for the one which Java checks first.
func TestSendRejections(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) { c.MaxMessageSize = 1 << 20 })
	p.b.tables.Topics.Update(
		protocol.TopicConfig{
			TopicName: "C", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, Attributes: map[string]string{"cleanup.policy": "COMPACTION"},
		},
		protocol.TopicConfig{TopicName: "Closed", ReadQueueNums: 2, WriteQueueNums: 0, Perm: 6},
		protocol.TopicConfig{TopicName: "NoTemplate", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6},
	)

	big := strings.Repeat("b", 1<<20+1)
	long := strings.Repeat("x", 128)
	for _, tc := range []struct {
		name   string
		h      *protocol.SendMessageRequestHeader
		body   string
		code   protocol.ResponseCode
		remark string
	}{
		{"no body", brokertest.SendHeader("", 0, ""), "", 1, "body"},
		{"blank topic", brokertest.SendHeader(" ", 0, ""), "b", 29, "The specified topic is blank."},
		{"illegal topic", brokertest.SendHeader("a b", 0, ""), "b", 29, "contains illegal characters"},
		{"long topic", brokertest.SendHeader(long, 0, ""), "b", 29, "longer than topic max length"},
		{"schedule topic", brokertest.SendHeader("SCHEDULE_TOPIC_XXXX", 99, ""), "b", 16,
			"Sending message to topic[SCHEDULE_TOPIC_XXXX] is forbidden."},
		{"half topic", brokertest.SendHeader("RMQ_SYS_TRANS_HALF_TOPIC", 0, ""), "b", 16, "is forbidden"},
		{"op topic", brokertest.SendHeader("RMQ_SYS_TRANS_OP_HALF_TOPIC", 0, ""), "b", 16, "is forbidden"},
		{"max checks topic", brokertest.SendHeader("TRANS_CHECK_MAX_TIME_TOPIC", 0, ""), "b", 16, "is forbidden"},
		{"self test topic", brokertest.SendHeader("SELF_TEST_TOPIC", 0, ""), "b", 16, "is forbidden"},
		{"moved topic", brokertest.SendHeader("OFFSET_MOVED_EVENT", 0, ""), "b", 16, "is forbidden"},
		{"no template", withTemplate("NoTemplate"), "b", 17, "topic[new] not exist, apply first please!"},
		{"unknown template", withTemplate("nowhere"), "b", 17, "not exist"},
		{"queue too high", brokertest.SendHeader("C", 1, ""), "b", 29,
			"request queueId[1] is illegal, TopicConfig [topicName=C, readQueueNums=1, writeQueueNums=1, perm=RW-"},
		{"no queue to choose", brokertest.SendHeader("Closed", -1, ""), "b", 1, "has no queue to write to"},
		{"compaction without key", brokertest.SendHeader("C", 0, ""), "b", 13, "Required message key is missing"},
		{"body too big", brokertest.SendHeader("Big", 0, ""), big, 13,
			"msg body length limit 1048576B, msg properties length limit 32KB."},
		{"properties too big", brokertest.SendHeader("Big", 0, props("p", strings.Repeat("v", 32760))), "b", 13, "limit 32KB"},
		{"retry of an illegal group", brokertest.SendHeader("%RETRY%", 0, ""), "b", 26, "subscription group not exist"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			resp := p.TrySend(tc.h, tc.body)
			if resp.Status != tc.code || !strings.Contains(resp.Remark, tc.remark) {
				t.Errorf("code %d %q, want %d %q", resp.Status, resp.Remark, tc.code, tc.remark)
			}
			if v, _ := resp.Fields.Get("TRACE_ON"); v != "true" {
				t.Errorf("fields %v have no TRACE_ON", resp.Fields)
			}
		})
	}

	for _, topic := range []string{"Tx", "Ti", "Big"} {
		if end := p.b.store.MaxOffset(topic, 0); end != 0 {
			t.Errorf("%s holds %d rejected messages", topic, end)
		}
	}
}

func withTemplate(name string) *protocol.SendMessageRequestHeader {
	h := brokertest.SendHeader("new", 0, "")
	h.DefaultTopic = name
	return h
}

func TestSendBeforeAllowed(t *testing.T) {
	t.Parallel()
	p := startConnected(t, func(c *Config) { c.StartAcceptSendRequest = time.Now().Add(time.Hour).UnixMilli() })
	if resp := p.TrySend(brokertest.SendHeader("T", 0, ""), "b"); resp.Status != 1 ||
		!strings.HasPrefix(resp.Remark, "broker unable to service, until ") {
		t.Errorf("code %d %q", resp.Status, resp.Remark)
	}
}

// TestReadOnlyBroker: a read-only broker rejects only sends to ordered topics. For other
// topics, name servers do not send producers to it.
func TestReadOnlyBroker(t *testing.T) {
	t.Parallel()
	p := startConnected(t, func(c *Config) { c.BrokerPermission = protocol.PermRead })
	p.b.tables.Topics.Update(protocol.TopicConfig{TopicName: "Ord", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, Order: true})
	if resp := p.TrySend(brokertest.SendHeader("Ord", 0, ""), "b"); resp.Status != 16 ||
		resp.Remark != "the broker[127.0.0.1] sending message is forbidden" {
		t.Errorf("ordered topic: code %d %q", resp.Status, resp.Remark)
	}
	p.Send("Any", 0, "b", "")
}

func TestAutoCreatedTopics(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	for _, tc := range []struct {
		topic, template string
		asked, queues   int32
	}{
		{"few", protocol.TopicAutoCreate, 2, 2},
		{"many", protocol.TopicAutoCreate, 99, 8},
		{"none", protocol.TopicAutoCreate, -3, 0},
		{"cluster", "DefaultCluster", 99, 16},
		{"broker", "broker-t", 99, 1},
	} {
		h := brokertest.SendHeader(tc.topic, -1, "")
		h.DefaultTopic = tc.template
		h.DefaultTopicQueueNums = tc.asked
		p.TrySend(h, "b")
		c := p.b.tables.Topics.Get(tc.topic)
		if c == nil || c.WriteQueueNums != tc.queues || c.ReadQueueNums != tc.queues || c.Perm != 6 {
			t.Errorf("%s: %+v, want %d queues", tc.topic, c, tc.queues)
		}
	}
}

func TestNoAutoCreation(t *testing.T) {
	t.Parallel()
	p := startConnected(t, func(c *Config) { c.AutoCreateTopicEnable = false })
	if resp := p.TrySend(brokertest.SendHeader("T", 0, ""), "b"); resp.Status != protocol.RespTopicNotExist {
		t.Errorf("code %d %q", resp.Status, resp.Remark)
	}
	p.Send("%RETRY%g", 0, "b", "") // always there
}

// withChecksum returns properties followed by the marked checksum property, whose value it takes from the stored ones.
func withChecksum(properties, stored string) string {
	crc, _ := protocol.Property(stored, protocol.PropCRC32)
	return properties + "\x02" + props(protocol.PropCRC32, crc)
}

// TestStoredProperties checks which of a client's properties reach the log.
func TestStoredProperties(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) {
		c.TraceOn = false
		c.RegionID = "here"
	})

	for i, tc := range []struct{ name, sent, want string }{
		{"plain", props("a", "1"),
			props("a", "1", "MSG_REGION", "here", "TRACE_ON", "false", "CLUSTER", "DefaultCluster", "UNIQ_KEY", "*")},
		{"no separator at the end", "a\x011",
			props("a", "1", "MSG_REGION", "here", "TRACE_ON", "false", "CLUSTER", "DefaultCluster", "UNIQ_KEY", "*")},
		{"own key kept", props("UNIQ_KEY", "mine"),
			props("UNIQ_KEY", "mine", "MSG_REGION", "here", "TRACE_ON", "false", "CLUSTER", "DefaultCluster")},
		{"broker's replaced", props("MSG_REGION", "x", "POP_CK", "y", "a", "1", "CLUSTER", "z"),
			props("a", "1", "MSG_REGION", "here", "TRACE_ON", "false", "CLUSTER", "DefaultCluster", "UNIQ_KEY", "*")},
	} {
		topic := fmt.Sprint("T", i)
		p.Send(topic, 0, "b", tc.sent)
		got := p.PullAll(topic, 0, 1)[0].Properties
		want := tc.want
		if strings.Contains(want, "*") {
			key, _ := protocol.Property(got, protocol.PropUniqKey)
			want = strings.Replace(want, "*", key, 1)
		}

		want = withChecksum(want, got)
		if got != want {
			t.Errorf("%s: stored %q, want %q", tc.name, got, want)
		}
	}
}

func TestBatch(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	var body []byte
	for i := range 3 {
		body = protocol.AppendBatchItem(body, int32(i), fmt.Append(nil, "m", i), props("TAGS", fmt.Sprint("t", i)))
	}

	h := brokertest.SendHeader("T", 2, props("b", "common"))
	h.Batch = true

	send := func(h *protocol.SendMessageRequestHeader, body []byte) *protocol.Command {
		return p.Invoke(&protocol.Command{Code: protocol.CodeSendBatchMessage, Header: h, Body: body})
	}

	resp := send(h, body)
	var got protocol.SendMessageResponseHeader
	if err := got.Decode(resp.Fields); err != nil || resp.Status != 0 {
		t.Fatalf("code %d %s, %v", resp.Status, resp.Remark, err)
	}

	ids := strings.Split(got.MsgID, ",")
	all := p.PullAll("T", 2, 3)
	for i := range all {
		m := &all[i]
		_, at, err := protocol.ParseOffsetMsgID(ids[i])
		if err != nil || at != m.PhysicalOffset {
			t.Errorf("id %d is %s, message is at %d", i, ids[i], m.PhysicalOffset)
		}

		tag, _ := protocol.Property(m.Properties, "TAGS")
		common, _ := protocol.Property(m.Properties, "b")
		if string(m.Body) != fmt.Sprint("m", i) || m.Flag != int32(i) || tag != fmt.Sprint("t", i) || common != "common" ||
			m.QueueOffset != int64(i) {
			t.Errorf("message %d: %+v", i, m)
		}
	}

	retry := brokertest.SendHeader("%RETRY%g", 0, "")
	retry.Batch = true
	delayed := brokertest.SendHeader("T", 0, props("DELAY", "1"))
	delayed.Batch = true

	for name, resp := range map[string]*protocol.Command{"retry topic": send(retry, body), "delay": send(delayed, body)} {
		if resp.Status != protocol.RespMessageIllegal {
			t.Errorf("%s: code %d %s, want 13", name, resp.Status, resp.Remark)
		}
	}

	// Each message gets a copy of the header's properties, which may be more than there is memory.
	var many []byte
	for len(many) < 4<<20-100 {
		many = protocol.AppendBatchItem(many, 0, nil, "")
	}

	wide := brokertest.SendHeader("T", 0, props("b", strings.Repeat("x", 30_000)))
	wide.Batch = true
	if resp := send(wide, many); resp.Status != protocol.RespMessageIllegal {
		t.Errorf("gigabytes of properties: code %d %s, want 13", resp.Status, resp.Remark)
	}
	if resp := send(h, body[:len(body)-1]); resp.Status != protocol.RespSystemError || !strings.Contains(resp.Remark, "batch") {
		t.Errorf("cut off: code %d %s, want 1", resp.Status, resp.Remark)
	}
}

// TestBatchIDs sends a batch as Java's client does: each message has an id, and the batch has
// another. Consumers see the ids that the producer was told.
func TestBatchIDs(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	var body []byte
	for _, id := range []string{"first", "second"} {
		body = protocol.AppendBatchItem(body, 0, []byte("m"), props("UNIQ_KEY", id))
	}

	h := brokertest.SendHeader("T", 1, props("UNIQ_KEY", "all", "WAIT", "true"))
	h.Batch = true
	if resp := p.Invoke(&protocol.Command{Code: protocol.CodeSendBatchMessage, Header: h, Body: body}); resp.Status != 0 {
		t.Fatalf("code %d %s", resp.Status, resp.Remark)
	}

	all := p.PullAll("T", 1, 2)
	for i, want := range []string{"first", "second"} {
		id, _ := protocol.Property(all[i].Properties, "UNIQ_KEY")
		if wait, _ := protocol.Property(all[i].Properties, "WAIT"); id != want || wait != "true" {
			t.Errorf("message %d: %q", i, all[i].Properties)
		}
	}
}

// TestSyncFlush sends many messages over one connection to a broker that
// responds when they are on disk.
func TestSyncFlush(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) { c.FlushDiskType = "SYNC_FLUSH" })
	p.Send("T", 0, "first", "")

	const n = 200
	done := make(chan string, n)
	for i := range n {
		cmd := &protocol.Command{
			Code: protocol.CodeSendMessageV2, Header: brokertest.SendHeader("T", 0, ""), Body: fmt.Append(nil, "m", i),
		}
		err := p.Conn.Go(p.b.Addr(), cmd, func(resp *protocol.Command, err error) {
			switch {
			case err != nil:
				done <- err.Error()
			case resp.Status != protocol.RespSuccess:
				done <- resp.Remark
			default:
				done <- ""
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	for range n {
		if problem := <-done; problem != "" {
			t.Fatal(problem)
		}
	}

	for i, m := range p.PullAll("T", 0, n+1)[1:] {
		if want := fmt.Sprint("m", i); string(m.Body) != want {
			t.Fatalf("message %d is %s: order of one connection is lost", i, m.Body)
		}
	}

	if s := p.b.store.Stats(); s.Flushed != s.CommitLogMax {
		t.Errorf("flushed %d of %d", s.Flushed, s.CommitLogMax)
	}
}

func TestWaitProperty(t *testing.T) {
	t.Parallel()
	for value, alone := range map[string]bool{"true": false, "True": false, "false": true, "False": true, "0": true} {
		var p put.Properties
		p.Parse(props("WAIT", value))
		if p.NoWait != alone {
			t.Errorf("WAIT=%s: waits for nobody: %v", value, p.NoWait)
		}
	}
}

func TestOnewaySend(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "first", "")
	cmd := &protocol.Command{Code: protocol.CodeSendMessageV2, Header: brokertest.SendHeader("T", 0, ""), Body: []byte("quiet")}
	if err := p.Conn.Oneway(p.b.Addr(), cmd); err != nil {
		t.Fatal(err)
	}
	if got := p.PullAll("T", 0, 2); string(got[1].Body) != "quiet" {
		t.Errorf("second message %s", got[1].Body)
	}
}

// TestInnerBatch sends batches to a topic with batch consume queues, and pulls from an
// offset inside one.
func TestInnerBatch(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.b.tables.Topics.Update(protocol.TopicConfig{
		TopicName: "B", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, Attributes: map[string]string{"queue.type": "BatchCQ"},
	})

	send := func(uniq string, n int) protocol.SendMessageResponseHeader {
		var body []byte
		for i := range n {
			body = protocol.AppendBatchItem(body, 0, []byte(fmt.Sprint("item ", i)), "")
		}

		h := brokertest.SendHeader("B", 0, "")
		h.Batch = true
		if uniq != "" {
			h.Properties = props("UNIQ_KEY", uniq)
		}

		resp := p.Invoke(&protocol.Command{Code: protocol.CodeSendBatchMessage, Header: h, Body: body})
		var out protocol.SendMessageResponseHeader
		if err := out.Decode(resp.Fields); resp.Status != protocol.RespSuccess || err != nil {
			t.Fatalf("code %d %s, %v", resp.Status, resp.Remark, err)
		}

		return out
	}
	if got := send("first", 3); got.QueueOffset != 0 || got.BatchUniqID != "first" || got.TransactionID != "first" {
		t.Errorf("first batch: %+v", got)
	}
	if got := send("", 2); got.QueueOffset != 3 || got.BatchUniqID != "" {
		t.Errorf("batch of single records: %+v", got)
	}
	if got := send("last", 4); got.QueueOffset != 5 || got.BatchUniqID != "last" {
		t.Errorf("last batch: %+v", got)
	}

	pull := func(offset int64) (out protocol.PullMessageResponseHeader, m protocol.Message) {
		h := &protocol.PullMessageRequestHeader{
			ConsumerGroup: "TOOLS_CONSUMER", Topic: "B", QueueOffset: offset, MaxMsgNums: 1,
			SysFlag: protocol.PullSubscription | protocol.PullSuspend, SuspendTimeoutMillis: 10_000, Subscription: "*",
		}
		resp := p.Invoke(&protocol.Command{Code: protocol.CodePullMessage, Header: h})
		if err := out.Decode(resp.Fields); err != nil {
			t.Fatal(err)
		}
		if _, err := protocol.DecodeMessage(resp.Body, &m); err != nil {
			t.Fatalf("pull from %d: code %d %s, %v", offset, resp.Status, resp.Remark, err)
		}

		return out, m
	}

	var offsets []int64
	for at := int64(0); at < 9; { // each waits for its message
		out, m := pull(at)
		offsets = append(offsets, m.QueueOffset)
		at = out.NextBeginOffset
	}

	if fmt.Sprint(offsets) != "[0 3 4 5]" {
		t.Errorf("records at %v", offsets)
	}

	out, m := pull(6)
	if out.NextBeginOffset != 9 || out.MaxOffset != 9 {
		t.Errorf("pull from inside a batch: %+v", out)
	}

	base, _ := protocol.Property(m.Properties, protocol.PropInnerBase)
	num, _ := protocol.Property(m.Properties, protocol.PropInnerNum)
	if m.QueueOffset != 5 || m.SysFlag != 0xC0 || base != "5" || num != "4" {
		t.Errorf("record %+v", m)
	}
	if n, err := protocol.BatchCount(m.Body); n != 4 || err != nil {
		t.Errorf("its body holds %d messages, %v", n, err)
	}

	refused := p.TrySend(brokertest.SendHeader("B", 0, props("INNER_NUM", "2")), "b")
	if refused.Status != protocol.RespMessageIllegal {
		t.Errorf("a single message that claims to be two: code %d", refused.Status)
	}
}
