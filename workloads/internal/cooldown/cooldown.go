// Package cooldown waits between the runs of a series until the machine is as idle as it was before the first, so that
// the aftereffects of one run, such as dirty pages, do not slow down the next.
package cooldown

import (
	"context"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/workloads/driver"
)

const (
	idleSampleInterval = time.Second
	idleSamples        = 2    // consecutive samples that must find the machine idle
	idleMargin         = 0.05 // CPU share that may be in use beyond the base
)

// Waiter waits until CPU use is back at its level before the first run. It is not safe for concurrent use.
type Waiter struct {
	limit    time.Duration
	cpuTimes func() (busy, total float64, err error) // cumulative CPU seconds
	hasBase  bool
	base     float64
}

// New returns a Waiter that waits for at most limit. With a limit of zero it never waits.
func New(limit time.Duration) *Waiter { return &Waiter{limit: limit, cpuTimes: readCPUTimes} }

// Base returns the share of all CPUs that was in use before the first run, or zero if that was not measured.
func (w *Waiter) Base() float64 { return w.base }

// Wait returns how long it waited, and whether the machine became idle. The first call only measures the
// baseline CPU use. Without CPU statistics, as on systems other than Linux, it does not wait.
func (w *Waiter) Wait(ctx context.Context) (took time.Duration, idle bool) {
	if w.limit <= 0 {
		return 0, true
	}

	if !w.hasBase {
		w.hasBase = true
		w.base, _ = w.sampleCPU(ctx)
		return 0, true
	}

	began := time.Now()
	for consecutive := 0; consecutive < idleSamples; {
		if time.Since(began) >= w.limit || ctx.Err() != nil {
			return time.Since(began), false
		}

		share, ok := w.sampleCPU(ctx)
		switch {
		case !ok:
			return 0, true
		case share <= w.base+idleMargin:
			consecutive++
		default:
			consecutive = 0
		}
	}

	return time.Since(began), true
}

// sampleCPU measures the share of all CPUs that is busy or waiting for I/O.
func (w *Waiter) sampleCPU(ctx context.Context) (share float64, ok bool) {
	busy, total, err := w.cpuTimes()
	if err != nil {
		return 0, false
	}
	if !driver.Sleep(ctx, idleSampleInterval) {
		return 0, false
	}

	after, all, err := w.cpuTimes()
	if err != nil || all <= total {
		return 0, false
	}
	return (after - busy) / (all - total), true
}

// readCPUTimes reads /proc/stat.
func readCPUTimes() (busy, total float64, err error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0, err
	}

	stat, err := fs.Stat()
	if err != nil {
		return 0, 0, err
	}

	c := stat.CPUTotal // guest time is included in User
	busy = c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal + c.Iowait
	return busy, busy + c.Idle, nil
}
