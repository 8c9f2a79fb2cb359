package accounting

import (
	"testing"
	"time"

	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/recorder"
)

// A negative time is counted, and is in no histogram.
func TestNegativeTimesAreCounted(t *testing.T) {
	t.Parallel()

	r := recorder.New(1, 1, 0, 1)
	s := r.Lane(0, 0)
	s.RecordDelivery(0, 0, &ledger.FirstDelivery{Bytes: 100, Latency: -time.Millisecond})
	s.RecordDelivery(0, 0, &ledger.FirstDelivery{Bytes: 100, Latency: 3 * time.Millisecond})
	s.RecordDelivery(0, 0, &ledger.FirstDelivery{Bytes: 100, Latency: 20 * time.Hour}) // by a group that was away
	var all recorder.Tally
	r.Collect(func(_, _ int, _ string, t *recorder.Tally) { all.Add(t) })
	op := deliveryOperations("", &all, 0, 0)[0]
	if op.NegativeTime != 1 || op.Count != 3 || op.Bytes != 300 || op.Latency.Count != 2 || op.Latency.Min < 2990 ||
		op.Latency.Max < 71_900_000_000 {
		t.Errorf("operation %+v", op)
	}
}

// A message that no consumer got ranks slower than all that came, unless a rewind has skipped it.
func TestNeverReceived(t *testing.T) {
	t.Parallel()
	tally := &recorder.Tally{Expected: 100, Received: 80, Delayed: 10}
	tally.Record(recorder.DeliveryError, time.Second, 5)
	for s, want := range map[skipped][2]int64{{}: {15, 5}, {12, 0}: {3, 5}, {17, 2}: {0, 3}, {20, 20}: {0, 0}} {
		if prompt, delayed := countUndelivered(tally, s); [2]int64{prompt, delayed} != want {
			t.Errorf("%+v: %d and %d, want %d", s, prompt, delayed, want)
		}
	}
}
