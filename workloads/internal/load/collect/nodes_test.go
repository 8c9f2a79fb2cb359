package collect

import (
	"testing"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/internal/load/failover"
)

func TestOnlyIrreplaceableNodesAreLeftDown(t *testing.T) {
	t.Parallel()
	nodes := NodeList(func() []profiles.Node {
		return []profiles.Node{{Name: "a", Role: profiles.RoleBroker, Group: "broker-a"}}
	})

	for _, c := range []struct {
		target failover.Target
		want   int
	}{
		{failover.Target{Name: "a", Role: faults.Master}, 1},
		{failover.Target{Name: "a", Role: faults.Slave}, 0},
		{failover.Target{Name: "a", Role: faults.Master, Controller: "127.0.0.1:9878"}, 0},
	} {
		if got := nodes.BrokersStoppedBy(c.target); len(got) != c.want {
			t.Errorf("%+v stops %v", c.target, got)
		}
	}
}
