package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

const (
	maxDescribedFaults = 8   // faults that are described in words
	maxFaultRows       = 100 // faults that get a table row and a chart

	clusterParts = 5 // the first parts of results.GapParts are the cluster's, the rest the clients'
)

func faultsSection(l locale.Language, run *results.Run) *doc.Section {
	if len(run.Faults) == 0 {
		return nil
	}

	section := &doc.Section{ID: "faults", Title: l.Sprintf("Faults"), Brief: true}
	gaps := doc.Table{
		Caption:     l.Sprintf("How long clients were not served"),
		TextColumns: 2,
		Head:        l.Headings("Fault", "Node", "At", "New producer", "New consumer", "Producers", "Consumers", "Missing"),
	}

	parts := doc.Table{
		Caption:     l.Sprintf("What the producers waited for"),
		TextColumns: 1,
		Head:        append(l.Headings("Fault"), partHeads(l)...),
	}

	for i := range run.Faults[:min(len(run.Faults), maxFaultRows)] {
		f := &run.Faults[i]
		gaps.AddIf(f.MissingCount.IsPositive(), present.FaultName(l, f), cmp.Or(locale.Clean(f.Node), locale.None),
			doc.Millis(f.AtMillis),
			gapCell(f, results.GapServer), gapCell(f, results.GapRead), gapCell(f, results.GapClient), gapCell(f,
				results.GapConsume), missingCell(l, f))

		if producersWaited(f) && hasShares(f, results.GapClient) {
			row := []any{present.FaultName(l, f)}
			for _, part := range results.GapParts {
				row = append(row, gapCell(f, part))
			}
			parts.Add(row...)
		}

		if i < maxDescribedFaults {
			section.Caveats = append(section.Caveats, describeFault(l, f)...)
		}

		section.Charts = append(section.Charts, faultChartName(i))
	}

	section.Tables = []doc.Table{gaps}
	if len(parts.Rows) > 0 {
		section.Tables = append(section.Tables, parts)
		section.Lead = []string{
			l.Sprintf("A new client fetches the route and connects for every attempt, so its outage is due to the cluster " +
				"alone. The workload's producers and consumers must also notice the change. Each part lasts from the end of the " +
				"previous part until its own step was observed."),
		}
	}

	section.AddTables(missingTable(l, run.Faults), stepsTable(l, run))

	if slices.ContainsFunc(run.Faults, func(f results.Fault) bool { return f.Probed() && len(f.Steps) > 0 }) {
		section.Lead = append(section.Lead, l.Sprintf(
			"All times are by the clock of the generator, which polls name servers, controllers and brokers. A step may have "+
				"happened at any time since the previous poll. The last column says how much earlier that was."))
	}

	return section
}

func partHeads(l locale.Language) []string {
	return l.Headings("Detect", "Elect", "Switch", "Publish", "Connect", "Learn", "Acknowledge")
}

// gapCell returns the length of a gap, as a lower bound if the gap had not ended.
func gapCell(f *results.Fault, part string) doc.Cell {
	ms, ok := f.Gap[part]
	switch {
	case !ok:
		return doc.NoValue
	case slices.Contains(f.Open, part):
		return doc.Millis(ms).WithText("≥ " + locale.Micros(ms*1000))
	}
	return doc.Micros(ms * 1000)
}

func missingCell(l locale.Language, f *results.Fault) doc.Cell {
	if f.Observed() && !f.MissingCount.IsKnown() {
		return doc.Plain(l.Sprintf("not known"))
	}
	return doc.CountIfKnown(f.MissingCount)
}

func producersWaited(f *results.Fault) bool { return f.Gap[results.GapClient] > 0 }

// hasShares reports whether results.GapClient or results.GapConsume can be divided between the cluster and the client. If a new
// client waited at another time than the workload's client, the probes have measured another outage.
func hasShares(f *results.Fault, gap string) bool {
	ofNewClient := results.GapServer
	if gap == results.GapConsume {
		ofNewClient = results.GapRead
	}
	return f.Probed() && (f.Gap[ofNewClient] == 0 || clusterMillis(f, gap) > 0)
}

