package broker

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

// TestColdReads: a group that has read more than its limit of what is on disk only has to wait
// before it gets more of that. Here all messages are, and the first read is too much.
func TestColdReads(t *testing.T) {
	t.Parallel()
	p := startPeer(t, withSQL, func(c *Config) {
		c.ColdDataFlowControlEnable, c.AccessMessageInMemoryHotRatio, c.CgColdReadThreshold = true, 0, 0
	})
	for range 3 {
		p.send("T", 0, "m", "")
	}
	p.beat(p.c, "c", "pushed", "CLUSTERING", protocol.SubscriptionData{Topic: "T", SubString: "*", SubVersion: 1})
	pull := func(group string, code protocol.ResponseCode, messages int) {
		t.Helper()
		if got := p.pull(pullHeader(group, "T", 0, 0, 0, "*")); got.code != code || len(got.messages) != messages {
			t.Errorf("%s: code %d %s, %d messages; want %d, %d", group, got.code, got.remark, len(got.messages), code, messages)
		}
	}
	pull("pushed", protocol.RespSuccess, 3)
	pull("pushed", protocol.RespSystemBusy, 0)
	pull("TOOLS_CONSUMER", protocol.RespSuccess, 3)
	pull("TOOLS_CONSUMER", protocol.RespSuccess, 3)
	pull("pulled", protocol.RespSuccess, 3)
	held := p.goPull(pullHeader("pulled", "T", 0, 0, 0, "*"))
	var got *pulled
	eventually(t, "the end of the wait", func() bool {
		over, _ := p.b.holds.expired(time.Now().Add(coldWait))
		p.b.holds.ready.Add(over...)
		select {
		case got = <-held:
			return true
		default:
			return false
		}
	})
	if got == nil || got.code != protocol.RespSuccess || len(got.messages) != 1 {
		t.Errorf("after the wait: %+v, want one message", got)
	}
	p.ok(protocol.CodeUpdateColdDataFlowCtrConfig, nil, []byte("pulled=1000000\n"))
	pull("pulled", protocol.RespSuccess, 3)

	picky := pullHeader("picky", "T", 0, 0, 0, "a > 1") // reads all messages and gets none
	picky.ExpressionType = protocol.ExpressionSQL92
	p.pull(picky)
	var info protocol.ColdReadInfo
	if err := protocol.Unmarshal(p.ok(protocol.CodeGetColdDataFlowCtrInfo, nil, nil).Body, &info); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"picky", "pulled", "pushed"}, slices.Sorted(maps.Keys(info.RuntimeTable))); diff != "" {
		t.Errorf("groups with cold reads: %s", diff)
	}
	if diff := cmp.Diff(map[string]int64{"pulled": 1000000}, info.ConfigTable); diff != "" {
		t.Errorf("limits: %s", diff)
	}
}

// TestColdLimitsAdapt plays what a group reads, period by period. It may read 100 bytes, and all
// groups together 1000.
func TestColdLimitsAdapt(t *testing.T) {
	t.Parallel()
	const nothing = -1
	steady := slices.Repeat([]int64{100}, 10)
	for _, tc := range []struct {
		name  string
		pid   bool
		fixed bool // by an administrator
		reads []int64
		want  int64 // adapted limit, 0 for none
	}{
		{"below its limit", false, false, []int64{99}, 0},
		{"at its limit", false, false, []int64{100}, 150},
		{"at the new one, too", false, false, []int64{100, 150}, 225},
		{"an administrator's limit", false, true, []int64{100}, 0},
		{"too much for the disk", false, false, []int64{100, 1001}, 120},
		{"for long", false, false, []int64{100, 1001, 1001}, 100},
		{"quiet for almost a minute", false, false, append([]int64{100}, slices.Repeat([]int64{nothing}, 11)...), 150},
		{"for a minute", false, false, append([]int64{100}, slices.Repeat([]int64{nothing}, 12)...), 0},
		{"PID, too few periods", true, false, steady[1:], 0},
		{"PID", true, false, steady, 150},
		{"PID, too much for the disk", true, false, append(steady[:10:10], 5000), 120},
	} {
		cfg, now := DefaultConfig(), time.Now()
		cfg.ColdCtrStrategyEnable, cfg.UsePIDColdCtrStrategy = true, tc.pid
		cfg.CgColdReadThreshold, cfg.GlobalColdReadThreshold = 100, 1000
		c := newColdReads(&core{live: conf.NewLive(&cfg, nil), now: func() time.Time { return now }})
		if tc.fixed {
			c.limits["g"] = 100
		}
		for _, n := range tc.reads {
			if n != nothing {
				c.count("g", n)
			}
			c.turn()
			now = now.Add(coldPeriod)
		}
		if got := c.adapted["g"]; got != tc.want {
			t.Errorf("%s: limit %d, want %d", tc.name, got, tc.want)
		}
	}
}
