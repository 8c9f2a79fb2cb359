package broker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// pair is two brokers with a static topic T.
type pair struct {
	t       *testing.T
	names   *namesrv.NameServer
	peers   map[string]*connectedBroker
	brokers statictopic.Brokers
}

// startPair starts them. broker-a leads both queues of T.
func startPair(t *testing.T) (s *pair, a, b *connectedBroker) {
	t.Helper()

	s = &pair{t: t, names: brokertest.StartNameServer(t), peers: map[string]*connectedBroker{}, brokers: statictopic.Brokers{}}
	for _, name := range []string{"broker-a", "broker-b"} {
		s.peers[name] = startConnected(t, brokertest.WithNameServer(s.names, func(c *Config) {
			// Each pool has one thread, so that one blocked worker blocks the pool.
			c.BrokerName = name
			c.PullThreads = 1
			c.ConsumerManageThreads = 1
			c.AdminThreads = 1
		}))
	}

	p, err := s.brokers.Grow("T", 2, []string{"broker-a"}, time.Now().UnixMilli())
	if err != nil {
		t.Fatal(err)
	}

	p.AddBrokers("broker-b")
	s.sendMappings("broker-a", "broker-b")
	return s, s.peers["broker-a"], s.peers["broker-b"]
}

// sendMappings sends the mappings of T to the named brokers.
func (s *pair) sendMappings(names ...string) {
	s.t.Helper()
	for _, name := range names {
		c := s.brokers[name]
		s.peers[name].MustCall(protocol.CodeUpdateAndCreateStaticTopic,
			fields("topic", "T", "defaultTopic", "TBW102", "topicFilterType", "SINGLE_TAG", "perm", "6",
				"readQueueNums", number(c.ReadQueueNums), "writeQueueNums", number(c.WriteQueueNums), "order", "false"), c.MappingDetail)
	}
}

