package compare

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/report"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// dimension is something in which the sides of a comparison may differ.
type dimension struct {
	name    string // "Target", "flushDiskType"
	head    string // of its column: the name in a language, unless it is that of a setting
	setting bool   // of --set
	of      func(*results.Run) string
}

// unset stands for a setting that a side does not change.
const unset = "as it is"

// differingDimensions returns the facets in which the sides differ: target, driver,
// version, then settings in the order in which they were given.
func differingDimensions(l locale.Language, sides []*variant) []dimension {
	all := []dimension{
		{"Target", l.Sprintf("Target"), false, func(r *results.Run) string { return r.Profile.Name }},
		{"Driver", l.Sprintf("Driver"), false, func(r *results.Run) string { return r.Driver }},
		{"Version", l.Sprintf("Version"), false, func(r *results.Run) string { return strings.TrimSpace(r.Tool.Version + " " + r.Tool.Commit) }},
	}
	var keys []string
	for _, s := range sides {
		for _, set := range s.runs[0].Record.Run.Workload.Set {
			if key, _, _ := strings.Cut(set, "="); key != "thresholds" && !slices.Contains(keys, key) { // which change no load
				keys = append(keys, key)
			}
		}
	}
	for _, key := range keys {
		name := strings.TrimPrefix(key, "broker.")
		all = append(all, dimension{name, name, true, func(r *results.Run) string { return settingOf(r, key) }})
	}
	return slices.DeleteFunc(all, func(f dimension) bool { return len(f.values(sides)) < 2 })
}

// changedSettings returns the settings in force in which the sides differ. It returns none if those of a
// side are not known.
func changedSettings(sides []*variant) (all []dimension) {
	inForce := map[string]string{}
	for _, s := range sides {
		own := s.runs[0].Record.Run.InForce()
		if maps.Copy(inForce, own); len(own) == 0 {
			return nil
		}
	}
	for _, key := range report.SortedKeys(inForce) {
		f := dimension{key, key, true, func(r *results.Run) string { return cmp.Or(r.InForce()[key], unset) }}
		if len(f.values(sides)) > 1 {
			all = append(all, f)
		}
	}
	return all
}

// settingOf returns what a run was given for a key of --set; the last counts.
func settingOf(r *results.Run, key string) string {
	for _, set := range slices.Backward(r.Workload.Set) {
		if k, value, _ := strings.Cut(set, "="); k == key {
			return value
		}
	}
	return unset
}

