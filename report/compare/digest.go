package compare

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// Summary returns the summary of the comparison for a terminal. It begins with result, unless that is
// empty, and ends with footer.
func (c *Comparison) Summary(o tty.Options, result results.Result, footer ...string) string {
	page := c.newDocument()
	if result != "" && string(result) != page.Verdict {
		c.leadWithResult(page, result)
	}
	page.Facts = page.Facts[1:] // the title names the base

	digest := doc.NewDigest(page, o)
	digest.Headlines(page.Headlines)
	digest.Checks(page.Thresholds)

	digest.Section(c.l.Sprintf("Messages of all runs"), c.writeMessages)

	first := page.Sections[0]
	if len(c.variants) < manyVariants && first.ID != "matrix" { // more curves hide each other
		c.plotPercentiles(digest)
	}
	c.addMainTables(digest, first)

	notes := slices.Concat([]string{page.Summary}, c.describeWorseMetrics(), c.blockers, c.warnings)
	digest.Sentences(c.l.Sprintf("Notes"), append(notes, c.describeClients())...)
	return digest.End(footer...)
}

// writeMessages writes the counts of each variant or, if there are many variants, their sum.
func (c *Comparison) writeMessages(w *doc.TextWriter) {
	hasMessages := func(run *results.Run) bool { return !run.Workload.ObservesOnly }
	if !slices.ContainsFunc(runsOf(c.allRuns()), hasMessages) {
		return
	}
	if len(c.variants) >= manyVariants {
		present.WriteMessages(w, "  ", runsOf(c.allRuns())...)
	} else {
		for _, v := range c.variants {
			w.Paragraph(v.label, "  ")
			present.WriteMessages(w, "    ", runsOf(v.runs)...)
		}
	}

	var recs []*results.Record
	for _, run := range c.allRuns() {
		recs = append(recs, run.Record)
	}
	w.Bullets(present.FirstViolationExamples(c.l, recs)...)
}

// leadWithResult puts the verdict on the runs in front of the conclusion of the comparison.
func (c *Comparison) leadWithResult(page *doc.Document, result results.Result) {
	page.Sentence = c.l.Sprintf("%s: %s", page.Verdict, page.Sentence)
	page.Verdict = string(result)

	if result == results.ResultFail && page.Status != results.Invalid { // otherwise the page leads with the harm already
		page.Status = results.Invalid
		page.Sentence = c.l.Paragraph(append(c.describeFailure(), page.Sentence)...)
	} else if result != results.ResultPass && page.Status != results.Invalid { // the colour that VerdictOf gives it
		page.Status = doc.StatusWarning
	}
}

// describeFailure returns the gravest failure of the first run that has one, if there is such a run.
func (c *Comparison) describeFailure() []string {
	for _, v := range c.variants {
		for _, run := range runsOf(v.runs) {
			if failed := present.BySeverity(run.MissedThresholds()); len(failed) > 0 {
				return []string{c.l.Sprintf("A run of %s failed.", v.label), locale.DescribeFailure(c.l, failed[0])}
			}
		}
	}
	return nil
}

// addMainTables adds the short form of the page's first section.
func (c *Comparison) addMainTables(digest *doc.Digest, first doc.Section) {
	busiest := c.metricsInPhase(c.busiestPhase().Name, true)
	switch {
	case first.ID == "phases" && len(busiest) > 0:
		if len(c.variants) >= manyVariants { // each metric is a column
			busiest = slices.DeleteFunc(busiest, func(m results.Metric) bool {
				return !slices.Contains([]string{"send.p50", "send.p99", "receive.p99"}, strings.TrimPrefix(m.Name, m.Phase+"."))
			})
		}

		table := c.metricsTable("", busiest)
		table.Head[0] = cmp.Or(table.Head[0], locale.Clean(c.busiestPhase().Name))
		digest.Table("", &table)
	case len(first.Tables) > 0:
		digest.Table("", &first.Tables[0])
		if first.ID == "matrix" {
			digest.Table("", c.sendLatencyTable())
		}
	}
}

// describeWorseMetrics returns a sentence with the principal metrics in which any variant is worse, if there are any.
func (c *Comparison) describeWorseMetrics() []string {
	var worse []string
	for _, diff := range c.Differences() {
		name := locale.MetricPhrase(c.l, diff.Metric.Name)
		if diff.Result == stats.Worse && isPrincipal(diff.Metric) && !slices.Contains(worse, name) {
			worse = append(worse, name)
		}
	}

	if len(worse) == 0 {
		return nil
	}
	return []string{c.l.Sprintf("Worse in %s: %s.", c.l.Plural(int64(len(worse)), "metric"), present.AbridgedList(c.l, worse))}
}

