package report

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// hardestWatched returns the watched group and the phase with the largest overload or, without any, with the highest inflow.
// The group is nil if the run has measured the rates of none.
func hardestWatched(run *results.Run) (phase *results.Phase, hardest *results.GroupProgress) {
	rise := func(g *results.GroupProgress) int64 {
		if !g.Overload.IsLasting() {
			return 0
		}
		return g.Overload.Rise
	}
	isHarder := func(a, b *results.GroupProgress) bool {
		return cmp.Or(cmp.Compare(rise(a), rise(b)), cmp.Compare(a.Trend.Inflow, b.Trend.Inflow)) > 0
	}

	for p, g := range run.GroupsIn(results.MetricConsumeRate, "", "") {
		if g.Trend != nil && (hardest == nil || isHarder(g, hardest)) {
			phase = p
			hardest = g
		}
	}
	return phase, hardest
}

// keepingUpConclusion compares what a watched group consumed with what arrived for it.
func keepingUpConclusion(l locale.Language, run *results.Run) Conclusion {
	phase, g := hardestWatched(run)
	name := locale.Clean(g.Name)

	rate := g.Trend.Rate
	note := l.Sprintf("by %s, of %s that arrived in %s", name, locale.Rate(g.Trend.Inflow), locale.Clean(phase.Name))

	// If failures explain the backlog, the rate at that time is no limit of the group.
	fellBehind := g.Overload.IsLasting() && 2*g.Failures.Failed <= g.Overload.Rise
	if fellBehind {
		rate = g.Overload.Rate
		note = l.Sprintf("by %s, of %s that arrived while it fell behind in %s", name, locale.Rate(g.Overload.Inflow),
			locale.Clean(phase.Name))
	}

	consumed := Headline{Label: l.Sprintf("Consumption rate"), Value: locale.Rate(rate), Note: note, Bad: fellBehind}
	if !run.WatchedGroup(g.Name).IsProgressKnown() {
		consumed.Label = l.Sprintf("Fetch rate")
	}
	return Conclusion{Question: QuestionKeepingUp, Value: rate, Headlines: []Headline{consumed}}
}

// keepingUpSection shows the progress of each group in each phase, if a group is an application's or has fallen behind.
func keepingUpSection(l locale.Language, run *results.Run) *doc.Section {
	table := doc.Table{
		Caption:     l.Sprintf("Consumer groups in each phase"),
		TextColumns: 2,
		Head:        l.Headings("Phase", "Group", "In/s", "Consumed/s", "Max lag", "Growth/s", "Caught up"),
	}

	isOfInterest := false
	for _, p := range run.Phases {
		for _, g := range p.Groups {
			isOfInterest = isOfInterest || g.Watched || g.Overload != nil
			row := append([]any{phaseName(l, p), locale.Clean(g.Name)}, progressCells(run, &g)...)
			table.AddIf(g.Overload != nil, append(row, growthCell(&g), caughtUpCell(l, &g))...)
		}
	}
	if !isOfInterest {
		return nil
	}

	section := doc.Section{
		ID:     "keeping-up",
		Title:  l.Sprintf("Keeping up"),
		Brief:  true,
		Charts: []string{"consumption", "failures", "members"},
		Lead: []string{l.Sprintf("In/s counts the messages for a group, from any producer. The lag counts the messages that the " +
			"group has not committed. Growth/s is the trend of those that it has not consumed.")},
	}
	if !run.HasConsumers() { // otherwise the section on deliveries has this chart
		section.Charts = slices.Insert(section.Charts, 0, "lag")
	}
	if len(run.WatchedGroups()) > 0 {
		section.Lead = append(section.Lead, l.Sprintf("Of a watched group, the brokers know only the committed offsets. Its rates "+
			"are taken between the moments at which these moved, and nothing shorter than the time between two commits shows."),
			l.Sprintf("A message that has failed is not consumed, and is part of the lag until its last retry."))
	}
	section.Lead = append(section.Lead, present.DescribeWatched(l, run)...)

	return section.With(table, watchedTable(l, run))
}

// progressCells returns the inflow, the consumption rate and the highest lag of a group.
func progressCells(run *results.Run, g *results.GroupProgress) []any {
	cells := []any{doc.NoValue, doc.NoValue, doc.NoValue}
	if g.Trend != nil {
		cells[0] = ratePerSecond(g.Trend.Inflow)
	}
	if g.Trend != nil && run.WatchedGroup(g.Name).IsProgressKnown() {
		cells[1] = ratePerSecond(g.Trend.Rate)
	}
	if g.MaxLag != nil {
		cells[2] = doc.Count(*g.MaxLag)
	}
	return cells
}

func growthCell(g *results.GroupProgress) doc.Cell {
	if g.Trend == nil || g.Trend.Growth == nil {
		return doc.NoValue
	}
	return doc.Count(int64(g.Trend.Growth.Rate))
}

func caughtUpCell(l locale.Language, g *results.GroupProgress) doc.Cell {
	switch {
	case g.CatchUp == nil:
		return doc.NoValue
	case g.CatchUp.Millis < 0 && g.Offsets != nil && (g.Offsets.Filters || g.Offsets.UnreadMillis > 0):
		return doc.Plain(l.Sprintf("not seen"))
	case g.CatchUp.Millis < 0:
		return doc.Plain(l.Sprintf("no"))
	}
	return doc.Millis(g.CatchUp.Millis)
}

func membersCell(g *results.GroupProgress) doc.Cell {
	switch members := g.Members; {
	case members == nil:
		return doc.NoValue
	case members.Min == members.Max:
		return doc.Count(int64(members.Max))
	default:
		return doc.Number(strconv.Itoa(members.Min)+"–"+strconv.Itoa(members.Max), float64(members.Max))
	}
}

