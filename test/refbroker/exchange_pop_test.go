//go:build java

package refbroker_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

const (
	popTopic      = "Popped"
	popOrderTopic = "PoppedInOrder"
	popGroup      = "Popping"
	popCount      = 40
	// popInvisibleTime is much longer than an ack takes, and about as long as a start of Java's broker on a busy machine.
	popInvisibleTime = 15 * time.Second
)

// TestExchangePop alternates Go and Java brokers on one store, pops messages from each and acknowledges half of
// them. The next broker must redeliver the others. Messages that were popped in order stay locked.
func TestExchangePop(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name       string
		java, kill bool // the first broker; how each ends
	}{
		{"Go Java Go", false, false}, {"Java Go Java killed", true, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			f := newStoreDir(t, map[string]string{"reviveInterval": "100"})
			var left []string
			for rnd := range 3 {
				n := f.start(row.java == (rnd%2 == 0))
				if rnd == 0 {
					left = n.sendPopped()
				}

				left = n.popHalf(left, rnd, row.kill)
				if !row.kill { // the order info is persisted only periodically
					n.popHeldInOrder(rnd)
				}

				n.awaitPopOffsets()
				n.stop(row.kill)
			}
		})
	}
}

// sendPopped sends the messages of the test, and returns their bodies.
func (n *node) sendPopped() (bodies []string) {
	n.t.Helper()
	g := protocol.NewSubscriptionGroupConfig(popGroup)
	n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateSubscriptionGroup, Body: protocol.Marshal(&g)})

	for i := range popCount {
		body := fmt.Sprint("pop ", i)
		bodies = append(bodies, body)
		n.send(n.addr, message{topic: popTopic, body: body, props: map[string]string{"TAGS": "A", "KEYS": body}})
		if i < 8 {
			n.send(n.addr, message{topic: popOrderTopic, body: body})
		}
	}

	return bodies
}

// pop pops from the first message on; kv are further fields.
func (n *node) pop(topic string, kv ...string) (messages []protocol.Message, handles []protocol.PopInfo) {
	n.t.Helper()
	resp, err := n.call(&protocol.Command{Code: protocol.CodePopMessage,
		Fields: append(fieldsOf("consumerGroup", popGroup, "topic", topic,
			"queueId", "-1", "bornTime", "0", "initMode", "0", "expType", "TAG", "exp", "*"), fieldsOf(kv...)...)})
	if err != nil {
		n.t.Fatalf("%v\n%s", err, n.process.Output)
	}
	if resp.Status == protocol.RespPollingTimeout {
		return nil, nil
	}

	var h protocol.PopMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil || resp.Status != protocol.RespSuccess {
		n.t.Fatalf("%s broker, pop: code %d, %s, %v", n, resp.Status, resp.Remark, err)
	}

	err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		info, err := h.Info(m, "broker-a")
		messages = append(messages, *m)
		handles = append(handles, info)
		return err
	})
	if err != nil {
		n.t.Fatalf("%s broker, messages popped: %v", n, err)
	}
	return messages, handles
}

func (n *node) ackPopped(topic string, info *protocol.PopInfo) {
	n.t.Helper()
	n.mustCall(&protocol.Command{Code: protocol.CodeAckMessage,
		Fields: fieldsOf("consumerGroup", popGroup, "topic", info.Topic(topic, popGroup),
			"queueId", fmt.Sprint(info.QueueID), "offset", fmt.Sprint(info.QueueOffset), "extraInfo", info.String())})
}

// popHalf pops until it has all remaining messages, acknowledges every second one and returns the others.
// Acknowledged messages may be redelivered only after a kill.
func (n *node) popHalf(left []string, rnd int, killed bool) (kept []string) {
	n.t.Helper()
	seen := map[string]bool{}
	for deadline := time.Now().Add(harness.Timeout); !hasAll(slices.Collect(maps.Keys(seen)), left); {
		if time.Now().After(deadline) {
			n.t.Fatalf("%s broker, round %d: %d of %d messages came: %q", n, rnd, len(seen), len(left), slices.Collect(maps.Keys(seen)))
		}

		messages, handles := n.pop(popTopic, "maxMsgNums", "8", "pollTime", "2000", "invisibleTime",
			fmt.Sprint(popInvisibleTime.Milliseconds()))
		for i := range messages {
			body := string(messages[i].Body)
			if !slices.Contains(left, body) && !killed {
				n.t.Errorf("%s broker, round %d: %s was acknowledged and comes again", n, rnd, body)
			}
			if want := int32(rnd); !killed && !seen[body] && messages[i].ReconsumeTimes != want {
				n.t.Errorf("%s broker, round %d: %s was delivered %d times before", n, rnd, body, messages[i].ReconsumeTimes)
			}

			if at := slices.Index(left, body); at%2 == 1 && rnd < 2 {
				if !seen[body] {
					kept = append(kept, body)
				}
			} else {
				n.ackPopped(popTopic, &handles[i])
			}

			seen[body] = true
		}
	}

	return kept
}

// popHeldInOrder pops two messages in order and acknowledges the first. The second stays locked for an hour,
// also on the next broker, and only the same attempt id gets it again.
func (n *node) popHeldInOrder(rnd int) {
	n.t.Helper()
	pop := func(attempt string) (string, []protocol.PopInfo) {
		got, handles := n.pop(popOrderTopic, "order", "true", "invisibleTime", "3600000", "maxMsgNums", "2", "pollTime", "0",
			"attemptId", attempt)
		text := ""
		for i := range got {
			text += string(got[i].Body) + ";"
		}
		return text, handles
	}

	if rnd > 0 {
		if got, _ := pop("other"); got != "" {
			n.t.Errorf("%s broker, round %d: %q is popped while another attempt holds the queue", n, rnd, got)
		}
	}

	got, handles := pop("mine")
	if want := fmt.Sprintf("pop %d;pop %d;", rnd, rnd+1); got != want {
		n.t.Fatalf("%s broker, round %d: popped %q in order, want %q", n, rnd, got, want)
	}

	n.ackPopped(popOrderTopic, &handles[0])
}

// awaitPopOffsets waits until the group's offsets are persisted. An earlier kill would legitimately roll them
// back.
func (n *node) awaitPopOffsets() {
	n.t.Helper()
	of := func(table protocol.ConsumerOffsetTable) map[string]map[int32]int64 {
		maps.DeleteFunc(table.OffsetTable, func(k string, _ map[int32]int64) bool { return !strings.Contains(k, popTopic) })
		return table.OffsetTable
	}

	n.await(func() string {
		var file protocol.ConsumerOffsetTable
		n.configFile("consumerOffset.json", &file)
		if d := gocmp.Diff(of(file), of(query[protocol.ConsumerOffsetTable](n, protocol.CodeGetAllConsumerOffset))); d != "" {
			return "the group's offsets in their file:\n" + d
		}
		return ""
	})
}
