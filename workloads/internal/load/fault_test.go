package load

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/drive"
)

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

	tg.plant = pair.plant
	cfg.Faults = pair
	cfg.Admin = nil

	cfg.Nodes = func() []profiles.Node {
		return []profiles.Node{{Name: "broker-a-1", Group: "broker-a", Address: "a:1", PID: 1}}
	}

	pair.inSyncAt = time.Date(2000, 1, 1, 0, 0, 3, 0, time.UTC) // synctest's clock begins at midnight
	r := new(testFleet).run(t, cfg, nil)
	if len(r.Faults) != 1 {
		t.Fatalf("faults %+v, events %+v", r.Faults, r.Events)
	}
	if f := r.Faults[0]; f.AtMillis < 2000 || f.Ready != 1 || f.Probed() || f.MissingCount.IsKnown() ||
		f.Gap[results.GapClient] < 700 {
		t.Errorf("%+v", f)
	}
}

// With faultProbes: false, a target that could be probed gets no probes, and the gaps of its clients are still measured.
func TestFaultProbesCanBeTurnedOff(t *testing.T) {
	t.Parallel()

	for _, wantsProbes := range []bool{true, false} {
		tg := newTarget()
		master := &probedMaster{deletedPod: deletedPod{fakeAdmin: fakeAdmin{t: tg}}}

		cfg := configOf(tg, parsePlan(t, fmt.Sprintf(`
faultProbes: %t
producers: {a: {}}
phases:
  only: {duration: 4s, arrivals: 100/s, events: [{at: 1s, fault: {kill: broker-a-1}}]}
`, wantsProbes)))

		tg.plant = master.plant
		cfg.Faults = master
		cfg.Admin = master
		cfg.Nodes = func() []profiles.Node {
			return []profiles.Node{{Name: "broker-a-1", Group: "broker-a", Address: probedAddress, PID: 1}}
		}

		r := new(testFleet).run(t, cfg, nil)
		if probes := master.probes.Load(); (probes > 0) != wantsProbes {
			t.Errorf("faultProbes: %t, and the cluster got %d probes", wantsProbes, probes)
		}
		if len(r.Faults) != 1 || r.Faults[0].Probed() != wantsProbes || r.Faults[0].Gap[results.GapClient] < 700 {
			t.Errorf("faultProbes: %t: faults %+v, events %+v", wantsProbes, r.Faults, r.Events)
		}
	}
}

const probedAddress = "a:1"

// probedMaster is a deletedPod that is the only replica of broker-a. It counts its probes, which all succeed.
type probedMaster struct {
	deletedPod
	driver.Prober // nil, for the queries that need a controller or a slave
	probes        atomic.Int64
}

func (*probedMaster) Roles(context.Context) (*profiles.Roles, error) {
	return &profiles.Roles{Groups: []profiles.Group{{Name: "broker-a", Master: probedAddress}}}, nil
}

func (p *probedMaster) Master(context.Context, string, string) (string, error) {
	p.probes.Add(1)
	return probedAddress, nil
}

func (p *probedMaster) Deliver(context.Context, string, string, string) error {
	p.probes.Add(1)
	return nil
}

func (p *probedMaster) Newest(context.Context, string, string, string) (int64, error) {
	return p.probes.Add(1), nil
}

func (p *probedMaster) StandIn(context.Context, string, string) (string, bool, error) {
	p.probes.Add(1)
	return "", false, nil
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
	p.stored = append(p.stored, &driver.Received{Topic: m.Topic, Body: slices.Clone(m.Body)})
	return noAnomaly
}

func (*deletedPod) Roles(context.Context) (*profiles.Roles, error) { return new(profiles.Roles), nil }