// planMove plans to make broker-b the leader of all queues.
func (s *pair) planMove() *statictopic.Plan {
	s.t.Helper()
	p, err := s.brokers.Move("T", []string{"broker-b"}, time.Now().UnixMilli())
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

// setLogicalOffsets decides where the new parts begin.
func (s *pair) setLogicalOffsets(p *statictopic.Plan) {
	s.t.Helper()
	err := p.AssignOffsets(func(part *statictopic.Part) (int64, error) {
		return s.peers[part.BrokerName].queryNumber(protocol.CodeGetMaxOffset, "queueId", number(part.QueueID), "lo", "false"), nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

// queryNumber requests an offset or a time of a queue of T.
func (p *connectedBroker) queryNumber(code protocol.RequestCode, about ...string) int64 {
	p.T.Helper()
	resp := p.MustCall(code, fields(append([]string{"topic", "T", "consumerGroup", "g"}, about...)...), nil)
	key := "offset"
	if code == protocol.CodeGetEarliestMsgStoreTime {
		key = "timestamp"
	}

	text, _ := resp.Fields.Get(key)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		p.T.Fatal(err)
	}

	return n
}

// TestStaticTopic follows a queue from one broker to the other.
func TestStaticTopic(t *testing.T) {
	t.Parallel()

	s, a, b := startPair(t)
	for want := range int64(3) {
		if got := a.Send("T", 1, "old", ""); got.QueueID != 1 || got.QueueOffset != want {
			t.Errorf("sent to %d of queue %d, want %d of 1", got.QueueOffset, got.QueueID, want)
		}
	}

	half := a.sendHalf("T", "half")
	a.Pull(brokertest.PullHeader("idle", "T", 0, 0, 0, "*"))
	a.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("topic", "T", "consumerGroup", "idle", "queueId", "0", "commitOffset", "0"), nil)

	refused := func(p *connectedBroker, when string) {
		t.Helper()
		if got := p.TrySend(brokertest.SendHeader("T", 1, ""), "m"); got.Status != protocol.RespNotLeaderForQueue {
			t.Errorf("%s: a send gets the response %d %s", when, got.Status, got.Remark)
		}
		if got := p.Pull(brokertest.PullHeader("g", "T", 1, 0, 0, "*")); got.Code != protocol.RespNotLeaderForQueue {
			t.Errorf("%s: a pull gets the response %d %s", when, got.Code, got.Remark)
		}
	}

	pulled := func(offset int64, code protocol.ResponseCode, next int64, delta int64, bodies int) {
		t.Helper()
		got := b.Pull(brokertest.PullHeader("g", "T", 1, offset, 0, "*"))
		if got.Code != code || got.Header.NextBeginOffset != next || got.Header.OffsetDelta != delta || len(got.Messages) != bodies {
			t.Errorf("pull from %d: code %d %s, %d messages, %+v", offset, got.Code, got.Remark, len(got.Messages), got.Header)
		}
	}

	refused(b, "before")
	p := s.planMove()
	s.sendMappings("broker-b")
	if got := b.Send("T", 1, "new", ""); got.QueueID != 1 || got.QueueOffset != -1 {
		t.Errorf("sent to %d of queue %d, want -1 of 1 while it is not decided where the part begins", got.QueueOffset, got.QueueID)
	}

	pulled(0, protocol.RespSuccess, 3, 0, 3)
	pulled(3, protocol.RespPullNotFound, 3, 0, 0)
	early := b.goPull(brokertest.PullHeader("g", "T", 1, 3, time.Hour, "*"))
	waits := a.goPull(brokertest.PullHeader("g", "T", 1, 3, time.Hour, "*"))
	a.awaitHeldPulls(1)
	s.sendMappings("broker-a")
	if got := <-waits; got.Code != protocol.RespPullNotFound {
		t.Errorf("a consumer that waits at the old leader gets %d %s", got.Code, got.Remark)
	}

	refused(a, "after")
	s.setLogicalOffsets(p)
	s.sendMappings("broker-b")
	if got := <-early; got.Code != protocol.RespPullRetryImmediately || got.Header.NextBeginOffset != 10_000 {
		t.Errorf("a consumer that came too early gets the response %d %s: %+v", got.Code, got.Remark, got.Header)
	}

	pulled(0, protocol.RespSuccess, 3, 0, 3)
	pulled(3, protocol.RespPullRetryImmediately, 10_000, 0, 0)
	pulled(10_000, protocol.RespSuccess, 10_001, 10_000, 1)
	s.checkOffsets(a, b)
	s.checkLateMessages(a, b, half)
	b.b.pull.CleanMappings()
	m := &b.b.tables.Topics.Get("T").Mapping.Mapping
	if len(statictopic.LedHistory(m, 0)) != 1 || len(statictopic.LedHistory(m, 1)) != 2 {
		t.Errorf("after cleaning %+v, want one part of queue 0, whose first part has no messages, and both of queue 1", m.HostedQueues)
	}
	if got := b.queryNumber(protocol.CodeQueryConsumerOffset, "queueId", "0", "consumerGroup", "idle"); got != 10_000 {
		t.Errorf("a group that was in the forgotten part is at %d, want 10000", got)
	}
	if err := s.names.Close(); err != nil {
		t.Error(err)
	}

	b.b.routes.InvalidateMaster("broker-a")
	pulled(0, protocol.RespSuccess, 3, 0, 3)
}

// TestUnresponsivePartOwner: while a broker waits for the owner of a part, it serves requests about other
// topics.
func TestUnresponsivePartOwner(t *testing.T) {
	t.Parallel()

	s, _, b := startPair(t)
	s.planMove()
	s.sendMappings("broker-b")
	b.Send("O", 0, "m", "")
	asked := make(chan *remoting.Request, 1)
	silent := remoting.NewServer(remoting.ServerOptions{})
	silent.HandleDefault(func(r *remoting.Request) { asked <- r })
	addr, err := silent.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close() //nolint:errcheck // the test is over

	about := func(topic string) protocol.Fields {
		return fields("topic", topic, "consumerGroup", "g", "queueId", "0", "queueOffset", "0", "maxMsgNums", "1", "sysFlag", "4")
	}

	for _, code := range []protocol.RequestCode{
		protocol.CodePullMessage, protocol.CodeQueryConsumerOffset, protocol.CodeGetMinOffset,
	} {
		eventually.True(t, fmt.Sprintf("request %d while another one waits", code), func() bool {
			b.b.routes.CacheMaster("broker-a", addr.String(), time.Now().Add(time.Hour))
			response := make(chan protocol.ResponseCode, 1)
			go func() { response <- b.Call(code, about("T"), nil).Status }()
			r := <-asked
			b.Call(code, about("O"), nil)
			r.Reply(&protocol.Command{
				Fields: fields("offset", "0", "nextBeginOffset", "0", "minOffset", "0", "maxOffset", "0", "suggestWhichBrokerId", "0"),
			})
			return <-response == protocol.RespSuccess // the other one may also have waited until this one was given up
		})
	}
}

// TestQueuesOfStaticTopic: brokers assign logical queues to consumers that pull, and physical ones
// to those that pop. A slave that acts as master sends its messages to a logical queue.
func TestQueuesOfStaticTopic(t *testing.T) {
	t.Parallel()

	s, a, b := startPair(t)
	if _, err := s.brokers.Grow("T", 3, []string{"broker-b"}, time.Now().UnixMilli()); err != nil {
		t.Fatal(err)
	}

	s.sendMappings("broker-a", "broker-b")
	a.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("enableRemoteEscape=true\n"))
	if addr, queue, err := a.b.writer.EscapeTarget(t.Context(), &protocol.Message{Topic: "T"}); addr != b.b.Addr() ||
		queue != 2 || err != nil {
		t.Errorf("a message for another broker goes to queue %d of %s, want 2 of %s: %v", queue, addr, b.b.Addr(), err)
	}

	a.MustCall(protocol.CodeSetMessageRequestMode, nil,
		&protocol.MessageRequestMode{Topic: "T", ConsumerGroup: "pops", Mode: meta.ModePop, PopShareQueueNum: -1})

	for group, want := range map[string]string{"pulls": statictopic.LogicalBroker, "pops": "broker-a"} {
		eventually.True(t, "queues of "+want, func() bool {
			resp := a.MustCall(protocol.CodeQueryAssignment, nil, &protocol.QueryAssignmentBody{
				Topic: "T", ConsumerGroup: group, ClientID: "c", StrategyName: "AVG", MessageModel: clients.ModelBroadcasting,
			})
			return strings.Contains(string(resp.Body), want)
		})
	}
}

// TestMappingFile: a broker that has another one's file leads no queue. A file that could not be
// written is written with the next change.
func TestMappingFile(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	p := startWith(t, cfg)
	path := filepath.Join(p.b.cfg.Get().ConfigDir(), "topicQueueMapping.json")
	if err := os.Mkdir(path, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := p.b.tables.Topics.SetMapping(protocol.NewTopicConfig("T"), &statictopic.Mapping{}, false); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}

	p.b.tables.Topics.Update(protocol.NewTopicConfig("U"))
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}

	p.close()
	const others = `{"topicQueueMappingInfoMap":{"T":{"topic":"T","bname":"other","hostedQueues":{"0":[{"bname":"other"}]}}}}`
	if err := os.WriteFile(path, []byte(others), 0o600); err != nil {
		t.Fatal(err)
	}

	p = startWith(t, cfg)
	if got := p.TrySend(brokertest.SendHeader("T", 0, ""), "m"); got.Status != protocol.RespNotLeaderForQueue {
		t.Errorf("a message for another broker's queue gets the response %d %s", got.Status, got.Remark)
	}
}

