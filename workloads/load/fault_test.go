package load

import (
	"context"
	"slices"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// fakeCluster is a cluster of which the roles are known, unless there is an error.
type fakeCluster struct {
	FaultInjector
	err error
}

func (t fakeCluster) Roles(context.Context) (*profiles.Roles, error) {
	if t.err != nil {
		return new(profiles.Roles), t.err
	}
	return &profiles.Roles{Leader: "c:1", Groups: []profiles.Group{
		{Name: "broker-a", Master: "a:1", Replicas: []profiles.Replica{{Address: "a:1"}, {Address: "a:2", ID: 1}, {Address: "a:3", ID: 2}}},
		{Name: "broker-b", Master: "b:1", Replicas: []profiles.Replica{{Address: "b:1"}}},
	}}, nil
}

func (fakeCluster) nodes() []profiles.Node {
	return []profiles.Node{
		{Name: "controller-1", Role: profiles.RoleController, Address: "c:1", PID: 1},
		{Name: "controller-2", Role: profiles.RoleController, Address: "c:2"},
		{Name: "controller-3", Role: profiles.RoleController, Address: "c:3", PID: 3},
		{Name: "broker-a-1", Role: profiles.RoleBroker, Group: "broker-a", Address: "a:1", PID: 4},
		{Name: "broker-a-2", Role: profiles.RoleBroker, Group: "broker-a", Address: "a:2"},
		{Name: "broker-a-3", Role: profiles.RoleBroker, Group: "broker-a", Address: "a:3", PID: 6},
		{Name: "broker-b", Role: profiles.RoleBroker, Group: "broker-b", Address: "b:1", PID: 7},
	}
}

// lateBackup is a pair of servers whose backup is in sync from a time on.
type lateBackup struct {
	deletedPod
	inSyncAt time.Time
}

func (p *lateBackup) Roles(context.Context) (*profiles.Roles, error) {
	return &profiles.Roles{Groups: []profiles.Group{{Name: "broker-a", Master: "a:1", Replicas: []profiles.Replica{
		{Address: "a:1", InSync: true}, {Address: "a:2", InSync: p.inSyncAt.Before(time.Now())},
	}}}}, nil
}

// A target without probes, whose topics cannot be read again, has only the gaps of its clients. Its roles tell when
// a replica can take over.
func TestFaultWithoutProber(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	pair := &lateBackup{deletedPod: deletedPod{fakeAdmin: fakeAdmin{t: tg}}}
	cfg := configOf(tg, parsePlan(t, `
producers: {a: {}}
consumers: {c: {}}
phases:
  only: {duration: 8s, arrivals: 100/s, events: [{at: 1s, fault: {kill: master of broker-a}}]}
`))
	tg.plant, cfg.Faults, cfg.Admin = pair.plant, pair, nil
	cfg.Nodes = func() []profiles.Node {
		return []profiles.Node{{Name: "broker-a-1", Group: "broker-a", Address: "a:1", PID: 1}}
	}
	pair.inSyncAt = time.Date(2000, 1, 1, 0, 0, 3, 0, time.UTC) // synctest's clock begins at midnight
	r := new(testFleet).run(t, cfg, nil)
	if len(r.Faults) != 1 {
		t.Fatalf("faults %+v, events %+v", r.Faults, r.Events)
	}
	if f := r.Faults[0]; f.AtMillis < 2000 || f.Ready != 1 || f.Probed() || !f.Unread || f.Gap[results.GapClient] < 700 {
		t.Errorf("%+v", f)
	}
}

// deletedPod is a fault that loses the last three messages, and makes the target unreachable for 700 ms. As the
// target's admin client it reads back the others.
type deletedPod struct {
	fakeAdmin
	until  time.Time
	stored []*driver.Received // by offset; nil if lost
}

func (p *deletedPod) plant(m *driver.Message) anomaly {
	if time.Now().Before(p.until) {
		return unsent
	}
	p.stored = append(p.stored, &driver.Received{Body: slices.Clone(m.Body)})
	return noAnomaly
}

func (*deletedPod) Roles(context.Context) (*profiles.Roles, error) { return new(profiles.Roles), nil }

func (p *deletedPod) Fault(context.Context, faults.Fault) (Effect, error) {
	p.t.mu.Lock()
	defer p.t.mu.Unlock()
	clear(p.stored[len(p.stored)-3:])
	p.until = time.Now().Add(700 * time.Millisecond)
	return Effect{At: time.Now(), Uncertainty: 80 * time.Millisecond, DeletedPod: true, Over: func(context.Context) error {
		time.Sleep(2 * time.Second)
		return nil
	}}, nil
}

func (p *deletedPod) Messages(_ context.Context, _ string, f func(*driver.Received)) error {
	for _, r := range p.stored {
		if r != nil {
			f(r)
		}
	}
	return nil
}
