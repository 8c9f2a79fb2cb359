package compare

import (
	"math"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// noiseFloorConclusion concludes an A/A comparison, in which all differences are noise. Their size gives the
// minimum detectable change of an A/B comparison.

func (c *Comparison) noiseFloorConclusion(m results.Metric) (mark, word, sentence string) {
	d := c.difference(c.variants[1], m)
	runs := min(len(d.BaseRuns), len(d.Runs))
	switch {
	case math.IsInf(d.Detectable, 1) || d.Result == stats.TooFew:
		return "?", c.l.Sprintf("Too few runs"), c.l.Sprintf("With %s per variant, no difference in %s can be detected, however large.",
			c.l.Plural(int64(runs), "run"), locale.Clean(m.Name))
	case !d.Result.Differs():
		return "=", c.l.Sprintf("Noise floor"), c.l.Sprintf("With %d runs per variant, the minimum detectable change in %s on this machine is %s.",
			runs, locale.Clean(m.Name), locale.Percent(d.Detectable))
	}
	return "≠", c.l.Sprintf("Unstable"), c.l.Sprintf("The same target differs from itself in %s (%s times): the machine changed during the measurement. Use a quieter machine or longer runs.",
		locale.Clean(m.Name), formatInterval(d.Effect))
}

// noiseFloorSection lists the minimum detectable change of each metric.
func (c *Comparison) noiseFloorSection() []doc.Section {
	if !c.opt.NoiseFloor {
		return nil
	}
	t := doc.Table{Caption: c.l.Sprintf("Minimum detectable changes"), TextColumns: 1, Head: c.l.Headings("", "Median", "Ratio of A to A", "Detectable", "Result")}
	alarms := 0
	for _, m := range c.metrics {
		if !isPrincipal(m) {
			continue
		}
		d := c.difference(c.variants[1], m)
		if len(d.BaseRuns) == 0 || len(d.Runs) == 0 {
			continue
		}
		from := doc.Plain(c.l.Sprintf("never"))
		if !math.IsInf(d.Detectable, 1) {
			from = doc.Percent(d.Detectable)
		}
		alarm := d.Result.Differs()
		word := c.l.Sprintf("= as expected")
		if alarm {
			alarms++
			word = c.l.Sprintf("≠ differs from itself")
		} else if d.Result == stats.TooFew {
			word = present.MarkedResult(c.l, d.Result)
		}
		t.AddIf(alarm, locale.MetricLabel(c.l, m.Name), present.Median(c.l, m, slices.Concat(d.BaseRuns, d.Runs)), d.ratio(c.l), from, doc.Prose(word))
	}
	lead := c.l.Sprintf("Both variants are the same target. “Detectable” is the smallest change that this number of runs detects with 80%% power. %d of %d metrics differ from themselves; up to one in twenty does so by chance.", alarms, len(t.Rows))
	return []doc.Section{{ID: "floor", Title: c.l.Sprintf("Noise floor"), Brief: true, Caveats: []string{lead}, Tables: []doc.Table{t}}}
}
