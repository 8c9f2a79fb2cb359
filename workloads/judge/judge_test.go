package judge

import (
	"math"
	"strings"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads"
)

func TestMetrics(t *testing.T) {
	t.Parallel()
	rec := &results.Record{Dir: t.TempDir(), Run: results.Run{
		Faults: []results.Fault{{Action: "kill", Gap: map[string]int64{"server": 9}}},
		Ledger: results.Ledger{Lost: 3, Dead: 4, Groups: []results.GroupLedger{{Name: "g", Lost: 2}}},
		Phases: []results.Phase{
			{Name: "warm", Warmup: true, EndMillis: 1000, Operations: []results.Operation{{Name: "send", Planned: 50, Count: 50}}},
			{Name: "rush", StartMillis: 1000, EndMillis: 3000, Operations: []results.Operation{
				{Name: "send", Planned: 10, Count: 8, Completed: 6, Errors: map[string]int64{"a": 1, "b": 1}}, {Name: "receive", Planned: 8, Count: 6},
				{Name: "send", Group: "web", Planned: 4, Count: 4}, {Name: "reply", Latency: results.Latency{Failed: 3}}}},
			{Name: "rest", StartMillis: 3000, EndMillis: 9000},
			{Name: "drain", StartMillis: 9000, EndMillis: 19_000}, // the implicit drain
		},
	}}
	c := Of(&workloads.Plan{Phases: []workloads.Phase{{Name: "warm"}, {Name: "rush"}, {Name: "rest", Drain: true}}}, rec)
	for _, tt := range []struct {
		t    workloads.Threshold
		want float64
		ok   bool
	}{
		{workloads.Threshold{Metric: "lost"}, 3, true},
		{workloads.Threshold{Metric: "dead"}, 4, true},
		{workloads.Threshold{Fault: "kill", Metric: "server"}, 9000, true},
		{workloads.Threshold{Fault: "stop", Metric: "server"}, 0, false},
		{workloads.Threshold{Metric: "lost", Group: "g"}, 2, true},
		{workloads.Threshold{Metric: "lost", Group: "other"}, 0, false},
		{workloads.Threshold{Op: "send", Metric: "count"}, 8, true},
		{workloads.Threshold{Op: "send", Metric: "count", Phase: "warm"}, 50, true},
		{workloads.Threshold{Op: "send", Metric: "count", Group: "web"}, 4, true},
		{workloads.Threshold{Op: "send", Metric: "rate"}, 3, true},
		{workloads.Threshold{Op: "send", Metric: "errorRate"}, 0.2, true},
		{workloads.Threshold{Op: "receive", Metric: "errorRate"}, 0.25, true},
		{workloads.Threshold{Op: "reply", Metric: "errorRate"}, 0, false},
		{workloads.Threshold{Op: "send", Metric: "p99"}, 0, false},
		{workloads.Threshold{Op: "reply", Metric: "p50"}, math.Inf(1), true},
		{workloads.Threshold{Metric: "nonsense"}, 0, false},
	} {
		if v, _, ok := c.value(tt.t); ok != tt.ok || ok && v != tt.want {
			t.Errorf("%+v: %v %v, want %v %v", tt.t, v, ok, tt.want, tt.ok)
		}
	}
}

// One failure among millions makes the maximum latency unknown, and its share is shown readably.
func TestFewFailed(t *testing.T) {
	t.Parallel()
	s := Sum{Times: results.NewHistogram(), Failed: 1}
	if err := s.Times.RecordValues(5, 1_999_999); err != nil {
		t.Fatal(err)
	}
	v, ok := s.Value("max")
	if got := s.Format(workloads.Threshold{Unit: "us"}, v); !ok || got.Text != "n/a: <0.01% of the messages had errors" {
		t.Errorf("max is %s", got)
	}
}

