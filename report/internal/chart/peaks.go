package chart

import (
	"math"
	"slices"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/locale"
)

const (
	peakFactor = 2  // a peak is more than this many times as high as the other values
	peakShare  = 20 // at most one in this many points of a series can be a peak
)

// ClipPeaks lowers the axis of a fitted chart if a few short peaks would flatten all its lines. A peak is then marked at
// the top of the plot, and the legend gives its value. A series in the style Reference is never clipped.
func (c *Chart) ClipPeaks(l locale.Language, u Unit) {
	top := c.highestBelowPeaks()
	if top == 0 { // the peaks are all there is to see
		return
	}

	c.Y = u.Axis(0, top)
	c.Y.Format = u.Format

	for _, s := range c.Series {
		_, high := Range([]Series{s})
		marks := Series{
			Label: l.Sprintf("%s above the axis, up to %s", s.Label, u.Format(high)),
			Style: s.Style,
			Dots:  true,
			Rings: true,
		}

		for _, p := range s.Points {
			if p.Y > c.Y.Max {
				marks.Points = append(marks.Points, plotter.XY{X: p.X, Y: c.Y.Max})
			}
		}

		if len(marks.Points) > 0 {
			c.peaks = append(c.peaks, marks)
		}
	}
}

// highestBelowPeaks returns the highest value that is at most peakFactor times the usual maximum, which ignores the
// highest values of each series.
func (c *Chart) highestBelowPeaks() float64 {
	usual := 0.0
	for _, s := range c.Series {
		values := slices.Sorted(slices.Values(slices.DeleteFunc(YValues(s.Points), math.IsNaN)))
		if s.Style != Reference {
			values = values[:len(values)-len(values)/peakShare]
		}
		if len(values) > 0 {
			usual = max(usual, values[len(values)-1])
		}
	}

	top := 0.0
	for _, s := range c.Series {
		for _, p := range s.Points {
			if p.Y <= peakFactor*usual {
				top = max(top, p.Y)
			}
		}
	}

	return top
}
