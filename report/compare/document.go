package compare

import (
	"cmp"
	"encoding/csv"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

func (c *Comparison) newDocument() *doc.Document {
	labels := present.Map(c.variants, labelOf)
	run := c.variants[0].runs[0].Run
	document := &doc.Document{
		Lang:    c.l,
		Kind:    c.l.Sprintf("rmqbench comparison"),
		Title:   titleOf(c.l, labels),
		Charts:  []string{"compare-percentiles", "compare-end-to-end"},
		Reasons: slices.Concat(c.blockers, c.warnings),
		Facts: []doc.Fact{{c.l.Sprintf("Compared with"), labels[0]}, {c.l.Sprintf("Workload"), locale.Clean(run.Workload.Name)},
			{c.l.Sprintf("Runs"), c.runsFact()}, {c.l.Sprintf("Started"),
				c.allRuns()[0].Run.Started.UTC().Format("2006-01-02 15:04 UTC")}},
	}
	if varied := c.variedSettings(); varied != "" {
		document.Facts = append(document.Facts, doc.Fact{c.l.Sprintf("Varied"), varied})
	}

	if c.enoughRuns { // a dot for each run shows the conclusion and the noise at a glance
		document.Charts = slices.Insert(document.Charts, 0, "compare-runs")
	}

	document.Conditions = present.Conditions(c.l, runsOf(c.allRuns())...)
	document.Conditions.Warnings = c.unfair

	if clients := c.describeClients(); clients != "" {
		document.Reasons = slices.Insert(document.Reasons, len(c.blockers), clients)
	}

	document.Mark, document.Verdict, document.Sentence = c.describeConclusion()
	switch {
	case len(c.blockers) > 0:
		document.Status = results.Invalid
		document.Mark = "✗"
		document.Verdict = c.l.Sprintf("Not comparable")
		document.Sentence = c.l.Sprintf("These runs are not comparable, and were compared only because --force was given. %s",
			document.Sentence)
	case len(c.describeViolations()) > 0, c.Result() == results.ResultFail:
		document.Status = results.Invalid
	case len(c.warnings)+len(c.unfair) > 0, c.describeUnequalPromises() != "" && c.variedSettings() == "":
		document.Status = results.Incomplete
	default:
		document.Status = doc.StatusNeutral
	}

	document.Thresholds, document.Headlines = c.failedThresholdTable(), c.newHeadlines()
	phases := c.phasesSection()
	whole := c.wholeRunSection()
	instead := append(c.matrixSections(), c.noiseFloorSection())
	replaced := cmp.Or(instead...) != nil
	if replaced { // these sections already have the same metrics, so only the charts stay
		phases.Tables = nil
		phases.Brief = false
		phases.Lead = nil
		whole.Tables = nil
		whole.Brief = false
	}

	document.Add(c.faultsSection())
	document.Add(append(instead, phases, whole)...)
	if len(c.variants) >= manyVariants || (replaced && !c.opt.NoiseFloor) {
		document.Add(c.againstBaseSection())
	}

	document.Add(c.promisesSection(), c.runsSection(), c.otherMetricsSection())
	return document
}

// titleOf names up to three variants, and counts any more.
func titleOf(l locale.Language, labels []string) string {
	if len(labels) <= 3 {
		title := labels[0]
		for _, other := range labels[1:] {
			title = l.Sprintf("%s against %s", title, other)
		}
		return title
	}
	return l.Sprintf("%s against %d {other|others}", labels[0], len(labels)-1)
}

func (c *Comparison) variedSettings() string {
	var names []string
	for _, f := range c.dimensions {
		if f.setting {
			names = append(names, locale.Clean(f.name))
		}
	}
	return strings.Join(names, ", ")
}

func (c *Comparison) runsFact() string {
	counts := present.Map(c.variants, func(v *variant) string { return strconv.Itoa(len(v.runs)) })
	if slices.Min(counts) == slices.Max(counts) {
		return c.l.Sprintf("%s of each", counts[0])
	}
	return c.l.List(counts)
}

// describeConclusion returns the headline result. Failed runs, and lost and corrupt messages, take precedence over any metric.
func (c *Comparison) describeConclusion() (mark, word, sentence string) {
	mark, word, sentence = c.metricConclusion()
	if unequal := c.describeUnequalPromises(); unequal != "" {
		sentence = c.l.Paragraph(sentence, unequal)
	}

	if where := c.listRunsWhere(hasFailed); where != "" {
		mark = "✗"
		word = string(results.ResultFail)
		sentence = c.l.Paragraph(c.l.Sprintf("Checks failed in %s.", where), sentence)
	}

	if where := c.listRunsWhere(neverRecovered); where != "" { // a broker that rejects every send has short latencies
		sentence = c.l.Sprintf("A broker did not serve at the end in %s, so the metrics do not show which is better.", where)
	}

	if harm := c.describeViolations(); len(harm) > 0 {
		mark = "✗"
		word = c.l.Sprintf("Messages lost")
		sentence = c.l.Paragraph(append(harm, sentence)...)
		if c.sumByVariant(lostOf) == "" {
			word = c.l.Sprintf("Messages corrupt")
		}
	}

	return mark, word, sentence
}

func neverRecovered(r *results.Run) bool { return hasFailed(r) && len(r.Unrecovered) > 0 }

// metricConclusion compares the variants in the headline metric.
func (c *Comparison) metricConclusion() (mark, word, sentence string) {
	m, ok := c.headlineMetric()
	if !ok {
		return "?", c.l.Sprintf("Nothing to compare"), c.l.Sprintf("The runs have no metric in common.")
	}
	if c.opt.NoiseFloor {
		return c.noiseFloorConclusion(m)
	}
	if len(c.variants) > 2 {
		return c.extremesConclusion(m)
	}

	d := c.compareMetric(c.variants[1], m)
	return present.ResultMarks[d.Result], locale.Capitalize(present.ResultText(c.l, d.Result)), describeDifference(c.l,
		c.variants[0].label, d)
}

// describeDifference returns a sentence such as "java-single's p99 send latency in rush is 2.1–2.6 times
// that of go-single."
func describeDifference(l locale.Language, base string, d Difference) string {
	name := locale.MetricPhrase(l, d.Metric.Name)
	baseValue := present.MetricOrError(l, d.Metric, d.Base)
	value := present.MetricOrError(l, d.Metric, d.Other)
	switch {
	case d.Result == stats.TooFew && d.Base == d.Other:
		return l.Sprintf("%s's %s is the same as that of %s, in too few runs to tell a difference from chance.", d.Variant, name, base)
	case d.Result != stats.NoDifference && math.IsInf(d.Other, 1):
		return l.Sprintf("%s has no %s, because %s; that of %s is %s.", d.Variant, name, locale.NoValueReason(l, d.Metric),
			base, baseValue)
	case d.Result != stats.NoDifference && math.IsInf(d.Base, 1):
		return l.Sprintf("%s has no %s, because %s; that of %s is %s.", base, name, locale.NoValueReason(l, d.Metric), d.Variant, value)
	case d.Result == stats.TooFew && d.Base != 0:
		return l.Sprintf("%s's %s is %s times that of %s, from too few runs to tell a difference from chance.",
			d.Variant, name, formatFactor(d.Ratio), base)
	case d.Result == stats.TooFew:
		return l.Sprintf("%s's %s is %s and that of %s %s, from too few runs to tell a difference from chance.",
			d.Variant, name, value, base, baseValue)
	case d.Result == stats.Inconclusive:
		return l.Sprintf("%s's %s is %s times that of %s: the runs neither show a difference nor rule one out%s.", d.Variant, name,
			formatInterval(d.Effect), base, describeDetectable(l, d.Detectable))
	case d.Result == stats.NoDifference:
		return l.Sprintf("No difference between %s and %s was shown in %s%s.", d.Variant, base, name,
			describeDetectable(l, d.Detectable))
	case d.Base == 0 || d.Other == 0:
		return l.Sprintf("%s's %s is %s, and that of %s is %s.", d.Variant, name, value, base, baseValue)
	}

	return l.Sprintf("%s's %s is %s times that of %s.", d.Variant, name, formatInterval(d.Effect), base)
}

// describeDetectable returns a clause with the minimum detectable change, if there is one.
func describeDetectable(l locale.Language, detectable float64) string {
	switch {
	case math.IsInf(detectable, 1):
		return ""
	case detectable > 1:
		return l.Sprintf("; minimum detectable change: %s (add runs to lower it)", locale.Ratio(1+detectable))
	}
	return l.Sprintf("; minimum detectable change: %s", locale.Percent(detectable))
}

// formatFactor formats a factor without "×".
func formatFactor(r float64) string {
	if math.IsInf(r, 1) {
		return "∞"
	}
	return strings.TrimSuffix(locale.Ratio(r), "×")
}

// formatInterval formats the confidence interval of a ratio: "2.1–2.6".
func formatInterval(e stats.Effect) string {
	low := formatFactor(e.Low)
	high := formatFactor(e.High)
	if low == high {
		return low
	}
	return low + "–" + high
}

// equalRatio is shown instead of a ratio of 1.
const equalRatio = "="

// RatioText formats a ratio with its interval: "2.31× (2.10–2.61)". base and other are the numbers of runs.
func RatioText(e stats.Effect, base, other int) string {
	return ratioCell(locale.English, e, base, other).Text
}

func ratioCell(l locale.Language, e stats.Effect, base, other int) doc.Cell {
	switch {
	case base == 0 || other == 0 || math.IsInf(max(e.Base, e.Other), 1):
		return doc.NoValue
	case e.Base == e.Other && e.Result != stats.Inconclusive:
		return doc.Number(equalRatio, 1)
	case e.Base == 0:
		return doc.Plain(l.Sprintf("from 0"))
	case base < 2 || other < 2 || !e.HasInterval() || !strings.Contains(formatInterval(e), "–"):
		return doc.Ratio(e.Ratio)
	}

	return doc.Cell{Text: locale.Ratio(e.Ratio) + " (" + formatInterval(e) + ")", Value: e.Ratio, Style: doc.StyleInterval}
}

func (d Difference) ratioCell(l locale.Language) doc.Cell {
	return ratioCell(l, d.Effect, len(d.BaseRuns), len(d.Runs))
}

// newHeadlines returns the headline metric and two others. With more than two variants, it returns the headline
// metric of the best, the median and the worst variant.
func (c *Comparison) newHeadlines() []doc.Headline {
	m, ok := c.headlineMetric()
	if !ok {
		return nil
	}
	if len(c.variants) > 2 {
		return c.rankHeadlines(m)
	}

	var out []doc.Headline
	busy := c.busiestPhase().Name
	for _, name := range []string{m.Name, m.Phase + ".send.rate", busy + ".send.p99", busy + ".send.rate",
		"nodes.cpuPerMessage", "nodes.peakAnonBytes", "lost"} {
		m, ok := findMetric(c.metrics, name)
		label := locale.MetricTitle(c.l, m.Name)
		if !ok || len(out) == 3 || slices.ContainsFunc(out, func(n doc.Headline) bool { return n.Label == label }) {
			continue
		}
		out = append(out, c.ratioHeadline(label, m))
	}

	return out
}

func (c *Comparison) ratioHeadline(label string, m results.Metric) doc.Headline {
	d := c.compareMetric(c.variants[1], m)
	ratio := d.ratioCell(c.l)
	value := ratio.Text
	if value == equalRatio {
		value = c.l.Sprintf("equal")
	}

	note := c.l.Sprintf("%s %s, %s %s", d.Variant, c.medianCell(c.variants[1], m), c.variants[0].label,
		c.medianCell(c.variants[0], m))
	switch m.Better {
	case results.Lower:
		note = c.l.Sprintf("%s; lower is better", note)
	case results.Higher:
		note = c.l.Sprintf("%s; higher is better", note)
	}

	if ratio.Style == doc.StyleInterval {
		value = locale.Ratio(d.Ratio)
		note = c.l.Sprintf("%s; allowing for noise, %s× to %s×", note, formatFactor(d.Low), formatFactor(d.High))
	}

	if c.enoughRuns {
		note = c.l.Sprintf("%s: %s", present.MarkedResult(c.l, d.Result), note)
	}
	return doc.Headline{Label: label, Value: value, Note: note}
}

// effectsTable shows each metric's medians and, for every variant but the base, the ratio and the result.
func (c *Comparison) effectsTable(caption string, metrics []results.Metric) doc.Table {
	table := doc.Table{Caption: caption, TextColumns: 1, Head: []string{"", c.variants[0].label}}
	for _, v := range c.variants[1:] {
		table.Head = append(table.Head, v.label, c.l.Sprintf("Ratio"))
		if c.enoughRuns {
			table.Head = append(table.Head, c.l.Sprintf("Result"))
		}
	}

	for _, m := range metrics {
		cells := []any{labelInPhase(c.l, m), c.medianCell(c.variants[0], m)}
		bad := false
		for _, v := range c.variants[1:] {
			d := c.compareMetric(v, m)
			bad = bad || d.Result == stats.Worse
			cells = append(cells, c.medianCell(v, m), d.ratioCell(c.l))
			if c.enoughRuns {
				cells = append(cells, resultCell(c.l, d))
			}
		}

		table.AddIf(bad, cells...)
	}

	return table
}

func resultCell(l locale.Language, d Difference) doc.Cell {
	switch {
	case len(d.BaseRuns) == 0 || len(d.Runs) == 0:
		return doc.Prose(locale.None)
	case d.Result == stats.NoDifference:
		return doc.Prose(present.ResultMarks[d.Result] + " " + l.Sprintf("none shown"))
	}
	return doc.Prose(present.MarkedResult(l, d.Result))
}

// metricsTable compares metrics in the layout that suits the number of variants.
func (c *Comparison) metricsTable(caption string, metrics []results.Metric) doc.Table {
	if len(c.variants) < manyVariants {
		return c.effectsTable(caption, metrics)
	}
	return c.mediansTable(caption, metrics)
}

// isShown reports whether every format shows a metric. That includes the share of messages that were never
// received, without which the receive latencies would mislead.
func (c *Comparison) isShown(m results.Metric) bool {
	asked := m.Name == c.opt.Metric || (m.Group == "" && slices.Contains(c.opt.Percentiles, m.Suffix))
	ofBroker := m.Broker != "" && m.Operation == results.OpSend && m.Suffix != "p50" && !c.isAlwaysZero(m)
	return asked || ofBroker || isPrincipal(m) || (m.Name == m.Phase+".receive.errorRate" && !c.isAlwaysZero(m))
}

// metricsInPhase returns the metrics of a phase ("" for the whole run) for which isShown equals wanted.
func (c *Comparison) metricsInPhase(phase string, wanted bool) []results.Metric {
	return slices.DeleteFunc(slices.Clone(c.metrics), func(m results.Metric) bool {
		return m.Phase != phase || c.isShown(m) != wanted ||
			(phase == "" && m.Name != "lost" && m.Name != c.opt.Metric && c.isAlwaysZero(m))
	})
}

// isAlwaysZero reports whether a metric is 0 in every run.
func (c *Comparison) isAlwaysZero(m results.Metric) bool {
	return !slices.ContainsFunc(c.variants, func(s *variant) bool {
		return slices.ContainsFunc(s.values[m.Name], func(v float64) bool { return v != 0 })
	})
}

// labelInPhase is the label of a metric in a table that names its phase: "Send p99 ↓".
func labelInPhase(l locale.Language, m results.Metric) string {
	if m.Phase == "" {
		return withDirection(l, locale.MetricLabel(l, m), m.Better)
	}
	return withDirection(l, locale.Capitalize(locale.PhaseMetricLabel(l, m)), m.Better)
}

func (c *Comparison) explainRatios() string {
	return c.l.Sprintf("Ratios are relative to %s, with their 95%% confidence interval, which needs four runs per "+
		"variant. “Better” and “worse” require that the interval excludes 1, that the Mann-Whitney test is significant, and "+
		"a change of at least %s. “=” means that the interval rules out such a change, “inconclusive” that it does not.",
		c.variants[0].label, locale.Percent(c.opt.MinEffect))
}

func (c *Comparison) phasesSection() *doc.Section {
	section := doc.Section{
		ID:     "phases",
		Title:  c.l.Sprintf("Phases"),
		Brief:  true,
		Charts: []string{"compare-end-to-end", "compare-p99", "compare-p50", "compare-rate", "compare-lag"},
	}

	section.Lead = []string{
		c.l.Sprintf("Medians over the runs. Latencies count from the intended time unless the name says otherwise. ↓ lower " +
			"is better, ↑ higher is better."),
	}
	if len(c.variants) < manyVariants {
		section.Lead = append(section.Lead, c.explainRatios())
	}

	for _, p := range c.commonPhases() {
		if metrics := c.metricsInPhase(p.Name, true); len(metrics) > 0 {
			section.Tables = append(section.Tables, c.metricsTable(locale.Clean(p.Name), metrics))
		}
	}

	if len(section.Tables) == 0 {
		section.Lead = []string{c.l.Sprintf("The runs have no phase in common.")}
	}
	return &section
}

func (c *Comparison) wholeRunSection() *doc.Section {
	return &doc.Section{
		ID:     "whole",
		Title:  c.l.Sprintf("Whole run"),
		Brief:  true,
		Charts: []string{"compare-cpu", "compare-memory"},
		Tables: []doc.Table{c.metricsTable(c.l.Sprintf("Resources and ledger"), c.metricsInPhase("", true))},
	}
}

// runsSection lists every run with its value of the headline metric.
func (c *Comparison) runsSection() *doc.Section {
	m, _ := c.headlineMetric()
	table := doc.Table{
		Caption:     c.l.Sprintf("What was compared"),
		TextColumns: 3,
		Head:        append(c.l.Headings("Variant", "Run", "Verdict"), locale.Clean(m.Name)),
	}

	for _, s := range c.variants {
		for _, g := range s.runs {
			word := string(g.Run.Result())
			v, ok := valueOf(g, m)
			value := present.MetricOrError(c.l, m, v).If(ok)
			id := doc.Cell{Text: locale.Clean(g.Run.ID), Link: reportURL(c.opt.Dir, g.Dir)}
			if c.opt.Link != nil {
				id.Link = c.opt.Link(g.Dir)
			}

			lost := g.Run.Ledger.Lost > 0
			if lost {
				word = c.l.Sprintf("%s, %s lost", word, locale.Count(g.Run.Ledger.Lost))
			}

			table.AddIf(g.Run.Result() != results.ResultPass || lost, s.label, id, word, value)
		}
	}

	caveats := slices.Clone(c.remarks)
	if pause := c.describePauses(); pause != "" {
		caveats = append(caveats, pause)
	}

	return &doc.Section{
		ID:      "runs",
		Title:   c.l.Sprintf("Runs"),
		Brief:   true,
		Caveats: caveats,
		Tables:  []doc.Table{table},
		Charts:  []string{"compare-runs"},
	}
}

// reportURL returns the URL of a run's report relative to dir. It is "" if the report does not exist, or is
// outside dir and would not move with it.
func reportURL(dir, run string) string {
	if link := present.ReportURL(dir, run); !strings.HasPrefix(link, "../") {
		return link
	}
	return ""
}

func (c *Comparison) describePauses() string {
	all := c.allRuns()
	var rests []float64
	for i := range all[1:] {
		finished := all[i].Run.Finished
		if rest := all[i+1].Run.Started.Sub(finished); !finished.IsZero() && rest >= 0 && rest < time.Hour {
			rests = append(rests, float64(rest.Microseconds()))
		}
	}

	if len(rests) == 0 {
		return ""
	}

	return c.l.Sprintf("The pause between two runs was %s in the median and %s at most, including stop and start of the cluster.",
		locale.Micros(stats.Median(rests)), locale.Micros(slices.Max(rests)))
}

// otherMetricsSection shows the metrics that the main tables omit.
func (c *Comparison) otherMetricsSection() *doc.Section {
	section := doc.Section{ID: "every", Title: c.l.Sprintf("Other metrics")}
	for _, p := range c.commonPhases() {
		if metrics := c.metricsInPhase(p.Name, false); len(metrics) > 0 && len(c.variants) < manyVariants {
			t := c.effectsTable(locale.Clean(p.Name), metrics)
			t.Collapsed = true
			section.Tables = append(section.Tables, t)
		}
	}

	n := 0
	for _, d := range c.Differences() {
		if d.Result != stats.TooFew {
			n++
		}
	}

	if n > 0 {
		section.Caveats = []string{c.l.Sprintf(
			"%s were compared on this page. Up to one in twenty will differ by chance alone, so trust a pattern, or a metric "+
				"that you chose in advance, rather than a single surprise.",
			c.l.Plural(int64(n), "metric"))}
	}

	return section.With()
}

// noiseFloorConclusion concludes an A/A comparison, in which all differences are noise. Their size gives the
// minimum detectable change of an A/B comparison.
func (c *Comparison) noiseFloorConclusion(m results.Metric) (mark, word, sentence string) {
	d := c.compareMetric(c.variants[1], m)
	runs := min(len(d.BaseRuns), len(d.Runs))
	name := locale.MetricPhrase(c.l, m.Name)
	switch {
	case math.IsInf(d.Detectable, 1) || d.Result == stats.TooFew:
		return "?", c.l.Sprintf("Too few runs"), c.l.Sprintf("With %s per variant, no difference in %s can be detected, however large.",
			c.l.Plural(int64(runs), "run"), name)
	case !d.Result.Differs():
		return "=", c.l.Sprintf("Noise floor"),
			c.l.Sprintf("With %d {run|runs} per variant, the minimum detectable change in %s on this machine is %s.",
				runs, name, locale.Percent(d.Detectable))
	}

	return "≠", c.l.Sprintf("Unstable"),
		c.l.Sprintf("The same cluster differs from itself in %s (%s times): the machine changed during the measurement. Use "+
			"a quieter machine or longer runs.",
			name, formatInterval(d.Effect))
}

// noiseFloorSection lists the minimum detectable change of each metric.
func (c *Comparison) noiseFloorSection() *doc.Section {
	if !c.opt.NoiseFloor {
		return nil
	}

	table := doc.Table{
		Caption:     c.l.Sprintf("Minimum detectable changes"),
		TextColumns: 1,
		Head:        c.l.Headings("", "Median", "Ratio of A to A", "Detectable", "Result"),
	}

	alarms := 0
	for _, m := range c.metrics {
		if !isPrincipal(m) {
			continue
		}

		d := c.compareMetric(c.variants[1], m)
		if len(d.BaseRuns) == 0 || len(d.Runs) == 0 {
			continue
		}

		from := doc.Plain(c.l.Sprintf("never"))
		if !math.IsInf(d.Detectable, 1) {
			from = doc.Percent(d.Detectable)
		}

		alarm := d.Result.Differs()
		word := c.l.Sprintf("= as expected")
		if alarm {
			alarms++
			word = c.l.Sprintf("≠ differs from itself")
		} else if d.Result == stats.TooFew {
			word = present.MarkedResult(c.l, d.Result)
		}

		table.AddIf(alarm, locale.MetricLabel(c.l, m), present.Median(c.l, m, slices.Concat(d.BaseRuns, d.Runs)), d.ratioCell(c.l),
			from, doc.Prose(word))
	}

	lead := c.l.Sprintf("Both variants are the same cluster. “Detectable” is the smallest change that this number of runs "+
		"detects with 80%% power. %d of %d {metric|metrics} differ from themselves; up to one in twenty does so by chance.", alarms,
		len(table.Rows))
	return &doc.Section{
		ID:      "floor",
		Title:   c.l.Sprintf("Noise floor"),
		Brief:   true,
		Caveats: []string{lead},
		Tables:  []doc.Table{table},
	}
}

// CSV returns one line for every metric of every variant, with the median, the values of the runs, and the
// comparison with the base.
func (c *Comparison) CSV() string {
	var b strings.Builder
	w := csv.NewWriter(&b)

	head := []string{"side"}
	for _, f := range c.dimensions {
		head = append(head, f.name)
	}

	lines := [][]string{append(results.Cells(head...), "metric", "phase", "unit", "better", "runs", "median", "ratio", "ratioLow",
		"ratioHigh", "p", "result", "detectable", "values")}
	for _, m := range c.metrics {
		for _, v := range c.variants {
			if len(v.values[m.Name]) > 0 {
				lines = append(lines, c.csvLine(m, v))
			}
		}
	}

	_ = w.WriteAll(lines) // a strings.Builder does not fail
	return b.String()
}

func (c *Comparison) csvLine(m results.Metric, s *variant) []string {
	line := []string{s.label}
	for _, f := range c.dimensions {
		line = append(line, f.valueOf(s))
	}

	of := s.values[m.Name]
	better := map[results.Direction]string{results.Lower: "lower", results.Higher: "higher"}[m.Better]
	line = results.Cells(append(line, m.Name, m.Phase, m.Unit, better, strconv.Itoa(len(of)), csvNumber(stats.Median(of)))...)
	if s == c.variants[0] || len(c.variants[0].values[m.Name]) == 0 {
		line = append(line, "", "", "", "", "", "")
	} else {
		d := c.compareMetric(s, m)
		ratio, low, high := d.exportedRatio()
		line = append(line, csvNumber(ratio), csvNumber(low), csvNumber(high), csvNumber(d.P), d.Result.String(),
			csvNumber(d.Detectable))
	}

	values := present.Map(of, func(v float64) string { return strconv.FormatFloat(v, 'g', 10, 64) }) // may be +Inf
	return append(line, strings.Join(values, " "))
}

// csvNumber formats a number for spreadsheets, which have no infinity.
func csvNumber(v float64) string {
	if math.IsInf(v, 0) {
		return ""
	}
	return strconv.FormatFloat(v, 'g', 10, 64)
}