// TestBacklog: consumers that kept up meet any rate, and a phase in which the backlog was never worked
// off has no time for it.
func TestBacklog(t *testing.T) {
	t.Parallel()
	slow, never := &results.CatchUp{Millis: 9, Rate: 70}, &results.CatchUp{Millis: -1, Rate: 50}
	for _, tt := range []struct {
		phase      string
		after      *results.CatchUp
		time, rate string
	}{
		{"drain", nil, "4 ms", "no backlog"},
		{"drain", slow, "9 ms", "70.0/s"},
		{"drain", never, "not within the phase", "50.0/s"},
		{"not begun", slow, "no samples", "no samples"},
	} {
		c := Case{Plan: &workloads.Plan{}, Run: &results.Run{Ledger: results.Ledger{Received: 1}, Phases: []results.Phase{{Name: "drain", CatchUp: tt.after, TransitMillis: 4}}}}
		took := c.Threshold(workloads.Threshold{Phase: tt.phase, Metric: "catchUp", Unit: "us"})
		rate := c.Threshold(workloads.Threshold{Phase: tt.phase, Metric: "drainRate", Unit: "/s"})
		if took.Actual != tt.time || rate.Actual != tt.rate {
			t.Errorf("%s after %+v: %q and %q, want %q and %q", tt.phase, tt.after, took.Actual, rate.Actual, tt.time, tt.rate)
		}
	}
}

// TestUnknown: if only the broker knows what a group should receive, the result does not
// claim that nothing was lost.
func TestUnknown(t *testing.T) {
	t.Parallel()
	open, known := results.GroupLedger{Name: "open", Expected: -1}, results.GroupLedger{Name: "known", Expected: 1, Received: 1}
	for _, tt := range []struct {
		group  string
		groups []results.GroupLedger
		passed bool
	}{
		{"", []results.GroupLedger{open, known}, false},
		{"", []results.GroupLedger{open}, false},
		{"", nil, true},
		{"open", []results.GroupLedger{open, known}, false},
		{"known", []results.GroupLedger{open, known}, true},
	} {
		c := Case{Run: &results.Run{Ledger: results.Ledger{Received: 1, Groups: tt.groups}}}
		if got := c.Threshold(workloads.Threshold{Metric: "lost", Group: tt.group, Cmp: "=="}); got.Passed != tt.passed || got.Open == tt.passed {
			t.Errorf("lost of %q with %v: %+v", tt.group, tt.groups, got)
		}
	}
}

// TestUnreached: the result does not claim that messages are not lost which no consumer had
// reached at the end.
func TestUnreached(t *testing.T) {
	t.Parallel()
	c := Case{Run: &results.Run{Ledger: results.Ledger{
		Received: 1, Lost: 1, Left: 5, Groups: []results.GroupLedger{{Name: "g", Left: 2, NotReached: 3}, {Name: "h", Expected: 1, Received: 1, Replayed: 1}},
	}}}
	for _, tt := range []struct {
		threshold workloads.Threshold
		passed    bool
	}{
		{workloads.Threshold{Metric: "lost", Cmp: "<=", Value: 6}, true},
		{workloads.Threshold{Metric: "lost", Cmp: "<=", Value: 5}, false},
		{workloads.Threshold{Metric: "lost", Group: "g", Cmp: "=="}, false},
		{workloads.Threshold{Metric: "lost", Group: "h", Cmp: "=="}, true},
		{workloads.Threshold{Metric: "duplicated", Cmp: "=="}, false},
		{workloads.Threshold{Metric: "notReplayed", Group: "g", Cmp: "=="}, false},
		{workloads.Threshold{Metric: "notReplayed", Group: "h", Cmp: "=="}, true},
	} {
		got := c.Threshold(tt.threshold)
		if got.Passed != tt.passed || got.Open == tt.passed || strings.Contains(got.Actual, "when the run ended") == tt.passed {
			t.Errorf("%+v: %+v", tt.threshold, got)
		}
	}
	if got := c.Threshold(workloads.Threshold{Metric: "lost", Cmp: "=="}); got.Actual != "1" || got.Open {
		t.Errorf("one that failed: %+v", got)
	}
}
