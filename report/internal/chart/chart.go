// Package chart draws line charts, bar charts and heat maps as self-contained SVG, using gonum/plot. A chart serves light and
// dark screens, and has a text description for screen readers. The package knows nothing of runs.
//
// In a page, Script adds a cursor and zooming. It gets values, their texts, vertical axes and styles from Hover and Zoom, and
// computes only coordinates and the labels of a time axis. Without the script, a page shows the charts as they were drawn.
package chart

import (
	"fmt"
	"html/template"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"rmqbench/report/locale"
)

// Chart is one drawing: lines over two axes. If the horizontal axis is time, the phases of
// the run are shaded in the background.
type Chart struct {
	Name        string // file name without its extension
	Title       string
	Description string // for screen readers
	X           func(ticks int) Scale
	Y           Scale
	Series      []Series
	Bands       []Band
	Markers     []Marker
	Shades      []Shade   // behind the lines
	Time        *TimeAxis // see SetTime
	NoLegend    bool      // the page names the series itself; see Legend
	Resolution  string    // shown while zoomed, if the points then still join several measurements

	Rejected []Band // periods in which brokers rejected sends

	Rows []string // names of rows of bars, instead of a vertical axis
	Bars []Bar

	peaks  []Series     // dots at the top of the axis, for the values above it; see ClipPeaks
	stacks []stackPanel // see AddStacks
	unit   Unit         // see Fit
	finer  *Chart       // see SetDetail
}

// SetTime makes the horizontal axis a range of a run's time.
func (c *Chart) SetTime(a TimeAxis) {
	c.Time = &a
	c.X = a.Scale
}

// Fit gives the chart a vertical axis that holds its series, and describes them. It returns nil if there are none.
func (c *Chart) Fit(l locale.Language, u Unit) *Chart {
	if len(c.Series) == 0 {
		return nil
	}
	low, high := Range(c.Series)
	c.unit = u
	c.Y = u.Axis(min(low, high), high)
	c.Y.Format, c.Description = u.Format, Describe(l, c.Series, u.Format)
	return c
}

// NonNil removes the nil charts, which had no data.
func NonNil(charts []*Chart) []*Chart {
	return slices.DeleteFunc(charts, func(c *Chart) bool { return c == nil })
}

// Band is one phase on the time axis, in seconds.
type Band struct {
	Label    string
	From, To float64
}

// Marker is one moment on the time axis, marked by a vertical line.
type Marker struct {
	Label string
	At    float64
}

// Size is the size of a chart in viewBox units, which are CSS pixels when it is not scaled.
type Size struct {
	width, height float64
	ticks         int // on the horizontal axis
}

// The sizes for desktops, alone and in pairs, and for phones.
var (
	Wide   = Size{860, 300, 12}
	Half   = Size{440, 280, 6}
	Panel  = Size{520, 270, 7} // in the grid of `rmqbench ui`
	Narrow = Size{360, 300, 5}
)

const (
	fontTick   = 12
	fontLegend = 12.5
	fontTitle  = 15
	rowHeight  = 18
	maxRows    = 3             // of a labelStrip
	headRoom   = 4 * rowHeight // more legend and labels enlarge the chart instead of shrinking the plot
)

func textStyle(i palette, size float64) text.Style {
	return text.Style{
		Color:   i,
		Font:    font.From(font.Font{Typeface: "Liberation", Variant: "Sans"}, vg.Length(size)),
		XAlign:  draw.XLeft,
		YAlign:  draw.YTop,
		Handler: textHandler,
	}
}

// newCanvas returns a canvas and its drawing area within the margins.
func (s Size) newCanvas() (*svgCanvas, draw.Canvas) {
	canvas := &svgCanvas{}
	return canvas, draw.Crop(draw.NewCanvas(canvas, vg.Length(s.width), vg.Length(s.height)), 4, -10, 4, -4)
}

