package capacity

import (
	"math"
	"slices"

	"github.com/montanaflynn/stats"
)

// Sample is the size of a backlog at a time.
type Sample struct {
	Seconds  float64
	Messages float64
}

// Trend says whether a backlog grows in a phase.
type Trend struct {
	Slope  float64 `json:"slope"`  // growth in messages a second: the median over all pairs of samples
	Least  float64 `json:"least"`  // the slope is at least this, with 95 % confidence
	Share  float64 `json:"share"`  // growth as a share of the messages that arrive
	Grows  bool    `json:"grows"`  // it certainly grows, and by more than GrowthShare
	Enough bool    `json:"enough"` // there were enough samples to tell
}

const (
	// GrowthShare is the share of arriving messages by which a backlog may grow without
	// counting as growing. Near the limit a backlog goes up and down, and at a higher
	// rate more messages are on their way.
	GrowthShare = 0.01
	// TrendSamples is how many samples a trend needs.
	TrendSamples = 8
)

// TrendOf returns whether a backlog grows while rate messages a second arrive. The
// slope is the Theil–Sen estimator, the median over all pairs of samples, which a few
// outliers do not change. Its lower bound is Sen's, from the variance of Kendall's
// count of pairs in order.
func TrendOf(samples []Sample, rate float64) Trend {
	var slopes []float64
	for i, a := range samples {
		for _, b := range samples[i+1:] {
			if b.Seconds > a.Seconds {
				slopes = append(slopes, (b.Messages-a.Messages)/(b.Seconds-a.Seconds))
			}
		}
	}
	if len(samples) < TrendSamples || len(slopes) == 0 {
		return Trend{}
	}
	slices.Sort(slopes)
	n, pairs := float64(len(samples)), len(slopes)
	const confidence = 1.645 // of one side, 95 %
	spread := confidence * math.Sqrt(n*(n-1)*(2*n+5)/18)
	median, _ := stats.Median(slopes) // fails only for empty input
	t := Trend{
		Slope: median, Enough: true,
		Least: slopes[max(0, int((float64(pairs)-spread)/2))],
	}
	if rate > 0 {
		t.Share = t.Slope / rate
	}
	t.Grows = t.Least > 0 && t.Share > GrowthShare
	return t
}

const (
	// queueShare is the share of a phase's sends by which the queue of unanswered sends may grow.
	queueShare = 0.002
	// queueNoise is how many sends it may grow by in any case: a sample may just catch one in flight.
	queueNoise = 2
)

// QueueGrowth returns by how many messages a second a queue of unanswered sends grows, or 0 if
// it does not. offered is the number of messages that were due over all samples. It looks at all
// samples, then at their last half, their last quarter and so on, because a rising rate overloads
// the target only towards the end. A stall that the target recovers from is no growth. The result
// is 0 with fewer than TrendSamples samples.
func QueueGrowth(samples []Sample, offered int64) float64 {
	for ; len(samples) >= TrendSamples; samples = samples[len(samples)/2:] {
		t := TrendOf(samples, 0)
		growth := t.Slope * (samples[len(samples)-1].Seconds - samples[0].Seconds)
		if t.Least > 0 && growth > max(queueNoise, queueShare*float64(offered)) {
			return t.Slope
		}
	}
	return 0
}
