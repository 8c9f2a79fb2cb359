package drive

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/failover"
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
		{Name: "broker-a", Master: "a:1",
			Replicas: []profiles.Replica{{Address: "a:1"}, {Address: "a:2", ID: 1}, {Address: "a:3", ID: 2}}},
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

func (t fakeCluster) choose(seed uint64, target string) (failover.Target, error) {
	plan := &workloads.Plan{Seed: seed}
	r := &FaultRunner{Injector: t, Nodes: t.nodes, Plan: plan, Clock: clock.NewRun(clock.Precise{}, plan)}
	r.Clock.SetStart(time.Now())
	return r.chooseTarget(context.Background(), &faults.Fault{Action: faults.Kill, Target: target}, 0)
}

// A node that is down has no role, so "any slave" chooses one that is up.
func TestChooseTarget(t *testing.T) {
	t.Parallel()

	a := []string{"a:1", "a:2", "a:3"}
	silent := errors.New("no response")
	for _, tt := range []struct {
		target string
		err    error // returned by Roles
		want   failover.Target
		wrong  string
	}{
		{"any slave", nil,
			failover.Target{Name: "broker-a-3", Address: "a:3", Role: "slave", Broker: "broker-a", Master: "a:1", Replicas: a,
				Controller: "c:1"}, ""},
		{"master of broker-b", nil,
			failover.Target{Name: "broker-b", Address: "b:1", Role: "master", Broker: "broker-b", Master: "b:1",
				Replicas: []string{"b:1"}, Controller: "c:1"}, ""},
		{"controller follower", nil,
			failover.Target{Name: "controller-3", Address: "c:3", Role: "controller follower", Broker: "broker-a", Master: "a:1",
				Replicas: a, Controller: "c:1"}, ""},
		{"broker-b", silent, failover.Target{Name: "broker-b", Address: "b:1"}, ""},
		{"any master", silent, failover.Target{}, "looking for any master: no response"},
		{"slave of broker-b", nil, failover.Target{},
			"there is no slave of broker-b now; there are controller-1 controller leader, controller-2, " +
				"controller-3 controller follower, broker-a-1 master, broker-a-2, broker-a-3 slave, broker-b master"},
	} {
		got, err := fakeCluster{err: tt.err}.choose(1, tt.target)
		if !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %+v, want %+v", tt.target, got, tt.want)
		}
		if (err != nil || tt.wrong != "") && (err == nil || err.Error() != tt.wrong) {
			t.Errorf("%s: %v, want %q", tt.target, err, tt.wrong)
		}
	}
}

// Of several masters the seed chooses one, and always the same.
func TestTargetFollowsSeed(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) { // the choice also depends on the time of the run
		faulted := map[string]bool{}
		for seed := range uint64(20) {
			first, err := fakeCluster{}.choose(seed, "any master")
			again, _ := fakeCluster{}.choose(seed, "any master")
			if err != nil || first.Name != again.Name {
				t.Errorf("seed %d: %q, then %q, %v", seed, first.Name, again.Name, err)
			}
			faulted[first.Name] = true
		}

		if len(faulted) != 2 {
			t.Errorf("20 seeds choose only %v", faulted)
		}
	})
}

// TestFaultsWithinFaults: missing messages belong to the fault that ended first,
// although the faults are listed in the order in which they began.
func TestFaultsWithinFaults(t *testing.T) {
	t.Parallel()

	var d FaultLog
	d.AddFault(results.Fault{Action: "kill", AtMillis: 15_000}, nil)
	d.AddFault(results.Fault{Action: "partition", AtMillis: 10_000}, nil)
	d.AddFault(results.Fault{Action: "stop", AtMillis: 50_000}, nil)

	var ended, faulted []string
	listed := d.Results()
	for i, f := range d.watched {
		ended = append(ended, f.Action)
		faulted = append(faulted, listed[i].Action)
	}

	if ended[0] != "kill" || ended[1] != "partition" || faulted[0] != "partition" || faulted[1] != "kill" {
		t.Errorf("over %v, faulted %v", ended, faulted)
	}
}
