package broker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// member is a client in a group, which is notified of changes.
type member struct {
	c       *remoting.Client
	changed chan string
}

func (p *connectedBroker) member() *member {
	m := &member{
		c:       remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute}),
		changed: make(chan string, 100),
	}
	m.c.Handle(protocol.CodeNotifyConsumerIDsChanged, func(r *remoting.Request) {
		group, _ := r.Fields.Get("consumerGroup")
		m.changed <- strings.Clone(group)
	})

	p.T.Cleanup(m.c.Close)
	return m
}

// awaitNotification waits for one NOTIFY_CONSUMER_IDS_CHANGED.
func (m *member) awaitNotification(t *testing.T, group string) {
	t.Helper()

	select {
	case got := <-m.changed:
		if got != group {
			t.Errorf("told about group %s, want %s", got, group)
		}
	case <-time.After(time.Minute):
		t.Fatalf("not told about group %s", group)
	}
}

func (p *connectedBroker) consumers(group string) []string {
	p.T.Helper()
	resp := p.Call(protocol.CodeGetConsumerListByGroup, fields("consumerGroup", group), nil)
	if resp.Status != 0 {
		return nil
	}

	var list protocol.ConsumerList
	if err := protocol.Unmarshal(resp.Body, &list); err != nil {
		p.T.Fatal(err)
	}
	return list.ConsumerIDList
}

// TestMembership follows a group through joins, new topics, leaving and a lost connection.
func TestMembership(t *testing.T) {
	t.Parallel()
	p := startConnected(t)
	a := p.member()
	b := p.member()
	sub := func(topics ...string) (all []protocol.SubscriptionData) {
		for _, topic := range topics {
			all = append(all, protocol.SubscriptionData{Topic: topic, SubString: "*", SubVersion: 1})
		}
		return all
	}
	p.heartbeat(a.c, "a", "g", "CLUSTERING", sub("T")...)
	a.awaitNotification(t, "g")
	p.heartbeat(b.c, "b", "g", "CLUSTERING", sub("T")...)
	a.awaitNotification(t, "g")
	b.awaitNotification(t, "g")
	if got := p.consumers("g"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("consumers %v", got)
	}
	if c := p.b.tables.Topics.Get("%RETRY%g"); c == nil || c.ReadQueueNums != 1 {
		t.Errorf("retry topic %+v", c)
	}
	p.heartbeat(b.c, "b", "g", "CLUSTERING", sub("T")...) // no change, so no notification
	p.heartbeat(b.c, "b", "g", "CLUSTERING", sub("T", "U")...)
	a.awaitNotification(t, "g")
	b.awaitNotification(t, "g")

	b.c.Close()
	a.awaitNotification(t, "g")
	eventually.True(t, "b gone", func() bool { return slices.Equal(p.consumers("g"), []string{"a"}) })

	cmd := &protocol.Command{Code: protocol.CodeUnregisterClient, Fields: fields("clientID", "a", "consumerGroup", "g")}
	if resp, err := a.c.Invoke(t.Context(), p.b.Addr(), cmd); err != nil || resp.Status != 0 {
		t.Fatal(resp, err)
	}
	if resp := p.Call(protocol.CodeGetConsumerListByGroup, fields("consumerGroup", "g"), nil); resp.Status != 1 {
		t.Errorf("list of an empty group: code %d", resp.Status)
	}
	select {
	case <-a.changed:
		t.Error("told once more than the group changed")
	default:
	}
}

// TestNotificationsAreCoalesced: several changes cause one notification.
func TestNotificationsAreCoalesced(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) { c.RealTimeNotifyChange = false })
	a := p.member()
	b := p.member()
	p.heartbeat(a.c, "a", "g", "CLUSTERING")
	p.heartbeat(b.c, "b", "g", "CLUSTERING")
	p.b.clients.FlushNotifications()
	a.awaitNotification(t, "g")
	b.awaitNotification(t, "g")
	p.heartbeat(a.c, "a", "h", "CLUSTERING")
	p.b.clients.FlushNotifications()
	a.awaitNotification(t, "h") // and nothing before it
}

