package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/setup"
)

// lateFollowers is a group without controllers, as with DLedger, whose followers copy the topics
// at a given time. A follower without a time is down.
type lateFollowers struct {
	fakeAdmin
	driver.Prober
	drive.FaultInjector
	copies map[string]time.Time
}

func (lateFollowers) Roles(context.Context) (*profiles.Roles, error) {
	return &profiles.Roles{Groups: []profiles.Group{
		{Name: "broker-a", Master: "a:1",
			Replicas: []profiles.Replica{{Address: "a:1"}, {Address: "a:2", ID: 1}, {Address: "a:3", ID: 2}}},
	}}, nil
}

func (l lateFollowers) HasTopic(_ context.Context, addr, _ string) (bool, error) {
	at, up := l.copies[addr]
	if !up {
		return false, errors.New("connection refused")
	}
	return !time.Now().Before(at), nil
}

// The verdict lists topics and groups that could not be deleted.
func TestLeftoversAreReported(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	tg.deleteGroupErr = errors.New("no response")
	cfg := configOf(tg, simplePlan(10, time.Second))
	cfg.Isolate = true

	run(t, cfg, tg, func(r *results.Run) {
		if told := strings.Join(results.Texts(r.Verdict.Reasons), "\n"); !strings.Contains(told, "rmqbench-billing-") ||
			strings.Contains(told, "rmqbench-orders-") {
			t.Errorf("told %q", told)
		}
	})
}

func TestIsolation(t *testing.T) {
	t.Parallel()

	const topic, group = "rmqbench-orders-20260101T000000Z-simple-fake", "rmqbench-billing-20260101T000000Z-simple-fake"
	for _, c := range []struct {
		name    string
		isolate bool
		exists  bool
		want    []string
	}{
		{"ours alone", false, false, []string{"create topic orders", "create group billing"}},
		{"shared", true, false,
			[]string{"create topic " + topic, "create group " + group, "delete topic " + topic, "delete group " + group}},
		{"shared, and there before", true, true, []string{"create topic " + topic, "create group " + group}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			tg := newTarget()
			tg.topics[topic] = c.exists
			tg.topics[group] = c.exists
			cfg := configOf(tg, simplePlan(10, time.Second))
			cfg.Isolate = c.isolate

			run(t, cfg, tg, func(r *results.Run) {
				if d := cmp.Diff(c.want, tg.calls); d != "" {
					t.Errorf("calls (-want +got):\n%s", d)
				}
				if r.Ledger.Received != 10 {
					t.Errorf("received %d of 10", r.Ledger.Received)
				}
			})
		})
	}
}

// Brokers create POP retry topics, and name servers would keep their routes forever.
func TestPopRetryTopicsAreDeleted(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, simplePlan(10, time.Second))
	cfg.Isolate = true
	cfg.Plan.Consumers[0].Mode = workloads.Pop

	run(t, cfg, tg, func(*results.Run) {
		for _, between := range []string{"_", "+"} {
			want := "delete topic %RETRY%rmqbench-billing-" + cfg.RunID + between + "rmqbench-orders-" + cfg.RunID
			if !slices.Contains(tg.calls, want) {
				t.Errorf("no %q in %q", want, tg.calls)
			}
		}
	})
}

func TestSetupFailureLeavesNothing(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		tg.unready = true
		cfg := configOf(tg, simplePlan(10, time.Second))
		cfg.Isolate = true
		_, err := Run(context.Background(), cfg)
		if err == nil || !strings.Contains(err.Error(), "was assigned no queues within 30s") {
			t.Errorf("error %v", err)
		}
		if tg.open != 0 || len(tg.calls) != 4 {
			t.Errorf("open %d, calls %v", tg.open, tg.calls)
		}
	})
}

func TestReachingTheTarget(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name    string
		pings   int
		err     error
		within  time.Duration
		failure string
	}{
		{"registers late", 20, nil, 5 * time.Second, ""},
		{"never registers", 1 << 20, nil, setup.RegisterTimeout + time.Second,
			"reaching the cluster: ping: the name server knows no master"},
		{"is not there", 0, errors.New("connection refused"), time.Millisecond, "reaching the cluster: connection refused"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				tg := newTarget()
				tg.unregistered = c.pings
				tg.unreachable = c.err
				begin := time.Now()
				_, err := Run(context.Background(), configOf(tg, simplePlan(10, time.Second)))
				if (err == nil) != (c.failure == "") || (err != nil && err.Error() != c.failure) {
					t.Errorf("error %v, want %q", err, c.failure)
				}
				if took := time.Since(begin); took > c.within {
					t.Errorf("took %s", took)
				}
			})
		})
	}
}

func TestDeathDuringSetup(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		tg.unready = true
		cfg := configOf(tg, simplePlan(10, time.Second))
		exits := make(chan profiles.Exit, 1)
		exits <- profiles.Exit{Node: profiles.Node{Name: "broker-a", Log: "broker-a.log"}, Err: errors.New("exit status 1")}
		cfg.Exits = exits
		begin := time.Now()
		_, err := Run(context.Background(), cfg)
		if err == nil || !strings.Contains(err.Error(), "broker-a died before the load began (exit status 1)") {
			t.Errorf("error %v", err)
		}
		if took := time.Since(begin); took > time.Second || tg.open != 0 {
			t.Errorf("took %s, %d clients left", took, tg.open)
		}
	})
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
		"one is broken": {map[string]time.Duration{"a:2": 0, "a:3": time.Hour}, drive.TopicSyncTimeout, "replica a:3 of broker-a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fake := newTarget()
				plan := simplePlan(50, 10*time.Second)
				begin := time.Now()
				plan.Phases[0].Events = []workloads.Event{
					{At: 5 * time.Second, Fault: &faults.Fault{Action: faults.Kill, Target: "master of broker-a"}},
				}

				group := lateFollowers{fakeAdmin: fakeAdmin{t: fake}, copies: map[string]time.Time{}}
				for addr, after := range tt.copies {
					group.copies[addr] = begin.Add(after)
				}

				cfg := configOf(fake, plan)
				cfg.Admin = group
				cfg.Faults = group
				err := idleCoordinator(t, cfg).setUp(t.Context())
				if took := time.Since(begin); took < tt.want || took > tt.want+time.Second {
					t.Errorf("the setup took %s, want %s", took, tt.want)
				}
				if (err != nil) != (tt.wantErr != "") || (err != nil && !strings.Contains(err.Error(), tt.wantErr)) {
					t.Errorf("error %v, want %q", err, tt.wantErr)
				}
				if slices.Index(fake.calls, "create topic scout") < slices.Index(fake.calls, "create group billing") {
					t.Errorf("the topic that proves the copy must be created after the groups: %q", fake.calls)
				}
			})
		})
	}
}