// SVG renders the chart, with id as the prefix of its element IDs. A standalone chart includes its title and
// style sheet.
func (c *Chart) SVG(s Size, id string, standalone bool) []byte {
	if len(c.Rows) > 0 {
		s.height = float64(len(c.Rows)*barRow + barAxis)
	}
	if standalone {
		s.height += rowHeight + 8
	}

	p := c.newPlot(s)
	scratch, sketch := s.newCanvas()
	data := p.DataCanvas(sketch)
	phases := c.placeLabels(c.Bands, inkMuted, data)
	markers := c.placeLabels(c.markerBands(), inkText, data)
	room := vg.Length(headRoom)
	if len(c.stacks) > 0 { // their rows must not shrink, but their axis has no labels
		room = barAxis - 12
	}
	if len(c.Rows) > 0 && c.Time != nil { // the legend and the events must not shrink the rows either
		room = 0
	}

	s.height += float64(max(0, c.drawLegend(scratch, sketch)+phases.height+markers.height-room))
	canvas, area := s.newCanvas()
	if standalone {
		title := textStyle(inkText, fontTitle)
		area.FillText(title, vg.Point{X: area.Min.X, Y: area.Max.Y}, fitLabel(c.Title, title, area.Size().X))
		area.Max.Y -= rowHeight + 8
	}

	area.Max.Y -= c.drawLegend(canvas, area) + phases.height
	plotStart := canvas.Len()
	stripsBottom := vg.Length(s.height) - area.Max.Y
	phases.draw(area)
	area.Max.Y -= markers.height
	markers.draw(area)
	data = p.DataCanvas(area)
	p.Draw(area)

	tx, ty := p.Transforms(&data)
	for _, l := range c.Series {
		for i, link := range l.Links {
			if at := l.Points[i]; link.Href != "" && !l.isGap(i) {
				canvas.writeLink(vg.Point{X: tx(at.X), Y: ty(at.Y)}, link.Href, link.Title)
			}
		}
	}

	if !standalone {
		canvas.hideWhileZoomed(plotStart, fmt.Sprintf(` data-strips="%.1f %d %.1f %d"`,
			stripsBottom, phases.rows(), stripsBottom+markers.height, markers.rows()))
	}

	return c.addRootElement(canvas.Bytes(), s, data.Rectangle, id, standalone)
}

// newPlot builds the plot without its legend and phase labels.
func (c *Chart) newPlot(s Size) *plot.Plot {
	p := plot.New()
	p.BackgroundColor = nil
	x := c.X(s.ticks)
	setAxis(&p.X, x)

	y := c.Y
	y.ticks = slices.Clone(y.ticks)
	for i, t := range y.ticks { // long names of rows must leave room for the bars
		y.ticks[i].Label = fitLabel(t.Label, textStyle(inkText, fontTick), vg.Length(s.width-120))
	}

	setAxis(&p.Y, y)
	p.Add(backdrop{c})

	for _, l := range c.Series {
		l.addTo(p)
	}

	for _, l := range c.peaks {
		l.addTo(p)
	}

	// Adding a line widens the axes, so restore them.
	p.X.Min = x.Min
	p.X.Max = x.Max
	p.Y.Min = c.Y.Min
	p.Y.Max = c.Y.Max
	return p
}

func setAxis(a *plot.Axis, s Scale) {
	a.Min = s.Min
	a.Max = s.Max
	a.Scale = s
	a.Tick.Marker = s
	a.Padding = 0
	a.Label.Text = s.title
	a.Label.TextStyle = textStyle(inkMuted, fontTick)
	a.Label.TextStyle.XAlign = draw.XCenter
	a.Label.TextStyle.YAlign = draw.YBottom
	a.LineStyle = axisLine
	a.Tick.LineStyle = a.LineStyle
	a.Tick.Length = 5
	x := a.Tick.Label.XAlign
	y := a.Tick.Label.YAlign
	a.Tick.Label = textStyle(inkText, fontTick)
	a.Tick.Label.XAlign = x
	a.Tick.Label.YAlign = y
}

// LegendEntry explains a series or a shade.
type LegendEntry struct {
	Label  string
	Class  string // of its colour
	Hidden bool
	Fixed  bool // it is not a series, and cannot be hidden

	isPeak     bool // see ClipPeaks
	drawSample func(area draw.Canvas, x, y, width vg.Length)
}

