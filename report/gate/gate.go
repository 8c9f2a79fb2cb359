// Package gate decides for CI whether runs pass their thresholds and show no regression against a baseline
// (Gate), and finds lasting changes in a series of runs (History).
//
// A gate passes only on evidence: too few or too noisy runs make it NotJudged or Inconclusive. Its false alarm
// rate is controlled for all metrics together. Output for programs (JUnit, annotations, JSON) is always
// English. Gate and History are not modified after their constructors return.
package gate

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
	"rmqbench/results/i18n"
)

// Options configure a gate. docs/reference/gate.md gives the rates of false alarms and misses for the zero value.
type Options struct {
	MinEffect float64 // smallest relative regression that counts; 0 means 0.1
	Force     bool    // accept a baseline that does not match, with a warning
	Lang      locale.Language
	Metrics   []string // that Baseline has besides the default ones, such as "rush.send.p95"
	Spare     int      // invalid or incomplete runs that may be skipped, provided that no node died
}

// familyConfidence is the probability that no metric at all raises a false alarm.
const familyConfidence = 0.995

// Status is what a gate decides.
type Status int

// The decisions.
const (
	Passed       Status = iota
	Failed              // a threshold failed, or something is worse than the baseline
	NotJudged           // these runs cannot be judged
	Inconclusive        // no regression was shown, but a gross one cannot be ruled out
)

// Gate is a decision on runs of one workload, by its thresholds and, if there is one, by a
// baseline.
type Gate struct {
	Status Status

	l           locale.Language
	opt         Options
	base, now   *results.Baseline // base is nil when there are thresholds alone
	recs        []*results.Record // that were judged
	invalid     []*results.Record // invalid runs and those that a threshold stopped, whose ledger counts still apply
	blockers    []i18n.Message    // sentences: why these runs cannot be judged
	skipped     []i18n.Message    // sentences: which runs were left out, and why
	differences []i18n.Message    // mismatches with the baseline that Force overrides
	notes       []string          // remarks on the baseline, such as changed settings
	thresholds  []threshold
	metrics     []metric

	medianDetectable float64 // the minimum detectable change that half of the metrics reach
}

// threshold is the result of one threshold over all runs.
type threshold struct {
	results.Threshold // with the value of a run that failed, if one did
	passes, runs      int
	sendErrors        []i18n.Message // of that run
}

// metric is a metric of the baseline with its current values.
type metric struct {
	results.BaselineMetric
	now    []float64 // NaN where a run has no value, +Inf where it is unbounded
	effect stats.Effect
}

func definition(m *results.BaselineMetric) results.Metric {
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
	g.judgeThresholds()
	if len(g.blockers) == 0 {
		g.judgeMetrics()
	}
	g.decide()
	return g, nil
}

