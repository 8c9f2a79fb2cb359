package load

import (
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

// TestNegativeTimesAreCounted: an impossible time is in no histogram and not
// made into a possible one.
func TestNegativeTimesAreCounted(t *testing.T) {
	t.Parallel()
	r := newRecorder(1, 1, 0, 1)
	s := r.lane(0, 0)
	s.receive(0, 0, 100, -time.Millisecond)
	s.receive(0, 0, 100, 3*time.Millisecond)
	s.receive(0, 0, 100, 20*time.Hour) // by a group that was away
	var all tally
	r.collect(func(_, _ int, t *tally) { all.add(t) })
	op := receivedBy("", 0, &all)[0]
	if op.NegativeTime != 1 || op.Count != 3 || op.Bytes != 300 || op.Latency.Count != 2 || op.Latency.Min < 2990 || op.Latency.Max < 71_900_000_000 {
		t.Errorf("operation %+v", op)
	}
}

func TestFewSamplesAreNoted(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	run(t, configOf(tg, simplePlan(50, time.Second)), tg, func(r *results.Run) {
		send := operation(t, r, "rush", results.OpSend)
		if send.Latency.P50 == nil || send.Latency.P90 == nil || send.Latency.P99 != nil || send.Latency.P999 != nil {
			t.Errorf("latency of 50 messages %+v", send.Latency)
		}
		if v := r.Verdict; v.Status != results.Valid || len(v.Reasons) != 1 || !strings.Contains(v.Reasons[0], "phase rush has only 50 acknowledged messages") {
			t.Errorf("verdict %+v", v)
		}
	})
}
