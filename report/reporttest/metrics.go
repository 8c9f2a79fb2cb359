package reporttest

import (
	"maps"
	"slices"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// WithEveryMetric returns a run that has measured all rows of the metric table.
func WithEveryMetric(t *testing.T, profile string, minute int) *results.Record {
	t.Helper()

	rec := Short(t, profile, 1, minute)
	r := &rec.Run
	n := new(int64(3))
	r.Phases[2].CatchUp = &results.CatchUp{Millis: 1500, Rate: 400}
	r.Phases[2].Groups = []results.GroupProgress{{
		Name:     "shipping",
		Watched:  true,
		MaxLag:   n,
		Trend:    &results.Trend{Millis: 1000, Inflow: 500, Rate: 400, Growth: &results.Growth{Rate: 100, AtLeast: 90}},
		Failures: results.Failures{Retries: n, DeadLetters: n, OwnDeadLetters: n},
		Members:  &results.MemberRange{Min: 2, Max: 3},
		Offsets:  &results.OffsetReads{Queues: 8, PollMillis: 200},
	}}
	r.Phases[2].Groups[0].Trend.MaxWaitMillis = n
	r.Watched = []results.WatchedGroup{{Name: "shipping", Failures: r.Phases[2].Groups[0].Failures, Unfinished: new(int64)}}
	r.Replication = []results.Replication{{Samples: 1, P50: n, P99: n, Max: 9, CaughtUp: &results.CaughtUp{Millis: 7}}}
	r.Faults = []results.Fault{{Action: "kill", Gap: map[string]int64{"server": 1, "read": 2, "client": 3, "consume": 4}}}
	r.Faults[0].Ranges = map[string]results.OutageRange{
		results.Producers: {Paths: 3, MinMillis: 1, MedianMillis: 2, MaxMillis: 3},
		results.Consumers: {Paths: 3, MinMillis: 2, MedianMillis: 3, MaxMillis: 4},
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
	l.OffsetMismatches = results.Counted(*n)
	l.OffsetConflicts = results.Counted(*n)
	l.Disappeared = results.Counted(*n)
	l.SkippedOffsets = results.Counted(*n)
	l.BackwardSteps = results.Counted(*n)
	l.Gaps = results.Counted(*n)
	l.OverRetried = results.Counted(*n)
	matches := &results.Matches{Requests: 9, NoResult: 2, SeveralResults: 1}
	l.Groups = append(l.Groups, results.GroupLedger{Name: "results", Matches: matches})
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

// FailDefaultChecks gives a run a refuted and an unknown default check on each metric, and the reasons that go with them.
func FailDefaultChecks(run *results.Run) {
	for _, name := range slices.Sorted(maps.Keys(MetricUnits())) {
		run.Thresholds = append(run.Thresholds,
			results.Threshold{Expression: name + " == 0", Default: true, Actual: i18n.Plain("3")},
			results.Threshold{Expression: name + " < 1", Default: true, Actual: i18n.Plain("0"), Open: true})
	}
	run.Verdict.Reasons = append(run.Verdict.Reasons, run.Ledger.FailedChecks()...)
}
