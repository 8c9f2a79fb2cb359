package collect

import (
	"context"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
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
func (g *Link) measureClock(ctx context.Context, c *clock.Run) (best clockOffset, err error) {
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

// Prepare measures the clock of each generator, and sends it the preparation with its own correction.
func (f Fleet) Prepare(ctx context.Context, c *clock.Run, common generator.Preparation) error {
	return f.Each(func(g *Link) (err error) {
		g.offset, err = g.measureClock(ctx, c)
		if err != nil {
			return err
		}

		own := common
		own.ClockAhead = g.offset.correction()
		return g.Prepare(ctx, own)
	})
}

// ClockUncertainty returns the maximum error in the difference between the corrected times of two generators.
func (f Fleet) ClockUncertainty() (d time.Duration) {
	for _, g := range f {
		d = max(d, 2*(g.offset.uncertainty+(g.offset.ahead-g.offset.correction()).Abs()))
	}
	return d
}

// DescribeClocks adds the offsets of the generators' clocks to their shares, and measures how far the clocks have
// drifted.
func (f Fleet) DescribeClocks(c *clock.Run, shares []results.GeneratorShare) {
	_ = f[:len(shares)].Each(func(g *Link) error { // a generator that has died has no drift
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
