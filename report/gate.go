package report

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// GateOptions say how strict a gate is. docs/gate.md has the rates of false alarms and
// misses for the zero value.
type GateOptions struct {
	MinEffect float64 // smallest change for the worse that counts, as a share; 0 stands for 0.1
	Force     bool    // accept a baseline of something else, with a warning
	Lang      Language
	Spare     int // how many runs may be invalid or incomplete, if no node died; they are named and left out
}

// gateConfidence is the probability that chance makes no metric at all look worse.
const gateConfidence = 0.995

// GateStatus is what a gate decides.
type GateStatus int

// The decisions.
const (
	GatePassed       GateStatus = iota
	GateFailed                  // a threshold failed, or something is worse than the baseline
	GateRefused                 // these runs cannot be judged
	GateInconclusive            // no regression was shown, but one cannot be ruled out
)

// Gate is a decision on runs of one workload, by its thresholds and, if there is one, by a
// baseline.
type Gate struct {
	Status GateStatus

	l           Language // opt.Lang
	opt         GateOptions
	base, now   *results.Baseline // base is nil when there are thresholds alone
	recs        []*results.Record // that were judged
	late        []*results.Record // that are not valid, whose ledgers count all the same
	refusals    []saying          // sentences: why these runs cannot be judged
	left        []saying          // sentences: which runs were left out, and why
	differences []string          // between the runs and the baseline, judged anyway
	notes       []string          // sentences about the baseline, such as what was in force for it and is another now
	thresholds  []gateThreshold
	metrics     []gateMetric

	medianDetectable float64 // the minimum detectable change that half of the metrics reach
}

// gateThreshold is one demand of the workload over all runs.
type gateThreshold struct {
	results.Threshold     // with the value of a run that failed, if one did
	held, of          int // runs
}

// gateMetric is one metric of the baseline and what became of it.
type gateMetric struct {
	results.BaselineMetric
	now    []float64 // NaN where a run has none, +Inf where it has no answer
	effect stats.Effect
}

func (m *gateMetric) metric() results.Metric {
	return results.Metric{Name: m.Name, Unit: m.Unit, Better: m.Direction()}
}

// Errors of NewGate, for runs and baselines that it cannot use.
var (
	ErrOtherBaseline = errors.New("the baseline is of something else")
	ErrSmallBaseline = errors.New("a baseline has to have two runs at least")
	ErrNoSamples     = errors.New("nothing was measured")
	ErrTwice         = errors.New("a run counts once, and this one is given twice")
	ErrShard         = errors.New("a shard is a part of one load, and no run of its own")
)

// NewGate judges runs of one workload on one target. Without a baseline (nil), only the
// thresholds count.
func NewGate(recs []*results.Record, base *results.Baseline, o GateOptions) (*Gate, error) {
	o.MinEffect = cmp.Or(o.MinEffect, 0.1)
	g := &Gate{l: o.Lang, opt: o, base: base}
	if err := g.admit(recs); err != nil {
		return nil, err
	}
	if err := g.compatible(); err != nil {
		return nil, err
	}
	g.judgeThresholds()
	if len(g.refusals) == 0 {
		g.judgeMetrics()
	}
	g.decide()
	return g, nil
}

// admit selects the runs that can be judged, and says why others cannot.
func (g *Gate) admit(recs []*results.Record) error {
	if len(recs) == 0 {
		return fmt.Errorf("%w: there are no runs", ErrNoSamples)
	}
	died := false
	for i, r := range recs {
		if slices.ContainsFunc(recs[:i], func(o *results.Record) bool { return o.Run.Same(&r.Run) }) {
			return fmt.Errorf("%w: %s", ErrTwice, r.Source())
		}
		if r.Run.Shard != nil {
			return fmt.Errorf("%w: put %s and the others together with `rmqbench merge`, and judge what that makes", ErrShard, r.Source())
		}
		if v := r.Run.Verdict; v.Status != results.Valid {
			if v.Status == results.Invalid {
				g.late = append(g.late, r)
			}
			g.left = append(g.left, notJudged(&r.Run))
			died = died || slices.ContainsFunc(r.Run.Faults, func(f results.Fault) bool { return f.Action == results.Died })
			continue
		}
		if !slices.ContainsFunc(r.Metrics(), func(m results.Metric) bool { return m.Phase != "" }) {
			return fmt.Errorf("%w in %s: it has no sample beyond its warm-up", ErrNoSamples, r.Source())
		}
		g.recs = append(g.recs, r)
	}
	if len(g.left) > g.opt.Spare || len(g.recs) == 0 || died { // which may be what is to be found
		g.refusals, g.left = g.left, nil
	}
	if len(g.recs) == 0 {
		g.now = results.BaselineOf(&recs[0].Run)
		return nil
	}
	g.now = results.NewBaseline(g.recs)
	return nil
}

