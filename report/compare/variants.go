package compare

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// dimension is a property in which variants may differ.
type dimension struct {
	name    string // "Target", "flushDiskType"
	head    string // column heading
	setting bool   // true for a key of --set
	of      func(*results.Run) string
}

// unset stands for a setting that a variant does not change.
const unset = "default"

// differingDimensions returns the dimensions in which the variants differ: target, driver, protocol, version, and
// then the settings in the order given.
func differingDimensions(l locale.Language, variants []*variant) []dimension {
	all := []dimension{
		{"Target", l.Sprintf("Cluster"), false, func(r *results.Run) string { return r.Profile.Name }},
	}
	if !driverFollowsSystem(variants) {
		all = append(all, dimension{"Driver", l.Sprintf("Driver"), false, func(r *results.Run) string { return r.Driver }})
	}

	protocol := dimension{"Protocol", l.Sprintf("Protocol"), false, func(r *results.Run) string { return r.Protocol }}
	if protocol.differsWhereItApplies(variants) {
		all = append(all, protocol)
	}
	all = append(all, dimension{"Version", l.Sprintf("Version"), false, versionOf})

	for _, set := range distinctKeys(variants) {
		name := set.ShortPath()
		f := dimension{name, name, true, func(r *results.Run) string { return settingOf(r, set) }}
		if f.differsWhereItApplies(variants) {
			all = append(all, f)
		}
	}

	return slices.DeleteFunc(all, func(f dimension) bool { return len(f.distinctValues(variants)) < 2 })
}

// differsWhereItApplies reports whether the variants to which the dimension applies have different values.
func (f dimension) differsWhereItApplies(variants []*variant) bool {
	applicable := slices.DeleteFunc(slices.Clone(variants), func(v *variant) bool { return !appliesTo(f.name, v) })
	return len(f.distinctValues(applicable)) > 1
}

// distinctKeys returns one setting for each key that any variant sets. It leaves out thresholds, which do not change the
// load, and the protocol, which is a dimension whether it was set or not.
func distinctKeys(variants []*variant) (all setting.List) {
	for _, s := range variants {
		for _, set := range s.runs[0].Run.Workload.Set {
			_, isListed := all.Find(set.Scope, set.Key())
			isLeftOut := set.Is(setting.Workload, "thresholds") || set.Is(setting.Profile, "protocol")
			if !isListed && !isLeftOut {
				all = append(all, set)
			}
		}
	}
	return all
}

// appliesTo reports whether the dimension of this name can apply to a variant: java.* only does if it has Java nodes,
// and the protocol if it runs RocketMQ.
func appliesTo(name string, v *variant) bool {
	r := &v.runs[0].Run
	_, isSet := r.Workload.Set.Find(setting.Profile, name)
	switch {
	case name == "Protocol":
		return r.Protocol != ""
	case isSet || !strings.HasPrefix(name, "java."):
		return true
	case name == "java.version" && r.Profile.System != "": // beside RocketMQ, it is RocketMQ's
		return false
	}
	return r.Profile.Kind == "java" || r.Profile.Settings["java.rocketmq"] != ""
}

func versionOf(r *results.Run) string { return strings.TrimSpace(r.Tool.Version + " " + r.Tool.Commit) }

// changedSettings returns the effective settings in which the variants differ, or none if those of any variant
// are unknown.
func changedSettings(variants []*variant) (all []dimension) {
	inForce := map[string]string{}
	for _, s := range variants {
		own := s.runs[0].Run.EffectiveSettings()
		maps.Copy(inForce, own)
		if len(own) == 0 {
			return nil
		}
	}

	for _, key := range slices.Sorted(maps.Keys(inForce)) {
		f := dimension{key, key, true, func(r *results.Run) string { return cmp.Or(r.EffectiveSettings()[key], unset) }}
		if len(f.distinctValues(variants)) > 1 {
			all = append(all, f)
		}
	}

	return all
}

// settingOf returns the value that a run has for the key of a setting.
func settingOf(r *results.Run, set setting.Setting) string {
	if own, ok := r.Workload.Set.Find(set.Scope, set.Key()); ok {
		return own.Value
	}
	return unset
}

// distinctValues returns the distinct values of the dimension, in the order of the variants.
func (f dimension) distinctValues(variants []*variant) []string {
	return present.Distinct(variants, f.valueOf)
}

func (f dimension) valueOf(v *variant) string { return locale.Clean(f.of(&v.runs[0].Run)) }

