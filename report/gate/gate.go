// Package gate decides for CI whether runs pass their thresholds and show no regression against a baseline
// (Gate), and finds lasting changes in a series of runs (Trend).
//
// A gate has no rules for thresholds: its verdict is the worst of its runs' verdicts and of the comparison. The
// comparison passes only on evidence, so too few or too noisy runs are inconclusive. Its false alarm
// rate is controlled for all metrics together. Output for programs (JUnit, annotations, JSON) is always
// English. Gate and Trend are not modified after their constructors return.
package gate

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// Options configure a gate. docs/reference/gate.md gives the rates of false alarms and misses for the zero value.
type Options struct {
	MinEffect float64 // smallest relative regression that counts; 0 means 0.1
	Force     bool    // accept a baseline that does not match, with a warning
	Lang      locale.Language
	Metrics   []string // that Baseline has besides the default ones, such as "rush.send.p95"
	Spare     int      // INVALID or INCOMPLETE runs that may be skipped
}

// familyConfidence is the probability that no metric at all raises a false alarm.
const familyConfidence = 0.995

// Gate is a decision on runs of one workload, by its thresholds and, if there is one, by a
// baseline.
type Gate struct {
	Result results.Result

	l           locale.Language
	opt         Options
	base, now   *results.Baseline // base is nil when there are thresholds alone
	judged      []*results.Record // whose verdicts count: all but the skipped runs
	recs        []*results.Record // the valid ones among them, whose metrics are compared
	blockers    []i18n.Message    // sentences: why these runs cannot show that there is no regression
	skipped     []i18n.Message    // sentences: which runs were left out, and why
	differences []i18n.Message    // mismatches with the baseline that Force overrides
	notes       []string          // remarks on the baseline, such as changed settings
	thresholds  []present.ThresholdSum
	metrics     []metric

	medianDetectable float64 // the minimum detectable change that half of the metrics reach
}

// metric is a metric of the baseline with its current values.
type metric struct {
	results.BaselineMetric
	now      []float64 // NaN where a run has no value, +Inf where it is unbounded
	effect   stats.Effect
	vanished int // runs without a value that were ranked worst
}

func metricDefinition(m *results.BaselineMetric) results.Metric {
	return results.Metric{Name: m.Name, Unit: m.Unit, Better: m.Direction()}
}

// Errors of New, for runs and baselines that it cannot use.
var (
	ErrBaselineMismatch = i18n.Errorf("the baseline does not match these runs")
	ErrSmallBaseline    = i18n.Errorf("a baseline needs at least two runs")
	ErrNoSamples        = i18n.Errorf("nothing was measured")
	ErrDuplicateRun     = i18n.Errorf("a run is given twice")
)

// New judges runs of one workload on one target. Without a baseline (nil), only the
// thresholds count.
func New(recs []*results.Record, base *results.Baseline, o Options) (*Gate, error) {
	o.MinEffect = cmp.Or(o.MinEffect, 0.1)
	g := &Gate{l: o.Lang, opt: o, base: base}
	if err := g.selectRuns(recs); err != nil {
		return nil, err
	}
	if err := g.checkCompatible(); err != nil {
		return nil, err
	}

	g.thresholds = present.SumThresholds(g.judged)
	if len(g.recs) > 0 {
		g.judgeMetrics()
	}

	g.Result = g.baselineResult()
	for _, r := range g.judged {
		g.Result = results.Worst(g.Result, r.Run.Result())
	}
	return g, nil
}

