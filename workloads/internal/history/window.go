package history

import (
	"strconv"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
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

// Samples returns how many messages the percentiles rank, including failed ones.
func (s *Sum) Samples() int64 {
	if s.Times == nil {
		return s.Failed
	}
	return s.Times.TotalCount() + s.Failed
}

// Window has the messages of a threshold that completed in one of its windows.
type Window struct {
	*Sum
	Length, End time.Duration // End counts from the start of the load
	// Log returns another histogram of these messages, such as results.LogLateness. It is nil without samples.
	Log func(name string) *hdrhistogram.Histogram
}

// WindowValue is what the history keeps of a Window: the metric of its threshold, in that threshold's unit.
type WindowValue struct {
	Threshold int          // index in the plan
	Value     *Number      // nil if there are too few samples
	Text      i18n.Message // Value with its window, for display
	Slowest   Number       // in microseconds

	// For a latency of sends, these are the same metric of its two parts.
	Lateness    time.Duration
	ServiceTime Number
}

// Number is a value that may be +Inf, which JSON can hold only as a string.
type Number float64

// MarshalText implements encoding.TextMarshaler.
func (n Number) MarshalText() ([]byte, error) {
	return strconv.AppendFloat(nil, float64(n), 'g', -1, 64), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Number) UnmarshalText(text []byte) error {
	value, err := strconv.ParseFloat(string(text), 64)
	*n = Number(value)
	return err
}
