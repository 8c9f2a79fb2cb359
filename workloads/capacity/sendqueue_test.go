package capacity

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// queuedRun simulates a phase against a target that responds to at most limit sends per second, each after at
// least a round trip, and to none during the stall. All sends complete eventually.
func queuedRun(
	length time.Duration, rate func(share float64) float64, limit float64, roundTrip time.Duration, stall [2]time.Duration,
) *results.Record {
	interval := stepInterval(time.Second, length)
	ops := make([]results.OpPoint, length/interval)
	var free time.Duration
	var sent int64
	for at := time.Duration(0); at < length; at += time.Duration(1e9 / rate(float64(at)/float64(length))) {
		free = max(free, at)
		if free >= stall[0] && free < stall[1] {
			free = stall[1]
		}

		sent++
		ops[at/interval].Planned++
		if i := int((free + roundTrip) / interval); i < len(ops) {
			ops[i].Count++
		}

		free += time.Duration(1e9 / limit)
	}

	send := results.Operation{
		Name: results.OpSend, Planned: sent, Count: sent, Latency: results.Latency{Count: sent, Min: roundTrip.Microseconds()},
	}
	rec := &results.Record{Run: results.Run{
		Verdict: results.Verdict{Status: results.Valid},
		Phases:  []results.Phase{{Name: "rush", EndMillis: length.Milliseconds(), Operations: []results.Operation{send}}},
	}}
	for i, op := range ops {
		rec.Points = append(rec.Points, results.Point{
			Phase: "rush", EndMillis: int64(i+1) * interval.Milliseconds(), SpanMillis: interval.Milliseconds(),
			Ops: map[string]results.OpPoint{results.OpSend: op},
		})
	}

	return rec
}

// A step is missed if outstanding sends pile up, even without a latency threshold and although all of them
// complete. Sends that are merely in flight are not a miss.
func TestGrowingSendQueueIsAMiss(t *testing.T) {
	t.Parallel()

	const ms = time.Millisecond
	constant := func(rate float64) func(float64) float64 { return func(float64) float64 { return rate } }
	ramp := func(share float64) float64 { return 100 + 400*share }
	dir := t.TempDir()
	for name, tt := range map[string]struct {
		length    time.Duration
		rate      func(share float64) float64
		limit     float64
		roundTrip time.Duration
		stall     [2]time.Duration
		want      StepResult
	}{
		"far over the limit": {length: 2 * time.Second, rate: constant(550), limit: 400, roundTrip: ms,
			want: Missed},
		"1% over the limit": {length: 2 * time.Second, rate: constant(404), limit: 400, roundTrip: ms,
			want: Missed},
		"a quarter of 1% over it, in a hold run": {length: 6 * time.Second, rate: constant(401), limit: 400, roundTrip: ms,
			want: Missed},
		"just under the limit": {length: 2 * time.Second, rate: constant(399), limit: 400, roundTrip: ms, want: Met},
		"a distant target": {length: 2 * time.Second, rate: constant(390), limit: 400,
			roundTrip: 250 * ms, want: Met},
		"a ramp to a distant target":      {length: 4 * time.Second, rate: ramp, limit: 1000, roundTrip: 100 * ms, want: Met},
		"a ramp that ends over the limit": {length: 4 * time.Second, rate: ramp, limit: 400, roundTrip: ms, want: Missed},
		"a stall in the middle": {length: 4 * time.Second, rate: constant(300), limit: 1000, roundTrip: ms,
			stall: [2]time.Duration{2000 * ms, 2500 * ms}, want: Met},
		"a short stall at the end": {length: 2 * time.Second, rate: constant(300), limit: 1000, roundTrip: ms,
			stall: [2]time.Duration{1850 * ms, 2050 * ms}, want: Met},
	} {
		rec := queuedRun(tt.length, tt.rate, tt.limit, tt.roundTrip, tt.stall)
		rec.Dir = dir
		s := &Search{
			job: &runner.Job{Plan: &workloads.Plan{Phases: []workloads.Phase{{Name: "rush"}}}}, record: &results.Capacity{Phase: "rush"},
		}
		if got, reason := s.stepOutcome(rec, new(results.CapacityStep)); got != tt.want {
			t.Errorf("%s: %s (%s), want %s", name, got, reason, tt.want)
		}
	}
}

func TestStepInterval(t *testing.T) {
	t.Parallel()

	const ms = time.Millisecond
	for _, tt := range []struct{ own, phase, want time.Duration }{
		{time.Second, time.Minute, time.Second}, {time.Second, 10 * time.Second, 250 * ms}, {time.Second, 2 * time.Second, 100 * ms},
		{250 * ms, time.Second, 125 * ms}, {150 * ms, time.Second, 150 * ms},
	} {
		if got := stepInterval(tt.own, tt.phase); got != tt.want {
			t.Errorf("interval %s, phase %s: %s, want %s", tt.own, tt.phase, got, tt.want)
		}
	}
}
