package gate

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// Text returns the summary of the decision for a terminal.
func (g *Gate) Text(o tty.Options) string {
	v := g.newDocument(false)
	digest := doc.NewDigest(v, o)
	digest.Headlines(v.Headlines)
	digest.Checks(v.Thresholds)
	digest.Section(g.l.Sprintf("Messages of all runs"), func(w *doc.TextWriter) {
		present.WriteMessages(w, "  ", present.RunsOf(g.judged)...)
		w.Bullets(g.explainSendErrors()...)
		w.Bullets(present.FirstViolationExamples(g.l, g.judged)...)
	})

	var notes []string
	for _, s := range v.Sections {
		for _, t := range s.Tables {
			t.DeleteColumns(4, 6) // the interval and the runs, for which a line has no room
			digest.Table(s.Title, &t)
		}
		notes = append(notes, s.Caveats...)
	}

	missing := slices.DeleteFunc(g.describeMissingEvidence(g.l), func(s string) bool { return s == v.Sentence })
	digest.Sentences(g.l.Sprintf("Notes"), append(missing, notes...)...)
	return digest.End()
}

// explainSendErrors returns the most frequent send error of the first run that had errors, unless the gate passes.
func (g *Gate) explainSendErrors() []string {
	if g.Result == results.ResultPass {
		return nil
	}

	for _, rec := range g.judged {
		if explanation := rec.Run.ExplainSendErrors(); len(explanation) > 0 {
			return []string{g.l.Sprintf("Run %s: %s", locale.Clean(filepath.Base(rec.Dir)), g.l.Sentences(explanation)[0])}
		}
	}
	return nil
}

// Markdown returns the decision for a pull request: the verdict, the changes, and all
// metrics in a folded section.
func (g *Gate) Markdown() string {
	var b strings.Builder
	b.WriteString("<!-- rmqbench gate -->\n") // lets scripts find their last comment
	b.WriteString(doc.Markdown(g.newDocument(false)))

	if len(g.metrics) > 0 {
		fmt.Fprintf(&b, "<details><summary>%s</summary>\n\n", g.l.Plural(int64(len(g.metrics)), "metric"))
		nonZero, zeros := g.nonZeroMetrics()
		doc.WriteMarkdownTable(&b, g.metricsTable(g.l.Sprintf("All metrics"), nonZero))
		for _, s := range zeros {
			fmt.Fprintf(&b, "%s\n\n", doc.EscapeMarkdown(s))
		}
		b.WriteString("</details>\n")
	}

	return b.String()
}

// HTML writes the decision as one self-contained page.
func (g *Gate) HTML(w io.Writer) error {
	var tool results.Tool
	if len(g.recs) > 0 {
		tool = g.recs[0].Run.Tool
	}
	return doc.WritePage(w, g.newDocument(true), tool, chart.NonNil([]*chart.Chart{g.largestChangeChart()}))
}

func (g *Gate) newDocument(everything bool) *doc.Document {
	runs := present.RunsOf(g.judged)
	document := &doc.Document{
		Lang:      g.l,
		Kind:      g.l.Sprintf("rmqbench gate"),
		Title:     g.l.Sprintf("Gate: %s against %s", locale.Clean(g.now.Workload.Name), present.ClusterName(g.l, runs[0])),
		Facts:     g.headFacts(),
		Reasons:   g.describeProblems(g.l),
		Headlines: g.newHeadlines(),
	}
	document.Verdict = string(g.Result)
	document.Status, document.Mark = g.verdictStyle()
	if len(document.Reasons) > 0 {
		document.Sentence = document.Reasons[0]
		document.Reasons = document.Reasons[1:]
	} else {
		document.Sentence = g.describePass()
	}
	document.Reasons = append(g.explainSendErrors(), document.Reasons...)

	document.Conditions = present.Conditions(g.l, runs...)
	document.Conditions.Warnings = append(g.warnUnfitBaseline(), document.Conditions.Warnings...)

	document.Thresholds, document.Summary, document.Failed = g.thresholdTable()
	document.Sections = g.newSections(everything)
	return document
}

// warnUnfitBaseline returns the reasons for which the comparison with the baseline is unfair.
func (g *Gate) warnUnfitBaseline() (warnings []string) {
	for _, d := range g.differences {
		warnings = append(warnings, g.l.Sprintf("The baseline does not match these runs, and was used because of --force. %s.",
			locale.Capitalize(g.l.Message(d))))
	}

	if g.base != nil && g.now.SharesRuns(g.base) {
		warnings = append(warnings,
			g.l.Sprintf("The baseline was made from some of these same runs, so they cannot differ from it."))
	}
	return warnings
}

