package present

import (
	"cmp"
	"slices"
	"strings"

	"rmqbench/internal/setting"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Conditions returns the conditions of a test that consists of one or more runs: the cluster, the client, the overrides,
// the command, and the reasons for which the test was unfair. Where the runs differ, it has all their values.
func Conditions(l locale.Language, runs ...*results.Run) doc.Conditions {
	valuesOf := func(describe func(locale.Language, *results.Run) string) string {
		values := Distinct(runs, func(run *results.Run) string { return describe(l, run) })
		return strings.Join(abridge(l, slices.DeleteFunc(values, isEmpty)), " / ")
	}

	countRuns := func(has func(*results.Run) bool) string {
		affected := slices.DeleteFunc(slices.Clone(runs), func(run *results.Run) bool { return !has(run) })
		return l.Sprintf("%d of %d {run|runs}", len(affected), len(runs))
	}

	return doc.Conditions{
		Warnings: Warnings(l, runs, countRuns),
		Facts: doc.KnownFacts([]doc.Fact{
			{l.Sprintf("Cluster"), valuesOf(describeCluster)},
			{l.Sprintf("Machine"), valuesOf(describeMachine)},
			{l.Sprintf("Client"), valuesOf(describeClient)},
			{l.Sprintf("Durability"), valuesOf(describeDurability)},
			{l.Sprintf("Overrides"), cmp.Or(describeOverrides(l, runs), l.Sprintf("none"))},
		}),
		Commands: Distinct(runs, typedCommand),
	}
}

// RunsOf returns the runs of records.
func RunsOf(recs []*results.Record) []*results.Run {
	return Map(recs, func(rec *results.Record) *results.Run { return &rec.Run })
}

func isEmpty(text string) bool { return text == "" }

// describeMachine says where the load came from. That machine is the cluster's only if the run has started the cluster.
func describeMachine(l locale.Language, run *results.Run) string {
	e := &run.Environment
	if e.Cores == 0 { // the run ended before it had looked
		return ""
	}

	cores := l.Sprintf("%s {core|cores}", locale.Count(int64(e.Cores)))
	if e.CPULimit > 0 && e.CPULimit < float64(e.Cores) {
		cores = l.Sprintf("%s of %d {core|cores}", locale.Decimal(e.CPULimit), e.Cores)
	}

	switch {
	case run.Workload.ObservesOnly: // this machine has made no load
		return ""
	case len(run.Generators) > 1:
		return l.Sprintf("the load came from %d {generator|generators}, directed from a machine with %s", len(run.Generators), cores)
	case run.Profile.IsExternal():
		return l.Sprintf("the load came from a machine with %s", cores)
	}
	return l.Sprintf("the cluster and the load generator shared one machine with %s", cores)
}

func describeClient(l locale.Language, run *results.Run) string {
	if run.Workload.ObservesOnly {
		return ""
	}

	driver := locale.Clean(run.DriverLabel())
	if run.Profile.ClientOnly {
		driver = l.Sprintf("%s, client-only", driver)
	}

	switch run.Driver {
	case "wire":
		return l.Sprintf("rmqbench's own client, driver %s", driver)
	case "client-java", "client-go":
		return l.Sprintf("%s, driver %s", ClientName(l, run), driver)
	}
	return ClientName(l, run)
}

// describeDurability says what an acknowledgement meant.
func describeDurability(l locale.Language, run *results.Run) string {
	d := run.Profile.Durability
	if d == nil {
		return ""
	}

	meaning := map[string]string{
		"memory":     l.Sprintf("a message is acknowledged when one broker has it in memory"),
		"fsync":      l.Sprintf("a message is acknowledged when one broker has it on disk"),
		"replicated": l.Sprintf("a message is acknowledged when at least two brokers have it"),
	}[d.Level]
	return cmp.Or(meaning, DurabilityLevel(l, d))
}

// describeOverrides lists the settings that changed what was measured, each with its values in all runs.
func describeOverrides(l locale.Language, runs []*results.Run) string {
	var all setting.List
	for _, run := range runs {
		all = append(all, run.Workload.Set.Filter(func(s setting.Setting) bool { return !s.IsLocation })...)
	}

	overrides := Map(Group(all, setting.Setting.ShortPath), func(alike []setting.Setting) string {
		first := alike[0]
		values := Distinct(runs, func(run *results.Run) string {
			if own, ok := run.Workload.Set.Find(first.Scope, first.Key()); ok {
				return own.Value
			}
			return l.Sprintf("default")
		})
		return "`" + first.ShortPath() + "=" + strings.Join(values, " / ") + "`"
	})

	return strings.Join(overrides, ", ")
}

// typedCommand returns the command that made a run or, if the run has not recorded one, a command that repeats the run.
func typedCommand(run *results.Run) string {
	if len(run.Command) == 0 {
		return RepeatCommand(run)
	}
	return Command(run.Command)
}

// RepeatCommand returns the command line that repeats one run.
func RepeatCommand(run *results.Run) string {
	args := []string{"rmqbench", "run", run.Workload.File, "--profile", ProfileArg(run.Profile), "--driver", run.Driver}
	for _, s := range run.Workload.Set.Strings() {
		args = append(args, "--set", s)
	}
	return Command(append(args, FleetArgs(len(run.Generators), run.Image)...))
}
