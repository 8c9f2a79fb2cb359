package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/drive"
)

const (
	bootTime = 20 * time.Second // of a node of a maintainedCluster
	syncTime = 15 * time.Second // from then until the cluster is healthy
)

// maintainedCluster logs what is done to its nodes. It has a name server, and a master and a slave for each broker name.
type maintainedCluster struct {
	t              *testing.T
	hasControllers bool
	isSynchronous  bool
	broken         string // a node that does not start again
	outOfSync      string // a node that does not catch up after any fault

	mu         sync.Mutex
	nodes      []profiles.Node
	masters    map[string]string // by broker name
	deployed   map[string]int
	healthyAt  time.Time
	writableAt time.Time
	readOnlyAt map[string]time.Time
	log        []string
}

func newMaintainedCluster(t *testing.T, brokers ...string) *maintainedCluster {
	c := &maintainedCluster{t: t, masters: map[string]string{}, deployed: map[string]int{}, readOnlyAt: map[string]time.Time{}}
	for _, broker := range brokers {
		c.masters[broker] = broker
		for _, name := range []string{broker, broker + "-s"} {
			c.nodes = append(c.nodes, profiles.Node{Name: name, Address: name, Role: profiles.RoleBroker, Group: broker, PID: 1})
		}
	}

	c.nodes = append(c.nodes, profiles.Node{Name: "namesrv", Address: "namesrv", Role: profiles.RoleNameServer, PID: 1})
	return c
}

func (c *maintainedCluster) Nodes() []profiles.Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

func (c *maintainedCluster) Roles(context.Context) (*profiles.Roles, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	roles := new(profiles.Roles)
	if c.hasControllers {
		roles.Leader = "controller"
	}
	for _, n := range c.nodes {
		if n.Name == n.Group {
			replicas := []profiles.Replica{{Address: n.Name, InSync: true}, {Address: n.Name + "-s", InSync: true}}
			roles.Groups = append(roles.Groups, profiles.Group{Name: n.Group, Master: c.masters[n.Group], Replicas: replicas})
		}
	}
	return roles, nil
}

func (c *maintainedCluster) Fault(_ context.Context, f faults.Fault) (drive.Effect, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	node := &c.nodes[slices.IndexFunc(c.nodes, func(n profiles.Node) bool { return n.Name == f.Target })]
	if time.Now().Before(c.healthyAt) {
		c.t.Errorf("%s before the cluster was healthy", f)
	}
	if since, isReadOnly := c.readOnlyAt[node.Group]; isReadOnly && time.Since(since) < 30*time.Second {
		c.t.Errorf("%s while clients may still use the old route", f)
	}

	if f.HandOver {
		c.masters[node.Group] = node.Group + "-s"
		c.log = append(c.log, "hand over")
	}

	c.log = append(c.log, f.String())
	node.Version = fmt.Sprint(c.deployed[node.Name])
	c.healthyAt = time.Now().Add(f.For + bootTime + syncTime)

	return drive.Effect{At: time.Now(), Over: func(context.Context) error {
		time.Sleep(f.For + bootTime)
		if f.Target == c.broken {
			return profiles.RecoveryError{Err: errors.New("its log says: store is locked")}
		}
		return nil
	}}, nil
}

func (c *maintainedCluster) AwaitHealthy(context.Context) error {
	c.mu.Lock()
	healthyAt := c.healthyAt
	c.mu.Unlock()

	time.Sleep(time.Until(healthyAt))
	if c.outOfSync != "" && !healthyAt.IsZero() {
		return profiles.RecoveryError{Node: c.outOfSync, Err: errors.New("it is not in sync")}
	}
	return nil
}

func (c *maintainedCluster) Deploy(node string, restart int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deployed[node] = restart + 1
	return nil
}

func (c *maintainedCluster) SetReadOnly(_ context.Context, node string, isReadOnly bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if isReadOnly {
		if time.Since(c.writableAt) < 30*time.Second {
			c.t.Errorf("%s is read-only before the clients know that the other master is back", node)
		}
		c.readOnlyAt[node] = time.Now()
		c.log = append(c.log, "read-only "+node)
		return nil
	}

	if time.Now().Before(c.healthyAt) {
		c.t.Errorf("%s is writable before its slave is in sync", node)
	}
	c.writableAt = time.Now()
	delete(c.readOnlyAt, node)
	c.log = append(c.log, "writable "+node)
	return nil
}