func (g *Gate) verdictStyle() (status results.Status, mark string) {
	switch g.Result {
	case results.ResultPass:
		return results.Valid, "✓"
	case results.ResultFail:
		return results.Invalid, "✗"
	case results.ResultInconclusive:
		return doc.StatusWarning, "?"
	}

	return doc.StatusWarning, "!"
}

func (g *Gate) describePass() string {
	sentence := g.l.Sprintf("No regression was found.")
	if g.base == nil {
		sentence = g.l.Sprintf("The thresholds passed. There was no baseline to compare with.")
	}

	if slices.ContainsFunc(g.judged, func(r *results.Record) bool { return r.Run.Verdict.SendsOnly }) {
		return g.l.Paragraph(present.SendsOnly(g.l), sentence)
	}
	if slices.ContainsFunc(g.judged, func(r *results.Record) bool { return r.Run.HasOneWaySends() }) {
		return g.l.Paragraph(sentence, g.l.Sprintf("Messages that were sent one-way were not checked for loss."))
	}
	return sentence
}

func (g *Gate) headFacts() []doc.Fact {
	all := []doc.Fact{
		{g.l.Sprintf("Driver"), locale.Clean(g.now.Target.DriverLabel())},
		{g.l.Sprintf("Runs"), formatCount(len(g.judged))},
	}
	if g.base != nil {
		all = append(all, doc.Fact{g.l.Sprintf("Baseline"), g.l.Plural(int64(len(g.base.Runs)), "run")})
		if n := len(g.base.Runs); n > 0 {
			all = append(all, doc.Fact{g.l.Sprintf("Created"), g.base.Runs[n-1].Started.UTC().Format("2006-01-02")})
		}
	}
	return all
}

func (g *Gate) thresholdTable() (*doc.Table, string, bool) {
	if len(g.thresholds) == 0 {
		if len(g.recs) == 0 || len(g.blockers) > 0 {
			return nil, "", false
		}
		return nil, g.l.Sprintf("The workload sets no thresholds."), false
	}
	t := doc.NewThresholds(g.l)
	counts := map[results.Result]int64{}
	for _, th := range g.thresholds {
		measured := present.Measured(g.l, th.Threshold)
		if th.Runs > 1 {
			measured = g.l.Sprintf("passed in %s of %s {run|runs}", formatCount(th.Passes), formatCount(th.Runs))
		}
		if th.Runs > 1 && !th.Passed {
			measured = g.l.Sprintf("%s (%s)", measured, g.l.Message(th.Actual))
		}
		t.AddThreshold(g.l, th.Threshold, th.Result() != results.ResultInvalid, measured)
		counts[th.Result()]++
	}

	all := g.l.Plural(int64(len(g.thresholds)), "threshold")
	switch passed := counts[results.ResultPass]; {
	case counts[results.ResultFail] > 0:
		return t, g.l.Sprintf("%d of %s failed.", counts[results.ResultFail], all), true
	case passed < int64(len(g.thresholds)):
		return t, g.l.Sprintf("Proven: %d of %s.", passed, all), false
	}

	if g.Result != results.ResultPass { // "passed" would seem to contradict the verdict
		return t, "", false
	}
	return t, g.l.Sprintf("%s passed.", all), false
}

