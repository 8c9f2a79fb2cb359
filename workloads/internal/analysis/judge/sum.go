package judge

import (
	"math"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// FormatOf formats a value of a sum in the unit of its threshold.
func FormatOf(s *history.Sum, threshold workloads.Threshold, value float64) i18n.Message {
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

// addOperation adds an operation of a phase. What counts as failed depends on the threshold: failed requests are among the
// errors of sends, but not in their latencies.
func addOperation(s *history.Sum, operation *results.Operation, threshold workloads.Threshold) {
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
