package test

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/results"
)

// runPowerCutWorkload runs a short power-cut.yaml, and checks the exit code, which its thresholds decide.
func runPowerCutWorkload(t *testing.T, code int, sets ...string) *results.Run {
	t.Helper()
	args := []string{"run", "power-cut", "--driver", "wire", "--out", "one", "--quiet"}
	for _, set := range append(sets, "phases.before.duration=1s", "recovery=3s", "phases.after.duration=1s", "phases.drain.duration=10s",
		"limits.lateness=1m", "limits.drops=100%") {
		args = append(args, "--set", set)
	}
	c := rmqbench(t, args...)
	c.run(t, code)
	run := &c.record(t, "one").Run
	if len(run.Faults) != 1 || run.Ledger.Acked == 0 {
		t.Fatalf("faults %+v, ledger %+v", run.Faults, run.Ledger)
	}
	return run
}

func hasReason(run *results.Run, text string) bool {
	return slices.ContainsFunc(run.Verdict.Reasons, func(reason string) bool { return strings.Contains(reason, text) })
}

// TestPowerCut loses acknowledged messages unless the broker has synced them.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	p, _ := profiles.Load("go-single")
	if why := p.Unsupported("power-cut"); !why.IsZero() {
		t.Skip(why)
	}
	t.Run("synced", func(t *testing.T) {
		t.Parallel()
		if run := runPowerCutWorkload(t, 0, "durability=fsync"); run.Faults[0].MissingCount > 0 || !hasReason(run, "loop device") {
			t.Errorf("%+v; %q", run.Faults, run.Verdict.Reasons)
		}
	})
	t.Run("unsynced", func(t *testing.T) {
		t.Parallel()
		run := runPowerCutWorkload(t, 99, "broker.flushIntervalCommitLog=600000")
		if run.Faults[0].MissingCount == 0 || !hasReason(run, "missing after power-cut all brokers") {
			t.Errorf("%+v; %q", run.Faults, run.Verdict.Reasons)
		}
	})
}

// TestNodeDoesNotRecover is a finding of a valid run, with the damage and the cause.
func TestNodeDoesNotRecover(t *testing.T) {
	t.Parallel()
	run := runPowerCutWorkload(t, 99, "phases.fault.events.0.fault={corrupt: broker-a, files: store/config/topics.json*, damage: truncate}")
	if run.Verdict.Status != results.Valid || !hasReason(run, "did not recover") || !hasReason(run, "topics.json") ||
		!strings.HasPrefix(run.Faults[0].Notes[0], "truncated store/config/topics.json") {
		t.Errorf("%+v; %q", run.Verdict, run.Faults[0].Notes)
	}
}
