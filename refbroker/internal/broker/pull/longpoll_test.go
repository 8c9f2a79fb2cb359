package pull

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/protocol"
)

type noStore struct{}

func (noStore) MaxOffset(string, int32) int64 { return 0 }

func newTestHolds() *heldPulls {
	return &heldPulls{
		store: noStore{}, cfg: func() *config.Config { return &config.Config{LongPollingEnable: true} },
		queues: map[queueKey][]*pullCall{}, alarm: make(chan struct{}, 1),
	}
}

// holdOne holds a pull of a queue.
func (h *heldPulls) holdOne(queue int32, wait time.Duration) *pullCall {
	c := &pullCall{pullState: pullState{key: protocol.TopicGroup{Topic: "T"}}}
	c.header.QueueID, c.header.SuspendTimeoutMillis = queue, wait.Milliseconds()
	h.hold(c)
	return c
}

// TestHoldsExpire: each waiting pull ends at its own deadline.
func TestHoldsExpire(t *testing.T) {
	t.Parallel()

	w := newTestHolds()
	var left []time.Time
	for range 1000 {
		queue := rand.Int32N(10)
		c := w.holdOne(queue, rand.N(time.Hour))
		if rand.IntN(3) > 0 {
			left = append(left, c.deadline)
		} else {
			w.remove(c)
		}
	}

	slices.SortFunc(left, time.Time.Compare)

	for i, deadline := range left {
		expired, next := w.takeExpired(deadline)
		if len(expired) != 1 || !expired[0].deadline.Equal(deadline) {
			t.Fatalf("%d pulls are over with the one of %v", len(expired), deadline)
		}
		if i+1 < len(left) && next != left[i+1].Sub(deadline) {
			t.Fatalf("the next deadline is said to be %s away", next)
		}
	}

	if w.count.Load() != 0 || len(w.queues) != 0 {
		t.Errorf("%d pulls are left, in %d queues", w.count.Load(), len(w.queues))
	}
}

// BenchmarkHoldsExpire measures what a deadline costs while 50,000 other pulls wait.
func BenchmarkHoldsExpire(b *testing.B) {
	w := newTestHolds()
	for i := range int32(50_000) {
		w.holdOne(i, time.Hour)
	}
	for b.Loop() {
		c := w.holdOne(0, 0)
		w.takeExpired(c.deadline)
	}
}
