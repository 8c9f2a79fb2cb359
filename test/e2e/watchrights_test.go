//go:build e2e || java || soak

package e2e

import (
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestWatchRights checks that a user who may publish and subscribe needs only the right Get on the topic to watch a group.
func TestWatchRights(t *testing.T) {
	t.Parallel()

	c := securedCluster(t, false)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	n.wantComplete(n.command("wire"), 0) // gives the group its offsets

	watching := []string{"consumers={}", "watch={all: {topic: orders}}", "phases.drain.duration=1s"}
	n.wantRefusal(n.command("wire", watching...), "cannot watch consumer group", "Get")

	entry := protocol.PolicyEntryInfo{Resource: "Topic:shop%orders", Actions: []string{"Pub", "Sub", "Get"}, Decision: "Allow"}
	policy := protocol.PolicyInfo{PolicyType: "Custom", Entries: []protocol.PolicyEntryInfo{entry}}
	n.must(n.broker().CreateACL(t.Context(), &protocol.ACLInfo{Subject: "User:shop", Policies: []protocol.PolicyInfo{policy}}))

	allowed := n.command("wire", watching...)
	allowed.run(t, 97) // nobody has processed the messages, so they may still become dead letters

	// The group has no members any more, so all the messages of the run are its lag.
	phases := allowed.record(t, "one").Run.Phases
	groups := phases[len(phases)-1].Groups
	if len(groups) != 1 || groups[0].MaxLag == nil || *groups[0].MaxLag != 100 {
		t.Errorf("want a lag of 100 messages: %+v\n%s", groups, allowed.stdout)
	}
}

// TestObservationRights checks that a user who may neither publish nor subscribe can observe a group.
func TestObservationRights(t *testing.T) {
	t.Parallel()

	c := securedCluster(t, false)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	n.wantComplete(n.command("wire"), 0) // gives the group its offsets

	policy := protocol.PolicyInfo{PolicyType: "Custom"}
	for _, resource := range []string{"Topic:shop%orders", "Group:shop%all"} {
		entry := protocol.PolicyEntryInfo{Resource: resource, Actions: []string{"Get"}, Decision: "Allow"}
		policy.Entries = append(policy.Entries, entry)
	}
	n.must(n.broker().CreateACL(t.Context(), &protocol.ACLInfo{Subject: "User:shop", Policies: []protocol.PolicyInfo{policy}}))
	n.wantRefusal(n.command("wire"), "cannot use topic")

	observing := n.command("wire", "producers={}", "consumers={}", "watch={all: {topic: orders}}",
		"phases={sale: {duration: 2s}}", "thresholds=[]")
	observing.run(t, 97) // nothing arrives

	groups := observing.record(t, "one").Run.Phases[0].Groups
	if len(groups) != 1 || groups[0].MaxLag == nil || groups[0].Trend == nil {
		t.Errorf("want the lag and the rates: %+v\n%s", groups, observing.stdout)
	}
}