// checkLateMessages checks that messages which the old leader held back during the move go to the new leader.
func (s *pair) checkLateMessages(a, b *connectedBroker, half protocol.SendMessageResponseHeader) {
	s.t.Helper()
	late := protocol.Message{
		Topic: "T", QueueID: 1, Body: []byte("delayed"), BornHost: a.b.store.Host(), BornTimestamp: time.Now().UnixMilli(),
	}
	if res := a.b.writer.Bridge().Append(&late); res.Status != store.PutOK {
		s.t.Errorf("a delayed message: %s", res.Status)
	}
	if resp := a.endTransaction(half, protocol.SysFlagCommit); resp.Status != protocol.RespSuccess {
		s.t.Errorf("a transaction: code %d %s", resp.Status, resp.Remark)
	}

	for _, c := range []struct {
		queue  int32
		offset int64
		body   string
	}{{1, 10_001, "delayed"}, {0, 10_000, "half"}} {
		if got := b.Pull(brokertest.PullHeader("g", "T", c.queue, c.offset, time.Minute, "*")); !slices.Equal(got.Bodies(),
			[]string{c.body}) {
			s.t.Errorf("the new leader has %v at %d of queue %d, want %s", got.Bodies(), c.offset, c.queue, c.body)
		}
	}
}

// checkOffsets queries the new leader about queue 1, and checks where offsets are committed.
func (s *pair) checkOffsets(a, b *connectedBroker) {
	s.t.Helper()
	const search = protocol.CodeSearchOffsetByTimestamp
	later := number(time.Now().Add(time.Hour).UnixMilli())

	// This is the time of the new part, which has the same number.
	began := b.queryNumber(protocol.CodeGetEarliestMsgStoreTime, "queueId", "1", "lo", "false")
	for _, c := range []struct {
		name  string
		code  protocol.RequestCode
		about []string
		want  int64
	}{
		{"end", protocol.CodeGetMaxOffset, nil, 10_001},
		{"begin", protocol.CodeGetMinOffset, nil, 0},
		{"first time", protocol.CodeGetEarliestMsgStoreTime, nil,
			a.queryNumber(protocol.CodeGetEarliestMsgStoreTime, "queueId", "1", "lo", "false")},
		{"before all", search, []string{"timestamp", "1"}, 0},
		{"the new part", search, []string{"timestamp", number(began)}, 10_000},
		{"after all", search, []string{"timestamp", later}, 10_001},
		{"the last message", search, []string{"timestamp", later, "boundaryType", "UPPER"}, 10_000},
	} {
		if got := b.queryNumber(c.code, append(c.about, "queueId", "1")...); got != c.want {
			s.t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}

	if got := b.Call(protocol.CodeQueryConsumerOffset, fields("topic", "T", "consumerGroup", "g", "queueId", "1"),
		nil); got.Status != protocol.RespQueryNotFound {
		s.t.Errorf("offset of a new group: code %d %v", got.Status, got.Fields)
	}

	for _, c := range []struct {
		offset   int64
		at       *connectedBroker
		physical int64
	}{{2, a, 2}, {10_001, b, 1}} {
		b.MustCall(protocol.CodeUpdateConsumerOffset,
			fields("topic", "T", "consumerGroup", "g", "queueId", "1", "commitOffset", number(c.offset)), nil)
		if got := c.at.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "g"}, 1); got != c.physical {
			s.t.Errorf("%s has offset %d, want %d", c.at.b.Name(), got, c.physical)
		}
		if got := b.queryNumber(protocol.CodeQueryConsumerOffset, "queueId", "1"); got != c.offset {
			s.t.Errorf("committed %d, and the response is %d", c.offset, got)
		}
	}
}

