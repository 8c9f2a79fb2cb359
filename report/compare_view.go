package report

import (
	"errors"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// view puts the comparison into the form of a report.
func (c *Comparison) view() *view {
	var labels []string
	for _, s := range c.sides {
		labels = append(labels, s.label)
	}
	run := c.sides[0].runs[0].rec.Run
	v := &view{
		Lang: c.l, Brand: c.l.say("rmqbench comparison"), Title: titleOf(c.l, labels), Figure: "compare-runs", Reasons: slices.Concat(c.hard, c.soft),
		Facts: []fact{{c.l.say("Compared with"), labels[0]}, {c.l.say("Workload"), clean(run.Workload.Name)}, {c.l.say("Runs"), c.runsFact()}, {c.l.say("Started"), c.started()}},
	}
	if varied := c.varied(); varied != "" {
		v.Facts = append(v.Facts, fact{c.l.say("Varied"), varied})
	}
	v.Mark, v.Word, v.Sentence = c.answer()
	switch {
	case len(c.hard) > 0:
		v.Status, v.Mark, v.Word = results.Invalid, "✗", c.l.say("Not comparable")
		v.Sentence = c.l.say("These runs are not comparable, and were compared only because --force was given. %s", v.Sentence)
	case len(c.harm()) > 0:
		v.Status = results.Invalid
	case len(c.soft) > 0:
		v.Status = results.Incomplete
	default:
		v.Status = plainStatus
	}
	v.Passed, v.Numbers = c.missed(), c.numbers()
	v.Failed = v.Passed != ""
	figures := slices.Concat(c.phaseSections(), []section{c.wholeSection()})
	instead := slices.Concat(c.floorSection(), c.matrixSections())
	if len(instead) > 0 { // which have the same figures
		for i := range figures {
			figures[i].Tables, figures[i].Brief, figures[i].Lead = nil, false, nil
		}
	}
	if len(c.sides) >= manySides || len(instead) > 0 && !c.opt.Itself {
		figures = append(figures, c.againstFirst())
	}
	v.Sections = slices.Concat(c.faultsSection(), instead, figures, []section{c.runsSection()}, c.everySection())
	return v
}

// plainStatus is for answers that are neither good nor bad by themselves.
const plainStatus results.Status = "plain"

// titleOf names two sides or three, and counts more.
func titleOf(l Language, labels []string) string {
	if len(labels) <= 3 {
		title := labels[0]
		for _, other := range labels[1:] {
			title = l.say("%s against %s", title, other)
		}
		return title
	}
	return l.say("%s against %d others", labels[0], len(labels)-1)
}

// varied names the settings in which the sides differ.
func (c *Comparison) varied() string {
	var names []string
	for _, f := range c.facets {
		if f.setting {
			names = append(names, clean(f.name))
		}
	}
	return strings.Join(names, ", ")
}

// runsFact tells how many runs each side has.
func (c *Comparison) runsFact() string {
	var counts []string
	same := true
	for _, s := range c.sides {
		counts = append(counts, strconv.Itoa(len(s.runs)))
		same = same && counts[0] == counts[len(counts)-1]
	}
	if same {
		return c.l.say("%s of each", counts[0])
	}
	return c.l.list(counts)
}

func (c *Comparison) started() string {
	first := c.sides[0].runs[0].rec.Run.Started
	for _, s := range c.sides {
		for _, g := range s.runs {
			if t := g.rec.Run.Started; t.Before(first) {
				first = t
			}
		}
	}
	return first.UTC().Format("2006-01-02 15:04 UTC")
}

// wordMarks stand beside the results, so that they can be told apart without colours.
var wordMarks = map[stats.Word]string{
	stats.Better: "▲", stats.Worse: "▼", stats.Differs: "≠", stats.NoDifference: "=", stats.Inconclusive: "?", stats.TooFew: "?",
}

// resultWord is a result as people read it.
func resultWord(l Language, w stats.Word) string {
	return map[stats.Word]string{
		stats.Better: l.say("better"), stats.Worse: l.say("worse"), stats.Differs: l.say("different"),
		stats.NoDifference: l.say("no difference shown"), stats.Inconclusive: l.say("inconclusive"), stats.TooFew: l.say("too few runs"),
	}[w]
}

func marked(l Language, w stats.Word) string { return wordMarks[w] + " " + resultWord(l, w) }

// answer is the first sentence of the page. Lost and damaged messages come before any figure.
func (c *Comparison) answer() (mark, word, sentence string) {
	mark, word, sentence = c.byFigure()
	if harm := c.harm(); len(harm) > 0 {
		mark, word, sentence = "✗", c.l.say("Messages lost"), c.l.paragraph(append(harm, sentence)...)
		if c.sums(lostOf) == "" {
			word = c.l.say("Messages corrupt")
		}
	}
	return mark, word, sentence
}

// byFigure says how the sides stand to each other in the figure of the first screen.
func (c *Comparison) byFigure() (mark, word, sentence string) {
	m, ok := c.headline()
	if !ok {
		return "?", c.l.say("Nothing to compare"), c.l.say("The runs have no figure in common.")
	}
	if c.opt.Itself {
		return c.floorAnswer(m)
	}
	if len(c.sides) > 2 {
		return c.extremes(m)
	}
	d := c.difference(c.sides[1], m)
	return wordMarks[d.Word], capital(resultWord(c.l, d.Word)), sentenceOf(c.l, c.sides[0].label, d)
}

// sentenceOf says how a side stands to the base in one figure: "java-single's
// rush.send.p99 is 2.1–2.6 times that of go-single."
func sentenceOf(l Language, base string, d Difference) string {
	name := clean(d.Metric.Name)
	switch {
	case d.Word == stats.TooFew && d.Base == d.Other:
		return l.say("%s's %s is the same as that of %s, in too few runs to tell a difference from chance.", d.Side, name, base)
	case d.Word != stats.NoDifference && math.IsInf(d.Other, 1):
		return l.say("%s has no %s, because %s; that of %s is %s.", d.Side, name, whyNoAnswer(l, d.Metric), base, metricValue(d.Metric, d.Base))
	case d.Word != stats.NoDifference && math.IsInf(d.Base, 1):
		return l.say("%s has no %s, because %s; that of %s is %s.", base, name, whyNoAnswer(l, d.Metric), d.Side, metricValue(d.Metric, d.Other))
	case d.Word == stats.TooFew && d.Base != 0:
		return l.say("%s's %s is %s times that of %s, from too few runs to tell a difference from chance.", d.Side, name, times(d.Ratio), base)
	case d.Word == stats.TooFew:
		return l.say("%s's %s is %s and that of %s %s, from too few runs to tell a difference from chance.",
			d.Side, name, metricValue(d.Metric, d.Other), base, metricValue(d.Metric, d.Base))
	case d.Word == stats.Inconclusive:
		return l.say("%s's %s is %s times that of %s: the runs neither show a difference nor rule one out%s.", d.Side, name, between(d.Effect), base, seen(l, d.Detectable))
	case d.Word == stats.NoDifference:
		return l.say("No difference between %s and %s was shown in %s%s.", d.Side, base, name, seen(l, d.Detectable))
	case d.Base == 0 || d.Other == 0:
		return l.say("%s's %s is %s, and that of %s is %s.", d.Side, name, metricValue(d.Metric, d.Other), base, metricValue(d.Metric, d.Base))
	}
	return l.say("%s's %s is %s times that of %s.", d.Side, name, between(d.Effect), base)
}

// seen says which change would have been found.
func seen(l Language, detectable float64) string {
	switch {
	case math.IsInf(detectable, 1):
		return ""
	case detectable > 1:
		return l.say("; minimum detectable change: %s (add runs to lower it)", Ratio(1+detectable))
	}
	return l.say("; minimum detectable change: %s", Percent(detectable))
}

// times writes a factor without its sign: "2.31".
func times(r float64) string {
	if math.IsInf(r, 1) {
		return "∞"
	}
	return strings.TrimSuffix(Ratio(r), "×")
}

// between writes the interval of a ratio: "2.1–2.6".
func between(e stats.Effect) string {
	low, high := times(e.Low), times(e.High)
	if low == high {
		return low
	}
	return low + "–" + high
}

// same stands for a ratio of what is equal.
const same = "="

// RatioText writes a ratio with its interval, of so many runs on either side:
// "2.31× (2.10–2.61)".
func RatioText(e stats.Effect, base, other int) string { return ratioText(English, e, base, other) }

func ratioText(l Language, e stats.Effect, base, other int) string {
	switch {
	case base == 0 || other == 0 || math.IsInf(max(e.Base, e.Other), 1):
		return none
	case e.Base == e.Other && e.Word != stats.Inconclusive:
		return same
	case e.Base == 0:
		return l.say("from 0")
	case base < 2 || other < 2 || !e.HasInterval() || !strings.Contains(between(e), "–"):
		return Ratio(e.Ratio)
	}
	return Ratio(e.Ratio) + " (" + between(e) + ")"
}

// Label is the name of the figure for people.
func (d Difference) Label() string { return metricLabel(English, d.Metric.Name) }

// Texts returns both medians with their units, and their ratio with its interval.
func (d Difference) Texts() (base, other, ratio string) {
	return medianIn(English, d.Metric, d.BaseRuns, d.BaseOf), medianIn(English, d.Metric, d.Runs, d.Of), d.ratio(English)
}

// ratio writes the ratio with its interval: "2.31× (2.10–2.61)".
func (d Difference) ratio(l Language) string {
	return ratioText(l, d.Effect, len(d.BaseRuns), len(d.Runs))
}

// Principal reports whether every form of the report has the figure; the others are only on
// the page and in the CSV.
func (d Difference) Principal() bool { return principal(d.Metric) }

// numbers are the figure of the first screen and two beside it or, of more than
// two sides, that figure for the best, the middle and the worst.
func (c *Comparison) numbers() []number {
	m, ok := c.headline()
	if !ok {
		return nil
	}
	if len(c.sides) > 2 {
		return c.podium(m)
	}
	var out []number
	for _, name := range []string{m.Name, m.Phase + ".send.rate", c.Busiest() + ".send.p99", c.Busiest() + ".send.rate", "nodes.cpuPerMessage", "nodes.peakAnonBytes", "lost"} {
		m, ok := c.metric(name)
		label := metricLabel(c.l, name)
		if !ok || len(out) == 3 || slices.ContainsFunc(out, func(n number) bool { return n.Label == label }) {
			continue
		}
		out = append(out, c.number(label, m))
	}
	return out
}

func (c *Comparison) number(label string, m results.Metric) number {
	d := c.difference(c.sides[1], m)
	value := d.ratio(c.l)
	if value == same {
		value = c.l.say("equal")
	}
	note := c.l.say("%s %s, %s %s", d.Side, c.median(c.sides[1], m), c.sides[0].label, c.median(c.sides[0], m))
	switch m.Better {
	case results.Lower:
		note = c.l.say("%s; lower is better", note)
	case results.Higher:
		note = c.l.say("%s; higher is better", note)
	}
	if c.enough {
		note = c.l.say("%s: %s", marked(c.l, d.Word), note)
	}
	return number{Label: label, Value: value, Note: note}
}

// medianOf writes the median of the runs.
func medianOf(l Language, m results.Metric, values []float64) string {
	if !measured(values) {
		return none
	}
	return answered(l, m, stats.Median(values))
}

// medianIn is medianOf where so many runs could have a value.
func medianIn(l Language, m results.Metric, values []float64, runs int) string {
	text := medianOf(l, m, values)
	if n := len(values); n > 0 && n < runs {
		return l.say("%s in %d of %d runs", text, n, runs)
	}
	return text
}

// measured reports whether any run has a value.
func measured(values []float64) bool {
	return slices.ContainsFunc(values, func(v float64) bool { return !math.IsNaN(v) })
}

// effects is a table of figures: the medians and, of every side but the first,
// its ratio and what it amounts to.
func (c *Comparison) effects(caption string, metrics []results.Metric) table {
	t := table{Caption: caption, Left: 1, Head: []string{"", c.sides[0].label}}
	for _, s := range c.sides[1:] {
		t.Head = append(t.Head, s.label, c.l.say("Ratio"))
		if c.enough {
			t.Head = append(t.Head, c.l.say("Result"))
		}
	}
	for _, m := range metrics {
		cells, bad := []string{labelInPhase(c.l, m), c.median(c.sides[0], m)}, false
		for _, s := range c.sides[1:] {
			d := c.difference(s, m)
			bad = bad || d.Word == stats.Worse
			cells = append(cells, c.median(s, m), d.ratio(c.l))
			if c.enough {
				cells = append(cells, resultOf(c.l, d))
			}
		}
		t.addIf(bad, cells...)
	}
	return t
}

// resultOf is the word of a difference in a table.
func resultOf(l Language, d Difference) string {
	switch {
	case len(d.BaseRuns) == 0 || len(d.Runs) == 0:
		return none
	case d.Word == stats.NoDifference:
		return wordMarks[d.Word] + " " + l.say("none shown")
	}
	return marked(l, d.Word)
}

// table holds figures against each other in the form that suits the number of sides.
func (c *Comparison) table(caption string, metrics []results.Metric) table {
	if len(c.sides) < manySides {
		return c.effects(caption, metrics)
	}
	return c.medians(caption, metrics)
}

// shows reports whether every form of the report has a figure: a principal one, or the share of
// messages that never came, without which the times of the others would tell half of it.
func (c *Comparison) shows(m results.Metric) bool {
	return principal(m) || m.Name == m.Phase+".receive.errorRate" && !c.nothing(m)
}

// inPhase returns the figures of a phase, "" for the whole run, that every form of the report
// shows or does not.
func (c *Comparison) inPhase(phase string, wanted bool) []results.Metric {
	return slices.DeleteFunc(slices.Clone(c.metrics), func(m results.Metric) bool {
		return m.Phase != phase || c.shows(m) != wanted || phase == "" && m.Name != "lost" && c.nothing(m)
	})
}

// nothing reports whether no run has anything of a figure.
func (c *Comparison) nothing(m results.Metric) bool {
	return !slices.ContainsFunc(c.sides, func(s *side) bool {
		return slices.ContainsFunc(s.values[m.Name], func(v float64) bool { return v != 0 })
	})
}

// labelInPhase is the label of a figure in a table that names its phase: "Send p99 ↓".
func labelInPhase(l Language, m results.Metric) string {
	if m.Phase == "" {
		return arrow(l, metricLabel(l, m.Name), m.Better)
	}
	return arrow(l, capital(figureLabel(l, strings.TrimPrefix(m.Name, m.Phase+"."))), m.Better)
}

// aboutRatios explains the ratios and the results.
func (c *Comparison) aboutRatios() string {
	return c.l.say("Ratios are to %s, with their 95%% confidence interval, which takes four runs a side. Better and worse need the interval, the rank test and a change of at least %s. "+
		"= means that the interval rules out such a change, inconclusive that it does not.", c.sides[0].label, Percent(c.opt.MinEffect))
}

func (c *Comparison) phaseSections() []section {
	s := section{ID: "phases", Title: c.l.say("Phases"), Brief: true, Figures: []string{"compare-p99", "compare-rate", "compare-p50", "compare-percentiles", "compare-lag"}}
	s.Lead = []string{c.l.say("Medians over the runs. Latencies count from the intended time unless the name says otherwise. ↓ lower is better, ↑ higher is better.")}
	if len(c.sides) < manySides {
		s.Lead = append(s.Lead, c.aboutRatios())
	}
	for _, p := range c.commonPhases() {
		if metrics := c.inPhase(p, true); len(metrics) > 0 {
			s.Tables = append(s.Tables, c.table(clean(p), metrics))
		}
	}
	if len(s.Tables) == 0 {
		s.Lead = []string{c.l.say("The runs have no phase in common.")}
	}
	return []section{s}
}

func (c *Comparison) wholeSection() section {
	return section{ID: "whole", Title: c.l.say("Whole run"), Brief: true, Figures: []string{"compare-cpu", "compare-memory"},
		Tables: []table{c.table(c.l.say("Resources and ledger"), c.inPhase("", true))}}
}

// runsSection shows every run, with what it has of the first figure.
func (c *Comparison) runsSection() section {
	m, _ := c.headline()
	t := table{Caption: c.l.say("What was compared"), Left: 3, Head: append(c.l.heads("Side", "Run", "Verdict"), clean(m.Name))}
	for _, s := range c.sides {
		for _, g := range s.runs {
			_, word, _ := verdict(c.l, &g.rec.Run)
			value := none
			for _, own := range g.rec.Metrics() {
				if own.Name == m.Name {
					value = answered(c.l, m, own.Value)
				}
			}
			lost := g.rec.Run.Ledger.Lost > 0 && !g.rec.Run.Shared()
			if lost {
				word = c.l.say("%s, %s lost", word, Count(g.rec.Run.Ledger.Lost))
			}
			t.addIf(g.rec.Run.Verdict.Status != results.Valid || lost, s.label, clean(g.rec.Run.ID), word, value)
			t.Rows[len(t.Rows)-1].Links = []string{"", reportWithin(c.opt.Folder, g.rec.Dir)}
		}
	}
	mind := c.aside
	if pause := c.pauses(); pause != "" {
		mind = append(mind[:len(mind):len(mind)], pause)
	}
	return section{ID: "runs", Title: c.l.say("Runs"), Brief: true, Mind: mind, Tables: []table{t}}
}

// reportWithin returns the address of a run's report for a page in folder. It is "" if the
// report does not exist, or is outside folder and would not move with it.
func reportWithin(folder, run string) string {
	from, err := filepath.Abs(folder)
	to, err2 := filepath.Abs(filepath.Join(run, results.ReportFile))
	if folder == "" || errors.Join(err, err2) != nil {
		return ""
	}
	within, err := filepath.Rel(from, to)
	if err != nil || !filepath.IsLocal(within) {
		return ""
	}
	if _, err := os.Stat(to); err != nil {
		return ""
	}
	return (&url.URL{Path: filepath.ToSlash(within)}).String()
}

// pauses says how long the pauses between the runs were.
func (c *Comparison) pauses() string {
	var all []results.Run
	for _, s := range c.sides {
		for _, g := range s.runs {
			all = append(all, g.rec.Run)
		}
	}
	slices.SortFunc(all, func(a, b results.Run) int { return a.Started.Compare(b.Started) })
	var rests []float64
	for i := range all[1:] {
		if rest := all[i+1].Started.Sub(all[i].Finished); !all[i].Finished.IsZero() && rest >= 0 && rest < time.Hour {
			rests = append(rests, float64(rest.Microseconds()))
		}
	}
	if len(rests) == 0 {
		return ""
	}
	return c.l.say("The pause between two runs was %s in the median and %s at most, including stop and start of the target.",
		micros(stats.Median(rests)), micros(slices.Max(rests)))
}

// everySection has the figures that the tables before leave out.
func (c *Comparison) everySection() []section {
	s := section{ID: "every", Title: c.l.say("Every other figure")}
	for _, p := range c.commonPhases() {
		if metrics := c.inPhase(p, false); len(metrics) > 0 && len(c.sides) < manySides {
			s.Tables = append(s.Tables, c.effects(c.l.say("%s, more", clean(p)), metrics))
		}
	}
	if len(s.Tables) == 0 {
		return nil
	}
	n := 0
	for _, d := range c.Differences() {
		if d.Word != stats.TooFew {
			n++
		}
	}
	if n > 0 {
		s.Lead = []string{c.l.say("%s were compared on this page. Up to one in twenty would differ by chance where there is no difference at all: "+
			"believe a pattern, or a figure that you had chosen before, rather than a single surprise.", c.l.plural(int64(n), "figure"))}
	}
	return []section{s}
}
