package load

import (
	"context"
	"testing"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/payload"
)

// scriptedGroups is a driver.GroupClient with fixed answers.
type scriptedGroups struct {
	driver.GroupClient
	members     []string
	uncommitted *driver.Received
}

func (s *scriptedGroups) Members(context.Context, string, string) ([]string, error) {
	return s.members, nil
}

func (s *scriptedGroups) RetryTopic(string) string { return "retry" }

func (s *scriptedGroups) Uncommitted(_ context.Context, _, _ string, _ map[driver.Queue]int64, f func(*driver.Received)) error {
	f(s.uncommitted)
	return nil
}

func (s *scriptedGroups) Commit(context.Context, string, string, map[driver.Queue]int64) error {
	return nil
}

func clientOnlyCoordinator(t *testing.T, workload string, groups *scriptedGroups) *coordinator {
	t.Helper()
	cfg := configOf(newTarget(), parsePlan(t, workload+"\nphases: {a: {duration: 1s, arrivals: 5/s}}"))
	cfg.ClientOnly = true
	co := idleCoordinator(t, cfg)
	co.sharing = observe.NewSharingMonitor(groups, co.layout, co.groups, co.collector, co.end, nil)
	must(t, co.prepareGenerators(t.Context()))
	return co
}

// A message whose identity is in a property is not taken for lost while it is unconsumed.
func TestTinyMessageIsOwn(t *testing.T) {
	t.Parallel()

	groups := new(scriptedGroups)
	co := clientOnlyCoordinator(t, "producers: {p: {size: 1B, request: true}}\nconsumers: {c: {reply: 64B}}", groups)
	var m driver.Message
	payload.NewBuilder(co.plan, 0).Fill(&m, 0, 1)
	payload.StampMessage(&m, co.layout.Run, nil)
	groups.uncommitted = &driver.Received{Body: m.Body, Identity: m.Properties[0].Value}
	if consumedAll, err := co.sharing.SettleGroup(co.groups[0]); consumedAll || err != nil {
		t.Errorf("consumed all: %v, %v", consumedAll, err)
	}
}

func TestOtherMemberJoinsAndLeaves(t *testing.T) {
	t.Parallel()

	groups := new(scriptedGroups)
	co := clientOnlyCoordinator(t, "consumers: {c: }", groups)
	for _, groups.members = range [][]string{{co.layout.RunMark(), "app"}, {co.layout.RunMark()}} {
		co.sharing.UpdateMembers(t.Context(), co.groups[0])
	}

	if co.end.Cause().Reason.Code != "group.joined" {
		t.Errorf("%+v", co.end.Cause().Reason)
	}
}
