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
	if d := time.Until(t) - coarse; d > 0 {
		timer := time.NewTimer(d)
		select {
		case <-timer.C:
		case <-done:
			timer.Stop()
			return
		}
	}
	if d := time.Until(t); d > 0 {
		nanosleep(d)
	}
}