// newHeadlines are the largest change for the worse, the number of regressions, and the
// smallest regression that would have been found.
func (g *Gate) newHeadlines() []doc.Headline {
	if len(g.metrics) == 0 {
		return nil
	}

	// A significant change precedes a larger one that is noise.
	worse := append(g.regressedMetrics(), g.filterMetrics(func(m metric) bool {
		return (m.effect.Ratio > 1) == (m.Direction() == results.Lower) && stats.Change(m.effect.Ratio) > 0
	})...)

	top := doc.Headline{Label: g.l.Sprintf("Largest change for the worse"), Value: "0%", Note: g.l.Sprintf("no metric")}
	if len(worse) > 0 {
		worst := worse[0]
		top.Value = describeChange(g.l, worst.effect).Text

		top.Bad = worst.effect.Result == stats.Worse
		of := metricDefinition(&worst.BaselineMetric)
		name := locale.MetricPhrase(g.l, worst.Name)
		top.Note = g.l.Sprintf("%s: %s, it was %s", name,
			present.MetricOrError(g.l, of, worst.effect.Other), present.MetricValue(of, worst.effect.Base))
		switch {
		case worst.vanished > 0:
			top.Note = g.l.Sprintf("%s: no value in %d of %d {run|runs}", name, worst.vanished, len(worst.now))
		case worst.effect.Result == stats.TooFew:
			top.Note = g.l.Sprintf("%s; too few runs to distinguish it from noise", top.Note)
		case g.isInconclusive(worst):
			top.Note = g.l.Sprintf("%s; inconclusive", top.Note)
		case !top.Bad && stats.Change(worst.effect.Ratio) >= g.minEffect(worst):
			top.Note = g.l.Sprintf("%s; within the noise", top.Note)
		case !top.Bad:
			top.Note = g.l.Sprintf("%s; too small to count", top.Note)
		}
	}

	if g.nothingMeasured() {
		top.Value = locale.None
	}

	bad := len(g.regressedMetrics())
	regressions := doc.Headline{
		Label: g.l.Sprintf("Regressions"),
		Value: formatCount(bad),
		Note:  g.l.Sprintf("of %s", g.l.Plural(int64(len(g.metrics)), "metric")),
		Bad:   bad > 0,
	}
	if open := len(g.inconclusiveMetrics()); open > 0 {
		regressions.Note = g.l.Sprintf("%s; %d inconclusive", regressions.Note, open)
	}
	if bad == 0 && g.baselineResult() == results.ResultInconclusive {
		regressions.Value = g.l.Sprintf("not known")
	}

	return []doc.Headline{top, regressions, g.detectableHeadline()}
}

// detectableHeadline shows the minimum detectable change.
func (g *Gate) detectableHeadline() doc.Headline {
	n := doc.Headline{Label: g.l.Sprintf("Minimum detectable change"), Value: locale.None}
	if all := g.byDetectable(); len(all) > 0 && !math.IsInf(g.medianDetectable, 1) {
		noisiest := all[len(all)-1]
		n.Value = present.Change(g.l, 1+g.medianDetectable).Text
		n.Note = g.l.Sprintf("smaller changes can hide in the noise of a typical metric; for the noisiest (%s), it is %s",
			locale.MetricPhrase(g.l, noisiest.Name), formatDetectable(g.l, noisiest.effect))
	}
	return n
}

// byDetectable returns the metrics that have a relative change, the least noisy first.
func (g *Gate) byDetectable() []metric {
	all, _ := g.nonZeroMetrics()
	all = slices.DeleteFunc(all, func(m metric) bool { return m.effect.Base == 0 || math.IsInf(m.effect.Other, 1) })
	slices.SortStableFunc(all, func(a, b metric) int { return cmp.Compare(a.effect.Detectable, b.effect.Detectable) })
	return all
}

func formatDetectable(l locale.Language, e stats.Effect) string {
	if math.IsInf(e.Detectable, 1) {
		return l.Sprintf("unlimited")
	}
	return present.Change(l, 1+e.Detectable).Text
}

func (g *Gate) newSections(everything bool) []doc.Section {
	var all []doc.Section
	if notes := slices.Concat(g.l.All(g.skipped), g.notes); len(notes) > 0 {
		all = append(all, doc.Section{ID: "mind", Title: g.l.Sprintf("Notes"), Brief: true, Open: true, Caveats: notes})
	}

	if len(g.metrics) == 0 {
		return all
	}

	add := func(id, title string, metrics []metric, caveats ...string) {
		table := g.metricsTable(g.l.Sprintf("Medians over the runs; = means a change that is too small to count"), metrics)
		if id != "metrics" { // only the complete list has the names that the baseline's file uses
			for i, m := range metrics {
				table.Rows[i].Cells[0].Text = locale.MetricTitle(g.l, m.Name)
			}
		}

		if len(metrics) > 0 {
			all = append(all, doc.Section{
				ID: id, Title: title, Brief: true, Caveats: caveats, Tables: []doc.Table{table},
				Charts: []string{"gate"}, // the first of these sections has the metric that the chart draws
			})
		}
	}

	add("worse", g.l.Sprintf("Worse than the baseline"), g.regressedMetrics())
	if len(g.blockers) == 0 {
		add("inconclusive", g.l.Sprintf("Inconclusive"), g.inconclusiveMetrics())
	}

	add("better", g.l.Sprintf("Better than the baseline"), g.withResult(stats.Better),
		g.l.Sprintf("To keep this improvement, make these runs the new baseline with `rmqbench gate --update`."))
	if everything {
		nonZero, zeros := g.nonZeroMetrics()
		add("metrics", g.l.Sprintf("All metrics"), nonZero, zeros...)
	}

	all = append(all, doc.Section{
		ID:    "how",
		Title: g.l.Sprintf("How this is decided"),
		Lead: []string{g.l.Sprintf(
			"A change counts if it is at least %s, its confidence interval excludes “no change”, and a permutation test over "+
				"all metrics together gives it a p-value below %s.",
			locale.Percent(g.opt.MinEffect), locale.Percent(1-familyConfidence)),
			g.l.Sprintf("The gate passes only if the 95%% interval of every metric rules out a regression of %s. A regression "+
				"below the minimum detectable change may go unnoticed.",
				locale.Percent(grossEffect(g.opt.MinEffect)))},
	})
	return all
}

