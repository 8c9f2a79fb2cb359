package load

import (
	"context"
	"testing"
	"time"

	"rmqbench/results"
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

func (s *scriptedGroups) Uncommitted(_ context.Context, _, _ string, f func(*driver.Received)) error {
	f(s.uncommitted)
	return nil
}

func (s *scriptedGroups) Commit(context.Context, string, string, map[driver.Queue]int64) error {
	return nil
}

func clientOnlyEngine(t *testing.T, workload string, groups *scriptedGroups) *engine {
	t.Helper()
	cfg := configOf(newTarget(), parsePlan(t, workload+"\nphases: {a: {duration: 1s, arrivals: 5/s}}"))
	cfg.ClientOnly = new(ClientOnly)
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
	if consumedAll, err := e.groups[0].settleGroup(); consumedAll || err != nil {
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
	var r results.Run
	if r.Verdict.AddReasons(e.end.abortReason); !FoundGroupInUse(&r) {
		t.Errorf("%+v", r.Verdict)
	}
}

// Without a way to query the backlog, an old message during the load stops the run; a new one of others does not.
func TestBacklogThatShowsDuringTheLoad(t *testing.T) {
	t.Parallel()
	for age, stops := range map[time.Duration]bool{time.Hour: true, 0: false} {
		tg := newTarget()
		tg.plant = func(m *driver.Message) anomaly {
			if m.Sequence == 2 {
				tg.deliver(&driver.Received{Topic: m.Topic, Broker: "broker-a", Stored: time.Now().Add(-age), Body: []byte("order")}, false)
			}
			return noAnomaly
		}
		cfg := configOf(tg, simplePlan(10, time.Second))
		cfg.ClientOnly = new(ClientOnly)
		run(t, cfg, tg, func(r *results.Run) {
			if FoundGroupInUse(r) != stops || r.Ledger.Foreign != 1 {
				t.Errorf("a message of age %s: %+v, %d foreign", age, r.Verdict, r.Ledger.Foreign)
			}
		})
	}
}
