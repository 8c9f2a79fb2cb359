package broker

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/pull"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const smallBudget = 2 << 20

func withSmallBudget(c *Config) { c.Memory.MaxRequestMemory = smallBudget }

// flood sends n copies of a request on a connection of its own. The channel gets the response codes.
func (p *connectedBroker) flood(n int, cmd *protocol.Command) (*remoting.Client, chan protocol.ResponseCode) {
	p.T.Helper()
	c := remoting.NewClient(remoting.ClientOptions{DialTimeout: 2 * time.Minute})
	codes := make(chan protocol.ResponseCode, n)
	p.T.Cleanup(func() { c.Close() })

	for range n {
		err := c.GoTimeout(p.b.Addr(), cmd, 2*time.Minute, func(resp *protocol.Command, err error) {
			if err == nil {
				codes <- resp.Status
			}
		})
		if err != nil {
			p.T.Fatal(err)
		}
	}

	return c, codes
}

func (p *connectedBroker) heldPolls() int {
	return int(p.b.pull.HeldCount() + p.b.pop.HeldCount())
}

// wantReleased closes p's client, and waits until nothing is left in the budget.
func (p *connectedBroker) wantReleased() {
	p.T.Helper()
	p.Conn.Close()
	eventually.True(p.T, "an unused budget", func() bool { return p.b.transport.Budget.Used() == 0 && p.heldPolls() == 0 })
}

func TestHeldPollsAreBoundedAndFreedOnClose(t *testing.T) {
	t.Parallel()

	body := make([]byte, 1000)
	pop := brokertest.PopFields("g", "T", "queueId", "1", "pollTime", "3600000")
	for name, cmd := range map[string]*protocol.Command{
		"pull":         {Code: protocol.CodePullMessage, Header: brokertest.PullHeader("g", "T", 1, 0, time.Hour, "*"), Body: body},
		"pop":          {Code: protocol.CodePopMessage, Fields: pop, Body: body},
		"notification": {Code: protocol.CodeNotification, Fields: pop, Body: body},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			p := startConnected(t, withSmallBudget)
			p.Send("T", 0, "m", "")
			const n = 100
			abuser, codes := p.flood(1, cmd)
			eventually.True(t, "the first poll held", func() bool { return p.heldPolls() == 1 })

			for range n {
				abuser.GoTimeout(p.b.Addr(), cmd, 2*time.Minute, func(*protocol.Command, error) {})
			}

			conn, _ := abuser.Conn(p.b.Addr())
			eventually.True(t, "polls held or rejected", func() bool { return conn.InFlight() < 10 && conn.InFlight() == p.heldPolls() })
			if used := p.b.transport.Budget.Used(); used > smallBudget/2 || len(codes) > 0 {
				t.Errorf("%d bytes are used; the first poll got a response: %t", used, len(codes) > 0)
			}

			p.Send("T", 0, "another client is served", "")
			abuser.Close()
			p.wantReleased()
		})
	}
}

func TestPullsOfOneConnectionOnOneQueueAreCapped(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	const n = pull.FullQueue + pull.CrowdedQueue
	_, codes := p.flood(n,
		&protocol.Command{Code: protocol.CodePullMessage, Header: brokertest.PullHeader("g", "T", 1, 0, time.Hour, "never")})
	eventually.True(t, "pulls held or rejected", func() bool { return len(codes)+p.heldPolls() == n })
	held := p.heldPolls()
	if most := pull.FullQueue + p.b.cfg.Get().PullThreads; held < pull.FullQueue || held > most {
		t.Fatalf("%d pulls are held, want %d to %d", held, pull.FullQueue, most)
	}
	if code := <-codes; code != protocol.RespSystemBusy {
		t.Errorf("the others get code %d", code)
	}

	other := p.goPull(brokertest.PullHeader("other", "T", 1, 0, time.Hour, "*"))
	p.awaitHeldPulls(int64(held) + 1)
	p.Send("T", 1, "m", "")
	if got := <-other; got.Code != protocol.RespSuccess {
		t.Errorf("another client's pull of that queue gets code %d", got.Code)
	}
	if left := p.heldPolls(); left != 0 {
		t.Errorf("%d pulls stay in a crowded queue, whose filters every message would evaluate", left)
	}
}

func TestBatchReservesWhatItDecodesTo(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withSmallBudget)
	batch := func(count int, shared string) *protocol.Command {
		h := brokertest.SendHeader("T", 0, props("shared", shared))
		h.Batch = true
		var body []byte
		for range count {
			body = protocol.AppendBatchItem(body, 0, []byte("m"), "")
		}
		return p.Invoke(&protocol.Command{Code: protocol.CodeSendBatchMessage, Header: h, Body: body})
	}
	if resp := batch(100, strings.Repeat("x", 30_000)); !strings.Contains(resp.Remark, "maxRequestMemoryBytes") {
		t.Errorf("a batch of 32 KB that grows to 3 MB: code %d, %s", resp.Status, resp.Remark)
	}
	if resp := batch(100, "x"); resp.Status != protocol.RespSuccess {
		t.Errorf("an ordinary batch: code %d, %s", resp.Status, resp.Remark)
	}

	p.wantReleased()
}

func TestGroupMembershipCountsAgainstTheBudget(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	beat := protocol.HeartbeatData{ClientID: "c"}
	for i := range clients.MaxGroupsPerConn + 1 {
		beat.ProducerDataSet = append(beat.ProducerDataSet, protocol.ProducerData{GroupName: "group-" + strconv.Itoa(i)})
	}

	if resp := p.Call(protocol.CodeHeartBeat, nil, &beat); resp.Status != protocol.RespSystemError {
		t.Errorf("too many groups: code %d", resp.Status)
	}

	beat.ProducerDataSet = beat.ProducerDataSet[:1000]
	p.MustCall(protocol.CodeHeartBeat, nil, &beat)
	p.heartbeat(p.Conn, "c", "g", "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: strings.Repeat("x", 100_000)})
	conn := p.b.clients.Registry.ReplyConn("c")
	eventually.True(t, "only the groups charged", func() bool { return conn.Unanswered() == 0 && conn.Account().Held() < 1<<20 })
	if held := conn.Account().Held(); held < 1000*clients.MemberCost+100_000 {
		t.Errorf("the connection is charged %d bytes", held)
	}

	p.wantReleased()
}

func TestBudgetSettingIsChecked(t *testing.T) {
	t.Parallel()

	cfg := DefaultConfig()
	cfg.Memory.MaxRequestMemory = 256
	if _, err := New(cfg, brokertest.Log(t)); err == nil || !strings.Contains(err.Error(), "maxRequestMemoryBytes is 256") {
		t.Errorf("a budget of 256 bytes: %v", err)
	}
	if resp := startConnected(t).Call(protocol.CodeUpdateBrokerConfig, nil,
		[]byte("maxRequestMemoryBytes=2000000")); resp.Status != protocol.RespInvalidParameter {
		t.Errorf("a change at run time: code %d", resp.Status)
	}
}
