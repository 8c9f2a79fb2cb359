package compare

import (
	"math"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/locale"
)

// Curve is a time that depends on a count, such as the CPU time per message on the number of topics.
type Curve struct {
	Label  string
	Points plotter.XYs // X is the count, and Y the time in microseconds; both are positive
}

// CurvesSVG draws curves on logarithmic axes, as an SVG file. At least one must have points. The others are left out,
// but keep their colour, so that several plots agree.
func CurvesSVG(title string, curves []Curve) []byte {
	c := chart.Chart{Name: "curves", Title: title}
	from := math.Inf(1)
	to := 0.0
	for i, curve := range curves {
		if len(curve.Points) > 0 {
			c.Series = append(c.Series, chart.Series{Label: curve.Label, Style: i, Points: curve.Points})
		}
		for _, p := range curve.Points {
			from, to = min(from, p.X), max(to, p.X)
		}
	}

	low, high := chart.Range(c.Series)
	c.X = func(int) chart.Scale { return chart.LogCountScale(from, to) }
	c.Y = chart.LogLatencyScale(low/chart.Headroom, high*chart.Headroom, 9)
	c.Description = chart.Describe(locale.English, c.Series, locale.Micros)
	return c.SVG(chart.Half, c.Name, true)
}
