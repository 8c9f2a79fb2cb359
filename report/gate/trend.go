package gate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"gonum.org/v1/plot/plotter"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// TrendSchema names the format that Trend.JSON writes.
const TrendSchema = "rmqbench.trend/v1"

// maxRuns is the number of most recent runs of a series that are analysed.
const maxRuns = 200

// TrendOptions configure a trend. The zero value has usable defaults.
type TrendOptions struct {
	MinEffect  float64        // smallest relative change that counts; 0 means 0.05
	Metric     string         // only metrics whose name contains this text
	Unreadable []i18n.Message // runs that could not be read, to be listed
	Lang       locale.Language
	Dir        string // directory of the page, for links to the runs' reports; no links if empty
}

// Trend has one series of runs for each workload, target, driver and machine, with the change points of its
// metrics.
type Trend struct {
	l       locale.Language
	skipped []i18n.Message // sentences: which runs were left out, and why
	series  []*trendSeries
}

type trendSeries struct {
	*results.Baseline
	l            locale.Language
	runs         []*results.Run
	tool         results.Tool
	links        []string      // to the report of each run, or ""
	set          []string      // the settings, as PATH=VALUE
	distinctions []string      // what distinguishes it from other series with the same name
	phase        string        // the busiest one
	minRuns      int           // needed to detect a change
	changes      []trendChange // the newest first
	// inconclusive names the metrics without a change whose runs cannot rule one out either.
	inconclusive []string
}

// trendChange is a change point of one metric. At is an index of runs, not of values.
type trendChange struct {
	metric *results.BaselineMetric
	stats.ChangePoint
}

// ErrNoTrend reports that there is no valid run.
var ErrNoTrend = i18n.Errorf("there is no valid run for a trend")

// NewTrend sorts runs into series and looks for changes. It leaves out runs that are not
// valid, and names them.
func NewTrend(recs []*results.Record, o TrendOptions) (*Trend, error) {
	trend := &Trend{l: o.Lang, skipped: slices.Clone(o.Unreadable)}
	groups := trend.groupRuns(recs)
	if len(groups) == 0 {
		why := []error{ErrNoTrend}
		for _, reason := range trend.skipped {
			why = append(why, reason.Map(locale.Clean).Err())
		}
		return nil, errors.Join(why...)
	}

	for _, runs := range groups {
		if more := len(runs) - maxRuns; more > 0 {
			trend.skipped = append(trend.skipped, i18n.Sprintf("%s of %s are excluded: only the newest %s are analysed.",
				countRuns(more), runs[0].Run.Workload.Name, formatCount(maxRuns)))
			runs = runs[more:]
		}
		if s := newSeries(runs, o); len(s.Metrics) > 0 {
			trend.series = append(trend.series, s)
		}
	}

	if len(trend.series) == 0 {
		return nil, i18n.Errorf("%w: no run has a metric called %s", ErrNoTrend,
			i18n.Or(i18n.Plain(locale.Clean(o.Metric)), i18n.Sprintf("anything")))
	}

	slices.SortStableFunc(trend.series, func(a, b *trendSeries) int { return len(b.Runs) - len(a.Runs) })
	trend.disambiguateNames()
	return trend, nil
}

// groupRuns sorts the valid runs by time and groups them by workload, target, driver and machine.
func (trend *Trend) groupRuns(recs []*results.Record) (groups [][]*results.Record) {
	recs = slices.Clone(recs)
	slices.SortStableFunc(recs, func(a, b *results.Record) int {
		return cmp.Or(a.Run.Started.Compare(b.Run.Started), strings.Compare(a.Run.ID, b.Run.ID))
	})
	// A run may be named both directly and by its series.
	recs = slices.CompactFunc(recs, func(a, b *results.Record) bool { return a.Run.Same(&b.Run) })

	var of []*results.Baseline // one for each group
	for _, r := range recs {
		if s := r.Run.Verdict.Status; s != results.Valid {
			trend.skipped = append(trend.skipped, i18n.Sprintf("%s is %s and is excluded.", r.Run.ID, i18n.Term(string(s))))
			continue
		}

		this := results.BaselineOf(&r.Run)
		i := slices.IndexFunc(of, func(b *results.Baseline) bool { return len(b.Diff(this)) == 0 })
		if i < 0 {
			i = len(groups)
			of = append(of, this)
			groups = append(groups, nil)
		}

		groups[i] = append(groups[i], r)
	}
	return groups
}

