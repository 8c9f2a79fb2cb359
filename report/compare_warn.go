package report

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// warn collects the reasons why the runs are not comparable, and other caveats.
func (c *Comparison) warn(all []*gathered) {
	c.hard = incomparable(c.l, all)
	for _, note := range c.opt.Notes {
		c.soft = append(c.soft, c.l.stored(note))
	}
	c.soft = slices.Concat(c.soft, c.unsound(), withoutThroughput(c.l, all), c.crowded(), c.few(len(all)), c.settings(all), c.ignored(all))
	var whole []*gathered
	for _, s := range c.sides {
		whole = append(whole, s.counted()...)
	}
	c.aside = slices.Concat(unreadable(c.l, all), differences(c.l, whole), missingPhases(c.l, whole))
}

// withoutThroughput names the runs whose rates are left out, because they are not throughput.
func withoutThroughput(l Language, all []*gathered) []string {
	var ids []string
	for _, g := range all {
		if g.rec.Run.RatesByDueTime {
			ids = append(ids, clean(g.rec.Run.ID))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return []string{l.say("An older rmqbench counted the rates of %s by due time, so they are left out: repeat those runs to compare throughput.", l.list(ids))}
}

// unreadable says what could not be read, and of which runs. Often it is the same of all: only
// their run.json was kept.
func unreadable(l Language, all []*gathered) (out []string) {
	runs := map[string][]string{}
	for _, g := range all {
		for _, p := range g.problems {
			runs[p] = append(runs[p], clean(g.rec.Run.ID))
		}
	}
	for _, p := range sortedKeys(runs) {
		of := l.list(runs[p])
		if len(runs[p]) == len(all) {
			of = l.say("Every run")
		}
		out = append(out, l.say("%s: %s", of, p))
	}
	return out
}

// Comparable returns ErrNotComparable, with the reasons, if the figures of runs cannot be
// compared. The runs may be planned ones with an ID, which were not made yet.
func Comparable(runs []*results.Run) error {
	all := make([]*gathered, len(runs))
	for i, r := range runs {
		all[i] = &gathered{rec: &results.Record{Run: *r}}
	}
	return notComparable(all)
}

// notComparable returns ErrNotComparable with the reasons, nil if there are none.
func notComparable(all []*gathered) error {
	if reasons := incomparable(English, all); len(reasons) > 0 {
		return fmt.Errorf("%w: %s", ErrNotComparable, English.paragraph(reasons...))
	}
	return nil
}

// incomparable says in which respects the figures of the runs are not about the
// same thing.
func incomparable(l Language, all []*gathered) []string {
	started := slices.DeleteFunc(slices.Clone(all), func(g *gathered) bool { return g.rec.Run.Environment.Cores == 0 })
	out := slices.Concat(
		differ(l, all, l.say("The workloads differ"), l.say("the runs did not carry the same load"), func(r *results.Run) string { return r.Workload.Name }),
		differ(l, all, l.say("The seeds differ"), l.say("arrivals, sizes and keys are not the same"), func(r *results.Run) string { return fmt.Sprint(r.Workload.Seed) }),
		differ(l, started, l.say("The machines differ"), l.say("the ratios are those of the machines too"), func(r *results.Run) string { return Machine(r.Environment) }),
	)
	out = append(out, otherLoads(l, all)...)
	for i, g := range all {
		if g.rec.Run.Shard != nil {
			out = append(out, l.say("Run %s is a shard, a part of one load: merge the shards with `rmqbench merge`, and compare the result.", clean(g.rec.Run.ID)))
		}
		if slices.ContainsFunc(all[:i], func(o *gathered) bool { return o.rec.Run.Same(&g.rec.Run) }) {
			out = append(out, l.say("Run %s was given twice.", clean(g.rec.Run.ID)))
		}
	}
	return out
}

// otherLoads warns of workloads with the same name and the same changes by --set that
// differ all the same.
func otherLoads(l Language, all []*gathered) []string {
	for i, g := range all {
		w := &g.rec.Run.Workload
		for _, before := range all[:i] {
			o := &before.rec.Run
			if what, a, b := o.Workload.Apart(w); what != "" && o.Workload.Name == w.Name && slices.Equal(o.OwnSet(), g.rec.Run.OwnSet()) {
				return []string{l.say("%s (%s): %s.", l.say("The workloads differ"), clean(a)+" / "+clean(b), l.say("the runs did not carry the same load"))}
			}
		}
	}
	return nil
}

// short returns the first characters of a checksum.
func short(sum string) string { return sum[:min(len(sum), 12)] }

// Machine describes a machine. Runs are comparable only if their descriptions are equal.
func Machine(e results.Environment) string {
	return fmt.Sprintf("%s, %s, %s, %s", e.CPU, results.CoresOf(e.Cores, e.CPULimit), Bytes(e.MemoryBytes), e.Kernel)
}

// differ returns a sentence when of is not the same for all runs.
func differ(l Language, all []*gathered, what, means string, of func(*results.Run) string) []string {
	var values []string
	for _, g := range all {
		if v := known(l, of(&g.rec.Run)); !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	if len(values) < 2 {
		return nil
	}
	return []string{l.say("%s (%s): %s.", what, strings.Join(values, " / "), means)}
}

// unsound names the runs that are not valid, and what that means for the answer. They
// are never left out.
func (c *Comparison) unsound() []string {
	out := c.invalid()
	for _, s := range c.sides {
		n, why := s.with(results.Incomplete)
		switch {
		case n == len(s.runs):
			out = append(out, c.l.say("No run of %s reached its end: the figures are of what was measured until then.", s.label), c.l.stored(why))
		case n > 0:
			out = append(out, c.l.say("Broken off, and left out of the figures: %d of %d runs of %s.", n, len(s.runs), s.label), c.l.stored(why))
		}
	}
	return slices.DeleteFunc(out, func(s string) bool { return s == "" }) // no reason was given
}

// invalid names the side whose runs are not valid, with the reason. If several sides
// have such runs, it only counts them and gives each kind of reason once, so that the
// text stays short.
func (c *Comparison) invalid() []string {
	var bad []*side
	var reasons, kinds []string
	invalid, runs := 0, 0
	for _, s := range c.sides {
		runs += len(s.runs)
		n, why := s.with(results.Invalid)
		if n == 0 {
			continue
		}
		bad, invalid = append(bad, s), invalid+n
		if kind, _, _ := strings.Cut(why, ":"); !slices.Contains(kinds, kind) {
			kinds, reasons = append(kinds, kind), append(reasons, c.l.stored(why))
		}
	}
	switch len(bad) {
	case 0:
		return nil
	case 1:
		return append([]string{c.l.say("Not valid as a measurement: %d of %d runs of %s. What they measured counts all the same, so take the answer with care.",
			invalid, len(bad[0].runs), bad[0].label)}, reasons...)
	}
	return append([]string{c.l.say("Not valid as a measurement: %d of %d runs, which “Runs” names. What they measured counts all the same, so take the answer with care.",
		invalid, runs)}, reasons...)
}

// with counts the runs of a status, and returns the first reason.
func (s *side) with(status results.Status) (n int, why string) {
	for _, g := range s.runs {
		if v := g.rec.Run.Verdict; v.Status == status {
			n++
			if all := sentences(English, v.Reasons); why == "" && len(all) > 0 {
				why = all[0]
			}
		}
	}
	return n, why
}

// crowdedShare is the share of all processors from which on a run had to wait for one.
const crowdedShare = 0.95

// crowded names the sides whose runs had no processor time left: what was slow may have been
// the machine, and a side that needs less of it gains by that alone.
func (c *Comparison) crowded() []string {
	where := c.where(func(r *results.Run) bool { return r.Generator.MachineCPU >= crowdedShare })
	if where == "" {
		return nil
	}
	return []string{c.l.say("All processors were busy in %s: the figures include waiting for one.", where)}
}

// few warns if there are too few runs, or if the sides did not take turns.
func (c *Comparison) few(runs int) []string {
	var out []string
	fewest := len(c.sides[0].runs)
	for _, s := range c.sides {
		fewest = min(fewest, len(s.counted()))
	}
	enough := stats.Enough(0)
	c.enough = fewest >= enough
	switch {
	case runs == len(c.sides):
		out = append(out, c.l.say("There is one run of each: a ratio without an interval, which proves little. Make %d of each, in turn.", enough))
	case fewest < enough:
		out = append(out, c.l.say("A side has only %s: a difference can be shown from %d on.", c.l.plural(int64(fewest), "run"), enough))
	}
	if runs > len(c.sides) && !interleaved(c.sides) {
		out = append(out, c.l.say("The runs of each side followed each other instead of taking turns: a machine that changed meanwhile shows as a difference."))
	}
	return out
}

// interleaved reports whether no side ended before another began.
func interleaved(sides []*side) bool {
	type span struct{ first, last int64 }
	spans := make([]span, len(sides))
	for i, s := range sides {
		for j, r := range s.runs {
			t := r.rec.Run.Started.UnixNano()
			if j == 0 || t < spans[i].first {
				spans[i].first = t
			}
			if j == 0 || t > spans[i].last {
				spans[i].last = t
			}
		}
	}
	for i, a := range spans {
		for j, b := range spans {
			if i != j && a.last < b.first {
				return false
			}
		}
	}
	return true
}

// differences names what differs between the runs beside what is compared.
func differences(l Language, all []*gathered) []string {
	return slices.Concat(
		differ(l, all, l.say("The drivers differ"), l.say("the ratios are those of the client libraries too"), func(r *results.Run) string { return r.Driver }),
		differ(l, all, l.say("The warm-ups differ"), l.say("`rmqbench compare` makes them alike"), func(r *results.Run) string {
			if r.Workload.LongWarmUp {
				return l.say("longer, for nodes in Java")
			}
			return l.say("as in the workload")
		}),
		differ(l, all, l.say("The filesystems of the nodes' data differ"), l.say("flushing does not cost the same on each"), func(r *results.Run) string { return r.Environment.Filesystem }),
		differ(l, all, l.say("The frequency governors differ"), l.say("the processors did not run equally fast"), func(r *results.Run) string { return r.Environment.Governor }),
		differ(l, all, l.say("The versions of rmqbench differ"), l.say("the measuring code is not the same"), func(r *results.Run) string {
			return strings.TrimSpace(r.Tool.Version + " " + r.Tool.Commit)
		}),
		differ(l, all, l.say("The generators had different numbers of threads (GOMAXPROCS)"), l.say("one may have been slower by itself"), func(r *results.Run) string {
			return fmt.Sprint(r.Generator.MaxProcs)
		}),
	)
}

// matter are the settings whose difference changes what an acknowledgement
// means or costs.
var matter = []string{"flushDiskType", "brokerRole", "heap", "defaultTopicQueueNums", "transientStorePoolEnable"}

// settings names those that differ without having been asked for.
func (c *Comparison) settings(all []*gathered) []string {
	var out []string
	for _, key := range matter {
		unstated := func(g *gathered) bool { // a broker in Go has no heap
			_, ok := g.rec.Run.Profile.Settings[key]
			return !ok
		}
		compared := slices.ContainsFunc(c.facets, func(f facet) bool { return f.name == key })
		if !compared && !slices.ContainsFunc(all, unstated) {
			out = append(out, differ(c.l, all, c.l.say("The setting %s differs", key), c.l.say("the brokers did not give the same guarantees"), func(r *results.Run) string {
				return r.Profile.Settings[key]
			})...)
		}
	}
	return out
}

// notTaken finds what runs of earlier versions noted beside a setting that was not in force.
// Such a run no longer starts.
var notTaken = regexp.MustCompile(` \((asked for: .*|not known to the broker)\)$`)

// ignored names the settings that brokers did not take. Java's say nothing of a value that they
// cannot read, and go on with their own.
func (c *Comparison) ignored(all []*gathered) (out []string) {
	for _, g := range all {
		settings := g.rec.Run.Profile.Settings
		for _, key := range sortedKeys(settings) {
			s := c.l.say("The brokers did not take a setting: %s is %s.", clean(key), clean(settings[key]))
			if notTaken.MatchString(settings[key]) && !slices.Contains(out, s) {
				out = append(out, s)
			}
		}
	}
	return out
}

func missingPhases(l Language, all []*gathered) []string {
	missing := map[string][]string{}
	for _, a := range all {
		for _, p := range a.rec.Run.Phases {
			for _, b := range all {
				if id := clean(b.rec.Run.ID); !b.has(p.Name) && !slices.Contains(missing[p.Name], id) {
					missing[p.Name] = append(missing[p.Name], id)
				}
			}
		}
	}
	var out []string
	for _, p := range sortedKeys(missing) {
		out = append(out, l.say("Phase %s is not in every run; without it: %s.", clean(p), l.list(missing[p])))
	}
	return out
}
