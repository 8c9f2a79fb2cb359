package broker

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestPullOutcomes compares the code, the status and the next offset of pulls with Java's.
func TestPullOutcomes(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	for range 3 {
		p.Send("T", 0, "m", props("TAGS", "A"))
	}

	p.PullAll("T", 0, 3)

	for _, tc := range []struct {
		name       string
		queue      int32
		offset     int64
		expression string
		code       protocol.ResponseCode
		remark     string
		next       int64
		messages   int
	}{
		{"found", 0, 1, "*", 0, "FOUND", 3, 2},
		{"found by tag", 0, 0, "B||A", 0, "FOUND", 3, 3},
		{"no match", 0, 0, "B", 20, "NO_MATCHED_MESSAGE", 3, 0},
		{"at the end", 0, 3, "*", 19, "OFFSET_OVERFLOW_ONE", 3, 0},
		{"past the end", 0, 9, "*", 21, "OFFSET_OVERFLOW_BADLY", 3, 0},
		{"before the start", 0, -1, "*", 21, "OFFSET_TOO_SMALL", 0, 0},
		{"empty queue", 1, 0, "*", 19, "NO_MESSAGE_IN_QUEUE", 0, 0},
		{"empty queue, offset", 1, 7, "*", 21, "NO_MESSAGE_IN_QUEUE", 0, 0},
	} {
		got := p.Pull(brokertest.PullHeader("g", "T", tc.queue, tc.offset, 0, tc.expression))
		if got.Code != tc.code || got.Remark != tc.remark || got.Header.NextBeginOffset != tc.next || len(got.Messages) != tc.messages {
			t.Errorf("%s: code %d %s, next %d, %d messages; want %d %s, %d, %d",
				tc.name, got.Code, got.Remark, got.Header.NextBeginOffset, len(got.Messages), tc.code, tc.remark, tc.next, tc.messages)
		}
	}
}

