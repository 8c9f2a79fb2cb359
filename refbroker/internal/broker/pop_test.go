package broker

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// quickTimer makes unacknowledged messages visible again soon.
func quickTimer(c *Config) {
	c.TimerPrecisionMs, c.ReviveInterval = 100, 20
}

// popFields returns the fields of a pop from any queue, from the first message on. more has
// keys and values that replace them.
func popFields(group, topic string, more ...string) protocol.Fields {
	f := fields("consumerGroup", group, "topic", topic, "queueId", "-1", "maxMsgNums", "32", "invisibleTime", "60000",
		"pollTime", "0", "bornTime", "0", "initMode", "0")
	for i := 0; i < len(more); i += 2 {
		f = slices.DeleteFunc(f, func(one protocol.Field) bool { return one.Key == more[i] })
		f = append(f, protocol.Field{Key: more[i], Value: more[i+1]})
	}
	return f
}

// popped is the response to a pop.
type popped struct {
	code     protocol.ResponseCode
	remark   string
	h        protocol.PopMessageResponseHeader
	messages []protocol.Message
	info     []protocol.PopInfo
}

func (m *popped) bodies() []string {
	all := make([]string, len(m.messages))
	for i := range m.messages {
		all[i] = string(m.messages[i].Body)
	}
	slices.Sort(all)
	return all
}

func (p *peer) pop(group, topic string, more ...string) *popped {
	p.t.Helper()
	return p.popped(p.call(protocol.CodePopMessage, popFields(group, topic, more...), nil))
}

func (p *peer) popped(resp *protocol.Command) *popped {
	p.t.Helper()
	got := &popped{code: resp.Status, remark: resp.Remark}
	if err := got.h.Decode(resp.Fields); err != nil {
		p.t.Fatal(err)
	}
	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		info, err := got.h.Info(m, p.b.Name())
		got.messages, got.info = append(got.messages, *m), append(got.info, info)
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return got
}

// ackFields name a popped message.
func ackFields(group, topic string, info *protocol.PopInfo, more ...string) protocol.Fields {
	return append(fields("consumerGroup", group, "topic", info.Topic(topic, group), "queueId", number(info.QueueID),
		"offset", number(info.QueueOffset), "extraInfo", info.String()), fields(more...)...)
}

// popAll pops until it has as many messages as n, and gives each to f.
func (p *peer) popAll(group, topic string, n int, f func(m *protocol.Message, info *protocol.PopInfo), more ...string) {
	p.t.Helper()
	more = append([]string{"pollTime", "60000"}, more...)
	for n > 0 {
		got := p.pop(group, topic, more...)
		if got.code != 0 || len(got.messages) > n {
			p.t.Fatalf("code %d %s, %q; want %d messages more", got.code, got.remark, got.bodies(), n)
		}
		for i := range got.messages {
			f(&got.messages[i], &got.info[i])
		}
		n -= len(got.messages)
	}
}

// sendAll sends messages to the queues of a topic in turns, and waits until they can be read.
func (p *peer) sendAll(topic string, bodies ...string) {
	p.t.Helper()
	sent := map[int32]int64{}
	for i, body := range bodies {
		h := p.send(topic, int32(i%4), body, props("TAGS", body[:1], "size", strconv.Itoa(len(body))))
		sent[h.QueueID] = h.QueueOffset + 1
	}
	eventually(p.t, "messages in their queues", func() bool {
		for queue, end := range sent {
			if p.b.store.MaxOffset(topic, queue) < end {
				return false
			}
		}
		return true
	})
}

// goPop starts a pop and returns where its response goes.
func (p *peer) goPop(f protocol.Fields) <-chan *popped {
	p.t.Helper()
	answer := make(chan *popped, 1)
	err := p.c.GoTimeout(p.b.Addr(), &protocol.Command{Code: protocol.CodePopMessage, Fields: f}, 2*time.Minute, func(resp *protocol.Command, err error) {
		if err != nil {
			p.t.Error(err)
			close(answer)
			return
		}
		answer <- p.popped(kept(resp))
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return answer
}

func (p *peer) popsWait(n int64) {
	p.t.Helper()
	eventually(p.t, "pops that wait", func() bool { return p.b.pop.HeldCount() == n })
}

// byHand leaves the only revive queue to the test.
func byHand(c *Config) { c.ReviveInterval, c.ReviveQueueNum = time.Hour.Milliseconds(), 1 }

// revived runs the reviver until a retry topic has n messages. Messages that were
// acknowledged before are not among them, however long that took.
func (p *peer) revived(topic string, n int64) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint(n, " messages that come again"), func() bool {
		if err := p.b.pop.ReviveNow(0); err != nil {
			p.t.Error(err)
		}
		p.b.awaitDispatch()
		return p.b.store.MaxOffset(topic, 0) >= n
	})
}

// TestPopThreshold: a pop waits until its group has acknowledged enough messages, or until
// the group has used another master meanwhile.
func TestPopThreshold(t *testing.T) {
	t.Parallel()
	p := startPeer(t, func(c *Config) { c.PopThresholdEnable, c.PopThreshold = true, 1 })
	p.sendAll("T", "a", "-", "-", "-", "b")
	held := p.pop("G", "T", "queueId", "0")
	p.sendAll("T", "c")
	waiting := p.goPop(popFields("G", "T", "queueId", "0", "pollTime", "60000"))
	p.popsWait(1)
	p.ok(protocol.CodeAckMessage, ackFields("G", "T", &held.info[0]), nil)
	if p.b.pop.HeldCount() > 0 {
		t.Fatal("the pop waits on")
	}
	if got := <-waiting; fmt.Sprint(got.bodies()) != "[c]" {
		t.Errorf("code %d %s, %q", got.code, got.remark, got.bodies())
	}
	p.sendAll("T", "d")
	if err := errors.Join(p.b.BecomeSlave(0, 1, ""), p.b.BecomeMaster(0, func() {})); err != nil {
		t.Fatal(err)
	}
	if got := p.pop("G", "T", "queueId", "0"); fmt.Sprint(got.bodies()) != "[d]" {
		t.Errorf("master again: code %d %s, %q", got.code, got.remark, got.bodies())
	}
}
