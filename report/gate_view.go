package report

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// Text returns the decision for a terminal.
func (g *Gate) Text(o Options) string {
	return g.view(true).text(o, nil)
}

// Markdown returns the decision for a pull request: the verdict, the changes, and all
// metrics in a folded section.
func (g *Gate) Markdown() string {
	var b strings.Builder
	b.WriteString("<!-- rmqbench gate -->\n") // lets scripts find their last comment
	b.WriteString(markdown(g.view(false)))
	if len(g.metrics) > 0 {
		fmt.Fprintf(&b, "<details><summary>%s</summary>\n\n", g.l.plural(int64(len(g.metrics)), "metric"))
		moving, still := g.moving()
		tableMD(&b, g.table(g.l.say("All metrics"), moving))
		for _, s := range still {
			fmt.Fprintf(&b, "%s\n\n", escapeMD(s))
		}
		b.WriteString("</details>\n")
	}
	return b.String()
}

// HTML writes the decision as one self-contained page.
func (g *Gate) HTML(w io.Writer) error {
	return writePage(w, g.view(true), g.tool(), withData([]*chart{g.chart()}))
}

func (g *Gate) tool() results.Tool {
	if len(g.recs) == 0 {
		return results.Tool{}
	}
	return g.recs[0].Run.Tool
}

func (g *Gate) view(everything bool) *view {
	v := &view{
		Lang: g.l, Brand: g.l.say("rmqbench gate"),
		Title: g.l.say("Gate: %s against %s", clean(g.now.Workload.Name), clean(g.now.Target.Profile)),
		Facts: g.facts(), Reasons: g.problems(g.l), Numbers: g.numbers(), Figure: "gate",
	}
	v.Status, v.Mark, v.Word, v.Sentence = g.verdict()
	v.Thresholds, v.Passed, v.Failed = g.thresholdTable()
	v.Failures = badRows(v.Thresholds)
	v.Sections = g.sections(everything)
	return v
}

func (g *Gate) verdict() (status results.Status, mark, word, sentence string) {
	switch {
	case g.Status == GateFailed:
		return results.Invalid, "✗", g.l.say("Failed"), g.l.say("Look at the problems below before you go on.")
	case g.Status == GateRefused:
		return results.Incomplete, "…", g.l.say("Not judged"), g.l.say("These runs cannot tell whether anything became worse.")
	case g.Status == GateInconclusive:
		return results.Incomplete, "?", g.l.say("Inconclusive"), g.l.say("These runs cannot tell whether anything became worse.")
	case g.base == nil:
		return results.Valid, "✓", g.l.say("Passed"), g.l.say("The thresholds hold. There was no baseline to compare with.")
	}
	return results.Valid, "✓", g.l.say("Passed"), g.l.say("No regression was found.")
}

func (g *Gate) facts() []fact {
	all := []fact{{g.l.say("Driver"), clean(g.now.Target.Driver)}, {g.l.say("Runs"), count(len(g.recs))}}
	if g.base != nil {
		all = append(all, fact{g.l.say("Baseline"), g.l.plural(int64(len(g.base.Runs)), "run")})
		if n := len(g.base.Runs); n > 0 {
			all = append(all, fact{g.l.say("Made"), g.base.Runs[n-1].Started.UTC().Format("2006-01-02")})
		}
	}
	return all
}

func (g *Gate) thresholdTable() (*table, string, bool) {
	if len(g.thresholds) == 0 {
		if len(g.recs) == 0 || len(g.refusals) > 0 {
			return nil, "", false
		}
		return nil, g.l.say("The workload sets no thresholds."), false
	}
	t := &table{Caption: g.l.say("Thresholds"), Left: 3, Quiet: true, Head: g.l.heads("", "Demand", "Measured")}
	failed := 0
	for _, th := range g.thresholds {
		word := g.l.say("✓ passed")
		if !th.Passed {
			word = g.l.say("✗ failed")
			failed++
		}
		measured := g.l.say("measured %s", g.l.stored(clean(th.Actual)))
		if th.of > 1 {
			measured = g.l.say("held in %s of %s runs", count(th.held), count(th.of))
		}
		t.addIf(!th.Passed, word, clean(th.Expression), measured)
	}
	if failed > 0 {
		return t, g.l.say("%d of %s failed.", failed, g.l.plural(int64(len(g.thresholds)), "threshold")), true
	}
	return t, g.l.say("%s passed.", g.l.plural(int64(len(g.thresholds)), "threshold")), false
}

