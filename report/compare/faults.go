package compare

import (
	"slices"

	"rmqbench/internal/setting"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

type faultGap struct{ name, gap string }

func faultGaps(l locale.Language) []faultGap {
	return []faultGap{
		{l.Sprintf("New producer"), results.GapServer},
		{l.Sprintf("New consumer"), results.GapRead},
		{l.Sprintf("Producers"), results.GapClient},
		{l.Sprintf("Producers, median"), results.GapClientMedian},
		{l.Sprintf("Producers, shortest"), results.GapClientMin},
		{l.Sprintf("Consumers"), results.GapConsume},
		{l.Sprintf("Consumers, median"), results.GapConsumeMedian},
		{l.Sprintf("Consumers, shortest"), results.GapConsumeMin},
		{l.Sprintf("… detect"), results.GapDetect},
		{l.Sprintf("… elect"), results.GapElect},
		{l.Sprintf("… switch"), results.GapSwitch},
		{l.Sprintf("… publish"), results.GapPublish},
		{l.Sprintf("… connect"), results.GapConnect},
		{l.Sprintf("… learn"), results.GapLearn},
		{l.Sprintf("… acknowledge"), results.GapAcknowledge},
	}
}

// describeClients says whose clients the outages of the variants describe. It returns "" if no run reports outages.
func (c *Comparison) describeClients() string {
	if !slices.ContainsFunc(c.allRuns(), func(g *timeline.Timeline) bool { return present.ReportsOutages(&g.Run) }) {
		return ""
	}

	clientOf := func(v *variant) string { return present.ClientName(c.l, &v.runs[0].Run) }
	byClient := present.Group(c.variants, clientOf)
	if len(byClient) == 1 {
		return c.l.Sprintf("The outages are those of %s.", clientOf(c.variants[0]))
	}

	var sentences []string
	for _, alike := range byClient {
		labels := c.l.List(present.Map(alike, labelOf))
		sentences = append(sentences, c.l.Sprintf("The outages of %s are those of %s.", labels, clientOf(alike[0])))
	}
	return c.l.Paragraph(sentences...)
}

// differsInClient reports whether the variants have one target, and differ in their drivers or in a setting of the client.
func (c *Comparison) differsInClient() bool {
	differsIn := func(name string) bool {
		return slices.ContainsFunc(c.dimensions, func(d dimension) bool { return d.name == name })
	}
	isVariedForClient := func(s setting.Setting) bool { return s.Scope == setting.Client && differsIn(s.ShortPath()) }

	return !differsIn("Target") && (differsIn("Driver") || slices.ContainsFunc(distinctKeys(c.variants), isVariedForClient))
}

// faultKind returns the kind of a fault, "kill master". Only faults of one kind are
// compared.
func faultKind(l locale.Language, f *results.Fault) string {
	if f.Role != "" {
		return l.Sprintf("%s %s", l.Term(f.Action), l.Term(f.Role))
	}
	return present.FaultName(l, f)
}

// faultKinds lists the kinds of faults in all runs, in order of appearance.
func (c *Comparison) faultKinds() []string {
	var all []*results.Fault
	for _, v := range c.variants {
		all = append(all, v.observedFaults("")...)
	}
	return present.Distinct(all, func(f *results.Fault) string { return faultKind(c.l, f) })
}

// observedFaults returns the faults of a kind that were observed. The empty kind matches all.
func observedFaults(g *timeline.Timeline, kind string) (all []*results.Fault) {
	for i := range g.Run.Faults {
		if f := &g.Run.Faults[i]; f.Observed() && (kind == "" || faultKind(g.Lang, f) == kind) {
			all = append(all, f)
		}
	}
	return all
}

// hasGap reports whether any fault of a kind has the gap.
func (c *Comparison) hasGap(kind, gap string) bool {
	return slices.ContainsFunc(c.variants, func(v *variant) bool {
		return slices.ContainsFunc(v.observedFaults(kind), func(f *results.Fault) bool {
			_, ok := f.Length(gap)
			return ok
		})
	})
}

// faultsSection compares the medians for each kind of fault. It returns nil if there
// were no faults.
func (c *Comparison) faultsSection() *doc.Section {
	section := doc.Section{
		ID:    "faults",
		Title: c.l.Sprintf("Faults"),
		Brief: true,
		Lead: []string{
			c.l.Sprintf("The duration of the outage, as medians over the runs. A run with several faults of one kind counts " +
				"with their median. The rows that begin with “…” are the parts of the producers' outage. New clients fetch the " +
				"route and connect for every attempt, so their outage is due to the cluster alone."),
			c.l.Sprintf("“Producers” and “Consumers” are the longest outage among the individual clients."),
		},
	}

	for _, kind := range c.faultKinds() {
		section.Tables = append(section.Tables, c.faultTable(kind))
	}

	return section.With()
}

func (c *Comparison) faultTable(kind string) doc.Table {
	table := doc.Table{Caption: kind, TextColumns: 1, Head: []string{"", c.variants[0].label}}
	number := []any{c.l.Sprintf("Faults")}
	missing := []any{withDirection(c.l, c.l.Sprintf("Missing messages"), results.Lower)}
	for i, v := range c.variants {
		if i > 0 {
			table.Head = append(table.Head, v.label, c.l.Sprintf("Ratio"))
		}

		all := v.observedFaults(kind)
		gone := results.Counted(0)
		for _, f := range all {
			gone = gone.Plus(f.MissingCount)
		}

		number = append(number, doc.Int(len(all)))
		missing = append(missing, doc.CountIfKnown(gone).If(len(all) > 0))
		if i > 0 {
			number = append(number, "")
			missing = append(missing, "")
		}
	}

	table.Add(number...)
	gap := results.Metric{Name: results.GapClient, Unit: "us", Better: results.Lower} // all gaps are formatted alike
	for _, row := range faultGaps(c.l) {
		if !c.hasGap(kind, row.gap) { // no master is elected when a slave stops
			continue
		}

		base := c.variants[0].gapValues(kind, row.gap)
		cells := []any{withDirection(c.l, row.name, gap.Better), present.Median(c.l, gap, base)}
		for _, v := range c.variants[1:] {
			other := v.gapValues(kind, row.gap)
			cells = append(cells, present.Median(c.l, gap, other),
				ratioCell(c.l, c.compareSamples(base, other, gap.Better), len(base), len(other)))
		}

		table.Add(cells...)
	}

	table.Add(missing...)
	return table
}

// Faults returns the part of the comparison about faults, for a terminal. It is "" if
// there were no faults.
func (c *Comparison) Faults(o tty.Options) string {
	o.Lang = c.l
	w := &doc.TextWriter{Options: o}
	v := &doc.Document{}
	v.Add(c.faultsSection())
	w.Sections(v)
	return w.String()
}