// TestSendsWhileQueueMoves: every message that the old leader acknowledges is in the queue before it confirms
// the move.
func TestSendsWhileQueueMoves(t *testing.T) {
	t.Parallel()

	s, a, _ := startPair(t)
	var acked atomic.Int64
	var senders sync.WaitGroup
	for range 8 {
		senders.Go(func() {
			for {
				resp, err := a.Conn.Invoke(context.Background(), a.b.Addr(), &protocol.Command{
					Code: protocol.CodeSendMessageV2, Version: protocol.Version, Header: brokertest.SendHeader("T", 0, ""), Body: []byte("m"),
				})
				if err != nil || resp.Status != protocol.RespSuccess {
					return
				}
				acked.Add(1)
			}
		})
	}

	eventually.True(t, "some messages", func() bool { return acked.Load() > 100 })
	s.planMove()
	next := s.brokers["broker-a"]
	old, err := a.b.tables.Topics.SetMapping(next.TopicConfig, next.MappingDetail, false)
	if err != nil || !a.b.admin.AwaitDispatch(old) {
		t.Fatalf("messages are not in the queue in time, or %v", err)
	}

	end := a.b.store.MaxOffset("T", 0)
	senders.Wait()
	if acked.Load() != end {
		t.Errorf("the queue ended at %d, and %d messages were acknowledged", end, acked.Load())
	}
}
