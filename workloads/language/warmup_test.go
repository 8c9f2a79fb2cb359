package language

import (
	"math"
	"testing"
	"time"
)

func TestWarmUp(t *testing.T) {
	t.Parallel()

	const text = `
topics: {shop: , payments: }
producers: {shop: {topic: shop}, payments: {topic: payments}}
consumers:
  later: {topic: shop, members: 0, processing: 1ms, slow: {members: 1, factor: 5}}
phases:
  calm: {duration: 10s, arrivals: {shop: 100/s, payments: 300/s}}
  rush:
    duration: 10s
    arrivals: {shop: {ramp: {from: 0/s, to: 1000/s}}}
    events: [{at: 1s, members: {later: 2}}]
  loop: {duration: 10s, arrivals: {shop: {closedLoop: {concurrency: 4}}}}
thresholds: [lost == 0]
`

	for _, tt := range []struct {
		intensity string
		rates     [][2]float64 // of shop and payments in each load
	}{
		{"1", [][2]float64{{500, 300}}},
		{"10", [][2]float64{{1250, 750}, {5000, 3000}}},
	} {
		plan := parse(t, "intensity: "+tt.intensity+text)
		loads := plan.WarmUp(time.Minute)
		if len(loads) != len(tt.rates) {
			t.Fatalf("intensity %s: %d loads, want %d", tt.intensity, len(loads), len(tt.rates))
		}

		for i, warm := range loads {
			if len(warm.Phases) != 1 || len(warm.Phases[0].Events) != 0 || len(warm.Thresholds) != 0 || warm.Duration() != time.Minute {
				t.Fatalf("%+v", warm)
			}

			for group, want := range tt.rates[i] {
				if got := warm.Phases[0].Arrivals[group].Planned(time.Second); math.Abs(got-want) > 1e-9 {
					t.Errorf("intensity %s: group %d sends %g a second, want %g", tt.intensity, group, got, want)
				}
			}

			if c := warm.Consumers[0]; c.Members != 1 || c.Slow.Members != 0 {
				t.Errorf("consumers warm up as %+v", c)
			}
		}

		if plan.Consumers[0].Members != 0 || len(plan.Phases) < 3 ||
			plan.Phases[0].Arrivals[0].Rate[0].PerSecond != 100*plan.Intensity {
			t.Error("the plan itself has changed")
		}
	}
}
