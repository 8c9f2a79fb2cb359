package load

import (
	"context"
	"log/slog"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
)

const clockRounds = 8 // round trips for each comparison with a generator's clock

// clockOffset is how far a generator's clock is ahead of the coordinator's, plus or minus uncertainty.
type clockOffset struct{ ahead, uncertainty time.Duration }

// correction returns the offset if it exceeds its uncertainty, and otherwise 0, so that a clock that processes share
// is never adjusted.
func (c clockOffset) correction() time.Duration {
	if c.ahead.Abs() <= c.uncertainty {
		return 0
	}
	return c.ahead
}

// measureClock compares clocks by Cristian's algorithm: the fastest round trip has the smallest uncertainty.
func (g *link) measureClock(ctx context.Context, c *clock.Run) (best clockOffset, err error) {
	for i := range clockRounds {
		sent := c.Now()
		theirs, err := g.Now(ctx)
		if err != nil {
			return best, err
		}
		if half := c.Since(sent) / 2; i == 0 || half < best.uncertainty {
			best = clockOffset{theirs.Sub(sent.Add(half)), half}
		}
	}

	return best, nil
}

// prepare measures the clock of each generator, and sends it the preparation with its own correction.
func (f fleet) prepare(ctx context.Context, c *clock.Run, common generator.Preparation) error {
	return f.each(func(g *link) (err error) {
		g.offset, err = g.measureClock(ctx, c)
		if err != nil {
			return err
		}

		own := common
		own.ClockAhead = g.offset.correction()
		return g.Prepare(ctx, own)
	})
}

// clockUncertainty returns the maximum error in the difference between the corrected times of two generators.
func (f fleet) clockUncertainty() (d time.Duration) {
	for _, g := range f {
		d = max(d, 2*(g.offset.uncertainty+(g.offset.ahead-g.offset.correction()).Abs()))
	}
	return d
}

// describeClocks adds the offsets of the generators' clocks to their shares, and measures how far the clocks have
// drifted.
func (f fleet) describeClocks(c *clock.Run, shares []results.GeneratorShare) {
	_ = f[:len(shares)].each(func(g *link) error { // a generator that has died has no drift
		s := &shares[g.index]
		s.ClockOffsetMicros = g.offset.ahead.Microseconds()
		s.ClockUncertaintyMicros = (g.offset.uncertainty + time.Microsecond - 1).Microseconds()
		now, err := g.measureClock(context.Background(), c)
		if err == nil {
			s.ClockDriftMicros = new((now.ahead + g.offset.correction() - g.offset.ahead).Microseconds())
		}
		return err
	})
}

// targetClock describes how the target's clocks differ from this machine's.
type targetClock struct {
	known bool          // the clocks of all masters were read
	ahead time.Duration // of the first master
	// skew is added to the delivery time of timer messages. A message that arrives up to tolerance early counts
	// as on time.
	skew, tolerance time.Duration
}

// measureTargetClock compares the target's clocks with this machine's. reader may be nil.
func measureTargetClock(ctx context.Context, reader driver.ClockReader, log *slog.Logger) (c targetClock) {
	if reader == nil {
		return c
	}

	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()

	clocks, err := reader.Clocks(ctx)
	if err != nil {
		log.Info("cannot read the target's clock", "error", err)
	}

	if len(clocks) > 0 {
		c.ahead = clocks[0].Ahead
		c.known = err == nil
		c.skew, c.tolerance = timerSkew(clocks)
	}

	return c
}

// unknownTiming returns the timing settings that the plan depends on, but that the run could not read.
func unknownTiming(l *layout.Layout, isClockUnknown bool) results.UnknownTiming {
	usesLevels := l.Plan.Uses(workloads.DelayLevels)
	_, hasLevels := l.Broker["messageDelayLevel"]
	sendsLevelsAsTimes := usesLevels && (l.AlwaysPops || !hasLevels)
	sendsTimes := l.Plan.Uses(workloads.Timers) || sendsLevelsAsTimes

	return results.UnknownTiming{
		DelayLevels: usesLevels && l.IsUnknown("messageDelayLevel"),
		Clock:       sendsTimes && isClockUnknown,
	}
}

// timerSkew computes targetClock.skew and tolerance. Any master may deliver any message, so if the masters'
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
