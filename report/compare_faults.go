package report

import (
	"slices"
	"strconv"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// faultGap is a row of a comparison of faults.
type faultGap struct{ name, gap string }

func faultGaps(l Language) []faultGap {
	return []faultGap{
		{l.say("New producer"), results.GapServer}, {l.say("New consumer"), results.GapRead},
		{l.say("Producers"), results.GapClient}, {l.say("Consumers"), results.GapConsume},
		{l.say("… detect"), results.GapDetect}, {l.say("… elect"), results.GapElect}, {l.say("… switch"), results.GapSwitch},
		{l.say("… publish"), results.GapPublish}, {l.say("… connect"), results.GapConnect}, {l.say("… learn"), results.GapLearn},
		{l.say("… acknowledge"), results.GapAcknowledge},
	}
}

// faultKind returns the kind of a fault, "kill master". Only faults of one kind are
// compared.
func faultKind(l Language, f *results.Fault) string {
	if f.Role != "" {
		return l.stored(clean(f.Action + " " + f.Role))
	}
	return faultName(l, f)
}

// faultKinds lists the kinds of all runs, in the order in which they came.
func (c *Comparison) faultKinds() []string {
	var kinds []string
	for _, s := range c.sides {
		for _, f := range s.faults("") {
			if k := faultKind(c.l, f); !slices.Contains(kinds, k) {
				kinds = append(kinds, k)
			}
		}
	}
	return kinds
}

// faults returns those of a kind in the runs of the side that count.
func (s *side) faults(kind string) (all []*results.Fault) {
	for _, r := range s.counted() {
		all = append(all, r.faults(kind)...)
	}
	return all
}

// faults returns those of a kind that were watched; of any kind for "".
func (g *gathered) faults(kind string) (all []*results.Fault) {
	for i := range g.rec.Run.Faults {
		if f := &g.rec.Run.Faults[i]; len(f.Steps) > 0 && (kind == "" || faultKind(g.l, f) == kind) {
			all = append(all, f)
		}
	}
	return all
}

// gaps returns the microseconds of a gap, one value for each run with faults of the
// kind: their median, +Inf if it had not ended. A part of a known gap that a fault did not
// have took no time. A run in which the gap was not observed has no value.
func (s *side) gaps(kind, gap string) []float64 {
	var all []float64
	for _, r := range s.counted() {
		var own []float64
		for _, f := range r.faults(kind) {
			_, whole := f.Length(results.GapClient)
			if us, ok := f.Length(gap); ok || whole && slices.Contains(results.GapParts, gap) {
				own = append(own, us)
			}
		}
		if len(own) > 0 {
			all = append(all, stats.Median(own))
		}
	}
	return all
}

// hasGap reports whether any fault of a kind has the gap.
func (c *Comparison) hasGap(kind, gap string) bool {
	return slices.ContainsFunc(c.sides, func(s *side) bool {
		return slices.ContainsFunc(s.faults(kind), func(f *results.Fault) bool { _, ok := f.Gap[gap]; return ok })
	})
}

// faultsSection compares the medians for each kind of fault. It returns nil if there
// were no faults.
func (c *Comparison) faultsSection() []section {
	s := section{ID: "faults", Title: c.l.say("Faults"), Brief: true, Lead: []string{
		c.l.say("How long nobody was served, as medians over the runs; if a run has several faults of a kind, it counts with their median. Below them are the parts of the producers' wait. New clients ask for the route and connect each time, so their wait is the cluster's part alone.")}}
	for _, kind := range c.faultKinds() {
		s.Tables = append(s.Tables, c.faultTable(kind))
	}
	if len(s.Tables) == 0 {
		return nil
	}
	return []section{s}
}

// faultTable compares the faults of a kind.
func (c *Comparison) faultTable(kind string) table {
	t := table{Caption: kind, Left: 1, Head: []string{"", c.sides[0].label}}
	number, missing := []string{c.l.say("Faults")}, []string{arrow(c.l, c.l.say("Missing messages"), results.Lower)}
	for i, s := range c.sides {
		if i > 0 {
			t.Head = append(t.Head, s.label, c.l.say("Ratio"))
		}
		all, gone, unread := s.faults(kind), int64(0), false
		for _, f := range all {
			gone, unread = gone+f.MissingCount, unread || f.Unread
		}
		number, missing = append(number, strconv.Itoa(len(all))), append(missing, Count(gone))
		if gone == 0 && (unread || len(all) == 0) {
			missing[len(missing)-1] = none
		}
		if i > 0 {
			number, missing = append(number, ""), append(missing, "")
		}
	}
	t.add(number...)
	gap := results.Metric{Unit: "us", Better: results.Lower}
	for _, row := range faultGaps(c.l) {
		if !c.hasGap(kind, row.gap) { // no master is elected when a slave stops
			continue
		}
		base := c.sides[0].gaps(kind, row.gap)
		cells := []string{arrow(c.l, row.name, gap.Better), medianOf(c.l, gap, base)}
		for _, s := range c.sides[1:] {
			other := s.gaps(kind, row.gap)
			cells = append(cells, medianOf(c.l, gap, other), ratioText(c.l, c.effect(base, other, gap.Better), len(base), len(other)))
		}
		t.add(cells...)
	}
	t.add(missing...)
	return t
}

// Faults returns the part of the comparison about faults, for a terminal. It is "" if
// there were no faults.
func (c *Comparison) Faults(o Options) string {
	sections := c.faultsSection()
	if sections == nil {
		return ""
	}
	o.Lang = c.l
	w := &textWriter{o: o}
	w.sections(&view{Sections: sections})
	return w.String()
}
