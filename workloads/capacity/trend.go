package capacity

import (
	"math"
	"slices"
	"time"

	"github.com/montanaflynn/stats"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// sample is the size of a backlog at a time.
type sample struct {
	Seconds  float64
	Messages float64
}

// trend says whether a backlog grows in a phase.
type trend struct {
	Slope    float64 // growth in messages per second: the median over all pairs of samples
	MinSlope float64 // the slope is at least this, with 95 % confidence
	Share    float64 // growth as a share of the messages that arrive
	Grows    bool    // it certainly grows, and by more than growthShare
	Enough   bool    // there were enough samples to tell
}

const (
	// growthShare is the share of arriving messages by which a backlog may grow without
	// counting as growing. Near the limit a backlog goes up and down, and at a higher
	// rate more messages are on their way.
	growthShare = 0.01
	// trendSamples is how many samples a trend needs.
	trendSamples = 8
)

// trendOf returns whether a backlog grows while rate messages a second arrive. The
// slope is the Theil–Sen estimator, the median over all pairs of samples, which a few
// outliers do not change. Its lower bound is Sen's, from the variance of Kendall's
// count of pairs in order.
func trendOf(samples []sample, rate float64) trend {
	var slopes []float64
	for i, a := range samples {
		for _, b := range samples[i+1:] {
			if b.Seconds > a.Seconds {
				slopes = append(slopes, (b.Messages-a.Messages)/(b.Seconds-a.Seconds))
			}
		}
	}

	if len(samples) < trendSamples || len(slopes) == 0 {
		return trend{}
	}

	slices.Sort(slopes)
	n := float64(len(samples))
	pairs := len(slopes)
	const confidence = 1.645 // one-sided, 95%
	spread := confidence * math.Sqrt(n*(n-1)*(2*n+5)/18)
	median, _ := stats.Median(slopes) // fails only for empty input
	t := trend{
		Slope:    median,
		Enough:   true,
		MinSlope: slopes[max(0, int((float64(pairs)-spread)/2))],
	}
	if rate > 0 {
		t.Share = t.Slope / rate
	}

	t.Grows = t.MinSlope > 0 && t.Share > growthShare
	return t
}

const (
	// queueShare is the share of a phase's sends by which the queue of outstanding sends may grow.
	queueShare = 0.002
	// queueNoise is how many sends it may grow by in any case: a sample may just catch one in flight.
	queueNoise = 2
)

// queueGrowth returns the growth of a queue of outstanding sends in messages per second, or 0 if it does not
// grow or there are fewer than trendSamples samples. offered is the number of messages that were due over all
// samples.
//
// It tests all samples, then their last half, their last quarter and so on, because a rising rate overloads the
// target only towards the end. A stall that the target recovers from is not growth.
func queueGrowth(samples []sample, offered int64) float64 {
	for ; len(samples) >= trendSamples; samples = samples[len(samples)/2:] {
		t := trendOf(samples, 0)
		growth := t.Slope * (samples[len(samples)-1].Seconds - samples[0].Seconds)
		if t.MinSlope > 0 && growth > max(queueNoise, queueShare*float64(offered)) {
			return t.Slope
		}
	}
	return 0
}

// queueSamples is how many intervals the phase of a step should have, so that its last quarter has a trend too.
const queueSamples = 4 * trendSamples

// stepInterval returns the limits.interval of a step whose phase lasts that long: the workload's
// own, or the longest fraction of it that gives queueSamples. It has to be a whole fraction,
// because the windows of thresholds are multiples of the interval.
func stepInterval(own, phase time.Duration) time.Duration {
	interval := own
	for n := time.Duration(2); interval*queueSamples > phase && own/n >= workloads.MinInterval; n++ {
		if own%(n*time.Microsecond) == 0 {
			interval = own / n
		}
	}
	return interval
}

// evaluateSendQueue evaluates an implicit threshold: the target responds to sends as fast as they are offered.
// Otherwise their queue grows, and the step merely ended before they timed out. Comparing throughput with the
// offered rate would not work, because in a short phase they differ by the sends in flight at its end.
func evaluateSendQueue(rec *results.Record, phase string) results.Threshold {
	t := results.Threshold{Expression: phase + ".send queue bounded", Passed: true, Actual: i18n.Coded("actual.bounded", "bounded")}
	fastest := minSendLatency(&rec.Run, phase)
	var samples []sample
	var offered, completed int64
	for _, p := range rec.Points {
		if p.Phase != phase {
			continue
		}

		send := p.Ops[results.OpSend]
		offered += send.Planned
		completed += send.Count + send.Errors

		// A distant target has rate × round trip in flight without any queue, and more as a ramp rises.
		inTransit := math.Round(results.PerSecond(send.Planned, time.Duration(p.SpanMillis)*time.Millisecond) * fastest.Seconds())
		samples = append(samples, sample{Seconds: float64(p.EndMillis) / 1e3, Messages: float64(offered-completed) - inTransit})
	}

	if growth := queueGrowth(samples, offered); growth > 0 {
		t.Passed = false
		t.Actual = i18n.Coded("actual.queueGrowth", "%+.1f pending sends per second", growth)
	}
	return t
}

// minSendLatency returns the lowest latency of a send or request in a phase, or 0 if none completed.
func minSendLatency(run *results.Run, phase string) time.Duration {
	var all []int64
	for p, o := range run.Operations {
		if p.Name == phase && (o.Name == results.OpSend || o.Name == results.OpReply) && o.Latency.Count > 0 {
			all = append(all, o.Latency.Min)
		}
	}

	if len(all) == 0 {
		return 0
	}
	return time.Duration(slices.Min(all)) * time.Microsecond
}
