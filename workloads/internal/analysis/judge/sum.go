package judge

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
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
	Bytes     int64 // of the bodies of Completed
	// Offered is Planned if that is known from the schedule, and otherwise 0.
	Offered int64
	// Omitted counts the successes that are missing from Times, because their time was negative or unknown.
	Omitted int64
}

// Value returns a metric by its name in thresholds. A percentile that falls among failed messages is +Inf,
// because those rank slowest. ok is false if there are too few samples.
func (s *Sum) Value(metric string) (value float64, ok bool) {
	operation := results.Operation{
		Planned:        s.Planned,
		Count:          s.Count,
		Completed:      s.Completed,
		CompletedBytes: s.Bytes,
		Errors:         map[string]int64{"": s.Failed},
		Rate:           results.PerSecond(s.Completed, s.Span),
		Latency:        results.LatencyOfDue(s.Times, s.Failed, metric),
	}
	return results.OperationMetric(metric, &operation, s.Span)
}

// Format formats a value in the unit of its threshold.
func (s *Sum) Format(threshold workloads.Threshold, value float64) i18n.Message {
	if math.IsInf(value, 1) {
		share := i18n.Percent(float64(s.Failed) / float64(s.Samples()))
		if threshold.Op == results.OpProcessed || threshold.Op == results.OpFlow {
			return i18n.Coded("actual.neverCompleted", "not completed: %s of the messages", share)
		}
		if isOfDeliveries(threshold) {
			return i18n.Coded("actual.neverReceived", "not received: %s of the messages", share)
		}
		return i18n.Coded("actual.errors", "n/a: %s of the messages had errors", share)
	}

	if threshold.Metric == "rate" && s.Offered > 0 {
		return i18n.Coded("actual.ofOffered", "%s of %s offered", threshold.FormatValue(value),
			threshold.FormatValue(results.PerSecond(s.Offered, s.Span)))
	}
	return FormatValue(threshold, value)
}

// Samples returns how many messages the percentiles rank, including failed ones.
func (s *Sum) Samples() int64 {
	if s.Times == nil {
		return s.Failed
	}
	return s.Times.TotalCount() + s.Failed
}

// addOperation adds an operation of a phase. What counts as failed depends on the threshold: failed requests are among the
// errors of sends, but not in their latencies.
func (s *Sum) addOperation(operation *results.Operation, threshold workloads.Threshold) {
	timed := *operation
	if threshold.ServiceTime {
		timed.Latency = operation.ServiceTime
	}

	s.Offered += operation.Planned
	s.Count += operation.Count
	s.Omitted += timed.Omitted()
	s.Completed += operation.Completed
	s.Bytes += operation.CompletedBytes

	if threshold.Metric != "errorRate" {
		s.Planned += operation.Planned
		s.Failed += timed.Latency.Failed
		return
	}

	// Unlike operation.Planned, this leaves out the sends that a dead generator had in flight.
	s.Planned += operation.Count + operation.Failures() + operation.OneWay
	s.Failed += operation.Failures()
}
