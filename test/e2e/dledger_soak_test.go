//go:build soak && java

package e2e

import (
	"testing"

	"rmqbench/results"
)

// TestSoakDLedgerFailover kills the master of a DLedger group under load. Another replica takes over, and nothing is lost.
func TestSoakDLedgerFailover(t *testing.T) {
	for _, version := range []string{"4.9.7", "5.3.3"} {
		c := rmqbench(t, smoke("--driver", "wire", "--out", "one", "--profile", "java-dledger", "--set", "java.version="+version,
			"--set", "java.heap=512m", "--set", "java.warmUp=false", "--set", "phases.ramp.arrivals=50/s",
			"--set", "phases.rush={duration: 60s, arrivals: 50/s, events: [{at: 10s, fault: {kill: master of broker-a, for: 20s}}]}")...)
		c.run(t, 0)
		run := c.record(t, "one").Run
		if len(run.Faults) != 1 || run.Faults[0].Gap[results.GapServer] == 0 || len(run.Faults[0].Open) > 0 || run.Ledger.Lost != 0 {
			t.Fatalf("%s: faults %+v, ledger %+v", version, run.Faults, run.Ledger)
		}

		t.Logf("%s: gaps in ms %v", version, run.Faults[0].Gap)
	}
}
