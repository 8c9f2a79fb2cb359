package compare

import (
	"fmt"
	"slices"
	"testing"

	"rmqbench/report/internal/chart"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

func TestLongRunsHaveDetail(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for _, profile := range []string{"go-single", "java-single"} {
		spec := reporttest.Healthy()
		spec.Profile = profile
		spec.Phases = []reporttest.Phase{{Name: "soak", Seconds: 200, From: 10, To: 10}}
		recs = append(recs, spec.Open(t, "long-"+profile))
	}

	c, err := New(recs, Options{})
	if err != nil {
		t.Fatal(err)
	}

	charts := c.newCharts()
	rate := charts[slices.IndexFunc(charts, func(c *chart.Chart) bool { return c.Name == "compare-rate" })]
	for _, s := range rate.Series {
		if got := fmt.Sprint(len(s.Points), len(s.Detail), rate.CanZoom()); got != "100 200 true" {
			t.Errorf("%s: points, finer points and CanZoom are %s", s.Label, got)
		}
	}
}