// values returns what there is of a facet, in the order of the sides.
func (f dimension) values(sides []*variant) []string {
	var all []string
	for _, s := range sides {
		if v := f.value(s); !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	return all
}

func (f dimension) value(s *variant) string { return locale.Clean(f.of(&s.runs[0].Record.Run)) }

// formatValue is a value as people read it.
func formatValue(l locale.Language, value string) string {
	if value == unset {
		return l.Sprintf("as it is")
	}
	return value
}

// nameVariants gives each side the shortest unique name: what it differs in, or else its start,
// its series, or the name of the run.
func (c *Comparison) nameVariants() {
	series := map[string]bool{}
	for _, s := range c.variants {
		series[seriesDir(s.runs[0])] = true
	}
	names := []func(*variant) string{c.nameByDimensions}
	if len(series) == len(c.variants) && len(c.variants[0].runs) > 1 {
		names = append(names, func(s *variant) string { return target(s) + " " + filepath.Base(seriesDir(s.runs[0])) })
	}
	names = append(names,
		func(s *variant) string {
			return target(s) + " " + s.runs[0].Record.Run.Started.UTC().Format("15:04:05")
		},
		func(s *variant) string {
			return target(s) + " " + s.runs[0].Record.Run.Started.UTC().Format("2006-01-02 15:04:05")
		},
		func(s *variant) string { return s.runs[0].Record.Run.ID },
	)
	for _, name := range names {
		seen := map[string]bool{}
		for _, s := range c.variants {
			s.label = locale.Clean(name(s))
			seen[s.label] = true
		}
		if len(seen) == len(c.variants) {
			return
		}
	}
	for i, s := range c.variants {
		s.label = fmt.Sprintf("%s (%d)", s.label, i+1)
	}
}

func target(s *variant) string { return s.runs[0].Record.Run.Profile.Name }

// seriesDir returns the folder that a run's folder or archive lies in.
func seriesDir(g *timeline.Timeline) string { return filepath.Dir(filepath.Clean(g.Record.Source())) }

// isSelfExplanatory reports whether a value is clear without its key: SYNC_FLUSH and 1KiB
// are, 8 and true are not.
func isSelfExplanatory(value string) bool {
	_, number := strconv.ParseFloat(value, 64)
	_, truth := strconv.ParseBool(value)
	return number != nil && truth != nil && value != unset && len(value) < 24
}

// nameByDimensions returns the values by which a side differs from others. The target comes
// first, unless the sides differ in settings only.
func (c *Comparison) nameByDimensions(s *variant) string {
	var parts []string
	onlySettings := len(c.dimensions) > 0
	for _, f := range c.dimensions {
		onlySettings = onlySettings && f.setting
	}
	if !onlySettings {
		parts = append(parts, target(s))
	}
	for _, f := range c.dimensions {
		switch v := f.value(s); {
		case f.name == "Target":
		case f.setting && !isSelfExplanatory(v):
			parts = append(parts, f.name[strings.LastIndexByte(f.name, '.')+1:]+"="+formatValue(c.l, v))
		default:
			parts = append(parts, v)
		}
	}
	return strings.Join(parts, " ")
}

// variant is one side of a comparison.
type variant struct {
	label  string
	runs   []*timeline.Timeline
	values map[string][]float64 // by metric, one a run that has it; +Inf: no answer
}

// runKey is what the runs of a side have in common.
func runKey(r *results.Run, version string) string {
	sets := slices.Sorted(slices.Values(r.Workload.Set))
	return strings.Join(append(sets, r.Profile.Name, r.Driver, version, r.Workload.SHA256), "\x00")
}

// versionKeys returns a text that differs between versions. The runs of a series, which
// have numbers as names, are one side even if rmqbench was rebuilt in between.
func versionKeys() func(*timeline.Timeline) string {
	ofSeries := map[string]string{}
	return func(g *timeline.Timeline) string {
		own := g.Record.Run.Tool.Version + " " + g.Record.Run.Tool.Commit
		if _, err := strconv.Atoi(filepath.Base(g.Record.Dir)); err != nil {
			return own
		}
		if _, known := ofSeries[seriesDir(g)]; !known {
			ofSeries[seriesDir(g)] = own
		}
		return ofSeries[seriesDir(g)]
	}
}

// groupRuns sorts runs into sides, in the order in which they are given. If all runs are
// alike, each series is a side. Without series it is what they have in force, such as
// settings that somebody changed in a cluster between them, or else each run.
func (c *Comparison) groupRuns(all []*timeline.Timeline) {
	by := func(key func(*timeline.Timeline) string) (sides []*variant) {
		known := map[string]*variant{}
		for _, g := range all {
			k := key(g)
			if known[k] == nil {
				known[k] = &variant{}
				sides = append(sides, known[k])
			}
			known[k].runs = append(known[k].runs, g)
		}
		return sides
	}
	version := versionKeys()
	c.variants = by(func(g *timeline.Timeline) string { return runKey(&g.Record.Run, version(g)) })
	alike := len(c.variants) == 1
	if alike {
		c.variants = by(seriesDir)
	}
	if alike && (len(c.variants) == 1 || len(c.variants) == len(all)) {
		c.variants = by(func(g *timeline.Timeline) string { return fmt.Sprint(g.Record.Run.InForce()) })
		if c.dimensions = changedSettings(c.variants); len(c.dimensions) == 0 {
			c.variants = by(func(g *timeline.Timeline) string { return fmt.Sprintf("%p", g) })
		}
	}
	if len(c.dimensions) == 0 {
		c.dimensions = differingDimensions(c.l, c.variants)
	}
	c.nameVariants()
}

// splitRuns makes two sides of runs that are alike, in the order A B B A … in which
// the sides of any comparison take turns.
func (c *Comparison) splitRuns(all []*timeline.Timeline) error {
	version := versionKeys()
	for _, g := range all[1:] {
		if runKey(&g.Record.Run, version(g)) != runKey(&all[0].Record.Run, version(all[0])) {
			return fmt.Errorf("%w: A against A wants runs of one target with the same settings, and %s and %s differ",
				ErrNotComparable, locale.Clean(all[0].Record.Run.ID), locale.Clean(g.Record.Run.ID))
		}
	}
	inOrder := slices.Clone(all)
	slices.SortStableFunc(inOrder, func(a, b *timeline.Timeline) int { return a.Record.Run.Started.Compare(b.Record.Run.Started) })
	name := locale.Clean(all[0].Record.Run.Profile.Name)
	c.variants = []*variant{{label: name + " (A)"}, {label: name + " (A again)"}}
	for i, g := range inOrder {
		s := c.variants[(i+1)/2%2]
		s.runs = append(s.runs, g)
	}
	return nil
}

// countedRuns returns the runs whose figures count. An incomplete run has phases that were
// cut short, so it counts only if there are no complete ones.
func (s *variant) countedRuns() []*timeline.Timeline {
	whole := slices.DeleteFunc(slices.Clone(s.runs), func(g *timeline.Timeline) bool { return g.Record.Run.Verdict.Status == results.Incomplete })
	if len(whole) == 0 {
		return s.runs
	}
	return whole
}

// lacks reports whether a run of the side has not got the figure.
func (s *variant) lacks(m results.Metric) bool { return len(s.values[m.Name]) < len(s.countedRuns()) }

// faults returns those of a kind in the runs of the side that count.
func (s *variant) faults(kind string) (all []*results.Fault) {
	for _, r := range s.countedRuns() {
		all = append(all, observedFaults(r, kind)...)
	}
	return all
}

// gaps returns the microseconds of a gap, one value for each run with faults of the
// kind: their median, +Inf if it had not ended. A part of a known gap that a fault did not
// have took no time. A run in which the gap was not observed has no value.
func (s *variant) gaps(kind, gap string) []float64 {
	var all []float64
	for _, r := range s.countedRuns() {
		var own []float64
		for _, f := range observedFaults(r, kind) {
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

// count returns of how many runs something is true.
func (s *variant) count(is func(*results.Run) bool) (n int) {
	for _, g := range s.runs {
		if is(&g.Record.Run) {
			n++
		}
	}
	return n
}

// countStatus counts the runs of a status, and returns the first reason.
func (s *variant) countStatus(status results.Status) (n int, why string) {
	for _, g := range s.runs {
		if v := g.Record.Run.Verdict; v.Status == status {
			n++
			if all := present.Sentences(locale.English, v.Reasons); why == "" && len(all) > 0 {
				why = all[0]
			}
		}
	}
	return n, why
}