// selectRuns sets aside the runs that Options.Spare allows, and selects those whose metrics can be compared.
func (g *Gate) selectRuns(recs []*results.Record) error {
	if len(recs) == 0 {
		return i18n.Errorf("%w: there are no runs", ErrNoSamples)
	}

	var unusable []i18n.Message
	for i, r := range recs {
		if slices.ContainsFunc(recs[:i], func(o *results.Record) bool { return o.Run.Same(&r.Run) }) {
			return i18n.Errorf("%w: %s", ErrDuplicateRun, r.Source())
		}
		if r.Run.Result().IsRepeatable() {
			unusable = append(unusable, explainSkippedRun(&r.Run))
			continue
		}

		g.judged = append(g.judged, r)
		hasSamples := slices.ContainsFunc(r.Metrics(), func(m results.Metric) bool { return m.Phase != "" })
		switch {
		case hasSamples && r.Run.Verdict.Status == results.Valid:
			g.recs = append(g.recs, r)
		case r.Run.Result() == results.ResultPass:
			return i18n.Errorf("%w in %s: it has no samples after its warm-up", ErrNoSamples, r.Source())
		}
	}

	if len(unusable) <= g.opt.Spare && len(g.judged) > 0 {
		g.skipped = unusable
	} else {
		g.judged = recs
		g.blockers = unusable
	}

	if len(g.recs) == 0 {
		g.now = results.BaselineOf(&recs[0].Run)
		return nil
	}
	g.now = results.NewBaseline(g.recs, append(g.base.Names(), g.opt.Metrics...)...)
	return nil
}

// explainSkippedRun says why a run that is not valid cannot be judged.
func explainSkippedRun(run *results.Run) i18n.Message {
	why := i18n.Sprintf("it did not finish")
	if run.Verdict.Status == results.Invalid {
		why = i18n.Sprintf("it is an invalid measurement")
	}
	if len(run.Verdict.Reasons) > 0 {
		why = i18n.Sprintf("%s: %s", why, run.Verdict.Cause().Map(func(text string) string { return strings.TrimSuffix(text, ".") }))
	}
	return i18n.Sprintf("%s cannot be judged: %s.", run.ID, why)
}

// checkCompatible rejects runs that differ from each other or from the baseline in workload, target or machine.
func (g *Gate) checkCompatible() error {
	for _, r := range g.recs {
		if d := g.now.Diff(results.BaselineOf(&r.Run)); len(d) > 0 {
			return i18n.Errorf("these are not runs of one series: %s and %s differ in %s; gate them separately",
				g.recs[0].Source(), r.Source(), d[0])
		}
	}

	if g.base == nil {
		return nil
	}
	if len(g.base.Runs) < 2 {
		return i18n.Errorf("%w to estimate noise, and this one has %d: create it from a series with --repeat 10",
			ErrSmallBaseline, len(g.base.Runs))
	}

	for _, r := range g.recs {
		for _, s := range describeChangedSettings(g.l, results.BaselineOf(&r.Run), g.base) {
			if !slices.Contains(g.notes, s) {
				g.notes = append(g.notes, s)
			}
		}
	}

	g.differences = g.now.Diff(g.base)
	if len(g.differences) > 0 && !g.opt.Force {
		var all i18n.Message
		for _, d := range g.differences {
			all = all.And(d)
		}
		return i18n.Errorf("%w: %s; create one from these runs with --update, or use it anyway with --force",
			ErrBaselineMismatch, all)
	}

	return nil
}

// describeChangedSettings returns a sentence for each effective setting that differs between the baselines.
func describeChangedSettings(l locale.Language, now, old *results.Baseline) (all []string) {
	for _, s := range now.SettingsDiff(old) {
		all = append(all, l.Sprintf("The setting %s is %s now, and was %s.", locale.Clean(s[0]), orNone(l, s[1]), orNone(l, s[2])))
	}
	return all
}

func orNone(l locale.Language, value string) string {
	if value == "" {
		return l.Sprintf("none")
	}
	return locale.Clean(value)
}

// judgeMetrics compares all metrics of the baseline with the runs in one test.
func (g *Gate) judgeMetrics() {
	if g.base == nil {
		return
	}

	var all []stats.Metric
	unbounded := unboundedRuns(g.recs)
	for _, m := range g.base.Metrics {
		now := g.currentValues(m.Name)
		for _, i := range unbounded[m.Name] {
			now[i] = math.Inf(1)
		}

		ranked, vanished := g.rankVanishedWorst(&m, now)
		g.metrics = append(g.metrics, metric{BaselineMetric: m, now: now, vanished: vanished})
		all = append(all, stats.Metric{Base: m.Numbers(), Other: ranked, Better: m.Direction(), MinEffect: m.MinEffect})
	}

	effects := stats.CompareAll(all, stats.Options{
		MinEffect:  g.opt.MinEffect,
		Confidence: familyConfidence,
		Seed:       g.base.Workload.Seed,
	})

	for i, e := range effects {
		g.metrics[i].effect = e
	}

	if all := g.byDetectable(); len(all) > 0 {
		g.medianDetectable = all[len(all)/2].effect.Detectable
	}

	g.checkRunCount()
	if names := g.missingMetrics(); len(names) > 0 && (g.sameWorkloadAndTarget() || g.nothingMeasured()) {
		g.blockers = append(g.blockers,
			i18n.Sprintf("The baseline has metrics that many of these runs lack: %s.", strings.Join(names, ", ")))
	}
}

