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

// WithFastRevive makes unacknowledged messages visible again soon.
func WithFastRevive(c *Config) {
	c.TimerPrecisionMs, c.ReviveInterval = 100, 20
}

// PopFields returns the fields of a pop from any queue, from the first message on. more has
// keys and values that replace them.
func PopFields(group, topic string, more ...string) protocol.Fields {
	f := fields("consumerGroup", group, "topic", topic, "queueId", "-1", "maxMsgNums", "32", "invisibleTime", "60000",
		"pollTime", "0", "bornTime", "0", "initMode", "0")
	for i := 0; i < len(more); i += 2 {
		f = slices.DeleteFunc(f, func(one protocol.Field) bool { return one.Key == more[i] })
		f = append(f, protocol.Field{Key: more[i], Value: more[i+1]})
	}
	return f
}

// PopResult is the response to a pop.
type PopResult struct {
	Code     protocol.ResponseCode
	Remark   string
	Header   protocol.PopMessageResponseHeader
	Messages []protocol.Message
	Info     []protocol.PopInfo
}

func (m *PopResult) Bodies() []string {
	all := make([]string, len(m.Messages))
	for i := range m.Messages {
		all[i] = string(m.Messages[i].Body)
	}
	slices.Sort(all)
	return all
}

func (p *peer) Pop(group, topic string, more ...string) *PopResult {
	p.T.Helper()
	return p.DecodePop(p.Call(protocol.CodePopMessage, PopFields(group, topic, more...), nil))
}

func (p *peer) DecodePop(resp *protocol.Command) *PopResult {
	p.T.Helper()
	got := &PopResult{Code: resp.Status, Remark: resp.Remark}
	if err := got.Header.Decode(resp.Fields); err != nil {
		p.T.Fatal(err)
	}
	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		info, err := got.Header.Info(m, p.b.Name())
		got.Messages, got.Info = append(got.Messages, *m), append(got.Info, info)
		return err
	})
	if err != nil {
		p.T.Fatal(err)
	}
	return got
}

// AckFields name a popped message.
func AckFields(group, topic string, info *protocol.PopInfo, more ...string) protocol.Fields {
	return append(fields("consumerGroup", group, "topic", info.Topic(topic, group), "queueId", number(info.QueueID),
		"offset", number(info.QueueOffset), "extraInfo", info.String()), fields(more...)...)
}

// PopAll pops until it has as many messages as n, and gives each to f.
func (p *peer) PopAll(group, topic string, n int, f func(m *protocol.Message, info *protocol.PopInfo), more ...string) {
	p.T.Helper()
	more = append([]string{"pollTime", "60000"}, more...)
	for n > 0 {
		got := p.Pop(group, topic, more...)
		if got.Code != 0 || len(got.Messages) > n {
			p.T.Fatalf("code %d %s, %q; want %d messages more", got.Code, got.Remark, got.Bodies(), n)
		}
		for i := range got.Messages {
			f(&got.Messages[i], &got.Info[i])
		}
		n -= len(got.Messages)
	}
}

// SendAll sends messages to the queues of a topic in turns, and waits until they can be read.
func (p *peer) SendAll(topic string, bodies ...string) {
	p.T.Helper()
	sent := map[int32]int64{}
	for i, body := range bodies {
		h := p.Send(topic, int32(i%4), body, props("TAGS", body[:1], "size", strconv.Itoa(len(body))))
		sent[h.QueueID] = h.QueueOffset + 1
	}
	eventually(p.T, "messages in their queues", func() bool {
		for queue, end := range sent {
			if p.b.store.MaxOffset(topic, queue) < end {
				return false
			}
		}
		return true
	})
}

// GoPop starts a pop and returns where its response goes.
func (p *peer) GoPop(f protocol.Fields) <-chan *PopResult {
	p.T.Helper()
	response := make(chan *PopResult, 1)
	err := p.Conn.GoTimeout(p.b.Addr(), &protocol.Command{Code: protocol.CodePopMessage, Fields: f}, 2*time.Minute, func(resp *protocol.Command, err error) {
		if err != nil {
			p.T.Error(err)
			close(response)
			return
		}
		response <- p.DecodePop(CloneResponse(resp))
	})
	if err != nil {
		p.T.Fatal(err)
	}
	return response
}

func (p *peer) awaitHeldPops(n int64) {
	p.T.Helper()
	eventually(p.T, "pops that wait", func() bool { return p.b.pop.HeldCount() == n })
}

// withManualRevive configures one revive queue, which only the test processes.
func withManualRevive(c *Config) { c.ReviveInterval, c.ReviveQueueNum = time.Hour.Milliseconds(), 1 }

// reviveUntil runs the reviver until a retry topic has n messages. Messages that were acknowledged before are
// not among them, however long that took.
func (p *peer) reviveUntil(topic string, n int64) {
	p.T.Helper()
	eventually(p.T, fmt.Sprint(n, " messages that come again"), func() bool {
		if err := p.b.pop.ReviveNow(0); err != nil {
			p.T.Error(err)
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
	p.SendAll("T", "a", "-", "-", "-", "b")
	held := p.Pop("G", "T", "queueId", "0")
	p.SendAll("T", "c")
	waiting := p.GoPop(PopFields("G", "T", "queueId", "0", "pollTime", "60000"))
	p.awaitHeldPops(1)
	p.MustCall(protocol.CodeAckMessage, AckFields("G", "T", &held.Info[0]), nil)
	if p.b.pop.HeldCount() > 0 {
		t.Fatal("the pop waits on")
	}
	if got := <-waiting; fmt.Sprint(got.Bodies()) != "[c]" {
		t.Errorf("code %d %s, %q", got.Code, got.Remark, got.Bodies())
	}
	p.SendAll("T", "d")
	if err := errors.Join(p.b.BecomeSlave(0, 1, ""), p.b.BecomeMaster(0, func() {})); err != nil {
		t.Fatal(err)
	}
	if got := p.Pop("G", "T", "queueId", "0"); fmt.Sprint(got.Bodies()) != "[d]" {
		t.Errorf("master again: code %d %s, %q", got.Code, got.Remark, got.Bodies())
	}
}
