package chart

import (
	"math"
	"slices"
)

// Hover has the values of a chart that the page shows under the mouse pointer. They are
// the values from which the lines are drawn; the script of the page only shows them.
type Hover struct {
	X     []int         `json:"x"`  // positions, in units of 1/fullAxis
	At    []string      `json:"at"` // labels of the positions
	Lines []hoverSeries `json:"lines"`
}

type hoverSeries struct {
	Label  string   `json:"label"`
	Values []string `json:"values"` // one for each X; "" where there is none
}

// fullAxis is the length of the axis in Hover.X. Points closer than hoverStep are merged.
const (
	fullAxis  = 10_000
	hoverStep = 25
)

// Hover returns the values for the page's tooltips, or nil if the axes have no formatters.
func (c *Chart) Hover() *Hover {
	if c.X == nil || c.Y.Format == nil || len(c.Series) == 0 {
		return nil
	}
	axis := c.X(Wide.ticks)
	if axis.Format == nil {
		return nil
	}
	place := func(x float64) int { return int(math.Round(fullAxis * axis.Normalize(axis.Min, axis.Max, x))) }
	h := &Hover{}
	for _, l := range c.Series {
		for _, p := range l.Points {
			if x := place(p.X); !math.IsNaN(p.Y) && x >= 0 && x <= fullAxis {
				h.X = append(h.X, x)
			}
		}
	}
	slices.Sort(h.X)
	h.X = thinOut(h.X)
	h.At = make([]string, len(h.X))
	for _, l := range c.Series {
		h.add(l, place, axis.Format, c.Y.Format)
	}
	return h
}

// thinOut leaves out values that are nearer than hoverStep to the one before.
func thinOut(sorted []int) []int {
	out := sorted[:0]
	for _, x := range sorted {
		if len(out) == 0 || x-out[len(out)-1] >= hoverStep {
			out = append(out, x)
		}
	}
	return out
}

// add adds the values of a series at the nearest positions. An unlabelled series is a further run of the
// previous one, and shares its row.
func (h *Hover) add(l Series, place func(float64) int, at, name func(float64) string) {
	if l.Label != "" || len(h.Lines) == 0 {
		h.Lines = append(h.Lines, hoverSeries{Label: l.Label, Values: make([]string, len(h.X))})
	}
	values := h.Lines[len(h.Lines)-1].Values
	last := -1
	for _, p := range l.Points {
		i := h.nearest(place(p.X))
		if math.IsNaN(p.Y) || i < 0 || i == last {
			continue
		}
		last = i
		if values[i] != "" {
			values[i] += " / "
		}
		values[i] += name(p.Y)
		if h.At[i] == "" {
			h.At[i] = at(p.X)
		}
	}
}

func (h *Hover) nearest(x int) int {
	if len(h.X) == 0 {
		return -1
	}
	i, _ := slices.BinarySearch(h.X, x)
	if i == len(h.X) || i > 0 && x-h.X[i-1] < h.X[i]-x {
		i--
	}
	return i
}
