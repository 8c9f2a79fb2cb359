package load

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

// A consumer that takes 2,000 messages a second is unavailable for the first 2 s of a phase. That time is part of the
// catch-up, but not of its rate. The catch-up ends at the first round with at most 100 messages left.
func TestDrainRateCountsOnlyConsuming(t *testing.T) {
	t.Parallel()
	const absent, returns = "members: {c: 0}", "members: {c: 0}, events: [{at: 2s, members: {c: 1}}]"
	for name, c := range map[string]struct {
		other, away, back string
		consuming         float64 // milliseconds
		rate              float64
	}{
		"no members":            {"", absent, returns, 950, 2000},
		"paused":                {"", "events: [{at: 0s, pause: {group: c, for: 4s}}]", "", 950, 2000},
		"another group is idle": {"d: ", absent, returns, 950, 2000},
		// Another 150 messages arrive until then, and the rate leaves out the deliveries to the other group.
		"another group keeps up": {"d: ", absent, returns + ", arrivals: 50/s", 1025, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			runLocalAndRemote(t, fmt.Sprintf(`
consumers: {c: {threads: 1, processing: 500us}, %s}
phases:
  away: {duration: 2s, arrivals: 1000/s, %s}
  back: {duration: 4s, %s}`, c.other, c.away, c.back), func(tg *target, _ *Config) { tg.service = time.Microsecond }, func(t *testing.T, r *results.Run) {
				got := r.Phases[1].CatchUp
				if got == nil || got.Backlog != 2000 || math.Abs(float64(got.Millis)-2000-c.consuming) > 21 || math.Abs(got.Rate/c.rate-1) > 0.005 {
					t.Errorf("%+v, want %.0f/s for %.0f ms", got, c.rate, c.consuming)
				}
			})
		})
	}
}

// A phase says so if it has to wait for the messages of the warm-up.
func TestInheritedBacklogIsNoted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		processing, service time.Duration
		backlog             int64
		note                string
	}{
		"none":       {ms, ms, 0, ""},
		"deliveries": {10 * ms, ms, 600, "phase load started behind a backlog of 600 earlier messages"},
		"sends":      {ms, 2001 * ms, 0, "phase load started while 60[01] earlier messages were still being sent"}, // one is due at the boundary
	} {
		t.Run(name, func(t *testing.T) {
			runLocalAndRemote(t, fmt.Sprintf(`
consumers: {c: {threads: 1, processing: %s}}
phases:
  warmup: {duration: 3s, arrivals: {rate: 300/s, process: constant}}
  load: {duration: 1s, arrivals: 10/s}`, c.processing), func(tg *target, _ *Config) { tg.service = c.service }, func(t *testing.T, r *results.Run) {
				notes := strings.Join(r.Verdict.Reasons, "\n")
				if r.Phases[1].Backlog != c.backlog || !regexp.MustCompile(c.note).MatchString(notes) || strings.Count(notes, "earlier messages") != min(1, len(c.note)) {
					t.Errorf("a backlog of %d: %s", r.Phases[1].Backlog, notes)
				}
			})
		})
	}
}
