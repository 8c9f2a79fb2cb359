package compare

import (
	"fmt"
	"math"
	"strings"

	"rmqbench/report/internal/chart"
)

// BarPanel has one metric for several rows.
type BarPanel struct {
	Title  string
	Values map[string]float64 // by the name of the row; a row without a finite value has no bar
	Format func(float64) string
}

// BarsSVG draws panels of horizontal bars side by side, as an SVG file. Each panel has its own linear scale from zero, and
// each row its own colour. It needs at least one panel.
func BarsSVG(title string, rows []string, panels []BarPanel) []byte {
	c := chart.Chart{Name: "bars", Title: title, Rows: rows, NoLegend: true}
	for i := range rows {
		c.Shades = append(c.Shades, chart.Shade{Style: i, Opacity: 0.85})
	}

	var sentences []string
	for _, p := range panels {
		bars := make([][]chart.Segment, len(rows))
		for i, row := range rows {
			if v, ok := p.Values[row]; ok && !math.IsInf(v, 0) {
				bars[i] = []chart.Segment{{Shade: i, Value: v}}
				sentences = append(sentences, fmt.Sprintf("%s, %s: %s.", p.Title, row, p.Format(v)))
			}
		}
		c.AddStacks(p.Title, p.Format, bars)
	}

	c.Description = strings.Join(sentences, " ")
	return c.SVG(chart.Wide, c.Name, true)
}
