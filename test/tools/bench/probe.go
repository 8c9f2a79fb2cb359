package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/results"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/closedloop"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/language"
)

// probeWorkload is the format of the workload that probeSends runs until its work is done.
const probeWorkload = `topics: {%s: }
producers: {bench: {size: %dB, maxInFlight: 8192, timeout: 30s}}
phases: {probe: {duration: 6h, arrivals: 5000/s}}
`

// probeSends has the engine send to benchTopic in an open loop while work runs, and returns the p99 of the latency in µs as
// the value. Latency counts from the intended time, and failed sends rank as slowest.
func (t *target) probeSends(ctx context.Context, size int, work func() error) (sample, error) {
	plan, err := language.Parse("probe.yaml", fmt.Appendf(nil, probeWorkload, benchTopic, size), nil)
	if err != nil {
		return sample{}, err
	}

	var admin driver.Admin
	if t.name != limitName { // the limit serves no administrative requests
		admin = t.admin
	}

	run, err := calibrate.MeasureDuring(ctx, plan, t.driver, admin, work)
	if err != nil {
		return sample{}, err
	}

	s := metricSample(&results.Record{Run: *run}, "probe.send.p99", 1)
	for _, op := range run.Operations {
		if op.Failures() > 0 {
			s.Note = fmt.Sprintf("failed %d of %d sends: %v", op.Failures(), op.Planned, op.Errors)
		}
	}

	return s, nil
}

// probePulls is probeSends during pulls, which last for length or, with length 0, until they end.
func (t *target) probePulls(
	ctx context.Context, p pulls, length time.Duration,
) (sends sample, pulled closedloop.Result, err error) {
	sends, err = t.probeSends(ctx, p.size, func() error {
		loops, err := t.connectLoops(ctx, benchQueues, p.loop)
		if err == nil {
			pulled, err = loops.Run(ctx, 0, length)
		}
		return errors.Join(err, loops.Close())
	})
	return sends, pulled, err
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
