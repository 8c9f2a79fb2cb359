package capacity

import (
	"math"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// edge is a search whose highest rate of 1,000/s is held, and 1,100/s is bad.
func edge(outcome StepResult, use results.StepUse) *results.Capacity {
	c := &results.Capacity{NodeCores: 8, Brokers: 1, Replicas: 1, Environment: results.Environment{Cores: 8},
		Calibration: &results.Calibration{AppendBytesSec: 500e6, LoopbackPerSec: 400_000}}
	calm := results.StepUse{StoredBytes: 1000, KeysPerRecord: 1, PeakAnonBytes: 64 << 20}
	c.Steps = []results.CapacityStep{
		{Dir: "01", Rate: 1000, Outcome: string(Met), Use: calm},
		{Dir: "02", Rate: 1100, Outcome: string(outcome), Use: use},
		{Dir: "03", Rate: 1000, Achieved: 1000, Outcome: string(Met), Hold: true, Use: calm},
	}

	at := State{Rate: 1000, Held: true, Missed: 1100, End: Found}
	if outcome == Invalid {
		at = State{Rate: 1000, Held: true, Unmeasurable: 1100, End: Unmeasurable}
	}

	setResult(c, at)
	return c
}

func TestExhaustedResource(t *testing.T) {
	t.Parallel()

	stalled, late := 0.8, int64(50_000)
	tests := []struct {
		name    string
		outcome StepResult
		use     results.StepUse
		out     string // first of all, "" for none
		bound   bool   // the result is a lower bound
	}{
		{"nothing", Missed, results.StepUse{BrokerCPU: 1, NodesCPU: 1, GeneratorCPU: 1, IOStall: &stalled}, "", false},
		{"refusals explain the rest", Missed,
			results.StepUse{Planned: 1000, Rejected: map[string]int{"SYSTEM_BUSY": 50}, BrokerCPU: 8, NodesCPU: 8}, Rejections, false},
		{"a refusal in a million is none", Missed,
			results.StepUse{Planned: 1e6, Rejected: map[string]int{"SYSTEM_BUSY": 1}}, "", false},
		{"bytes to the disk", Missed, results.StepUse{WriteBytesSec: 480e6}, Disk, false},
		{"waits for the disk", Missed, results.StepUse{WriteBytesSec: 1e6, SyncFlush: true, IOStall: &stalled}, Disk, false},
		{"page cache", Missed, results.StepUse{ReadBytesSec: 50e6, DeliveredSec: 100_000, BodyBytes: 1000}, PageCache, false},
		{"broker alone", Missed, results.StepUse{BrokerCPU: 7.5, NodesCPU: 7.5}, BrokerCPU, false},
		{"machine", Missed, results.StepUse{BrokerCPU: 4, NodesCPU: 4, GeneratorCPU: 3.5}, MachineCPU, true},
		{"pods with cores to spare", Missed, results.StepUse{GeneratorCPU: 20, GeneratorCores: 64}, "", false},
		{"busy pods", Missed, results.StepUse{GeneratorCPU: 60, GeneratorCores: 64}, MachineCPU, true},
		{"loopback", Missed, results.StepUse{SendsSec: 390_000}, Loopback, true},
		{"generator", Invalid, results.StepUse{Lateness: &late, Late: true, GeneratorCPU: 1}, GeneratorLimit, true},
		{"a clock that was stepped", Invalid, results.StepUse{GeneratorCPU: 1}, "", true},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			c := edge(tt.outcome, tt.use)
			got := ""
			if c.Resources[0].Exhausted {
				got = c.Resources[0].Name
			}
			if got != tt.out || c.Result.LowerBound != tt.bound {
				t.Errorf("%q ran out, lower bound %v; wanted %q, %v\n%+v", got, c.Result.LowerBound, tt.out, tt.bound, c.Resources)
			}
		})
	}
}

// A container may use fewer cores than its machine has.
func TestContainerCPUExhausted(t *testing.T) {
	t.Parallel()

	c := edge(Missed, results.StepUse{BrokerCPU: 1, NodesCPU: 1, GeneratorCPU: 0.9, MachineCPU: 0.25})
	if r := resourcesOf(c)[0]; r.Exhausted {
		t.Errorf("a quarter of eight cores is busy: %+v", r)
	}

	c.Environment.CPULimit = 2
	if r := resourcesOf(c)[0]; r.Name != MachineCPU || !r.Exhausted || r.Limit != 2 {
		t.Errorf("1.9 cores are busy of 2 that the container has: %+v", r)
	}
}

// If the highest rate allowed meets the thresholds, no resource is used up.
func TestNothingExhausted(t *testing.T) {
	t.Parallel()

	c := &results.Capacity{NodeCores: 2, Environment: results.Environment{Cores: 2},
		Steps: []results.CapacityStep{{Rate: 500, Outcome: string(Met), Use: results.StepUse{NodesCPU: 2}}}}
	setResult(c, State{Rate: 500, Held: true, End: MaxReached})
	if c.Resources[0].Exhausted || !c.Result.LowerBound {
		t.Errorf("resources %+v, result %+v", c.Resources, c.Result)
	}
	if resourcesOf(&results.Capacity{}) != nil {
		t.Error("a search without steps has resources")
	}
}

