package pull

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// duringRead is a filter that accepts everything, and calls a function while the store reads.
type duringRead func()

func (duringRead) MatchUnit(int64, *store.ExtUnit) bool { return true }

func (f duringRead) MatchRecord([]byte) bool {
	f()
	return true
}

// TestCommitDuringPull: a consumer commits an offset while its own pull, which carried an older one,
// is still reading. The later offset stays.
func TestCommitDuringPull(t *testing.T) {
	t.Parallel()
	cfg := brokertest.Config(storetest.TempDir(t))
	live := conf.NewLive(&cfg, nil)
	host := netip.MustParseAddrPort("127.0.0.1:1")
	tabs, err := meta.New(vfs.OS, live.Get, brokertest.Log(t), nil)
	s, openErr := store.Open(cfg.Storage, store.Options{Log: brokertest.Log(t), Host: host})
	if err != nil || openErr != nil || s.Start() != nil {
		t.Fatal("no store: ", err, openErr)
	}
	defer s.Close() //nolint:errcheck // the test is over
	s.Append(&protocol.Message{Topic: "T", Body: []byte("m"), BornHost: host})
	eventually.True(t, "dispatch", func() bool { return s.MaxOffset("T", 0) == 1 })

	k := protocol.TopicGroup{Topic: "T", Group: "g"}
	committed := tabs.Offsets
	c := pullCall{header: protocol.PullMessageRequestHeader{MaxMsgNums: 1, SysFlag: protocol.PullCommitOffset, CommitOffset: 1}}
	c.p = New(Deps{Config: live, Store: s, Offsets: committed, Stats: stats.New(nil)})
	c.key = k
	c.filter = duringRead(func() {
		if at := committed.Query(k, 0); at != 1 {
			t.Errorf("during the pull the group is at %d, want 1", at)
		}
		committed.Commit(k, 0, 5)
	})
	var res store.GetResult
	defer res.Release()
	c.readMessages(&res)
	if res.Messages != 1 || committed.Query(k, 0) != 5 {
		t.Errorf("after a pull of %d messages the group is at %d, want 5", res.Messages, committed.Query(k, 0))
	}
}

// TestColdLimitsAdapt simulates a group's reads, period by period. It may read 100 bytes, and all groups
// together 1000.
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
		synctest.Test(t, func(t *testing.T) {
			cfg := config.Default()
			cfg.ColdCtrStrategyEnable = true
			cfg.UsePIDColdCtrStrategy = tc.pid
			cfg.CgColdReadThreshold = 100
			cfg.GlobalColdReadThreshold = 1000
			c := New(Deps{Config: conf.NewLive(&cfg, nil)}).cold
			if tc.fixed {
				c.limits["g"] = 100
			}

			for _, n := range tc.reads {
				if n != nothing {
					c.count("g", n)
				}
				c.endInterval()
				time.Sleep(coldInterval)
			}

			if got := c.adapted["g"]; got != tc.want {
				t.Errorf("%s: limit %d, want %d", tc.name, got, tc.want)
			}
		})
	}
}
