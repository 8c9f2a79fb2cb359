package broker

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/send"
	"rmqbench/refbroker/protocol"
)

// TestTagsAreTrimmedAsInJava: Java's trim removes control characters and the ASCII space, and no other white space.
func TestTagsAreTrimmedAsInJava(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	tags := []string{"sale", "sale\u3000", "\u00a0", "\u0085sale"}
	for _, tag := range tags {
		p.Send("T", 0, tag, props(protocol.PropTags, tag))
	}
	for _, tag := range tags {
		expression := "\x1f " + tag + "\t || other"
		if got := p.Pull(brokertest.PullHeader("g", "T", 0, 0, 0, expression)).Bodies(); !slices.Equal(got, []string{tag}) {
			t.Errorf("%q selects %q", expression, got)
		}
	}
}

// TestExtremeTimes: a time from a client does not wrap around before its range is checked.
func TestExtremeTimes(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	const huge = "9223372036854775807"
	for _, tc := range []struct {
		name, value string
		want        protocol.ResponseCode
	}{
		{protocol.PropTimerDelaySec, huge, 13},
		{protocol.PropTimerDelaySec, "18446744073709552", 13}, // 384 ms after a wrap
		{protocol.PropTimerDelayMs, huge, 13},
		{protocol.PropTimerDeliverMs, huge, 13},
		{protocol.PropTimerDelaySec, "-9223372036854776", 0},
	} {
		if resp := p.TrySend(brokertest.SendHeader("Timed", 0, props(tc.name, tc.value)), "m"); resp.Status != tc.want {
			t.Errorf("%s=%s: code %d, want %d", tc.name, tc.value, resp.Status, tc.want)
		}
	}
	p.Send("T", 0, "m", "")
	if got := p.Pop("g", "T", "invisibleTime", huge); got.Code != 13 {
		t.Errorf("pop with the largest invisible time: code %d", got.Code)
	}
	got := p.Pop("g", "T", "pollTime", huge, "bornTime", "-"+huge)
	if got.Code != protocol.RespPollingTimeout && len(got.Messages) == 0 {
		t.Errorf("pop with extreme poll times: code %d", got.Code)
	}
	info := p.Pop("h", "T").Info[0]
	if resp := p.Call(protocol.CodeChangeMessageInvisibleTime, brokertest.AckFields("h", "T", &info, "invisibleTime", huge), nil); resp.Status != 13 {
		t.Errorf("change to the largest invisible time: code %d", resp.Status)
	}
	p.Pop("ordered", "T", "order", "true", "invisibleTime", huge)
	if got := p.Pop("ordered", "T", "order", "true"); len(got.Messages) > 0 {
		t.Error("a message that is held for ever is delivered again at once")
	}
}

func TestLargestReconsumeTimes(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	h := brokertest.SendHeader("T", 0, "")
	h.ReconsumeTimes = math.MaxInt32
	p.TrySend(h, "m")
	at := p.PullAll("T", 0, 1)[0].PhysicalOffset
	p.MustCall(protocol.CodeConsumerSendMsgBack, fields("group", "g", "offset", number(at), "delayLevel", "0"), nil)
	if got := p.PullAll("%DLQ%g", 0, 1)[0].ReconsumeTimes; got != math.MaxInt32 {
		t.Errorf("the dead letter was consumed %d times", got)
	}
}

func wantRejection(t *testing.T, what string, resp *protocol.Command, limit error) {
	t.Helper()
	if resp.Status == protocol.RespSuccess || !strings.Contains(resp.Remark, limit.Error()) {
		t.Errorf("%s: code %d, remark %q, want %q", what, resp.Status, resp.Remark, limit)
	}
}