func TestPlanFor(t *testing.T) {
	t.Parallel()

	c := edge(Missed, results.StepUse{})
	c.Replicas = 3
	c.Drain = &results.CapacityDrain{Rate: 6000, PerMessage: 2, Backlog: 10_000, Done: true}
	c.Inputs = results.CapacityInputs{Target: 5000, Headroom: 0.5, Retention: 100, Backlog: 60_000, Outage: 60}
	got := planFor(c)

	want := results.CapacityPlan{
		Target: 5000, PerBroker: 1000, Needed: 10, Brokers: 11, MinBrokers: 11, MaxBrokers: 11, Nodes: 33, // 5,000 ÷ (1,000 × 50 %)
		StoredBytes: 1040, DiskUsable: diskUsable, DiskBytes: 500 * 1040 * 100 / diskUsable,
		DiskTotal: 500 * 1040 * 100 / diskUsable * 33, AnonBytes: 64 << 20, CacheBytes: 500 * 1040 * 60,
		DrainRate: 30_000, BacklogIdle: 2, BacklogBusy: 60_000. / 25_000, OutageBacklog: 300_000, OutageBusy: 12,
	}
	if *got != want {
		t.Errorf("got  %+v\nwant %+v", *got, want)
	}

	c.Drain.Rate = 100 // 500/s on ten brokers
	if p := planFor(c); p.OutageBusy != -1 || p.BacklogIdle != 120 {
		t.Errorf("a drain that is slower than arrivals: %+v", p)
	}

	c.Inputs = results.CapacityInputs{}
	if p := planFor(c); p.Target != 1000 || p.Needed != 1 || p.Brokers != 2 {
		t.Errorf("without a target: %+v", p)
	}

	c.Inputs.Target = 1e-7 // rounds to zero brokers
	if p := planFor(c); p.Needed != 1 || math.IsInf(p.DiskBytes, 0) {
		t.Errorf("one message in four months: %+v", p)
	}

	c.Result.Rate = 0
	if planFor(c) != nil {
		t.Error("there is a plan without a rate")
	}
}

// A plan is made with the throughput, and is an upper bound unless the target's limit was found.
func TestPlanClaimsNoMoreThanWasMeasured(t *testing.T) {
	t.Parallel()

	for name, tt := range map[string]struct {
		change     func(c *results.Capacity, at *State)
		needed     int
		upperBound bool
	}{
		"the target's limit":                     {func(*results.Capacity, *State) {}, 10, false},
		"half of the sends were allowed to fail": {func(c *results.Capacity, _ *State) { c.Steps[2].Achieved = 500 }, 20, false},
		"busy consumers": {func(c *results.Capacity, _ *State) {
			c.Steps[1].Findings = []results.Finding{{Cause: results.CauseConsumerThreads}}
		}, 10, true},
		"one slow member": {func(c *results.Capacity, _ *State) { c.Steps[1].OnlyConsumers = true }, 10, true},
		"consumers wait for the broker": {func(c *results.Capacity, _ *State) {
			c.Steps[1].OnlyConsumers = true
			c.Steps[1].Use.BrokerCPU = 8
		}, 10, false},
		"interrupted": {func(c *results.Capacity, at *State) {
			c.Result.End = "interrupted"
			at.End = Running
		}, 10, true},
	} {
		c := edge(Missed, results.StepUse{})
		at := State{Rate: 1000, Held: true, Missed: 1100, End: Found}
		c.Inputs.Target = 10_000
		tt.change(c, &at)
		setResult(c, at)
		if p := planFor(c); p.Needed != tt.needed || p.UpperBound != tt.upperBound {
			t.Errorf("%s: %d brokers, upper bound %v; want %d, %v", name, p.Needed, p.UpperBound, tt.needed, tt.upperBound)
		}
	}
}

// The loopback limit is compared with sends, where a batch is one.
func TestSendsOfAStep(t *testing.T) {
	t.Parallel()

	run := &results.Run{
		Phases: []results.Phase{
			{Name: "rush", EndMillis: 2000, Operations: []results.Operation{{Name: results.OpSend, Count: 3220, Rate: 1610, Sends: 120}}},
		},
	}

	var u results.StepUse
	(&Search{job: &runner.Job{Plan: &workloads.Plan{}}, record: &results.Capacity{Phase: "rush"}}).addMessageUsage(run,
		new(stepMonitor), &u)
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
		(&Search{job: &runner.Job{Plan: plan}, record: &results.Capacity{}}).addMessageUsage(&results.Run{Driver: driver},
			new(stepMonitor), &u)
		if u.KeysPerRecord != want {
			t.Errorf("%s: %v keys for a message, want %v", driver, u.KeysPerRecord, want)
		}
	}
}

func TestTimeoutOfTheLastSendDoesNotHideRejections(t *testing.T) {
	t.Parallel()

	for last, want := range map[*results.Latency]bool{{Failed: 1}: true, {Count: 1}: false} {
		c := &results.Capacity{Steps: []results.CapacityStep{
			{Rate: 100, Outcome: string(Missed), Latency: results.Latency{Failed: 100},
				Use: results.StepUse{Planned: 100, Rejected: map[string]int{"FLUSH_SLAVE_TIMEOUT": 79}}},
			{Rate: 1, Outcome: string(Missed), Latency: *last, Use: results.StepUse{Planned: 1}},
		}}

		setResult(c, State{Missed: 1})
		if r := c.Resources[0]; (r.Exhausted && r.About == "FLUSH_SLAVE_TIMEOUT") != want {
			t.Errorf("after %+v: %+v", last, r)
		}
	}
}