// disambiguateNames extends equal series names with what distinguishes the series.
func (trend *Trend) disambiguateNames() {
	for _, of := range []func(*trendSeries) []string{
		func(s *trendSeries) []string { return s.set },
		func(s *trendSeries) []string { return []string{s.Machine.String()} },
		func(s *trendSeries) []string { return []string{fmt.Sprintf("seed=%d", s.Workload.Seed)} },
		func(s *trendSeries) []string { return []string{"sha256=" + results.ShortHash(s.Workload.SHA256)} },
	} {
		for _, others := range present.Group(trend.series, (*trendSeries).name) {
			for _, s := range others {
				for _, v := range of(s) {
					if slices.ContainsFunc(others, func(o *trendSeries) bool { return !slices.Contains(of(o), v) }) {
						s.distinctions = append(s.distinctions, locale.Clean(v))
					}
				}
			}
		}
	}
}

func newSeries(recs []*results.Record, o TrendOptions) *trendSeries {
	newest := &recs[len(recs)-1].Run
	busy, _ := present.BusiestPhase(newest)
	series := &trendSeries{
		l:        o.Lang,
		Baseline: results.NewBaseline(recs, o.Metric),
		runs:     present.RunsOf(recs),
		tool:     newest.Tool,
		phase:    busy.Name,
	}

	for _, set := range newest.Workload.Set {
		series.set = append(series.set, set.Short())
	}
	for _, r := range recs {
		series.links = append(series.links, present.ReportURL(o.Dir, r.Dir))
	}

	series.Metrics = slices.DeleteFunc(series.Metrics, func(m results.BaselineMetric) bool {
		return !strings.Contains(m.Name, o.Metric)
	})

	// The Bonferroni correction keeps the false alarm rate over all metrics at 5%.
	opt := stats.Options{MinEffect: o.MinEffect, Confidence: 1 - 0.05/float64(max(1, len(series.Metrics)))}
	series.minRuns = stats.MinSeriesLength(opt)

	unbounded := unboundedRuns(recs)
	for i := range series.Metrics {
		m := &series.Metrics[i]
		var values []float64
		var runs []int
		for run, v := range m.Numbers() {
			if slices.Contains(unbounded[m.Name], run) {
				v = math.Inf(1)
			}
			if !math.IsNaN(v) {
				values = append(values, v)
				runs = append(runs, run)
			}
		}

		opt.Better = m.Direction()
		breaks := stats.FindChangePoints(values, opt)
		half := len(values) / 2
		if len(breaks) == 0 &&
			stats.Compare(values[:half], values[half:], stats.Options{MinEffect: o.MinEffect}).Result != stats.NoDifference {
			series.inconclusive = append(series.inconclusive, m.Name)
		}

		for _, b := range breaks {
			b.At = runs[b.At]
			series.changes = append(series.changes, trendChange{m, b})
		}
	}

	slices.SortStableFunc(series.changes, func(a, b trendChange) int {
		return cmp.Or(b.At-a.At, cmp.Compare(stats.Change(b.Ratio), stats.Change(a.Ratio)))
	})
	return series
}

func (c *trendChange) isRegression() bool {
	return (c.Ratio > 1) == (c.metric.Direction() == results.Lower)
}

// JSON writes every value and every change.
func (trend *Trend) JSON(w io.Writer) error {
	type change struct {
		Metric string   `json:"metric"`
		Run    string   `json:"run"` // the first that is different
		Index  int      `json:"index"`
		Before *float64 `json:"before"` // median; null if unbounded
		After  *float64 `json:"after"`
		Worse  bool     `json:"worse"`
	}

	type series struct {
		*results.Baseline
		Changes      []change `json:"changes"`
		Inconclusive []string `json:"inconclusive"`
	}

	out := struct {
		Schema  string   `json:"schema"`
		Series  []series `json:"series"`
		LeftOut []string `json:"leftOut"`
	}{TrendSchema, []series{}, []string{}}

	for _, s := range trend.series {
		one := series{s.Baseline, []change{}, append([]string{}, s.inconclusive...)}
		for _, c := range s.changes {
			one.Changes = append(one.Changes,
				change{c.metric.Name, s.Runs[c.At].ID, c.At, present.Finite(c.Base), present.Finite(c.Other), c.isRegression()})
		}
		out.Series = append(out.Series, one)
	}

	out.LeftOut = append(out.LeftOut, locale.English.All(trend.skipped)...)
	if err := json.NewEncoder(w).Encode(out); err != nil {
		return i18n.Errorf("write the trend: %w", err)
	}
	return nil
}

