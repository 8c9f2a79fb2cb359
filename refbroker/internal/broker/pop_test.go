package broker

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/protocol"
)

func (p *connectedBroker) awaitHeldPops(n int64) {
	p.T.Helper()
	eventually.True(p.T, "pops that wait", func() bool { return p.b.pop.HeldCount() == n })
}

// withManualRevive configures one revive queue, which only the test processes.
func withManualRevive(c *Config) {
	c.ReviveInterval = time.Hour.Milliseconds()
	c.ReviveQueueNum = 1
}

// reviveUntil runs the reviver until a retry topic has n messages. Messages that were acknowledged before are
// not among them, however long that took.
func (p *connectedBroker) reviveUntil(topic string, n int64) {
	p.T.Helper()
	eventually.True(p.T, fmt.Sprint(n, " messages that come again"), func() bool {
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

	p := startConnected(t, func(c *Config) {
		c.PopThresholdEnable = true
		c.PopThreshold = 1
	})

	p.SendAll("T", "a", "-", "-", "-", "b")
	held := p.Pop("G", "T", "queueId", "0")
	p.SendAll("T", "c")
	waiting := p.GoPop(brokertest.PopFields("G", "T", "queueId", "0", "pollTime", "60000"))
	p.awaitHeldPops(1)
	p.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", &held.Info[0]), nil)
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
