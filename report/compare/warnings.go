package compare

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

func (c *Comparison) collectWarnings(all []*timeline.Timeline) {
	runs := runsOf(all)
	whole := runsOf(c.countedRuns())
	c.blockers = listBlockers(c.l, runs)
	c.warnings = slices.Concat(c.l.Sentences(c.opt.Notes), c.warnUnsoundRuns(), c.warnUnprovenChecks(), c.warnFewRuns(len(all)))
	c.unfair = slices.Concat(c.warnIgnoredSettings(runs), c.warnDifferentSettings(runs),
		present.Warnings(c.l, runs, c.listRunsWhere), c.warnConfounders(whole))
	c.remarks = slices.Concat(listReadProblems(c.l, all), listDifferences(c.l, whole), listMissingPhases(c.l, whole))
	c.remarks = slices.DeleteFunc(c.remarks, func(remark string) bool { return slices.Contains(c.unfair, remark) })
}

func runsOf(all []*timeline.Timeline) []*results.Run {
	return present.Map(all, func(g *timeline.Timeline) *results.Run { return &g.Run })
}

// listReadProblems lists what could not be read, with the affected runs. Often all are affected, because only
// run.json was kept.
func listReadProblems(l locale.Language, all []*timeline.Timeline) (out []string) {
	runs := map[string][]string{}
	for _, g := range all {
		for _, p := range g.Problems {
			runs[p] = append(runs[p], locale.Clean(g.Run.ID))
		}
	}

	for _, p := range slices.Sorted(maps.Keys(runs)) {
		of := l.List(runs[p])
		if len(runs[p]) == len(all) {
			of = l.Sprintf("Every run")
		}
		out = append(out, l.Sprintf("%s: %s", of, p))
	}

	return out
}

// CheckComparable returns ErrNotComparable, with the reasons, if the runs cannot be compared. It also accepts
// planned runs, which need only an ID and their configuration.
func CheckComparable(l locale.Language, runs []*results.Run) error {
	if reasons := listBlockers(l, runs); len(reasons) > 0 {
		return i18n.Errorf("%w: %s", ErrNotComparable, l.Paragraph(reasons...))
	}
	return nil
}

// listBlockers returns the reasons why the runs are not comparable.
func listBlockers(l locale.Language, all []*results.Run) []string {
	started := slices.DeleteFunc(slices.Clone(all), func(r *results.Run) bool { return r.Environment.Cores == 0 })
	out := slices.Concat(
		warnIfDifferent(l, all, l.Sprintf("The workloads differ"), l.Sprintf("the runs did not apply the same load"),
			func(r *results.Run) string { return r.Workload.Name }),
		warnIfDifferent(l, all, l.Sprintf("The seeds differ"), l.Sprintf("arrivals, sizes and keys are not the same"),
			func(r *results.Run) string { return fmt.Sprint(r.Workload.Seed) }),
		warnIfDifferent(l, started, l.Sprintf("The machines differ"), l.Sprintf("the ratios also reflect the machines"),
			func(r *results.Run) string { return Machine(r.Environment) }),
	)

	out = append(out, warnDifferentLoads(l, all)...)
	for i, r := range all {
		if slices.ContainsFunc(all[:i], r.Same) {
			out = append(out, l.Sprintf("Run %s was given twice.", locale.Clean(r.ID)))
		}
	}

	return out
}

// warnDifferentLoads finds workloads that differ although their names and --set values are equal.
func warnDifferentLoads(l locale.Language, all []*results.Run) []string {
	for i, r := range all {
		w := &r.Workload
		for _, o := range all[:i] {
			if what, a, b := o.Workload.Diff(w); what != "" && o.Workload.Name == w.Name &&
				slices.Equal(o.WorkloadSets(), r.WorkloadSets()) {
				return []string{l.Sprintf("%s (%s): %s.", l.Sprintf("The workloads differ"), locale.Clean(a)+" / "+locale.Clean(b),
					l.Sprintf("the runs did not apply the same load"))}
			}
		}
	}

	return nil
}

// Machine describes a machine. Runs are comparable only if their descriptions are equal.
func Machine(e results.Environment) string {
	return fmt.Sprintf("%s, %s, %s, %s", e.CPU, results.CoresOf(e.Cores, e.CPULimit),
		present.Memory(locale.English, e.MemoryBytes), e.Kernel)
}