// notJudged says why a run that is not valid cannot be judged.
func notJudged(run *results.Run) saying {
	return func(l Language) string {
		why := l.say("it did not reach its end")
		if run.Verdict.Status == results.Invalid {
			why = l.say("it is not valid as a measurement")
		} else if len(run.Merged) > 0 {
			why = l.say("parts of its load are missing")
		}
		if reasons := run.Verdict.Reasons; len(reasons) > 0 {
			why = l.say("%s: %s", why, l.stored(strings.TrimSuffix(oneLine(reasons[0]), ".")))
		}
		return l.say("%s cannot be judged: %s.", clean(run.ID), why)
	}
}

// compatible refuses runs of different things, and a baseline of another.
func (g *Gate) compatible() error {
	for _, r := range g.recs {
		if d := g.now.Differs(results.BaselineOf(&r.Run)); len(d) > 0 {
			return fmt.Errorf("these are not runs of one series: %s and %s differ in %s; judge them apart", g.recs[0].Source(), r.Source(), d[0])
		}
	}
	if g.base == nil {
		return nil
	}
	if len(g.base.Runs) < 2 {
		return fmt.Errorf("%w, for one number says nothing about noise; this one has %d: make it from a series of --repeat 10", ErrSmallBaseline, len(g.base.Runs))
	}
	for _, r := range g.recs {
		for _, s := range otherSettings(g.l, results.BaselineOf(&r.Run), g.base) {
			if !slices.Contains(g.notes, s) {
				g.notes = append(g.notes, s)
			}
		}
	}
	if g.now.SharesRuns(g.base) {
		g.notes = append(g.notes, g.l.say("The baseline was made from some of these very runs: they cannot differ from it."))
	}
	g.differences = g.now.Differs(g.base)
	if len(g.differences) > 0 && !g.opt.Force {
		return fmt.Errorf("%w: %s; make one for these runs with --update, or judge by it all the same with --force",
			ErrOtherBaseline, strings.Join(g.differences, "; "))
	}
	return nil
}

// otherSettings says in a sentence each which settings were not in force for old.
func otherSettings(l Language, now, old *results.Baseline) (all []string) {
	for _, s := range now.OtherSettings(old) {
		all = append(all, l.say("The setting %s is %s now, and was %s.", clean(s[0]), orNone(l, s[1]), orNone(l, s[2])))
	}
	return all
}

func orNone(l Language, value string) string {
	if value == "" {
		return l.say("none")
	}
	return clean(value)
}

// judgeThresholds counts the runs that passed each threshold. Thresholds on counts of
// the ledger have to pass in every run, even if its generator was late, because a lost
// message is not noise. All others have to pass in more than half of the valid runs,
// like a median, and stay open if there are too few runs.
func (g *Gate) judgeThresholds() {
	refused := len(g.refusals) > 0
	for _, r := range slices.Concat(g.recs, g.late) {
		for _, t := range r.Run.Thresholds {
			if r.Run.Judges(t) && (!refused || t.Counted()) {
				g.tally(t)
			}
		}
	}
	for i := range g.thresholds {
		t := &g.thresholds[i]
		t.Passed = t.held == t.of || 2*t.held > t.of && !t.Counted()
	}
	if refused {
		g.thresholds = slices.DeleteFunc(g.thresholds, func(t gateThreshold) bool { return t.Passed })
	}
}

// tally counts what became of a threshold in one run.
func (g *Gate) tally(t results.Threshold) {
	i := slices.IndexFunc(g.thresholds, func(sum gateThreshold) bool { return sum.Expression == t.Expression })
	if i < 0 {
		i = len(g.thresholds)
		g.thresholds = append(g.thresholds, gateThreshold{Threshold: t})
	}
	sum := &g.thresholds[i]
	sum.of++
	if t.Passed {
		sum.held++
	} else {
		sum.Actual = t.Actual
	}
}