// clusterMillis returns how much of results.GapClient or results.GapConsume was due to the cluster.
func clusterMillis(f *results.Fault, gap string) int64 {
	if gap == results.GapConsume {
		// A new consumer waits for the cluster alone. The workload's consumers may have begun to wait later.
		cluster := f.Gap[results.GapRead]
		readable := f.Step(results.StepReadable)
		consumed := f.Step(results.StepConsumed)
		if readable != nil && consumed != nil {
			cluster = min(cluster, f.Gap[gap]-(consumed.AfterMicros-readable.AfterMicros)/1000)
		}
		return max(0, min(f.Gap[gap], cluster))
	}

	var ms int64
	for _, part := range results.GapParts[:clusterParts] {
		ms += f.Gap[part]
	}

	return min(f.Gap[gap], ms)
}

// describeFault says how much of a gap was due to the cluster and how much to the clients.
func describeFault(l locale.Language, f *results.Fault) []string {
	if !f.Observed() {
		return l.Sentences(f.Notes)
	}

	what := locale.Capitalize(present.FaultName(l, f))
	if f.Node != "" && f.Node != f.Target {
		what = l.Sprintf("%s (%s)", what, locale.Clean(f.Node))
	}

	cluster := clusterMillis(f, results.GapClient)
	own := f.Gap[results.GapClient] - cluster
	var text []string
	_, observed := f.Gap[results.GapClient]
	switch {
	case !observed:
		text = append(text, l.Sprintf("%s: the producers' outage was not measured.", what))
	case slices.Contains(f.Open, results.GapClient):
		text = append(text, l.Sprintf("%s: the producers were still not served after %s, when they last tried.",
			what, locale.Micros(f.Gap[results.GapClient]*1000)))
	case !producersWaited(f):
		text = append(text, l.Sprintf("%s: the producers had no outage.", what))
	case !hasShares(f, results.GapClient):
		text = append(text,
			l.Sprintf("%s: the producers were not served for %s. How much of that was due to the cluster was not observed.",
				what, gapCell(f, results.GapClient)))
	case cluster > 0 && own == 0:
		text = append(text, l.Sprintf("%s: the producers were not served for %s, all of it before this broker was ready again.",
			what, gapCell(f, results.GapClient)))
	case cluster > 0:
		text = append(text,
			l.Sprintf("%s: the producers were not served for %s. The cluster needed %s, mostly to %s; then the clients needed "+
				"%s to recover.",
				what, gapCell(f, results.GapClient), locale.Micros(cluster*1000), longestPart(l, f), locale.Micros(own*1000)))
	default:
		text = append(text, l.Sprintf("%s: the producers were not served for %s, none of which was due to the cluster.",
			what, gapCell(f, results.GapClient)))
	}

	switch missing, isKnown := f.MissingCount.Get(); {
	case !isKnown, missing == 0:
	case missing == 1:
		text = append(text, l.Sprintf("1 message was acknowledged before the fault and missing afterwards."))
	default:
		text = append(text,
			l.Sprintf("%s {message was|messages were} acknowledged before the fault and missing afterwards.", locale.Count(missing)))
	}

	return append([]string{l.Paragraph(text...)}, l.Sentences(f.Notes)...)
}

func longestPart(l locale.Language, f *results.Fault) string {
	return map[string]string{
		results.GapDetect: l.Sprintf("detect the failure"), results.GapElect: l.Sprintf("elect another master"),
		results.GapSwitch:  l.Sprintf("switch its role"),
		results.GapPublish: l.Sprintf("update the name servers"), results.GapConnect: l.Sprintf("serve again"),
	}[slices.MaxFunc(results.GapParts[:clusterParts], func(a, b string) int { return cmp.Compare(f.Gap[a], f.Gap[b]) })]
}

// missingTable lists the acknowledged messages that were missing after a fault.
func missingTable(l locale.Language, faults []results.Fault) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("Acknowledged before a fault, and missing afterwards"),
		TextColumns: 2,
		Collapsed:   true,
		Head:        l.Headings("Fault", "Queue", "Offset", "Producer", "Sequence", "Consumed"),
	}

	for i := range faults {
		for _, m := range faults[i].Missing {
			if len(table.Rows) == maxFaultRows {
				return table
			}

			queue := locale.None
			offset := doc.NoValue
			if m.Broker != "" {
				queue = locale.Clean(m.Broker) + "/" + strconv.Itoa(m.Queue)
				offset = doc.Int(m.Offset)
			}

			consumed := l.Sprintf("no")
			if m.Consumed {
				consumed = l.Sprintf("yes")
			}

			table.Add(present.FaultName(l, &faults[i]), queue, offset, doc.Int(m.Producer), doc.Int(m.Sequence), consumed)
		}
	}

	return table
}

