package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/profiles"
)

func TestStatusOf(t *testing.T) {
	t.Parallel()

	roles := &profiles.Roles{Leader: "c:1",
		Groups: []profiles.Group{{Name: "a", Master: "b:2", Epoch: 3, Replicas: []profiles.Replica{
			{Address: "b:2", Offset: 100, InSync: true}, {Address: "b:1", ID: 1, Offset: 60}, {Address: "b:3", ID: 3, Offset: -1},
		}}}}
	broker := func(address string) profiles.Node {
		return profiles.Node{Role: profiles.RoleBroker, Group: "a", Address: address, PID: 1}
	}

	for _, tt := range []struct {
		node  profiles.Node
		role  string
		epoch int
		lag   int64 // -1: not known
	}{
		{broker("b:2"), "master of a", 3, 0},
		{broker("b:1"), "slave of a", 3, 40},
		{broker("b:3"), "slave of a", 3, -1},
		{broker("b:4"), "broker, not registered", 0, -1},
		{profiles.Node{Role: profiles.RoleBroker}, "down", 0, -1},
		{profiles.Node{Role: profiles.RoleController, Address: "c:1", PID: 1}, "controller leader", 0, -1},
		{profiles.Node{Role: profiles.RoleController, Address: "c:2", PID: 1}, "controller follower", 0, -1},
		{profiles.Node{Role: profiles.RoleNameServer, PID: 1}, "namesrv", 0, -1},
	} {
		got := statusOf(tt.node, roles, true)
		lag := int64(-1)
		if got.Lag != nil {
			lag = *got.Lag
		}
		if got.Role != tt.role || got.Epoch != tt.epoch || lag != tt.lag {
			t.Errorf("%+v: %+v, lag %d", tt.node, got, lag)
		}
	}
}

// An unrelated directory named data is not removed.
func TestClusterLeavesForeignData(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	mine := filepath.Join(dir, "data", "precious")
	if err := os.MkdirAll(mine, 0o755); err != nil {
		t.Fatal(err)
	}

	_, err := resetDataDir(filepath.Join(dir, "data")) // before anything is started
	if err == nil || !strings.Contains(err.Error(), "is not the data of a stopped cluster") || !exists(mine) {
		t.Errorf("got %v", err)
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
