// Package compare compares runs. It groups them into variants, compares every metric of each variant with the
// first variant using package stats, and presents the result as text, Markdown, HTML or CSV.
//
// Each run is one sample. Invalid runs are included with a warning, never dropped silently. Lost or corrupt
// messages are reported before any metric, because medians would hide them. A Comparison is not modified after
// New returns.
package compare

import (
	"cmp"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// ErrTooFewRuns reports a comparison of fewer than two runs.
var ErrTooFewRuns = i18n.Errorf("a comparison needs at least two runs")

// ErrNotComparable reports runs whose metrics cannot be compared, such as those of
// different workloads.
var ErrNotComparable = i18n.Errorf("these runs cannot be compared")

// Options say how runs are compared. The zero value has usable defaults.
type Options struct {
	MinEffect      float64         // smallest relative change that counts as a difference; 0 means 0.05
	Metric         string          // the headline metric; chosen by the workload if empty
	Percentiles    []string        // shown besides the usual ones
	MetricFallback bool            // if no run has Metric, choose another one, with a warning
	Force          bool            // compare runs that are not comparable, with a warning
	NoiseFloor     bool            // A/A comparison: split equal runs to measure the minimum detectable change
	Notes          []i18n.Message  // shown with the result
	Lang           locale.Language // of all texts
	Dir            string          // directory of the page, for links to the runs' reports; no links if empty

	Link func(dir string) string // if set, it returns those links instead
}

// Comparison compares every variant with the first one. A variant is a set of runs with the same target,
// driver, version and settings.
type Comparison struct {
	l          locale.Language
	opt        Options
	variants   []*variant
	dimensions []dimension // those in which the variants differ

	enoughRuns bool     // every variant has enough runs to show a difference
	blockers   []string // why the runs are not comparable
	unfair     []string // why the result does not stand for the variants; shown beside it
	warnings   []string // shown in the header
	remarks    []string // shown with the list of runs
	metrics    []results.Metric
}

// New compares runs. The variant of the first run is the base. New returns ErrTooFewRuns, ErrNoMetric, or,
// unless opt.Force is set, ErrNotComparable.
func New(recs []*results.Record, opt Options) (*Comparison, error) {
	if len(recs) < 2 {
		return nil, i18n.Errorf("%w, got %d", ErrTooFewRuns, len(recs))
	}

	all := present.Map(recs, func(r *results.Record) *timeline.Timeline { return timeline.Read(opt.Lang, r) })
	opt.MinEffect = cmp.Or(opt.MinEffect, 0.05)

	c := &Comparison{l: opt.Lang, opt: opt}
	if opt.NoiseFloor {
		if err := c.splitRuns(all); err != nil {
			return nil, err
		}
	} else {
		c.groupRuns(all)
	}

	c.collectWarnings(all)
	if err := CheckComparable(opt.Lang, runsOf(all)); err != nil && !opt.Force {
		return nil, err
	}

	c.collectMetrics()

	if opt.Metric != "" {
		switch err := CheckMetric(opt.Metric, c.metrics); {
		case err != nil && !opt.MetricFallback:
			return nil, err
		case !c.allVariantsHave(opt.Metric):
			c.warnings = slices.Insert(c.warnings, 0,
				c.l.Sprintf("Not every variant has %s, so the conclusion is about another metric.", locale.Clean(opt.Metric)))
		}
	}

	return c, nil
}

// collectMetrics lists the metrics of all runs in the order of their first appearance, and gives each variant its values.
func (c *Comparison) collectMetrics() {
	known := map[string]bool{}
	for _, v := range c.variants {
		v.values = map[string][]float64{}
		for _, m := range c.comparedMetrics(v) {
			v.values[m.Name] = append(v.values[m.Name], m.Value)
			if !known[m.Name] {
				known[m.Name] = true
				m.Value = 0
				c.metrics = append(c.metrics, m)
			}
		}
	}

	for _, v := range c.variants {
		v.addKeptUp(c.metrics)
	}
}

// comparedMetrics returns the metrics of each counted run of a variant that are requested or compared by default.
func (c *Comparison) comparedMetrics(v *variant) (all []results.Metric) {
	for _, rec := range v.countedRuns() {
		rec.AddPercentiles(append([]string{c.opt.Metric}, c.opt.Percentiles...)...)
		for _, m := range rec.Metrics() {
			if m.Name == c.opt.Metric || isComparedByDefault(&rec.Run, m) {
				all = append(all, m)
			}
		}
	}

	return all
}

// addKeptUp adds the value 0 for each run that lacks a metric only because its consumers never fell behind.
func (v *variant) addKeptUp(metrics []results.Metric) {
	for _, rec := range v.countedRuns() {
		for _, m := range metrics {
			if rec.Run.KeptUp(m.Name) {
				v.values[m.Name] = append(v.values[m.Name], 0)
			}
		}
	}
}

// isComparedByDefault reports whether a comparison has a metric of run without being asked for it.
func isComparedByDefault(run *results.Run, m results.Metric) bool {
	if m.Broker != "" {
		return slices.Contains(brokerMetrics, m.Suffix) && len(run.BrokerNames(m.Operation)) > 1
	}
	if m.Suffix == results.MetricMaxLag { // that of the whole run stands for those of its phases and groups
		return m.Name == m.Suffix
	}
	if m.Def().Scope == results.OfPhase && m.Group != "" {
		return false
	}
	return !m.Def().Has(results.OnRequest) && (m.Phase != "" || m.Group == "")
}

// Result returns the verdict of the worst run.
func (c *Comparison) Result() results.Result {
	return results.Worst(present.Map(c.allRuns(), func(g *timeline.Timeline) results.Result { return g.Run.Result() })...)
}

// Difference is the difference in one metric between a variant and the first variant.
type Difference struct {
	Metric         results.Metric // without its value
	Variant        string
	BaseRuns, Runs []float64 // one value for each run that has the metric; +Inf if it is unbounded
	stats.Effect
}

// Differences returns, for each variant but the first, every metric that both it and the first
// variant have, phase by phase.
func (c *Comparison) Differences() []Difference {
	var all []Difference
	for _, v := range c.variants[1:] {
		for _, m := range c.metrics {
			if len(v.values[m.Name]) > 0 && len(c.variants[0].values[m.Name]) > 0 {
				all = append(all, c.compareMetric(v, m))
			}
		}
	}

	return all
}

// compareMetric compares one metric. The result is TooFew if some runs lack the metric, because these may be the
// worst runs, such as those that never caught up with a backlog.
func (c *Comparison) compareMetric(v *variant, m results.Metric) Difference {
	first := c.variants[0]
	base := first.values[m.Name]
	other := v.values[m.Name]
	d := Difference{Metric: m, Variant: v.label, BaseRuns: base, Runs: other, Effect: c.compareSamples(base, other, m.Better)}
	if first.lacksMetric(m) || v.lacksMetric(m) {
		d.Result = stats.TooFew
	}

	// A run that failed before its end has no complete metrics, which must not work in favour of its variant.
	mayBeWorse := v.countRuns(failedEarly) > 0 && d.Result != stats.Worse
	mayBeBetter := first.countRuns(failedEarly) > 0 && d.Result != stats.Better
	if mayBeWorse || mayBeBetter {
		d.Result = stats.TooFew
	}
	return d
}

func hasFailed(run *results.Run) bool { return run.Result() == results.ResultFail }

func failedEarly(run *results.Run) bool {
	return hasFailed(run) && run.Verdict.Status == results.Incomplete
}

// medianCell returns the median of a metric, and notes if only some of the runs have a value.
func (c *Comparison) medianCell(v *variant, m results.Metric) doc.Cell {
	values := v.values[m.Name]
	runs := len(v.countedRuns())
	text := present.Median(c.l, m, values)
	if n := len(values); n > 0 && n < runs {
		return text.WithText(c.l.Sprintf("%s in %d of %d {run|runs}", text, n, runs))
	}
	return text
}

func (c *Comparison) compareSamples(base, other []float64, better results.Direction) stats.Effect {
	return stats.Compare(base, other, stats.Options{Better: better, MinEffect: c.opt.MinEffect})
}

// Conclusion returns the headline result, preceded by any failed runs and lost or corrupt messages.
func (c *Comparison) Conclusion() string {
	_, _, sentence := c.describeConclusion()
	return sentence
}

// Line is Conclusion, followed by the first reason for which the comparison was unfair.
func (c *Comparison) Line() string {
	if len(c.unfair) == 0 {
		return c.Conclusion()
	}
	return c.l.Paragraph(c.Conclusion(), c.l.Sprintf("Warning:"), c.unfair[0])
}

// Warnings returns the reasons why the runs are not comparable, losses, and other caveats.
func (c *Comparison) Warnings() []string {
	return slices.Concat(c.blockers, c.describeViolations(), c.unfair, c.warnings)
}

// Markdown returns the comparison as GitHub-flavoured Markdown.
func (c *Comparison) Markdown() string { return doc.Markdown(c.newDocument()) }

// HTML writes the comparison as one self-contained page.
func (c *Comparison) HTML(w io.Writer) error {
	return doc.WritePage(w, c.newDocument(), c.variants[0].runs[0].Run.Tool, c.newCharts())
}

// commonPhases returns the measured phases that all runs have, as the first has them.
func (c *Comparison) commonPhases() []results.Phase {
	all := c.countedRuns()
	return slices.DeleteFunc(slices.Clone(all[0].Run.Phases), func(p results.Phase) bool {
		return p.Warmup || slices.ContainsFunc(all, func(g *timeline.Timeline) bool { return !hasPhase(&g.Run, p.Name) })
	})
}

func hasPhase(r *results.Run, phase string) bool {
	return slices.ContainsFunc(r.Phases, func(p results.Phase) bool { return p.Name == phase })
}

// valueOf returns a run's own value of a metric.
func valueOf(g *timeline.Timeline, m results.Metric) (float64, bool) {
	own, ok := findMetric(g.Metrics(), m.Name)
	return own.Value, ok
}

// countedRuns returns the runs that contribute values, variant by variant.
func (c *Comparison) countedRuns() (all []*timeline.Timeline) {
	for _, v := range c.variants {
		all = append(all, v.countedRuns()...)
	}
	return all
}

// busiestPhase returns the common phase with the highest offered rate, or the zero value if there is none.
func (c *Comparison) busiestPhase() results.Phase {
	p, _ := present.BusiestPhase(&results.Run{Phases: c.commonPhases()})
	return p
}

// ErrNoMetric reports a metric that the runs do not have.
var ErrNoMetric = i18n.Errorf("no run has this metric")

// CheckMetric returns an ErrNoMetric that suggests similar names, unless metrics contains name.
func CheckMetric(name string, metrics []results.Metric) error {
	if slices.ContainsFunc(metrics, func(m results.Metric) bool { return m.Name == name }) {
		return nil
	}
	if results.LookupMetric(name).Scope == results.OfLedger {
		return i18n.Errorf("%w: %s was not checked in these runs; add a threshold on it to the workload", ErrNoMetric, name)
	}

	distance := func(m results.Metric) int { return levenshtein.ComputeDistance(name, m.Name) }
	all := slices.Clone(metrics)
	slices.SortStableFunc(all, func(a, b results.Metric) int { return distance(a) - distance(b) })
	near := present.Map(all[:min(3, len(all))], func(m results.Metric) string { return locale.Clean(m.Name) })
	return i18n.Errorf("%w: %s; similar names are %s", ErrNoMetric, locale.Clean(name), strings.Join(near, ", "))
}

// withDirection appends an arrow that points in the better direction.
func withDirection(l locale.Language, label string, better results.Direction) string {
	switch better {
	case results.Lower:
		return l.Sprintf("%s ↓", label)
	case results.Higher:
		return l.Sprintf("%s ↑", label)
	}
	return label
}

// brokerMetrics are compared for each broker, if a run has several.
var brokerMetrics = []string{"p50", "p99", "rate", "errorRate"}

// principalMetrics are the metrics of a phase that every format shows.
var principalMetrics = []string{
	"send.mean", "send.p50", "send.p95", "send.p99", "send.p99.9", "send.serviceTime.p99", "send.rate", "send.byteRate",
	"send.offeredRate",
	"send.errorRate", "receive.p50", "receive.p95", "receive.p99", "reply.p50", "reply.p99", "delivery.p99", "catchUp", "drainRate",
}

// isPrincipal reports whether every format shows the metric. The others are only in the HTML page and the CSV.
func isPrincipal(m results.Metric) bool {
	return m.Phase == "" || slices.Contains(principalMetrics, strings.TrimPrefix(m.Name, m.Phase+"."))
}

// headlineMetric returns the requested metric if possible, else the outage of producers if there were
// faults, else the send latency in the busiest phase or, if that is a closed loop, its throughput. The outage is that
// of a new producer, unless it is the clients that are compared.
func (c *Comparison) headlineMetric() (m results.Metric, ok bool) {
	busy := c.busiestPhase().Name
	gap := results.GapServer
	if c.differsInClient() {
		gap = results.GapClient
	}

	for _, fits := range []func(results.Metric) bool{
		func(m results.Metric) bool { return m.Name == c.opt.Metric },
		func(m results.Metric) bool { return m.Name == "kill."+gap },
		func(m results.Metric) bool { return strings.HasSuffix(m.Name, "."+gap) && m.Phase == "" },
		func(m results.Metric) bool { return m.Name == "kill."+results.GapClient },
		func(m results.Metric) bool { return strings.HasSuffix(m.Name, "."+results.GapClient) && m.Phase == "" },
		func(m results.Metric) bool {
			return m.Name == "outage.max" && c.variants[0].countedRuns()[0].Run.Workload.Drill
		},
		func(m results.Metric) bool { return m.Name == busy+".send.rate" && c.busiestPhase().Closed },
		func(m results.Metric) bool { return m.Name == busy+".send.p99" },
		func(m results.Metric) bool { return m.Name == busy+".send.p50" },
		func(m results.Metric) bool { return m.Name == busy+".send.rate" },
		func(m results.Metric) bool { return m.Name == results.MetricConsumeRate },
		func(results.Metric) bool { return true },
	} {
		i := slices.IndexFunc(c.metrics, func(m results.Metric) bool { return fits(m) && c.allVariantsHave(m.Name) })
		if i >= 0 {
			return c.metrics[i], true
		}
	}

	return results.Metric{}, false
}

// allVariantsHave reports whether every variant has the metric, and at least one has a finite median.
func (c *Comparison) allVariantsHave(name string) bool {
	unbounded := 0
	for _, v := range c.variants {
		if len(v.values[name]) == 0 {
			return false
		}
		if math.IsInf(stats.Median(v.values[name]), 1) {
			unbounded++
		}
	}

	return unbounded < len(c.variants)
}

func findMetric(all []results.Metric, name string) (results.Metric, bool) {
	i := slices.IndexFunc(all, func(m results.Metric) bool { return m.Name == name })
	if i < 0 {
		return results.Metric{}, false
	}
	return all[i], true
}
