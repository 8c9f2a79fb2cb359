package load

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

func TestMaxDoesNotSpinOnFailures(t *testing.T) {
	t.Parallel()

	tg := newTarget()

	// With no service time at all, the scheduler would decide how many failures overtake the pacer within one pass.
	tg.service = 10 * time.Microsecond
	tg.plant = func(*driver.Message) anomaly { return unsent }

	run(t, configOf(tg, parsePlan(t, "phases: {top: {duration: 1s, arrivals: max}}")), tg, func(r *results.Run) {
		if n := r.Ledger.Sent; n < 50 || n > 200 {
			t.Errorf("%d attempts in a second", n)
		}
	})
}
