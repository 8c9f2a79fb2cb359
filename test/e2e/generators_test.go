//go:build e2e || java || soak

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/runner"
)

// sharedWorkload is a workload for several generators. It has ordered keys, Poisson arrivals, batches, and
// groups whose members are spread over the generators.
const sharedWorkload = `
topics:
  orders: {queues: 8}
  clicks: {queues: 4}
producers:
  orders: {topic: orders, count: 2, timeout: 20s, ordered: true, keys: {kind: flow, steps: [created, paid, shipped], open: 40}}
  shop: {topic: orders, count: 2, timeout: 20s, keys: {kind: zipf, count: 100}}
  clicks: {topic: clicks, timeout: 20s, batch: 4, size: 100B}
consumers:
  tracking: {topic: orders, members: 4, mode: orderly}
  paid: {topic: orders, members: 2, mode: orderly, tags: [paid]}
  analytics: {topic: clicks, members: 3}
phases:
  warm-up: {duration: 1s, arrivals: {orders: 100/s, shop: 100/s}}
  rush:
    duration: 4s
    arrivals:
      orders: 300/s
      shop: {rate: 400/s, process: poisson}
      clicks: 400/s
  drain: {duration: 30s}
thresholds:
  - lost == 0
  - outOfOrder == 0
limits: {lateness: 1m, drops: 100%}
`

// startSharedRun starts sharedWorkload on a broker that does not reject sends when a busy machine makes them wait.
func startSharedRun(t *testing.T, args ...string) *command {
	t.Helper()
	c := rmqbench(t, append([]string{"run", "shared.yaml", "--driver", "wire", "--out", "one",
		"--set", "broker.waitTimeMillsInSendQueue=60000", "--set", "broker.osPageCacheBusyTimeOutMills=60000"}, args...)...)
	if err := os.WriteFile(filepath.Join(c.dir, "shared.yaml"), []byte(sharedWorkload), 0o600); err != nil {
		t.Fatal(err)
	}
	c.start(t)
	return c
}

// totals are the values on which four generators and one must agree.
type totals struct {
	Planned, Acked, Delivered map[string]int64
	Ledger                    results.Ledger
}

func totalsOf(r *results.Run) totals {
	t := totals{map[string]int64{}, map[string]int64{}, map[string]int64{}, r.Ledger}
	t.Ledger.Violations = nil
	t.Ledger.Groups = nil

	for _, p := range r.Phases {
		for _, o := range p.Operations {
			name := p.Name + " " + o.Group
			switch o.Name {
			case results.OpSend:
				t.Planned[name] = o.Planned
				t.Acked[name] = o.Count
			case results.OpReceive:
				t.Delivered[name] = o.Count
			}
		}
	}

	return t
}

// Four generators and one must send the same messages, and account for them in the same way.
func TestGeneratorsEqualOne(t *testing.T) {
	t.Parallel()

	one := startSharedRun(t)
	four := startSharedRun(t, "--generators", "4")
	one.wait(t, 0)
	four.wait(t, 0)
	want := &one.record(t, "one").Run
	got := &four.record(t, "one").Run
	if diff := cmp.Diff(totalsOf(want), totalsOf(got)); diff != "" {
		t.Errorf("four generators and one differ (-one +four):\n%s", diff)
	}
	if got.Ledger.Lost != 0 || got.Ledger.Sent < 3000 || len(got.Generators) != 4 {
		t.Errorf("ledger %+v of %d generators", got.Ledger, len(got.Generators))
	}

	for _, g := range got.Generators {
		if g.ClockUncertaintyMicros <= 0 || g.ClockDriftMicros == nil {
			t.Errorf("generator %d does not say how far the clocks are apart: %+v", g.Index, g)
		}
	}
}

// A group is rewound while it runs, and another while its members are replaced by those of other generators. No replay
// is measured as a first delivery.
func TestRewindAcrossGenerators(t *testing.T) {
	t.Parallel()

	const workload = `
topics:
  payments: {queues: 6}
producers:
  checkout: {timeout: 20s}
consumers:
  online: {members: 3}
  offline: {members: 1}
phases:
  history: {duration: 2s, arrivals: 200/s}
  replay:
    duration: 3s
    arrivals: 10/s
    members: {offline: 0}
    events:
      - {at: 1s, rewind: {group: online, to: first}}
      - {at: 1s, rewind: {group: offline, to: first}}
      - {at: 2s, members: {offline: 3}}
  drain: {duration: 60s}
thresholds: [lost == 0, duplicated == 0, notReplayed == 0, {threshold: send.errorRate < 100%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%}
`

	c := rmqbench(t, "run", "rewound.yaml", "--driver", "wire", "--generators", "3", "--out", "one")
	if err := os.WriteFile(filepath.Join(c.dir, "rewound.yaml"), []byte(workload), 0o600); err != nil {
		t.Fatal(err)
	}

	c.start(t)
	c.wait(t, 0)

	run := &c.record(t, "one").Run
	for _, g := range run.Ledger.Groups {
		// Messages that move to another generator at a rebalance are measured again.
		if n := totalsOf(run).Delivered["history "+g.Name]; n > 400+g.Redelivered {
			t.Errorf("%d of 400 messages were measured: %+v", n, g)
		}
	}

	for _, ev := range run.Events {
		if r := ev.Rewind; r != nil && (ev.Failed || r.Replayed != r.Expected || (r.Expected > 0 && r.FirstMillis < 0)) {
			t.Errorf("%s: %s", ev.Group, ev.Result)
		}
	}
}