// warnIfDifferent returns a sentence when of is not the same for all runs.
func warnIfDifferent(l locale.Language, all []*results.Run, what, means string, of func(*results.Run) string) []string {
	values := present.Distinct(all, func(r *results.Run) string { return present.OrUnknown(l, of(r)) })
	if len(values) < 2 {
		return nil
	}
	return []string{l.Sprintf("%s (%s): %s.", what, strings.Join(values, " / "), means)}
}

// warnUnsoundRuns reports invalid and incomplete runs, and how they affect the conclusion.
func (c *Comparison) warnUnsoundRuns() []string {
	out := c.warnInvalidRuns()
	for _, s := range c.variants {
		n, why := s.countStatus(results.Incomplete)
		switch {
		case n == len(s.runs):
			out = append(out, c.l.Sprintf("No run of %s finished: the results cover what was measured until they stopped.", s.label),
				firstSentence(c.l, why))
		case n > 0:
			out = append(out, c.l.Sprintf("Aborted and excluded: %d of %d {run|runs} of %s.",
				n, len(s.runs), s.label), firstSentence(c.l, why))
		}
	}

	return slices.DeleteFunc(out, func(s string) bool { return s == "" }) // no reason was given
}

// warnUnprovenChecks reports inconclusive runs with the step that would settle the first, and runs that cover only sends.
func (c *Comparison) warnUnprovenChecks() (out []string) {
	isInconclusive := func(r *results.Run) bool { return r.Result() == results.ResultInconclusive }
	all := runsOf(c.allRuns())
	if i := slices.IndexFunc(all, isInconclusive); i >= 0 {
		doubt := present.Doubt(c.l, all[i].UnknownThresholds()[0])
		out = append(out, c.l.Sprintf("In %s: %s", c.listRunsWhere(isInconclusive), doubt))
	}

	if where := c.listRunsWhere(func(r *results.Run) bool { return r.Verdict.SendsOnly }); where != "" {
		out = append(out, c.l.Sprintf("The verdict is for sends only in %s.", where))
	}
	return out
}

// warnInvalidRuns names the variant that has invalid runs, with the reason. If several have, it only counts the
// runs and gives each kind of reason once.
func (c *Comparison) warnInvalidRuns() []string {
	var bad []*variant
	var reasons, kinds []string
	invalid, runs := 0, 0
	for _, v := range c.variants {
		runs += len(v.runs)
		n, why := v.countStatus(results.Invalid)
		if n == 0 {
			continue
		}

		bad, invalid = append(bad, v), invalid+n
		if kind := cmp.Or(why.Problem().Code, why.Text); !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
			reasons = append(reasons, firstSentence(c.l, why))
		}
	}

	switch len(bad) {
	case 0:
		return nil
	case 1:
		return append(
			[]string{c.l.Sprintf("Invalid measurements: %d of %d {run|runs} of %s. They are included, so treat the conclusion with care.",
				invalid, len(bad[0].runs), bad[0].label)}, reasons...)
	}

	return append(
		[]string{c.l.Sprintf(
			"Invalid measurements: %d of %d {run|runs}, listed under “Runs”. They are included, so treat the conclusion with care.",
			invalid, runs)}, reasons...)
}

// warnFewRuns warns if there are too few runs.
func (c *Comparison) warnFewRuns(runs int) []string {
	var out []string
	fewest := len(c.variants[0].runs)
	for _, v := range c.variants {
		fewest = min(fewest, len(v.countedRuns()))
	}

	enough := stats.MinRuns(0)
	c.enoughRuns = fewest >= enough

	switch {
	case runs == len(c.variants):
		out = append(out,
			c.l.Sprintf("There is one run of each variant, so the ratios have no interval and prove little. Make %d "+
				"interleaved runs of each.", enough))
	case fewest < enough:
		out = append(out,
			c.l.Sprintf("A variant has only %s: at least %d are needed to show a difference.", c.l.Plural(int64(fewest), "run"), enough))
	}

	return out
}

// areInterleaved reports whether no variant ended before another began.
func areInterleaved(variants []*variant) bool {
	var firsts, lasts []*timeline.Timeline
	for _, s := range variants {
		firsts = append(firsts, slices.MinFunc(s.runs, byStart))
		lasts = append(lasts, slices.MaxFunc(s.runs, byStart))
	}
	return byStart(slices.MaxFunc(firsts, byStart), slices.MinFunc(lasts, byStart)) <= 0
}

