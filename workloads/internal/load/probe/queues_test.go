package probe

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

var errBusy = errors.New("busy")

// behavior returns the result of a request to a queue.
type behavior func(queue int32) error

func works(int32) error { return nil }

func failsAt(broken int32, after time.Duration, err error) behavior {
	return func(queue int32) error {
		if queue != broken {
			return nil
		}
		time.Sleep(after)
		return err
	}
}

func acceptsEvery(interval time.Duration) behavior {
	limiter := rate.NewLimiter(rate.Every(interval), 1)
	return func(int32) error {
		if limiter.Allow() {
			return nil
		}
		return errBusy
	}
}

// fakeBroker has eight queues of every topic.
type fakeBroker struct{ send, read behavior }

func (fakeBroker) WritableQueues(context.Context, string) (queues []driver.Queue, _ error) {
	for id := range int32(8) {
		queues = append(queues, driver.Queue{Broker: "a", ID: id})
	}
	return queues, nil
}

func (b fakeBroker) SendToQueue(_ context.Context, _ string, q driver.Queue, _, _ string) (func(context.Context) error, error) {
	if err := b.send(q.ID); err != nil {
		return nil, err
	}
	return func(context.Context) error { return b.read(q.ID) }, nil
}

func TestCheckQueues(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		topics     int
		send, read behavior
		want       string
	}{
		"healthy":          {2, works, works, "16 served"},
		"many topics":      {10_000, works, works, "256 served, partial"},
		"rejects":          {1, failsAt(3, 0, errBusy), works, "7 served, queue 3: acked false, proven true"},
		"does not return":  {1, works, failsAt(5, 0, errBusy), "7 served, queue 5: acked true, proven true"},
		"times out":        {1, failsAt(0, passTime, errBusy), works, "7 served, queue 0: acked false, proven true"},
		"never dispatches": {1, works, failsAt(0, brokerTime, errBusy), "0 served, partial, queue 0: acked true, proven true"},
		"rate limit":       {2, acceptsEvery(time.Second), works, "16 served"},
		"low rate limit":   {1, acceptsEvery(4500 * time.Millisecond), works, "7 served, queue 7: acked false, proven false"},
		"no right":         {1, works, failsAt(1, 0, driver.ErrForbidden), "7 served, partial"},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			sends := Result{ByBroker: map[string]history.SendCount{"a": {All: 100}}}
			result := CheckQueues(t.Context(), fakeBroker{c.send, c.read}, make([]string, c.topics), sends, nil)

			got := fmt.Sprint(result.Served, " served")
			if result.IsPartial {
				got += ", partial"
			}
			for _, f := range result.Failures {
				got += fmt.Sprintf(", queue %d: acked %t, proven %t", f.Queue, f.WasAcked, f.IsProven)
			}
			if got != c.want || time.Since(start) > brokerTime {
				t.Errorf("%s: %s after %v, want %s", name, got, time.Since(start), c.want)
			}
		})
	}
}
