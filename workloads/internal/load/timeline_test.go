package load

import (
	"math"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

func hasReason(r *results.Run, part string) bool {
	return strings.Contains(strings.Join(results.Texts(r.Verdict.Reasons), "\n"), part)
}

// Events, windows, deliveries, the timeline and the progress follow a phase whose end the target decides.
func TestAfterOpenEndedPhase(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	tg.service = 10 * time.Millisecond

	cfg := configOf(tg, parsePlan(t, `consumers: {c: }
phases:
  fill: {messages: 350, arrivals: {closedLoop: 1}, events: [{at: 1h, members: {c: 0}}]}
  rush: {duration: 2s, arrivals: 100/s, events: [{at: 1s, members: {c: 2}}], thresholds: [send.rate >= 95/s per 1s]}
  cut: {messages: 1000, duration: 1s, arrivals: {closedLoop: 1}}`))

	var progress []results.Snapshot
	cfg.Progress = func(s results.Snapshot) { progress = append(progress, s) }

	run(t, cfg, tg, func(r *results.Run) {
		for phase, want := range map[string]int64{"fill": 350, "rush": 200, "cut": 101} {
			if sent, got := operation(t, r, phase, "send").Count, operation(t, r, phase, "receive").Count; sent < want-1 ||
				sent > want || got != sent {
				t.Errorf("%s: sent %d and received %d, want %d", phase, sent, got, want)
			}
		}

		if len(r.Events) != 1 || r.Events[0].AtMillis != 4500 || !r.Thresholds[0].Passed {
			t.Errorf("events %+v, thresholds %+v", r.Events, r.Thresholds)
		}
		if r.Verdict.Status != results.Valid || !hasReason(r, "1 of its events did not happen") || !hasReason(r, "of 1000 messages") {
			t.Errorf("%+v", r.Verdict)
		}
		if s := progress[1]; s.Phase != "fill" || math.Abs(s.PhaseDuration.Seconds()-3.5) > 0.05 || progress[4].Point.Phase != "rush" {
			t.Errorf("progress in %s of %s, later in %s", s.Phase, s.PhaseDuration, progress[4].Point.Phase)
		}
	})
}
