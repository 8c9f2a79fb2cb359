package report

import (
	"maps"
	"slices"

	"rmqbench/report/internal/chart"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// maxAvailabilityRows keeps the chart within one screen. The rows with an outage are kept first.
const maxAvailabilityRows = 16

// availabilityRow is a broker as its producers saw it, or a consumer group.
type availabilityRow struct {
	label    string
	isServed func(*results.Point) bool
	outages  []results.OutagePlace
}

// availabilityChart shows when each broker and each group was served, waiting or failing. A row is
// empty while nobody used it. The result is nil for a run in which nothing happened.
func (g runReport) availabilityChart() *chart.Chart {
	l := g.Lang
	rows := g.availabilityRows()
	if len(rows) == 0 || (len(g.Run.Outages)+len(g.Run.Faults) == 0 && !g.Run.Workload.Drill) {
		return nil
	}

	title := l.Sprintf("Availability")
	if len(rows) > maxAvailabilityRows {
		title = l.Sprintf("Availability: %d of %d {broker|brokers} and groups", maxAvailabilityRows, len(rows))
		slices.SortStableFunc(rows, func(a, b availabilityRow) int { return len(b.outages) - len(a.outages) })
		rows = rows[:maxAvailabilityRows]
	}

	served := chart.Shade{Label: l.Sprintf("being served"), Style: chart.Met, Opacity: 0.45}
	waiting := chart.Shade{Label: l.Sprintf("waiting"), Style: chart.Invalid, Opacity: 0.6, Hatched: true}
	failing := chart.Shade{Label: l.Sprintf("failing"), Style: chart.Failure, Opacity: 1}

	c := g.newTimeChart("availability", title, chart.Send)
	var sentences []string
	for i, row := range rows {
		bottom := float64(len(rows) - 1 - i)
		bar := chart.Box{Low: bottom + 0.2, High: bottom + 0.8}
		servedBoxes := g.servedBoxes(row, bar)

		for _, place := range row.outages {
			shade := &waiting
			if place.Failing {
				shade = &failing
			}

			bar.From = seconds(place.FromMillis)
			bar.To = seconds(place.ToMillis)
			shade.Boxes = append(shade.Boxes, bar)
			servedBoxes = cutBoxes(servedBoxes, bar)
		}

		served.Boxes = append(served.Boxes, servedBoxes...)
		c.Rows = append(c.Rows, row.label)
		sentences = append(sentences, l.Sprintf("Periods without service for %s: %d.", row.label, len(row.outages)))
	}

	c.Y = chart.RowScale(c.Rows)
	c.Shades = slices.DeleteFunc([]chart.Shade{served, waiting, failing}, func(s chart.Shade) bool { return len(s.Boxes) == 0 })
	c.Markers = g.newMarkers(nil, true)
	c.Rejected = nil
	c.Description = l.Paragraph(sentences...)
	return c
}

func (g runReport) availabilityRows() (rows []availabilityRow) {
	visiblePlaces := func(clients string, isOwn func(results.OutagePlace) bool) []results.OutagePlace {
		return slices.DeleteFunc(slices.Collect(g.Run.OutagePlaces(clients)), func(p results.OutagePlace) bool {
			return !isOwn(p) || seconds(p.ToMillis) <= g.From || seconds(p.FromMillis) >= g.End
		})
	}

	var brokers, groups []string
	for _, column := range g.Columns {
		for broker, operations := range column.Brokers {
			if operations[results.OpSend].Count > 0 {
				brokers = append(brokers, broker)
			}
		}
		groups = slices.AppendSeq(groups, maps.Keys(column.Received))
	}
	for place := range g.Run.OutagePlaces(results.Producers) {
		brokers = append(brokers, place.Broker)
	}
	for place := range g.Run.OutagePlaces(results.Consumers) {
		groups = append(groups, place.Group)
	}
	slices.Sort(brokers)
	slices.Sort(groups)

	for _, broker := range slices.Compact(brokers) {
		rows = append(rows, availabilityRow{
			label:    g.Lang.Sprintf("sends to %s", g.Lang.Message(results.Outage{Broker: broker}.BrokerName())),
			isServed: func(p *results.Point) bool { return p.Brokers[broker][results.OpSend].Count > 0 },
			outages:  visiblePlaces(results.Producers, func(p results.OutagePlace) bool { return p.Broker == broker }),
		})
	}
	for _, group := range slices.Compact(groups) {
		rows = append(rows, availabilityRow{
			label:    g.Lang.Sprintf("group %s", locale.Clean(group)),
			isServed: func(p *results.Point) bool { return p.Received[group] > 0 },
			outages:  visiblePlaces(results.Consumers, func(p results.OutagePlace) bool { return p.Group == group }),
		})
	}
	return rows
}

// servedBoxes returns a copy of bar for each series of columns in which a row was served.
func (g runReport) servedBoxes(row availabilityRow, bar chart.Box) (boxes []chart.Box) {
	wasServed := false
	for _, column := range g.Columns {
		isServed := row.isServed(&column.Point)
		if isServed && !wasServed {
			bar.From = column.Time - column.Span/2
			boxes = append(boxes, bar)
		}
		if isServed {
			boxes[len(boxes)-1].To = column.Time + column.Span/2
		}
		wasServed = isServed
	}
	return boxes
}

// cutBoxes returns the parts of boxes that lie before or after another.
func cutBoxes(boxes []chart.Box, cut chart.Box) (parts []chart.Box) {
	for _, box := range boxes {
		before, after := box, box
		before.To = min(box.To, cut.From)
		after.From = max(box.From, cut.To)
		parts = append(parts, before, after)
	}
	return slices.DeleteFunc(parts, func(b chart.Box) bool { return b.To <= b.From })
}
