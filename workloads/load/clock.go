package load

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"rmqbench/workloads/driver"
)

// kernelSleep is the last part of a sleep, which is left to the kernel: Go's own timers
// fire up to a millisecond late.
const kernelSleep = 3 * time.Millisecond

// preciseClock is the real time. On a quiet machine its sleeps end within some ten
// microseconds of the time asked for.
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

// clockJumps finds jumps of the wall clock by comparing it with the monotonic clock.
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

// readBothClocks returns the time with readings of both clocks that were taken together. Go
// reads first the wall clock and then the monotonic clock. If the thread had to wait for a
// processor in between, that would look like a jump, so they are read again.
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

// tuneRuntime keeps garbage collection and scheduling of the generator out of the
// measured latency. It returns a function that undoes this. Each pacer keeps a P (a
// processor of the Go scheduler) while it sleeps, so that it runs as soon as it wakes up
// and does not wait in a queue with the receivers. So GOMAXPROCS is raised by the number
// of pacers, and by one more.
func (e *engine) tuneRuntime() (undo func()) {
	if _, real := e.clock.(preciseClock); !real {
		return func() {}
	}
	sleepers := min(len(e.plan.Producers), maxSleepers)
	tuning.add(1, sleepers)
	return func() { tuning.add(-1, -sleepers) }
}

// tuning is shared by all runs in this process: the run that ends first must not take
// away the Ps that the pacers of others need.
var tuning runtimeTuning

type runtimeTuning struct {
	mu             sync.Mutex
	runs, sleepers int
	gc, procs      int // what they were before the first
}

func (t *runtimeTuning) add(runs, sleepers int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.runs == 0 {
		t.gc, t.procs = debug.SetGCPercent(400), runtime.GOMAXPROCS(0)
		if os.Getenv("GOGC") != "" { // the user has chosen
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
	runtime.GOMAXPROCS(t.procs + t.sleepers + 1) // a container may have fewer than the machine
}

// targetClock is how the target's time differs from this machine's.
type targetClock struct {
	ahead, uncertainty time.Duration // of the first master, ± unsure
	// Timed messages are sent with a time by the target's clock, which is skew ahead of
	// ours (timerSkew). A message that comes less than blur too early may be on time.
	skew, tolerance time.Duration
	// shared is added to the due times in identities if other generators may read them: those
	// are by the target's clock then.
	shared time.Duration
}

// compareClocks measures how far the target's clocks differ from this machine's.
// Several generators compare theirs through the target's first broker. Not every target
// offers this.
func (e *engine) compareClocks(ctx context.Context) (c targetClock) {
	if e.admin.clocks == nil {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	clocks, err := e.admin.clocks.Clocks(ctx)
	if err != nil {
		e.log.Info("the target does not tell its time", "error", err)
	}
	if len(clocks) > 0 {
		c.ahead, c.uncertainty = clocks[0].Ahead, clocks[0].Uncertain
		c.skew, c.tolerance = timerSkew(clocks)
	}
	if e.sharded() { // the other's clock is known as well as this one
		c.shared, c.tolerance = c.ahead, c.tolerance+2*c.uncertainty
	}
	return c
}

// timerSkew returns skew, which is added to the delivery times of timed messages because the
// target's clock is ahead by that much, and blur: a message that comes up to blur too early
// counts as on time. Any master may deliver any message. So if the masters' clocks differ,
// the times are those of this machine's clock.
func timerSkew(clocks []driver.Clock) (skew, blur time.Duration) {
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
		blur = max(blur, (c.Ahead-skew).Abs()+c.Uncertain+time.Millisecond)
	}
	return skew, blur
}
