package capacity

import (
	"fmt"
	"math"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads"
)

// A broadcasting group never stops, so its deliveries are not part of the backlog. Those of a group with an
// unknown total are.
func TestDrainedWithoutBroadcast(t *testing.T) {
	t.Parallel()

	plan := &workloads.Plan{Consumers: []workloads.Consumer{{Name: "billing"}, {Name: "audit"}, {Name: "caches", Broadcast: true}}}
	rec := &results.Record{
		Run: results.Run{Phases: []results.Phase{{Name: "drain"}}, Ledger: results.Ledger{
			Acked: 1000, Groups: []results.GroupLedger{{Name: "billing", Expected: 1000},
				{Name: "audit", Expected: -1, Received: 500}, {Name: "caches", Expected: 3000}}}},
		Points: []results.Point{{Phase: "drain", SpanMillis: 100, Ops: map[string]results.OpPoint{results.OpReceive: {Count: 1000}}}},
	}
	if d := drainOf(rec, plan); d == nil || d.PerMessage != 1.5 || d.Rate != 10_000 {
		t.Errorf("a group was away and another broadcasts: %+v", d)
	}
}

// A backlog lasts as long as the slower group needs, not as long as all of them together.
func TestDrainedBySlowerGroup(t *testing.T) {
	t.Parallel()

	const backlog = 20_000 // of each group
	plan := &workloads.Plan{Consumers: []workloads.Consumer{{Name: "billing"}, {Name: "audit"}}}
	for slower, faster := range map[int64]int64{6000: 10_000, 2500: 10_000, 800: 500_000} { // messages per second
		rec := &results.Record{Run: results.Run{Phases: []results.Phase{{Name: "drain"}}, Ledger: results.Ledger{
			Acked: backlog, Groups: []results.GroupLedger{{Name: "billing", Expected: backlog}, {Name: "audit", Expected: backlog}}}}}
		for left := [2]int64{backlog, backlog}; left[0]+left[1] > 0; {
			a := min(left[0], slower/10)
			b := min(left[1], faster/10)
			left = [2]int64{left[0] - a, left[1] - b}
			rec.Points = append(rec.Points,
				results.Point{Phase: "drain", SpanMillis: 100, Ops: map[string]results.OpPoint{results.OpReceive: {Count: a + b}}})
		}

		d := drainOf(rec, plan)
		if d == nil || math.Abs(d.Rate/d.PerMessage/float64(slower)-1) > 0.05 {
			t.Errorf("one group takes %d a second and the other %d: %+v", slower, faster, d)
		}

		rec.Run.Verdict.Status = results.Incomplete
		if d := drainOf(rec, plan); d != nil {
			t.Errorf("it broke off, maybe before the consumers were back: %+v", d)
		}
	}
}

// The search found 1,000/s, and the plan is for 76,000/s.
func TestPlanOfNoisySearch(t *testing.T) {
	t.Parallel()

	for name, tt := range map[string]struct {
		steps map[float64]StepResult
		end   End
		want  string
	}{
		"quiet":         {nil, Found, "74 to 77"},
		"some noise":    {map[float64]StepResult{800: Missed, 1520: Met}, Found, "51 to 96"},
		"one outlier":   {map[float64]StepResult{100: Missed}, Found, "74 to 77"},
		"two outliers":  {map[float64]StepResult{100: Missed, 4000: Met}, Found, "plan.noisy"},
		"wide range":    {map[float64]StepResult{600: Missed, 1520: Met}, Found, "plan.noisy"},
		"late above it": {nil, Unmeasurable, "plan.unmeasurable"},
	} {
		c := &results.Capacity{Inputs: results.CapacityInputs{Target: 76_000},
			Result: results.CapacityResult{End: string(tt.end), Rate: 1000, Throughput: 1000, Missed: 1050}}
		for rate, outcome := range tt.steps {
			c.Steps = append(c.Steps, results.CapacityStep{Rate: rate, Outcome: string(outcome)})
		}

		err := (&Search{record: c, dir: t.TempDir()}).savePlan()
		got := c.NoPlan.Code
		if c.Plan != nil {
			got += fmt.Sprintf("%d to %d", c.Plan.MinBrokers, c.Plan.MaxBrokers)
		}
		if got != tt.want || err != nil {
			t.Errorf("%s: %s, %v; want %s", name, got, err, tt.want)
		}
	}
}
