package report

import (
	"math"
	"slices"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// A against A: both sides are the same. Differences between them are noise, and their
// size says how large a difference between A and B has to be to show.

func (c *Comparison) floorAnswer(m results.Metric) (mark, word, sentence string) {
	d := c.difference(c.sides[1], m)
	runs := min(len(d.BaseRuns), len(d.Runs))
	switch {
	case math.IsInf(d.Detectable, 1) || d.Word == stats.TooFew:
		return "?", c.l.say("Too few runs"), c.l.say("From %s of each side, no difference in %s could be shown, however large.", c.l.plural(int64(runs), "run"), clean(m.Name))
	case !d.Word.Differs():
		return "=", c.l.say("Noise floor"), c.l.say("With %d runs of each side, this machine shows a difference in %s from %s on.", runs, clean(m.Name), Percent(d.Detectable))
	}
	return "≠", c.l.say("Not steady"), c.l.say("The same target differs from itself in %s (%s times): this machine changed while it measured. Make it quieter, or the runs longer.",
		clean(m.Name), between(d.Effect))
}

// floorSection lists the smallest difference of each figure that could be seen.
func (c *Comparison) floorSection() []section {
	if !c.opt.Itself {
		return nil
	}
	t := table{Caption: c.l.say("What could be seen"), Left: 1, Head: c.l.heads("", "Median", "Ratio of A to A", "Seen from", "Result")}
	alarms := 0
	for _, m := range c.metrics {
		if !principal(m) {
			continue
		}
		d := c.difference(c.sides[1], m)
		if len(d.BaseRuns) == 0 || len(d.Runs) == 0 {
			continue
		}
		from := c.l.say("never")
		if !math.IsInf(d.Detectable, 1) {
			from = Percent(d.Detectable)
		}
		alarm := d.Word.Differs()
		word := c.l.say("= as it must be")
		if alarm {
			alarms++
			word = c.l.say("≠ differs from itself")
		} else if d.Word == stats.TooFew {
			word = marked(c.l, d.Word)
		}
		t.addIf(alarm, metricLabel(c.l, m.Name), medianOf(c.l, m, slices.Concat(d.BaseRuns, d.Runs)), d.ratio(c.l), from, word)
	}
	lead := c.l.say("The same target took both sides. \"Seen from\" is the smallest change that as many runs would show four times in five. "+
		"%d of %d figures differ from themselves; up to one in twenty does so by chance.", alarms, len(t.Rows))
	return []section{{ID: "floor", Title: c.l.say("Noise floor"), Brief: true, Mind: []string{lead}, Tables: []table{t}}}
}
