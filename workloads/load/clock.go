package load

import "time"

// coarse is the last part of a sleep, which is left to the kernel: Go's own timers
// fire up to a millisecond late.
const coarse = 3 * time.Millisecond

// preciseClock is the real time. On a quiet machine its sleeps end within some ten
// microseconds of the time asked for.
type preciseClock struct{}

func (preciseClock) Now() time.Time                  { return time.Now() }
func (preciseClock) Since(t time.Time) time.Duration { return time.Since(t) }

func (preciseClock) SleepUntil(t time.Time, done <-chan struct{}) {
	if d := time.Until(t) - coarse; d > 0 && !sleep(d, done) {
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
