// Package closedloop measures how many requests a server completes while a fixed number of them is in flight.
//
// Unlike the engine, it has no schedule and no ledger, and a connection's reader sends the next request itself. It
// therefore takes the least CPU time from a server on the same machine. The calibration and the benchmarks use it to
// measure capacity; its latencies are not those that users would see.
package closedloop

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	"rmqbench/results"
)

// Loop makes the requests of one client.
type Loop interface {
	// Run makes requests until it has no more or the meter is ending, and returns when none is in flight.
	Run(*Meter) error
	// Close disconnects the client.
	Close() error
}

// Load is a set of connected loops that run at the same time.
type Load []Loop

// Close closes all loops.
func (l Load) Close() (err error) {
	for _, loop := range l {
		err = errors.Join(err, loop.Close())
	}
	return err
}

// Result is what a load has completed.
type Result struct {
	Rate     float64       // messages per second during the measurement
	P50, P99 time.Duration // of one request during the measurement, precise to 1%
	Messages int64         // also those before and after the measurement
	Rejected int64         // requests that flow control rejected
}

// The phases of a run.
const (
	leading int32 = iota
	measuring
	ending
)

// Run measures the load for length after a lead-in. With length 0, it measures from the start until the loops have no more
// requests. The first error of a loop, or the end of ctx, ends all loops and is returned.
func (l Load) Run(ctx context.Context, leadIn, length time.Duration) (Result, error) {
	var phase atomic.Int32
	if length == 0 {
		phase.Store(measuring)
	}

	running, failed := errgroup.WithContext(ctx)
	defer context.AfterFunc(failed, func() { phase.Store(ending) })()

	meters := make([]*Meter, len(l))
	began := time.Now()

	for i, loop := range l {
		meters[i] = &Meter{phase: &phase, hist: newHistogram()}
		running.Go(func() error { return loop.Run(meters[i]) })
	}

	endPhase := func(current int32, after time.Duration) time.Time {
		select {
		case <-failed.Done():
		case <-time.After(after):
		}
		phase.CompareAndSwap(current, current+1)
		return time.Now()
	}
	if length > 0 {
		began = endPhase(leading, leadIn)
		length = endPhase(measuring, length).Sub(began)
	}

	err := running.Wait()
	return sum(meters, cmp.Or(length, time.Since(began))), cmp.Or(ctx.Err(), err)
}

func sum(meters []*Meter, took time.Duration) (r Result) {
	total := newHistogram()
	for _, m := range meters {
		total.Merge(m.hist)
		r.Rate += results.PerSecond(m.measured, took)
		r.Messages += m.total
		r.Rejected += m.rejected.Load()
	}

	r.P50 = time.Duration(results.ValueAtPercentile(total, 50)).Round(time.Microsecond)
	r.P99 = time.Duration(results.ValueAtPercentile(total, 99)).Round(time.Microsecond)
	return r
}

// newHistogram returns a histogram that is small enough for one on each of thousands of connections.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1000, int64(time.Minute), 2) }

// Meter counts the responses of one loop. It is safe for concurrent use, and does not allocate.
type Meter struct {
	phase    *atomic.Int32
	rejected atomic.Int64

	mu              sync.Mutex
	hist            *hdrhistogram.Histogram
	measured, total int64 // messages
}

// IsEnding reports whether the loop must stop making requests.
func (m *Meter) IsEnding() bool { return m.phase.Load() == ending }

// RecordRejection counts a request that flow control has rejected.
func (m *Meter) RecordRejection() { m.rejected.Add(1) }

// RecordSuccess counts the messages of a request that has just succeeded.
func (m *Meter) RecordSuccess(sent time.Time, messages int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total += messages
	if m.phase.Load() == measuring {
		m.measured += messages
		_ = m.hist.RecordValue(int64(min(time.Since(sent), time.Minute))) // cannot fail: clamped to the range
	}
}
