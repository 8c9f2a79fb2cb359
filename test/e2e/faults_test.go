//go:build e2e || java || soak

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

// TestNodeFaults restarts, kills and freezes a broker. Clients find it again at the
// same address, and the cluster does not report a node that died by itself.
func TestNodeFaults(t *testing.T) {
	t.Parallel()
	injectNodeFaults(t, harness.StartCluster(t, "go-single", nil), faults.Restart, faults.Kill, faults.Freeze)
}

func injectNodeFaults(t *testing.T, c profiles.Cluster, actions ...faults.Action) {
	t.Helper()

	for _, action := range actions {
		faultBroker(t, c, action)
	}

	select {
	case exit := <-c.Exits():
		t.Errorf("a death was reported: %+v", exit)
	default:
	}
}

func faultBroker(t *testing.T, c profiles.Cluster, action faults.Action) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()

	before := c.Nodes()[1]
	e, err := c.Fault(ctx, faults.Fault{Action: action, Target: "broker-a", For: 100 * time.Millisecond})
	if err == nil {
		err = e.Wait(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}

	after := c.Nodes()[1]
	if (before.PID == after.PID) != (action == faults.Freeze) || before.Address != after.Address {
		t.Errorf("%s: %+v, then %+v", action, before, after)
	}

	admin, err := wire.NewAdmin(wire.Options{NameServers: c.NameServers()})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()

	for err = admin.Ping(ctx); err != nil && ctx.Err() == nil; err = admin.Ping(ctx) {
	}
	if err != nil {
		t.Errorf("%s: the broker is not found again: %v", action, err)
	}
}

// TestFaultByCommands kills and starts a node of an external cluster with the commands in its profile, and
// checks that the load finds the node again.
func TestFaultByCommands(t *testing.T) {
	t.Parallel()

	cluster := harness.StartCluster(t, "go-single", nil)
	dir := t.TempDir()
	node := cluster.Nodes()[1]
	pid := filepath.Join(dir, "pid")
	t.Cleanup(func() {
		text, _ := os.ReadFile(pid)
		if n, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			_ = syscall.Kill(n, syscall.SIGKILL)
		}
	})

	// The command waits for the end of the process. Until then it holds its port and the
	// store's lock, and a broker that is started meanwhile exits at once.
	kill := fmt.Sprintf("kill -9 %d; while kill -0 %[1]d 2>/dev/null; do sleep 0.05; done", node.PID)
	profile := filepath.Join(dir, "staging.yaml")
	text := fmt.Sprintf(
		"{name: staging, kind: external, namesrv: [%q], nodes: [{name: one, role: broker, address: %q, kill: %q, start: %q}]}\n",
		cluster.NameServers()[0], node.Address, kill, fmt.Sprintf("HOME=%s %s & echo $! >%s", node.Data, node.Command, pid))
	if err := os.WriteFile(profile, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	c := rmqbench(t, smoke("--driver", "wire", "--out", "one", "--profile", profile, "--json", "--set", "phases.rush.duration=10m",
		"--set", "phases.rush.events=[{at: 1s, fault: {kill: master of broker-a, for: 100ms}}]")...)
	c.start(t)

	// How long the restart takes depends on the machine, so the load runs until it is served again.
	eventually.NoError(t, func() error {
		if !strings.Contains(c.stdout.String(), `"kind":"served","action":"kill","subject":"producers"`) {
			return fmt.Errorf("the producers are not served again\n%s", c.stderr)
		}
		return nil
	})

	signal(t, c.Process.Pid, syscall.SIGINT)
	c.wait(t, 1)
	rec := c.record(t, "one")
	run := rec.Run
	live := results.JoinPoints(rec.Points)

	// The outage may begin before the command returns, and is then the first event.
	injected := func(e results.LiveEvent) bool { return e.Message.Text == "fault injected: kill one (master)" }
	if !slices.ContainsFunc(live.Events, injected) || !strings.Contains(c.stdout.String(), `"kind":"fault"`) ||
		len(live.Cluster) != 2 || live.Cluster[0].Name != "one" || live.Cluster[1].Up != nil {
		t.Errorf("events %+v, nodes %+v", live.Events, live.Cluster)
	}
	if len(run.Faults) != 1 || run.Faults[0].Node != "one" || run.Faults[0].Broker != "broker-a" ||
		slices.Contains(run.Faults[0].Open, "client") || run.Ledger.Acked == 0 {
		t.Errorf("faults %+v, ledger %+v", run.Faults, run.Ledger)
	}
}