// judgeMetrics holds the metrics of the baseline against the runs, all at once.
func (g *Gate) judgeMetrics() {
	if g.base == nil {
		return
	}
	var all []stats.Metric
	silent := unanswered(g.recs)
	for _, m := range g.base.Metrics {
		now := make([]float64, len(g.now.Runs))
		if i := slices.IndexFunc(g.now.Metrics, func(o results.BaselineMetric) bool { return o.Name == m.Name }); i >= 0 {
			now = g.now.Metrics[i].Numbers()
		} else {
			for i, r := range g.recs {
				if !r.Run.KeptUp(m.Name) {
					now[i] = math.NaN()
				}
			}
		}
		for _, i := range silent[m.Name] {
			now[i] = math.Inf(1)
		}
		g.metrics = append(g.metrics, gateMetric{BaselineMetric: m, now: now})
		all = append(all, stats.Metric{Base: m.Numbers(), Other: now, Better: m.Direction(), MinEffect: m.MinEffect})
	}
	effects := stats.Judge(all, stats.Options{MinEffect: g.opt.MinEffect, Confidence: gateConfidence, Seed: g.base.Workload.Seed})
	for i, e := range effects {
		g.metrics[i].effect = e
	}
	if all := g.byDetectable(); len(all) > 0 {
		g.medianDetectable = all[len(all)/2].effect.Detectable
	}
	g.sayTooFew()
	if names := g.missing(); len(names) > 0 && (g.ofOneKind() || g.nothingMeasured()) {
		g.refusals = append(g.refusals, func(l Language) string {
			return l.say("The baseline has figures that many of these runs lack: %s.", l.list(names))
		})
	}
}

// ofOneKind reports whether the runs have to have the figures of the baseline: with --force, it
// may be of another workload, which has other phases, or of a target that tells less.
func (g *Gate) ofOneKind() bool {
	return g.now.Subject() == g.base.Subject() && g.now.Workload.SHA256 == g.base.Workload.SHA256
}

// nothingMeasured reports whether the runs have no figure of the baseline at all.
func (g *Gate) nothingMeasured() bool {
	return !slices.ContainsFunc(g.metrics, func(m gateMetric) bool { return measured(m.now) })
}

// unanswered returns, by metric, the indexes of the runs in which it is +Inf. A Baseline has no
// value for these.
func unanswered(recs []*results.Record) map[string][]int {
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

// sayTooFew refuses to judge if there are too few runs to show even the largest regression.
func (g *Gate) sayTooFew() {
	runs, base := len(g.now.Runs), len(g.base.Runs)
	need := stats.EnoughAgainst(base, gateConfidence)
	if stats.LeastChance(base, runs) <= 1-gateConfidence+1e-9 {
		return
	}
	g.refusals = append(g.refusals, func(l Language) string {
		enough := l.say("make %s with --repeat", l.plural(int64(need), "run"))
		if need == 0 {
			enough = l.say("the baseline needs more too")
		}
		return l.say("%s against %s of the baseline can prove no regression, however large: %s.", l.plural(int64(runs), "run"), count(base), enough)
	})
}

func count(n int) string { return Count(int64(n)) }

func (g *Gate) decide() {
	switch {
	case slices.ContainsFunc(g.thresholds, func(t gateThreshold) bool { return !t.Passed }), len(g.worse()) > 0:
		g.Status = GateFailed
	case len(g.refusals) > 0:
		g.Status = GateRefused
	case g.checksNothing(), slices.ContainsFunc(g.metrics, g.isInconclusive):
		g.Status = GateInconclusive
	}
}

// checksNothing reports whether there is neither a threshold nor a baseline to judge by.
func (g *Gate) checksNothing() bool { return g.base == nil && len(g.thresholds) == 0 }

// minEffect returns the smallest change of a metric that counts, as a share.
func (g *Gate) minEffect(m gateMetric) float64 { return cmp.Or(m.MinEffect, g.opt.MinEffect) }

// grossEffect returns the size of a regression that a passing gate must have ruled out, as a
// share: ten times the minimum effect, but at most a doubling unless the minimum effect is larger.
// The minimum effect itself cannot serve, because ten quiet runs rarely rule out 10% in a p99.
func grossEffect(minEffect float64) float64 { return max(minEffect, min(10*minEffect, 1)) }

// isInconclusive reports whether the runs are no evidence against a regression of a metric. That
// is so if its interval allows for a gross regression, or lies wholly beyond the minimum effect
// without the permutation test confirming it, or if the runs as a whole are too noisy. Metrics that
// one side lacks are left to missing, and the drain rate is absent when consumers kept up.
func (g *Gate) isInconclusive(m gateMetric) bool {
	e, limit := m.effect, g.minEffect(m)
	switch {
	case e.Word.Differs(), !measured(m.now), !measured(m.Numbers()):
		return false
	case e.Word == stats.TooFew && strings.HasSuffix(m.Name, ".drainRate"):
		return false
	case e.RulesOutWorse(m.Direction(), limit):
		return false
	}
	gross := grossEffect(limit)
	return !e.RulesOutWorse(m.Direction(), gross) || e.ShowsWorse(m.Direction(), limit) ||
		min(e.Detectable, g.medianDetectable) > gross
}

// inconclusive returns the metrics for which isInconclusive holds, the largest change first.
func (g *Gate) inconclusive() []gateMetric { return g.filter(g.isInconclusive) }

// inconclusiveReason says why the gate is inconclusive, and what to do.
func (g *Gate) inconclusiveReason(l Language) string {
	if g.checksNothing() {
		return l.say("Nothing was checked: the workload sets no thresholds, and no --baseline was given.")
	}
	var names []string
	for _, m := range g.inconclusive() {
		names = append(names, clean(m.Name))
	}
	return l.say("A regression cannot be ruled out in %s. Add runs, use a quieter machine, or raise --min-effect or the minEffect of these metrics in the baseline.", abridged(l, names))
}

// abridged lists the first few names, and counts the others.
func abridged(l Language, names []string) string {
	const shown = 3
	if len(names) > shown+1 {
		names = append(names[:shown:shown], l.say("%d more", len(names)-shown))
	}
	return l.list(names)
}

// worse are the regressions, the largest first.
func (g *Gate) worse() []gateMetric { return g.with(stats.Worse) }

func (g *Gate) with(word stats.Word) []gateMetric {
	return g.filter(func(m gateMetric) bool { return m.effect.Word == word })
}

// filter returns the metrics that keep accepts, the largest change first.
func (g *Gate) filter(keep func(gateMetric) bool) []gateMetric {
	var all []gateMetric
	for _, m := range g.metrics {
		if keep(m) {
			all = append(all, m)
		}
	}
	slices.SortStableFunc(all, func(a, b gateMetric) int {
		return cmp.Compare(stats.Change(b.effect.Ratio), stats.Change(a.effect.Ratio))
	})
	return all
}

// missing returns the metrics that most runs of the baseline have, and that a share of
// these runs lacks which is larger by a quarter of all or more. A missing metric may be
// the regression: a backlog that is never caught up has no time to catch up. Only the
// drain rate may be missing because all is well.
func (g *Gate) missing() (names []string) {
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
			names = append(names, clean(m.Name))
		}
	}
	return names
}

