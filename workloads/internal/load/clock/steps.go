package clock

import (
	"time"
)

// Steps detects steps of the wall clock by comparing it with the monotonic clock.
type Steps struct {
	wall, mono time.Time
	Largest    time.Duration // 0: there was none
}

// stepTolerance is how far the wall clock may drift within one interval without a step.
const stepTolerance = 20 * time.Millisecond

// NewSteps begins to watch the wall clock.
func NewSteps() Steps {
	now := readBothClocks()
	return Steps{wall: now.Round(0), mono: now}
}

// readBothClocks returns a time whose wall and monotonic readings were taken together. If the thread is
// descheduled between the two, which would look like a step, the clocks are read again.
func readBothClocks() time.Time {
	before := time.Now()
	for {
		now := time.Now()
		if now.Sub(before) < stepTolerance/2 {
			return now
		}
		before = now
	}
}

// Check looks for a step since the last call.
func (s *Steps) Check() { s.compare(readBothClocks()) }

func (s *Steps) compare(now time.Time) {
	step := now.Round(0).Sub(s.wall) - now.Sub(s.mono)
	s.wall = now.Round(0)
	s.mono = now
	if step.Abs() > max(stepTolerance, s.Largest.Abs()) {
		s.Largest = step
	}
}
