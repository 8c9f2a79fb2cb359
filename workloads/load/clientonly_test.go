package load

import (
	"context"
	"errors"
	"testing"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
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

func clientOnlyEngine(t *testing.T, workload string, groups *scriptedGroups) *engine {
	t.Helper()
	cfg := configOf(newTarget(), parsePlan(t, workload+"\nphases: {a: {duration: 1s, arrivals: 5/s}}"))
	cfg.ClientOnly = true
	e, err := newEngine(cfg)
	if err != nil {
		t.Fatal(err)
	}
	e.admin.groups, e.start = groups, time.Now()
	return e
}

// A message whose identity is in a property gets its reply, and is not taken for lost while it is unconsumed.
func TestTinyMessageIsOwn(t *testing.T) {
	t.Parallel()
	groups := new(scriptedGroups)
	e := clientOnlyEngine(t, "producers: {p: {size: 1B, request: true}}\nconsumers: {c: {reply: 64B}}", groups)
	var m driver.Message
	payload.NewGenerator(e.plan, 0).Fill(&m, 0, 1)
	payload.StampMessage(&m, e.runID, nil)
	groups.uncommitted = &driver.Received{Body: m.Body, Identity: m.Properties[0].Value}
	if consumedAll, err := e.groups[0].settleGroup(nil); consumedAll || err != nil {
		t.Errorf("consumed all: %v, %v", consumedAll, err)
	}
	if newMember(e.groups[0], 0).reply(groups.uncommitted) == nil {
		t.Error("no reply")
	}
}

func TestOtherMemberJoinsAndLeaves(t *testing.T) {
	t.Parallel()
	groups := new(scriptedGroups)
	e := clientOnlyEngine(t, "consumers: {c: }", groups)
	for _, groups.members = range [][]string{{e.runMark(), "app"}, {e.runMark()}} {
		e.groups[0].updateMembers(t.Context())
	}
	if e.end.abortReason.Code != "group.joined" {
		t.Errorf("%+v", e.end.abortReason)
	}
}

// A guarded group accepts the messages of its own run and of the earlier ones that it was told of, and no others.
func TestGuardDeclinesForeignMessages(t *testing.T) {
	t.Parallel()
	for sender, want := range map[string]error{"earlier": nil, "concurrent": driver.ErrDeclined, "application": driver.ErrDeclined} {
		e := clientOnlyEngine(t, "consumers: {c: }", new(scriptedGroups))
		e.guard = newGuard([]string{"earlier"})
		m := driver.Message{Body: []byte("an order")}
		if sender != "application" {
			payload.NewGenerator(e.plan, 0).Fill(&m, 0, 1)
			payload.StampMessage(&m, hashOf(sender), nil)
		}
		member := newMember(e.groups[0], 0)
		member.cancelProcessing()
		err := e.groups[0].config(member).Handle(&driver.Received{Body: m.Body, Stored: time.Now()})
		if stopped := len(e.guard.tripped) > 0; !errors.Is(err, want) || stopped != (want != nil) {
			t.Errorf("a message of %s: %v, stopped: %v", sender, err, stopped)
		}
	}
}