// numbers are the largest change for the worse, the number of regressions, and the
// smallest regression that would have been found.
func (g *Gate) numbers() []number {
	if len(g.metrics) == 0 {
		return nil
	}
	worst, change := g.metrics[0], 0.0
	for _, m := range g.metrics {
		if by := stats.Change(m.effect.Ratio); (m.effect.Ratio > 1) == (m.Direction() == results.Lower) && by > change {
			worst, change = m, by
		}
	}
	if w := g.worse(); len(w) > 0 { // not one that is larger and noise
		worst, change = w[0], 1
	}
	top := number{Label: g.l.say("Largest change for the worse"), Value: "0%", Note: g.l.say("no metric")}
	if change > 0 {
		top.Value, top.Bad = worst.change(g.l), worst.effect.Word == stats.Worse
		top.Note = g.l.say("%s: %s, it was %s", clean(worst.Name), answered(g.l, worst.metric(), worst.effect.Other), metricValue(worst.metric(), worst.effect.Base))
		switch {
		case worst.effect.Word == stats.TooFew:
			top.Note = g.l.say("%s; from too few runs to tell it from noise", top.Note)
		case g.isInconclusive(worst):
			top.Note = g.l.say("%s; inconclusive", top.Note)
		case !top.Bad && change >= g.minEffect(worst):
			top.Note = g.l.say("%s; within the noise", top.Note)
		case !top.Bad:
			top.Note = g.l.say("%s; that is too little to count", top.Note)
		}
	}
	if g.nothingMeasured() {
		top.Value = none
	}
	bad := len(g.worse())
	regressions := number{Label: g.l.say("Regressions"), Value: count(bad), Note: g.l.say("of %s", g.l.plural(int64(len(g.metrics)), "metric")), Bad: bad > 0}
	if open := len(g.inconclusive()); open > 0 {
		regressions.Note = g.l.say("%s; %d inconclusive", regressions.Note, open)
	}
	if bad == 0 && (g.Status == GateInconclusive || len(g.refusals) > 0) {
		regressions.Value = g.l.say("not known")
	}
	return []number{top, regressions, g.sharpness()}
}

// sharpness says how large a regression has to be to be found.
func (g *Gate) sharpness() number {
	n := number{Label: g.l.say("Minimum detectable change"), Value: none}
	if all := g.byDetectable(); len(all) > 0 && !math.IsInf(g.medianDetectable, 1) {
		n.Value = changeOf(g.l, 1+g.medianDetectable)
		n.Note = g.l.say("in half of the metrics, four times in five; in the noisiest, %s, %s", clean(all[len(all)-1].Name), detectable(g.l, all[len(all)-1].effect))
	}
	return n
}

// byDetectable returns the metrics whose change is a share, the least noisy first.
func (g *Gate) byDetectable() []gateMetric {
	all, _ := g.moving()
	all = slices.DeleteFunc(all, func(m gateMetric) bool { return m.effect.Base == 0 || math.IsInf(m.effect.Other, 1) })
	slices.SortStableFunc(all, func(a, b gateMetric) int { return cmp.Compare(a.effect.Detectable, b.effect.Detectable) })
	return all
}

func detectable(l Language, e stats.Effect) string {
	if math.IsInf(e.Detectable, 1) {
		return l.say("nothing")
	}
	return changeOf(l, 1+e.Detectable)
}

func (g *Gate) sections(everything bool) []section {
	var all []section
	if len(g.differences)+len(g.left)+len(g.notes) > 0 {
		s := section{ID: "mind", Title: g.l.say("To keep in mind"), Brief: true, Mind: slices.Concat(g.l.each(g.left), g.notes)}
		for _, d := range g.differences {
			s.Mind = append(s.Mind, g.l.say("The baseline is of something else, and was used because --force says so. %s.", g.l.stored(capital(clean(d)))))
		}
		all = append(all, s)
	}
	if len(g.metrics) == 0 {
		return all
	}
	add := func(id, title string, metrics []gateMetric, mind ...string) {
		if len(metrics) > 0 {
			all = append(all, section{ID: id, Title: title, Brief: true, Mind: mind, Tables: []table{g.table(g.l.say("Before and now, medians over the runs; = stands for a change that is too small to count"), metrics)}})
		}
	}
	add("worse", g.l.say("Worse than the baseline"), g.worse())
	if len(g.refusals) == 0 {
		add("inconclusive", g.l.say("Inconclusive"), g.inconclusive())
	}
	add("better", g.l.say("Better than the baseline"), g.with(stats.Better), g.l.say("If this is to stay, `rmqbench gate --update` makes these runs the new baseline."))
	if everything {
		moving, still := g.moving()
		add("metrics", g.l.say("All metrics"), moving, still...)
	}
	all = append(all, section{ID: "how", Title: g.l.say("How this is decided"), Lead: []string{g.l.say(
		"A change counts when it is at least %s, its interval excludes “no change”, and chance does not explain it: if the runs are dealt out at random to before and now, any metric stands out as much in fewer than %s of the ways.",
		Percent(g.opt.MinEffect), Percent(1-gateConfidence)),
		g.l.say("The gate passes only if the 95%% interval of every metric rules out a regression of %s. A regression below the minimum detectable change may go unnoticed.",
			Percent(grossEffect(g.opt.MinEffect)))}})
	return all
}