// TestPullRejections compares the codes of rejected pulls with Java's.
func TestPullRejections(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.b.tables.Topics.Update(protocol.TopicConfig{TopicName: "W", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 2})
	off := protocol.NewSubscriptionGroupConfig("off")
	off.ConsumeEnable = false
	p.b.tables.Groups.Update(off)
	p.heartbeat(p.Conn, "c1", "joined", "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 5})
	p.b.tables.Groups.SetReadable("joined", "U", false)

	sub := func(group, topic string, version int64) *protocol.PullMessageRequestHeader {
		h := brokertest.PullHeader(group, topic, 0, 0, 0, "")
		h.SysFlag = 0
		h.SubVersion = version
		return h
	}

	sql := brokertest.PullHeader("g", "T", 0, 0, 0, "a > 1")
	sql.ExpressionType = protocol.ExpressionSQL92

	for _, tc := range []struct {
		name      string
		h         *protocol.PullMessageRequestHeader
		code      protocol.ResponseCode
		forbidden int32
	}{
		{"illegal group", brokertest.PullHeader("a b", "T", 0, 0, 0, "*"), 26, 0},
		{"group off", brokertest.PullHeader("off", "T", 0, 0, 0, "*"), 16, 2},
		{"unknown topic", brokertest.PullHeader("g", "nowhere", 0, 0, 0, "*"), 17, 0},
		{"write only topic", brokertest.PullHeader("g", "W", 0, 0, 0, "*"), 16, 3},
		{"queue too high", brokertest.PullHeader("g", "T", 4, 0, 0, "*"), 29, 0},
		{"negative queue", brokertest.PullHeader("g", "T", -1, 0, 0, "*"), 29, 0},
		{"group without heartbeat", sub("nobody", "T", 0), 24, 0},
		{"topic not subscribed", sub("joined", "TBW102", 0), 24, 0},
		{"old subscription", sub("joined", "T", 6), 25, 0},
		{"SQL92", sql, 1, 0},
	} {
		got := p.Pull(tc.h)
		if got.Code != tc.code || got.Header.ForbiddenType != tc.forbidden || got.Remark == "" {
			t.Errorf("%s: code %d, forbidden type %d, %q; want %d, %d", tc.name, got.Code, got.Header.ForbiddenType, got.Remark,
				tc.code, tc.forbidden)
		}
	}

	if got := p.Pull(sub("joined", "T", 5)); got.Code != 0 {
		t.Errorf("subscribed by heartbeat: code %d %s", got.Code, got.Remark)
	}
}

// TestPullFields: as in Java, numbers that cannot be read are rejected, and not taken for 0.
// Fields that Java does not always need may be missing.
func TestPullFields(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.PullAll("T", 0, 1)
	required := []string{"consumerGroup", "g", "topic", "T", "queueId", "0", "queueOffset", "0", "maxMsgNums", "1", "sysFlag", "4"}
	if resp := p.Call(protocol.CodePullMessage, fields(required...), nil); resp.Status != 0 {
		t.Errorf("without the optional fields: code %d %s", resp.Status, resp.Remark)
	}

	for i := 0; i < len(required); i += 2 {
		left := append(append([]string(nil), required[:i]...), required[i+2:]...)
		if resp := p.Call(protocol.CodePullMessage, fields(left...), nil); resp.Status != 1 ||
			!strings.Contains(resp.Remark, required[i]) {
			t.Errorf("without %s: code %d %q", required[i], resp.Status, resp.Remark)
		}
	}

	for _, bad := range []string{"queueId=2147483648", "queueId=abc", "queueOffset=", "maxMsgNums=x", "sysFlag=1.5",
		"commitOffset=abc", "suspendTimeoutMillis=9223372036854775808", "subVersion=-"} {
		key, value, _ := strings.Cut(bad, "=")
		resp := p.Call(protocol.CodePullMessage, fields(append(required[:len(required):len(required)], key, value)...), nil)
		if resp.Status != 1 || !strings.Contains(resp.Remark, key) {
			t.Errorf("%s: code %d %q", bad, resp.Status, resp.Remark)
		}
	}
}

// heartbeat sends a heartbeat of a consumer.
func (p *connectedBroker) heartbeat(
	c *remoting.Client, id, group, model string, subs ...protocol.SubscriptionData,
) *protocol.Command {
	p.T.Helper()
	resp, err := c.Invoke(context.Background(), p.b.Addr(), &protocol.Command{
		Code: protocol.CodeHeartBeat, Version: protocol.Version, Language: protocol.LanguageGo,
		Body: protocol.Marshal(&protocol.HeartbeatData{ClientID: id, ConsumerDataSet: []protocol.ConsumerData{{
			GroupName: group, ConsumeType: clients.ConsumePassively, MessageModel: model, SubscriptionDataSet: subs,
		}}}),
	})
	if err != nil || resp.Status != 0 {
		p.T.Fatalf("heartbeat of %s: %v, %+v", id, err, resp)
	}

	return resp
}

// goPull starts a pull and returns where its response goes.
func (p *connectedBroker) goPull(h *protocol.PullMessageRequestHeader) <-chan *brokertest.PullResult {
	p.T.Helper()
	response := make(chan *brokertest.PullResult, 1)
	cmd := &protocol.Command{Code: protocol.CodePullMessage, Header: h}
	err := p.Conn.GoTimeout(p.b.Addr(), cmd, 2*time.Minute, func(resp *protocol.Command, err error) {
		if err != nil {
			p.T.Error(err)
			close(response)
			return
		}
		response <- brokertest.DecodePull(p.T, brokertest.CloneResponse(resp))
	})
	if err != nil {
		p.T.Fatal(err)
	}

	return response
}

// awaitHeldPulls waits until the broker holds n pulls.
func (p *connectedBroker) awaitHeldPulls(n int64) {
	p.T.Helper()
	eventually.True(p.T, "pulls held", func() bool { return p.b.pull.HeldCount() == n })
}

// TestLongPoll: a held pull completes when a matching message arrives, and not for other messages.
func TestLongPoll(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m0", props("TAGS", "A"))
	p.PullAll("T", 0, 1)
	all := p.goPull(brokertest.PullHeader("g", "T", 0, 1, time.Minute, "*"))
	tagged := p.goPull(brokertest.PullHeader("g2", "T", 0, 1, time.Minute, "B"))
	other := p.goPull(brokertest.PullHeader("g", "T", 1, 0, time.Minute, "*"))
	p.awaitHeldPulls(3)
	began := time.Now()
	p.Send("T", 0, "m1", props("TAGS", "A"))
	if got := <-all; got.Code != 0 || got.Bodies()[0] != "m1" {
		t.Errorf("code %d %s, %v", got.Code, got.Remark, got.Bodies())
	}

	p.awaitHeldPulls(2)
	p.Send("T", 0, "m2", props("TAGS", "B"))
	if got := <-tagged; got.Code != 0 || len(got.Messages) != 1 || got.Bodies()[0] != "m2" {
		t.Errorf("by tag: code %d %s, %v", got.Code, got.Remark, got.Bodies())
	}
	if d := time.Since(began); d > 30*time.Second { // half of what they would be held for
		t.Errorf("woken after %s, want at once", d)
	}

	p.Send("T", 1, "m3", "")
	if got := <-other; got.Code != 0 {
		t.Errorf("other queue: code %d %s", got.Code, got.Remark)
	}
}

// TestLongPollTimeout: a held pull gets a response at its deadline.
func TestLongPollTimeout(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.PullAll("T", 0, 1)
	began := time.Now()
	got := <-p.goPull(brokertest.PullHeader("g", "T", 0, 1, 150*time.Millisecond, "*"))
	if d := time.Since(began); got.Code != 19 || d < 150*time.Millisecond {
		t.Errorf("code %d after %s, want 19 after 150 ms", got.Code, d)
	}
}

// TestStopCompletesHeldPulls stops a broker that holds a pull.
func TestStopCompletesHeldPulls(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.PullAll("T", 0, 1)
	response := p.goPull(brokertest.PullHeader("g", "T", 0, 1, 20*time.Second, "*"))
	p.awaitHeldPulls(1)
	if err := p.b.Close(); err != nil {
		t.Fatal(err)
	}
	if got := <-response; got != nil && got.Code != 19 {
		t.Errorf("held pull got code %d", got.Code)
	}
}

func TestPiggyBackCommit(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.PullAll("T", 0, 1)
	k := protocol.TopicGroup{Topic: "T", Group: "g"}
	h := brokertest.PullHeader("g", "T", 0, 0, 0, "*")
	h.CommitOffset = 1
	p.Pull(h)
	if at := p.b.tables.Offsets.Query(k, 0); at != -1 {
		t.Errorf("committed %d without being asked to", at)
	}

	h.SysFlag |= protocol.PullCommitOffset
	p.Pull(h)
	if at := p.b.tables.Offsets.Query(k, 0); at != 1 {
		t.Errorf("committed %d, want 1", at)
	}
	if at := p.b.tables.Offsets.PullOffset(k, 0); at != 1 {
		t.Errorf("pull offset %d, want 1", at)
	}
}

// TestResetIsPulledOnce: only the next pull gets the reset offset.
func TestResetIsPulledOnce(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	for range 3 {
		p.Send("T", 0, "m", "")
	}

	p.PullAll("T", 0, 3)
	k := protocol.TopicGroup{Topic: "T", Group: "g"}
	p.b.tables.Groups.GetOrCreate("g")
	p.b.tables.Offsets.SetReset(k, 0, 1)
	commit := p.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "g", "topic", "T", "queueId", "0", "commitOffset", "3"), nil)
	if commit.Remark != "Offset has been previously reset" {
		t.Errorf("commit during a reset: %q", commit.Remark)
	}

	first := brokertest.PullHeader("g", "T", 0, 3, 0, "*")
	first.SysFlag |= protocol.PullCommitOffset
	first.CommitOffset = 3
	if got := p.Pull(first); got.Code != 21 || got.Remark != "OFFSET_RESET" || got.Header.NextBeginOffset != 1 {
		t.Errorf("first pull: code %d %s, next %d", got.Code, got.Remark, got.Header.NextBeginOffset)
	}
	if at := p.b.tables.Offsets.Query(k, 0); at != 1 {
		t.Errorf("after the first pull the group is at %d: what it had consumed before the reset counts", at)
	}
	if got := p.Pull(brokertest.PullHeader("g", "T", 0, 1, 0, "*")); got.Code != 0 || len(got.Messages) != 2 {
		t.Errorf("second pull: code %d %s, %d messages", got.Code, got.Remark, len(got.Messages))
	}
}

