package chart

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"rmqbench/report/reporttest"
)

func TestRateScale(t *testing.T) {
	t.Parallel()

	for _, r := range [][2]float64{{0.5, 0.6}, {1, 1e6}, {900, 1100}, {1100, 4200}, {1000, 80_000}} {
		for _, n := range []int{5, 12} {
			s := RateScale(r[0], r[1], n)
			named := 0
			for _, tick := range s.ticks {
				if tick.Value < r[0] || tick.Value > r[1] || math.IsNaN(tick.Value) {
					t.Errorf("%v: a tick at %g", r, tick.Value)
				}
				if tick.Label != "" {
					named++
				}
			}

			if named < 1 || named > 14 {
				t.Errorf("%v with room for %d: %d names", r, n, named)
			}
		}
	}
}

// The data lies within each axis, ticks ascend, and there are neither too few labels nor too many.
func TestAxes(t *testing.T) {
	t.Parallel()

	check := func(name string, s Scale, low, high float64) {
		t.Helper()

		labels := 0
		last := math.Inf(-1)
		for _, tick := range s.ticks {
			if tick.Value <= last {
				t.Errorf("%s: ticks do not rise: %v", name, s.ticks)
			}
			last = tick.Value
			if tick.Label != "" && tick.Value >= s.Min && tick.Value <= s.Max {
				labels++
			}
		}

		if labels < 2 || labels > 13 {
			t.Errorf("%s: %d labels: %v", name, labels, s.ticks)
		}

		for _, v := range []float64{low, high} {
			if n := s.Normalize(s.Min, s.Max, v); n < -1e-9 || n > 1+1e-9 || math.IsNaN(n) {
				t.Errorf("%s: %v is at %v", name, v, n)
			}
		}
	}

	for exp := -2; exp < 13; exp++ {
		for _, m := range []float64{1, 1.9, 3, 7.77} {
			v := m * math.Pow(10, float64(exp))
			check(fmt.Sprint("linear ", v), LinearScale(v, 5, ShortCount), 0, v)
			check(fmt.Sprint("counts ", v), CountScale(v, 5), 0, v)
			for _, span := range []float64{1, 2, 11, 90, 4e3, 1e6, 1e9} {
				check(fmt.Sprintf("latency %v to %v", v, v*span), LatencyScale(v, v*span), max(1, v), max(1, v*span))
			}
		}
	}

	// Runs of about the same height share an axis.
	for high, want := range map[float64]float64{
		0.97: 2, 1.5: 2, 2: 3, 1960: 3000, 2100: 3000, 2800: 3000, 4700: 5000, 4900: 10_000, 96: 100,
	} {
		for name, s := range map[string]Scale{
			"linear": LinearScale(RoundTop(high), 5, ShortCount), "counts": CountScale(RoundTop(high), 5),
		} {
			if low := 5.0; name == "counts" && want < low {
				continue
			}
			if math.Abs(s.Max-want) > 1e-9*want {
				t.Errorf("%s: the axis for %v ends at %v, want %v", name, high, s.Max, want)
			}
		}

		check(fmt.Sprint("shared ", high), LinearScale(RoundTop(high), 5, ShortCount), 0, high)
	}

	for top := range 100 {
		for _, tick := range CountScale(float64(top), 5).ticks {
			if tick.Value != math.Trunc(tick.Value) {
				t.Errorf("counts up to %d have a tick at %v", top, tick.Value)
			}
		}
	}

	for _, end := range []float64{0, 1, 5, 74, 90, 179, 181, 3600, 7300, 86400, 60 * 86400, 1e10} { // the last is in a damaged run
		for _, n := range []int{5, 12} {
			check(fmt.Sprintf("time %v in %d", end, n), TimeAxis{To: end}.Scale(n), 0, end)
		}
	}

	for _, n := range []int64{1, 10, 100, 12345, 10_000_000} {
		s := PercentileScale(n)
		if p := s.Normalize(s.Min, s.Max, PercentileX(100*(1-1/float64(max(n, 2))))); p < 0 || p > 1+1e-9 {
			t.Errorf("percentiles of %d samples: the last is at %v", n, p)
		}
	}
}

// Every colour has the WCAG AA contrast of 4.5 to 1 with the background and the bands.
func TestContrast(t *testing.T) {
	t.Parallel()

	for _, i := range append([]palette{inkMuted, inkBad, inkWarn}, inkSeries...) {
		for _, c := range []struct{ fg, bg string }{
			{i.light, inkPaper.light}, {i.light, inkBand.light}, {i.dark, inkPaper.dark}, {i.dark, inkBand.dark},
		} {
			if r := reporttest.Contrast(t, c.fg, c.bg); r < 4.5 {
				t.Errorf("%s: %s on %s has %.2f", i.class, c.fg, c.bg, r)
			}
		}
	}
}

func TestSeriesStylesDiffer(t *testing.T) {
	t.Parallel()

	seen := map[string]int{}
	for i := range 56 {
		st, colour := appearanceOf(i)
		look := fmt.Sprint(st, colour)
		if other, ok := seen[look]; ok {
			t.Errorf("styles %d and %d look the same: %s", other, i, look)
		}
		seen[look] = i
	}
}