// nonZeroMetrics returns the metrics that get a row, and a sentence with those that are zero in
// every run.
func (g *Gate) nonZeroMetrics() (metrics []metric, zeros []string) {
	var names []string
	for _, m := range g.metrics {
		if m.effect.Result != stats.TooFew && !slices.ContainsFunc(slices.Concat(m.Numbers(), m.now), func(v float64) bool {
			return v != 0
		}) {
			names = append(names, locale.Clean(m.Name))
			continue
		}
		metrics = append(metrics, m)
	}

	if len(names) > 0 {
		zeros = []string{g.l.Sprintf("Zero in every run, before and now: %s.", g.l.List(names))}
	}
	return metrics, zeros
}

// describeResult is the verdict on a metric, short enough for a column.
func (g *Gate) describeResult(m metric) string {
	if m.effect.Result == stats.Inconclusive && !g.isInconclusive(m) {
		if m.effect.RulesOutWorse(m.Direction(), g.minEffect(m)) { // it may have become better
			return g.l.Sprintf("✓ not worse")
		}
		return g.l.Sprintf("~ within the noise")
	}

	return map[stats.Result]string{
		stats.Worse: g.l.Sprintf("▼ worse"), stats.Better: g.l.Sprintf("▲ better"), stats.NoDifference: "=",
		stats.Inconclusive: present.MarkedResult(g.l, stats.Inconclusive), stats.TooFew: g.l.Sprintf("? too few runs"),
	}[m.effect.Result]
}

func (g *Gate) metricsTable(caption string, metrics []metric) doc.Table {
	table := doc.Table{
		Caption:     caption,
		TextColumns: 1,
		Head:        g.l.Headings("Metric", "Before", "Now", "Change", "Allowing for noise", "Each run", "Result"),
	}

	for _, m := range metrics {
		e := m.effect
		of := metricDefinition(&m.BaselineMetric)

		change := doc.NoValue
		interval := doc.NoValue
		word := "? " + g.l.Sprintf("not measured")
		if present.AnyMeasured(m.Numbers()) && present.AnyMeasured(m.now) {
			change = describeChange(g.l, e)
			word = g.describeResult(m)
			interval = doc.Number(g.l.Sprintf("%s to %s", present.Change(g.l, e.Low), present.Change(g.l, e.High)), e.Low)
		}

		interval = interval.If(!math.IsInf(e.High, 1)) // not if unbounded, a change from zero, or too few runs
		table.AddIf(e.Result == stats.Worse, locale.Clean(m.Name), present.Median(g.l, of, m.Numbers()), present.Median(g.l, of, m.now),
			change, interval, doc.Spark(m.drawSparkline()), doc.Prose(word))
	}

	return table
}

// drawSparkline draws the baseline's runs and, after a vertical line, the judged runs. The bars start at two thirds of
// the maximum, or at the minimum if that is lower, because from zero a change of 20% would hardly show.
func (m *metric) drawSparkline() string {
	const maxBars = 10 // bars for each of the two
	before := tty.Downsample(m.Numbers(), maxBars)

	now := tty.Downsample(m.now, maxBars)
	all := slices.Concat(before, now)
	low := math.Inf(1)
	high := 0.
	for _, v := range all {
		if v < math.Inf(1) { // also excludes NaN
			low, high = min(low, v), max(high, v)
		}
	}

	for i := range all {
		all[i] -= min(low, high*2/3)
	}

	bars := []rune(tty.Sparkline(all))
	return string(bars[:len(before)]) + "│" + string(bars[len(before):])
}

