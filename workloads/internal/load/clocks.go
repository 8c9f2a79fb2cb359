package load

import (
	"context"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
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

// compareClocks measures the target's clocks, if the admin client can read them.
func (co *coordinator) compareClocks(ctx context.Context) (c targetClock) {
	if co.admin.clocks == nil {
		return c
	}

	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()

	clocks, err := co.admin.clocks.Clocks(ctx)
	if err != nil {
		co.log.Info("cannot read the target's clock", "error", err)
	}

	if len(clocks) > 0 {
		c.ahead = clocks[0].Ahead
		c.known = err == nil
		c.skew, c.tolerance = timerSkew(clocks)
	}

	return c
}

// unknownTiming returns the timing settings that the plan depends on, but that the run could not read.
func (co *coordinator) unknownTiming() results.UnknownTiming {
	levels := co.plan.Uses(workloads.DelayLevels)
	_, hasLevels := co.cfg.Broker["messageDelayLevel"]
	sendsTimes := co.plan.Uses(workloads.Timers) || (levels && (co.layout.AlwaysPops || !hasLevels))
	return results.UnknownTiming{
		DelayLevels: levels && co.layout.IsUnknown("messageDelayLevel"),
		Clock:       sendsTimes && co.cfg.HasOwnClock && !co.targetClock.known,
	}
}

// timerSkew computes targetClock.skew and tolerance. Any master may deliver any message, so if the masters'
// clocks disagree, delivery times stay in this machine's clock.
func timerSkew(clocks []driver.Clock) (skew, tolerance time.Duration) {
	first, ours := clocks[0], true
	skew = first.Ahead.Round(time.Millisecond)
	for _, c := range clocks {
		ours = ours && c.Ahead.Abs() <= c.Uncertain
		if (c.Ahead - first.Ahead).Abs() > c.Uncertain+first.Uncertain {
			skew = 0
		}
	}

	if ours { // no clock differs measurably from this machine's
		return 0, 0
	}

	for _, c := range clocks {
		tolerance = max(tolerance, (c.Ahead-skew).Abs()+c.Uncertain+time.Millisecond)
	}

	return skew, tolerance
}
