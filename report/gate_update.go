package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// BaselineDiff returns the changes between two baselines, for a reviewer: one line for each
// metric, the largest change first. If there is no old baseline, old is nil.
func BaselineDiff(old, now *results.Baseline, o Options) string {
	l, w := o.Lang, &textWriter{o: o}
	if old == nil {
		w.para(l.say("A new baseline of %s on %s by %s: %s of %s.", clean(now.Workload.Name), clean(now.Target.Profile), clean(now.Target.Driver),
			l.plural(int64(len(now.Metrics)), "metric"), l.plural(int64(len(now.Runs)), "run")), "")
		return w.String()
	}
	for _, d := range now.Differs(old) {
		w.para(l.say("The old baseline was of something else: %s.", l.stored(clean(d))), "")
	}
	for _, s := range otherSettings(l, now, old) {
		w.para(s, "")
	}
	if len(now.Runs) < len(old.Runs) {
		w.para(l.say("It has %d runs instead of %d, and so finds less.", len(now.Runs), len(old.Runs)), "")
	}
	w.rows(baselineTable(l, old, now), true)
	return w.String()
}

func baselineTable(l Language, old, now *results.Baseline) table {
	t := table{Caption: l.say("What changes"), Left: 1, Head: l.heads("Metric", "Before", "Now", "Change")}
	type change struct {
		cells []string
		by    float64
	}
	var all []change
	middle := func(b *results.Baseline, name string) (text string, v float64, ok bool) {
		i := slices.IndexFunc(b.Metrics, func(m results.BaselineMetric) bool { return m.Name == name })
		if i < 0 {
			return none, 0, false
		}
		m := &b.Metrics[i]
		v = stats.Median(m.Numbers())
		return medianOf(l, results.Metric{Name: m.Name, Unit: m.Unit}, m.Numbers()), v, measured(m.Numbers())
	}
	for _, m := range now.Metrics {
		was, before, known := middle(old, m.Name)
		is, after, _ := middle(now, m.Name)
		ratio := stats.Ratio(before, after)
		text := changeOf(l, ratio)
		if !known {
			text = l.say("added")
		}
		all = append(all, change{[]string{clean(m.Name), was, is, text}, stats.Change(ratio)})
	}
	slices.SortStableFunc(all, func(a, b change) int { return cmp.Compare(b.by, a.by) })
	for _, c := range all {
		t.add(c.cells...)
	}
	for _, m := range old.Metrics {
		if !slices.ContainsFunc(now.Metrics, func(n results.BaselineMetric) bool { return n.Name == m.Name }) {
			was, _, _ := middle(old, m.Name)
			t.add(clean(m.Name), was, none, l.say("removed"))
		}
	}
	return t
}

// Short returns the decision in one sentence.
func (g *Gate) Short() string {
	problems := g.problems(English)
	if len(problems) == 0 {
		return "passed"
	}
	text := strings.TrimSuffix(problems[0], ".")
	if more := len(problems) - 1; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}
