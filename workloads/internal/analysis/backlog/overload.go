package backlog

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

const (
	// A rise of the backlog is an overload if it lasts for minOverload, and amounts to minRise messages, and makes
	// the wait grow by minRiseTime.
	minOverload = time.Second
	minRise     = 10
	minRiseTime = 500 * time.Millisecond
	// jitter is the time in whose arrivals the backlog of a group that keeps up goes up and down.
	jitter = 50 * time.Millisecond
)

// IsOverloaded reports whether the last sample of a curve is in an overload that began after a time. It
// serves a search, which must end a step at once, and which knows the wait of a calm step and how many
// messages will never leave.
func IsOverloaded(curve history.Curve, since, calmWait time.Duration, stuck float64) bool {
	now := curve[len(curve)-1]

	// Among n random arrivals, a queue at its very limit reaches about √n without being overloaded.
	chance := 2 * math.Sqrt(max(0, now.Arrived-curve.ArrivedBy(since)))
	hasRisen := curve.Overdue(now, calmWait)-stuck > max(minRise, chance)
	return hasRisen && curve.Overdue(now, calmWait+minRiseTime) > stuck
}

// findOverload returns the largest rise of the backlog in a phase, or nil if that is no overload. blur is as in its curve. A
// backlog that grows throughout the phase need not reach minRiseTime, because it would in a longer phase.
func findOverload(samples, arrivals history.Curve, blur time.Duration, grows bool) *results.Overload {
	rising := largestRise(samples)
	inflow, _ := rising.Rates()

	noise := inflow * (jitter + blur).Seconds()
	if grows { // a slow rise must not pass for a plateau
		noise = min(noise, (rising[len(rising)-1].Backlog-rising[0].Backlog)/10)
	}
	rising = trimPlateaus(rising, max(2, noise))
	rising = trimBelowLimit(rising)

	first := rising[0]
	last := rising[len(rising)-1]
	rise := last.Backlog - first.Backlog
	isSmall := !grows && growthOfWait(rising, arrivals) < minRiseTime
	if rising.Length() < minOverload || rise < minRise || isSmall {
		return nil
	}

	steady := longestWithSameMembers(rising)
	overload := &results.Overload{
		FromMillis:   (first.At - samples[0].At).Milliseconds(),
		Millis:       rising.Length().Milliseconds(),
		Open:         samples[len(samples)-1].At-last.At <= rising.Length()/10,
		Rise:         int64(math.Round(rise)),
		RetryingRise: int64(last.Retrying - first.Retrying),
		Members:      steady[0].Members,
		Rate:         fitRate(steady),
		PeakInflow:   peakInflow(steady),
		QueuesBehind: steady[len(steady)-1].QueuesBehind,
		InFlight:     steady[len(steady)-1].InFlight,
	}
	overload.Inflow, _ = steady.Rates()
	return overload
}

// growthOfWait returns by how much the wait has grown in some samples. A group that was empty has no wait to
// compare with until it has completed a message, unless it has completed none for most of that time.
func growthOfWait(samples, arrivals history.Curve) time.Duration {
	base := samples[0]
	half := samples[:len(samples)/2]
	if i := slices.IndexFunc(half, func(s history.Sample) bool { return s.Consumed > base.Consumed }); i > 0 && base.Backlog < 1 {
		base = half[i]
	}
	return arrivals.Wait(samples[len(samples)-1]) - arrivals.Wait(base)
}

// largestRise returns the samples from a low of the backlog to the later high that is furthest above it.
func largestRise(samples history.Curve) history.Curve {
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
func trimPlateaus(rising history.Curve, noise float64) history.Curve {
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
func trimBelowLimit(rising history.Curve) history.Curve {
	if len(longestWithSameMembers(rising)) < len(rising) {
		return rising // the group had no single limit
	}

	// The group is certainly at its limit for the upper half of the rise.
	halfway := (rising[0].Backlog + rising[len(rising)-1].Backlog) / 2
	upper := slices.IndexFunc(rising, func(s history.Sample) bool { return s.Backlog >= halfway })
	if upper == len(rising)-1 {
		return rising
	}
	_, limit := rising[upper:].Rates()

	// The arrivals beyond the limit are fewest at the moment at which the inflow passes it.
	excess := func(s history.Sample) float64 { return s.Arrived - limit*s.At.Seconds() }
	from := 0
	for i, s := range rising[:upper] {
		if excess(s) < excess(rising[from]) {
			from = i
		}
	}
	return rising[from:]
}

// longestWithSameMembers returns the longest run of samples with the same number of members.
func longestWithSameMembers(samples history.Curve) (longest history.Curve) {
	from := 0
	for i, s := range samples {
		if s.Members != samples[from].Members {
			from = i
		}
		if run := samples[from : i+1]; longest == nil || run.Length() > longest.Length() {
			longest = run
		}
	}
	return longest
}

// fitRate returns the consumption rate by least squares. Slow handlers take their messages in bursts, and a rise begins just
// after one burst and ends just before another, so its two ends would understate the rate.
func fitRate(samples history.Curve) float64 {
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
func peakInflow(samples history.Curve) float64 {
	mean, _ := samples.Rates()
	peak := mean

	last := len(samples) - 1
	for i := range 4 {
		quarter := samples[i*last/4 : (i+1)*last/4+1]
		inflow, _ := quarter.Rates()
		chance := 4 * math.Sqrt(mean/max(quarter.Length(), time.Millisecond).Seconds())
		if inflow > mean+max(chance, mean/10) {
			peak = max(peak, inflow)
		}
	}

	return peak
}