func formatValue(l locale.Language, value string) string {
	if value == unset {
		return l.Sprintf("default")
	}
	return value
}

// nameVariants gives each variant the first label that is unique: its dimensions, its series, its start time,
// or its run ID.
func (c *Comparison) nameVariants() {
	series := present.Distinct(c.variants, func(v *variant) string { return seriesDir(v.runs[0]) })
	names := []func(*variant) string{c.shortName, c.nameByDimensions}
	if len(series) == len(c.variants) && len(c.variants[0].runs) > 1 {
		names = append(names, func(v *variant) string { return profileNameOf(v) + " " + filepath.Base(seriesDir(v.runs[0])) })
	}

	for _, layout := range []string{time.TimeOnly, time.DateTime} {
		names = append(names, func(v *variant) string { return profileNameOf(v) + " " + v.runs[0].Run.Started.UTC().Format(layout) })
	}

	names = append(names, func(v *variant) string { return v.runs[0].Run.ID })
	for _, name := range names {
		for _, v := range c.variants {
			v.label = locale.Clean(name(v))
		}
		if len(present.Distinct(c.variants, labelOf)) == len(c.variants) {
			return
		}
	}

	for i, v := range c.variants {
		v.label = fmt.Sprintf("%s (%d)", v.label, i+1)
	}
}

func labelOf(v *variant) string { return v.label }

func profileNameOf(v *variant) string { return v.runs[0].Run.Profile.Name }

// seriesDir returns the parent of a run's directory or archive.
func seriesDir(g *timeline.Timeline) string { return filepath.Dir(filepath.Clean(g.Source())) }

// isSelfExplanatory reports whether a value is clear without its key: SYNC_FLUSH and 1KiB
// are, 8 and true are not.
func isSelfExplanatory(value string) bool {
	_, number := strconv.ParseFloat(value, 64)
	_, truth := strconv.ParseBool(value)
	return number != nil && truth != nil && value != unset && len(value) < 24
}

// nameByDimensions returns the values by which a variant differs from others. The target comes
// first, unless the variants differ in settings only.
func (c *Comparison) nameByDimensions(s *variant) string {
	var parts []string
	if len(c.dimensions) == 0 || slices.ContainsFunc(c.dimensions, func(f dimension) bool { return !f.setting }) {
		parts = append(parts, profileNameOf(s))
	}

	for _, f := range c.dimensions {
		switch v := f.valueOf(s); {
		case f.name == "Target" || !appliesTo(f.name, s):
		case f.setting && !isSelfExplanatory(v):
			parts = append(parts, f.name[strings.LastIndexByte(f.name, '.')+1:]+"="+formatValue(c.l, v))
		default:
			parts = append(parts, v)
		}
	}

	return strings.Join(parts, " ")
}

// maxLabelWidth is the width in columns beyond which a label crowds out the sentences and tables that repeat it.
const maxLabelWidth = 48

// shortName is nameByDimensions, cut after a word if it is long.
func (c *Comparison) shortName(v *variant) string {
	name := c.nameByDimensions(v)
	if at := strings.LastIndexByte(tty.Truncate(name, maxLabelWidth), ' '); tty.Width(name) > maxLabelWidth && at > 0 {
		return name[:at] + " …"
	}
	return name
}

// variant is a set of runs that were made in the same way.
type variant struct {
	label  string
	runs   []*timeline.Timeline
	values map[string][]float64 // by metric, one for each run that has it; +Inf if it is unbounded
}

// runKey identifies the variant of a run.
func runKey(r *results.Run, version string) string {
	sets := r.Workload.Set.SortedStrings()
	return strings.Join(append(sets, r.Profile.Name, r.DriverLabel(), version, r.Workload.SHA256), "\x00")
}

// versionKeys returns a function that identifies the rmqbench version of a run. The numbered runs of one series
// share a key even if rmqbench was rebuilt between them.
func versionKeys() func(*timeline.Timeline) string {
	bySeries := map[string]string{}
	return func(g *timeline.Timeline) string {
		own := versionOf(&g.Run)
		if _, err := strconv.Atoi(filepath.Base(g.Dir)); err != nil {
			return own
		}
		if _, known := bySeries[seriesDir(g)]; !known {
			bySeries[seriesDir(g)] = own
		}
		return bySeries[seriesDir(g)]
	}
}

