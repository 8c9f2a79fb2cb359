package setup

import (
	"context"
	"log/slog"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/layout"
)

// TargetClock describes how the target's clocks differ from this machine's.
type TargetClock struct {
	Known bool          // the clocks of all masters were read
	Err   error         // why the clocks that were asked for could not be read
	Ahead time.Duration // of the first master
	// Skew is added to the delivery time of timer messages. A message that arrives up to tolerance early counts
	// as on time.
	Skew, Tolerance time.Duration
}

// MeasureTargetClock compares the target's clocks with this machine's. reader may be nil.
func MeasureTargetClock(ctx context.Context, reader driver.ClockReader, log *slog.Logger) (c TargetClock) {
	if reader == nil {
		return c
	}

	ctx, cancel := context.WithTimeout(ctx, collect.QueryTimeout)
	defer cancel()

	clocks, err := reader.Clocks(ctx)
	if err != nil {
		c.Err = err
		log.Info("cannot read the target's clock", "error", err)
	}

	if len(clocks) > 0 {
		c.Ahead = clocks[0].Ahead
		c.Known = err == nil
		c.Skew, c.Tolerance = timerSkew(clocks)
	}

	return c
}

// UnknownTiming returns the timing settings that the plan depends on, but that the run could not read.
func UnknownTiming(l *layout.Layout, isClockUnknown bool) results.UnknownTiming {
	usesLevels := l.Plan.Uses(workloads.DelayLevels)
	_, hasLevels := l.Broker["messageDelayLevel"]
	sendsLevelsAsTimes := usesLevels && (l.AlwaysPops || !hasLevels)
	sendsTimes := l.Plan.Uses(workloads.Timers) || sendsLevelsAsTimes

	return results.UnknownTiming{
		DelayLevels: usesLevels && l.IsUnknown("messageDelayLevel"),
		Clock:       sendsTimes && isClockUnknown,
	}
}

// timerSkew computes TargetClock.skew and tolerance. Any master may deliver any message, so if the masters'
// clocks disagree, delivery times stay in this machine's clock.
func timerSkew(clocks []driver.Clock) (skew, tolerance time.Duration) {
	first := clocks[0]
	allMatchOurs := true
	skew = first.Ahead.Round(time.Millisecond)
	for _, c := range clocks {
		allMatchOurs = allMatchOurs && c.Ahead.Abs() <= c.Uncertain
		if (c.Ahead - first.Ahead).Abs() > c.Uncertain+first.Uncertain {
			skew = 0
		}
	}

	if allMatchOurs { // no clock differs measurably from this machine's
		return 0, 0
	}

	for _, c := range clocks {
		tolerance = max(tolerance, (c.Ahead-skew).Abs()+c.Uncertain+time.Millisecond)
	}

	return skew, tolerance
}
