package chart

import (
	"strings"

	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// Segment is a part of a stacked bar.
type Segment struct {
	Shade int // index in Chart.Shades
	Value float64
}

// stackPanel has a stacked bar for each row.
type stackPanel struct {
	bars   [][]Segment
	format func(float64) string
}

// AddStacks adds a panel to the right of the others, with a stacked bar for each of the chart's Rows. Each panel has its
// own scale, so the bars are labelled with their totals and the horizontal axis has no ticks.
func (c *Chart) AddStacks(title string, format func(float64) string, bars [][]Segment) {
	c.stacks = append(c.stacks, stackPanel{bars, format})
	panels := float64(len(c.stacks))
	c.Bands = append(c.Bands, Band{title, panels - 1, panels})
	c.X = func(int) Scale { return Scale{Max: panels} }
	c.Y = RowScale(c.Rows)
	for i, name := range c.Rows { // a wider fallback font must not push the end of a name under its bar
		c.Y.ticks[i].Label += strings.Repeat(" ", len(name)/4)
	}
}

func (d backdrop) drawStacks(c draw.Canvas, tx, ty transform) {
	const half = barRow/2 - 2
	st := textStyle(inkText, fontTick-1)
	st.YAlign = draw.YCenter

	for panel, p := range d.stacks {
		bars := p.bars
		totals := make([]float64, len(bars))
		longest := 1.
		for row, bar := range bars {
			for _, s := range bar {
				totals[row] += s.Value
			}
			longest = max(longest, totals[row])
		}

		labelRoom := st.Width(p.format(longest)) + 14
		for row, bar := range bars {
			x := tx(float64(panel))
			y := ty(float64(len(bars)-row) - 0.5)
			for _, s := range bar {
				width := max(0, tx(1)-tx(0)-labelRoom) * vg.Length(s.Value/longest)
				gap := min(1, width/4) // separates neighbours without relying on colour
				d.Shades[s.Shade].fill(c, vg.Rectangle{Min: vg.Point{X: x, Y: y - half}, Max: vg.Point{X: x + width - gap, Y: y + half}})
				x += width
			}

			if len(bar) > 0 {
				c.FillText(st, vg.Point{X: x + 4, Y: y + 1.5}, p.format(totals[row]))
			}
		}
	}
}