// stepsTable lists every observed step with its uncertainty.
func stepsTable(l locale.Language, run *results.Run) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("Steps observed after each fault"),
		TextColumns: 3,
		Collapsed:   true,
		PageOnly:    true,
		Head:        l.Headings("Fault", "Step", "Observed by", "After", "Uncertainty"),
	}

	for i := range run.Faults {
		f := &run.Faults[i]
		for _, step := range f.Steps {
			if len(table.Rows) < 10*maxFaultRows {
				table.Add(present.FaultName(l, f), l.Term(step.Name), l.Term(step.Source), doc.Micros(step.AfterMicros),
					doc.Micros(step.UncertainMicros))
			}
		}
	}

	return table
}

func faultChartName(i int) string { return fmt.Sprintf("fault-%d", i+1) }

func faultChart(l locale.Language, f *results.Fault) *chart.Chart {
	if len(f.Steps) == 0 {
		return nil
	}

	figure := &chart.Chart{
		Title: l.Sprintf("%s at %s: which clients waited, and for what", present.FaultName(l, f), doc.Millis(f.AtMillis)),
	}
	addStepBars(figure, l, f)
	addOutageBar(figure, l.Sprintf("the producers"), f, results.GapClient, results.StepAcknowledged, chart.Send)
	addOutageBar(figure, l.Sprintf("the consumers"), f, results.GapConsume, results.StepConsumed, chart.Receive)
	if len(figure.Bars) == 0 {
		return nil
	}

	last := 0.
	for _, b := range figure.Bars {
		last = max(last, b.To)
	}

	figure.X = func(ticks int) chart.Scale { return chart.ElapsedScale(last, max(3, ticks/2)) }
	figure.Y = chart.RowScale(figure.Rows)
	figure.Description = l.Paragraph(describeFault(l, f)...)
	return figure
}

// addStepBars adds the gaps of a new producer and consumer, and then the consecutive parts of the workload's
// gap: first the cluster's, then the clients'.
func addStepBars(c *chart.Chart, l locale.Language, f *results.Fault) {
	if silent, served := f.Step(results.StepSilent), f.Step(results.StepServed); silent != nil && served != nil {
		c.AddBar(l.Sprintf("a new producer"), silent.AfterMicros, served.AfterMicros, chart.Cluster)
	}
	if readable := f.Step(results.StepReadable); readable != nil {
		c.AddBar(l.Sprintf("a new consumer"), readable.AfterMicros-f.Gap[results.GapRead]*1000, readable.AfterMicros, chart.Cluster)
	}

	end := f.Step(results.StepAcknowledged)
	if end == nil || !producersWaited(f) || !hasShares(f, results.GapClient) {
		return
	}

	at := end.AfterMicros - f.Gap[results.GapClient]*1000
	for i, part := range results.GapParts {
		name := l.Lower(partHeads(l)[i])
		row := l.Sprintf("cluster: %s", name)
		style := chart.Cluster
		if i >= clusterParts {
			row = l.Sprintf("client: %s", name)
			style = chart.Client
		}
		if ms := f.Gap[part]; ms > 0 {
			c.AddBar(row, at, at+ms*1000, style)
			at += ms * 1000
		}
	}
}

// addOutageBar adds an outage of the workload's clients, which ended with a step.
func addOutageBar(c *chart.Chart, row string, f *results.Fault, gap, step string, style int) {
	if end := f.Step(step); end != nil {
		c.AddBar(row, end.AfterMicros-f.Gap[gap]*1000, end.AfterMicros, style)
	}
}

// faultCharts draws, for each fault in the tables, which clients waited for what.
func (g runReport) faultCharts() []*chart.Chart {
	var out []*chart.Chart
	for i := range g.Run.Faults[:min(len(g.Run.Faults), maxFaultRows)] {
		if c := faultChart(g.Lang, &g.Run.Faults[i]); c != nil {
			c.Name = faultChartName(i)
			out = append(out, c)
		}
	}
	return out
}