// warnConfounders names the differences between the runs that nobody set out to compare, but that change their speed.
func (c *Comparison) warnConfounders(all []*results.Run) []string {
	l := c.l
	started := slices.DeleteFunc(slices.Clone(all), func(r *results.Run) bool { return r.Profile.IsExternal() })
	out := slices.Concat(
		warnIfDifferent(l, started, l.Sprintf("The filesystems of the nodes' data differ"),
			l.Sprintf("flushing does not cost the same on each"), func(r *results.Run) string { return r.Environment.Filesystem }),
		warnIfDifferent(l, all, l.Sprintf("The frequency governors differ"), l.Sprintf("the CPUs did not run equally fast"),
			func(r *results.Run) string { return r.Environment.Governor }),
	)

	// If each cluster has a driver of its own, the runs cannot tell which of the two has made a difference.
	clusters := present.Distinct(all, func(r *results.Run) string { return r.Profile.Name })
	pairs := present.Distinct(all, func(r *results.Run) string { return r.Profile.Name + " " + r.Driver })
	if len(clusters) == len(pairs) && !driverFollowsSystem(c.variants) {
		out = append(out, warnDifferentDrivers(l, all)...)
	}

	if len(c.allRuns()) > len(c.variants) && !areInterleaved(c.variants) {
		out = append(out,
			l.Sprintf("The runs of the variants were not interleaved, so a change of the machine between them appears as a difference."))
	}
	return out
}

func warnDifferentDrivers(l locale.Language, all []*results.Run) []string {
	return warnIfDifferent(l, all, l.Sprintf("The drivers differ"), l.Sprintf("the ratios also reflect the client libraries"),
		func(r *results.Run) string { return r.Driver })
}

// listDifferences lists incidental differences between the runs.
func listDifferences(l locale.Language, all []*results.Run) []string {
	return slices.Concat(
		warnDifferentDrivers(l, all),
		warnIfDifferent(l, all, l.Sprintf("The versions of rmqbench differ"),
			l.Sprintf("the measuring code is not the same"), versionOf),
		warnIfDifferent(l, all, l.Sprintf("The numbers of generators differ"), l.Sprintf("so do the connections to the cluster"),
			func(r *results.Run) string { return fmt.Sprint(r.GeneratorCount()) }),
		warnIfDifferent(l, all, l.Sprintf("The generators had different numbers of threads (GOMAXPROCS)"),
			l.Sprintf("that alone may have made one slower"), func(r *results.Run) string { return fmt.Sprint(r.Generator.MaxProcs) }),
	)
}

// guaranteeSettings are the settings whose difference changes what an acknowledgement
// means or costs.
var guaranteeSettings = []string{"flushDiskType", "brokerRole", "heap", "defaultTopicQueueNums", "transientStorePoolEnable"}

// warnDifferentSettings names the guaranteeSettings that differ without being a dimension of the comparison.
func (c *Comparison) warnDifferentSettings(all []*results.Run) []string {
	var out []string
	for _, key := range guaranteeSettings {
		unstated := func(r *results.Run) bool { // a broker in Go has no heap
			_, ok := r.Profile.Settings[key]
			return !ok
		}

		compared := slices.ContainsFunc(c.dimensions, func(f dimension) bool { return f.name == key })
		if !compared && !slices.ContainsFunc(all, unstated) {
			out = append(out, warnIfDifferent(c.l, all, c.l.Sprintf("The setting %s differs", key),
				c.l.Sprintf("the brokers did not give the same guarantees"),
				func(r *results.Run) string { return r.Profile.Settings[key] })...)
		}
	}

	return out
}

// warnIgnoredSettings names the settings that brokers did not take. Java brokers silently ignore a value that
// they cannot parse.
func (c *Comparison) warnIgnoredSettings(all []*results.Run) (out []string) {
	for _, r := range all {
		for _, set := range r.Profile.Ignored {
			s := c.l.Sprintf("The brokers ignored a setting: %s is %s instead of %s.", locale.Clean(set.Key),
				locale.Clean(set.Effective), locale.Clean(set.Requested))
			if set.Unknown {
				s = c.l.Sprintf("The brokers do not know the setting %s.", locale.Clean(set.Key))
			}
			if !slices.Contains(out, s) {
				out = append(out, s)
			}
		}
	}

	return out
}