// currentValues returns the value of a metric in each compared run, or NaN if the run has none.
func (g *Gate) currentValues(name string) []float64 {
	if measured := g.now.Metric(name); measured != nil {
		return measured.Numbers()
	}

	values := make([]float64, len(g.now.Runs))
	for i, rec := range g.recs {
		if !rec.Run.KeptUp(name) { // a run that kept up has a catch-up time of 0
			values[i] = math.NaN()
		}
	}
	return values
}

// rankVanishedWorst gives the worst possible value to the runs that lack a metric which every run of a matching baseline
// has. Otherwise a target could turn a regression into a better verdict by becoming too slow to be measured.
func (g *Gate) rankVanishedWorst(m *results.BaselineMetric, now []float64) (ranked []float64, vanished int) {
	if len(g.differences) > 0 || slices.ContainsFunc(m.Numbers(), math.IsNaN) || strings.HasSuffix(m.Name, ".drainRate") {
		return now, 0
	}

	worst := math.Inf(1)
	if m.Direction() == results.Higher {
		worst = 0
	}
	ranked = slices.Clone(now)
	for i, v := range now {
		if math.IsNaN(v) {
			ranked[i] = worst
			vanished++
		}
	}
	return ranked, vanished
}

// sameWorkloadAndTarget reports whether the runs must have the baseline's metrics. With Force, the baseline may
// have other phases, or a target that reports more.
func (g *Gate) sameWorkloadAndTarget() bool {
	return g.now.Subject().Text == g.base.Subject().Text && g.now.Workload.SHA256 == g.base.Workload.SHA256
}

// nothingMeasured reports whether the runs have no metric of the baseline at all.
func (g *Gate) nothingMeasured() bool {
	return !slices.ContainsFunc(g.metrics, func(m metric) bool { return present.AnyMeasured(m.now) })
}

// unboundedRuns returns, by metric, the indexes of the runs in which it is +Inf. A Baseline has no
// value for these.
func unboundedRuns(recs []*results.Record) map[string][]int {
	all := map[string][]int{}
	for i, r := range recs {
		for _, m := range r.Metrics() {
			if math.IsInf(m.Value, 1) {
				all[m.Name] = append(all[m.Name], i)
			}
		}
	}

	return all
}

// checkRunCount adds a blocker if there are too few runs to show any regression.
func (g *Gate) checkRunCount() {
	runs := len(g.now.Runs)
	base := len(g.base.Runs)
	need := stats.MinRunsAgainst(base, familyConfidence)
	if stats.MinFamilyP(base, runs) <= 1-familyConfidence+1e-9 {
		return
	}

	enough := i18n.Sprintf("make %s with --repeat", countRuns(need))
	if need == 0 {
		enough = i18n.Sprintf("the baseline also needs more runs")
	}

	g.blockers = append(g.blockers,
		i18n.Sprintf("%s against %s of the baseline cannot show a regression, however large: %s.", countRuns(runs),
			formatCount(base), enough))
}

func countRuns(n int) i18n.Message {
	if n == 1 {
		return i18n.Sprintf("%s run", formatCount(n))
	}
	return i18n.Sprintf("%s {run|runs}", formatCount(n))
}

func formatCount(n int) string { return locale.Count(int64(n)) }

// baselineResult returns the verdict of the comparison with the baseline alone, or PASS without one.
func (g *Gate) baselineResult() results.Result {
	switch {
	case len(g.regressedMetrics()) > 0:
		return results.ResultFail
	case len(g.blockers) > 0, len(g.inconclusiveMetrics()) > 0:
		return results.ResultInconclusive
	}
	return results.ResultPass
}