// sendLatencyTable has a row for each variant, with its send latencies in the busiest phase. A matrix shows only one of
// them. It returns nil if there are none.
func (c *Comparison) sendLatencyTable() *doc.Table {
	phase := c.busiestPhase().Name
	var metrics []results.Metric
	head := []string{c.l.Sprintf("Send latency in %s", locale.Clean(phase))}
	for i, name := range []string{"mean", "p50", "p99", "max"} {
		if m, ok := findMetric(c.metrics, phase+".send."+name); ok {
			metrics = append(metrics, m)
			head = append(head, c.l.Headings("Mean", "p50", "p99", "Max")[i])
		}
	}

	if len(metrics) == 0 {
		return nil
	}

	t := c.mediansTable("", metrics)
	t.Head = head
	return &t
}

// Size of a plot in characters. A column is a tenth of a nine, from p50 to p99.9.
const (
	plotRows, plotColumns = 6, 28
	plotMarks             = "ABCD" // by variant
	plotAxis              = "p50   p90       p99    p99.9"
)

// plotPercentiles overlays the percentile curves of all runs. Send and end to end share a logarithmic axis.
func (c *Comparison) plotPercentiles(d *doc.Digest) {
	const labelWidth = 8
	charts := chart.NonNil([]*chart.Chart{
		c.percentileChart("", c.l.Sprintf("Send latency"), results.LogSend),
		c.percentileChart("", c.l.Sprintf("End to end"), results.LogReceive),
	})
	charts = charts[:min(len(charts), (d.Options.Columns()-labelWidth)/(plotColumns+3))]

	plots := present.Map(charts, dotsOf)
	low, high := math.Inf(1), 0.0
	for _, dot := range slices.Concat(plots...) {
		low = min(low, dot.micros)
		high = max(high, dot.micros)
	}

	if math.IsInf(low, 1) { // there are no dots
		return
	}

	// The first line has the titles, and the last one the percentiles. Between them, each row is a step above the next.
	step := math.Log(max(2, high/low)) / (plotRows - 1)
	rowOf := func(micros float64) int { return int(math.Round(math.Log(micros/low) / step)) }
	lines := slices.Repeat([]string{tty.Pad("", labelWidth)}, plotRows+2)
	for row := range plotRows {
		lines[plotRows-row] = tty.Pad(locale.Micros(low*math.Exp(float64(row)*step)), -labelWidth)
	}

	for i, dots := range plots {
		lines[0] += "   " + d.Options.Paint(tty.Bold, tty.Pad(charts[i].Title, plotColumns))
		lines[plotRows+1] += "   " + plotAxis
		for row := range plotRows {
			lines[plotRows-row] += " │ " + drawRow(dots, row, rowOf)
		}
	}

	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}

	var legend []string
	for i, v := range c.variants {
		legend = append(legend, plotMarks[i:i+1]+" "+v.label)
	}
	lines = append(lines, tty.Wrap(c.l.Sprintf("%s · * several", strings.Join(legend, " · ")), d.Options.Columns())...)

	d.Section("", func(w *doc.TextWriter) { w.Line(strings.Join(lines, "\n")) })
}

// plotDot is a point of a percentile curve in a plot of characters.
type plotDot struct {
	column int
	micros float64
	mark   byte
}

// dotsOf returns the first point of each curve in each column.
func dotsOf(percentiles *chart.Chart) (dots []plotDot) {
	for _, curve := range percentiles.Series {
		previous := -1
		for _, p := range curve.Points {
			if column := int(math.Floor(10*p.X)) - 3; column > previous && column < plotColumns {
				dots = append(dots, plotDot{column, p.Y, plotMarks[curve.Style]})
				previous = column
			}
		}
	}

	return dots
}

// drawRow returns one row of a plot. Where the dots of several variants meet, it has an asterisk.
func drawRow(dots []plotDot, row int, rowOf func(micros float64) int) string {
	cells := []byte(strings.Repeat(" ", plotColumns))
	for _, dot := range dots {
		switch cell := &cells[dot.column]; {
		case rowOf(dot.micros) != row:
		case *cell == ' ' || *cell == dot.mark:
			*cell = dot.mark
		default:
			*cell = '*'
		}
	}

	return string(cells)
}
