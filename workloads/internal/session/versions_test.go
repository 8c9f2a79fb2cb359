package session

import (
	"context"
	"testing"

	"rmqbench/results"
)

func TestVersionOfNodeThatReturns(t *testing.T) {
	t.Parallel()

	var isUp bool
	var reported string
	query := withVersions(
		func(context.Context) []results.NodeState { return []results.NodeState{{Up: &isUp}} },
		[]results.Node{{Version: "4.9.7"}},
		func(context.Context, results.Node) string { return reported },
	)

	for _, poll := range []struct {
		name           string
		isUp           bool
		reported, want string
	}{
		{"stopped", false, "", ""},
		{"restarted", true, "4.9.7", ""},
		{"stopped for an upgrade", false, "", ""},
		{"registered, but still silent", true, "", ""},
		{"upgraded", true, "5.3.3", "5.3.3"},
		{"stopped for a rollback", false, "", "5.3.3"},
		{"rolled back", true, "4.9.7", "4.9.7"},
	} {
		isUp = poll.isUp
		reported = poll.reported
		if got := query(t.Context())[0].Version; got != poll.want {
			t.Errorf("%s: the version is %q, want %q", poll.name, got, poll.want)
		}
	}
}
