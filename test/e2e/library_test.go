//go:build e2e || java || soak

package e2e

import (
	"strings"
	"testing"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/language"
)

// libraryOverrides reduce built-in workloads to tests of a few seconds on a busy machine. Their thresholds on
// messages must still hold; those on times need not.
var libraryOverrides = map[string][]string{
	"flashsale-pressure": {"--set", "intensity=0.15", "--set", "scale=0.6"}, // leaves 4 s between its freezes
	"orderstream":        {"--set", "intensity=0.5"},
	"backlog":            {"--set", "pile=2000/s"},
	"steady":             {"--set", "intensity=0.1"},
	"upgrade": {
		"--set", "broker.messageDelayLevel=1s 1s 1s 1s 5s", "--set", "broker.transactionCheckInterval=3000",
		"--set", "producers.timed.delay.after=5s", "--set", "consumers.pop.invisible=5s", "--set", "intensity=0.5",
	},
	// Fault durations are not scaled. Many members would pass queues on while they rejoin, and so get messages twice.
	"failover": {"--set", "scale=0.4", "--set", "length=126s", "--set", "clients=2"},
}

// unsupportedWorkloads need features that the default target lacks. The values are the expected errors.
var unsupportedWorkloads = map[string]string{
	"catchup": "go-single has no slave of broker-a",
}

// TestLibrary runs a shortened version of every built-in workload against the Go cluster. Whatever happens to
// members, groups and brokers, each message must end as the workload says.
func TestLibrary(t *testing.T) {
	t.Parallel()

	if testing.Short() {
		t.Skip("runs every workload for some seconds")
	}

	all := map[string]string{}
	for _, entry := range language.Library() {
		name := strings.TrimSuffix(entry.Name, ".yaml")
		all[name] = name
	}

	delete(all, "chaos")                           // its faults take minutes at any scale; see TestSoakChaos
	harness.RunConcurrently(t, 6, all, libraryRun) // the runs mostly wait
}

func libraryRun(t *testing.T, name string) {
	args := append([]string{"run", name, "--driver", "wire", "--out", "one", "--quiet", "--set", "scale=0.15",
		"--set", "limits.lateness=1m", "--set", "limits.drops=100%"}, libraryOverrides[name]...)
	c := rmqbench(t, args...)
	c.start(t)
	err := c.Wait()

	if why := unsupportedWorkloads[name]; why != "" {
		if code := c.ProcessState.ExitCode(); code != 2 || !strings.Contains(c.stderr.String(), why) {
			t.Errorf("exit code %d: %s", code, c.stderr)
		}
		return
	}

	if code := c.ProcessState.ExitCode(); code != 0 && code != 98 && code != 99 { // times may be over a threshold
		t.Fatalf("%v\n%s", err, c.stderr)
	}

	run := &c.record(t, "one").Run
	checkMessages(t, run)

	for _, th := range run.Thresholds {
		timed := strings.Contains(th.Expression, ".p") || strings.Contains(th.Expression, "rate") ||
			strings.Contains(th.Expression, "catchUp") || strings.Contains(th.Expression, "Rate")
		if !th.Passed && !timed {
			t.Errorf("%s: it was %s", th.Expression, th.Actual)
		}
	}
}

// checkMessages checks what has to hold for every workload.
func checkMessages(t *testing.T, run *results.Run) {
	t.Helper()

	l := run.Ledger
	if run.Verdict.Status == results.Incomplete || l.Acked < 100 ||
		l.Lost+l.Duplicated+l.Corrupt+l.Foreign+l.NotReplayed+l.Visible+l.Early != 0 {
		t.Errorf("verdict %+v, ledger %+v", run.Verdict, l)
	}

	for _, g := range l.Groups {
		if g.Expected <= 0 { // also for SQL filters, which select on properties that the producers set
			t.Errorf("nobody can tell what group %s is to receive", g.Name)
		}
	}

	for _, ev := range run.Events {
		if ev.Failed {
			t.Errorf("%s of %s%s failed: %s", ev.What, ev.Group, ev.Target, ev.Result)
		}
		if r := ev.Rewind; r != nil &&
			(r.Queues != 8 || r.Exact != 8 || r.Expected == 0 || r.Replayed != r.Expected || r.FirstMillis < 0) {
			t.Errorf("rewind of %s: %+v", ev.Group, r)
		}
	}
}