func waitCell(run *results.Run, g *results.GroupProgress) doc.Cell {
	if g.Trend == nil || g.Trend.MaxWaitMillis == nil || !run.WatchedGroup(g.Name).IsProgressKnown() {
		return doc.NoValue
	}

	// Offsets show no shorter time than that between two reads.
	if wait := *g.Trend.MaxWaitMillis; g.Offsets != nil && wait < g.Offsets.PollMillis {
		return doc.Number("<"+doc.Millis(g.Offsets.PollMillis).Text, float64(wait))
	}
	return doc.Millis(*g.Trend.MaxWaitMillis)
}

func countCell(count *int64) doc.Cell {
	if count == nil {
		return doc.NoValue
	}
	return doc.Count(*count)
}

// watchedTable has what only watched groups have: members, waits, failures, and the resolution of the offsets.
func watchedTable(l locale.Language, run *results.Run) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("Watched groups"),
		TextColumns: 2,
		Head: l.Headings("Phase", "Group", "Members", "Max wait", "Retries", "Dead letters",
			"Between commits", "Not readable"),
	}

	for p, g := range run.GroupsIn(results.MetricMinMembers, "", "") {
		if reads := g.Offsets; reads != nil {
			table.AddIf(reads.UnreadMillis > 0, phaseName(l, *p), locale.Clean(g.Name), membersCell(g),
				waitCell(run, g), countCell(g.Failures.Retries), countCell(g.Failures.DeadLetters),
				doc.Millis(reads.CommitMillis).If(reads.CommitMillis > 0), doc.Millis(reads.UnreadMillis).If(reads.UnreadMillis > 0))
		}
	}
	return table
}

// watchedRows has a row for each watched group in each phase, for the summary. It is nil without such a group.
func watchedRows(l locale.Language, run *results.Run) *doc.Table {
	if len(run.WatchedGroups()) == 0 {
		return nil
	}

	table := &doc.Table{TextColumns: 2, Head: l.Headings("Watched", "Phase", "In/s", "Consumed/s", "Max lag", "Max wait", "Members")}
	for p, g := range run.GroupsIn(results.MetricMinMembers, "", "") {
		row := []any{tty.TruncateMiddle(locale.Clean(g.Name), 20), tty.TruncateMiddle(locale.Clean(p.Name), 14)}
		table.AddIf(g.Overload != nil, slices.Concat(row, progressCells(run, g), []any{waitCell(run, g), membersCell(g)})...)
	}
	return table
}

// consumptionChart draws the rate of each watched group at the times at which it consumed, and not when its commits showed that.
func (g runReport) consumptionChart() *chart.Chart {
	curves := namedCurves{}
	previous := map[string]results.WatchPoint{}
	for _, column := range g.Columns {
		for name, now := range column.Watched {
			before, hasBefore := previous[name]
			if hasBefore && now.AsOfMillis-before.AsOfMillis < minConsumptionMillis {
				continue
			}

			// A failure can show before or after the commit that passes its message, so the count can fall again.
			if hasBefore {
				now.Consumed = max(now.Consumed, before.Consumed)
			}

			previous[name] = now
			if hasBefore {
				rate := float64(now.Consumed-before.Consumed) * 1000 / float64(now.AsOfMillis-before.AsOfMillis)
				curves[name] = append(curves[name],
					plotter.XY{X: max(g.From, float64(before.AsOfMillis)/1000), Y: rate},
					plotter.XY{X: max(g.From, float64(now.AsOfMillis)/1000), Y: rate})
			}
		}
	}

	c := g.newTimeChart("consumption", g.Lang.Sprintf("Messages consumed per second, between the commits of each watched group"),
		chart.Receive)
	for i, name := range slices.Sorted(maps.Keys(curves))[:min(len(curves), maxSeries)] {
		c.Series = append(c.Series, chart.Series{Label: locale.Clean(name), Style: i, Points: curves[name]})
	}
	return g.fitChart(c, chart.Rates)
}

// minConsumptionMillis is the shortest step of the consumption chart. A shorter one would mostly show when offsets were read.
const minConsumptionMillis = 900

func (g runReport) membersChart() *chart.Chart {
	watched := func(c timeline.Column) map[string]results.WatchPoint { return c.Watched }
	members := seriesByName(g, watched, func(_ timeline.Column, p results.WatchPoint) float64 {
		if p.Members < 0 {
			return chart.Gap
		}
		return float64(p.Members)
	})
	title := g.Lang.Sprintf("Members of each watched group")
	return g.fitChart(g.newTimeChart("members", title, chart.Receive, members...), chart.Counts)
}

// failuresChart draws the retries and the dead letters of the watched groups that had any.
func (g runReport) failuresChart() *chart.Chart {
	counts := func(c timeline.Column) map[string]int64 {
		byLabel := map[string]int64{}
		for name, point := range c.Watched {
			for _, metric := range []string{results.MetricRetries, results.MetricDeadLetters} {
				if n := point.Failures.Count(metric); n != nil && *n > 0 {
					byLabel[g.Lang.Sprintf("%s: %s", name, locale.MetricPhrase(g.Lang, metric))] = *n
				}
			}
		}
		return byLabel
	}

	series := seriesByName(g, counts, func(_ timeline.Column, n int64) float64 { return float64(n) })
	title := g.Lang.Sprintf("Retries and dead letters of each watched group, since the start")
	return g.fitChart(g.newTimeChart("failures", title, chart.Receive, series...), chart.Counts)
}