// Sample returns a piece of the entry's line as an SVG element.
func (e LegendEntry) Sample() template.HTML {
	canvas, area := Narrow.newCanvas()
	e.drawSample(area, 0, 6, 24)
	return template.HTML(`<svg viewBox="0 -12 24 12" aria-hidden="true">` + canvas.String() + "</svg>")
}

// Legend returns the labelled series, the labelled shades, the mark of rejections, and the clipped peaks. These are last,
// because a zoomed chart hides them.
func (c *Chart) Legend() (all []LegendEntry) {
	for _, l := range c.Series {
		_, ink := appearanceOf(l.Style)
		all = append(all, LegendEntry{Label: l.Label, Class: ink.class, Hidden: l.Hidden, drawSample: l.drawSample})
	}

	for _, s := range c.Shades {
		_, ink := appearanceOf(s.Style)
		all = append(all,
			LegendEntry{
				Label: s.Label,
				Class: ink.class,
				Fixed: true,
				drawSample: func(area draw.Canvas, x, y, width vg.Length) {
					s.fill(area, vg.Rectangle{Min: vg.Point{X: x, Y: y - 6}, Max: vg.Point{X: x + width, Y: y + 6}})
				},
			})
	}

	if len(c.Rejected) > 0 {
		all = append(all, LegendEntry{
			Label:      c.Rejected[0].Label,
			Class:      inkBad.class,
			Fixed:      true,
			drawSample: func(area draw.Canvas, x, y, width vg.Length) { area.StrokeLine2(rejectedLine, x, y, x+width, y) },
		})
	}

	for _, l := range c.peaks {
		_, ink := appearanceOf(l.Style)
		all = append(all, LegendEntry{Label: l.Label, Class: ink.class, Fixed: true, isPeak: true, drawSample: l.drawSample})
	}

	return slices.DeleteFunc(all, func(e LegendEntry) bool { return e.Label == "" })
}

// drawLegend draws the legend in rows across the top of area, and returns the height that it takes. With NoLegend it
// draws only the fixed entries, such as shades, whose opacity and hatching a page cannot show.
func (c *Chart) drawLegend(canvas *svgCanvas, area draw.Canvas) vg.Length {
	entries := slices.DeleteFunc(c.Legend(), func(e LegendEntry) bool { return c.NoLegend && !e.Fixed })
	if len(entries) == 0 {
		return 0
	}

	const sample, gap = 30, 14
	st := textStyle(inkText, fontLegend)
	x, y := area.Min.X, area.Max.Y
	for _, l := range entries {
		name := fitLabel(l.Label, st, area.Size().X-sample)
		w := sample + st.Width(name)
		if x > area.Min.X && x+w > area.Max.X {
			x, y = area.Min.X, y-rowHeight
		}

		start := canvas.Len()
		l.drawSample(area, x, y-rowHeight/2+2, sample-6)
		area.FillText(st, vg.Point{X: x + sample, Y: y}, name)
		if l.isPeak { // a zoomed chart clips nothing
			canvas.hideWhileZoomed(start, "")
		}

		x += w + gap
	}

	return area.Max.Y - y + rowHeight + 2
}

// fitLabel cuts s to a width.
func fitLabel(s string, st text.Style, room vg.Length) string {
	if st.Width(s) <= room {
		return s
	}
	r := []rune(s)
	for len(r) > 1 && st.Width(string(r)+"…") > room {
		r = r[:len(r)-1]
	}
	return string(r) + "…"
}

// Bar is a labelled time range in a row of a chart.
type Bar struct {
	row      int // from the top
	from, To float64
	style    int // as Series.Style
	Label    string
}

// AddBar adds a row with a bar between two times in microseconds.
func (c *Chart) AddBar(row string, from, to int64, style int) {
	c.Rows = append(c.Rows, row)
	c.Bars = append(c.Bars, Bar{
		row:   len(c.Rows) - 1,
		from:  float64(max(0, from)),
		To:    float64(max(0, to)),
		style: style,
		Label: locale.Micros(to - from),
	})
}
