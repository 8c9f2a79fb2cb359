package broker

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
)

// TestColdReads: a group that has exceeded its cold read threshold is throttled. Here all messages are cold,
// and the first read exceeds it.
func TestColdReads(t *testing.T) {
	t.Parallel()
	p := startPeer(t, withSQL, func(c *Config) {
		c.ColdDataFlowControlEnable, c.AccessMessageInMemoryHotRatio, c.CgColdReadThreshold = true, 0, 0
	})
	for range 3 {
		p.Send("T", 0, "m", "")
	}
	p.heartbeat(p.Conn, "c", "pushed", "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 1})
	pull := func(group string, code protocol.ResponseCode, messages int) {
		t.Helper()
		if got := p.Pull(PullHeader(group, "T", 0, 0, 0, "*")); got.Code != code || len(got.Messages) != messages {
			t.Errorf("%s: code %d %s, %d messages; want %d, %d", group, got.Code, got.Remark, len(got.Messages), code, messages)
		}
	}
	pull("pushed", protocol.RespSuccess, 3)
	pull("pushed", protocol.RespSystemBusy, 0)
	pull("TOOLS_CONSUMER", protocol.RespSuccess, 3)
	pull("TOOLS_CONSUMER", protocol.RespSuccess, 3)
	pull("pulled", protocol.RespSuccess, 3)
	began := time.Now()
	got := p.Pull(PullHeader("pulled", "T", 0, 0, 0, "*"))
	if time.Since(began) < time.Second || got.Code != protocol.RespSuccess || len(got.Messages) != 1 {
		t.Errorf("after the wait: %+v, want one message", got)
	}
	p.MustCall(protocol.CodeUpdateColdDataFlowCtrConfig, nil, []byte("pulled=1000000\n"))
	pull("pulled", protocol.RespSuccess, 3)

	picky := PullHeader("picky", "T", 0, 0, 0, "a > 1") // reads all messages and gets none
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
