package load

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// The target delivers delayed messages at once. That is a finding only if the run knows when they were due.
func TestEarlyNeedsKnownTiming(t *testing.T) {
	t.Parallel()

	level := workloads.Delay{Share: 1, Level: 1}
	timer := workloads.Delay{Share: 1, After: workloads.Dist{Kind: workloads.DistFixed, A: 1e6}}
	for name, c := range map[string]struct {
		delay       workloads.Delay
		table, want string
		external    bool
		early       int64
	}{
		"known table":   {level, "6s", "100", true, 100},
		"unknown table": {level, "", "not checked: the delay table is unknown", true, 0},
		"own clock":     {timer, "", "100", false, 100},
		"unknown clock": {timer, "", "not measured", true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			tg := newTarget()
			plan := simplePlan(100, time.Second)
			plan.Producers[0].Delay = c.delay
			plan.Thresholds = []workloads.Threshold{{Text: "early == 0", Metric: results.KindEarly, Cmp: "=="}}
			cfg := configOf(tg, plan)
			cfg.Admin = nil
			cfg.HasOwnClock = c.external
			cfg.Broker = map[string]string{"messageDelayLevel": c.table}

			run(t, cfg, tg, func(r *results.Run) {
				if got := r.Thresholds[0]; got.Actual.Text != c.want || got.Passed || r.Ledger.Early != c.early ||
					r.Verdict.Status != results.Valid {
					t.Errorf("%d early, %+v, %+v", r.Ledger.Early, got, r.Verdict)
				}
			})
		})
	}
}