// groupRuns groups runs into variants, in the order given. If all runs have the same runKey, they are grouped
// by series; failing that, by their effective settings, which someone may have changed in the cluster between
// runs; failing that, each run is a variant.
func (c *Comparison) groupRuns(all []*timeline.Timeline) {
	by := func(key func(*timeline.Timeline) string) []*variant {
		return present.Map(present.Group(all, key), func(runs []*timeline.Timeline) *variant { return &variant{runs: runs} })
	}

	version := versionKeys()
	c.variants = by(func(g *timeline.Timeline) string { return runKey(&g.Run, version(g)) })
	alike := len(c.variants) == 1
	if alike {
		c.variants = by(seriesDir)
	}

	if alike && (len(c.variants) == 1 || len(c.variants) == len(all)) {
		c.variants = by(func(g *timeline.Timeline) string { return fmt.Sprint(g.Run.EffectiveSettings()) })
		c.dimensions = changedSettings(c.variants)
		if len(c.dimensions) == 0 {
			c.variants = by(func(g *timeline.Timeline) string { return fmt.Sprintf("%p", g) })
		}
	}

	if len(c.dimensions) == 0 {
		c.dimensions = differingDimensions(c.l, c.variants)
	}

	c.nameVariants()
}

// splitRuns divides equal runs into two variants in the order A B B A, as an interleaved comparison would.
func (c *Comparison) splitRuns(all []*timeline.Timeline) error {
	version := versionKeys()
	for _, g := range all[1:] {
		if runKey(&g.Run, version(g)) != runKey(&all[0].Run, version(all[0])) {
			return i18n.Errorf("%w: an A/A comparison needs runs of one cluster with the same settings, and %s and %s differ",
				ErrNotComparable, locale.Clean(all[0].Run.ID), locale.Clean(g.Run.ID))
		}
	}

	name := locale.Clean(all[0].Run.Profile.Name)
	c.variants = []*variant{{label: name + " (A)"}, {label: name + " (A again)"}}
	for i, g := range slices.SortedStableFunc(slices.Values(all), byStart) {
		s := c.variants[(i+1)/2%2]
		s.runs = append(s.runs, g)
	}

	return nil
}

// countedRuns returns the runs that contribute values. An incomplete run has truncated phases, so it counts
// only if there is no complete run.
func (v *variant) countedRuns() []*timeline.Timeline {
	whole := slices.DeleteFunc(slices.Clone(v.runs), func(g *timeline.Timeline) bool {
		return g.Run.Verdict.Status == results.Incomplete
	})
	if len(whole) == 0 {
		return v.runs
	}
	return whole
}

// lacksMetric reports whether any counted run has no value for the metric.
func (v *variant) lacksMetric(m results.Metric) bool {
	return len(v.values[m.Name]) < len(v.countedRuns())
}

// observedFaults returns the observed faults of a kind in the counted runs.
func (v *variant) observedFaults(kind string) (all []*results.Fault) {
	for _, rec := range v.countedRuns() {
		all = append(all, observedFaults(rec, kind)...)
	}
	return all
}

// gapValues returns one value in microseconds for each run that observed the gap: the median over its faults of the
// kind, +Inf if the gap had not ended. A part that is absent from an observed gap counts as 0.
func (v *variant) gapValues(kind, gap string) []float64 {
	var all []float64
	for _, rec := range v.countedRuns() {
		var own []float64
		for _, f := range observedFaults(rec, kind) {
			_, whole := f.Length(results.GapClient)
			if us, ok := f.Length(gap); ok || (whole && f.Probed() && slices.Contains(results.GapParts, gap)) {
				own = append(own, us)
			}
		}

		if len(own) > 0 {
			all = append(all, stats.Median(own))
		}
	}

	return all
}

// countRuns returns the number of runs that satisfy a predicate.
func (v *variant) countRuns(is func(*results.Run) bool) (n int) {
	for _, g := range v.runs {
		if is(&g.Run) {
			n++
		}
	}
	return n
}

// countStatus counts the runs of a status, and returns the first reason.
func (v *variant) countStatus(status results.Status) (n int, why i18n.Message) {
	for _, g := range v.runs {
		if verdict := g.Run.Verdict; verdict.Status == status {
			n++
			if all := verdict.Reasons; why.IsZero() && len(all) > 0 {
				why = all[0]
			}
		}
	}

	return n, why
}

// allRuns returns the runs of all variants in chronological order.
func (c *Comparison) allRuns() (all []*timeline.Timeline) {
	for _, v := range c.variants {
		all = append(all, v.runs...)
	}
	slices.SortStableFunc(all, byStart)
	return all
}

func byStart(a, b *timeline.Timeline) int { return a.Run.Started.Compare(b.Run.Started) }
