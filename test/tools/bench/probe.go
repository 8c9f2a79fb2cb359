package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/workloads/driver"
	engine "rmqbench/workloads/load"
)

const (
	probeInterval = time.Second / 5000
	probeWindow   = 8192 // sends in flight; further ones fail
)

// probeSends sends to benchTopic in an open loop while work runs, and returns the p99 of the latency in µs as the value.
// Latency counts from the intended time, and failed sends rank as slowest.
func (t *target) probeSends(ctx context.Context, size int, work func() error) (sample, error) {
	if err := t.createTopic(ctx, benchTopic, benchQueues); err != nil {
		return sample{}, err
	}
	var mu sync.Mutex
	hist, failed, lastFailure := newHistogram(), 0, driver.Acked
	p, err := t.producer(ctx, "probe", benchTopic, probeWindow, func(m *driver.Message, r driver.Result) {
		took := time.Since(m.Intended)
		mu.Lock()
		defer mu.Unlock()
		if r.Outcome != driver.Acked {
			took, failed, lastFailure = sendTimeout, failed+1, r.Outcome
		}
		hist.RecordValue(int64(min(took, sendTimeout))) //nolint:errcheck // the timeout is within its range
	})
	if err != nil {
		return sample{}, err
	}
	body := make([]byte, size)
	stop := engine.Pace(probeInterval, func(intended time.Time) {
		p.Send(&driver.Message{Topic: benchTopic, Body: body, Queue: -1, Intended: intended, Called: time.Now()})
	})
	err = work()
	stop()
	err = errors.Join(err, p.Close(ctx))
	var latency sample
	latency.setLatency(hist)
	s := sample{Value: float64(latency.P99.Microseconds())}
	if latency.P99 >= sendTimeout {
		s.Value = unbounded
	}
	if failed > 0 {
		s.Note = fmt.Sprintf("failed %d of %d sends, the last as %s", failed, hist.TotalCount(), lastFailure)
	}
	return s, err
}

// peakAnonRSS returns the broker's highest anonymous RSS while work runs, in MB. Linux records a peak only together with the
// mapped files, so it is sampled.
func (t *target) peakAnonRSS(work func() error) (peak float64, _ error) {
	over := make(chan struct{})
	var sampler errgroup.Group
	sampler.Go(func() error {
		for {
			anon, _, err := t.memory()
			if err != nil {
				return fmt.Errorf("reading the broker's RSS: %w", err)
			}
			peak = max(peak, anon)
			select {
			case <-over:
				return nil
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
	err := work()
	close(over)
	err = errors.Join(err, sampler.Wait())
	return peak, err
}
