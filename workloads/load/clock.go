package load

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
)

// kernelSleep is the last part of a sleep, which is left to the kernel: Go's own timers fire up to a millisecond late.
const kernelSleep = 3 * time.Millisecond

// preciseClock is the real clock. On a quiet Linux machine its sleeps end within tens of microseconds of their
// deadline.
type preciseClock struct{}

func (preciseClock) Now() time.Time                  { return time.Now() }
func (preciseClock) Since(t time.Time) time.Duration { return time.Since(t) }

func (preciseClock) SleepUntil(t time.Time, done <-chan struct{}) {
	if d := time.Until(t) - kernelSleep; d > 0 && !sleep(d, done) {
		return
	}
	if d := time.Until(t); d > 0 {
		nanosleep(d)
	}
}

// shiftedClock is a generator's clock, set to that of its coordinator.
type shiftedClock struct {
	base  Clock
	shift atomic.Int64 // nanoseconds
}

func (c *shiftedClock) by() time.Duration               { return time.Duration(c.shift.Load()) }
func (c *shiftedClock) Now() time.Time                  { return c.base.Now().Add(c.by()) }
func (c *shiftedClock) Since(t time.Time) time.Duration { return c.base.Since(t) + c.by() }

func (c *shiftedClock) SleepUntil(t time.Time, done <-chan struct{}) {
	c.base.SleepUntil(t.Add(-c.by()), done)
}

// isReal reports whether c is not the clock of a test.
func isReal(c Clock) bool {
	if shifted, ok := c.(*shiftedClock); ok {
		c = shifted.base
	}
	_, precise := c.(preciseClock)
	return precise
}

// sleep waits for d on an ordinary timer. It returns false if done is closed first.
func sleep(d time.Duration, done <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-done:
		return false
	}
}

// clockJumps detects steps of the wall clock by comparing it with the monotonic clock.
type clockJumps struct {
	wall, mono time.Time
	largest    time.Duration // 0: there was none
}

// jumpTolerance is how far the wall clock may drift within one interval without a jump.
const jumpTolerance = 20 * time.Millisecond

func newClockJumps() clockJumps {
	now := readBothClocks()
	return clockJumps{wall: now.Round(0), mono: now}
}

// readBothClocks returns a time whose wall and monotonic readings were taken together. If the thread is
// descheduled between the two, which would look like a step, it reads again.
func readBothClocks() time.Time {
	for before := time.Now(); ; {
		now := time.Now()
		if now.Sub(before) < jumpTolerance/2 {
			return now
		}
		before = now
	}
}

func (j *clockJumps) check() { j.compare(readBothClocks()) }

func (j *clockJumps) compare(now time.Time) {
	step := now.Round(0).Sub(j.wall) - now.Sub(j.mono)
	j.wall, j.mono = now.Round(0), now
	if step.Abs() > max(jumpTolerance, j.largest.Abs()) {
		j.largest = step
	}
}

const maxSleepers = 32 // pacers that have a P of their own

// tuneRuntime keeps the generator's garbage collection and scheduling out of the measured latency. Each pacer
// holds a P of the Go scheduler while it sleeps, so that it need not queue behind receivers when it wakes up.
// GOMAXPROCS is therefore raised by the number of pacers plus one.
func (e *engine) tuneRuntime() (undo func()) {
	if !isReal(e.clock) || e.coordinates() {
		return func() {}
	}
	sleepers := min(len(e.plan.Producers), maxSleepers)
	tuning.add(1, sleepers)
	if totalQueues(e.plan) > ordinaryQueues && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(manyQueuesGCPercent) // undone with the rest
	}
	return func() { tuning.add(-1, -sleepers) }
}

// manyQueuesGCPercent applies when the goroutines and buffers of the queues make the live heap large. Collections are
// then rare without much headroom.
const manyQueuesGCPercent = 100

// tuning is shared by all runs in the process, so that the first to end does not take away the Ps of the others.
var tuning runtimeTuning

type runtimeTuning struct {
	mu             sync.Mutex
	runs, sleepers int
	gc, procs      int // the values before the first run
}

func (t *runtimeTuning) add(runs, sleepers int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.runs == 0 {
		t.gc, t.procs = debug.SetGCPercent(400), runtime.GOMAXPROCS(0)
		if os.Getenv("GOGC") != "" { // respect the user's setting
			debug.SetGCPercent(t.gc)
		}
	}
	t.runs += runs
	t.sleepers += sleepers
	if t.runs == 0 {
		debug.SetGCPercent(t.gc)
		runtime.GOMAXPROCS(t.procs)
		return
	}
	runtime.GOMAXPROCS(t.procs + t.sleepers + 1) // based on procs, because a container may have fewer CPUs than the machine
}

// targetClock describes how the target's clocks differ from this machine's.
type targetClock struct {
	ahead time.Duration // of the first master
	// skew is added to the delivery time of timer messages. A message that arrives up to tolerance early counts
	// as on time.
	skew, tolerance time.Duration
}

// compareClocks measures the target's clocks, if the admin client can.
func (e *engine) compareClocks(ctx context.Context) (c targetClock) {
	if e.admin.clocks == nil {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	clocks, err := e.admin.clocks.Clocks(ctx)
	if err != nil {
		e.log.Info("cannot read the target's clock", "error", err)
	}
	if len(clocks) > 0 {
		c.ahead = clocks[0].Ahead
		c.skew, c.tolerance = timerSkew(clocks)
	}
	return c
}

// timerSkew computes targetClock.skew and tolerance. Any master may deliver any message, so if the masters'
// clocks disagree, delivery times stay in this machine's clock.
func timerSkew(clocks []driver.Clock) (skew, tolerance time.Duration) {
	first, ours := clocks[0], true
	skew = first.Ahead.Round(time.Millisecond)
	for _, c := range clocks {
		ours = ours && c.Ahead.Abs() <= c.Uncertain
		if (c.Ahead - first.Ahead).Abs() > c.Uncertain+first.Uncertain {
			skew = 0
		}
	}
	if ours { // no clock differs measurably from this machine's
		return 0, 0
	}
	for _, c := range clocks {
		tolerance = max(tolerance, (c.Ahead-skew).Abs()+c.Uncertain+time.Millisecond)
	}
	return skew, tolerance
}
