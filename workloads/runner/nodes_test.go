package runner

import (
	"io"
	"log/slog"
	"testing"

	"rmqbench/profiles"
	"rmqbench/refbroker"
	"rmqbench/results"
)

// The nodes of an external cluster are discovered: brokers through the name server, and controllers through the
// brokers.
func TestDescribeNodes(t *testing.T) {
	t.Parallel()
	target, err := refbroker.Start(t.Context(), refbroker.Config{
		Slaves: 1, Controllers: 1, Broker: map[string]string{"flushDiskType": "SYNC_FLUSH", "messageDelayLevel": "1s 2s 3s"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = target.Stop() }()
	p := &profiles.Profile{Name: "external", Kind: profiles.External, NameServers: []string{target.NameServer()}}
	cluster, err := p.Start(t.Context(), profiles.Options{})
	if err != nil {
		t.Fatal(err)
	}
	a := &run{Job: &Job{Profile: p}, log: slog.New(slog.NewTextHandler(io.Discard, nil))}
	nodes := a.describeNodes(t.Context(), cluster)
	has := map[string]string{profiles.RoleNameServer: "kvConfigPath", profiles.RoleBroker: "flushDiskType", profiles.RoleController: "controllerType"}
	seen := map[string]int{}
	for _, n := range nodes {
		seen[n.Role]++
		if n.Settings[has[n.Role]] == "" {
			t.Errorf("%s %s did not tell %s: %v", n.Role, n.Name, has[n.Role], n.Settings)
		}
	}
	if len(seen) != 3 || seen[profiles.RoleBroker] != 2 || seen[profiles.RoleController] != 1 {
		t.Errorf("asked %v", seen)
	}
	if got := a.recordedSettings(cluster.Settings(), nodes)["flushDiskType"]; got != "SYNC_FLUSH" {
		t.Errorf("the brokers' common setting is %q", got)
	}
	if got := firstBrokerSettings(nodes)["messageDelayLevel"]; got != "1s 2s 3s" {
		t.Errorf("the load is told of the delays %q", got)
	}
	all := mergeNodeSettings([]results.Node{{Name: "broker-a", CPUSeconds: 3}}, nodes)
	if len(all) != len(nodes) || all[0].CPUSeconds != 3 || all[0].Settings["flushDiskType"] != "SYNC_FLUSH" {
		t.Errorf("what was used and what was said do not meet: %+v", all[0])
	}
}