// largestChangeChart draws the metric that changed most, run by run.
func (g *Gate) largestChangeChart() *chart.Chart {
	if len(g.metrics) == 0 {
		return nil
	}

	worst := slices.Concat(g.regressedMetrics(),
		g.filterMetrics(func(m metric) bool { return m.effect.Ratio < math.Inf(1) }), g.metrics)[0]
	before := plotter.XYs{}
	now := plotter.XYs{}

	for i, v := range worst.Numbers() {
		before = append(before, plotter.XY{X: float64(i + 1), Y: v})
	}

	for i, v := range worst.now {
		if math.IsInf(v, 1) { // unbounded
			v = chart.Gap
		}
		now = append(now, plotter.XY{X: float64(len(before) + i + 1), Y: v})
	}

	title := g.l.Sprintf("Each run's %s", locale.MetricPhrase(g.l, worst.Name))
	return present.RunsChart(g.l, "gate", title, metricDefinition(&worst.BaselineMetric), []chart.Series{
		{Label: g.l.Sprintf("baseline"), Style: chart.Reference, Points: before, Dots: true},
		{Label: g.l.Sprintf("these runs"), Style: 0, Points: now, Dots: true},
	})
}

// Summary returns the decision in one sentence.
func (g *Gate) Summary() string {
	problems := g.describeProblems(g.l)
	if len(problems) == 0 {
		return g.l.Sprintf("passed")
	}

	text := strings.TrimSuffix(strings.TrimSuffix(problems[0], "."), "。")
	if more := len(problems) - 1; more > 0 {
		return g.l.Sprintf("%s (and %d more {problem|problems})", text, more)
	}
	return text
}

// inconclusiveReason says why the comparison with the baseline is inconclusive, and what to do. It names a setting only
// after it has checked that the setting changes the outcome.
func (g *Gate) inconclusiveReason(l locale.Language) string {
	names := present.Map(g.inconclusiveMetrics(), func(m metric) string { return locale.MetricPhrase(l, m.Name) })
	reason := l.Sprintf("A regression cannot be ruled out in %s, because the runs vary too much. Make more runs on a quieter "+
		"machine, for the baseline too.", present.AbridgedList(l, names))

	if effect, ok := g.passingMinEffect(); ok {
		return l.Paragraph(reason,
			l.Sprintf("With --min-effect %.0f%%, which ignores smaller changes, these runs show none.", 100*effect))
	}
	return l.Paragraph(reason, l.Sprintf("To stop testing a noisy metric, delete its line from the baseline."))
}

// describeProblems returns the reasons why the gate does not pass, as sentences, the most
// serious first.
func (g *Gate) describeProblems(l locale.Language) []string {
	var all []string
	for _, t := range g.thresholds {
		if t.Result() == results.ResultFail {
			all = append(all, describeThreshold(l, t))
		}
	}

	for _, m := range g.regressedMetrics() {
		all = append(all, m.describeChange(l))
	}

	return append(all, g.describeMissingEvidence(l)...)
}

// describeMissingEvidence returns the reasons why the runs prove too little to pass.
func (g *Gate) describeMissingEvidence(l locale.Language) []string {
	all := l.All(g.blockers)
	for _, t := range g.thresholds {
		if t.Result() == results.ResultInconclusive {
			all = append(all, describeThreshold(l, t))
		}
	}

	if g.isTooNoisy() {
		all = append(all, g.inconclusiveReason(l))
	}
	return all
}

// isTooNoisy reports whether noise alone keeps the comparison with the baseline from passing.
func (g *Gate) isTooNoisy() bool {
	return g.baselineResult() == results.ResultInconclusive && len(g.blockers) == 0
}

// describeThreshold says why a threshold did not pass.
func describeThreshold(l locale.Language, t present.ThresholdSum) string {
	if t.Result() != results.ResultFail {
		return present.Doubt(l, t.Threshold)
	}

	failure := locale.DescribeFailure(l, t.Threshold)
	if t.Runs > 1 {
		return l.Paragraph(failure, l.Sprintf("That check failed in %d of %d runs.", t.Failures, t.Runs))
	}
	return failure
}

