package config

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

func TestChosenAddress(t *testing.T) {
	t.Parallel()

	for all, want := range map[string]string{ // the addresses of other interfaces follow a slash
		"127.0.0.1 ::1 169.254.20.10 fe80::1":         "127.0.0.1",
		"::1 fe80::1 fd00::5 2001:db8::1":             "fd00::5",
		"fd00::5 10.0.0.5 192.168.0.5":                "10.0.0.5",
		"10.0.0.5 203.0.113.1 203.0.113.2 172.17.0.1": "203.0.113.2",
		"127.0.0.1 ::1 | 10.0.0.5 172.17.0.1":         "10.0.0.5",
		"10.0.0.5 | 203.0.113.1":                      "10.0.0.5",
	} {
		var addrs [2][]netip.Addr
		for i, group := range strings.Split(all, "|") {
			for a := range strings.FieldsSeq(group) {
				addrs[i] = append(addrs[i], netip.MustParseAddr(a))
			}
		}

		if got := chooseAddress(addrs[0], addrs[1]); got.String() != want {
			t.Errorf("of %s: %s, want %s", all, got, want)
		}
	}

	if !isRoutable(net.FlagUp|net.FlagBroadcast, false) || isRoutable(net.FlagUp, true) ||
		isRoutable(net.FlagUp|net.FlagPointToPoint, false) {
		t.Error("reachable is wrong about an interface")
	}
}

// TestControllerInterval: a short controllerHeartBeatTimeoutMills does not leave gaps in the lease.
func TestControllerInterval(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ interval, life, want int64 }{{1000, 10_000, 1000}, {1000, 1000, 333}, {1, 1, 1}} {
		c := Config{RoleSettings: RoleSettings{BrokerHeartbeatInterval: tc.interval, ControllerHeartbeatTimeout: tc.life}}
		if got := c.ControllerHeartbeatInterval().Milliseconds(); got != tc.want {
			t.Errorf("%+v: a heartbeat every %d ms", tc, got)
		}
	}
}