// Text returns the trend for a terminal.
func (trend *Trend) Text(o tty.Options) string {
	return trend.newDocument().Text(o, nil)
}

// Markdown returns the trend as GitHub-flavoured Markdown.
func (trend *Trend) Markdown() string {
	return "<!-- rmqbench trend -->\n" + doc.Markdown(trend.newDocument())
}

// HTML writes the trend as one self-contained page.
func (trend *Trend) HTML(w io.Writer) error {
	var charts []*chart.Chart
	for i, s := range trend.series {
		for n, m := range s.plottedMetrics() {
			charts = append(charts, s.metricChart(chartName(i, n), m))
		}
	}
	return doc.WritePage(w, trend.newDocument(), trend.series[0].tool, chart.NonNil(charts))
}

func chartName(series, metric int) string { return fmt.Sprintf("trend-%d-%d", series+1, metric+1) }

func (trend *Trend) newDocument() *doc.Document {
	var runs, changes, worse int
	var newest *trendChange
	var where *trendSeries
	for _, s := range trend.series {
		runs += len(s.Runs)
		changes += len(s.changes)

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

	document := &doc.Document{
		Lang:    trend.l,
		Kind:    trend.l.Sprintf("rmqbench trend"),
		Title:   trend.title(),
		Facts:   trend.headFacts(runs),
		Charts:  []string{chartName(0, 0)},
		Reasons: trend.l.All(trend.skipped),
	}

	document.Conditions = trend.conditions()
	document.Status = doc.StatusNeutral
	document.Mark = "="
	document.Verdict = trend.l.Sprintf("No change")
	document.Sentence = trend.l.Sprintf("These runs show no lasting change in any metric.")
	if slices.ContainsFunc(trend.series, func(s *trendSeries) bool { return len(s.inconclusive) > 0 }) {
		document.Mark = "?"
		document.Verdict = trend.l.Sprintf("Inconclusive")
		document.Sentence = trend.l.Sprintf(
			"No lasting change was found, but the runs are too few or too noisy to rule one out in every metric.")
	}

	if !slices.ContainsFunc(trend.series, func(s *trendSeries) bool { return len(s.Runs) >= s.minRuns }) {
		document.Mark = "?"
		document.Verdict = trend.l.Sprintf("Too few runs")
		document.Sentence = trend.l.Sprintf("No series is long enough to show a change.")
	}

	if changes > 0 {
		document.Mark, document.Verdict = "≠", trend.l.Plural(int64(changes), "change")
		document.Sentence = newest.describe(where)
		if newest.isRegression() {
			document.Status = doc.StatusWarning
		}
		document.Charts = []string{chartName(slices.Index(trend.series, where), 0)}
	}

	last := doc.Headline{Label: trend.l.Sprintf("Newest change"), Value: trend.l.Sprintf("none")}
	if newest != nil {
		last.Value = describeChange(trend.l, newest.Effect).Text
		last.Note = locale.MetricPhrase(trend.l, newest.metric.Name)
		last.Bad = newest.isRegression()
	}

	document.Headlines = []doc.Headline{
		{Label: trend.l.Sprintf("Runs"), Value: formatCount(runs),
			Note: trend.l.Sprintf("in %s", formatSeriesCount(trend.l, len(trend.series)))},
		{
			Label: trend.l.Sprintf("Changes"),
			Value: formatCount(changes),
			Note:  trend.l.Sprintf("%s for the worse", formatCount(worse)),
			Bad:   worse > 0,
		},
		last,
	}

	for i, s := range trend.series {
		document.Sections = append(document.Sections, s.newSection(i, len(trend.series) > 1))
	}

	document.Sections = append(document.Sections, doc.Section{
		ID:    "how",
		Title: trend.l.Sprintf("How changes are found"),
		Lead: []string{
			trend.l.Sprintf("A change point is a position in the series where the values before and after it differ more than they " +
				"do in random permutations (E-divisive). A single bad run is not a change: at least four runs before it and four " +
				"after it must show it.")},
	})
	return document
}

// conditions returns the conditions of all runs. Of their many commands, it has only the newest of each series.
func (trend *Trend) conditions() doc.Conditions {
	var all, newest []*results.Run
	for _, s := range trend.series {
		all = append(all, s.runs...)
		newest = append(newest, s.runs[len(s.runs)-1])
	}

	conditions := present.Conditions(trend.l, all...)
	conditions.Commands = present.Conditions(trend.l, newest...).Commands
	return conditions
}

func formatSeriesCount(l locale.Language, n int) string {
	if n == 1 {
		return l.Sprintf("one series")
	}
	return l.Sprintf("%s series", formatCount(n))
}

func (trend *Trend) title() string {
	if len(trend.series) == 1 {
		return trend.l.Sprintf("Trend: %s", trend.series[0].name())
	}
	return trend.l.Sprintf("Trend of %s", formatSeriesCount(trend.l, len(trend.series)))
}

func (s *trendSeries) name() string {
	name := s.l.Sprintf("%s against %s with %s", locale.Clean(s.Workload.Name), present.ClusterName(s.l, s.runs[len(s.runs)-1]),
		locale.Clean(s.Target.DriverLabel()))
	if len(s.distinctions) > 0 {
		name = s.l.Sprintf("%s: %s", name, strings.Join(s.distinctions, " "))
	}
	return name
}

func (trend *Trend) headFacts(runs int) []doc.Fact {
	var starts []time.Time
	for _, s := range trend.series {
		starts = append(starts, s.Runs[0].Started, s.Runs[len(s.Runs)-1].Started)
	}

	first := slices.MinFunc(starts, time.Time.Compare)
	last := slices.MaxFunc(starts, time.Time.Compare)
	const day = "2006-01-02 15:04"
	return []doc.Fact{
		{trend.l.Sprintf("Runs"), formatCount(runs)}, {trend.l.Sprintf("From"), first.UTC().Format(day)}, {trend.l.Sprintf("To"),
			last.UTC().Format(day)},
	}
}

func (c *trendChange) describe(s *trendSeries) string {
	sentence := s.l.Sprintf("Since %s, %s is %s; it was %s.", formatRun(s.Runs[c.At]), locale.MetricPhrase(s.l, c.metric.Name),
		present.MetricOrError(s.l, metricDefinition(c.metric), c.Other), present.MetricOrError(s.l, metricDefinition(c.metric), c.Base))
	if c.isRegression() {
		return s.l.Paragraph(sentence, s.l.Sprintf("That is worse: look at what was changed then."))
	}
	return s.l.Paragraph(sentence, s.l.Sprintf("That is better."))
}

// formatRun names a run by its time and, where it is known, its commit.
func formatRun(r results.BaselineRun) string {
	at := r.Started.UTC().Format("2006-01-02 15:04")
	if r.Commit == "" {
		return at
	}
	return at + " (" + shortCommit(r) + ")"
}

func shortCommit(r results.BaselineRun) string { return locale.Clean(r.Commit[:min(8, len(r.Commit))]) }

// runsTable links to the runs, the newest first.
func (s *trendSeries) runsTable() doc.Table {
	table := doc.Table{
		Caption:     s.l.Sprintf("Runs"),
		TextColumns: 2,
		PageOnly:    true,
		Collapsed:   true,
		Head:        s.l.Headings("Date (UTC) and commit", "Run"),
	}

	for i, r := range slices.Backward(s.Runs) {
		table.Add(formatRun(r), doc.Cell{Text: locale.Clean(r.ID), Link: s.links[i]})
	}

	return table
}

// newSection describes the series. Among several, the metrics of a single run are only on the page.
func (s *trendSeries) newSection(i int, several bool) doc.Section {
	out := doc.Section{ID: fmt.Sprintf("series-%d", i+1), Title: s.name(), Brief: true}
	if len(s.Runs) < s.minRuns {
		out.Caveats = append(out.Caveats, s.l.Sprintf("%s cannot show a change: with %s, at least %s are needed.",
			s.l.Plural(int64(len(s.Runs)), "run"), s.l.Plural(int64(len(s.Metrics)), "metric"), formatCount(s.minRuns)))
	} else if len(s.inconclusive) > 0 {
		names := present.Map(s.inconclusive, func(name string) string { return locale.MetricPhrase(s.l, name) })
		out.Caveats = append(out.Caveats, s.l.Sprintf("Inconclusive, because a change cannot be ruled out: %s.", s.l.List(names)))
	}

	changes := doc.Table{
		Caption:     s.l.Sprintf("Changes, newest first"),
		TextColumns: 2,
		Head:        s.l.Headings("Since", "Metric", "Before", "After change", "Change", "Result"),
	}

	for _, c := range s.changes {
		word := stats.Better
		if c.isRegression() {
			word = stats.Worse
		}
		changes.AddIf(c.isRegression(), formatRun(s.Runs[c.At]), locale.MetricPhrase(s.l, c.metric.Name),
			present.MetricOrError(s.l, metricDefinition(c.metric), c.Base),
			present.MetricOrError(s.l, metricDefinition(c.metric), c.Other), describeChange(s.l, c.Effect),
			doc.Prose(present.ResultText(s.l, word)))
	}

	metrics := s.metricsTable()
	metrics.PageOnly = several && len(s.Runs) == 1
	out.AddTables(changes, metrics, s.runsTable())

	for n := range s.plottedMetrics() {
		out.Charts = append(out.Charts, chartName(i, n))
	}

	return out
}

// metricsTable has every metric with a bar for each run.
func (s *trendSeries) metricsTable() doc.Table {
	table := doc.Table{
		Caption:     s.l.Sprintf("Every metric, a bar for each run, from zero"),
		TextColumns: 1,
		Head:        s.l.Headings("Metric", "Min", "Median", "Max", "Newest", "Runs"),
	}

	for _, m := range s.Metrics {
		all := m.Numbers()
		of := results.Metric{Name: m.Name, Unit: m.Unit}
		known := slices.DeleteFunc(slices.Clone(all), math.IsNaN) // a baseline has no metric without a value
		newest := present.Median(s.l, of, all[len(all)-1:])       // a dash, where that run has none
		table.Add(locale.Clean(m.Name), present.MetricValue(of, slices.Min(known)), present.MetricValue(of, stats.Median(all)),
			present.MetricValue(of, slices.Max(known)), newest, tty.Sparkline(tty.Downsample(all, 30)))
	}

	return table
}

// plottedMetrics returns the metrics that changed, topped up to two with those of the busiest phase.
func (s *trendSeries) plottedMetrics() []*results.BaselineMetric {
	const maxCharts = 8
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

	return all[:min(maxCharts, len(all))]
}

func (s *trendSeries) metricChart(name string, m *results.BaselineMetric) *chart.Chart {
	if len(s.Runs) < 2 {
		return nil
	}

	all := chart.Series{Label: s.name(), Points: plotter.XYs{}}
	for i, v := range m.Numbers() {
		all.Points = append(all.Points, plotter.XY{X: float64(i + 1), Y: v})
		all.Links = append(all.Links, chart.Link{Href: s.links[i], Title: formatRun(s.Runs[i])})
	}

	title := s.l.Sprintf("Each run's %s, by date (UTC) and commit", locale.MetricPhrase(s.l, m.Name))
	c := present.RunsChart(s.l, name, title, metricDefinition(m), []chart.Series{all})
	if c == nil {
		return nil
	}

	c.X = func(ticks int) chart.Scale { // evenly spaced, because runs come in bursts
		axis := chart.RunScale(len(s.Runs), ticks*2/3)
		axis.Format = func(n float64) string { return formatRun(s.Runs[int(n)-1]) }
		return axis.Relabel(func(n float64) string {
			r := s.Runs[int(n)-1]
			return r.Started.UTC().Format("2006-01-02\n15:04\n") + shortCommit(r)
		})
	}

	for _, ch := range s.changes {
		if ch.metric == m {
			c.Markers = append(c.Markers, chart.Marker{Label: describeChange(s.l, ch.Effect).Text, At: float64(ch.At) + 0.5})
		}
	}

	return c
}
