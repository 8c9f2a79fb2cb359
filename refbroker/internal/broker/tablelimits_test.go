package broker

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

func wantRefusal(t *testing.T, what string, resp *protocol.Command, limit error) {
	t.Helper()
	if resp.Status == protocol.RespSuccess || !strings.Contains(resp.Remark, limit.Error()) {
		t.Errorf("%s: code %d, remark %q, want %q", what, resp.Status, resp.Remark, limit)
	}
}

func TestLockLimit(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	l := newQueueLocks(func() time.Time { return now })
	queues := make([]queueKey, 10_000)
	for i := range queues {
		queues[i] = queueKey{"an-ordinary-topic-name", "broker-a", int32(i)}
	}
	const client = "192.168.100.100@12345#1234567890123456"
	for i := range 10 {
		if got, err := l.lock(strconv.Itoa(i), client, queues); err != nil || len(got) != len(queues) {
			t.Fatalf("group %d: %d locks, %v", i, len(got), err)
		}
	}
	long := strings.Repeat("x", 1<<20)
	if got, err := l.lock("abuser", long, queues); !errors.Is(err, errLockLimit) || len(got) > maxLockBytes>>20 {
		t.Fatalf("long client id: %d locks, %v", len(got), err)
	}
	if _, err := l.lock("late", client, queues); !errors.Is(err, errLockLimit) {
		t.Fatalf("full table: %v", err)
	}
	now = now.Add(lockLife)
	if got, err := l.lock("0", client, queues); err != nil || len(got) != len(queues) {
		t.Fatalf("renewal in a full table: %d locks, %v", len(got), err)
	}
	now = now.Add(lockSweepPeriod)
	if _, err := l.lock("late", client, queues); err != nil || len(l.groups) != 2 || !l.held("0") {
		t.Fatalf("after expiry: %d groups, %v", len(l.groups), err)
	}
}

func TestOffsetLimits(t *testing.T) {
	t.Parallel()
	known, unknown := offsetKey{"T", "g"}, offsetKey{"T", "new"}
	for name, tc := range map[string]struct {
		limit int
		add   func(o *offsets, i int)
	}{
		"commits": {maxQueueOffsets, func(o *offsets, i int) { o.commit(known, int32(i), 1) }},
		"pulls":   {maxQueueOffsets, func(o *offsets, i int) { o.notePull(known, int32(i), 1) }},
		"light":   {maxOffsetPairs, func(o *offsets, i int) { o.commit(offsetKey{strconv.Itoa(i), "%LMQ%g"}, 0, 1) }},
	} {
		cfg := testConfig(t.TempDir())
		cfg.EnableLmq = true
		o := newOffsets(vfs.OS, &cfg)
		o.commit(known, 0, 1)
		for i := range tc.limit - 2 {
			tc.add(o, i)
		}
		if err := o.admit(unknown, 0); err != nil {
			t.Errorf("%s, below the limit: %v", name, err)
		}
		tc.add(o, tc.limit-2)
		tc.add(o, tc.limit-1)
		if !errors.Is(o.admit(unknown, 0), errOffsetLimit) || !errors.Is(o.admit(known, maxQueueOffsets), errOffsetLimit) {
			t.Errorf("%s: a full table admits new offsets", name)
		}
		if err := errors.Join(o.admit(known, 0), o.admit(known, -1)); err != nil {
			t.Errorf("%s, existing offset: %v", name, err)
		}
		o.drop(func(offsetKey) bool { return true })
		if err := o.admit(unknown, 0); err != nil {
			t.Errorf("%s, after deletion: %v", name, err)
		}
		if err := o.admit(offsetKey{"%LMQ%" + strings.Repeat("x", maxPairName), "g"}, 0); !errors.Is(err, errPairName) {
			t.Errorf("long name: %v", err)
		}
	}
}

