package capacity

import (
	"testing"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// A single consumer group has its utilization computed too.
func TestBusyConsumers(t *testing.T) {
	t.Parallel()
	plan := &workloads.Plan{Consumers: []workloads.Consumer{{Name: "desk", Members: 1, Threads: 4, Processing: workloads.Dist{A: 20_000}}}}
	run := &results.Run{Phases: []results.Phase{{Name: "rush", EndMillis: 1000, Operations: []results.Operation{{Name: results.OpReceive, Count: 400, Rate: 190}}}}}
	var u results.StepUse
	(&Search{job: &runner.Job{Plan: plan}, record: &results.Capacity{Phase: "rush"}}).addConsumerUsage(run, &u)
	if u.Consumer != "desk" || u.ConsumerBusy != 0.95 {
		t.Errorf("four threads had 190 messages of 20 ms in a second: %+v", u)
	}
}

// The loopback limit is compared with sends, where a batch is one.
func TestSendsOfAStep(t *testing.T) {
	t.Parallel()
	run := &results.Run{Phases: []results.Phase{{Name: "rush", EndMillis: 2000, Operations: []results.Operation{{Name: results.OpSend, Count: 3220, Rate: 1610, Sends: 120}}}}}
	var u results.StepUse
	(&Search{job: &runner.Job{Plan: &workloads.Plan{}}, record: &results.Capacity{Phase: "rush"}}).addMessageUsage(run, new(stepMonitor), &u)
	if u.SendsSec != 60 {
		t.Errorf("120 sends in two seconds: %+v", u)
	}
}

// The index has an entry for each key, and the official client adds one to every message.
func TestKeysOfAStep(t *testing.T) {
	t.Parallel()
	plan := &workloads.Plan{Producers: []workloads.Producer{{Batch: 1, Keys: workloads.Keys{Kind: workloads.KeyUniform}}}}
	for driver, want := range map[string]float64{"wire": 1, "client-go": 2} {
		var u results.StepUse
		(&Search{job: &runner.Job{Plan: plan}, record: &results.Capacity{}}).addMessageUsage(&results.Run{Driver: driver}, new(stepMonitor), &u)
		if u.KeysPerRecord != want {
			t.Errorf("%s: %v keys for a message, want %v", driver, u.KeysPerRecord, want)
		}
	}
}
