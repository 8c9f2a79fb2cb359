//go:build e2e || java || soak

package e2e

import (
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

// startReplicated starts a built-in profile and returns when its replicas are in sync.
func startReplicated(t *testing.T, profile string, prepared ...faults.Action) profiles.Cluster {
	t.Helper()
	return harness.StartProfile(t, harness.Profile(t, profile, nil), profiles.Options{Admin: wire.Access{}, Faults: prepared})
}

// currentGroup returns the current state of the replica group broker-a.
func currentGroup(t *testing.T, c profiles.Cluster) profiles.Group {
	t.Helper()

	r, err := c.Roles(t.Context())
	if err != nil {
		return profiles.Group{} // in the middle of an election
	}

	for _, g := range r.Groups {
		if g.Name == "broker-a" {
			return g
		}
	}

	return profiles.Group{}
}

// awaitGroup waits until the state of broker-a satisfies is.
func awaitGroup(t *testing.T, c profiles.Cluster, what string, is func(profiles.Group) bool) (g profiles.Group) {
	t.Helper()
	eventually.NoError(t, func() error {
		g = currentGroup(t, c)
		return harness.Expect(is(g), "want %s; the group is %+v", what, g)
	})
	return g
}

func allInSync(g profiles.Group) bool {
	for _, r := range g.Replicas {
		if !r.InSync {
			return false
		}
	}
	return len(g.Replicas) == 2
}

// injectFault injects a fault into the node with a role. It retries if the query for the roles times out.
func injectFault(t *testing.T, c profiles.Cluster, f faults.Fault) (e *profiles.Effect) {
	t.Helper()
	eventually.NoError(t, func() (err error) {
		e, err = c.Fault(t.Context(), f)
		return err
	})
	return e
}

// checkFailover injects a fault into the master, and checks that the slave takes over and that the old master
// returns as its slave.
func checkFailover(t *testing.T, c profiles.Cluster, f faults.Fault) {
	t.Helper()

	before := awaitGroup(t, c, "both in sync", func(g profiles.Group) bool { return allInSync(g) && g.Epoch > 0 })
	e := injectFault(t, c, f)
	if e.Nodes[0].Address != before.Master {
		t.Errorf("%s has hit %s; the master was %s", f, e.Nodes[0].Address, before.Master)
	}

	after := awaitGroup(t, c, "another master", func(g profiles.Group) bool { return g.Master != "" && g.Master != before.Master })
	t.Logf("%s: another master %s later", f, time.Since(e.At).Round(time.Millisecond))
	if after.Epoch <= before.Epoch {
		t.Errorf("epoch %d follows %d", after.Epoch, before.Epoch)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}

	awaitGroup(t, c, "both in sync again", allInSync)
}

func TestGoControllerFailsOver(t *testing.T) {
	t.Parallel()
	checkFailover(t, startReplicated(t, "go-controller"), faults.Fault{Action: faults.Kill, Target: "master of broker-a"})
}

// Without controllers, a group has no master while its master is down.
func TestGoSlaveIsNotPromoted(t *testing.T) {
	t.Parallel()
	checkNoFailover(t, startReplicated(t, "go-2m-2s-sync"))
}

func checkNoFailover(t *testing.T, c profiles.Cluster) {
	t.Helper()

	before := awaitGroup(t, c, "a master and its slave", func(g profiles.Group) bool {
		return g.Master != "" && len(g.Replicas) == 2
	})

	e := injectFault(t, c, faults.Fault{Action: faults.Kill, Target: "master of broker-a"})
	gone := awaitGroup(t, c, "the master is missed", func(g profiles.Group) bool { return g.Master == "" && len(g.Replicas) > 0 })
	if len(gone.Replicas) != 1 || gone.Replicas[0].ID == 0 {
		t.Errorf("without its master the group is %+v", gone)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}

	awaitGroup(t, c, "the same master again", func(g profiles.Group) bool { return g.Master == before.Master })
}