func (p *deletedPod) Fault(context.Context, faults.Fault) (drive.Effect, error) {
	p.t.mu.Lock()
	defer p.t.mu.Unlock()
	clear(p.stored[len(p.stored)-3:])
	p.until = time.Now().Add(700 * time.Millisecond)
	return drive.Effect{At: time.Now(), Uncertainty: 80 * time.Millisecond, DeletedPod: true, Over: func(context.Context) error {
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

// Generators with different clocks see the gaps, the live events and the missing messages that one process sees.
func TestFaultWithGenerators(t *testing.T) {
	t.Parallel()

	measure := func(generators int) (f results.Fault, live []results.LiveEvent) {
		tg := newTarget()
		pod := &deletedPod{fakeAdmin: fakeAdmin{t: tg}}

		cfg := configOf(tg, parsePlan(t, `
producers: {a: {}}
consumers: {c: {members: 3, threads: 1}}
phases:
  only: {duration: 4s, arrivals: 100/s, events: [{at: 1s, fault: {kill: mq-0, for: 10s}}]}
`))
		cfg.Plan.Producers[0].Count = 3 / max(1, generators) // both runs have the same clients, whose outages make the ranges

		tg.plant = pod.plant
		cfg.Admin = pod
		cfg.Faults = pod
		cfg.Nodes = func() []profiles.Node { return []profiles.Node{{Name: "mq-0"}} }
		sink := &memorySink{}
		cfg.Out = sink
		r := (&testFleet{size: generators, adjust: func(i int, cfg *Config) {
			skewed := new(skewedClock)
			skewed.ahead.Store(int64(time.Duration(i-1) * time.Minute))
			cfg.Clock = skewed
			cfg.Out = nil
		}}).run(t, cfg, nil)
		if len(r.Faults) != 1 {
			t.Fatalf("faults %+v, events %+v", r.Faults, r.Events)
		}

		f = r.Faults[0]
		for i := range f.Missing { // each generator has producers of its own
			f.Missing[i].Producer = 0
			f.Missing[i].Sequence = 0
		}

		slices.SortFunc(f.Missing, func(a, b results.Missing) int { return int(a.Offset - b.Offset) })

		for _, p := range sink.points {
			live = append(live, p.Events...)
		}

		return f, live
	}

	want, wantLive := measure(0)
	got, gotLive := measure(3)
	if diff := cmp.Diff(want, got) + cmp.Diff(wantLive, gotLive); diff != "" {
		t.Errorf("(-one process +generators):\n%s", diff)
	}

	if got.Gap[results.GapClient] < 700 || got.Gap[results.GapConsume] != 0 || got.MissingCount != results.Counted(3) ||
		got.Missing[0].Broker != "broker-a" ||
		got.ForMillis != 2000 || len(got.Notes) != 3 || len(gotLive) < 3 {
		t.Errorf("%+v\n%+v", got, gotLive)
	}
}

// briefFailover stalls no client. Each member that registers with the new master causes a message to be delivered again.
type briefFailover struct {
	deletedPod
	members int
}

func (f *briefFailover) Fault(context.Context, faults.Fault) (drive.Effect, error) {
	return drive.Effect{At: time.Now(), Over: func(context.Context) error {
		time.Sleep(500 * time.Millisecond)

		f.t.mu.Lock()
		defer f.t.mu.Unlock()
		for range f.members {
			f.t.deliver(f.t.stored[len(f.t.stored)-1], false)
		}
		return nil
	}}, nil
}

// Without probes, nothing shows a brief failover, so the run must expect its rebalances in advance.
func TestRedeliveriesWithoutFaultProbes(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, parsePlan(t, `
faultProbes: false
producers: {a: {}}
consumers: {c: {members: 4}}
phases:
  only: {duration: 4s, arrivals: 100/s, events: [{at: 1s, fault: {kill: broker-a-1}}]}
`))
	cfg.Faults = &briefFailover{deletedPod: deletedPod{fakeAdmin: fakeAdmin{t: tg}}, members: 4}
	cfg.Admin = nil
	cfg.Nodes = func() []profiles.Node {
		return []profiles.Node{{Name: "broker-a-1", Role: profiles.RoleBroker, Group: "broker-a", Address: "a:1", PID: 1}}
	}

	r := new(testFleet).run(t, cfg, nil)
	if r.Ledger.Redelivered != 4 || r.Ledger.Duplicated != 0 {
		t.Errorf("%d redelivered and %d duplicated, want 4 and 0", r.Ledger.Redelivered, r.Ledger.Duplicated)
	}
}
