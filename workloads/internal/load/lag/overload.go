package lag

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
)

const (
	// A rise of the backlog is an overload if it lasts for minOverload, and amounts to minRise messages and to those that arrive
	// in minRiseTime.
	minOverload = time.Second
	minRise     = 10
	minRiseTime = 500 * time.Millisecond
	// jitter is the time in whose arrivals the backlog of a group that keeps up goes up and down.
	jitter = 50 * time.Millisecond
)

// findOverload returns the largest rise of the backlog in a phase, or nil if that is no overload. blur is as in Tracker. A
// backlog that grows throughout the phase need not reach minRiseTime, because it would in a longer phase.
func findOverload(samples []Sample, blur time.Duration, grows bool) *results.Overload {
	rising := largestRise(samples)
	inflow, _ := ratesOf(rising)

	noise := inflow * (jitter + blur).Seconds()
	if grows { // a slow rise must not pass for a plateau
		noise = min(noise, (rising[len(rising)-1].Backlog-rising[0].Backlog)/10)
	}
	rising = trimPlateaus(rising, max(2, noise))
	rising = trimBelowLimit(rising)

	first := rising[0]
	last := rising[len(rising)-1]
	rise := last.Backlog - first.Backlog
	isSmall := !grows && rise < inflow*minRiseTime.Seconds()
	if spanOf(rising) < minOverload || rise < minRise || isSmall {
		return nil
	}

	steady := longestWithSameMembers(rising)
	overload := &results.Overload{
		FromMillis:   (first.At - samples[0].At).Milliseconds(),
		Millis:       spanOf(rising).Milliseconds(),
		Open:         samples[len(samples)-1].At-last.At <= spanOf(rising)/10,
		Rise:         round(rise),
		Members:      steady[0].Members,
		Rate:         fitRate(steady),
		PeakInflow:   peakInflow(steady),
		QueuesBehind: steady[len(steady)-1].queuesBehind,
	}
	overload.Inflow, _ = ratesOf(steady)
	return overload
}

// largestRise returns the samples from a low of the backlog to the later high that is furthest above it.
func largestRise(samples []Sample) []Sample {
	var low, from, to int
	for i, s := range samples {
		if s.Backlog <= samples[low].Backlog {
			low = i
		}
		if s.Backlog-samples[low].Backlog > samples[to].Backlog-samples[from].Backlog {
			from, to = low, i
		}
	}
	return samples[from : to+1]
}

// trimPlateaus removes the samples at both ends of a rise in which the backlog only varies by noise. Otherwise the rise would
// begin at whichever sample happened to be the lowest.
func trimPlateaus(rising []Sample, noise float64) []Sample {
	last := len(rising) - 1
	isRising := func(i int) bool { return rising[i+1].Backlog-rising[i].Backlog > noise/20 }

	from := last
	for rising[from].Backlog > rising[0].Backlog+noise {
		from--
	}
	for from > 0 && isRising(from-1) {
		from--
	}

	to := from
	for to < last && rising[to].Backlog < rising[last].Backlog-noise {
		to++
	}
	for to < last && isRising(to) {
		to++
	}

	return rising[from : to+1]
}

// trimBelowLimit removes the samples at the start of a rise in which less arrived than the group manages. Under a rising load,
// the backlog of a group that keeps up rises too, because more and more messages are in its handlers.
func trimBelowLimit(rising []Sample) []Sample {
	if len(longestWithSameMembers(rising)) < len(rising) {
		return rising // the group had no single limit
	}

	// The group is certainly at its limit for the upper half of the rise.
	halfway := (rising[0].Backlog + rising[len(rising)-1].Backlog) / 2
	upper := slices.IndexFunc(rising, func(s Sample) bool { return s.Backlog >= halfway })
	if upper == len(rising)-1 {
		return rising
	}
	_, limit := ratesOf(rising[upper:])

	// The arrivals beyond the limit are fewest at the moment at which the inflow passes it.
	excess := func(s Sample) float64 { return s.Arrived - limit*s.At.Seconds() }
	from := 0
	for i, s := range rising[:upper] {
		if excess(s) < excess(rising[from]) {
			from = i
		}
	}
	return rising[from:]
}

// longestWithSameMembers returns the longest run of samples with the same number of members.
func longestWithSameMembers(samples []Sample) (longest []Sample) {
	from := 0
	for i, s := range samples {
		if s.Members != samples[from].Members {
			from = i
		}
		if run := samples[from : i+1]; longest == nil || spanOf(run) > spanOf(longest) {
			longest = run
		}
	}
	return longest
}

// fitRate returns the consumption rate by least squares. Slow handlers take their messages in bursts, and a rise begins just
// after one burst and ends just before another, so its two ends would understate the rate.
func fitRate(samples []Sample) float64 {
	var meanTime float64
	for _, s := range samples {
		meanTime += s.At.Seconds() / float64(len(samples))
	}

	var covariance, variance float64
	for _, s := range samples {
		distance := s.At.Seconds() - meanTime
		covariance += distance * (s.Consumed - samples[0].Consumed)
		variance += distance * distance
	}

	if variance == 0 {
		return 0
	}
	return max(0, covariance/variance)
}

// peakInflow returns the inflow of the busiest quarter of the samples, as at the end of a ramp. It returns their mean inflow if
// random arrivals could explain the difference.
func peakInflow(samples []Sample) float64 {
	mean, _ := ratesOf(samples)
	peak := mean

	last := len(samples) - 1
	for i := range 4 {
		quarter := samples[i*last/4 : (i+1)*last/4+1]
		inflow, _ := ratesOf(quarter)
		chance := 4 * math.Sqrt(mean/max(spanOf(quarter), time.Millisecond).Seconds())
		if inflow > mean+max(chance, mean/10) {
			peak = max(peak, inflow)
		}
	}

	return peak
}
