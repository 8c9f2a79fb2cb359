package judge

import (
	"testing"

	"rmqbench/results"
	"rmqbench/workloads"
)

// TestUncheckedThresholdDoesNotPass: a count of 0 passes only if there was a message to check.
func TestUncheckedThresholdDoesNotPass(t *testing.T) {
	t.Parallel()
	allRefused := results.Ledger{Sent: 9, Failed: 9, Groups: []results.GroupLedger{{Name: "g"}}}
	oneIdleGroup := results.Ledger{Sent: 9, Acked: 9, Received: 9, Groups: []results.GroupLedger{{Name: "g", Expected: 9, Received: 9}, {Name: "idle"}}}
	for _, c := range []struct {
		ledger results.Ledger
		t      workloads.Threshold
		passes bool
	}{
		{allRefused, workloads.Threshold{Metric: "lost"}, false},
		{allRefused, workloads.Threshold{Metric: "duplicated"}, false},
		{allRefused, workloads.Threshold{Metric: "outOfOrder"}, false},
		{allRefused, workloads.Threshold{Metric: "corrupt"}, false},
		{allRefused, workloads.Threshold{Metric: "catchUp", Phase: "rush"}, false},
		{allRefused, workloads.Threshold{Metric: "unknown"}, true},
		{allRefused, workloads.Threshold{Metric: "received"}, true},
		{oneIdleGroup, workloads.Threshold{Metric: "lost"}, true},
		{oneIdleGroup, workloads.Threshold{Metric: "catchUp", Phase: "rush"}, true},
		{oneIdleGroup, workloads.Threshold{Metric: "duplicated", Group: "g"}, true},
		{oneIdleGroup, workloads.Threshold{Metric: "lost", Group: "idle"}, false},
		{oneIdleGroup, workloads.Threshold{Metric: "early"}, false},
		{oneIdleGroup, workloads.Threshold{Metric: "visible"}, false},
	} {
		c.t.Cmp = "<="
		run := results.Run{Ledger: c.ledger, Phases: []results.Phase{{Name: "rush"}}}
		if got := (&Case{Plan: &workloads.Plan{}, Run: &run}).Threshold(c.t); got.Passed != c.passes {
			t.Errorf("%s of group %q with %d acknowledged: %+v", c.t.Metric, c.t.Group, c.ledger.Acked, got)
		}
	}
}

// Without consumers, only the read-back after a fault shows a loss.
func TestMissingAfterFaultIsLost(t *testing.T) {
	t.Parallel()
	run := results.Run{Ledger: results.Ledger{Sent: 9, Acked: 9, Unchecked: 9}, Faults: []results.Fault{{MissingCount: 3}}}
	got := (&Case{Plan: &workloads.Plan{}, Run: &run}).Threshold(workloads.Threshold{Metric: "lost", Cmp: "==", Default: true})
	if got.Passed || got.Open {
		t.Errorf("%+v", got)
	}
}
