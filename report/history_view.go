package report

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// Text returns the history for a terminal.
func (h *History) Text(o Options) string {
	return h.view().text(o, nil)
}

// Markdown returns the history as GitHub-flavoured Markdown.
func (h *History) Markdown() string { return "<!-- rmqbench history -->\n" + markdown(h.view()) }

// HTML writes the history as one self-contained page.
func (h *History) HTML(w io.Writer) error {
	var charts []*chart
	for i, s := range h.series {
		for n, m := range s.drawn() {
			charts = append(charts, s.chart(figureName(i, n), m))
		}
	}
	return writePage(w, h.view(), h.series[0].tool, withData(charts))
}

func figureName(series, metric int) string { return fmt.Sprintf("history-%d-%d", series+1, metric+1) }

func (h *History) view() *view {
	runs, changes, worse := 0, 0, 0
	var newest *historyChange
	var where *historySeries
	for _, s := range h.series {
		runs, changes = runs+len(s.Runs), changes+len(s.changes)
		for i := range s.changes {
			c := &s.changes[i]
			if c.worse() {
				worse++
			}
			if newest == nil || s.Runs[c.At].Started.After(where.Runs[newest.At].Started) {
				newest, where = c, s
			}
		}
	}
	v := &view{Lang: h.l, Brand: h.l.say("rmqbench history"), Title: h.title(), Facts: h.facts(runs), Figure: figureName(0, 0), Reasons: h.l.each(h.left)}
	v.Status, v.Mark, v.Word, v.Sentence = plainStatus, "=", h.l.say("No change"), h.l.say("No metric changed permanently, as far as these runs can tell.")
	if slices.ContainsFunc(h.series, func(s *historySeries) bool { return len(s.inconclusive) > 0 }) {
		v.Mark, v.Word, v.Sentence = "?", h.l.say("Inconclusive"), h.l.say("No lasting change was found, but the runs are too few or too noisy to rule one out in every metric.")
	}
	if !slices.ContainsFunc(h.series, func(s *historySeries) bool { return len(s.Runs) >= s.least }) {
		v.Mark, v.Word, v.Sentence = "?", h.l.say("Too few runs"), h.l.say("No series is long enough to show a change.")
	}
	if changes > 0 {
		v.Mark, v.Word = "≠", h.l.plural(int64(changes), "change")
		v.Sentence = newest.sentence(where)
	}
	last := number{Label: h.l.say("Newest change"), Value: h.l.say("none")}
	if newest != nil {
		last = number{h.l.say("Newest change"), newest.size(h.l), clean(newest.metric.Name), newest.worse()}
	}
	v.Numbers = []number{
		{Label: h.l.say("Runs"), Value: count(runs), Note: h.l.say("in %s", series(h.l, len(h.series)))},
		{Label: h.l.say("Changes"), Value: count(changes), Note: h.l.say("%s for the worse", count(worse)), Bad: worse > 0},
		last,
	}
	for i, s := range h.series {
		v.Sections = append(v.Sections, s.section(i))
	}
	v.Sections = append(v.Sections, section{ID: "how", Title: h.l.say("How changes are found"), Lead: []string{
		h.l.say("A change is a place in the row of runs where the values before and after it differ more clearly than the same values in random order would (E-divisive). A single bad run is not a change: at least four runs on either side have to show it.")}})
	return v
}

func series(l Language, n int) string {
	if n == 1 {
		return l.say("one series")
	}
	return l.say("%s series", count(n))
}

func (h *History) title() string {
	if len(h.series) == 1 {
		return h.l.say("History: %s", h.series[0].name())
	}
	return h.l.say("History of %s", series(h.l, len(h.series)))
}

func (s *historySeries) name() string {
	name := s.l.say("%s against %s by %s", clean(s.Workload.Name), clean(s.Target.Profile), clean(s.Target.Driver))
	if len(s.apart) > 0 {
		name = s.l.say("%s: %s", name, strings.Join(s.apart, " "))
	}
	return name
}

func (h *History) facts(runs int) []fact {
	first, last := h.series[0].Runs[0].Started, h.series[0].Runs[0].Started
	for _, s := range h.series {
		for _, r := range s.Runs {
			if r.Started.Before(first) {
				first = r.Started
			}
			if r.Started.After(last) {
				last = r.Started
			}
		}
	}
	const day = "2006-01-02 15:04"
	return []fact{{h.l.say("Runs"), count(runs)}, {h.l.say("From"), first.UTC().Format(day)}, {h.l.say("To"), last.UTC().Format(day)}}
}

