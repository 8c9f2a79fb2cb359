package present

import (
	"slices"
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// warning is a reason for which the result of a run does not stand for the cluster.
type warning struct {
	kind string // warnings of one kind differ only in their numbers
	text string
}

// Warnings returns a sentence for each way in which any of the runs was unfair. If only some runs were, the sentence
// begins with the words that listRuns has for them.
func Warnings(l locale.Language, runs []*results.Run, listRuns func(has func(*results.Run) bool) string) []string {
	var all []warning
	for _, run := range runs {
		all = append(all, warningsOf(l, run)...)
	}

	// A cold JVM distorts a result the most, so it comes first.
	isCold := func(w warning) bool { return w.kind == kindColdNodes || w.kind == kindColdClient }
	cold := slices.DeleteFunc(slices.Clone(all), func(w warning) bool { return !isCold(w) })
	all = append(cold, slices.DeleteFunc(all, isCold)...)

	return Map(Group(all, func(w warning) string { return w.kind }), func(alike []warning) string {
		has := func(run *results.Run) bool { return hasKind(warningsOf(l, run), alike[0].kind) }
		if !slices.ContainsFunc(runs, func(run *results.Run) bool { return !has(run) }) {
			return alike[0].text
		}
		return l.Sprintf("In %s: %s", listRuns(has), alike[0].text)
	})
}

// BriefWarning returns the first of a run's Warnings in a few words, or "" if the run was fair.
func BriefWarning(l locale.Language, run *results.Run) string {
	all := warningsOf(l, run)
	if len(all) == 0 {
		return ""
	}

	switch all[0].kind {
	case kindColdNodes, kindColdClient, kindNotWarm:
		return l.Sprintf("Java was not warmed up")
	case kindSaturated:
		return l.Sprintf("all CPUs were busy")
	case kindSharedMachine, kindSteal:
		return l.Sprintf("other work competed for the CPUs")
	case kindDurability:
		return l.Sprintf("the durability was not the one requested")
	}
	return l.Sprintf("the generator was late")
}

func hasKind(all []warning, kind string) bool {
	return slices.ContainsFunc(all, func(w warning) bool { return w.kind == kind })
}

// Kinds of warnings. That of a recorded reason is the reason's code.
const (
	kindColdNodes     = "coldNodes"
	kindColdClient    = "coldClient"
	kindNotWarm       = "java.notWarm"
	kindSaturated     = "machine.saturated"
	kindSharedMachine = "sharedMachine"
	kindSteal         = "machine.steal"
	kindDurability    = "durability.differs"
)

// unfairCodes are the codes of the recorded reasons that make a run unfair.
var unfairCodes = []string{
	kindNotWarm, kindSaturated, kindSteal, kindDurability,
	"generator.late", "generator.lateTail", "phase.generatorLate", "generator.gcPause",
}

// unfairCode returns the one of unfairCodes that a reason contains, or "".
func unfairCode(reason i18n.Message) string {
	if slices.Contains(unfairCodes, reason.Code) {
		return reason.Code
	}

	for _, part := range reason.Args {
		if code := unfairCode(part); code != "" {
			return code
		}
	}
	return ""
}

// SplitReasons separates the reasons of a run that Warnings reports from the others. A run that is invalid or incomplete has
// only others, because its reasons explain its verdict.
func SplitReasons(run *results.Run) (unfair, others []i18n.Message) {
	for _, reason := range run.Verdict.Reasons {
		if !run.Result().IsRepeatable() && unfairCode(reason) != "" {
			unfair = append(unfair, reason)
		} else {
			others = append(others, reason)
		}
	}
	return unfair, others
}

// Shares of the CPU time of the generator's machine.
const (
	saturatedShare = 0.95 // from here on, a run has waited for a CPU
	foreignShare   = 0.25 // from here on, other programs have disturbed a run
)

func warningsOf(l locale.Language, run *results.Run) (all []warning) {
	if len(run.Phases) == 0 || run.Workload.ObservesOnly { // there is no latency that could mislead
		return nil
	}

	if run.Profile.Settings["java.warmUp"] == "none" {
		all = append(all, warning{kindColdNodes, l.Sprintf("The Java servers were not warmed up, so they were slower than they " +
			"are in production. For a fair test, run it again without `java.warmUp=false`.")})
	}
	if hasColdClient(run) {
		all = append(all, warning{kindColdClient, l.Sprintf("The Java client was not warmed up, so its slow start counts as " +
			"latency. For a fair test, run it again without `java.warmUp=false`.")})
	}

	unfair, _ := SplitReasons(run)
	for _, reason := range unfair {
		all = append(all, warning{unfairCode(reason), l.Paragraph(l.Sentences([]i18n.Message{reason})...)})
	}

	isSaturated := !run.Result().IsRepeatable() && run.Generator.MachineCPU >= saturatedShare
	switch share := foreignCPUShare(run); {
	case share >= foreignShare: // that is why the CPUs were busy, and a lower rate would not help
		all = slices.DeleteFunc(all, func(w warning) bool { return w.kind == kindSaturated })
		all = append(all, warning{kindSharedMachine, l.Sprintf("Other programs used at least %s of the machine's CPU time. For a "+
			"fair test, run it again on an idle machine.", locale.Percent(share))})
	case isSaturated && !hasKind(all, kindSaturated):
		all = append(all, warning{kindSaturated, l.Sprintf("All CPUs were busy, so the results include waiting for a CPU.")})
	}

	return all
}

func hasColdClient(run *results.Run) bool {
	set, _ := run.Workload.Set.Find(setting.Profile, "java.warmUp")
	warmsUp, err := strconv.ParseBool(set.Value)
	return run.Driver == "client-java" && err == nil && !warmsUp
}

// foreignCPUShare returns a lower bound on the share of the machine's CPU time that neither the generator nor the nodes
// used. It is 0 if their own CPU time is not completely known.
func foreignCPUShare(run *results.Run) float64 {
	isAccounted := !run.Profile.IsExternal() && len(run.Generators) == 0 && len(run.Faults) == 0 && run.Environment.CPULimit == 0

	// The processes' times include the warm-up, whereas the machine's share does not. That only lowers the bound.
	var available float64
	for i := range run.Phases {
		if p := &run.Phases[i]; !p.Warmup {
			available += p.Length().Seconds() * float64(run.Environment.Cores)
		}
	}
	if !isAccounted || available == 0 {
		return 0
	}

	own := run.Generator.CPUSeconds
	for _, n := range run.Nodes {
		own += n.CPUSeconds
	}
	return run.Generator.MachineCPU - own/available
}
