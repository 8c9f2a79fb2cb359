package gate

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/reporttest"
	"rmqbench/profiles/faults"
	"rmqbench/report/compare"
	"rmqbench/results"
	"rmqbench/results/export"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/judge"
)

const everyFeature = `
name: all
topics: {a: {}, b: {}, c: {}}
producers:
  keyed: {topic: a, ordered: true, keys: uniform}
  delayed: {topic: b, delay: 5s}
  paying: {topic: c, transaction: {commit: 90%, rollback: 10%}}
consumers:
  orders: {topic: a, mode: orderly}
phases:
  rush: {duration: 10s, arrivals: {keyed: 100/s, delayed: 100/s, paying: 100/s}}
`

// runWithEveryMetric returns a run that has measured all rows of the metric table.
func runWithEveryMetric(t *testing.T, profile string, minute int) *results.Record {
	t.Helper()

	rec := reporttest.Short(t, profile, 1, minute)
	r, n := &rec.Run, new(int64(3))
	r.Phases[2].CatchUp = &results.CatchUp{Millis: 1500, Rate: 400}
	r.Replication = []results.Replication{{Samples: 1, P50: n, P99: n, Max: 9, CaughtUp: &results.CaughtUp{Millis: 7}}}
	r.Faults = []results.Fault{{Action: "kill", Gap: map[string]int64{"server": 1, "read": 2, "client": 3, "consume": 4}}}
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

func TestEveryMetricWorksEverywhere(t *testing.T) {
	t.Parallel()

	plan, err := workloads.Parse("all.yaml", []byte(everyFeature), nil)
	if err != nil {
		t.Fatal(err)
	}

	plan.Phases[0].Events = []workloads.Event{{Rewind: &workloads.Rewind{}}, {Fault: &faults.Fault{Action: "kill"}}}
	recs := []*results.Record{runWithEveryMetric(t, "go", 0), runWithEveryMetric(t, "go", 1), runWithEveryMetric(t, "java", 2)}
	var csv, openMetrics strings.Builder
	if err := export.CSV(&csv, recs[:1]); err != nil {
		t.Fatal(err)
	}
	if err := export.OpenMetrics(&openMetrics, recs[:1]); err != nil {
		t.Fatal(err)
	}

	prefixes := map[results.Scope]string{results.OfOperation: "rush.send.", results.OfPhase: "rush.", results.OfFault: "kill."}
	limits := map[string]string{"us": "1h", "/s": "900000/s", "B/s": "900MB/s", "ratio": "100%", "bytes": "900MiB", "": "900000"}
	for _, d := range results.MetricTable {
		name := prefixes[d.Scope] + d.Names()[0]
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(csv.String(), ","+name+",") || !strings.Contains(openMetrics.String(), `name="`+name+`"`) {
				t.Error("an export lacks it")
			}

			g, err := New(recs[:2], results.NewBaseline(recs[:2], name), Options{})
			if err != nil || g.Baseline().Metric(name) == nil || !slices.ContainsFunc(g.metrics, func(m metric) bool {
				return m.Name == name
			}) {
				t.Errorf("the gate does not test it: %v", err)
			}

			c, err := compare.New(recs[1:], compare.Options{Metric: name})
			if err != nil {
				t.Fatal(err)
			}

			all := c.Differences()
			value := all[slices.IndexFunc(all, func(d compare.Difference) bool { return d.Metric.Name == name })].Base
			plan := plan
			if name == results.KindGap {
				plan = &workloads.Plan{Consumers: plan.Consumers, Phases: plan.Phases}
			}

			limit, err := plan.ParseThreshold(name + " <= " + limits[d.Unit])
			if err != nil {
				t.Fatal(err)
			}

			for bound, want := range map[float64]bool{value * 1.001: true, value*0.999 - 1e-9: false} {
				limit.Value = bound
				if got := judge.Of(plan, recs[1]).Threshold(limit); got.Passed != want {
					t.Errorf("compare has %v, but a limit of %v gives %+v", value, bound, got)
				}
			}
		})
	}
}