func listMissingPhases(l locale.Language, all []*results.Run) []string {
	missing := map[string][]string{}
	for _, a := range all {
		for _, p := range a.Phases {
			for _, b := range all {
				if id := locale.Clean(b.ID); !hasPhase(b, p.Name) && !slices.Contains(missing[p.Name], id) {
					missing[p.Name] = append(missing[p.Name], id)
				}
			}
		}
	}

	var out []string
	for _, p := range slices.Sorted(maps.Keys(missing)) {
		out = append(out, l.Sprintf("Phase %s is not in every run; without it: %s.", locale.Clean(p), l.List(missing[p])))
	}

	return out
}

// firstSentence returns the first sentence of a reason, or "" if it is empty.
func firstSentence(l locale.Language, reason i18n.Message) string {
	return append(l.Sentences([]i18n.Message{reason}), "")[0]
}

// describeViolations reports lost messages, corrupt messages and failed consistency checks in any run,
// including invalid and incomplete ones. Medians would hide them: one lossy run in five leaves the median at 0,
// and a variant may be faster only because it loses messages.
func (c *Comparison) describeViolations() (out []string) {
	if where := c.sumByVariant(lostOf); where != "" {
		out = append(out, c.l.Sprintf("Acknowledged messages were lost: %s.", where))
	}
	if where := c.sumByVariant(func(l *results.Ledger) int64 { return l.Corrupt }); where != "" {
		out = append(out, c.l.Sprintf("Messages arrived corrupt: %s.", where))
	}
	if where := c.sumByVariant(anomaliesOf); where != "" {
		out = append(out, c.l.Sprintf("Consistency checks failed: %s.", where))
	}

	return out
}

func lostOf(l *results.Ledger) int64 { return l.Lost }

func anomaliesOf(l *results.Ledger) (n int64) {
	for _, check := range results.ConsistencyChecks {
		if found, ok := l.Count(check).Get(); ok {
			n += found
		}
	}
	return n
}

// sumByVariant lists a ledger count for each variant in which it is not 0: "526 in 1 of 4 runs of a".
func (c *Comparison) sumByVariant(count func(*results.Ledger) int64) string {
	var parts []string
	for _, v := range c.variants {
		sum, runs := int64(0), 0
		for _, g := range v.runs {
			if n := count(&g.Run.Ledger); n > 0 {
				sum, runs = sum+n, runs+1
			}
		}

		if runs > 0 {
			parts = append(parts, c.l.Message(i18n.Coded("compare.countInRuns", "%s in %s", locale.Count(sum), c.formatRunCount(v, runs))))
		}
	}

	return c.l.List(parts)
}

// failedThresholdTable says in which runs each threshold failed, or else was not proven by a valid run, with the
// first such value. It returns nil if there is no such threshold.
func (c *Comparison) failedThresholdTable() *doc.Table {
	unproven := func(r *results.Run) []results.Threshold {
		if r.Verdict.Status != results.Valid {
			return nil
		}
		return r.UnknownThresholds()
	}

	table := doc.NewThresholds(c.l)
	isListed := map[string]bool{}
	for _, thresholdsOf := range []func(*results.Run) []results.Threshold{(*results.Run).MissedThresholds, unproven} {
		for _, t := range slices.Concat(present.Map(runsOf(c.allRuns()), thresholdsOf)...) {
			if isListed[t.Expression] {
				continue
			}
			isListed[t.Expression] = true

			isSame := func(other results.Threshold) bool { return other.Expression == t.Expression }
			where := c.listRunsWhere(func(r *results.Run) bool { return slices.ContainsFunc(thresholdsOf(r), isSame) })
			table.AddThreshold(c.l, t, true, c.l.Sprintf("%s (%s)", where, c.l.Message(t.Actual)))
		}
	}

	if len(table.Rows) == 0 {
		return nil
	}
	return table
}

// listRunsWhere lists the runs that satisfy a predicate: "1 of 4 runs of a and 4 of 4 runs of b", or "" if none
// does. With many variants it gives only the total.
func (c *Comparison) listRunsWhere(is func(*results.Run) bool) string {
	var parts []string
	found, all := 0, 0
	for _, v := range c.variants {
		n := v.countRuns(is)
		found, all = found+n, all+len(v.runs)
		if n > 0 {
			parts = append(parts, c.formatRunCount(v, n))
		}
	}

	if len(parts) >= manyVariants {
		return c.l.Sprintf("%d of %d {run|runs}", found, all)
	}
	return c.l.List(parts)
}

func (c *Comparison) formatRunCount(v *variant, n int) string {
	return c.l.Sprintf("%d of %d {run|runs} of %s", n, len(v.runs), v.label)
}
