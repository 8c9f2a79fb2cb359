package wire

import (
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/workloads/driver"
)

func TestTickerIsStaggered(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		tick := staggeredTicks(t.Context(), 4*time.Second, 0.25)
		for _, want := range []time.Duration{3 * time.Second, 7 * time.Second} {
			<-tick
			if got := time.Since(start); got != want {
				t.Errorf("a tick after %s, want %s", got, want)
			}
		}
	})
}

func TestFirstQueueIsStaggered(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 4)
	queues := make(chan int32, 1)
	p, err := open(t, f).NewProducer(t.Context(), driver.ProducerConfig{
		Group: "shop", Instance: "second", Topic: "orders", MaxInFlight: 1, Timeout: testTimeout, Stagger: 0.6,
		Done: func(_ *driver.Message, r driver.Result) { queues <- r.Queue },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close(t.Context()) //nolint:errcheck // nothing is in flight

	p.Send(&driver.Message{Topic: "orders", Body: []byte("x"), Queue: -1})
	if q := <-queues; q != 2 {
		t.Errorf("the first message went to queue %d, want 2", q)
	}
}
