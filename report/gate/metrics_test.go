package gate

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/report/reporttest"
	"rmqbench/results"
	"rmqbench/results/export"
)

func TestEveryMetricIsExportedAndGated(t *testing.T) {
	t.Parallel()

	recs := []*results.Record{reporttest.WithEveryMetric(t, "go", 0), reporttest.WithEveryMetric(t, "go", 1)}
	var csv, openMetrics strings.Builder
	if err := export.CSV(&csv, recs[:1]); err != nil {
		t.Fatal(err)
	}
	if err := export.OpenMetrics(&openMetrics, recs[:1]); err != nil {
		t.Fatal(err)
	}

	for name := range reporttest.MetricUnits() {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(csv.String(), ","+name+",") || !strings.Contains(openMetrics.String(), `name="`+name+`"`) {
				t.Error("an export lacks it")
			}

			g, err := New(recs, results.NewBaseline(recs, name), Options{})
			if err != nil || g.Baseline().Metric(name) == nil || !slices.ContainsFunc(g.metrics, func(m metric) bool {
				return m.Name == name
			}) {
				t.Errorf("the gate does not test it: %v", err)
			}
		})
	}
}
