package load

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

func hasReason(r *results.Run, part string) bool {
	return strings.Contains(strings.Join(r.Verdict.Reasons, "\n"), part)
}

// A phase sends exactly its messages, also with several generators, and so does the one after it.
func TestExactCount(t *testing.T) {
	t.Parallel()
	trace := filepath.Join(t.TempDir(), "trace.csv")
	if err := os.WriteFile(trace, []byte("0,100\n1,100\n2,900\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		a, b   string
		millis int64 // of the phase; 0 if it depends on the target
	}{
		"constant":     {"100/s", "0/s", 2110},
		"poisson":      {"{rate: 70/s, process: poisson}", "{rate: 141/s, process: poisson}", 1000},
		"stretched":    {"{ramp: {from: 0/s, to: 222/s}}", "{steps: [50/s, 150/s]}", 1000},
		"sine":         {"{sine: {low: 0/s, high: 222/s}}", "100/s", 1000},
		"points":       {"{points: [{at: 0s, rate: 111/s}, {at: 1h, rate: 111/s}]}", "100/s", 1000},
		"bursts":       {"{bursts: {burst: 1000/s, every: 1s, for: 100ms}}", "0/s", 2911},
		"trace":        {"0/s", "{trace: {file: " + trace + "}}", 2000},
		"closed loops": {"{closedLoop: 3}", "{closedLoop: {concurrency: 4, think: 5ms}}", 0},
		"max":          {"max", "max", 0},
		"open and max": {"1000/s", "max", 0},
	} {
		text := fmt.Sprintf(`producers: {a: {count: 2, batch: 4}, b: {count: 3, ordered: true, keys: uniform}}
phases: {first: {messages: 211, arrivals: {a: %s, b: %s}}, next: {messages: 21, arrivals: {a: 100/s}}}`, c.a, c.b)
		for _, generators := range []int{0, 3} {
			r := (&testFleet{size: generators}).run(t, configOf(newTarget(), parsePlan(t, text)), nil)
			a, b := r.Phases[0], r.Phases[1]
			if c.millis != 0 && a.EndMillis != c.millis || a.EndMillis > 3000 || b.StartMillis != a.EndMillis ||
				b.EndMillis-b.StartMillis != 210 || r.Verdict.Status != results.Valid {
				t.Errorf("%s: phases end at %d and %d ms, %+v", name, a.EndMillis, b.EndMillis, r.Verdict)
			}
			if first, next := operation(t, r, "first", "send").Count, operation(t, r, "next", "send").Count; first != 211 || next != 21 {
				t.Errorf("%s: %d generators sent %d and %d messages", name, generators, first, next)
			}
		}
	}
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
			if sent, got := operation(t, r, phase, "send").Count, operation(t, r, phase, "receive").Count; sent < want-1 || sent > want || got != sent {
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
