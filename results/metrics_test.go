package results

import (
	"math"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMetrics(t *testing.T) {
	t.Parallel()
	us := func(v int64) *int64 { return &v }
	rec := &Record{Run: Run{
		Phases: []Phase{
			{Name: "warm-up", Warmup: true, Operations: []Operation{
				{Name: OpSend, Planned: 9, Count: 3, Errors: map[string]int64{"SYSTEM_BUSY": 4, "timeout": 2},
					Latency: Latency{Count: 3, P50: us(9)}},
			}},
			{Name: "rush", EndMillis: 10_000, Operations: []Operation{
				{Name: OpSend, Planned: 200, Count: 190, Rate: 19, Completed: 190, CompletedBytes: 19_000,
					Errors: map[string]int64{"timeout": 3, "connection lost": 2, "SYSTEM_BUSY": 1, "dropped": 4}, Latency: Latency{
						Count: 190, P50: us(300), P99: us(900), Max: 950, Mean: 400,
					}},
				{Name: OpReceive, Planned: 190, Count: 180, Rate: 18},
				{Name: OpReceive, Group: "readers", Planned: 190, Count: 171, Rate: 17.1},
				{Name: OpReceive, Group: "told by the broker", Count: 9},
				{Name: OpDelivery, Planned: 20, Count: 15, Rate: 1.5},
			}, CatchUp: &CatchUp{Millis: 1500, Rate: 400}},
		},
		Ledger: Ledger{Sent: 205, Acked: 193, Failed: 5, Unknown: 7, Received: 180, Lost: 2},
		Faults: []Fault{
			{Action: "kill", Gap: map[string]int64{GapServer: 60, GapClient: 90}}, {Action: "kill",
				Gap: map[string]int64{GapServer: 80, GapClient: 70}, Open: []string{GapClient}},
		},
		Replication: []Replication{
			{Broker: "a", Samples: 200, P50: us(0), P99: us(70), Max: 900, CaughtUp: &CaughtUp{1 << 30, 2000}}, {Broker: "b",
				Samples: 60, P50: us(3), Max: 80},
		},
		Nodes: []Node{{Name: "a", CPUSeconds: 90, PeakAnonBytes: 7}, {Name: "b", CPUSeconds: 0.5, PeakAnonBytes: 5}},
	}, Points: []Point{
		{EndMillis: 1000, SpanMillis: 1000, Phase: "warm-up", Lag: map[string]int64{"readers": 99},
			Nodes: map[string]NodePoint{"a": {CPU: 80}}},
		{EndMillis: 2000, SpanMillis: 1000, Phase: "rush", Lag: map[string]int64{"readers": 12},
			Nodes: map[string]NodePoint{"a": {CPU: 0.1}, "b": {CPU: 0.05}}},
		{EndMillis: 3000, SpanMillis: 1000, Phase: "rush", Ops: map[string]OpPoint{OpSend: {Count: 190}},
			Lag: map[string]int64{"readers": -1}, Nodes: map[string]NodePoint{"b": {CPU: 0.05}}},
		// Node a has no earlier sample.
		{EndMillis: 4000, SpanMillis: 1000, Phase: "rush",
			Nodes: map[string]NodePoint{"a": {CPU: 0.35}, "b": {CPU: 0.05}, "generator": {CPU: 9}}},
	}}

	got := map[string]float64{}
	for _, m := range rec.Metrics() {
		if _, twice := got[m.Name]; twice {
			t.Errorf("%s is there twice", m.Name)
		}
		got[m.Name] = m.Value
	}
	want := map[string]float64{
		"rush.send.mean": 400, "rush.send.byteRate": 1900, "rush.told by the broker.receive.byteRate": 0,
		"rush.send.p50": 300, "rush.send.p99": 900, "rush.send.max": 950, "rush.send.rate": 19, "rush.send.errorRate": 0.05,
		"rush.readers.receive.rate": 17.1, "rush.readers.receive.errorRate": 0.1, "rush.receive.rate": 18,
		"rush.receive.errorRate": 0.1,
		"rush.delivery.rate":     1.5, "rush.delivery.errorRate": 0.25, "rush.told by the broker.receive.rate": 0,
		"rush.catchUp": 1.5e6, "rush.drainRate": 400,
		"rush.send.offeredRate": 20, "rush.receive.offeredRate": 19, "rush.readers.receive.offeredRate": 19,
		"rush.delivery.offeredRate": 2,
		"lost":                      2, "duplicated": 0, "corrupt": 0, "failed": 5, "unknown": 7, "acked": 193,
		"sent": 205, "received": 180, "resent": 0, "copies": 0, "retried": 0, "replayed": 0, "redelivered": 0, "dead": 0, "foreign": 0,
		"misrouted": 0,
		"early":     0, "rolledBack": 0, "unknownReceived": 0, "failedReceived": 0, "rush.send.count": 190, "rush.receive.count": 180,
		"rush.readers.receive.count": 171, "rush.told by the broker.receive.count": 9, "rush.delivery.count": 15,
		"kill.server": 70_000, "kill.client": math.Inf(1), "nodes.cpuPerMessage": 5000, "nodes.peakAnonBytes": 12, "lag.max": 12,
		"replication.p50": 3, "replication.p99": 70, "replication.max": 900, "replication.catchUp": 2e6,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// A run that could not detect a loss has no metric "lost".
func TestLossThatNobodyCouldSee(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		ledger Ledger
		known  bool
	}{
		"no consumers":               {Ledger{Sent: 9, Acked: 9, Unchecked: 9}, false},
		"no consumers, read back":    {Ledger{Sent: 9, Acked: 9}, true},
		"all received":               {Ledger{Sent: 9, Acked: 9, Received: 9, Groups: []GroupLedger{{Expected: 9}}}, true},
		"not all consumed":           {Ledger{Sent: 9, Acked: 9, Received: 5, Left: 4}, false},
		"some of the others missing": {Ledger{Sent: 9, Acked: 9, Received: 5, Left: 3, Lost: 1}, true},
		"only the broker knows":      {Ledger{Sent: 9, Acked: 9, Received: 5, Groups: []GroupLedger{{Expected: -1}}}, false},
		"one group is known": {Ledger{Sent: 9, Acked: 9, Received: 14, Groups: []GroupLedger{{Expected: -1}, {Expected: 9}}},
			false},
		"some without a subscriber": {Ledger{Sent: 9, Acked: 9, Received: 5, Unchecked: 4, Groups: []GroupLedger{{Expected: 5}}},
			false},
	} {
		rec := &Record{Run: Run{Ledger: c.ledger}}
		if got := slices.ContainsFunc(rec.Metrics(), func(m Metric) bool { return m.Name == "lost" }); got != c.known {
			t.Errorf("%s: lost is a metric: %v", name, got)
		}
	}
}
