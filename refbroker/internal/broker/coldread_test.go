package broker

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/protocol"
)

// TestColdReads: a group that has exceeded its cold read threshold is throttled. Here all messages are cold,
// and the first read exceeds it.
func TestColdReads(t *testing.T) {
	t.Parallel()
	p := startConnected(t, withSQL, func(c *Config) {
		c.ColdDataFlowControlEnable = true
		c.AccessMessageInMemoryHotRatio = 0
		c.CgColdReadThreshold = 0
	})
	for range 3 {
		p.Send("T", 0, "m", "")
	}
	p.heartbeat(p.Conn, "c", "pushed", "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 1})
	pull := func(group string, code protocol.ResponseCode, messages int) {
		t.Helper()
		if got := p.Pull(brokertest.PullHeader(group, "T", 0, 0, 0, "*")); got.Code != code || len(got.Messages) != messages {
			t.Errorf("%s: code %d %s, %d messages; want %d, %d", group, got.Code, got.Remark, len(got.Messages), code, messages)
		}
	}
	pull("pushed", protocol.RespSuccess, 3)
	pull("pushed", protocol.RespSystemBusy, 0)
	pull("TOOLS_CONSUMER", protocol.RespSuccess, 3)
	pull("TOOLS_CONSUMER", protocol.RespSuccess, 3)
	pull("pulled", protocol.RespSuccess, 3)
	began := time.Now()
	got := p.Pull(brokertest.PullHeader("pulled", "T", 0, 0, 0, "*"))
	if time.Since(began) < time.Second || got.Code != protocol.RespSuccess || len(got.Messages) != 1 {
		t.Errorf("after the wait: %+v, want one message", got)
	}
	p.MustCall(protocol.CodeUpdateColdDataFlowCtrConfig, nil, []byte("pulled=1000000\n"))
	pull("pulled", protocol.RespSuccess, 3)

	picky := brokertest.PullHeader("picky", "T", 0, 0, 0, "a > 1") // reads all messages and gets none
	picky.ExpressionType = protocol.ExpressionSQL92
	p.Pull(picky)
	var info protocol.ColdReadInfo
	if err := protocol.Unmarshal(p.MustCall(protocol.CodeGetColdDataFlowCtrInfo, nil, nil).Body, &info); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"picky", "pulled", "pushed"}, slices.Sorted(maps.Keys(info.RuntimeTable))); diff != "" {
		t.Errorf("groups with cold reads: %s", diff)
	}
	if diff := cmp.Diff(map[string]int64{"pulled": 1000000}, info.ConfigTable); diff != "" {
		t.Errorf("limits: %s", diff)
	}
}

// TestSlowGroups: with disableConsumeIfConsumerReadSlowly, groups that are far behind are stopped.
func TestSlowGroups(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) { c.ConsumerFallBehindThreshold = 1000 })
	for range 20 {
		p.Send("T", 0, "a message", "")
	}

	p.PullAll("T", 0, 20)

	for group, at := range map[string]string{"slow": "1", "quick": "19"} {
		p.b.tables.Groups.GetOrCreate(group)
		p.heartbeat(p.Conn, "c-"+group, group, "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*"})
		p.MustCall(protocol.CodeUpdateConsumerOffset,
			fields("consumerGroup", group, "topic", "T", "queueId", "0", "commitOffset", at), nil)
	}

	may := func() [2]bool {
		return [2]bool{p.b.tables.Groups.Get("slow").ConsumeEnable, p.b.tables.Groups.Get("quick").ConsumeEnable}
	}

	p.b.pull.DisableSlowGroups()
	if may() != [2]bool{true, true} {
		t.Error("groups are stopped without the setting")
	}

	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("disableConsumeIfConsumerReadSlowly=true\n"))
	p.b.pull.DisableSlowGroups()
	if may() != [2]bool{false, true} {
		t.Errorf("slow and quick may consume: %v", may())
	}
}
