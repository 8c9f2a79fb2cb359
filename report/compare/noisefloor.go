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

// A against A: both sides are the same. Differences between them are noise, and their
// size says how large a difference between A and B has to be to show.

func (c *Comparison) noiseFloorConclusion(m results.Metric) (mark, word, sentence string) {
	d := c.difference(c.variants[1], m)
	runs := min(len(d.BaseRuns), len(d.Runs))
	switch {
	case math.IsInf(d.Detectable, 1) || d.Result == stats.TooFew:
		return "?", c.l.Sprintf("Too few runs"), c.l.Sprintf("From %s of each side, no difference in %s could be shown, however large.", c.l.Plural(int64(runs), "run"), locale.Clean(m.Name))
	case !d.Result.Differs():
		return "=", c.l.Sprintf("Noise floor"), c.l.Sprintf("With %d runs of each side, this machine shows a difference in %s from %s on.", runs, locale.Clean(m.Name), locale.Percent(d.Detectable))
	}
	return "≠", c.l.Sprintf("Not steady"), c.l.Sprintf("The same target differs from itself in %s (%s times): this machine changed while it measured. Make it quieter, or the runs longer.",
		locale.Clean(m.Name), formatInterval(d.Effect))
}

// noiseFloorSection lists the smallest difference of each figure that could be seen.
func (c *Comparison) noiseFloorSection() []doc.Section {
	if !c.opt.NoiseFloor {
		return nil
	}
	t := doc.Table{Caption: c.l.Sprintf("What could be seen"), TextColumns: 1, Head: c.l.Headings("", "Median", "Ratio of A to A", "Seen from", "Result")}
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
		word := c.l.Sprintf("= as it must be")
		if alarm {
			alarms++
			word = c.l.Sprintf("≠ differs from itself")
		} else if d.Result == stats.TooFew {
			word = present.MarkedResult(c.l, d.Result)
		}
		t.AddIf(alarm, locale.MetricLabel(c.l, m.Name), present.Median(c.l, m, slices.Concat(d.BaseRuns, d.Runs)), d.ratio(c.l), from, doc.Prose(word))
	}
	lead := c.l.Sprintf("The same target took both sides. \"Seen from\" is the smallest change that as many runs would show four times in five. "+
		"%d of %d figures differ from themselves; up to one in twenty does so by chance.", alarms, len(t.Rows))
	return []doc.Section{{ID: "floor", Title: c.l.Sprintf("Noise floor"), Brief: true, Caveats: []string{lead}, Tables: []doc.Table{t}}}
}