func (c *historyChange) sentence(s *historySeries) string {
	return s.l.say("Since %s, %s is %s; it was %s.", since(s.Runs[c.At]), clean(c.metric.Name), answered(s.l, c.of(), c.Other), answered(s.l, c.of(), c.Base))
}

// since names a run by its time and, where it is known, its commit.
func since(r results.BaselineRun) string {
	at := r.Started.UTC().Format("2006-01-02 15:04")
	if r.Commit == "" {
		return at
	}
	return at + " (" + clean(r.Commit[:min(8, len(r.Commit))]) + ")"
}

func (s *historySeries) section(i int) section {
	out := section{ID: fmt.Sprintf("series-%d", i+1), Title: s.name(), Brief: true}
	if len(s.Runs) < s.least {
		out.Mind = append(out.Mind, s.l.say("%s can show no change: with %s it takes %s.", s.l.plural(int64(len(s.Runs)), "run"), s.l.plural(int64(len(s.Metrics)), "metric"), count(s.least)))
	} else if len(s.inconclusive) > 0 {
		out.Mind = append(out.Mind, s.l.say("Inconclusive, because a change cannot be ruled out: %s.", clean(s.l.list(s.inconclusive))))
	}
	changes := table{Caption: s.l.say("Changes, newest first"), Left: 2, Head: s.l.heads("Since", "Metric", "Before", "Afterwards", "Change", "Result")}
	for _, c := range s.changes {
		word := stats.Better
		if c.worse() {
			word = stats.Worse
		}
		changes.addIf(c.worse(), since(s.Runs[c.At]), clean(c.metric.Name), answered(s.l, c.of(), c.Base), answered(s.l, c.of(), c.Other), c.size(s.l), resultWord(s.l, word))
	}
	if len(changes.Rows) > 0 {
		out.Tables = append(out.Tables, changes)
	}
	out.Tables = append(out.Tables, s.table())
	for n := range s.drawn() {
		if i+n > 0 { // the first of all is on the first screen
			out.Figures = append(out.Figures, figureName(i, n))
		}
	}
	return out
}

// table has every metric with a bar for each run.
func (s *historySeries) table() table {
	t := table{Caption: s.l.say("Every metric, a bar for each run, from zero"), Left: 1, Head: s.l.heads("Metric", "Least", "Median", "Most", "Newest", "Runs")}
	for _, m := range s.Metrics {
		all := m.Numbers()
		of := results.Metric{Name: m.Name, Unit: m.Unit}
		low, high := math.Inf(1), math.Inf(-1)
		for _, v := range all {
			if !math.IsNaN(v) {
				low, high = min(low, v), max(high, v)
			}
		}
		newest := medianOf(s.l, of, all[len(all)-1:]) // a dash, where that run has none
		t.add(clean(m.Name), metricValue(of, low), metricValue(of, stats.Median(all)), metricValue(of, high), newest, sparkline(squeeze(all, 30)))
	}
	return t
}

// drawn are the metrics with a plot: those that changed, or else the first ones of
// the busiest phase.
func (s *historySeries) drawn() []*results.BaselineMetric {
	const most = 8
	var all []*results.BaselineMetric
	for _, c := range s.changes {
		if !slices.Contains(all, c.metric) {
			all = append(all, c.metric)
		}
	}
	for _, phase := range []string{s.phase + ".", ""} {
		for i := range s.Metrics {
			if m := &s.Metrics[i]; len(all) < 2 && strings.HasPrefix(m.Name, phase) && !slices.Contains(all, m) {
				all = append(all, m)
			}
		}
	}
	return all[:min(most, len(all))]
}

// chart draws a metric over the runs, nil for a single one.
func (s *historySeries) chart(name string, m *results.BaselineMetric) *chart {
	if len(s.Runs) < 2 {
		return nil
	}
	all := line{label: clean(m.Name), pts: plotter.XYs{}}
	for i, v := range m.Numbers() {
		all.pts = append(all.pts, plotter.XY{X: float64(i + 1), Y: v})
	}
	c := runsChart(s.l, name, s.l.say("%s of every run, in the order in which they were made", clean(m.Name)), results.Metric{Name: m.Name, Unit: m.Unit}, []line{all})
	if c == nil {
		return nil
	}
	for _, ch := range s.changes {
		if ch.metric == m {
			c.marks = append(c.marks, mark{label: ch.size(s.l), at: float64(ch.At) + 0.5})
		}
	}
	return c
}
