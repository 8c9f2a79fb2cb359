package capacity

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// The backlog is evaluated in the phase that the threshold names, relative to its arrivals.
func TestLagBounded(t *testing.T) {
	t.Parallel()
	rec := &results.Record{}
	for i := range int64(20) {
		p := results.Point{Phase: "rush", EndMillis: 100 * i, SpanMillis: 100, Backlog: 20 * i, Ops: map[string]results.OpPoint{results.OpSend: {Count: 200}}}
		calm := p
		calm.Phase, calm.Backlog = "calm", 500
		rec.Points = append(rec.Points, p, calm)
	}
	for phase, want := range map[string]results.Threshold{
		"rush": {Actual: "+200 messages per second (+10.00% of arrivals)"}, "calm": {Actual: "+0 messages per second (+0.00% of arrivals)", Passed: true},
	} {
		got, short := (&Search{record: &results.Capacity{}}).evaluateLag(rec, threshold{lag: true, Threshold: workloads.Threshold{Phase: phase}})
		if got.ActualCode = nil; got != want || short.Text != "" {
			t.Errorf("%s: %+v, %s; want %+v", phase, got, short, want)
		}
	}
}

// Rejected sends are a miss although no acknowledged message is late or lost, unless a threshold allows them.
func TestRejectedSendsAreAMiss(t *testing.T) {
	t.Parallel()
	plan := &workloads.Plan{
		Producers: []workloads.Producer{{Name: "shop"}, {Name: "desk", Request: true}},
		Phases:    []workloads.Phase{{Name: "rush", Arrivals: []workloads.Arrivals{{Producer: "shop"}, {Producer: "desk"}}}},
	}
	lost := threshold{Threshold: workloads.Threshold{Text: "lost == 0", Metric: "lost", Cmp: "=="}}
	errors := func(group, op string) threshold {
		return threshold{Threshold: workloads.Threshold{Text: "lost == 0", Group: group, Op: op, Metric: "errorRate"}}
	}
	for _, tt := range []struct {
		shop, desk int64 // rejected sends
		slos       []threshold
		want       Outcome
		reason     string
	}{
		{760, 0, []threshold{lost}, Missed, "rush.send.errorRate <= 0.1% (it was 38.0%)"},
		{1, 0, []threshold{lost}, Met, ""},
		{760, 760, []threshold{lost, errors("", results.OpSend)}, Met, ""},
		{0, 760, []threshold{lost, errors("", results.OpReply)}, Met, ""},
		{760, 0, []threshold{lost, errors("", results.OpReply)}, Missed, "rush.shop.send.errorRate <= 0.1% (it was 76.0%)"},
		{760, 0, []threshold{lost, errors("shop", results.OpSend)}, Met, ""},
	} {
		sends := func(group string, planned, rejected int64) results.Operation {
			return results.Operation{Name: results.OpSend, Group: group, Planned: planned, Count: planned - rejected, Errors: map[string]int64{"SYSTEM_BUSY": rejected}}
		}
		rec := &results.Record{Dir: t.TempDir(), Run: results.Run{
			Verdict: results.Verdict{Status: results.Valid}, Thresholds: []results.Threshold{{Expression: lost.Text, Passed: true}},
			Phases: []results.Phase{{Name: "rush", EndMillis: 1000, Operations: []results.Operation{
				sends("", 2000, tt.shop+tt.desk), sends("shop", 1000, tt.shop), sends("desk", 1000, tt.desk)}}},
		}}
		s := &Search{job: &runner.Job{Plan: plan}, thresholds: tt.slos, record: &results.Capacity{Phase: "rush"}}
		if got, reason := s.stepOutcome(rec, new(results.CapacityStep)); got != tt.want || reason.Text != tt.reason {
			t.Errorf("%d and %d refused, %+v: %s, %q; want %s, %q", tt.shop, tt.desk, tt.slos, got, reason, tt.want, tt.reason)
		}
	}
}

// A run that ended because a node died is a miss. One that ended on a full disk is invalid.
func TestIncompleteStep(t *testing.T) {
	t.Parallel()
	s := &Search{job: &runner.Job{Plan: &workloads.Plan{Phases: []workloads.Phase{{Name: "rush"}}}}, record: &results.Capacity{Phase: "rush"}}
	rec := &results.Record{Dir: t.TempDir(), Run: results.Run{Verdict: results.Verdict{Status: results.Incomplete, Reasons: []string{"of this"}}}}
	for action, want := range map[string]Outcome{results.Died: Missed, "kill": Invalid} {
		rec.Run.Faults = []results.Fault{{Action: action}}
		if got, reason := s.stepOutcome(rec, new(results.CapacityStep)); got != want || reason.Text != "the run was aborted: of this" {
			t.Errorf("%s: %s, %q; want %s", action, got, reason, want)
		}
	}
}

// Failed messages count as samples: a longer run would have no p99 either.
func TestFailedAreSamples(t *testing.T) {
	t.Parallel()
	p99 := threshold{Threshold: workloads.Threshold{Text: "send.p99 <= 1ms", Op: results.OpSend, Metric: "p99"}}
	for failed, want := range map[int64]string{60: "", 10: "send.p99 <= 1ms needs 100 samples and had 20"} {
		rec := &results.Record{Dir: t.TempDir(), Run: results.Run{Ledger: results.Ledger{Acked: 1}, Phases: []results.Phase{
			{Name: "calm", Operations: []results.Operation{{Name: results.OpSend, Latency: results.Latency{Failed: failed}}}},
			{Name: "rush", Operations: []results.Operation{{Name: results.OpSend, Latency: results.Latency{Failed: failed}}}},
		}}}
		_, short := (&Search{job: &runner.Job{Plan: &workloads.Plan{}}}).evaluateThreshold(rec, p99)
		if short.Text != want {
			t.Errorf("twice %d failed: %q, want %q", failed, short, want)
		}
	}
}

// At another rate, a phase that ends by count is as long as one with a duration.
func TestStepKeepsTheLengthOfCountedPhases(t *testing.T) {
	t.Parallel()
	const text = `scale: 2
phases: {warm-up: {messages: 100, arrivals: 100/s}, fill: {messages: 50, arrivals: max}, rush: {messages: 500, arrivals: 100/s}}`
	plan, err := workloads.Parse("x.yaml", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	s := &Search{job: &runner.Job{Plan: plan}, baseRate: 100, record: &results.Capacity{Phase: "rush", Peak: 1}}
	step, err := workloads.Parse("x.yaml", []byte(text), s.stepOverrides(Step{Rate: 400, Length: 3}))
	if err != nil {
		t.Fatal(err)
	}
	if warmUp, rush := step.Phases[0], step.Phases[2]; warmUp.Duration != time.Second || rush.Duration != 30*time.Second || rush.Messages != 12000 {
		t.Errorf("warm-up of %s, then %d messages in %s", warmUp.Duration, rush.Messages, rush.Duration)
	}
}