// TestBroadcastIsNotNotified: broadcasting consumers are not notified of membership changes.
func TestBroadcastIsNotNotified(t *testing.T) {
	t.Parallel()
	p := startConnected(t)
	a := p.member()
	b := p.member()
	p.heartbeat(a.c, "a", "bc", clients.ModelBroadcasting)
	p.heartbeat(b.c, "b", "bc", clients.ModelBroadcasting)
	p.heartbeat(a.c, "a", "g", "CLUSTERING")
	a.awaitNotification(t, "g") // and nothing before it
}

// TestHeartbeatFingerprint: the response says whether the client must send its subscriptions again.
func TestHeartbeatFingerprint(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	beat := func(fingerprint int32, withoutSub bool, subs ...protocol.SubscriptionData) string {
		resp := p.MustCall(protocol.CodeHeartBeat, nil, &protocol.HeartbeatData{
			ClientID: "a", HeartbeatFingerprint: fingerprint, WithoutSub: withoutSub,
			ConsumerDataSet: []protocol.ConsumerData{
				{GroupName: "g", ConsumeType: clients.ConsumePassively, MessageModel: "CLUSTERING", SubscriptionDataSet: subs},
			},
		})
		if v, _ := resp.Fields.Get("IS_SUPPORT_HEART_BEAT_V2"); v != "true" || resp.Version != protocol.Version {
			t.Errorf("response %v, version %d", resp.Fields, resp.Version)
		}

		changed, _ := resp.Fields.Get("IS_SUB_CHANGE")
		return changed
	}

	topic := protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 1}

	// The first one is for a client whose broker has restarted.
	got := []string{beat(7, true), beat(7, false, topic), beat(7, true), beat(8, false, topic), beat(0, false, topic)}
	if diff := cmp.Diff([]string{"true", "false", "false", "true", "true"}, got); diff != "" {
		t.Error(diff)
	}
	if s, _, _ := p.b.clients.Registry.Subscription("g", "T"); s == nil {
		t.Error("a heartbeat without subscriptions took them away")
	}
}

// TestHeartbeatExpiry closes connections whose heartbeats have stopped.
func TestHeartbeatExpiry(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	a := p.member()
	p.heartbeat(a.c, "a", "g", "CLUSTERING")
	p.b.clients.Registry.Expire(time.Now().Add(-3 * time.Minute))
	if got := p.consumers("g"); len(got) != 1 {
		t.Fatalf("expired too early: %v", got)
	}

	p.b.clients.Registry.Expire(time.Now().Add(time.Minute)) // as if it were a minute later
	if got := p.consumers("g"); len(got) != 0 {
		t.Errorf("still there: %v", got)
	}
}

// TestSilentConsumerExpires: a process has stopped one of its consumers without unregistering it. The others
// keep their connection.
func TestSilentConsumerExpires(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	a := p.member()
	p.heartbeat(a.c, "a", "ended", "CLUSTERING")
	conn := p.b.clients.Registry.Consumers("ended")[0].Conn
	between := time.Now()
	p.heartbeat(a.c, "a", "g", "CLUSTERING")
	p.b.clients.Registry.Expire(between)
	if ended, left := p.consumers("ended"), p.consumers("g"); len(ended) != 0 || len(left) != 1 || conn.Closed() {
		t.Errorf("members %v of the group whose consumer has ended, %v of the other; closed: %t", ended, left, conn.Closed())
	}

	p.b.clients.Registry.Expire(time.Now().Add(time.Minute)) // as if the others had been silent, too
	if !conn.Closed() {
		t.Error("a connection without heartbeats stays")
	}
}

func TestTagFilter(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		expression string
		match      []string
		other      []string
	}{
		{"*", []string{"A", ""}, nil},
		{"", []string{"A", ""}, nil},
		{"A", []string{"A"}, []string{"B", ""}},
		{" A || B||", []string{"A", "B"}, []string{"C", ""}},
		{"标签", []string{"标签"}, []string{"A"}},
	} {
		s := meta.ParseSubscription("T", tc.expression, "", time.Now())
		for _, tag := range tc.match {
			if !s.MatchUnit(protocol.TagsCode(tag), nil) {
				t.Errorf("%q does not let %q through", tc.expression, tag)
			}
		}

		for _, tag := range tc.other {
			if s.MatchUnit(protocol.TagsCode(tag), nil) {
				t.Errorf("%q lets %q through", tc.expression, tag)
			}
		}
	}

	// client-go hashes the bytes of a tag, Java its UTF-16: the tag itself counts too.
	s := meta.NewSubscription(protocol.SubscriptionData{Topic: "T", SubString: "标签", TagsSet: []string{"标签"}, CodeSet: []int32{1}})
	if !s.MatchUnit(protocol.TagsCode("标签"), nil) {
		t.Error("a tag that is not ASCII is kept from client-go")
	}
}

