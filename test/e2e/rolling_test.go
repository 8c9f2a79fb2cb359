//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// rollingWorkload allows errors and lateness, which a busy machine causes too. Each test says which of them it accepts.
const rollingWorkload = `
producers: {shop: {timeout: 1m}}
consumers: {c: {members: 2}}
phases:
  load: {arrivals: 10/s, sequence: [{after: 1s, rollingRestart: {broker: {%s}}}]}
  drain: {duration: %s}
thresholds: [{threshold: send.errorRate < 100%%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%%}
faultProbes: false
`

func runRollingRestart(t *testing.T, profile, settings, drain string, code int) (run *results.Run, dir string) {
	t.Helper()

	c := rmqbench(t, "run", "rolling.yaml", "--profile", profile, "--driver", "wire", "--out", "one", "--quiet")
	harness.Must(t, os.WriteFile(filepath.Join(c.dir, "rolling.yaml"), fmt.Appendf(nil, rollingWorkload, settings, drain), 0o600))

	c.start(t)
	_ = c.Wait() // the exit code is checked next
	c.wantCleanExit(t, code)
	return &c.record(t, "one").Run, filepath.Join(c.dir, "one")
}

// With two masters, the procedure costs no send, although each master needs its slave for every acknowledgement.
func TestRollingRestartOfTwoMasters(t *testing.T) {
	t.Parallel()

	if testing.Short() {
		t.Skip("waits three times for the clients to refresh their routes")
	}

	run, dir := runRollingRestart(t, "go-2m-2s-sync", "flushDiskType: SYNC_FLUSH", "2m", 0)
	if l := run.Ledger; l.Acked != l.Sent || l.Received != l.Sent {
		t.Errorf("ledger %+v", l)
	}

	var restarted []string
	for _, f := range run.Faults {
		restarted = append(restarted, f.Node)

		conf, err := os.ReadFile(filepath.Join(dir, "nodes", f.Node+".conf"))
		harness.Must(t, err)
		if text := string(conf); !strings.Contains(text, "flushDiskType=SYNC_FLUSH") || strings.Contains(text, "brokerPermission") {
			t.Errorf("%s ends with these settings:\n%s", f.Node, text)
		}
	}

	if want := []string{"broker-a-s", "broker-a", "broker-b-s", "broker-b"}; !slices.Equal(restarted, want) {
		t.Errorf("the run restarted %v, want %v", restarted, want)
	}
}

// A broker refuses a store whose files have another size than its setting.
func TestRollingRestartStopsAtBrokenNode(t *testing.T) {
	t.Parallel()

	run, _ := runRollingRestart(t, "go-2m-2s-async", "mappedFileSizeCommitLog: 8388608", "5s", 99)
	if len(run.Faults) != 1 || !hasReason(run, "broker-a-s did not start") || !hasReason(run, "set mappedFileSizeCommitLog") {
		t.Errorf("faults %+v, verdict %+v", run.Faults, run.Verdict)
	}
}
