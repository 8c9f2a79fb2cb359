package reporttest

import (
	"testing"

	"rmqbench/results"
)

// WithEveryMetric returns a run that has measured all rows of the metric table.
func WithEveryMetric(t *testing.T, profile string, minute int) *results.Record {
	t.Helper()

	rec := Short(t, profile, 1, minute)
	r := &rec.Run
	n := new(int64(3))
	r.Phases[2].CatchUp = &results.CatchUp{Millis: 1500, Rate: 400}
	r.Replication = []results.Replication{{Samples: 1, P50: n, P99: n, Max: 9, CaughtUp: &results.CaughtUp{Millis: 7}}}
	r.Faults = []results.Fault{{Action: "kill", Gap: map[string]int64{"server": 1, "read": 2, "client": 3, "consume": 4}}}
	r.Faults[0].Ranges = map[string]results.OutageRange{
		results.Producers: {Clients: 3, MinMillis: 1, MedianMillis: 2, MaxMillis: 3},
		results.Consumers: {Clients: 3, MinMillis: 2, MedianMillis: 3, MaxMillis: 4},
	}
	r.OutageTotals = map[string]results.OutageTotals{
		results.Producers: {Count: 2, MaxMillis: 5, TotalMillis: 8}, results.Consumers: {},
	}
	r.Unrecovered = []string{"broker-a"}
	r.Events = []results.Event{{What: "rewind", Group: "orders", Failed: true}}
	l := &r.Ledger
	l.OutOfOrder = 1
	l.NotReplayed = 2
	l.Early = 3
	l.Visible = 4
	l.OffsetMismatches = n
	l.OffsetConflicts = n
	l.Disappeared = n
	l.SkippedOffsets = n
	l.BackwardSteps = n
	l.Gaps = n
	return rec
}

// MetricUnits returns the unit of each row of the metric table, by the row's name in a run of WithEveryMetric.
func MetricUnits() (units map[string]string) {
	prefixes := map[results.Scope]string{results.OfOperation: "rush.send.", results.OfPhase: "rush.", results.OfFault: "kill."}
	units = map[string]string{}
	for _, d := range results.MetricTable {
		units[prefixes[d.Scope]+d.Names()[0]] = d.Unit
	}
	return units
}