// problems returns the reasons why the gate does not pass, as sentences, the most
// serious first.
func (g *Gate) problems(l Language) []string {
	var all []string
	for _, t := range g.thresholds {
		if !t.Passed {
			all = append(all, t.sentence(l))
		}
	}
	for _, m := range g.worse() {
		all = append(all, m.sentence(l))
	}
	if g.Status == GateInconclusive {
		all = append(all, g.inconclusiveReason(l))
	}
	return append(all, l.each(g.refusals)...)
}

func (t *gateThreshold) sentence(l Language) string {
	s := l.say("The threshold %s failed: it was %s", clean(t.Expression), l.stored(clean(t.Actual)))
	if t.of > 1 {
		return l.say("%s, and held in %s of %s runs.", s, count(t.held), count(t.of))
	}
	return l.say("%s.", s)
}

func (m *gateMetric) sentence(l Language) string {
	if math.IsInf(m.effect.Other, 1) {
		return l.say("%s is worse than the baseline: it has no answer, because %s; it was %s.", clean(m.Name), whyNoAnswer(l, m.metric()), metricValue(m.metric(), m.effect.Base))
	}
	if math.IsInf(m.effect.High, 1) { // of nothing, no change is a share
		return l.say("%s is worse than the baseline: %s, it was %s.", clean(m.Name), metricValue(m.metric(), m.effect.Other), metricValue(m.metric(), m.effect.Base))
	}
	return l.say("%s is worse than the baseline: %s, it was %s (%s, from %s to %s).", clean(m.Name),
		metricValue(m.metric(), m.effect.Other), metricValue(m.metric(), m.effect.Base), changeOf(l, m.effect.Ratio), changeOf(l, m.effect.Low), changeOf(l, m.effect.High))
}

// change returns the change of the median.
func (m *gateMetric) change(l Language) string {
	if math.IsInf(m.effect.Other, 1) {
		return l.say("no answer")
	}
	return changeOf(l, m.effect.Ratio)
}

// changeOf returns a ratio as a change: "+12%", "−5%".
func changeOf(l Language, ratio float64) string {
	switch {
	case math.IsInf(ratio, 1):
		return l.say("from nothing")
	case ratio >= 10:
		return Ratio(ratio)
	case ratio == 1:
		return "0%"
	case ratio < 1:
		return "−" + Percent(1-ratio)
	}
	return "+" + Percent(ratio-1)
}

// Baseline returns a baseline made from the judged runs.
func (g *Gate) Baseline() *results.Baseline { return g.now }
