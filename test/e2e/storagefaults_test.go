//go:build e2e || java || soak

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// storageFaultWorkload has no consumers, so that its drain ends with the fault even if messages are lost.
const storageFaultWorkload = `
phases:
  before: {messages: 20, duration: 5m, arrivals: {closedLoop: 1}}
  fault: {duration: 1s, arrivals: 0/s, events: [{at: 600ms, fault: %s}]}
  drain: {duration: 5m}
producers: {shop: {timeout: 1m}}
consumers: {}
thresholds: [{threshold: send.errorRate < 100%%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%%}
broker: {flushDiskType: %s, flushIntervalCommitLog: 600000}
`

func runStorageFault(t *testing.T, profile, fault, flushDiskType string, args ...string) *results.Run {
	t.Helper()

	c := rmqbench(t,
		append([]string{"run", "fault.yaml", "--profile", profile, "--driver", "wire", "--out", "one", "--quiet"}, args...)...)
	if err := os.WriteFile(filepath.Join(c.dir, "fault.yaml"),
		fmt.Appendf(nil, storageFaultWorkload, fault, flushDiskType), 0o600); err != nil {
		t.Fatal(err)
	}

	c.start(t)
	_ = c.Wait() // the exit code depends on what the fault has destroyed
	run := &c.record(t, "one").Run
	if len(run.Faults) != 1 || run.Events[0].Failed || run.Ledger.Acked == 0 {
		t.Fatalf("faults %+v, events %+v, ledger %+v", run.Faults, run.Events, run.Ledger)
	}

	code := 0
	isPermitted := strings.Contains(fault, "power-cut") && flushDiskType == "ASYNC_FLUSH"
	if (run.Faults[0].MissingCount.IsPositive() && !isPermitted) || hasReason(run, "did not recover") {
		code = 99
	}

	c.wantCleanExit(t, code)
	return run
}

func hasReason(run *results.Run, text string) bool {
	return slices.ContainsFunc(results.Texts(run.Verdict.Reasons), func(reason string) bool {
		return strings.Contains(reason, text)
	})
}

// TestPowerCut loses acknowledged messages unless the broker has synced them.
func TestPowerCut(t *testing.T) {
	t.Parallel()

	p, _ := profiles.Load("go-single")
	if why := p.Unsupported("power-cut"); !why.IsZero() {
		t.Skip(why)
	}

	for flushDiskType, loses := range map[string]bool{"SYNC_FLUSH": false, "ASYNC_FLUSH": true} {
		t.Run(flushDiskType, func(t *testing.T) {
			t.Parallel()

			harness.Attempt(t, func() error {
				run := runStorageFault(t, "go-single", "{power-cut: all brokers}", flushDiskType)
				f := run.Faults[0]
				missing := f.MissingCount.IsPositive()
				if !f.MissingCount.IsKnown() || (missing && !loses) ||
					hasReason(run, "missing after power-cut") != missing || !hasReason(run, "loop device") {
					t.Fatalf("%+v; %q", f, run.Verdict.Reasons)
				}
				isPrice := func(reason i18n.Message) bool { return reason.Code == results.CodePermittedLoss }
				if slices.ContainsFunc(run.Verdict.Reasons, isPrice) != missing {
					t.Fatalf("%+v; %q", f, run.Verdict.Reasons)
				}
				if loses && !missing { // the kernel may write back at any time, as when other processes dirty many pages
					return fmt.Errorf("no message is missing: %+v", f)
				}

				return nil
			})
		})
	}
}

// TestNodeDoesNotRecover checks that the run fails, and names the damage and the cause.
func TestNodeDoesNotRecover(t *testing.T) {
	t.Parallel()
	// A broker repairs its log, and either copy of a table, but not both.
	run := runStorageFault(t, "go-2m-2s-async",
		`{corrupt: slave of broker-a, damage: truncate, files: "store/config/topics.json*"}`, "ASYNC_FLUSH")
	if !hasReason(run, "did not recover") || !hasReason(run, "refbroker: start broker") ||
		!strings.HasPrefix(run.Faults[0].Notes[0].Text, "truncated store/config/topics.json") {
		t.Errorf("%q; %q", run.Verdict.Reasons, run.Faults[0].Notes)
	}
}
