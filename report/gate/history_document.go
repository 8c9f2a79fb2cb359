package gate

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Text returns the history for a terminal.
func (h *History) Text(o tty.Options) string {
	return h.document().Text(o, nil)
}

// Markdown returns the history as GitHub-flavoured Markdown.
func (h *History) Markdown() string {
	return "<!-- rmqbench history -->\n" + doc.Markdown(h.document())
}

// HTML writes the history as one self-contained page.
func (h *History) HTML(w io.Writer) error {
	var charts []*chart.Chart
	for i, s := range h.series {
		for n, m := range s.plottedMetrics() {
			charts = append(charts, s.chart(chartName(i, n), m))
		}
	}
	return doc.WritePage(w, h.document(), h.series[0].tool, chart.NonNil(charts))
}

func chartName(series, metric int) string { return fmt.Sprintf("history-%d-%d", series+1, metric+1) }

func (h *History) document() *doc.Document {
	runs, changes, worse := 0, 0, 0
	var newest *historyChange
	var where *historySeries
	for _, s := range h.series {
		runs, changes = runs+len(s.Runs), changes+len(s.changes)
		for i := range s.changes {
			c := &s.changes[i]
			if c.isRegression() {
				worse++
			}
			if newest == nil || s.Runs[c.At].Started.After(where.Runs[newest.At].Started) {
				newest, where = c, s
			}
		}
	}
	v := &doc.Document{Lang: h.l, Kind: h.l.Sprintf("rmqbench history"), Title: h.title(), Facts: h.facts(runs), Chart: chartName(0, 0), Reasons: h.l.All(h.skipped)}
	v.Status, v.Mark, v.Verdict, v.Sentence = doc.StatusNeutral, "=", h.l.Sprintf("No change"), h.l.Sprintf("These runs show no lasting change in any metric.")
	if slices.ContainsFunc(h.series, func(s *historySeries) bool { return len(s.inconclusive) > 0 }) {
		v.Mark, v.Verdict, v.Sentence = "?", h.l.Sprintf("Inconclusive"), h.l.Sprintf("No lasting change was found, but the runs are too few or too noisy to rule one out in every metric.")
	}
	if !slices.ContainsFunc(h.series, func(s *historySeries) bool { return len(s.Runs) >= s.minRuns }) {
		v.Mark, v.Verdict, v.Sentence = "?", h.l.Sprintf("Too few runs"), h.l.Sprintf("No series is long enough to show a change.")
	}
	if changes > 0 {
		v.Mark, v.Verdict = "≠", h.l.Plural(int64(changes), "change")
		v.Sentence = newest.describe(where)
	}
	last := doc.Headline{Label: h.l.Sprintf("Newest change"), Value: h.l.Sprintf("none")}
	if newest != nil {
		last.Value, last.Note, last.Bad = describeChange(h.l, newest.Effect).Text, locale.Clean(newest.metric.Name), newest.isRegression()
	}
	v.Headlines = []doc.Headline{
		{Label: h.l.Sprintf("Runs"), Value: count(runs), Note: h.l.Sprintf("in %s", formatSeriesCount(h.l, len(h.series)))},
		{Label: h.l.Sprintf("Changes"), Value: count(changes), Note: h.l.Sprintf("%s for the worse", count(worse)), Bad: worse > 0},
		last,
	}
	for i, s := range h.series {
		v.Sections = append(v.Sections, s.section(i))
	}
	v.Sections = append(v.Sections, doc.Section{ID: "how", Title: h.l.Sprintf("How changes are found"), Lead: []string{
		h.l.Sprintf("A change point is a position in the series where the values before and after it differ more than they do in random permutations (E-divisive). A single bad run is not a change: at least four runs before it and four after it must show it.")}})
	return v
}

func formatSeriesCount(l locale.Language, n int) string {
	if n == 1 {
		return l.Sprintf("one series")
	}
	return l.Sprintf("%s series", count(n))
}

func (h *History) title() string {
	if len(h.series) == 1 {
		return h.l.Sprintf("History: %s", h.series[0].name())
	}
	return h.l.Sprintf("History of %s", formatSeriesCount(h.l, len(h.series)))
}

func (s *historySeries) name() string {
	name := s.l.Sprintf("%s against %s with %s", locale.Clean(s.Workload.Name), locale.Clean(s.Target.Profile), locale.Clean(s.Target.Driver))
	if len(s.distinctions) > 0 {
		name = s.l.Sprintf("%s: %s", name, strings.Join(s.distinctions, " "))
	}
	return name
}

func (h *History) facts(runs int) []doc.Fact {
	var starts []time.Time
	for _, s := range h.series {
		starts = append(starts, s.Runs[0].Started, s.Runs[len(s.Runs)-1].Started)
	}
	first, last := slices.MinFunc(starts, time.Time.Compare), slices.MaxFunc(starts, time.Time.Compare)
	const day = "2006-01-02 15:04"
	return []doc.Fact{{h.l.Sprintf("Runs"), count(runs)}, {h.l.Sprintf("From"), first.UTC().Format(day)}, {h.l.Sprintf("To"), last.UTC().Format(day)}}
}