// TestRecreatedTopic: a topic is deleted and created again while a consumer pulls. The
// consumer gets all messages of the new topic, and its offsets of the old one are ignored.
func TestRecreatedTopic(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.heartbeat(p.Conn, "c", "g", "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 1})

	for range 3 {
		p.Send("T", 0, "old", "")
	}

	p.PullAll("T", 0, 3)
	next := p.Pull(brokertest.PullHeader("g", "T", 0, 0, 0, "*")).Header.NextBeginOffset
	p.MustCall(protocol.CodeDeleteTopicInBroker, fields("topic", "T"), nil)
	p.Send("T", 0, "new", "")
	p.PullAll("T", 0, 1)
	p.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "g", "topic", "T", "queueId", "0", "commitOffset", number(next)), nil)
	if got := p.Pull(brokertest.PullHeader("g", "T", 0, next, 0, "*")); got.Code != 21 || got.Header.NextBeginOffset != 0 {
		t.Errorf("pull from %d: code %d %s, next %d, want 0", next, got.Code, got.Remark, got.Header.NextBeginOffset)
	}
	if at := p.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "g"}, 0); at > 0 {
		t.Errorf("the group is at %d of the new topic", at)
	}
}

// TestQueryOffset checks the responses for groups without an offset.
func TestQueryOffset(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.PullAll("T", 0, 1)
	base := []string{"consumerGroup", "new", "topic", "T", "queueId", "0"}
	resp := p.Call(protocol.CodeQueryConsumerOffset, fields(base...), nil)
	if at, _ := resp.Fields.Get("offset"); resp.Status != 0 || at != "0" {
		t.Errorf("code %d, offset %s; want 0, 0", resp.Status, at)
	}

	resp = p.Call(protocol.CodeQueryConsumerOffset, fields(append(base, "setZeroIfNotFound", "false")...), nil)
	if resp.Status != protocol.RespQueryNotFound || resp.Fields == nil {
		t.Errorf("code %d, fields %#v; want 22 and an empty object", resp.Status, resp.Fields)
	}

	for name, tc := range map[string]struct {
		f    protocol.Fields
		code protocol.ResponseCode
	}{
		"unknown group": {fields("consumerGroup", "nobody", "topic", "T", "queueId", "0", "commitOffset", "1"), 26},
		"unknown topic": {fields("consumerGroup", "reader", "topic", "U", "queueId", "0", "commitOffset", "1"), 17},
		"no offset":     {fields("consumerGroup", "reader", "topic", "T", "queueId", "0"), 29},
	} {
		if resp := p.Call(protocol.CodeUpdateConsumerOffset, tc.f, nil); resp.Status != tc.code {
			t.Errorf("commit of %s: code %d %s, want %d", name, resp.Status, resp.Remark, tc.code)
		}
	}
}