// minEffect returns the smallest change of a metric that counts, as a share.
func (g *Gate) minEffect(m metric) float64 { return cmp.Or(m.MinEffect, g.opt.MinEffect) }

// grossEffect returns the size of a regression that a passing gate must have ruled out, as a
// share: ten times the minimum effect, but at most a doubling unless the minimum effect is larger.
// The minimum effect itself cannot serve, because ten quiet runs rarely rule out 10% in a p99.
func grossEffect(minEffect float64) float64 { return max(minEffect, min(10*minEffect, 1)) }

// minEffectSteps are the values of Options.MinEffect that the advice on noisy runs may name.
var minEffectSteps = []float64{0.05, 0.1, 0.2, 0.5, 1, 1.5, 2, 3, 5, 9}

// passingMinEffect returns the smallest of minEffectSteps with which the comparison with the baseline passes. Only a trial
// can tell: between 10% and 100%, for example, the gross effect does not change.
func (g *Gate) passingMinEffect() (effect float64, ok bool) {
	for _, step := range minEffectSteps {
		if step <= g.opt.MinEffect {
			continue
		}

		trial := *g
		trial.opt.MinEffect = step
		trial.metrics = nil
		trial.judgeMetrics()
		if trial.baselineResult() == results.ResultPass {
			return step, true
		}
	}

	return 0, false
}

// isInconclusive reports whether the runs are no evidence against a regression of a metric: its interval allows
// for a gross regression, or lies wholly beyond the minimum effect without the permutation test confirming it,
// or the runs as a whole are too noisy. Absent metrics are left to missingMetrics, and the drain rate is absent
// when consumers kept up.
func (g *Gate) isInconclusive(m metric) bool {
	e := m.effect
	limit := g.minEffect(m)
	switch {
	case e.Result.Differs(), !present.AnyMeasured(m.now), !present.AnyMeasured(m.Numbers()):
		return false
	case e.Result == stats.TooFew && strings.HasSuffix(m.Name, ".drainRate"):
		return false
	case e.RulesOutWorse(m.Direction(), limit):
		return false
	}

	gross := grossEffect(limit)
	return !e.RulesOutWorse(m.Direction(), gross) || e.ShowsWorse(m.Direction(), limit) ||
		min(e.Detectable, g.medianDetectable) > gross
}

// inconclusiveMetrics returns the metrics for which isInconclusive holds, the largest change first.
func (g *Gate) inconclusiveMetrics() []metric { return g.filterMetrics(g.isInconclusive) }

func (g *Gate) regressedMetrics() []metric { return g.withResult(stats.Worse) }

func (g *Gate) withResult(word stats.Result) []metric {
	return g.filterMetrics(func(m metric) bool { return m.effect.Result == word })
}

// filterMetrics returns the metrics that keep accepts, the largest change first.
func (g *Gate) filterMetrics(keep func(metric) bool) []metric {
	all := slices.DeleteFunc(slices.Clone(g.metrics), func(m metric) bool { return !keep(m) })
	slices.SortStableFunc(all, func(a, b metric) int {
		return cmp.Compare(stats.Change(b.effect.Ratio), stats.Change(a.effect.Ratio))
	})
	return all
}

// missingMetrics returns the metrics that most runs of the baseline have, and whose share of runs without a
// value has grown by 25 percentage points or more. A missing metric may be the regression: a backlog that is
// never cleared has no catch-up time. Only the drain rate may be missing because all is well.
func (g *Gate) missingMetrics() (names []string) {
	lacking := func(values []float64) float64 {
		n := 0
		for _, v := range values {
			if math.IsNaN(v) {
				n++
			}
		}
		return float64(n) / float64(len(values))
	}

	for _, m := range g.metrics {
		if before := lacking(m.Numbers()); before < 0.5 && lacking(m.now) >= before+0.25 && !strings.HasSuffix(m.Name, ".drainRate") {
			names = append(names, locale.MetricPhrase(g.l, m.Name))
		}
	}

	return names
}

// Baseline returns a baseline made from the judged runs.
func (g *Gate) Baseline() *results.Baseline { return g.now }