// moving returns the metrics that get a row, and a sentence with those that are zero in
// every run.
func (g *Gate) moving() (metrics []gateMetric, still []string) {
	var names []string
	for _, m := range g.metrics {
		if m.effect.Word != stats.TooFew && !slices.ContainsFunc(slices.Concat(m.Numbers(), m.now), func(v float64) bool { return v != 0 }) {
			names = append(names, clean(m.Name))
			continue
		}
		metrics = append(metrics, m)
	}
	if len(names) > 0 {
		still = []string{g.l.say("Zero in every run, before and now: %s.", g.l.list(names))}
	}
	return metrics, still
}

// result is the verdict on a metric, short enough for a column.
func (g *Gate) result(m gateMetric) string {
	if m.effect.Word == stats.Inconclusive && !g.isInconclusive(m) {
		if m.effect.RulesOutWorse(m.Direction(), g.minEffect(m)) { // it may have become better
			return g.l.say("✓ not worse")
		}
		return g.l.say("~ within the noise")
	}
	return map[stats.Word]string{
		stats.Worse: g.l.say("▼ worse"), stats.Better: g.l.say("▲ better"), stats.NoDifference: "=",
		stats.Inconclusive: marked(g.l, stats.Inconclusive), stats.TooFew: g.l.say("? too few runs"),
	}[m.effect.Word]
}

func (g *Gate) table(caption string, metrics []gateMetric) table {
	t := table{Caption: caption, Left: 1, Head: g.l.heads("Metric", "Before", "Now", "Change", "Interval", "Each run", "Result")}
	for _, m := range metrics {
		e, of := m.effect, m.metric()
		change, interval, word := none, none, "? "+g.l.say("not measured")
		if measured(m.Numbers()) && measured(m.now) {
			change, interval, word = m.change(g.l), g.l.say("%s to %s", changeOf(g.l, e.Low), changeOf(g.l, e.High)), g.result(m)
		}
		if math.IsInf(e.High, 1) { // no answer, a change from nothing, or too few runs
			interval = none
		}
		t.addIf(e.Word == stats.Worse, clean(m.Name), medianOf(g.l, of, m.Numbers()), medianOf(g.l, of, m.now), change, interval, m.spark(), word)
	}
	return t
}

// spark draws the runs of the baseline and, after a vertical line, the judged runs. The bars begin at
// two thirds of the highest, or at the lowest: from zero, a change of a fifth would hardly show.
func (m *gateMetric) spark() string {
	const most = 10 // of each side
	before, now := squeeze(m.Numbers(), most), squeeze(m.now, most)
	all, low, high := slices.Concat(before, now), math.Inf(1), 0.
	for _, v := range all {
		if v < math.Inf(1) { // nor NaN
			low, high = min(low, v), max(high, v)
		}
	}
	for i := range all {
		all[i] -= min(low, high*2/3)
	}
	bars := []rune(sparkline(all))
	return string(bars[:len(before)]) + "│" + string(bars[len(before):])
}

// chart draws the metric that changed most, run by run.
func (g *Gate) chart() *chart {
	if len(g.metrics) == 0 {
		return nil
	}
	worst := g.metrics[0]
	for _, m := range g.metrics {
		if !math.IsInf(m.effect.Ratio, 0) && stats.Change(m.effect.Ratio) > stats.Change(worst.effect.Ratio) {
			worst = m
		}
	}
	if w := g.worse(); len(w) > 0 {
		worst = w[0]
	}
	before, now := plotter.XYs{}, plotter.XYs{}
	for i, v := range worst.Numbers() {
		before = append(before, plotter.XY{X: float64(i + 1), Y: v})
	}
	for i, v := range worst.now {
		if math.IsInf(v, 1) { // no answer
			v = gap
		}
		now = append(now, plotter.XY{X: float64(len(before) + i + 1), Y: v})
	}
	return runsChart(g.l, "gate", clean(worst.Name), worst.metric(), []line{
		{label: g.l.say("baseline"), style: 0, pts: before, dots: true}, {label: g.l.say("these runs"), style: 1, pts: now, dots: true},
	})
}
