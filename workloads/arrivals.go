package workloads

import (
	"iter"
	"slices"
	"time"
)

// Process says how arrivals are spread over time.
type Process string

// The arrival processes.
const (
	Constant Process = "constant" // evenly spaced
	Poisson  Process = "poisson"  // independent of each other, with exponential gaps
	Trace    Process = "trace"    // at recorded times
	Closed   Process = "closed"   // closed loop: each sender waits for the response before its next message
)

// Arrivals says when the messages of one producer group are due in one phase. Rates
// count messages, even if they are sent in batches.
type Arrivals struct {
	Producer string // Producer.Name
	Process  Process
	Rate     []RatePoint // constant, poisson: piecewise linear over the phase; at least one point
	Recorded bool        `json:",omitempty"` // Rate comes from a file

	Times []time.Duration `json:"-"` // trace: when each message is due within the phase, in order

	// Messages, unless it is 0, is the exact number of messages: this group's share of Phase.Messages.
	Messages int64 `json:",omitempty"`

	Max         bool `json:",omitempty"` // closed: instead of fixed senders, as many sends in flight as saturate the target
	Concurrency int  // closed: number of senders in all instances together
	Think       Dist // closed: µs between a response and the next message; Kind "" for none
}

// RatePoint says that the rate is PerSecond at time At of the phase. Between two points
// the rate is a straight line. Two points at the same time make a step. After the last
// point the rate does not change.
type RatePoint struct {
	At        time.Duration
	PerSecond float64
}

// Planned returns the number of arrivals in a phase of that length: the integral of the rate. It need not be a
// whole number, and a Poisson process varies around it. For a trace it is the number of recorded arrivals. For
// a closed loop it is 0, because the number depends on the target's latency.
func (a Arrivals) Planned(length time.Duration) float64 {
	n := a.integral(length)
	if exact := float64(a.Messages); exact > 0 && n > exact-0.5 {
		return exact
	}
	return n
}

func (a Arrivals) integral(length time.Duration) float64 {
	if a.Process == Trace {
		n, _ := slices.BinarySearch(a.Times, length)
		return float64(n)
	}

	total := 0.
	for start, end := range a.segments(0, length) {
		total += (start.PerSecond + end.PerSecond) / 2 * (end.At - start.At).Seconds()
	}

	return total
}

// segments yields the ends of each linear piece of the rate between two times of the phase. The rate is constant
// before the first point and after the last one.
func (a Arrivals) segments(from, to time.Duration) iter.Seq2[RatePoint, RatePoint] {
	return func(yield func(start, end RatePoint) bool) {
		if len(a.Rate) == 0 {
			return
		}

		// Piece i lies between the points i-1 and i. The first and the last piece have only one point, and are flat.
		for i := range len(a.Rate) + 1 {
			left := a.Rate[max(i-1, 0)]
			right := a.Rate[min(i, len(a.Rate)-1)]
			switch i {
			case 0:
				left.At = 0
			case len(a.Rate):
				right.At = to
			}

			start := max(left.At, from)
			end := min(right.At, to)
			if start < end && !yield(interpolate(left, right, start), interpolate(left, right, end)) {
				return
			}
		}
	}
}

// interpolate returns the point at a time on the line through left and right.
func interpolate(left, right RatePoint, at time.Duration) RatePoint {
	rise := (right.PerSecond - left.PerSecond) * float64(at-left.At) / float64(right.At-left.At)
	return RatePoint{At: at, PerSecond: left.PerSecond + rise}
}

// Peak returns the highest rate per second; for a trace, the messages of its busiest
// second.
func (a Arrivals) Peak() float64 {
	peak := 0.
	for from, to := 0, 0; to < len(a.Times); to++ {
		for a.Times[to]-a.Times[from] >= time.Second {
			from++
		}
		peak = max(peak, float64(to-from+1))
	}

	for _, p := range a.Rate {
		peak = max(peak, p.PerSecond)
	}

	return peak
}