func TestLinesBreakAtGaps(t *testing.T) {
	t.Parallel()

	y := func(vs ...float64) (pts plotter.XYs) {
		for i, v := range vs {
			pts = append(pts, plotter.XY{X: float64(i), Y: v})
		}
		return pts
	}

	for _, c := range []struct {
		pts   plotter.XYs
		parts string
		alone string
	}{
		{y(1, 2, 3), "[3]", "[]"},
		{y(1, Gap, 3), "[]", "[0 2]"},
		{y(Gap, 1, 2, Gap, 3, Gap, 4, 5), "[2 2]", "[4]"},
		{y(Gap, Gap), "[]", "[]"},
		{nil, "[]", "[]"},
	} {
		l := Series{Points: c.pts}
		parts := []int{}
		standalone := []int{}

		for _, p := range l.segments() {
			parts = append(parts, len(p))
		}

		for i, p := range c.pts {
			if !math.IsNaN(p.Y) && l.isIsolated(i) {
				standalone = append(standalone, i)
			}
		}

		if fmt.Sprint(parts) != c.parts || fmt.Sprint(standalone) != c.alone {
			t.Errorf("%v: parts %v, want %s; alone %v, want %s", c.pts, parts, c.parts, standalone, c.alone)
		}
	}
}

// A long legend does not shrink the plot, even on a phone.
func TestLongLegend(t *testing.T) {
	t.Parallel()

	axis := LinearScale(1, 5, ShortCount)
	c := &Chart{Name: "many", X: func(int) Scale { return axis }, Y: axis}
	for i := range 24 {
		c.Series = append(c.Series, Series{
			Label: fmt.Sprintf("java-single 16KiB queues=%d SYNC_FLUSH", i), Style: i, Points: plotter.XYs{{X: 0, Y: 0}, {X: 1, Y: 1}},
		})
	}

	svg := c.SVG(Narrow, "many", false)
	var width, height, left, top, right, bottom float64
	_, frame, _ := strings.Cut(string(svg), `viewBox="0 0 `)
	if _, err := fmt.Sscanf(frame, `%f %f" data-area="%f %f %f %f"`, &width, &height, &left, &top, &right, &bottom); err != nil ||
		bottom-top < 150 || bottom > height {
		t.Errorf("the plot goes down from %v to %v in a drawing of %v (%v)", top, bottom, height, err)
	}
}

func TestLongRowNamesLeaveRoomForBars(t *testing.T) {
	t.Parallel()

	c := &Chart{X: func(int) Scale { return LinearScale(1, 5, ShortCount) }}
	c.AddBar(strings.Repeat("long-", 20), 0, 1, 0)
	c.Y = RowScale(c.Rows)
	svg := c.SVG(Narrow, "rows", false)
	var left, top, right float64
	_, area, _ := strings.Cut(string(svg), `data-area="`)
	_, _ = fmt.Sscan(area, &left, &top, &right)
	if !(right-left > 50) {
		t.Errorf("the bars go from %v to %v", left, right)
	}
}

// Phase labels neither overlap nor leave the chart, however many there are.
func TestLabelsDoNotTouch(t *testing.T) {
	t.Parallel()

	st := textStyle(inkMuted, fontTick)
	for n := 1; n < 60; n += 3 {
		c := &Chart{X: TimeAxis{To: float64(n)}.Scale, Y: LinearScale(1, 5, ShortCount)}
		for i := range n {
			c.Bands = append(c.Bands, Band{fmt.Sprintf("phase number %d", i), float64(i), float64(i + 1)})
		}

		for _, width := range []float64{300, 800} {
			area := newTestCanvas(width, 200)
			placed := c.placeLabels(c.Bands, inkMuted, area)
			if len(placed.labels) == 0 {
				t.Errorf("%d phases in %v: none is named", n, width)
			}

			ends := map[int]float64{}
			for _, l := range placed.labels {
				if float64(l.x) < ends[l.row] || float64(l.x) < 0 || float64(l.x+st.Width(l.text)) > width+1e-6 {
					t.Errorf("%d phases in %v: %q at %v in row %d touches", n, width, l.text, l.x, l.row)
				}
				ends[l.row] = float64(l.x + st.Width(l.text))
			}
		}
	}
}

// The names of events at nearly the same time are not drawn over each other.
func TestMarkerLabelsAreStacked(t *testing.T) {
	t.Parallel()

	c := &Chart{Markers: []Marker{{"kill", 9}, {"a leaves", 3}, {"b leaves", 3}, {"", 3.1}, {"cut", 3.1}}}
	c.SetTime(TimeAxis{To: 10})

	var got []string
	for _, l := range c.placeLabels(c.markerBands(), inkText, newTestCanvas(400, 200)).labels {
		got = append(got, fmt.Sprint(l.text, " ", l.row))
	}

	if want := []string{"a leaves 0", "b leaves 1", "cut 2", "kill 0"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// newTestCanvas returns a drawing area of its own.
func newTestCanvas(width, height float64) draw.Canvas {
	return draw.New(vgsvg.New(vg.Length(width), vg.Length(height)))
}

func TestRejectionsAreNamedInTheLegend(t *testing.T) {
	t.Parallel()
	c := Chart{Rejected: []Band{{"rejected", 1, 2}, {"rejected", 3, 4}}}
	if legend := c.Legend(); len(legend) != 1 || legend[0].Label != "rejected" {
		t.Errorf("the legend is %v", legend)
	}
}

func TestTextKeepsItsWidthInAnyFont(t *testing.T) {
	t.Parallel()
	canvas, area := Wide.newCanvas()
	area.FillText(textStyle(inkText, 10), area.Min, "生产者")
	if svg := canvas.String(); !strings.Contains(svg, `textLength="30"`) {
		t.Error(svg)
	}
}