func TestLockRequests(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	queues := []protocol.MessageQueue{
		{Topic: "T", BrokerName: "broker-t", QueueID: 0}, {Topic: "T", BrokerName: "broker-t", QueueID: 1},
	}
	lock := func(code protocol.RequestCode, client string) []protocol.MessageQueue {
		resp := p.MustCall(code, nil, &protocol.LockBatchBody{ConsumerGroup: "g", ClientID: client, MQSet: queues})
		var result protocol.LockBatchResult
		if len(resp.Body) > 0 {
			if err := protocol.Unmarshal(resp.Body, &result); err != nil {
				t.Fatal(err)
			}
		}
		return result.LockOKMQSet
	}
	if diff := cmp.Diff(queues, lock(protocol.CodeLockBatchMQ, "a")); diff != "" {
		t.Error(diff)
	}
	if got := lock(protocol.CodeLockBatchMQ, "b"); len(got) != 0 {
		t.Errorf("b got %v", got)
	}

	lock(protocol.CodeUnlockBatchMQ, "a")
	if got := lock(protocol.CodeLockBatchMQ, "b"); len(got) != 2 {
		t.Errorf("b got %v after a gave back", got)
	}
}

// TestStrictLocks: with lockInStrictMode, a consumer needs the locks of most replicas.
func TestStrictLocks(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	strict := func(c *Config) {
		c.LockInStrictMode = true
		c.TotalReplicas = 2
	}

	master := startConnected(t, brokertest.WithNameServer(names, strict))
	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		strict(c)
	}))

	eventually.True(t, "the name server to know both", func() bool {
		return len(master.b.registrar.OtherReplicas(t.Context())) == 1
	})
	ask := func(p *connectedBroker, code protocol.RequestCode, client string, alone bool) int {
		var result protocol.LockBatchResult
		body := protocol.LockBatchBody{
			ConsumerGroup: "g", ClientID: client, OnlyThisBroker: alone, MQSet: []protocol.MessageQueue{
				{Topic: "T", BrokerName: "broker-t"},
			},
		}

		if resp := p.MustCall(code, nil, &body); len(resp.Body) > 0 {
			if err := protocol.Unmarshal(resp.Body, &result); err != nil {
				t.Fatal(err)
			}
		}

		return len(result.LockOKMQSet)
	}
	if b, a := ask(slave, protocol.CodeLockBatchMQ, "b", true), ask(master, protocol.CodeLockBatchMQ, "a", false); b != 1 || a != 0 {
		t.Errorf("b has %d locks of the slave, and a %d of the group", b, a)
	}

	ask(master, protocol.CodeUnlockBatchMQ, "b", false)
	eventually.True(t, "a has the lock", func() bool { return ask(master, protocol.CodeLockBatchMQ, "a", false) == 1 })
	if b := ask(slave, protocol.CodeLockBatchMQ, "b", true); b != 0 {
		t.Error("the slave gives the lock to b too")
	}
}