// TestQueueOffsets queries the min and max offset of a queue, and offsets by time.
func TestQueueOffsets(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	for range 3 {
		p.Send("T", 0, "m", "")
	}

	all := p.PullAll("T", 0, 3)
	queue := []string{"topic", "T", "queueId", "0"}
	last := strconv.FormatInt(all[2].StoreTimestamp, 10)
	later := strconv.FormatInt(all[2].StoreTimestamp+1000, 10)
	for _, tc := range []struct {
		name  string
		code  protocol.RequestCode
		extra []string
		key   string
		want  string
	}{
		{"max", protocol.CodeGetMaxOffset, nil, "offset", "3"},
		{"min", protocol.CodeGetMinOffset, nil, "offset", "0"},
		{"earliest", protocol.CodeGetEarliestMsgStoreTime, nil, "timestamp", strconv.FormatInt(all[0].StoreTimestamp, 10)},
		{"time 0", protocol.CodeSearchOffsetByTimestamp, []string{"timestamp", "0"}, "offset", "0"},
		{"later", protocol.CodeSearchOffsetByTimestamp, []string{"timestamp", later}, "offset", "3"},
		{"upper", protocol.CodeSearchOffsetByTimestamp, []string{"timestamp", last, "boundaryType", "upper"}, "offset", "2"},
	} {
		resp := p.MustCall(tc.code, fields(append(queue[:4:4], tc.extra...)...), nil)
		if got, _ := resp.Fields.Get(tc.key); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestQueries(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	sent := p.Send("T", 0, "wanted", props("KEYS", "k1 k2"))
	p.PullAll("T", 0, 1)

	query := func(key string, extra ...string) *protocol.Command {
		f := fields(append([]string{"topic", "T", "key", key, "maxNum", "5", "beginTimestamp", "0", "endTimestamp", "9999999999999"},
			extra...)...)
		return p.Call(protocol.CodeQueryMessage, f, nil)
	}

	for _, key := range []string{"k1", "k2", sent.TransactionID} {
		if got := brokertest.DecodePull(t, query(key)); got.Code != 0 || len(got.Messages) != 1 {
			t.Errorf("key %s: code %d, %d messages", key, got.Code, len(got.Messages))
		}
	}

	if resp := query("k3"); resp.Status != protocol.RespQueryNotFound || !strings.Contains(resp.Remark, "can not find message") {
		t.Errorf("unknown key: code %d %s", resp.Status, resp.Remark)
	}

	_, at, _ := protocol.ParseOffsetMsgID(sent.MsgID)
	got := brokertest.DecodePull(t, p.Call(protocol.CodeViewMessageByID, fields("offset", strconv.FormatInt(at, 10)), nil))
	if got.Code != 0 || len(got.Messages) != 1 || got.Bodies()[0] != "wanted" {
		t.Errorf("by id: code %d, %v", got.Code, got.Bodies())
	}
	if resp := p.Call(protocol.CodeViewMessageByID, fields("offset", "123456"), nil); resp.Status != 1 {
		t.Errorf("no message there: code %d", resp.Status)
	}
}