func (m *metric) describeChange(l locale.Language) string {
	e := m.effect
	name := locale.MetricTitle(l, m.Name)
	of := metricDefinition(&m.BaselineMetric)
	was := present.MetricValue(of, e.Base)
	is := present.MetricOrError(l, of, e.Other)
	switch {
	case m.vanished > 0:
		return l.Sprintf("%s is worse than the baseline: it has no value in %d of %d {run|runs}; it was %s.", name, m.vanished,
			len(m.now), was)
	case math.IsInf(e.Other, 1):
		return l.Sprintf("%s is worse than the baseline: it has no value, because %s; it was %s.", name,
			locale.NoValueReason(l, of), was)
	case math.IsInf(e.High, 1): // a change from zero has no ratio
		return l.Sprintf("%s is worse than the baseline: %s, it was %s.", name, is, was)
	}

	mildest := e.Low // the end of the interval that is nearer to no change
	if e.Ratio < 1 {
		mildest = e.High
	}
	return l.Sprintf("%s is worse than the baseline: %s, it was %s. That is %s; allowing for noise, at least %s.",
		name, is, was, present.ChangeInWords(l, e.Ratio), present.ChangeInWords(l, mildest))
}

func describeChange(l locale.Language, e stats.Effect) doc.Cell {
	if math.IsInf(e.Other, 1) {
		return doc.Plain(l.Sprintf("n/a"))
	}
	return present.Change(l, e.Ratio)
}

// BaselineDiff returns the changes between two baselines, for a reviewer: one line for each
// metric, the largest change first. If there is no old baseline, old is nil.
func BaselineDiff(old, now *results.Baseline, o tty.Options) string {
	l := o.Lang
	w := &doc.TextWriter{Options: o}

	// A job usually makes as many runs as the baseline has.
	if needed := stats.MinRunsAgainst(len(now.Runs), familyConfidence); needed > len(now.Runs) {
		w.Paragraph(l.Sprintf("Warning: against a baseline of only %d {run|runs}, "+
			"the gate needs %d {run|runs} to show any regression. "+
			"Make the baseline with `--repeat 10`.", len(now.Runs), needed), "")
	}

	if old == nil {
		w.Paragraph(l.Sprintf("New baseline for %s on %s with %s: %s from %s.", locale.Clean(now.Workload.Name),
			locale.Clean(now.Target.Profile), locale.Clean(now.Target.DriverLabel()),
			l.Plural(int64(len(now.Metrics)), "metric"), l.Plural(int64(len(now.Runs)), "run")), "")
		return w.String()
	}

	for _, d := range now.Diff(old) {
		w.Paragraph(l.Sprintf("The old baseline does not match these runs: %s.", l.Message(d)), "")
	}

	for _, s := range describeChangedSettings(l, now, old) {
		w.Paragraph(s, "")
	}

	if len(now.Runs) < len(old.Runs) {
		w.Paragraph(l.Sprintf("It has %d {run|runs} instead of %d, so it detects fewer changes.", len(now.Runs), len(old.Runs)), "")
	}

	w.Table(baselineTable(l, old, now))
	return w.String()
}

func baselineTable(l locale.Language, old, now *results.Baseline) doc.Table {
	table := doc.Table{Caption: l.Sprintf("Differences"), TextColumns: 1, Head: l.Headings("Metric", "Before", "Now", "Change")}
	median := func(m *results.BaselineMetric) doc.Cell { return present.Median(l, metricDefinition(m), m.Numbers()) }
	size := map[string]float64{} // of each change
	for _, m := range now.Metrics {
		was := doc.NoValue
		before := 0.0
		text := doc.Plain(l.Sprintf("added"))
		after := stats.Median(m.Numbers())
		if o := old.Metric(m.Name); o != nil && present.AnyMeasured(o.Numbers()) {
			was = median(o)
			before = stats.Median(o.Numbers())
			text = present.Change(l, stats.Ratio(before, after))
		}

		table.Add(locale.Clean(m.Name), was, median(&m), text)
		size[locale.Clean(m.Name)] = stats.Change(stats.Ratio(before, after))
	}

	slices.SortStableFunc(table.Rows, func(a, b doc.Row) int { return cmp.Compare(size[b.Cells[0].Text], size[a.Cells[0].Text]) })

	for _, m := range old.Metrics {
		if now.Metric(m.Name) == nil {
			table.Add(locale.Clean(m.Name), median(&m), locale.None, l.Sprintf("removed"))
		}
	}

	return table
}
