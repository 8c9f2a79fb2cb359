package backlog

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// A service with many threads has more and more messages in its handlers on a ramp, and never queues.
func TestRampIsJudgedByTheWait(t *testing.T) {
	t.Parallel()

	const step = 0.25
	arrivedBy := func(seconds float64) float64 { return 10*seconds + 35.0/30*seconds*seconds } // from 10/s to 80/s

	for _, handlerSeconds := range []float64{0.2, 1, 3, 8} {
		for _, limit := range []float64{200, 25} {
			var curve history.GroupCurve
			var consumed float64
			for at := 0.0; at <= 30; at += step {
				consumed = min(consumed+limit*step, arrivedBy(max(0, at-handlerSeconds)))
				curve.Samples = append(curve.Samples, history.Sample{
					At: time.Duration(at * 1e9), Arrived: arrivedBy(at), Consumed: consumed, Backlog: arrivedBy(at) - consumed,
				})
			}

			group := results.GroupProgress{Trend: &results.Trend{Millis: 30_000, Inflow: 45}}
			DescribeGroup(&group, curve)
			if isBehind := limit < 80; group.Trend.Grows() != isBehind || (group.Overload != nil) != isBehind {
				t.Errorf("%v s in a handler, at most %v/s: %+v, %+v", handlerSeconds, limit, group.Trend.Growth, group.Overload)
			}
		}
	}
}

func TestKilledRunKeepsItsOverload(t *testing.T) {
	t.Parallel()

	samples := Samples{}
	for second := range 20 {
		n := float64(second)
		sample := history.Sample{At: time.Duration(second) * time.Second, Arrived: 100 * n, Consumed: 60 * n, Backlog: 40 * n}
		for range 2 { // offsets that have not moved give the same sample again
			samples.Add([]history.GroupCurve{{Group: "billing", Phase: "rush", Samples: history.Curve{sample}}})
		}
	}

	run := &results.Run{Phases: []results.Phase{{Name: "rush"}}}
	Describe(&run.Phases[0], samples.Restore(&workloads.Plan{}, run))

	group := run.Phases[0].Group("billing")
	if !group.Trend.Grows() || group.Trend.Rate != 60 || group.Overload == nil || !group.Overload.Open {
		t.Errorf("trend %+v, overload %+v; want a group that manages 60/s and is still falling behind", group.Trend, group.Overload)
	}
}
