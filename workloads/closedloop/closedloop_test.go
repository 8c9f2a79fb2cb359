package closedloop

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/workloads/driver"
)

// server responds to each send after 10 ms. Its third response has the outcome third, and all others are successes.
type server struct {
	driver.Driver
	third     driver.Outcome
	responses atomic.Int64
}

func (s *server) NewProducer(_ context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	return producer(func(m *driver.Message) {
		var r driver.Result
		if s.responses.Add(1) == 3 {
			r.Outcome = s.third
		}
		cfg.Done(m, r)
	}), nil
}

type producer func(*driver.Message)

func (p producer) Send(m *driver.Message)      { time.AfterFunc(10*time.Millisecond, func() { p(m) }) }
func (p producer) Close(context.Context) error { return nil }

func TestSenders(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		third   driver.Outcome
		sends   int // of each of the two producers
		length  time.Duration
		want    Result
		wantErr string
	}{
		"the lead-in is not measured": {driver.Acked, math.MaxInt, time.Second, Result{Rate: 200, Messages: 222}, ""},
		"a rejected send is repeated": {driver.Busy, 9, 0, Result{Rate: 180, Messages: 18, Rejected: 1}, ""},
		"a failure ends all loops":    {driver.Timeout, math.MaxInt, 0, Result{}, "timeout"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := driver.ProducerConfig{Topic: "t", MaxInFlight: 1}
			l, err := ConnectSenders(t.Context(), &server{third: c.third}, cfg, 2, func(_ *driver.Message, n int) bool {
				return n < c.sends
			})
			if err != nil {
				t.Fatal(err)
			}

			got, err := l.Run(t.Context(), 105*time.Millisecond, c.length)
			if err != nil && c.wantErr != "" && strings.Contains(err.Error(), c.wantErr) {
				return
			}

			got.P50, got.P99 = got.P50.Round(time.Millisecond), got.P99.Round(time.Millisecond)
			c.want.P50 = 10 * time.Millisecond
			c.want.P99 = 10 * time.Millisecond
			if err != nil || got != c.want {
				t.Errorf("%s: got %+v, %v; want %+v, %q", name, got, err, c.want, c.wantErr)
			}
		})
	}
}
