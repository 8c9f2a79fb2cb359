package othersystem

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/workloads/driver"
)

// fakeSender acknowledges a message after as many seconds as its Sequence says, and blocks the write of a negative one.
type fakeSender struct {
	address string
	broken  chan struct{}
}

func (s *fakeSender) Write(ctx context.Context, m *driver.Message) func() driver.Result {
	if m.Sequence < 0 {
		<-ctx.Done()
		return func() driver.Result { return Failure(ctx, ctx.Err()) }
	}

	return func() driver.Result {
		select {
		case <-time.After(time.Duration(m.Sequence) * time.Second):
			return driver.Result{Remark: s.address}
		case <-s.broken:
			return Failure(ctx, io.EOF)
		case <-ctx.Done():
			return Failure(ctx, ctx.Err())
		}
	}
}

func (s *fakeSender) Serve(ctx context.Context) error {
	select {
	case <-s.broken:
		return io.EOF
	case <-ctx.Done():
		return nil
	}
}

func TestProducer(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		results := make(chan driver.Result, 10)
		senders := make(chan *fakeSender, 10)
		cfg := driver.ProducerConfig{MaxInFlight: 4, Timeout: 3 * time.Second, Done: func(_ *driver.Message, r driver.Result) {
			results <- r
		}}
		p, err := NewProducer(t.Context(), cfg, []string{"a", "down", "b"}, func(_ context.Context, address string) (Sender, error) {
			if address == "down" {
				return nil, io.EOF
			}
			s := &fakeSender{address, make(chan struct{})}
			senders <- s
			return s, nil
		}, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		send := func(sequence int64) {
			p.Send(&driver.Message{Sequence: sequence})
			synctest.Wait()
		}
		expect := func(when string, want driver.Outcome) driver.Result {
			t.Helper()
			r := <-results
			if r.Outcome != want {
				t.Errorf("%s: %s, want %s", when, r.Outcome, want)
			}
			return r
		}
		start := time.Now()
		send(9)
		p.Send(&driver.Message{Sequence: 1, Tag: "other"}) // its response overtakes
		time.Sleep(time.Second / 2)
		send(9)
		expect("with a response", driver.Acked)
		for _, want := range []time.Duration{cfg.Timeout, cfg.Timeout + time.Second/2} {
			expect("without a response", driver.Timeout)
			if took := time.Since(start); took < want || took > want+cfg.Timeout/1000 {
				t.Errorf("timed out after %v, want %v", took, want)
			}
		}

		send(-1)
		send(0)
		got := []driver.Outcome{(<-results).Outcome, (<-results).Outcome}
		slices.Sort(got)
		if !slices.Equal(got, []driver.Outcome{driver.Timeout, driver.Unsent}) {
			t.Errorf("a blocked write and the message behind it: %v", got)
		}

		send(2)
		close((<-senders).broken)
		expect("when the connection fails", driver.Broken)
		synctest.Wait() // until the link has noticed it too
		send(0)
		expect("between connections", driver.Unsent)
		time.Sleep(time.Second)
		send(0)
		if r := expect("after the failover", driver.Acked); r.Remark != "b" {
			t.Errorf("failed over to %q", r.Remark)
		}

		send(2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.Close(ctx); err == nil {
			t.Error("Close gave up a send without an error")
		}
		expect("in flight when Close gives up", driver.Broken)
		send(0)
		expect("after Close", driver.Unsent)
		if len(results) > 0 {
			t.Errorf("%d results too many", len(results))
		}
	})
}

func TestDialStopsAtRejectedLogin(t *testing.T) {
	t.Parallel()
	_, index, err := Dial(t.Context(), []string{"a", "b"}, 0, func(context.Context, string) (int, error) {
		return 0, driver.ErrUnauthenticated
	})
	if index != 0 || !errors.Is(err, driver.ErrUnauthenticated) {
		t.Errorf("address %d: %v", index, err)
	}
}

func TestOrderlyHandlers(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var ended []int
		h := StartHandlers(t.Context(), &driver.ConsumerConfig{Mode: driver.Orderly, Threads: 2}, 10, func(seconds int) {
			time.Sleep(time.Duration(seconds) * time.Second)
			mu.Lock()
			defer mu.Unlock()
			ended = append(ended, seconds)
		})

		for _, m := range [][2]int{{0, 3}, {0, 1}, {1, 2}, {0, 9}, {0, 5}} {
			h.Add(int32(m[0]), m[1])
		}

		time.Sleep(5 * time.Second)
		h.Stop() // during 9, before 5
		if want := []int{2, 3, 1, 9}; !slices.Equal(ended, want) {
			t.Errorf("handled %v, want %v", ended, want)
		}
	})
}