func TestQueryAssignment(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	a := p.member()
	b := p.member()

	askFor := func(topic, client, model string) string {
		resp := p.MustCall(protocol.CodeQueryAssignment, nil, &protocol.QueryAssignmentBody{
			Topic: topic, ConsumerGroup: "g", ClientID: client, StrategyName: "AVG", MessageModel: model,
		})
		return string(resp.Body)
	}

	ask := func(client, model string) string { return askFor("T", client, model) }
	if got := ask("a", "CLUSTERING"); got != "{}" {
		t.Errorf("nobody is online, but: %s", got)
	}

	p.heartbeat(a.c, "a", "g", "CLUSTERING")
	p.heartbeat(b.c, "b", "g", "CLUSTERING")

	for client, want := range map[string]int{"a": 2, "b": 2} {
		if got := strings.Count(ask(client, "CLUSTERING"), `"mode":"PULL"`); got != want {
			t.Errorf("%s got %d queues, want %d", client, got, want)
		}
	}

	light := `{"messageQueueAssignments":[{"messageQueue":{"brokerName":"broker-t","queueId":0,"topic":"%LMQ%x"},"mode":"PULL"}]}`
	if got := askFor("%LMQ%x", "a", "CLUSTERING"); got != light {
		t.Errorf("light message queue: %s, want %s", got, light)
	}
	if got := strings.Count(ask("a", clients.ModelBroadcasting), `"queueId"`); got != 4 {
		t.Errorf("broadcast got %d queues, want 4", got)
	}

	p.MustCall(protocol.CodeSetMessageRequestMode, nil,
		&protocol.MessageRequestMode{Topic: "T", ConsumerGroup: "g", Mode: meta.ModePop, PopShareQueueNum: -1})
	if got := ask("a", "CLUSTERING"); !strings.Contains(got, `"queueId":-1`) || !strings.Contains(got, `"mode":"POP"`) {
		t.Errorf("pop: %s", got)
	}

	resp := p.Call(protocol.CodeSetMessageRequestMode, nil,
		&protocol.MessageRequestMode{Topic: "%RETRY%g", ConsumerGroup: "g", Mode: meta.ModePop})
	if resp.Status != protocol.RespNoPermission {
		t.Errorf("retry topic: code %d", resp.Status)
	}

	p.Send("U", 0, "m", "")
	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("namesrvAddr=127.0.0.1:1\n")) // a port that no test can listen on
	if got := askFor("U", "a", clients.ModelBroadcasting); got != "{}" {
		t.Errorf("nobody knows where else the topic is, but: %s", got)
	}
}

// TestCPPClientHeartbeat: the C++ client sends enums as numbers, and a number as a string.
func TestCPPClientHeartbeat(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.MustCall(protocol.CodeHeartBeat, nil,
		[]byte(`{"clientID":"cpp","consumerDataSet":[{"consumeFromWhere":0,"consumeType":1,"groupName":"g",`+
			`"messageModel":0,"subscriptionDataSet":[{"subString":"*","subVersion":"1700000000123","topic":"T"}]}]}`))
	if got := p.consumers("g"); !slices.Equal(got, []string{"cpp"}) {
		t.Errorf("consumers %v", got)
	}

	var got protocol.ConsumerConnection
	if err := protocol.Unmarshal(p.MustCall(protocol.CodeGetConsumerConnectionList, fields("consumerGroup", "g"), nil).Body,
		&got); err != nil {
		t.Fatal(err)
	}

	names := []string{got.ConsumeType, got.MessageModel, got.ConsumeFromWhere}
	if diff := cmp.Diff([]string{clients.ConsumePassively, clients.ModelBroadcasting, "CONSUME_FROM_LAST_OFFSET"},
		names); diff != "" {
		t.Error(diff)
	}
}

// TestFiltersOfClients: a group's filters are marked dead when its last member leaves.
func TestFiltersOfClients(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	a := p.member()
	b := p.member()
	for _, model := range []string{"CLUSTERING", clients.ModelBroadcasting} {
		p.heartbeat(a.c, "a", model, model, sqlSub("T", "a > 1", 5))
		p.heartbeat(b.c, "b", model, model, sqlSub("T", "a > 1", 5))
	}

	dead := func(group string) bool { return p.b.tables.Filters.Get("T", group).Dead }
	leave := fields("clientID", "a", "consumerGroup", "CLUSTERING")
	if _, err := a.c.Invoke(t.Context(), p.b.Addr(),
		&protocol.Command{Code: protocol.CodeUnregisterClient, Fields: leave}); err != nil {
		t.Fatal(err)
	}
	if dead("CLUSTERING") {
		t.Error("dead with a member left")
	}

	a.c.Close()
	b.c.Close()

	for _, group := range []string{"CLUSTERING", clients.ModelBroadcasting} {
		eventually.True(t, "the filter of "+group+" is dead", func() bool { return dead(group) })
	}
}