func (c *maintainedCluster) NodesToRestart(int) []profiles.Node        { return c.Nodes() }
func (*maintainedCluster) CheckDeployed(context.Context, string) error { return nil }
func (c *maintainedCluster) WaitsForSlaves(string) bool                { return c.isSynchronous }

// run runs a workload on the cluster, and returns the record and the log.
func (c *maintainedCluster) run(workload string, generators int, admin func(fakeAdmin) driver.Admin) (*results.Run, string) {
	tg := newTarget()
	cfg := configOf(tg, parsePlan(c.t, workload+"\nproducers: {a: {}}\nconsumers: {c: {}}\nlimits: {interval: 10s}"))
	cfg.Faults = c
	cfg.Maintenance = c
	cfg.Nodes = c.Nodes
	if admin != nil {
		cfg.Admin = admin(fakeAdmin{t: tg})
	}

	run := (&testFleet{size: generators}).run(c.t, cfg, nil)
	return run, strings.Join(c.log, ", ")
}

func inSequence(events string) string {
	return "phases: {only: {arrivals: 1/s, sequence: [" + events + "]}}"
}

func TestRollingRestartOrder(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		name, restart                 string
		brokers                       []string
		isSynchronous, hasControllers bool
		want                          string
	}{
		{name: "the only master", brokers: []string{"a"}, want: "restart namesrv, restart a-s, restart a"},
		{name: "rollback", restart: "rollback: true", brokers: []string{"a"}, want: "restart a-s, restart a, restart namesrv"},
		{name: "controllers", brokers: []string{"a"}, hasControllers: true, want: "restart namesrv, restart a-s, hand over, restart a"},
		{name: "asynchronous", brokers: []string{"a", "b"}, want: "restart namesrv, " +
			"restart a-s, read-only a, restart a, writable a, restart b-s, read-only b, restart b, writable b"},
		{name: "synchronous", brokers: []string{"a", "b"}, isSynchronous: true, want: "restart namesrv, " +
			"read-only a, restart a-s, restart a, writable a, read-only b, restart b-s, restart b, writable b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			c := newMaintainedCluster(t, tt.brokers...)
			c.isSynchronous = tt.isSynchronous
			c.hasControllers = tt.hasControllers

			run, log := c.run(inSequence("{rollingRestart: {"+tt.restart+"}}"), 0, nil)
			if diff := cmp.Diff(tt.want, log); diff != "" {
				t.Error(diff)
			}

			isNewVersion := func(e results.Event) bool { return e.What == "version" }
			versions := len(run.Events) - len(slices.DeleteFunc(slices.Clone(run.Events), isNewVersion))
			if run.Result() != results.ResultPass || len(run.Faults) != len(c.nodes) || versions != len(c.nodes) {
				t.Errorf("verdict %+v, events %+v", run.Verdict, run.Events)
			}
		})
	}
}

// laggingGroup has a lag at broker a until a time.
type laggingGroup struct {
	fakeAdmin
	drainedAt time.Time
}

func (g laggingGroup) Positions(context.Context, string, string) (map[driver.Queue]driver.Position, error) {
	lag := max(0, int64(time.Until(g.drainedAt).Seconds()))
	return map[driver.Queue]driver.Position{{Broker: "a"}: {Max: lag}}, nil
}

func TestRollingRestartWaitsForTheDrainOfAMaster(t *testing.T) {
	t.Parallel()

	const drainedAfter = 3 * time.Minute
	midnight := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // when synctest's clock begins
	admin := func(base fakeAdmin) driver.Admin { return laggingGroup{base, midnight.Add(drainedAfter)} }
	run, _ := newMaintainedCluster(t, "a", "b").run(inSequence("{rollingRestart: {}}"), 0, admin)

	master := run.Faults[slices.IndexFunc(run.Faults, func(f results.Fault) bool { return f.Node == "a" })]
	if at := time.Duration(master.AtMillis) * time.Millisecond; (at - drainedAfter).Abs() > 3*time.Second {
		t.Errorf("the master was restarted after %s, and was drained after %s", at, drainedAfter)
	}
}

