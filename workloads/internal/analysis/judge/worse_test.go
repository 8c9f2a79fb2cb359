package judge_test

import (
	"math/rand/v2"
	"testing"

	"rmqbench/results"
)

// Each random run gets one harm or one stricter threshold after another, and its verdict must never improve.
func TestWorseIsNeverBetter(t *testing.T) {
	type step struct {
		name, threshold string
		harm            func(*world)
	}
	steps := []step{
		{name: "errors on broker-b", harm: func(w *world) { w.reject(brokerB, 1, 4, 10) }},
		{name: "a longer outage", harm: func(w *world) { w.reject(brokerA, 4, 6, 100) }},
		{name: "no recovery", harm: func(w *world) { w.staysDown(brokerA, 2) }},
		{name: "slow sends", harm: func(w *world) { w.slowTarget(6, 8, 50*ms) }},
		{name: "withheld messages", harm: leave50},
		{name: "lost messages", harm: lose50},
		{threshold: "send.errorRate <= 1%"},
		{threshold: "send.errorRate <= 5% per 5s"},
		{threshold: "send.p50 <= 10ms per 2s"},
		{threshold: "send.rate >= 190/s"},
		{threshold: "lost == 0"},
	}
	circumstances := []func(*world){
		func(*world) {},
		func(w *world) { killA(w, 2, 4) },
		func(w *world) { w.dropLate(0, 1, 5) },
		func(w *world) { w.stopAt = 9 },
		pauseForGC,
		runOutOfFiles,
	}

	random := rand.New(rand.NewPCG(1, 2))
	for i := range 3 * len(circumstances) {
		before := results.ResultPass
		thresholds := "thresholds:\n- corrupt == 0"
		harms := []func(*world){circumstances[i%len(circumstances)]}
		var taken []string
		for _, k := range random.Perm(len(steps))[:4] {
			s := steps[k]
			taken = append(taken, s.name+s.threshold)
			if s.harm != nil {
				harms = append(harms, s.harm)
			} else {
				thresholds += "\n- " + s.threshold
			}

			w := newWorld(t, thresholds)
			for _, harm := range harms {
				harm(w)
			}
			w.run()

			after := w.Run.Result()
			if before.WorseThan(after) {
				t.Fatalf("circumstance %d: the last step of %q turns %s into %s", i%len(circumstances), taken, before, after)
			}
			before = after
		}
	}
}