func TestFullTablesRefuseOnlyNewEntries(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.send("T", 0, "m", "")
	p.b.groups.find("g")
	p.b.groups.find("h")
	commit := func(group, queue string) *protocol.Command {
		return p.call(protocol.CodeUpdateConsumerOffset, fields("topic", "T", "consumerGroup", group, "queueId", queue, "commitOffset", "1"), nil)
	}
	pull := func(group string) *protocol.Command {
		return p.invoke(&protocol.Command{Code: protocol.CodePullMessage, Header: pullHeader(group, "T", 0, 0, 0, "*")})
	}
	for queue, want := range map[string]protocol.ResponseCode{"0": 0, "-1": protocol.RespInvalidParameter, "999": protocol.RespInvalidParameter} {
		if resp := commit("g", queue); resp.Status != want {
			t.Errorf("commit to queue %s: code %d, want %d", queue, resp.Status, want)
		}
	}

	master := protocol.ConsumerOffsetTable{OffsetTable: map[string]map[int32]int64{}}
	for i := range maxOffsetPairs + 1 {
		master.OffsetTable["X@"+strconv.Itoa(i)] = map[int32]int64{0: 1}
	}
	p.b.offsets.takeOver(&master)
	if n := len(p.b.offsets.groupsOf("X")); n != maxOffsetPairs+1 {
		t.Errorf("%d of another broker's offsets were copied", n)
	}
	wantRefusal(t, "commit", commit("h", "0"), errOffsetLimit)
	wantRefusal(t, "pull", pull("h"), errOffsetLimit)
	if got := p.pop("h", "T"); got.code != protocol.RespSystemError {
		t.Errorf("pop: code %d", got.code)
	}
	if a, b := commit("g", "0"), pull("g"); a.Status != 0 || b.Status != 0 {
		t.Errorf("existing offset: commit %q, pull %q", a.Remark, b.Remark)
	}
	p.b.offsets.drop(func(k offsetKey) bool { return k.topic == "X" })

	p.b.groups.mu.Lock()
	for i := 0; len(p.b.groups.table) < maxAutoGroups; i++ {
		p.b.groups.table[strconv.Itoa(i)] = p.b.groups.table["g"]
	}
	p.b.groups.mu.Unlock()
	wantRefusal(t, "pull of a new group", pull("new"), errGroupLimit)
	beat := protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: "new"}, {GroupName: "g"}}}
	wantRefusal(t, "heartbeat", p.call(protocol.CodeHeartBeat, nil, &beat), errGroupLimit)
	if len(p.b.clients.ids("g")) != 1 {
		t.Error("the refused heartbeat has not joined its existing group")
	}

	p.b.topics.mu.Lock()
	for i := 0; len(p.b.topics.table) < maxAutoTopics; i++ {
		p.b.topics.table[strconv.Itoa(i)] = p.b.topics.table["T"]
	}
	p.b.topics.mu.Unlock()
	wantRefusal(t, "send", p.trySend(sendHeader("New", 0, ""), "m"), errTopicLimit)
	wantRefusal(t, "send to a retry topic", p.trySend(sendHeader("%RETRY%new", 0, ""), "m"), errTopicLimit)
	p.send("T", 0, "m", "")
	p.send("%RETRY%h", 0, "m", "")

	lock := protocol.LockBatchBody{ConsumerGroup: "g", ClientID: "c", MQSet: []protocol.MessageQueue{{Topic: "T"}}}
	p.b.locks.mu.Lock()
	p.b.locks.size, p.b.locks.swept = maxLockBytes, time.Now().Add(time.Hour)
	p.b.locks.mu.Unlock()
	wantRefusal(t, "lock", p.call(protocol.CodeLockBatchMQ, nil, &lock), errLockLimit)
}