func TestNodeThatDoesNotReturnStopsTheProcedure(t *testing.T) {
	t.Parallel()

	c := newMaintainedCluster(t, "a", "b")
	c.broken = "a-s"
	run, log := c.run(inSequence("{rollingRestart: {}}, {fault: {kill: b}}"), 0, nil)

	reasons := strings.Join(results.Texts(run.Verdict.Reasons), "\n")
	if log != "restart namesrv, restart a-s" || run.Result() != results.ResultFail || !strings.Contains(reasons, "store is locked") {
		t.Errorf("%s: %s\n%s", log, run.Result(), reasons)
	}
	if !strings.Contains(reasons, "1 event of phase only was left out") {
		t.Error(reasons)
	}
}

func TestRunNamesTheNodeThatDidNotRecover(t *testing.T) {
	t.Parallel()

	c := newMaintainedCluster(t, "a")
	c.outOfSync = "a-s"
	run, _ := c.run(inSequence("{fault: {kill: a}}"), 0, nil)

	if !slices.Equal(run.Unrecovered, []string{"a-s"}) || run.Result() != results.ResultFail {
		t.Errorf("%s: %+v", run.Result(), run.Unrecovered)
	}
}

// Clients return later than the cluster is healthy. If the load ended before that, their outage would have no end.
func TestLoadGoesOnUntilProducersReturn(t *testing.T) {
	t.Parallel()

	c := newMaintainedCluster(t, "a")
	run, _ := c.run(inSequence("{after: 5s, rollingRestart: {}}"), 0, func(admin fakeAdmin) driver.Admin {
		admin.t.plant = func(*driver.Message) anomaly {
			c.mu.Lock()
			defer c.mu.Unlock()

			if slices.Contains(c.log, "restart a") && time.Since(c.healthyAt) < 10*time.Second {
				return unsent
			}
			return noAnomaly
		}
		return admin
	})

	if len(run.Outages) != 1 || run.Outages[0].Open {
		t.Errorf("the outages are %+v", run.Outages)
	}
}

func TestRollingRestartOutlastsItsPhase(t *testing.T) {
	t.Parallel()

	run, log := newMaintainedCluster(t, "a").run(
		"phases: {only: {duration: 10s, arrivals: 1/s, events: [{at: 1s, rollingRestart: {}}]}, drain: {duration: 1s}}", 0, nil)

	reasons := strings.Join(results.Texts(run.Verdict.Reasons), "\n")
	if strings.Count(log, "restart") != 3 || !strings.Contains(reasons, "2 nodes were restarted after the end of the load") {
		t.Errorf("%s: %s\n%s", log, run.Result(), reasons)
	}
}

// The phase lasts as long as its faults need, and its load goes on until then, also in several generators.
func TestSequenceWaitsForSlowNodes(t *testing.T) {
	t.Parallel()

	for _, generators := range []int{0, 2} {
		run, log := newMaintainedCluster(t, "a").run(`phases:
  faults: {arrivals: 2/s, sequence: [{after: 3s, times: 2, fault: {kill: a, for: 2s}}]}
  after: {duration: 5s, arrivals: 2/s}`, generators, nil)

		const want = 2 * (3*time.Second + 2*time.Second + bootTime + syncTime)
		length := run.Phases[0].Length()
		if log != "kill a, kill a" || length < want || length > want+2*time.Second {
			t.Errorf("%d generators: %s in %s, want %s", generators, log, length, want)
		}

		planned := int64(2 * (length + 5*time.Second).Seconds())
		if acked := run.Ledger.Acked; run.Result() != results.ResultPass || acked < planned-2 || acked > planned+2 {
			t.Errorf("%d generators: %d of %d messages, verdict %+v", generators, acked, planned, run.Verdict)
		}
	}
}
