package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// shop sends to the logical queues of a static topic and consumes them, as Java's clients do.
type shop struct {
	t      *testing.T
	names  string
	client *remoting.Client
	sent   map[int32][]string
}

// invokeLeader sends a request to the leader of a queue. It repeats the lookup until one serves the queue, as clients
// do after a queue has moved.
func (s *shop) invokeLeader(queue int32, cmd *protocol.Command) *protocol.Command {
	s.t.Helper()

	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		route, err := admin.At(s.client, s.names).Route(s.t.Context(), "Static")
		if err != nil {
			s.t.Fatal(err)
		}

		at := slices.IndexFunc(route.BrokerDatas, func(b protocol.BrokerData) bool {
			return b.BrokerName == statictopic.Leaders(&route)[queue]
		})
		if at < 0 {
			s.t.Fatalf("queue %d has no leader: %+v", queue, route)
		}

		cmd.Version = protocol.Version
		resp, err := s.client.Invoke(s.t.Context(), route.BrokerDatas[at].BrokerAddrs[0], cmd)
		if err != nil {
			s.t.Fatal(err)
		}
		if resp.Status != protocol.RespNotLeaderForQueue {
			return resp
		}
	}

	s.t.Fatalf("nobody leads queue %d", queue)
	return nil
}

// send sends messages to both queues, and checks where the last one is.
func (s *shop) send(count int, last int64) {
	s.t.Helper()

	for queue := range int32(2) {
		var h protocol.SendMessageResponseHeader
		for range count {
			body := fmt.Sprintf("%d of %d", len(s.sent[queue]), queue)
			resp := s.invokeLeader(queue,
				&protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte(body), Header: &protocol.SendMessageRequestHeader{
					ProducerGroup: "P", Topic: "Static", DefaultTopic: protocol.TopicAutoCreate, QueueID: queue,
					BornTimestamp: time.Now().UnixMilli(),
				}})
			if resp.Status != protocol.RespSuccess || h.Decode(resp.Fields) != nil {
				s.t.Fatalf("send to queue %d: %d %s", queue, resp.Status, resp.Remark)
			}

			s.sent[queue] = append(s.sent[queue], body)
		}

		if h.QueueID != queue || h.QueueOffset != last {
			s.t.Errorf("the last message is %d of queue %d, want %d of %d", h.QueueOffset, h.QueueID, last, queue)
		}
	}
}

// consume continues from a group's offsets to the end of each queue, and checks that every new message arrives
// once and in order.
func (s *shop) consume(group string, knows int) {
	s.t.Helper()

	for queue := range int32(2) {
		about := []string{"consumerGroup", group, "topic", "Static", "queueId", fmt.Sprint(queue)}
		var offset int64
		if resp := s.invokeLeader(queue,
			&protocol.Command{Code: protocol.CodeQueryConsumerOffset, Fields: fields(about...)}); resp.Status == protocol.RespSuccess {
			var h protocol.OffsetResponseHeader
			if err := h.Decode(resp.Fields); err != nil {
				s.t.Fatal(err)
			}
			offset = h.Offset
		}

		want := s.sent[queue][knows:]
		got := []string{}
		for deadline := time.Now().Add(time.Minute); len(got) < len(want) && time.Now().Before(deadline); {
			resp := s.invokeLeader(queue, &protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
				ConsumerGroup: group, Topic: "Static", QueueID: queue, QueueOffset: offset, MaxMsgNums: 2,
				SysFlag: protocol.PullSubscription | protocol.PullSuspend, SuspendTimeoutMillis: 1000, Subscription: "*",
			}})
			var h protocol.PullMessageResponseHeader
			err := h.Decode(resp.Fields)
			if err == nil {
				err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
					got = append(got, string(m.Body))
					return nil
				})
			}
			if err != nil {
				s.t.Fatalf("pull from %d: %d %s, %v", offset, resp.Status, resp.Remark, err)
			}

			offset = h.NextBeginOffset
		}

		if !slices.Equal(got, want) {
			s.t.Errorf("group %s got %v of queue %d, want %v", group, got, queue, want)
		}

		s.invokeLeader(queue, &protocol.Command{
			Code: protocol.CodeUpdateConsumerOffset, Fields: fields(append(about, "commitOffset", fmt.Sprint(offset))...),
		})
	}
}

// TestStaticTopic creates a static topic and moves its queues to another broker, while clients
// use it.
func TestStaticTopic(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Brokers: 2})
	if err != nil {
		t.Fatal(err)
	}

	s := &shop{t: t, names: cluster.NameServer(), client: remoting.NewClient(remoting.ClientOptions{}), sent: map[int32][]string{}}
	t.Cleanup(func() {
		s.client.Close()
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})

	written := regexp.MustCompile(
		`^The old mapping data is written to file (\S+/Static-\d+\.before)\n` +
			`The new mapping data is written to file (\S+/Static-\d+\.after)\n$`)
	do := func(line string) (plan string) {
		t.Helper()

		out, code := execute(t, line+" -t Static -n "+s.names)
		files := written.FindStringSubmatch(out)
		if code != 0 || files == nil {
			t.Fatalf("%s ends with %d\n%s", line, code, out)
		}
		t.Cleanup(func() {
			for _, file := range files[1:] {
				_ = os.Remove(file) // two may have the same name
			}
		})
		return files[2]
	}

	do("updateStaticTopic -b broker-a -qn 2")
	s.send(3, 2)
	s.consume("follows", 0)
	plan := do("remappingStaticTopic -b broker-b")
	s.send(3, 10_002)
	s.consume("follows", 3)
	s.consume("comes-late", 0)

	transcript(t, s.names, []string{"PLAN", plan}, []step{
		{"topicStatus -t Static", 0, `(?m)^__syslo__global__ {17}1 {5}0 {21}10003 {19}\d{4}-`},
		{"consumerProgress -g follows -t Static", 0, `(?m)^Static {60}__syslo__global__ {17}0 {5}10003 {17}10003 {17}0 `},
		{"updateSubGroup -c DefaultCluster -g heir", 0, "success"},
		{"cloneGroupOffset -s follows -d heir -t Static", 0, `^clone group offset success`},
		{"consumerProgress -g heir -t Static", 0, `(?m)^Static {60}__syslo__global__ {17}0 {5}10003 {17}10003 {17}0 `},
		{"updateStaticTopic -b broker-a -qn 2 -t Static", 1, "has 2 queues, and their number can only grow"},
		{"updateStaticTopic -b nobody -qn 3 -t Static", 1, "no master of nobody"},
		{"updateStaticTopic -b broker-a -qn 3 -t SELF_TEST_TOPIC", 1, "is not static"},
		{"remappingStaticTopic -b broker-a -t Missing", 1, "there is no static topic Missing"},
		{"remappingStaticTopic -b broker-a -t Static -mf PLAN.gone", 1, "reading the plan"},
		{"remappingStaticTopic -b broker-a -t Static -mf PLAN -fr true", 0, exactly("")},
	})

	do("remappingStaticTopic -c DefaultCluster")
	s.consume("follows", 6)
	s.consume("comes-later", 0)
	if len(s.sent[0]) != 6 || !strings.HasPrefix(s.sent[0][5], "5 of") {
		t.Errorf("sent %v", s.sent)
	}
}
