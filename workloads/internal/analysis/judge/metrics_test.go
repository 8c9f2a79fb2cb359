package judge_test

import (
	"slices"
	"testing"

	"rmqbench/profiles/faults"
	"rmqbench/report/compare"
	"rmqbench/report/reporttest"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/language"
)

func TestMain(m *testing.M) { reporttest.Main(m) }

const everyFeature = `
name: all
topics: {a: {}, b: {}, c: {}}
producers:
  keyed: {topic: a, ordered: true, keys: uniform}
  delayed: {topic: b, delay: 5s}
  paying: {topic: c, transaction: {commit: 90%, rollback: 10%}}
consumers:
  orders: {topic: a, mode: orderly, fail: {share: 1%}}
watch:
  shipping: {topic: a}
phases:
  rush: {duration: 10s, arrivals: {keyed: 100/s, delayed: 100/s, paying: 100/s}}
`

// A threshold can be set on every metric, and is judged by the value that a comparison shows.
func TestEveryMetricHasThresholds(t *testing.T) {
	t.Parallel()

	plan, err := language.Parse("all.yaml", []byte(everyFeature), nil)
	if err != nil {
		t.Fatal(err)
	}

	plan.Phases[0].Events = []workloads.Event{{Rewind: &workloads.Rewind{}}, {Fault: &faults.Fault{Action: "kill"}}}
	recs := []*results.Record{reporttest.WithEveryMetric(t, "go", 1), reporttest.WithEveryMetric(t, "java", 2)}
	limits := map[string]string{"us": "1h", "/s": "900000/s", "B/s": "900MB/s", "ratio": "100%", "bytes": "900MiB", "": "900000"}

	for name, unit := range reporttest.MetricUnits() {
		t.Run(name, func(t *testing.T) {
			c, err := compare.New(recs, compare.Options{Metric: name})
			if err != nil {
				t.Fatal(err)
			}

			all := c.Differences()
			value := all[slices.IndexFunc(all, func(d compare.Difference) bool { return d.Metric.Name == name })].Base
			plan := plan
			if name == results.KindGap {
				plan = &workloads.Plan{Consumers: plan.Consumers, Phases: plan.Phases}
			}
			if slices.Contains(results.ResultCounts, name) {
				plan = &workloads.Plan{Producers: plan.Producers, Consumers: []workloads.Consumer{{Match: &workloads.Match{}}}}
			}

			limit, err := language.ParseThreshold(plan, name+" <= "+limits[unit])
			if err != nil {
				t.Fatal(err)
			}

			for bound, want := range map[float64]bool{value * 1.001: true, value*0.999 - 1e-9: false} {
				limit.Value = bound
				if got := judge.Of(plan, recs[0]).Threshold(limit); got.Passed != want {
					t.Errorf("compare has %v, but a limit of %v gives %+v", value, bound, got)
				}
			}
		})
	}
}
