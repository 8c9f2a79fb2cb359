package chart

import (
	"math"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"rmqbench/report/tty"
)

// labelStrip is the strip of phase labels above the plot.
type labelStrip struct {
	labels []placedLabel
	height vg.Length
}

type placedLabel struct {
	text string
	x    vg.Length // left edge
	row  int       // from the plot upwards
	tick vg.Length // middle of its phase
}

// placeLabels finds room for the name of each phase above its band, in the
// lowest row where it does not touch its neighbour. When there are too many,
// every second one is named, or every third, and so on.
func (c *Chart) placeLabels(data draw.Canvas) labelStrip {
	for nth := 1; nth <= len(c.Bands); nth++ {
		if out, ok := c.placeEvery(nth, data); ok {
			return out
		}
	}
	return labelStrip{}
}

func (c *Chart) placeEvery(nth int, data draw.Canvas) (labelStrip, bool) {
	var out labelStrip
	var ends [maxRows]vg.Length
	st, span := textStyle(inkMuted, fontTick), c.X(1)
	for i := 0; i < len(c.Bands); i += nth {
		from, to := max(c.Bands[i].From, span.Min), min(c.Bands[i].To, span.Max)
		if to <= from {
			continue
		}
		mid := data.Min.X + data.Size().X*vg.Length(span.Normalize(span.Min, span.Max, (from+to)/2))
		name := fitLabel(c.Bands[i].Label, st, data.Size().X/3)
		w := st.Width(name)
		x := min(max(mid-w/2, data.Min.X), data.Max.X-w)
		row := 0
		for row < maxRows && ends[row] > x {
			row++
		}
		if row == maxRows {
			return out, false
		}
		ends[row] = x + w + 6
		out.labels = append(out.labels, placedLabel{name, x, row, mid})
		out.height = max(out.height, vg.Length(row+1)*(fontTick+3)+3)
	}
	return out, true
}

// draw writes the labels above area, each with a line down to its phase.
func (l labelStrip) draw(area draw.Canvas) {
	st := textStyle(inkMuted, fontTick)
	st.YAlign = draw.YBottom
	for _, p := range l.labels {
		y := area.Max.Y + vg.Length(p.row)*(fontTick+3) + 3
		if p.row > 0 {
			area.StrokeLine2(draw.LineStyle{Color: inkGrid.color(), Width: 0.8}, p.tick, area.Max.Y, p.tick, y)
		}
	}
	for _, p := range l.labels {
		area.FillText(st, vg.Point{X: p.x, Y: area.Max.Y + vg.Length(p.row)*(fontTick+3) + 3}, p.text)
	}
}

// wideText measures text as readers' screens will show it. The font that charts
// are laid out with has no Chinese characters, each of which is as wide as the
// font is high.
type wideText struct{ text.Handler }

var textHandler = wideText{plot.DefaultTextHandler}

// Box implements text.Handler.
func (h wideText) Box(txt string, f font.Font) (width, height, depth vg.Length) {
	wide := 0
	narrow := strings.Map(func(r rune) rune {
		if tty.RuneWidth(r) == 2 {
			wide++
			return -1
		}
		return r
	}, txt)
	width, height, depth = h.Handler.Box(narrow, f)
	return width + vg.Length(wide)*f.Size, height, depth
}

// Draw implements text.Handler. It corrects the alignment, which the embedded handler computes from its own
// widths.
func (h wideText) Draw(c vg.Canvas, txt string, sty text.Style, pt vg.Point) {
	own, _, _ := h.Handler.Box(txt, sty.Font)
	real, _, _ := h.Box(txt, sty.Font)
	sin, cos := math.Sincos(sty.Rotation)
	shift := vg.Length(sty.XAlign) * (real - own)
	sty.Handler = h.Handler
	h.Handler.Draw(c, txt, sty, pt.Add(vg.Point{X: shift * vg.Length(cos), Y: shift * vg.Length(sin)}))
}
