package load

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

func TestMaxFindsSaturation(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit     int           // sends a second; 0: none
		roundTrip time.Duration // without load
		patience  time.Duration // the target rejects what would wait for longer
		want      float64
		note      string
	}{
		"near":          {1000, time.Millisecond, 200 * time.Millisecond, 1000, ""},
		"far":           {500, 60 * time.Millisecond, 200 * time.Millisecond, 500, ""},
		"slow":          {10, time.Millisecond, 200 * time.Millisecond, 10, ""},
		"short queue":   {1000, time.Millisecond, 10 * time.Millisecond, 1000, ""},
		"too few slots": {0, 100 * time.Millisecond, time.Hour, 800, "limit of 80 sends in flight"},
	} {
		tg := newTarget()
		tg.service = c.roundTrip
		if c.limit > 0 {
			var free time.Time
			rejections := 0
			tg.stall = func(at time.Time) time.Duration {
				wait := max(0, free.Sub(at))
				if wait > c.patience {
					rejections++
					return 0
				}
				free = at.Add(wait + time.Second/time.Duration(c.limit))
				return wait
			}
			tg.plant = func(m *driver.Message) anomaly {
				if rejections > 0 && time.Since(m.Called) == c.roundTrip {
					rejections--
					return reject
				}
				return noAnomaly
			}
		}
		cfg := configOf(tg, parsePlan(t, `producers: {p: {count: 2, maxInFlight: 40}}
phases: {top: {duration: 10s, arrivals: max}, calm: {duration: 1s, arrivals: 5/s}}`))
		run(t, cfg, tg, func(r *results.Run) {
			send, calm := operation(t, r, "top", "send"), operation(t, r, "calm", "send")
			failed := send.Planned - send.Count
			if send.Rate < 0.85*c.want || send.Rate > 1.02*c.want || failed > send.Count/100 || calm.Count != 5 {
				t.Errorf("%s: %.0f/s with %d errors, want %.0f/s; then %d", name, send.Rate, failed, c.want, calm.Count)
			}
			if r.Verdict.Status != results.Valid || !r.Phases[0].Closed || !hasReason(r, "closed-loop") ||
				hasReason(r, "sends in flight limited") != (c.note != "") || !hasReason(r, c.note) {
				t.Errorf("%s: %+v", name, r.Verdict)
			}
		})
	}
}

func TestMaxDoesNotSpinOnFailures(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	// With no service time at all, the scheduler would decide how many failures overtake the pacer within one pass.
	tg.service, tg.plant = 10*time.Microsecond, func(*driver.Message) anomaly { return unsent }
	run(t, configOf(tg, parsePlan(t, "phases: {top: {duration: 1s, arrivals: max}}")), tg, func(r *results.Run) {
		if n := r.Ledger.Sent; n < 50 || n > 200 {
			t.Errorf("%d attempts in a second", n)
		}
	})
}
