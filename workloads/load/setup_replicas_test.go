package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
)

// lateFollowers is a group without controllers, as with DLedger, whose followers copy the topics
// at a given time. A follower without a time is down.
type lateFollowers struct {
	fakeAdmin
	FaultInjector
	copies map[string]time.Time
}

func (lateFollowers) Roles(context.Context) (*profiles.Roles, error) {
	return &profiles.Roles{Groups: []profiles.Group{
		{Name: "broker-a", Master: "a:1", Replicas: []profiles.Replica{{Address: "a:1"}, {Address: "a:2", ID: 1}, {Address: "a:3", ID: 2}}},
	}}, nil
}

func (l lateFollowers) HasTopic(_ context.Context, addr, _ string) (bool, error) {
	at, up := l.copies[addr]
	if !up {
		return false, errors.New("connection refused")
	}
	return !time.Now().Before(at), nil
}

// The load of a run with faults begins only when every replica that could take over has its topics.
func TestSetupAwaitsReplicas(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		copies  map[string]time.Duration
		want    time.Duration
		wantErr string
	}{
		"both late":     {map[string]time.Duration{"a:2": 4 * time.Second, "a:3": 10 * time.Second}, 10 * time.Second, ""},
		"one down":      {map[string]time.Duration{"a:3": 4 * time.Second}, 4 * time.Second, ""},
		"one is broken": {map[string]time.Duration{"a:2": 0, "a:3": time.Hour}, copyTimeout, "replica a:3 of broker-a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fake, plan, begin := newTarget(), simplePlan(50, 10*time.Second), time.Now()
				plan.Phases[0].Events = []workloads.Event{{At: 5 * time.Second, Fault: &faults.Fault{Action: faults.Kill, Target: "master of broker-a"}}}
				group := lateFollowers{fakeAdmin: fakeAdmin{t: fake}, copies: map[string]time.Time{}}
				for addr, after := range tt.copies {
					group.copies[addr] = begin.Add(after)
				}
				cfg := configOf(fake, plan)
				cfg.Admin, cfg.Faults = group, group
				e, err := newEngine(cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer e.closeClients()
				err = e.setup(t.Context())
				if took := time.Since(begin); took < tt.want || took > tt.want+time.Second {
					t.Errorf("the setup took %s, want %s", took, tt.want)
				}
				if (err != nil) != (tt.wantErr != "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
					t.Errorf("error %v, want %q", err, tt.wantErr)
				}
				if slices.Index(fake.calls, "create topic "+probeTopic) < slices.Index(fake.calls, "create group billing") {
					t.Errorf("the topic that proves the copy must be created after the groups: %q", fake.calls)
				}
			})
		})
	}
}
