package judge

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
)

// Sum has the totals of an operation over some time. All counts are messages.
type Sum struct {
	Times   *hdrhistogram.Histogram // latencies of successes, in microseconds; may be nil
	Planned int64
	Count   int64 // successes
	Failed  int64
	Span    time.Duration

	// Completed counts the successes that occurred within Span, whenever their messages were due. The other
	// counts are of the messages that were due within Span.
	Completed int64
	// Offered is Planned if that is known from the schedule, and otherwise 0.
	Offered int64
}

// Value returns a metric by its name in thresholds. A percentile that falls among failed messages is +Inf,
// because those rank slowest. ok is false if there are too few samples.
func (s *Sum) Value(metric string) (v float64, ok bool) {
	switch metric {
	case "count":
		return float64(s.Count), true
	case "rate":
		return results.PerSecond(s.Completed, s.Span), s.Span > 0
	case "errorRate":
		return float64(s.Failed) / float64(max(1, s.Planned)), s.Planned > 0
	}
	l := results.LatencyOfDue(s.Times, s.Failed)
	switch {
	case l.AmongFailures(metric):
		return math.Inf(1), true
	case metric == "mean":
		return l.Mean, l.Count > 0
	case metric == "max":
		return float64(l.Max), l.Count > 0
	}
	us := l.At(metric)
	if us == nil {
		return 0, false
	}
	return float64(*us), true
}

// Format formats a value in the unit of its threshold.
func (s *Sum) Format(t workloads.Threshold, v float64) results.Message {
	if math.IsInf(v, 1) {
		share := workloads.Threshold{Unit: "ratio"}.FormatValue(float64(s.Failed) / float64(s.Samples()))
		if t.Op == results.OpReceive || t.Op == results.OpDelivery {
			return results.Msg("actual.neverReceived", "never received: %s of the messages", share)
		}
		return results.Msg("actual.errors", "n/a: %s of the messages had errors", share)
	}
	if t.Metric == "rate" && s.Offered > 0 {
		return results.Msg("actual.ofOffered", "%s of %s offered", t.FormatValue(v), t.FormatValue(results.PerSecond(s.Offered, s.Span)))
	}
	return FormatValue(t, v)
}

// Samples returns how many messages the percentiles rank, including failed ones.
func (s *Sum) Samples() int64 {
	if s.Times == nil {
		return s.Failed
	}
	return s.Times.TotalCount() + s.Failed
}

// add adds an operation of a phase. What counts as failed depends on the metric: failed requests are among the
// errors of sends, but not in their latencies.
func (s *Sum) add(o *results.Operation, metric string) {
	s.Planned += o.Planned
	s.Offered += o.Planned
	s.Count += o.Count
	s.Completed += o.Completed
	if metric != "errorRate" {
		s.Failed += o.Latency.Failed
		return
	}
	for _, n := range o.Errors {
		s.Failed += n
	}
}
