package gate

import (
	"cmp"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// BaselineDiff returns the changes between two baselines, for a reviewer: one line for each
// metric, the largest change first. If there is no old baseline, old is nil.
func BaselineDiff(old, now *results.Baseline, o tty.Options) string {
	l, w := o.Lang, &doc.TextWriter{Options: o}
	if old == nil {
		w.Paragraph(l.Sprintf("New baseline for %s on %s with %s: %s from %s.", locale.Clean(now.Workload.Name),
			locale.Clean(now.Target.Profile), locale.Clean(now.Target.Driver),
			l.Plural(int64(len(now.Metrics)), "metric"), l.Plural(int64(len(now.Runs)), "run")), "")
		return w.String()
	}
	for _, d := range now.Diff(old) {
		w.Paragraph(l.Sprintf("The old baseline does not match these runs: %s.", l.Message(d)), "")
	}
	for _, s := range describeChangedSettings(l, now, old) {
		w.Paragraph(s, "")
	}
	if len(now.Runs) < len(old.Runs) {
		w.Paragraph(l.Sprintf("It has %d runs instead of %d, so it detects fewer changes.", len(now.Runs), len(old.Runs)), "")
	}
	w.Table(baselineTable(l, old, now), true)
	return w.String()
}

func baselineTable(l locale.Language, old, now *results.Baseline) doc.Table {
	t := doc.Table{Caption: l.Sprintf("Differences"), TextColumns: 1, Head: l.Headings("Metric", "Before", "Now", "Change")}
	type change struct {
		cells []any
		by    float64
	}
	var all []change
	middle := func(b *results.Baseline, name string) (text doc.Cell, v float64, ok bool) {
		i := slices.IndexFunc(b.Metrics, func(m results.BaselineMetric) bool { return m.Name == name })
		if i < 0 {
			return doc.NoValue, 0, false
		}
		m := &b.Metrics[i]
		v = stats.Median(m.Numbers())
		return present.Median(l, results.Metric{Name: m.Name, Unit: m.Unit}, m.Numbers()), v, present.AnyMeasured(m.Numbers())
	}
	for _, m := range now.Metrics {
		was, before, known := middle(old, m.Name)
		is, after, _ := middle(now, m.Name)
		ratio := stats.Ratio(before, after)
		text := present.Change(l, ratio)
		if !known {
			text = doc.Plain(l.Sprintf("added"))
		}
		all = append(all, change{[]any{locale.Clean(m.Name), was, is, text}, stats.Change(ratio)})
	}
	slices.SortStableFunc(all, func(a, b change) int { return cmp.Compare(b.by, a.by) })
	for _, c := range all {
		t.Add(c.cells...)
	}
	for _, m := range old.Metrics {
		if !slices.ContainsFunc(now.Metrics, func(n results.BaselineMetric) bool { return n.Name == m.Name }) {
			was, _, _ := middle(old, m.Name)
			t.Add(locale.Clean(m.Name), was, locale.None, l.Sprintf("removed"))
		}
	}
	return t
}