// selectRuns selects the runs that can be judged, and says why others cannot.
func (g *Gate) selectRuns(recs []*results.Record) error {
	if len(recs) == 0 {
		return i18n.Errorf("%w: there are no runs", ErrNoSamples)
	}
	died := false
	for i, r := range recs {
		if slices.ContainsFunc(recs[:i], func(o *results.Record) bool { return o.Run.Same(&r.Run) }) {
			return i18n.Errorf("%w: %s", ErrDuplicateRun, r.Source())
		}
		if v := r.Run.Verdict; v.Status != results.Valid {
			if r.Run.Result() != results.ResultIncomplete {
				g.invalid = append(g.invalid, r)
			}
			g.skipped = append(g.skipped, explainSkippedRun(&r.Run))
			died = died || slices.ContainsFunc(r.Run.Faults, func(f results.Fault) bool { return f.Action == results.Died })
			continue
		}
		if !slices.ContainsFunc(r.Metrics(), func(m results.Metric) bool { return m.Phase != "" }) {
			return i18n.Errorf("%w in %s: it has no samples after its warm-up", ErrNoSamples, r.Source())
		}
		g.recs = append(g.recs, r)
	}
	if len(g.skipped) > g.opt.Spare || len(g.recs) == 0 || died { // a node's death may be the regression
		g.blockers, g.skipped = g.skipped, nil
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
	if g.now.SharesRuns(g.base) {
		g.notes = append(g.notes, g.l.Sprintf("The baseline was made from some of these same runs, so they cannot differ from it."))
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

// judgeThresholds counts the runs that passed each threshold. Thresholds on counts of
// the ledger have to pass in every run, even if its generator was late, because a lost
// message is not noise. So do default checks and a threshold that stopped a run. All
// others have to pass in more than half of the valid runs,
// like a median, and stay open if there are too few runs.
func (g *Gate) judgeThresholds() {
	blocked := len(g.blockers) > 0
	for _, r := range slices.Concat(g.recs, g.invalid) {
		for _, t := range r.Run.Thresholds {
			if t.IsSkipped() || r.Run.IsConclusive(t) && (!blocked || mustAlwaysPass(t)) {
				g.countThreshold(t, &r.Run)
			}
		}
	}
	for i := range g.thresholds {
		t := &g.thresholds[i]
		t.Passed = t.passes == t.runs || 2*t.passes > t.runs && !mustAlwaysPass(t.Threshold)
	}
	if blocked {
		g.thresholds = slices.DeleteFunc(g.thresholds, func(t threshold) bool { return !t.failed() })
	}
}

func mustAlwaysPass(t results.Threshold) bool { return t.IsLedgerCount() || t.Default || t.Aborted }

func (t threshold) failed() bool { return !t.Passed && !t.IsSkipped() }

// countThreshold adds the result of a threshold in one run.
func (g *Gate) countThreshold(t results.Threshold, run *results.Run) {
	i := slices.IndexFunc(g.thresholds, func(sum threshold) bool { return sum.Expression == t.Expression })
	if i < 0 {
		i = len(g.thresholds)
		g.thresholds = append(g.thresholds, threshold{Threshold: t})
	}
	sum := &g.thresholds[i]
	sum.runs++
	if t.Passed {
		sum.passes++
	} else if t.Aborted || !sum.Aborted && (!t.IsSkipped() || !sum.failed()) { // a later run must not hide a worse result
		sum.Threshold, sum.sendErrors = t, run.ExplainSendErrors()
	}
}

// judgeMetrics compares all metrics of the baseline with the runs in one test.
func (g *Gate) judgeMetrics() {
	if g.base == nil {
		return
	}
	var all []stats.Metric
	unbounded := unboundedRuns(g.recs)
	for _, m := range g.base.Metrics {
		now := make([]float64, len(g.now.Runs))
		if own := g.now.Metric(m.Name); own != nil {
			now = own.Numbers()
		} else {
			for i, r := range g.recs {
				if !r.Run.KeptUp(m.Name) {
					now[i] = math.NaN()
				}
			}
		}
		for _, i := range unbounded[m.Name] {
			now[i] = math.Inf(1)
		}
		g.metrics = append(g.metrics, metric{BaselineMetric: m, now: now})
		all = append(all, stats.Metric{Base: m.Numbers(), Other: now, Better: m.Direction(), MinEffect: m.MinEffect})
	}
	effects := stats.CompareAll(all, stats.Options{MinEffect: g.opt.MinEffect, Confidence: familyConfidence, Seed: g.base.Workload.Seed})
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
	runs, base := len(g.now.Runs), len(g.base.Runs)
	need := stats.MinRunsAgainst(base, familyConfidence)
	if stats.MinFamilyP(base, runs) <= 1-familyConfidence+1e-9 {
		return
	}
	enough := i18n.Sprintf("make %s with --repeat", countRuns(need))
	if need == 0 {
		enough = i18n.Sprintf("the baseline also needs more runs")
	}
	g.blockers = append(g.blockers,
		i18n.Sprintf("%s against %s of the baseline cannot show a regression, however large: %s.", countRuns(runs), count(base), enough))
}

func countRuns(n int) i18n.Message {
	if n == 1 {
		return i18n.Sprintf("%s run", count(n))
	}
	return i18n.Sprintf("%s runs", count(n))
}

func count(n int) string { return locale.Count(int64(n)) }

func (g *Gate) decide() {
	switch {
	case slices.ContainsFunc(g.thresholds, threshold.failed), len(g.regressions()) > 0:
		g.Status = Failed
	case len(g.blockers) > 0:
		g.Status = NotJudged
	case g.checksNothing(), slices.ContainsFunc(g.metrics, g.isInconclusive):
		g.Status = Inconclusive
	}
}

// checksNothing reports whether there is neither a threshold nor a baseline to judge by.
func (g *Gate) checksNothing() bool { return g.base == nil && len(g.thresholds) == 0 }

// minEffect returns the smallest change of a metric that counts, as a share.
func (g *Gate) minEffect(m metric) float64 { return cmp.Or(m.MinEffect, g.opt.MinEffect) }

// grossEffect returns the size of a regression that a passing gate must have ruled out, as a
// share: ten times the minimum effect, but at most a doubling unless the minimum effect is larger.
// The minimum effect itself cannot serve, because ten quiet runs rarely rule out 10% in a p99.
func grossEffect(minEffect float64) float64 { return max(minEffect, min(10*minEffect, 1)) }

// isInconclusive reports whether the runs are no evidence against a regression of a metric: its interval allows
// for a gross regression, or lies wholly beyond the minimum effect without the permutation test confirming it,
// or the runs as a whole are too noisy. Absent metrics are left to missingMetrics, and the drain rate is absent
// when consumers kept up.
func (g *Gate) isInconclusive(m metric) bool {
	e, limit := m.effect, g.minEffect(m)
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
func (g *Gate) inconclusiveMetrics() []metric { return g.filter(g.isInconclusive) }

func (g *Gate) regressions() []metric { return g.withResult(stats.Worse) }

func (g *Gate) withResult(word stats.Result) []metric {
	return g.filter(func(m metric) bool { return m.effect.Result == word })
}

// filter returns the metrics that keep accepts, the largest change first.
func (g *Gate) filter(keep func(metric) bool) []metric {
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
			names = append(names, locale.Clean(m.Name))
		}
	}
	return names
}

// Baseline returns a baseline made from the judged runs.
func (g *Gate) Baseline() *results.Baseline { return g.now }
