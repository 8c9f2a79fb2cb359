package report

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// maxBreakdowns limits the bars of the chart, and the rows of the tables that are not collapsed.
const maxBreakdowns = 24

// stageIndexes returns the places of a part's stages in the path, with -1 for an unknown one.
func stageIndexes(p results.LatencyPart) []int {
	return present.Map(p.Stages, func(s results.Stage) int { return slices.Index(present.Stages, s) })
}

func partLabel(l locale.Language, p results.LatencyPart) string {
	return present.StageNames(l, p.Stages)
}

// pathHalf is the path of a message before or after its acknowledgement.
type pathHalf struct {
	title string
	parts func(results.Breakdown) []results.LatencyPart
}

func pathHalves(l locale.Language) []pathHalf {
	return []pathHalf{
		{l.Sprintf("Sending"), func(b results.Breakdown) []results.LatencyPart { return b.Send }},
		{l.Sprintf("Receiving"), func(b results.Breakdown) []results.LatencyPart { return b.Receive }},
	}
}

// distinctParts returns one part for each combination of stages that occurs, in the order of the path.
func (h pathHalf) distinctParts(rows []results.Breakdown) []results.LatencyPart {
	all := slices.Concat(present.Map(rows, h.parts)...)
	slices.SortFunc(all, func(a, b results.LatencyPart) int {
		return cmp.Or(slices.Compare(stageIndexes(a), stageIndexes(b)), slices.Compare(a.Stages, b.Stages))
	})
	return slices.CompactFunc(all, func(a, b results.LatencyPart) bool { return slices.Equal(a.Stages, b.Stages) })
}

func indexOfPart(all []results.LatencyPart, p results.LatencyPart) int {
	return slices.IndexFunc(all, func(o results.LatencyPart) bool { return slices.Equal(o.Stages, p.Stages) })
}

func totalMicros(parts []results.LatencyPart) (total float64) {
	for _, p := range parts {
		total += float64(p.Micros)
	}
	return total
}

// selectBreakdowns returns at most maxBreakdowns rows, in their original order. It prefers the phases with the slowest
// sends. Within a phase it prefers the slowest broker in sending and in receiving, and the median one for comparison.
func selectBreakdowns(all []results.Breakdown) []results.Breakdown {
	if len(all) <= maxBreakdowns {
		return all
	}

	var bySend, chosen []int
	for i := range all {
		bySend = append(bySend, i)
	}

	slices.SortStableFunc(bySend, func(a, b int) int { return cmp.Compare(totalMicros(all[b].Send), totalMicros(all[a].Send)) })
	byReceive := func(a, b int) int { return cmp.Compare(totalMicros(all[a].Receive), totalMicros(all[b].Receive)) }
	chosen = append(chosen, slices.MaxFunc(bySend, byReceive)) // its phase may have fast sends
	phases := present.Group(bySend, func(i int) string { return all[i].Phase })
	for _, rows := range phases {
		preferred := append([]int{rows[0], slices.MaxFunc(rows, byReceive), rows[len(rows)/2]}, rows[1:]...)
		for _, i := range preferred[:min(len(preferred), max(3, maxBreakdowns/len(phases)))] {
			if len(chosen) < maxBreakdowns && !slices.Contains(chosen, i) {
				chosen = append(chosen, i)
			}
		}
	}

	slices.Sort(chosen)
	return present.Map(chosen, func(i int) results.Breakdown { return all[i] })
}

func (h pathHalf) newTable(l locale.Language, rows []results.Breakdown) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("%s: mean time by stage", h.title),
		TextColumns: 2,
		Head:        l.Headings("Phase", "Broker", "Total"),
	}

	columns := h.distinctParts(rows)
	for _, p := range columns {
		table.Head = append(table.Head, partLabel(l, p))
	}

	for _, b := range rows {
		cells := slices.Repeat([]any{doc.NoValue}, len(columns))
		for _, p := range h.parts(b) {
			cells[indexOfPart(columns, p)] = doc.Micros(p.Micros)
		}
		if len(h.parts(b)) > 0 {
			table.Add(append([]any{locale.Clean(b.Phase), brokerName(l, b.Broker), doc.Micros(totalMicros(h.parts(b)))}, cells...)...)
		}
	}

	return table
}

func breakdownSection(l locale.Language, d *results.Diagnosis) *doc.Section {
	if len(d.Breakdown) == 0 && d.Limitation.IsZero() {
		return nil
	}

	section := &doc.Section{
		ID:      "breakdown",
		Title:   l.Sprintf("Latency breakdown"),
		Brief:   true,
		Charts:  []string{"breakdown"},
		Caveats: l.Sentences([]i18n.Message{d.Limitation}),
	}

	shown := selectBreakdowns(d.Breakdown)
	for _, h := range pathHalves(l) {
		section.AddTables(h.newTable(l, shown))
	}

	if section.HasData() {
		section.Lead = []string{
			l.Sprintf("These are the means of the successful messages. Sending ends with the acknowledgement, and receiving " +
				"continues from there to the end of the handler. Stages that could not be measured separately are " +
				"named together, and are hatched in the chart. A dash means that the time was not measured on its own."),
		}
	}

	if len(shown) < len(d.Breakdown) {
		section.Caveats = append(section.Caveats, l.Sprintf("Of %d {combination|combinations} of phase and broker, "+
			"%d are shown: the slowest ones, "+
			"and the median broker of their phases. The HTML page also lists all of them.",
			len(d.Breakdown), len(shown)))

		for _, h := range pathHalves(l) {
			t := h.newTable(l, d.Breakdown)
			t.Caption = l.Sprintf("%s: all phases and brokers", h.title)
			t.Collapsed = true
			t.PageOnly = true
			section.AddTables(t)
		}
	}

	return section
}

// breakdownChart returns nil if there is no breakdown. A single stage has the same colour in every report.
func breakdownChart(l locale.Language, d *results.Diagnosis) *chart.Chart {
	rows := selectBreakdowns(d.Breakdown)
	figure := &chart.Chart{
		Name:        "breakdown",
		Title:       l.Sprintf("Mean latency by stage; each panel has its own scale"),
		Description: l.Sprintf("A stacked bar for each phase and broker. The tables of the latency breakdown have the values."),
	}

	for _, b := range rows {
		figure.Rows = append(figure.Rows,
			tty.TruncateMiddle(locale.Clean(b.Phase), 12)+" · "+tty.TruncateMiddle(brokerName(l, b.Broker), 14))
	}

	joined := 0
	for _, h := range pathHalves(l) {
		parts := h.distinctParts(rows)
		first := len(figure.Shades)
		if len(parts) == 0 {
			continue
		}

		for _, p := range parts {
			shade := chart.Shade{Label: partLabel(l, p), Opacity: 1}
			if at := stageIndexes(p); len(at) != 1 || at[0] < 0 {
				shade.Style = joined
				shade.Opacity = 0.15
				shade.Hatched = true
				joined++
			} else {
				shade.Style = at[0]
				if at[0] >= slices.Index(present.Stages, results.StageDelivery) {
					shade.Opacity = 0.5 // there are more stages than colours
				}
			}

			figure.Shades = append(figure.Shades, shade)
		}

		figure.AddStacks(h.title, locale.Micros, present.Map(rows, func(b results.Breakdown) []chart.Segment {
			return present.Map(h.parts(b), func(p results.LatencyPart) chart.Segment {
				return chart.Segment{Shade: first + indexOfPart(parts, p), Value: float64(max(0, p.Micros))}
			})
		}))
	}

	if len(figure.Shades) == 0 {
		return nil
	}
	return figure
}
