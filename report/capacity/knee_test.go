package capacity

import (
	"testing"

	"rmqbench/report/reporttest"
	"rmqbench/results"
)

func TestFindKnee(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		latencies []float64 // at 1,000/s, 2,000/s, 4,000/s, …
		want      float64
	}{
		"hockey stick":         {[]float64{900, 950, 1000, 1200, 30_000, 900_000}, 8000},
		"slow when idle":       {[]float64{3000, 1500, 900, 1000, 80_000}, 8000},
		"flat with noise":      {[]float64{1000, 1100, 900, 950, 1300}, 0},
		"constant":             {[]float64{0, 0, 0}, 0},
		"proportional to rate": {[]float64{1000, 2000, 4000, 8000, 16_000}, 0},
		"falling":              {[]float64{9000, 3000, 1000}, 0},
		"two rates":            {[]float64{1000, 900_000}, 0},
	} {
		var curve []rateLatency
		for i, at := range c.latencies {
			curve = append(curve, rateLatency{rate: float64(int(1000) << i), at: at})
		}
		if knee, found := findKnee(curve); found != (c.want > 0) || (found && knee.rate != c.want) {
			t.Errorf("%s: knee at %v (found: %v), want %v", name, knee.rate, found, c.want)
		}
	}
}

func TestKneeAgreesWithEveryStep(t *testing.T) {
	t.Parallel()

	repeat := func(rate float64, p99 int64) func(*results.Capacity) {
		return func(c *results.Capacity) {
			c.Limit.Steps = append(c.Limit.Steps, results.SearchStep{Phase: "again", Rate: rate})
			c.Limit.Latencies["again"] = results.Latency{Count: 1e5, P99: &p99}
		}
	}

	for name, tt := range map[string]struct {
		change func(*results.Capacity)
		steep  float64
	}{
		"consistent":           {func(*results.Capacity) {}, 41_600},
		"a fast step above it": {repeat(64_000, 5000), 0},
		"a slow step below it": {repeat(8000, 20_000), 0},
		"no rate was accepted": {func(c *results.Capacity) { c.Result.Rate = 0 }, 0},
	} {
		c := reporttest.Capacity()
		tt.change(c)
		if knee, steep, found := kneeRange(c); steep != tt.steep || found != (steep > 0) {
			t.Errorf("%s: a knee from %v to %v (found: %v), want it to end at %v", name, knee.rate, steep, found, tt.steep)
		}
	}
}