// distributed prepares a command with two generators. The program is linked into its directory, so that they are
// among the processes that must not be left behind.
func distributed(t *testing.T, args ...string) *command {
	t.Helper()
	c := rmqbench(t, slices.Concat(args, relaxedLimits, []string{"--on", "local", "--generators", "2", "--out", "one"})...)
	c.Path = filepath.Join(c.dir, "rmqbench")
	harness.Must(t, exec.Command("sh", "-c", `ln "$0" "$1" || cp "$0" "$1"`, harness.Program(t, "rmqbench"), c.Path).Run())
	return c
}

// generators returns the process IDs of a running command's generators.
func (c *command) generators(t *testing.T) (pids []int) {
	t.Helper()
	for pid, line := range processes(t, c.dir) {
		if strings.Contains(line, " generator ") {
			pids = append(pids, pid)
		}
	}
	return pids
}

// startLongLoad starts a command whose first run lasts until it is disturbed.
func startLongLoad(t *testing.T, args ...string) *command {
	t.Helper()
	c := distributed(t, append(args, "smoke.yaml", "--driver", "wire", "--set", "phases.rush.duration=60s")...)
	c.start(t)
	c.awaitLoad(t)
	if n := len(c.generators(t)); n != 2 {
		t.Fatalf("%d generators are running", n)
	}
	return c
}

func TestLostGenerator(t *testing.T) {
	t.Parallel()
	c := startLongLoad(t, "run")
	signal(t, c.generators(t)[0], syscall.SIGKILL)
	c.wait(t, 1)
	run := &c.wantPartialRecord(t, "one").Run
	if cause := run.Verdict.Cause().Text; !strings.Contains(cause, "generator ") || run.Ledger.Lost != 0 {
		t.Errorf("%d lost, because %s", run.Ledger.Lost, cause)
	}
}

// A terminal sends Ctrl-C to the whole process group, and the generators must live on to be collected.
func TestInterruptGenerators(t *testing.T) {
	t.Parallel()

	c := startLongLoad(t, "run")
	signal(t, -c.Process.Pid, syscall.SIGINT)
	c.wait(t, 1)
	c.wantStderrLine(t, "was stopped", "Ctrl-C")
	all := c.wantPartialRecord(t, "one").Run.Generators
	if len(all) != 2 || all[0].Usage == nil || all[1].Usage == nil {
		t.Errorf("generators %+v", all)
	}
}

func TestKilledCoordinator(t *testing.T) {
	t.Parallel()
	c := startLongLoad(t, "run")
	signal(t, c.Process.Pid, syscall.SIGKILL)
	_ = c.Wait()
	c.awaitNoProcesses(t)
	if rec := c.wantPartialRecord(t, "one"); !rec.Recovered || len(rec.Run.Generators) != 2 {
		t.Errorf("recovered: %t, with generators %+v", rec.Recovered, rec.Run.Generators)
	}
}

// One pair of generators serves all runs of a comparison, and a gate accepts those runs.
func TestCompareWithGenerators(t *testing.T) {
	t.Parallel()

	c := distributed(t, "compare", "smoke.yaml", "--driver", "wire", "--vary", "intensity=0.5,1", "--repeat", "1",
		"--cool-down", "0s",
		"--set", "scale=0.2")
	c.run(t, 0)
	dirs, _ := results.Find(filepath.Join(c.dir, "one"))
	if len(dirs) != 2 {
		t.Fatalf("runs: %v", dirs)
	}

	for _, dir := range dirs {
		rec, err := runner.Open(dir)
		if err != nil || len(rec.Run.Generators) != 2 || rec.Run.Ledger.Received == 0 || rec.Run.Ledger.Lost != 0 {
			t.Fatalf("%s: %v, %+v", dir, err, rec)
		}
	}

	rmqbench(t, "gate", dirs[1]).run(t, 0)
}