func (c *historyChange) describe(s *historySeries) string {
	return s.l.Sprintf("Since %s, %s is %s; it was %s.", formatRun(s.Runs[c.At]), locale.Clean(c.metric.Name),
		present.MetricOrError(s.l, definition(c.metric), c.Other), present.MetricOrError(s.l, definition(c.metric), c.Base))
}

// formatRun names a run by its time and, where it is known, its commit.
func formatRun(r results.BaselineRun) string {
	at := r.Started.UTC().Format("2006-01-02 15:04")
	if r.Commit == "" {
		return at
	}
	return at + " (" + locale.Clean(r.Commit[:min(8, len(r.Commit))]) + ")"
}

func (s *historySeries) section(i int) doc.Section {
	out := doc.Section{ID: fmt.Sprintf("series-%d", i+1), Title: s.name(), Brief: true}
	if len(s.Runs) < s.minRuns {
		out.Caveats = append(out.Caveats, s.l.Sprintf("%s cannot show a change: with %s, at least %s are needed.",
			s.l.Plural(int64(len(s.Runs)), "run"), s.l.Plural(int64(len(s.Metrics)), "metric"), count(s.minRuns)))
	} else if len(s.inconclusive) > 0 {
		out.Caveats = append(out.Caveats, s.l.Sprintf("Inconclusive, because a change cannot be ruled out: %s.", locale.Clean(s.l.List(s.inconclusive))))
	}
	changes := doc.Table{Caption: s.l.Sprintf("Changes, newest first"), TextColumns: 2,
		Head: s.l.Headings("Since", "Metric", "Before", "After change", "Change", "Result")}
	for _, c := range s.changes {
		word := stats.Better
		if c.isRegression() {
			word = stats.Worse
		}
		changes.AddIf(c.isRegression(), formatRun(s.Runs[c.At]), locale.Clean(c.metric.Name), present.MetricOrError(s.l, definition(c.metric), c.Base),
			present.MetricOrError(s.l, definition(c.metric), c.Other), describeChange(s.l, c.Effect), doc.Prose(present.ResultText(s.l, word)))
	}
	if len(changes.Rows) > 0 {
		out.Tables = append(out.Tables, changes)
	}
	out.Tables = append(out.Tables, s.table())
	for n := range s.plottedMetrics() {
		if i+n > 0 { // the very first chart is in the header
			out.Charts = append(out.Charts, chartName(i, n))
		}
	}
	return out
}

// table has every metric with a bar for each run.
func (s *historySeries) table() doc.Table {
	t := doc.Table{Caption: s.l.Sprintf("Every metric, a bar for each run, from zero"), TextColumns: 1,
		Head: s.l.Headings("Metric", "Min", "Median", "Max", "Newest", "Runs")}
	for _, m := range s.Metrics {
		all := m.Numbers()
		of := results.Metric{Name: m.Name, Unit: m.Unit}
		low, high := math.Inf(1), math.Inf(-1)
		for _, v := range all {
			if !math.IsNaN(v) {
				low, high = min(low, v), max(high, v)
			}
		}
		newest := present.Median(s.l, of, all[len(all)-1:]) // a dash, where that run has none
		t.Add(locale.Clean(m.Name), present.MetricValue(of, low), present.MetricValue(of, stats.Median(all)),
			present.MetricValue(of, high), newest, tty.Sparkline(tty.Downsample(all, 30)))
	}
	return t
}

// plottedMetrics returns the metrics that changed, topped up to two with those of the busiest phase.
func (s *historySeries) plottedMetrics() []*results.BaselineMetric {
	const maxBars = 8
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
	return all[:min(maxBars, len(all))]
}

func (s *historySeries) chart(name string, m *results.BaselineMetric) *chart.Chart {
	if len(s.Runs) < 2 {
		return nil
	}
	all := chart.Series{Label: locale.Clean(m.Name), Points: plotter.XYs{}}
	for i, v := range m.Numbers() {
		all.Points = append(all.Points, plotter.XY{X: float64(i + 1), Y: v})
	}
	c := present.RunsChart(s.l, name, s.l.Sprintf("%s of every run, in chronological order", locale.Clean(m.Name)),
		results.Metric{Name: m.Name, Unit: m.Unit}, []chart.Series{all})
	if c == nil {
		return nil
	}
	for _, ch := range s.changes {
		if ch.metric == m {
			c.Markers = append(c.Markers, chart.Marker{Label: describeChange(s.l, ch.Effect).Text, At: float64(ch.At) + 0.5})
		}
	}
	return c
}