func TestFullTablesRejectOnlyNewEntries(t *testing.T) {
	t.Parallel()
	skipHugeIfShort(t)
	p := startPeer(t)
	p.Send("T", 0, "m", "")
	p.b.tables.Groups.GetOrCreate("g")
	p.b.tables.Groups.GetOrCreate("h")
	commit := func(group, queue string) *protocol.Command {
		return p.Call(protocol.CodeUpdateConsumerOffset, fields("topic", "T", "consumerGroup", group, "queueId", queue, "commitOffset", "1"), nil)
	}
	pull := func(group string) *protocol.Command {
		return p.Invoke(&protocol.Command{Code: protocol.CodePullMessage, Header: brokertest.PullHeader(group, "T", 0, 0, 0, "*")})
	}
	for queue, want := range map[string]protocol.ResponseCode{"0": 0, "-1": protocol.RespInvalidParameter, "999": protocol.RespInvalidParameter} {
		if resp := commit("g", queue); resp.Status != want {
			t.Errorf("commit to queue %s: code %d, want %d", queue, resp.Status, want)
		}
	}

	undo := p.fillOffsets()
	if n := len(p.b.tables.Offsets.GroupsOf("X")); n != config.MaxOffsetPairs+1 {
		t.Errorf("%d of another broker's offsets were copied", n)
	}
	wantRejection(t, "commit", commit("h", "0"), meta.ErrOffsetLimit)
	wantRejection(t, "pull", pull("h"), meta.ErrOffsetLimit)
	if got := p.Pop("h", "T"); got.Code != protocol.RespSystemError {
		t.Errorf("pop: code %d", got.Code)
	}
	if a, b := commit("g", "0"), pull("g"); a.Status != 0 || b.Status != 0 {
		t.Errorf("existing offset: commit %q, pull %q", a.Remark, b.Remark)
	}
	undo()

	p.fillGroups(config.MaxAutoGroups)
	wantRejection(t, "pull of a new group", pull("new"), meta.ErrGroupLimit)
	beat := protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: "new"}, {GroupName: "g"}}}
	wantRejection(t, "heartbeat", p.Call(protocol.CodeHeartBeat, nil, &beat), meta.ErrGroupLimit)
	if len(p.b.clients.Registry.ConsumerIDs("g")) != 1 {
		t.Error("the rejected heartbeat has not joined its existing group")
	}

	p.fillTopics(config.MaxAutoTopics)
	wantRejection(t, "send", p.TrySend(brokertest.SendHeader("New", 0, ""), "m"), meta.ErrTopicLimit)
	wantRejection(t, "send to a retry topic", p.TrySend(brokertest.SendHeader("%RETRY%new", 0, ""), "m"), meta.ErrTopicLimit)
	p.Send("T", 0, "m", "")
	p.Send("%RETRY%h", 0, "m", "")

	lock := protocol.LockBatchBody{ConsumerGroup: "g", ClientID: strings.Repeat("c", 1<<20)}
	for id := range int32(config.MaxLockBytes >> 20) {
		lock.MQSet = append(lock.MQSet, protocol.MessageQueue{Topic: "T", QueueID: id})
	}
	p.MustCall(protocol.CodeLockBatchMQ, nil, &lock)
	lock.ConsumerGroup = "h"
	wantRejection(t, "lock", p.Call(protocol.CodeLockBatchMQ, nil, &lock), clients.ErrLockLimit)
}

func TestQueueLimit(t *testing.T) {
	t.Parallel()
	skipHugeIfShort(t)
	p := startPeer(t)
	p.Send("T", 0, "m", "")
	p.Send("T", 1, "m", "DELAY\x0118\x02")
	for i := int32(0); p.b.store.QueueCount() < config.MaxStoreQueues; i++ {
		p.b.store.ReserveQueue("other", i)
	}
	wantRejection(t, "new queue", p.TrySend(brokertest.SendHeader("T", 2, ""), "m"), send.ErrQueueLimit)
	wantRejection(t, "delayed message for a new queue", p.TrySend(brokertest.SendHeader("T", 2, "DELAY\x0118\x02"), "m"), send.ErrQueueLimit)
	p.Send("T", 0, "m", "")
	p.Send("T", 1, "m", "")
	if err := p.b.store.DeleteTopic("other"); err != nil {
		t.Fatal(err)
	}
	p.Send("T", 2, "m", "")
}

// fillTopics, fillGroups and fillOffsets grow a table as a master's table would, which no limit stops.
func (p *peer) fillTopics(n int) {
	all, version := p.b.tables.Topics.Snapshot()
	for i := 0; len(all) < n; i++ {
		all[strconv.Itoa(i)] = all["T"]
	}
	version.Counter++
	p.b.tables.Topics.SyncFromMaster(&protocol.TopicConfigTable{DataVersion: version, TopicConfigTable: all}, nil)
}

func (p *peer) fillGroups(n int) {
	table := p.b.tables.Groups.Snapshot()
	all := table.SubscriptionGroupTable
	for i := 0; len(all) < n; i++ {
		all[strconv.Itoa(i)] = all["g"]
	}
	table.DataVersion.Counter++
	p.b.tables.Groups.SyncFromMaster(&table)
}

func (p *peer) fillOffsets() (undo func()) {
	master := protocol.ConsumerOffsetTable{OffsetTable: map[string]map[int32]int64{}}
	for i := range config.MaxOffsetPairs + 1 {
		master.OffsetTable["X@"+strconv.Itoa(i)] = map[int32]int64{0: 1}
	}
	p.b.tables.Offsets.Merge(&master)
	return func() { p.b.tables.Offsets.Drop(func(k protocol.TopicGroup) bool { return k.Topic == "X" }) }
}

// skipHugeIfShort is for tests that spend their time filling a table from one goroutine.
func skipHugeIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("huge tables take a minute under the race detector")
	}
}
