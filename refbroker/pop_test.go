package refbroker_test

import (
	"fmt"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// popUntil pops from the topic Popped until handle returns done, and acknowledges the messages for which it
// returns ack.
func popUntil(t *testing.T, c *refbroker.Cluster, handle func(m *protocol.Message) (ack, done bool)) {
	t.Helper()

	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()

	master, err := c.Master(t.Context(), "broker-a")
	if err != nil {
		t.Fatal(err)
	}

	pop := &protocol.Command{Code: protocol.CodePopMessage}
	for k, v := range map[string]string{"consumerGroup": "G", "topic": "Popped", "queueId": "-1", "maxMsgNums": "4",
		"invisibleTime": "1000", "pollTime": "2500", "bornTime": "0", "initMode": "0"} {
		pop.Fields.Set(k, v)
	}

	for end := false; !end; {
		resp, err := client.Invoke(t.Context(), master.Addr, pop)
		if err != nil || (resp.Status != protocol.RespSuccess && resp.Status != protocol.RespPollingTimeout) {
			t.Fatalf("pop: %v %+v", err, resp)
		}

		var h protocol.PopMessageResponseHeader
		if err := h.Decode(resp.Fields); err != nil {
			t.Fatal(err)
		}

		err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			info, err := h.Info(m, "broker-a")
			ack, done := handle(m)
			end = end || done
			if ack && err == nil {
				mustInvoke(t, master.Addr, protocol.CodeAckMessage, "consumerGroup", "G", "topic", info.Topic("Popped", "G"),
					"queueId", fmt.Sprint(info.QueueID), "offset", fmt.Sprint(info.QueueOffset), "extraInfo", info.String())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestPopFailover kills a master whose consumers have acknowledged some of the popped
// messages. All others can be popped again from the next master.
func TestPopFailover(t *testing.T) {
	t.Parallel()

	const count = 20
	c := startCluster(t,
		refbroker.Config{Slaves: 1, Controllers: 1, Broker: map[string]string{"timerPrecisionMs": "100", "reviveInterval": "50"}})
	left := map[string]bool{}
	for i := range count {
		body := fmt.Sprint("m", i)
		left[body] = true
		sendTo(t, c, "Popped", body)
	}

	seen := map[string]bool{}
	popUntil(t, c, func(m *protocol.Message) (ack, done bool) {
		seen[string(m.Body)] = true
		ack = m.QueueOffset%2 == 0
		if ack {
			delete(left, string(m.Body))
		}
		return ack, len(seen) == count
	})

	master, err := c.Master(t.Context(), "broker-a")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Kill(master.Addr); err != nil {
		t.Fatal(err)
	}

	popUntil(t, c, func(m *protocol.Message) (ack, done bool) {
		delete(left, string(m.Body))
		return true, len(left) == 0
	})
}

// sendTo retries a send until a master has stored it. A master that was stalled rejects sends until the
// controllers have confirmed its role.
func sendTo(t *testing.T, c *refbroker.Cluster, topic, body string) {
	t.Helper()

	client := remoting.NewClient(remoting.ClientOptions{})
	defer client.Close()

	eventually.True(t, "a master that stores "+body, func() bool {
		master, err := c.Master(t.Context(), "broker-a")
		if err != nil {
			return false
		}

		resp, err := client.Invoke(t.Context(), master.Addr,
			&protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte(body), Header: &protocol.SendMessageRequestHeader{
				ProducerGroup: "P", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 4, QueueID: -1,
				BornTimestamp: time.Now().UnixMilli(),
			}})
		return err == nil && resp.Status == protocol.RespSuccess
	})
}