func TestFilterLimit(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	f, err := newConsumerFilters(vfs.OS, func() *Config { return &cfg }, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	register := func(topic string, version int64) error {
		return f.register("g", []protocol.SubscriptionData{{Topic: topic, ExpressionType: protocol.ExpressionSQL92, SubString: "a > 1", SubVersion: version}})
	}
	long := strings.Repeat("x", maxFilterBytes/5)
	if err := errors.Join(register(long, 1), register(long[1:], 1)); err != nil {
		t.Fatal(err)
	}
	if err := register(long[2:], 1); !errors.Is(err, errFilterLimit) || f.get(long[2:], "g") != nil {
		t.Errorf("beyond the limit: %v", err)
	}
	if err := register(long, 2); err != nil {
		t.Errorf("existing filter: %v", err)
	}
	f.set(long, "g", nil)
	if err := register(long[2:], 1); err != nil {
		t.Errorf("after removal: %v", err)
	}
}

func TestStatisticsLimit(t *testing.T) {
	t.Parallel()
	s, shared := newStats(nil), &getStat{}
	for i := range maxOffsetPairs {
		s.gets[offsetKey{"T", strconv.Itoa(i)}] = shared
	}
	if s.acknowledged(offsetKey{"T", "new"}, 1); len(s.gets) != maxOffsetPairs {
		t.Errorf("%d pairs have statistics", len(s.gets))
	}
}

func TestAdminLimits(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.send("T", 0, "m", "")
	p.b.groups.find("g")
	p.b.groups.find("h")
	p.b.offsets.commit(offsetKey{"T", "g"}, 0, 1)
	long := strings.Repeat("x", maxDetailBytes+1)

	topic, group := protocol.NewTopicConfig("T"), protocol.NewSubscriptionGroupConfig("g")
	topic.Attributes = map[string]string{"+reserve.time": long}
	group.SubscriptionDataSet = []protocol.SimpleSubscriptionData{{Expression: long}}
	list := protocol.TopicConfigList{TopicConfigList: []protocol.TopicConfig{topic}}
	wantRefusal(t, "long attribute", p.call(protocol.CodeUpdateAndCreateTopicList, nil, &list), errTopicTable)
	wantRefusal(t, "long subscription", p.call(protocol.CodeUpdateAndCreateSubscriptionGroup, nil, &group), errGroupTable)
	mode := protocol.MessageRequestMode{Topic: long, ConsumerGroup: "g", Mode: modePop}
	wantRefusal(t, "request mode", p.call(protocol.CodeSetMessageRequestMode, nil, &mode), errModeLimit)
	mapping := protocol.TopicQueueMappingDetail{TopicQueueMappingInfo: protocol.TopicQueueMappingInfo{Topic: "T", BrokerName: p.b.Name(), Scope: long}}
	topicFields := func(name string) protocol.Fields {
		return fields("topic", name, "readQueueNums", "4", "writeQueueNums", "4", "perm", "6")
	}
	wantRefusal(t, "mapping", p.call(protocol.CodeUpdateAndCreateStaticTopic, topicFields("T"), &mapping), errTopicTable)

	p.b.offsets.full.Store(true)
	wantRefusal(t, "reset", p.call(protocol.CodeInvokeBrokerToResetOffset, fields("topic", "T", "group", "h", "timestamp", "0"), nil), errOffsetLimit)
	wantRefusal(t, "clone", p.call(protocol.CodeCloneGroupOffset, fields("srcGroup", "g", "destGroup", "h", "offline", "true"), nil), errOffsetLimit)
	wantRefusal(t, "pop from further queues", p.call(protocol.CodePopMessage, popFields("g", "T"), nil), errOffsetLimit)
	p.b.offsets.full.Store(false)

	p.pop("g", "T")
	p.b.popping.pops.full.Store(true)
	wantRefusal(t, "pop of another group", p.call(protocol.CodePopMessage, popFields("h", "T"), nil), errPopLimit)
	p.b.popping.pops.full.Store(false)

	p.b.topics.mu.Lock()
	for i := 0; len(p.b.topics.table) < maxTopics; i++ {
		p.b.topics.table[strconv.Itoa(i)] = p.b.topics.table["T"]
	}
	p.b.topics.mu.Unlock()
	group = protocol.NewSubscriptionGroupConfig("new")
	wantRefusal(t, "topic", p.call(protocol.CodeUpdateAndCreateTopic, topicFields("New"), nil), errTopicTable)
	wantRefusal(t, "group without room for its retry topic", p.call(protocol.CodeUpdateAndCreateSubscriptionGroup, nil, &group), errTopicTable)
	wantRefusal(t, "first pop", p.call(protocol.CodePopMessage, popFields("h", "T"), nil), errTopicTable)
	if got := p.pop("g", "T"); got.code == protocol.RespSystemError {
		t.Error("a group that has popped before is rejected")
	}
	if err := p.b.topics.admit(nil, protocol.NewTopicConfig("T")); err != nil {
		t.Errorf("existing topic: %v", err)
	}

	p.b.groups.mu.Lock()
	for i := 0; len(p.b.groups.table) < maxTableGroups; i++ {
		p.b.groups.table[strconv.Itoa(i)] = p.b.groups.table["g"]
	}
	p.b.groups.forbidden["g"] = map[string]int32{long: forbidRead}
	p.b.groups.mu.Unlock()
	wantRefusal(t, "group", p.call(protocol.CodeUpdateAndCreateSubscriptionGroup, nil, &group), errGroupTable)
	wantRefusal(t, "forbid", p.call(protocol.CodeUpdateAndGetGroupForbidden, fields("group", "g", "topic", "T", "readable", "false"), nil), errGroupTable)
	if err := p.b.groups.admit(0, protocol.NewSubscriptionGroupConfig("g")); err != nil {
		t.Errorf("existing group: %v", err)
	}
}

func TestQueueLimit(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.send("T", 0, "m", "")
	p.send("T", 1, "m", "DELAY\x0118\x02")
	for i := int32(0); p.b.store.QueueCount() < maxStoreQueues; i++ {
		p.b.store.ReserveQueue("other", i)
	}
	wantRefusal(t, "new queue", p.trySend(sendHeader("T", 2, ""), "m"), errQueueLimit)
	wantRefusal(t, "delayed message for a new queue", p.trySend(sendHeader("T", 2, "DELAY\x0118\x02"), "m"), errQueueLimit)
	p.send("T", 0, "m", "")
	p.send("T", 1, "m", "")
	if err := p.b.store.DeleteTopic("other"); err != nil {
		t.Fatal(err)
	}
	p.send("T", 2, "m", "")
}

func TestSubscriptionCacheLimit(t *testing.T) {
	t.Parallel()
	c := newClients(time.Now, nil)
	tag := strings.Repeat("x", maxKeptExpression)
	for i := range maxInlineBytes / len(tag) {
		if c.inlineSubscription(offsetKey{"T", strconv.Itoa(i)}, tag, "") == nil {
			t.Fatalf("subscription %d is rejected", i)
		}
	}
	if c.inlineBytes > maxInlineBytes || len(c.inline) == maxInlineBytes/len(tag) {
		t.Errorf("%d subscriptions with %d bytes are cached", len(c.inline), c.inlineBytes)
	}
}
